//! Measures how long this node usually keeps work waiting, and gossips that. A leader that stays
//! much slower than the other replicas hands over. Stalls of a second or more are left to
//! `disk.rs` and to the failure detector.

use core::time::Duration;

use kvorum_record::NodeId;

use super::Membership;
use crate::context::Context;

/// The key of the gossip entry: the binary logarithm of the delay in milliseconds. It is absent
/// below 2 ms.
const KEY: &str = "delay";
/// The mean covers about this many gossip rounds.
const SAMPLES: u32 = 50;
/// A sample counts with at most this much, so that one pause does not make a node slow.
const LARGEST_SAMPLE: Duration = Duration::from_millis(100);
const STALL: Duration = Duration::from_millis(250);
/// How long an announcement outlasts its cause. A leader may be slow only because it leads, and
/// without the hold the replicas would take turns.
const HOLD: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct DelayMeter {
    mean: Duration,
    level: u8,
    held_until: Duration,
}

impl DelayMeter {
    /// Takes the longer of the lateness of a timer and the current wait for the disk. Returns the
    /// level to announce.
    pub(crate) fn observe(&mut self, now: Duration, delay: Duration) -> u8 {
        if delay < STALL {
            self.mean = (self.mean * (SAMPLES - 1) + delay.min(LARGEST_SAMPLE)) / SAMPLES;
        }
        let level = self.mean.as_millis().max(1).ilog2() as u8;
        if level >= self.level || now >= self.held_until {
            self.level = level;
            self.held_until = now + HOLD;
        }
        self.level
    }
}

impl Membership {
    pub(crate) fn announce_delay(&mut self, level: u8, cx: &mut Context) {
        let has_changed = if level == 0 {
            self.gossip.remove(KEY)
        } else {
            self.gossip.set(KEY, vec![level]).expect("the entry is within gossip's size limits")
        };
        if has_changed {
            cx.invalidate_view();
        }
    }

    /// The delay that a member, which may be this node, has announced.
    pub(super) fn delay(&self, id: NodeId) -> Option<Duration> {
        let level = *self.gossip.member(&id)?.record().get(KEY)?.first()?;
        Some(Duration::from_millis(1 << level.min(16)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The level after each of the rounds, which are 100 ms apart.
    fn levels(rounds: u32, delay_ms: impl Fn(u32) -> u32) -> Vec<u8> {
        let mut meter = DelayMeter::default();
        (0..rounds).map(|round| meter.observe(round * 100 * MS, delay_ms(round) * MS)).collect()
    }

    #[test]
    fn only_lasting_delays_count() {
        let one_pause = levels(100, |round| if round == 50 { 200 } else { 1 });
        let stall = levels(100, |round| round * 100);
        assert!(one_pause.into_iter().chain(stall).all(|level| level < 3));
        let gray = levels(100, |round| [1, 45, 1, 10][round as usize % 4]);
        assert!(gray[20] < 3 && gray[60] == 3, "{gray:?}");
    }

    #[test]
    fn a_level_outlasts_its_cause() {
        let recovering = levels(600, |round| if round < 100 { 15 } else { 0 });
        assert_eq!((recovering[99], recovering[350], recovering[599]), (3, 3, 0));
    }
}
