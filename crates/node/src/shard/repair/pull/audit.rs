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

/// A part with more distinct differences is being written continuously.
const MAX_DELTAS: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Audit {
    /// When each difference of a part was first seen. It returns after a write in flight.
    watched: BTreeMap<(KeyspaceId, Part), BTreeMap<Option<u64>, Duration>>,
    pub(super) stuck: Vec<(KeyspaceId, Part)>,
    pub(super) stuck_deltas: Vec<u64>,
    /// The parts that are written too often to tell.
    pub(super) busy: Vec<(KeyspaceId, Part)>,
}

impl Audit {
    /// Takes a comparison of the watched parts, and returns those to compare again.
    pub(super) fn observe(
        &mut self,
        now: Duration,
        compared: &Compared,
    ) -> Vec<(KeyspaceId, Part)> {
        let mut before = core::mem::take(&mut self.watched);
        for part in &compared.differing {
            let delta = compared.deltas.get(part).copied();
            let is_catching_up = compared.is_coarse && compared.is_settling;
            let mut seen = before.remove(part).filter(|_| !is_catching_up).unwrap_or_default();
            let since = *seen.entry(delta).or_insert(now);
            // Writes in flight do not explain a difference that is too large to descend into.
            let first =
                seen.values().copied().filter(|_| compared.is_coarse).fold(since, Duration::min);
            if now >= first + STUCK_AFTER && !compared.is_settling {
                self.stuck.push(*part);
                self.stuck_deltas.extend(delta);
            } else if seen.len() > MAX_DELTAS && !compared.is_coarse {
                self.busy.push(*part);
            } else {
                self.watched.insert(*part, seen);
            }
        }
        self.watched.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of stuck and of busy parts after one comparison a second.
    fn audit(deltas: impl IntoIterator<Item = u64>, is_coarse: bool) -> (usize, usize) {
        let part = (KeyspaceId(1), Part::WHOLE);
        let mut audit = Audit::default();
        for (second, delta) in (0..).zip(deltas) {
            let compared = Compared {
                differing: vec![part],
                deltas: [(part, delta)].into(),
                is_coarse,
                ..Compared::default()
            };
            if audit.observe(Duration::from_secs(second), &compared).is_empty() {
                break;
            }
        }
        (audit.stuck.len(), audit.busy.len())
    }

    #[test]
    fn writes_in_flight_hide_only_a_small_loss_in_a_busy_part() {
        assert_eq!(audit([1, 2, 1, 3, 1, 1, 1, 1, 1], false), (1, 0));
        assert_eq!(audit(1..10, true), (1, 0));
        assert_eq!(audit(1..10, false), (0, 1));
    }
}
