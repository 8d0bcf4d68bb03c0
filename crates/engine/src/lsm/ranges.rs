//! Decides how to delete key ranges. A range delete of the store costs a flush and a rewrite of the
//! tables at its ends, so small ranges are deleted key by key.

use kvorum_lsm::Db;

use crate::Bounds;

/// Limits on the keys and values that one call reads in order to delete them individually.
const MAX_KEYS: usize = 8192;
const MAX_BYTES: usize = 4 << 20;

/// The deletes for some ranges. Empty ranges need none.
#[derive(Default)]
pub(super) struct Plan<'a> {
    /// The keys of the small ranges.
    pub(super) keys: Vec<Vec<u8>>,
    /// The ranges to drop as a whole.
    pub(super) large: Vec<Bounds<'a>>,
}

pub(super) fn plan<'a>(db: &Db, ranges: impl Iterator<Item = Bounds<'a>>) -> Plan<'a> {
    let mut plan = Plan::default();
    let (mut keys, mut bytes) = (0, 0);
    for range in ranges {
        let before = plan.keys.len();
        for row in db.range::<[u8]>(range) {
            match row {
                Ok((key, value)) if keys < MAX_KEYS && bytes < MAX_BYTES => {
                    keys += 1;
                    bytes += key.len() + value.len();
                    plan.keys.push(key);
                }
                // A range with an unreadable entry can still be dropped.
                _ => {
                    plan.keys.truncate(before);
                    plan.large.push(range);
                    break;
                }
            }
        }
    }
    plan
}
