//! The safety net under cursors, which cannot see a record that was lost unnoticed.
//!
//! A difference that outlasts a fetch since the cursor is usually a write in flight, or the peer's
//! own gap. If it stays exactly the same although the peer has had time to pull, it is *stuck*.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_merkle::Part;

use crate::KeyspaceId;
use crate::shard::repair::compare::Compared;

/// Longer than the interval between a peer's pulls. A shorter wait would only cost reads.
const STUCK_AFTER: Duration = Duration::from_secs(8);

/// A difference that has changed this often is due to continuous writes.
const MAX_CHANGES: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Audit {
    watched: BTreeMap<(KeyspaceId, Part), Difference>,
    pub(super) stuck: Vec<(KeyspaceId, Part)>,
    /// The parts that are written too often to tell.
    pub(super) busy: Vec<(KeyspaceId, Part)>,
}

#[derive(Clone, Copy, Debug)]
struct Difference {
    delta: Option<u64>,
    since: Duration,
    changes: u8,
}

impl Audit {
    /// Takes a comparison of the watched parts, and returns those to compare again.
    pub(super) fn observe(
        &mut self,
        now: Duration,
        compared: &Compared,
    ) -> Vec<(KeyspaceId, Part)> {
        let before = core::mem::take(&mut self.watched);
        for part in &compared.differing {
            let delta = compared.deltas.get(part).copied();
            let difference = match before.get(part) {
                Some(known) if known.delta == delta => *known,
                Some(known) => Difference { delta, since: now, changes: known.changes + 1 },
                None => Difference { delta, since: now, changes: 0 },
            };
            if difference.changes == MAX_CHANGES {
                self.busy.push(*part);
            } else if now >= difference.since + STUCK_AFTER && !compared.is_settling {
                self.stuck.push(*part);
            } else {
                self.watched.insert(*part, difference);
            }
        }
        self.watched.keys().copied().collect()
    }
}
