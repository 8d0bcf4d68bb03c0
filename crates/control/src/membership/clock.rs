//! Checks this node's wall clock against the median of its peers' clocks, which every control
//! message carries.
//!
//! A replica accepts a new write whose timestamp is up to [`MAX_DRIFT`] ahead of its own wall
//! clock. A node whose clock differs from its peers' median by more than half of that coordinates
//! no writes. If every node has heard from all others, no two coordinators are then more than
//! `MAX_DRIFT` apart. Proof: suppose `b` is more than 30 s ahead of `a`, and let `p` be the rank of
//! the median among a node's peers (of two middle values, the nearer one counts). `a` coordinates
//! only if at least `p` of the other nodes, excluding both, are at most 15 s ahead of `a`; `b`
//! coordinates only if fewer than `p` are. A node that has heard from only some peers may
//! misjudge its clock, but the replicas still enforce their limit.
//!
//! If two halves of the nodes disagree, that rule would stop both. `tie` lets one half go on. Its
//! nodes are within 15 s of one of the two middle clocks, and so are all that the rule admits. Two
//! nodes that are in contact only with each other are such halves too.
//!
//! Peer clocks are stored relative to this node's *monotonic* time. If the local wall clock jumps,
//! all offsets therefore change immediately, without a new message. `shard/context/clock.rs` bounds
//! the timestamps that a shard issues before the jump is detected.

mod tie;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{Bar, ClockFault, Fitness, Layout, MAX_DRIFT, Now};
use kvorum_record::NodeId;

use super::Membership;
use crate::Note;
use crate::context::Context;
use tie::{Steadiness, Tie};

/// The offset above which a node stops coordinating writes.
const MAX_OFFSET_MS: i64 = MAX_DRIFT.as_millis() as i64 / 2;
/// The offset at which it resumes. The gap provides hysteresis.
const RESUME_OFFSET_MS: i64 = MAX_OFFSET_MS / 4 * 3;
/// It also resumes after this long within the limit, since a delayed message can cause a fault.
const RESUME_AFTER: Duration = Duration::from_secs(30);
/// How long a peer's last clock sample stays valid.
const SAMPLE_TTL: Duration = Duration::from_secs(10);
/// Within this window, a sample that makes a peer look further behind is attributed to delay.
const MAX_MESSAGE_DELAY: Duration = Duration::from_secs(2);
/// A single peer that disagrees does not show which of the two clocks is wrong.
const MIN_PEERS: usize = 2;
/// The change in offset that is worth republishing, since each update costs a new view.
const REPUBLISH_DELTA_MS: i64 = 1000;

#[derive(Debug, Default)]
pub(crate) struct PeerClocks {
    samples: BTreeMap<NodeId, Sample>,
    fault: Option<ClockFault>,
    /// When the offset was last above the limit, or unknown.
    off_at: Duration,
    /// See [`Fitness::wall_at_zero_ms`].
    wall_at_zero_ms: Option<i64>,
    /// See [`Fitness::is_clock_judged`].
    is_judged: bool,
    steadiness: Steadiness,
    /// The peers whose clocks are not steady, as they announce it.
    unsteady: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    /// The peer's wall clock at this node's monotonic time 0, from the least delayed recent
    /// message.
    at_zero_ms: i64,
    /// When that message arrived. `at` is when the latest message did.
    least_delayed: Duration,
    at: Duration,
}

/// The median of ascending offsets. Of two middle values, it is the one nearer to zero.
fn nearer_median(offsets: &[(i64, NodeId)]) -> Option<i64> {
    let upper = offsets.get(offsets.len() / 2)?.0;
    let lower = offsets[(offsets.len() - 1) / 2].0;
    Some(if lower.unsigned_abs() <= upper.unsigned_abs() { lower } else { upper })
}

impl PeerClocks {
    /// Records the wall clock in a message that has just arrived from a peer.
    pub(crate) fn record(&mut self, from: NodeId, unix_ms: u64, now: Now) {
        let (at_zero_ms, at) = (Now { unix_ms, ..now }.wall_at_zero_ms(), now.elapsed);
        let sample =
            self.samples.entry(from).or_insert(Sample { at_zero_ms, least_delayed: at, at });
        sample.at = at;
        // A fast peer that has been corrected counts as steady at once, so this node must not yield
        // to its former time.
        let agrees = |ms: i64| ms.abs_diff(now.wall_at_zero_ms()) <= MAX_OFFSET_MS.unsigned_abs();
        let is_corrected = agrees(at_zero_ms) && !agrees(sample.at_zero_ms);
        // Network delay can only make a peer look behind, never ahead.
        if at_zero_ms >= sample.at_zero_ms
            || is_corrected
            || at.saturating_sub(sample.least_delayed) > MAX_MESSAGE_DELAY
        {
            (sample.at_zero_ms, sample.least_delayed) = (at_zero_ms, at);
        }
    }

