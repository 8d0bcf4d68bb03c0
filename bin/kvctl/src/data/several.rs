//! Commands over multiple keys: a missing key does not stop the command, but sets its exit code.

use kvorum_cli::{Exit, Failure};

use crate::KVCTL;

/// Tracks missing keys across a multi-key command.
#[derive(Debug, Default)]
pub(crate) struct MissingKeys {
    missing: Option<String>,
}

impl MissingKeys {
    /// Records the outcome for one key.
    ///
    /// # Errors
    /// Returns any failure other than a missing key, since it would affect the remaining keys too.
    pub(crate) fn add(&mut self, outcome: Result<(), Failure>) -> Result<(), Failure> {
        match outcome {
            Err(Failure::Said(Exit::Nothing, message)) => {
                if let Some(earlier) = self.missing.replace(message) {
                    KVCTL.complain(&earlier);
                }
                Ok(())
            }
            other => other,
        }
    }

    /// # Errors
    /// Returns the failure for the last missing key. Earlier ones have already been printed.
    pub(crate) fn end(self) -> Result<(), Failure> {
        self.missing.map_or(Ok(()), |message| Err(Failure::new(Exit::Nothing, message)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_keys_fail_at_the_end_and_other_errors_immediately() {
        let mut several = MissingKeys::default();
        for outcome in [
            Ok(()),
            Err(Failure::new(Exit::Nothing, "first")),
            Err(Failure::new(Exit::Nothing, "last")),
        ] {
            several.add(outcome).unwrap();
        }
        let down = several.add(Err(Failure::new(Exit::Unavailable, "down")));
        assert!(matches!(down, Err(Failure::Said(Exit::Unavailable, _))));
        assert!(
            matches!(several.end(), Err(Failure::Said(Exit::Nothing, message)) if message == "last")
        );
        assert!(MissingKeys::default().end().is_ok());
    }
}
