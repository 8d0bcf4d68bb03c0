//! The safety net under cursors, which cannot see a record that was lost unnoticed.
//!
//! A difference that outlasts a fetch since the cursor is usually a write in flight, or the peer's
//! own gap. If it stays exactly the same although the peer has had time to pull, it is *stuck*.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_merkle::Part;
use kvorum_record::KeyspaceId;

use crate::shard::repair::compare::Compared;

/// Longer than the interval between a peer's pulls. A shorter wait would only cost reads.
const STUCK_AFTER: Duration = Duration::from_secs(8);

/// A part with more distinct differences is being written continuously.
const MAX_DELTAS: usize = 3;

/// The differences that stand for one that is too large to descend into.
const SAMPLES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Audit {
    /// When each difference of a part was first seen. It returns after a write in flight.
    watched: BTreeMap<(KeyspaceId, Part), BTreeMap<Option<u64>, Duration>>,
    /// When each of them was first seen. Those of a loss stay, and those of a lagging replica go.
    samples: BTreeMap<u64, Duration>,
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
        let oldest_sample = self.sample(now, compared);
        for part in &compared.differing {
            let delta = compared.deltas.get(part).copied();
            let is_catching_up = compared.is_coarse && compared.is_settling;
            let mut seen = before.remove(part).filter(|_| !is_catching_up).unwrap_or_default();
            let since = *seen.entry(delta).or_insert(now);
            if now >= since.min(oldest_sample) + STUCK_AFTER && !compared.is_settling {
                self.stuck.push(*part);
                self.stuck_deltas.extend(delta);
            } else if seen.len() > MAX_DELTAS && !compared.is_coarse {
                self.busy.push(*part);
            } else {
                if seen.len() > MAX_DELTAS {
                    seen.remove(&delta);
                }
                self.watched.insert(*part, seen);
            }
        }
        self.watched.keys().copied().collect()
    }

    /// Replaces the samples that have gone, and returns when the oldest was first seen.
    fn sample(&mut self, now: Duration, compared: &Compared) -> Duration {
        if !compared.is_coarse || compared.is_settling {
            self.samples.clear();
            return now;
        }
        let deltas: BTreeSet<_> = compared.deltas.values().copied().collect();
        self.samples.retain(|delta, _| deltas.contains(delta));
        for delta in deltas.into_iter().take(SAMPLES - self.samples.len()) {
            self.samples.entry(delta).or_insert(now);
        }
        self.samples.values().copied().fold(now, Duration::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of stuck and of busy parts after one comparison a second. With the `leaf` of
    /// each delta, the comparisons are coarse.
    fn audit(
        deltas: impl IntoIterator<Item = u64>,
        leaf: Option<fn(u64) -> u64>,
    ) -> (usize, usize) {
        let part = (KeyspaceId(1), Part::WHOLE);
        let below = (part.0, Part::new(1, 0).unwrap());
        let mut audit = Audit::default();
        for (second, delta) in (0..).zip(deltas) {
            let compared = Compared {
                differing: vec![part],
                deltas: [(part, delta)]
                    .into_iter()
                    .chain(leaf.map(|leaf| (below, leaf(delta))))
                    .collect(),
                is_coarse: leaf.is_some(),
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
        assert_eq!(audit([1, 2, 1, 3, 1, 1, 1, 1, 1], None), (1, 0));
        assert_eq!(audit(1..10, Some(|_| 100)), (1, 0));
        assert_eq!(audit(1..10, None), (0, 1));
    }

    #[test]
    fn a_replica_that_only_lags_is_not_fetched_from_zero() {
        assert_eq!(audit(1..60, Some(|delta| delta + 100)), (0, 0));
    }
}
