//! The outcome of a change requested by an operator.

use kvorum_cluster::{CatalogError, Keyspace};

/// A change that was applied, now or earlier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The affected keyspace after the change, or before it if it was dropped. `None` for other
    /// changes.
    pub keyspace: Option<Keyspace>,
    /// A cluster version that contains the change.
    pub version: u64,
}

/// Why a change was not applied, or may not have been.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeError {
    /// The cause, which also determines whether the change may have been applied.
    pub kind: ChangeErrorKind,
    /// A message for the operator: the failure and its remedy.
    pub message: String,
}

/// The kinds of [`ChangeError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeErrorKind {
    /// A name or a setting is invalid. Nothing changed.
    Invalid,
    /// The name is already in use. Nothing changed.
    Exists,
    /// There is no keyspace or node with that name. Nothing changed.
    Missing,
    /// The cluster's current state does not allow the change. Nothing changed.
    Refused,
    /// The voters are unavailable, or too many changes are pending. Nothing changed.
    Rejected,
    /// The change may or may not have been applied.
    Indeterminate,
}

/// The result of a requested change.
pub type ChangeOutcome = Result<Changed, ChangeError>;

impl From<CatalogError> for ChangeError {
    fn from(error: CatalogError) -> Self {
        let kind = match error {
            CatalogError::Exists { .. } => ChangeErrorKind::Exists,
            CatalogError::Missing { .. } => ChangeErrorKind::Missing,
            CatalogError::Placement { .. }
            | CatalogError::Replication { .. }
            | CatalogError::Overridden { .. }
            | CatalogError::Permanent
            | CatalogError::Protected { .. }
            | CatalogError::TooMany
            | CatalogError::IdsExhausted => ChangeErrorKind::Refused,
            _ => ChangeErrorKind::Invalid,
        };
        Self { kind, message: error.to_string() }
    }
}

impl ChangeError {
    pub(crate) fn rejected(message: String) -> Self {
        Self { kind: ChangeErrorKind::Rejected, message }
    }

    pub(crate) fn refused(message: String) -> Self {
        Self { kind: ChangeErrorKind::Refused, message }
    }

    pub(crate) fn indeterminate(message: String) -> Self {
        Self { kind: ChangeErrorKind::Indeterminate, message }
    }
}
