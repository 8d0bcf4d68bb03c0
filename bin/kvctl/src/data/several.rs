//! A command over several keys: what one of them lacks does not keep the others from their turn,
//! and the exit code tells of it in the end.

use kvorum_cli::{Exit, Failure};

use crate::KVCTL;

/// What became of the keys so far.
#[derive(Debug, Default)]
pub(crate) struct Several {
    missing: Option<String>,
}

impl Several {
    /// Takes the outcome of one key.
    ///
    /// # Errors
    /// What would befall the others, too: that no node answers, say.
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
    /// If a key was not there: the last that was not, for the others were told of.
    pub(crate) fn end(self) -> Result<(), Failure> {
        self.missing.map_or(Ok(()), |message| Err(Failure::new(Exit::Nothing, message)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_key_is_told_in_the_end_and_anything_else_at_once() {
        let mut several = Several::default();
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
        assert!(Several::default().end().is_ok());
    }
}
