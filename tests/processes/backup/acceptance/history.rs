//! The recorded writes of a load, and the states of a key that a backup may hold.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The state of a key: the version of its value, or `None` if it is absent. Version 0 is the value
/// from before the load.
pub(super) type Version = Option<u64>;

/// A put or a delete that was, or may have been, applied.
#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) version: Version,
    pub(super) sent: Instant,
    /// `None` if the outcome is indeterminate.
    pub(super) acknowledged: Option<Instant>,
}

/// The writes of each key, by its number. Those of one key do not overlap, and are in order.
pub(super) type History = BTreeMap<usize, Vec<Write>>;

/// The states that a key may have had during a backup: that of the last write acknowledged before
/// the start, and those of later writes sent before the end. An indeterminate write may take effect
/// at any later time.
pub(super) fn allowed(initial: Version, writes: &[Write], backup: &Range<Instant>) -> Vec<Version> {
    let is_settled = |write: &Write| write.acknowledged.is_some_and(|at| at < backup.start);
    let floor = writes.iter().rposition(is_settled);
    let is_possible = |(index, write): &(usize, &Write)| {
        write.sent < backup.end && (Some(*index) >= floor || write.acknowledged.is_none())
    };
    let written = writes.iter().enumerate().filter(is_possible).map(|(_, write)| write.version);
    floor.is_none().then_some(initial).into_iter().chain(written).collect()
}

#[test]
fn states_from_before_and_after_a_backup_are_not_allowed() {
    let origin = Instant::now();
    let at = |seconds| origin + Duration::from_secs(seconds);
    let write = |version, sent, acknowledged: Option<u64>| Write {
        version,
        sent: at(sent),
        acknowledged: acknowledged.map(at),
    };
    let writes = [
        write(Some(1), 2, Some(3)),
        write(Some(2), 4, None),
        write(Some(3), 6, Some(7)),
        write(None, 8, Some(11)),
        write(Some(5), 12, Some(13)),
    ];
    let during = |start, end| allowed(Some(0), &writes, &(at(start)..at(end)));
    assert_eq!(during(0, 1), [Some(0)]);
    assert_eq!(during(1, 3), [Some(0), Some(1)]);
    assert_eq!(during(9, 10), [Some(2), Some(3), None]);
    assert_eq!(during(14, 15), [Some(2), Some(5)]);
}
