//! The error type for reading and validating settings.

/// A setting is invalid, or its file cannot be read. The message names the flag, environment
/// variable or line at fault, and the allowed values.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct SettingsError {
    message: String,
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

pub(super) type Result<T, E = SettingsError> = std::result::Result<T, E>;

impl SettingsError {
    pub(super) fn new(message: String) -> Self {
        Self { message, source: None }
    }

    pub(super) fn caused_by(self, source: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self { source: Some(Box::new(source)), ..self }
    }
}

/// A [`SettingsError`] with a formatted message.
macro_rules! invalid {
    ($($message:tt)+) => { $crate::SettingsError::new(format!($($message)+)) };
}
pub(super) use invalid;
