//! Compares the guarantees of an existing keyspace with those of the keyspace in the backup. A
//! restore changes neither mode nor placement.

use kvorum_ring::Placement;

/// The settings of a keyspace that its applications rely on for correctness.
#[derive(Debug, Clone, Copy)]
pub(super) struct Guarantees<'a> {
    pub(super) mode: &'a str,
    pub(super) placement: Placement,
}

impl Guarantees<'_> {
    /// Describes what applications would lose in `target`, if anything.
    pub(super) fn lost_in(self, target: Guarantees<'_>) -> Option<String> {
        if self.mode != target.mode {
            let consequence = match self.mode {
                "lww" => return None,
                "causal" => "concurrent writes would not be kept as siblings",
                _ => "operations would not be linearizable",
            };
            return Some(format!(
                "mode {} instead of {}, so {consequence}",
                target.mode, self.mode
            ));
        }
        let narrows_transactions = matches!(
            (self.placement, target.placement),
            (Placement::Single(_) | Placement::Range(_), Placement::Tag | Placement::Key)
                | (Placement::Tag, Placement::Key)
        );
        if self.mode == "strong" && narrows_transactions {
            return Some(format!(
                "placement {} instead of {}, so fewer keys could change atomically",
                target.placement, self.placement
            ));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use kvorum_ring::PartitionId;

    use super::*;

    #[test]
    fn only_a_weaker_mode_or_less_atomicity_is_a_loss() {
        let of = |mode, placement| Guarantees { mode, placement };
        let single = Placement::Single(PartitionId(0));
        let range = Placement::Range(PartitionId(1));
        for (source, target, is_loss) in [
            (of("strong", Placement::Key), of("lww", Placement::Key), true),
            (of("causal", Placement::Key), of("strong", single), true),
            (of("lww", single), of("strong", Placement::Key), false),
            (of("lww", single), of("lww", Placement::Key), false),
            (of("strong", range), of("strong", Placement::Tag), true),
            (of("strong", Placement::Tag), of("strong", Placement::Key), true),
            (of("strong", Placement::Key), of("strong", Placement::Tag), false),
            (of("strong", single), of("strong", range), false),
        ] {
            assert_eq!(source.lost_in(target).is_some(), is_loss, "{source:?} into {target:?}");
        }
    }
}
