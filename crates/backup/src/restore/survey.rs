//! Sums up the planned changes of one keyspace, and what they require of it.

use super::RestoreCounts;
use super::walk::Change;
use super::write::MAX_SIBLINGS;

/// The siblings of a key may total this much under any size limit, and otherwise twice the limit.
const SIBLING_BYTES: usize = 128 << 10;
pub(super) const MAX_PAIR_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) counts: RestoreCounts,
    /// The lowest size limit that admits all writes.
    pub(super) pair_bytes: u32,
    /// The number of keys with more siblings than can be written.
    pub(super) crowded_keys: u64,
}

impl Survey {
    pub(super) fn add(&mut self, change: &Change) {
        self.counts += change.counts();
        let siblings = change.wanted.values.len();
        self.crowded_keys += u64::from(siblings > MAX_SIBLINGS);
        let value_bytes = change.size - change.key.len();
        let needed = match siblings {
            0 => 0,
            2.. if value_bytes > SIBLING_BYTES => change.pair_size.max(value_bytes.div_ceil(2)),
            _ => change.pair_size,
        };
        self.pair_bytes = self.pair_bytes.max(needed.min(MAX_PAIR_BYTES) as u32);
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::Bytes;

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
            (survey.pair_bytes, survey.crowded_keys)
        };
        assert_eq!(survey(1, 200_000), (200_001, 0));
        assert_eq!(survey(100, 1000), (1001, 0));
        assert_eq!(survey(101, 2000), (101_000, 1));
    }
}
