//! Sums up the planned changes of one keyspace, and what they require of it.

use kvorum_bulk::limit_for_siblings;
use kvorum_client::Bytes;

use super::RestoreCounts;
use super::walk::Change;

pub(super) const MAX_PAIR_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) counts: RestoreCounts,
    /// The lowest size limit that admits all writes.
    pub(super) pair_bytes: u32,
    /// The first keys that are counted as skipped.
    pub(super) skipped_keys: Vec<Bytes>,
    /// The number of keys that are written without their older siblings.
    pub(super) trimmed_keys: u64,
}

impl Survey {
    pub(super) fn add(&mut self, change: &Change) {
        self.counts += change.counts();
        let siblings = change.wanted.values.len();
        let value_bytes = change.size - change.key.len();
        let needed = match siblings {
            0 => 0,
            _ => change.pair_size.max(limit_for_siblings(siblings, value_bytes)),
        };
        self.pair_bytes = self.pair_bytes.max(needed.min(MAX_PAIR_BYTES) as u32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restore::decide::{Decision, Value, Wanted};

    #[test]
    fn many_siblings_need_a_higher_limit_than_each_of_them() {
        let survey = |siblings: usize, bytes: usize| {
            let value = Value { bytes: Bytes::new(), expires_at_ms: None };
            let wanted = Wanted { values: vec![value; siblings], ..Wanted::default() };
            let (size, pair_size) = (1 + siblings * bytes, 1 + bytes);
            let mut survey = Survey::default();
            let decision = Decision::Create;
            survey.add(&Change {
                key: "k".into(),
                decision,
                wanted,
                size,
                pair_size,
                is_revived: false,
                pages: None,
            });
            survey.pair_bytes
        };
        assert_eq!(survey(1, 200_000), 200_001);
        assert_eq!(survey(100, 1000), 1001);
        assert_eq!(survey(100, 2000), 101_616);
    }
}