    /// How far this node's wall clock is ahead of each peer's, in ascending order.
    fn offsets_ms(&self, now: Now) -> Vec<(i64, NodeId)> {
        let mine = now.wall_at_zero_ms();
        let mut offsets = Vec::new();
        for (id, sample) in &self.samples {
            if now.elapsed.saturating_sub(sample.at) <= SAMPLE_TTL {
                offsets.push((mine.saturating_sub(sample.at_zero_ms), *id));
            }
        }
        offsets.sort_unstable();
        offsets
    }

    /// How far this node's wall clock is ahead of its peers' median, in milliseconds; `None` with
    /// too few samples.
    pub(crate) fn offset_ms(&self, now: Now) -> Option<i64> {
        let ahead = self.offsets_ms(now);
        if ahead.len() < MIN_PEERS { None } else { nearer_median(&ahead) }
    }

    /// Whether this node coordinates writes although its peers' median is over `bound_ms` away.
    fn wins_tie(&mut self, bound_ms: i64, now: Now) -> bool {
        let Some(tie) = Tie::find(&self.offsets_ms(now), bound_ms) else {
            // A clock that has drifted away must not win a tie once some of its peers are down.
            self.steadiness.discredit();
            return false;
        };
        tie.is_won(&mut self.steadiness, &self.unsteady, now.elapsed)
    }

    /// Whether two halves of the nodes in contact disagree about the time.
    pub(crate) fn is_tied(&self, now: Now) -> bool {
        Tie::find(&self.offsets_ms(now), MAX_OFFSET_MS).is_some()
    }

    /// Notes a jump of the wall clock, or its confirmation by a majority of `members` nodes.
    fn watch_steadiness(&mut self, members: usize, now: Now) {
        let offsets = self.offsets_ms(now);
        let agreeing = offsets.iter().filter(|(by_ms, _)| by_ms.saturating_abs() <= MAX_OFFSET_MS);
        self.steadiness.observe(now.wall_at_zero_ms(), 2 * (agreeing.count() + 1) > members);
    }

    /// Whether at least one peer's clock is within `bound_ms` of this node's.
    fn agrees_with_one(&self, bound_ms: i64, now: Now) -> bool {
        let mine = now.wall_at_zero_ms();
        self.samples
            .values()
            .any(|sample| mine.saturating_sub(sample.at_zero_ms).saturating_abs() <= bound_ms)
    }

    /// Whether there are enough samples to judge this node's clock.
    pub(crate) fn can_evaluate(&self, now: Now) -> bool {
        self.offset_ms(now).is_some() || self.agrees_with_one(MAX_OFFSET_MS, now)
    }

    /// The only peer in contact and how far its clock is ahead, in milliseconds, if one of the two
    /// clocks must be wrong.
    pub(crate) fn disagreement(&self, members: &Membership, now: Now) -> Option<(NodeId, i64)> {
        let peer = *self.samples.keys().next().filter(|_| self.samples.len() < MIN_PEERS)?;
        let ahead_ms = members.clock_at_zero_ms(peer)?.saturating_sub(now.wall_at_zero_ms());
        (ahead_ms.saturating_abs() > MAX_OFFSET_MS).then_some((peer, ahead_ms))
    }

