//! The error of every storage operation.

/// Why a storage operation failed. The message is one line, and holds no credentials.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct StorageError {
    kind: StorageErrorKind,
    message: String,
}

/// The cause of a [`StorageError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageErrorKind {
    /// The location or a setting is wrong, such as a bucket that does not exist.
    Usage,
    /// The server cannot be reached, is not trusted, or keeps failing.
    Unavailable,
    /// Credentials are missing or wrong, or lack a permission.
    Denied,
    /// The object does not exist.
    NotFound,
    /// Anything else, such as a full disk.
    Other,
    /// The object is larger than any that a backup writes.
    TooLarge,
}

impl StorageError {
    /// The cause.
    pub fn kind(&self) -> StorageErrorKind {
        self.kind
    }

    /// Whether the object does not exist. `false` for a missing bucket.
    pub fn is_not_found(&self) -> bool {
        self.kind == StorageErrorKind::NotFound
    }

    pub(crate) fn is_too_large(&self) -> bool {
        self.kind == StorageErrorKind::TooLarge
    }

    pub(super) fn new(kind: StorageErrorKind, message: impl AsRef<str>) -> Self {
        Self { kind, message: message.as_ref().replace(char::is_control, " ") }
    }

    pub(super) fn usage(message: impl AsRef<str>) -> Self {
        Self::new(StorageErrorKind::Usage, message)
    }

    pub(super) fn denied(message: impl AsRef<str>) -> Self {
        Self::new(StorageErrorKind::Denied, message)
    }
}
