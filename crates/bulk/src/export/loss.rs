//! Decides about keys of which a format can hold only a part.

use std::fmt;

use kvorum_dump::Loss;

use super::ExportSummary;

/// What an export does with a key of which its format can hold only a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnLoss {
    /// An export to a file fails, and one to a running Redis skips the key.
    Refuse,
    /// The key is written without that part, and counted in the [`ExportSummary`].
    Accept,
}

/// The part of a key that a format cannot hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lost {
    /// The time at which the key expires.
    Expiry,
    /// All values but the newest.
    Siblings,
    /// memcached's flags.
    Flags,
}

impl OnLoss {
    /// Counts the loss of one key in `summary`, or returns the part that must not be lost.
    pub(super) fn admit(self, loss: Loss, summary: &mut ExportSummary) -> Result<(), Lost> {
        for (is_lost, lost, count) in [
            (loss.expiry, Lost::Expiry, &mut summary.expiries_lost),
            (loss.siblings, Lost::Siblings, &mut summary.siblings_lost),
            (loss.flags, Lost::Flags, &mut summary.flags_lost),
        ] {
            if is_lost && self == OnLoss::Refuse {
                return Err(lost);
            }
            *count += u64::from(is_lost);
        }
        Ok(())
    }
}

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Lost::Expiry => "expiry",
            Lost::Siblings => "siblings",
            Lost::Flags => "memcached flags",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_loss_is_refused_unless_it_is_accepted() {
        let mut summary = ExportSummary::default();
        assert_eq!(OnLoss::Refuse.admit(Loss::default(), &mut summary), Ok(()));
        for lost in [Lost::Expiry, Lost::Siblings, Lost::Flags] {
            let mut loss = Loss::default();
            loss.expiry = lost == Lost::Expiry;
            loss.siblings = lost == Lost::Siblings;
            loss.flags = lost == Lost::Flags;
            assert_eq!(OnLoss::Refuse.admit(loss, &mut summary), Err(lost));
            assert_eq!(OnLoss::Accept.admit(loss, &mut summary), Ok(()));
        }
        assert_eq!([summary.expiries_lost, summary.siblings_lost, summary.flags_lost], [1; 3]);
    }
}