    /// Re-evaluates the clock, and returns the current fault.
    pub(crate) fn evaluate(&mut self, now: Now) -> Option<ClockFault> {
        self.samples.retain(|_, sample| now.elapsed.saturating_sub(sample.at) <= SAMPLE_TTL);
        let was_off = self.fault.is_some();
        let offset_ms = nearer_median(&self.offsets_ms(now));
        if offset_ms.is_none_or(|by_ms| by_ms.saturating_abs() > MAX_OFFSET_MS) {
            self.off_at = now.elapsed;
        }
        let is_recent = was_off && now.elapsed.saturating_sub(self.off_at) < RESUME_AFTER;
        let bound = if is_recent { RESUME_OFFSET_MS } else { MAX_OFFSET_MS };
        let fault = match offset_ms {
            // Without any peer, nothing shows that the clock has been corrected.
            None => self.fault,
            Some(by_ms) if by_ms.saturating_abs() <= bound || self.wins_tie(bound, now) => None,
            Some(by_ms) => Some(ClockFault::Off { by_ms }),
        };
        let mine = now.wall_at_zero_ms();
        let has_changed = |judged: i64| mine.abs_diff(judged) >= REPUBLISH_DELTA_MS.unsigned_abs();
        if fault.is_none() && self.wall_at_zero_ms.is_none_or(has_changed) {
            self.wall_at_zero_ms = Some(mine);
        }
        let is_published = match (self.fault, fault) {
            (Some(ClockFault::Off { by_ms: published }), Some(ClockFault::Off { by_ms })) => {
                published.abs_diff(by_ms) < REPUBLISH_DELTA_MS.unsigned_abs()
            }
            (published, fault) => published.is_none() && fault.is_none(),
        };
        if !is_published {
            self.fault = fault;
        }
        self.fault
    }

    /// Re-evaluates the clock; logs and announces a change.
    pub(crate) fn settle(
        &mut self,
        members: &mut Membership,
        layout: Option<&Layout>,
        cx: &mut Context,
    ) {
        let (before, previous) = ((self.wall_at_zero_ms, self.is_judged), self.fault);
        let voices = layout.map_or(usize::MAX, |layout| {
            layout.members().iter().filter(|member| !layout.is_removed(member.id)).count()
        });
        self.watch_steadiness(voices, cx.now());
        self.unsteady = members.unsteady_clocks();
        let fault = self.evaluate(cx.now());
        members.announce_steadiness(&self.steadiness);
        // Compaction drops values by a judged clock, so only a sole member may trust its own.
        let is_sole_member = layout.is_some_and(|layout| {
            let mut ids = layout.members().iter().map(|member| member.id);
            ids.all(|id| id == members.me() || layout.is_removed(id))
        });
        self.is_judged = is_sole_member || self.can_evaluate(cx.now());
        if (self.wall_at_zero_ms, self.is_judged) != before {
            cx.invalidate_view();
        }
        if fault == previous {
            return;
        }
        match fault {
            Some(fault) if previous.is_none() => cx.note(Note::ClockOff(fault)),
            None => cx.note(Note::ClockMended),
            Some(_) => {}
        }
        members.update(cx, |own| own.clock_wrong = fault.is_some());
    }

    /// Whether the clock can be judged, or the cluster is too small for that ever to be possible.
    pub(crate) fn is_verifiable(&self, layout: Option<&Layout>, now: Now) -> bool {
        let has_enough_peers = layout.is_some_and(|layout| layout.members().len() > MIN_PEERS);
        !has_enough_peers || self.can_evaluate(now)
    }

    /// The node's fitness, given the reason (if any) why it must not serve.
    pub(crate) fn fitness(&self, bar: Option<Bar>) -> Fitness {
        Fitness {
            bar,
            clock: self.fault,
            wall_at_zero_ms: self.wall_at_zero_ms,
            is_clock_judged: self.is_judged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WALL: u64 = 1_000_000;

    fn at(elapsed_ms: u64, unix_ms: u64) -> Now {
        Now { elapsed: Duration::from_millis(elapsed_ms), unix_ms }
    }

    fn samples(offsets: &[i64]) -> PeerClocks {
        let mut clocks = PeerClocks::default();
        for (id, offset) in (0..).zip(offsets) {
            clocks.record(NodeId(id), WALL.saturating_add_signed(*offset), at(0, WALL));
        }
        clocks
    }

    #[test]
    fn the_offset_uses_the_nearer_median() {
        let offset = |offsets: &[i64]| samples(offsets).offset_ms(at(0, WALL));
        assert_eq!(offset(&[]), None);
        assert_eq!(offset(&[60_000]), None, "one peer cannot show which clock is wrong");
        assert_eq!(offset(&[60_000, 5]), Some(-5));
        assert_eq!(offset(&[60_000, -70_000]), Some(-60_000));
        assert_eq!(offset(&[60_000, 4, 5]), Some(-5));
        assert_eq!(offset(&[i64::MAX, i64::MIN, 1, 2]), Some(-1));
    }

    #[test]
    fn a_clock_fault_clears_with_hysteresis() {
        let mut clocks = samples(&[0, 0, 0]);
        assert_eq!(clocks.evaluate(at(10, WALL + 15_010)), None);
        // The local clock jumps, with no new message from a peer.
        assert_eq!(clocks.evaluate(at(10, WALL + 15_011)), Some(ClockFault::Off { by_ms: 15_001 }));
        assert_eq!(
            clocks.evaluate(at(10, WALL + 15_500)),
            Some(ClockFault::Off { by_ms: 15_001 }),
            "small changes are not republished"
        );
        assert_eq!(clocks.evaluate(at(10, WALL + 16_011)), Some(ClockFault::Off { by_ms: 16_001 }));
        assert_eq!(clocks.evaluate(at(10, WALL + 12_000)), Some(ClockFault::Off { by_ms: 11_990 }));
        assert_eq!(clocks.evaluate(at(10, WALL + 11_000)), None, "well within");
        assert_eq!(
            clocks.evaluate(at(10, WALL - 20_000)),
            Some(ClockFault::Off { by_ms: -20_010 })
        );
        // All samples have expired, so there is no evidence that the clock was fixed.
        assert_eq!(
            clocks.evaluate(at(11_000, WALL + 11_000)),
            Some(ClockFault::Off { by_ms: -20_010 })
        );
    }

    #[test]
    fn a_delayed_message_does_not_make_a_peer_look_behind() {
        let mut clocks = samples(&[0, 0]);
        let later = at(1_500, WALL + 1_500);
        for id in 0..2 {
            clocks.record(NodeId(id), WALL, later);
        }
        assert_eq!(clocks.offset_ms(later), Some(0), "the late message is attributed to delay");
        // A lag that persists is attributed to the clock.
        let later = at(2_100, WALL + 2_100);
        for id in 0..2 {
            clocks.record(NodeId(id), WALL + 100, later);
        }
        assert_eq!(clocks.offset_ms(later), Some(2_000));
        for id in 0..2 {
            clocks.record(NodeId(id), WALL + 2_100, later);
        }
        assert_eq!(
            clocks.offset_ms(later),
            Some(0),
            "a sample that shows less lag is accepted immediately"
        );
    }

    /// Checks the property that the module documentation proves.
    #[test]
    fn no_two_nodes_that_coordinate_are_further_apart_than_replicas_allow() {
        // Clocks of 3 to 5 nodes on a grid of 8 s. Those of four include ties.
        for nodes in 3..=5u32 {
            for shape in 0..6u64.pow(nodes) {
                let clocks: Vec<i64> =
                    (0..nodes).map(|node| (shape / 6u64.pow(node) % 6) as i64 * 8_000).collect();
                let coordinates = |mine: usize| {
                    let others = clocks.iter().enumerate().filter(|(other, _)| *other != mine);
                    let offsets: Vec<i64> = others.map(|(_, clock)| clock - clocks[mine]).collect();
                    samples(&offsets).evaluate(at(0, WALL)).is_none()
                };
                let able: Vec<i64> = (0..nodes as usize)
                    .filter(|node| coordinates(*node))
                    .map(|node| clocks[node])
                    .collect();
                let apart = able
                    .iter()
                    .max()
                    .zip(able.iter().min())
                    .map_or(0, |(most, least)| most - least);
                assert!(apart <= 30_000, "{clocks:?}: {able:?}");
            }
        }
    }

    #[test]
    fn one_peer_can_clear_a_fault_only_if_the_clock_is_fixed() {
        for is_fixed in [true, false] {
            let mut clocks = samples(&[0, 0]);
            assert!(clocks.evaluate(at(10, WALL + 60_000)).is_some());
            for second in 1..60u64 {
                let wrong = if is_fixed && second >= 15 { 0 } else { 60_000 };
                let now = at(second * 1000, WALL + second * 1000 + wrong);
                clocks.record(NodeId(0), WALL + second * 1000, now);
                clocks.evaluate(now);
            }
            let wrong = if is_fixed { 0 } else { 60_000 };
            assert_eq!(clocks.evaluate(at(60_000, WALL + 60_000 + wrong)).is_none(), is_fixed);
        }
    }

    #[test]
    fn a_clock_within_the_limit_recovers_from_a_delayed_message() {
        let mut clocks = PeerClocks::default();
        let mut is_off = |second: u64, ahead_ms: u64| {
            let now = Now { elapsed: Duration::from_secs(second), unix_ms: (100 + second) * 1000 };
            for peer in [1, 2] {
                clocks.record(NodeId(peer), now.unix_ms - ahead_ms, now);
            }
            clocks.evaluate(now).is_some()
        };
        assert!(is_off(0, 16_000));
        assert!(is_off(29, 14_000));
        assert!(!is_off(30, 14_000));
    }
}
