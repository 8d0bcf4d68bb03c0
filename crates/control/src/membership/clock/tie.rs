//! Decides which half of the nodes coordinates writes when the two halves disagree about the time,
//! as two data centres do if one has a wrong time server. A half can be a single node.
//!
//! No rule can tell which half is right. A half whose clocks are *steady* goes on if the other's
//! are not, because it keeps the time that all had agreed on. Otherwise the half with the earlier
//! clocks goes on: a slow clock expires no stored value early, and nothing is purged by it too
//! soon. Either way, a write gets a timestamp above the versions that its replicas have.

use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_record::NodeId;

use crate::membership::Membership;

/// The key of the gossip entry that a node has while its clock is not steady.
const UNSTEADY: &str = "unsteady";
/// A larger change of the wall clock against the monotonic clock between two checks is a jump.
const JUMP_MS: u64 = 2000;
/// How long a new process must have a steady ally before it counts as steady too. At first, gossip
/// may describe an earlier process of that ally.
const VOUCH_TIME: Duration = Duration::from_secs(5);

/// Whether this node's clock continues a time that a majority of the members has agreed with.
#[derive(Debug, Default)]
pub(super) struct Steadiness {
    state: State,
    /// The wall clock at monotonic time 0, at the last check.
    at_zero_ms: Option<i64>,
    /// Since when an unconfirmed clock has had a steady ally in a tie.
    vouched_since: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// No majority has agreed with this process yet.
    #[default]
    Unconfirmed,
    Steady,
    /// It has jumped, or a majority has disagreed with it.
    Discredited,
}

impl Steadiness {
    pub(super) fn observe(&mut self, at_zero_ms: i64, has_majority: bool) {
        let before = self.at_zero_ms.replace(at_zero_ms);
        if has_majority {
            self.state = State::Steady;
        } else if before.is_some_and(|before| before.abs_diff(at_zero_ms) > JUMP_MS) {
            self.discredit();
        }
    }

    pub(super) fn discredit(&mut self) {
        self.state = State::Discredited;
    }
}

/// Two halves that disagree, as one of their nodes sees them.
#[derive(Debug)]
pub(super) struct Tie {
    is_earlier: bool,
    /// The peers in this node's half, and those in the other.
    allies: Vec<NodeId>,
    opponents: Vec<NodeId>,
}

impl Tie {
    /// `offsets` has how far this node's clock is ahead of each peer's, in ascending order. There
    /// is a tie if the median is beyond the bound, but would not be with this node's own clock.
    pub(super) fn find(offsets: &[(i64, NodeId)], bound_ms: i64) -> Option<Self> {
        if offsets.len().is_multiple_of(2) {
            return None;
        }
        let middle = offsets.len() / 2;
        let is_earlier = offsets[middle].0 < 0;
        let (opponents, allies) = if is_earlier {
            offsets.split_at(middle + 1)
        } else {
            (&offsets[middle..], &offsets[..middle])
        };
        let is_opposed = |(by_ms, _): &(i64, NodeId)| {
            if is_earlier { *by_ms < -bound_ms } else { *by_ms > bound_ms }
        };
        if !opponents.iter().all(is_opposed) || allies.iter().any(is_opposed) {
            return None;
        }
        let ids = |half: &[(i64, NodeId)]| half.iter().map(|(_, id)| *id).collect();
        Some(Self { is_earlier, allies: ids(allies), opponents: ids(opponents) })
    }

    /// Whether this node goes on. No two opponents both do: the later one needs a steady clock and
    /// only unsteady opponents, and those then yield to it.
    pub(super) fn is_won(
        &self,
        own: &mut Steadiness,
        unsteady: &BTreeSet<NodeId>,
        now: Duration,
    ) -> bool {
        let has_steady = |half: &[NodeId]| half.iter().any(|id| !unsteady.contains(id));
        // Otherwise a rolling restart of the steady half would hand the writes to the other.
        if own.state != State::Unconfirmed || !has_steady(&self.allies) {
            own.vouched_since = None;
        } else if now >= *own.vouched_since.get_or_insert(now) + VOUCH_TIME {
            own.state = State::Steady;
        }
        let is_steady = own.state == State::Steady;
        let is_contested = has_steady(&self.opponents);
        if self.is_earlier { is_steady || !is_contested } else { is_steady && !is_contested }
    }
}

impl Membership {
    pub(super) fn announce_steadiness(&mut self, own: &Steadiness) {
        if own.state == State::Steady {
            self.gossip.remove(UNSTEADY);
        } else {
            self.announce_numbers(UNSTEADY, []);
        }
    }

    /// The members whose clocks are not steady, or that gossip has not told enough about yet.
    pub(super) fn unsteady_clocks(&self) -> BTreeSet<NodeId> {
        let unsteady = self.iter().filter(|(member, meta)| {
            !meta.is_complete() || member.record().get(UNSTEADY).is_some()
        });
        unsteady.map(|(member, _)| *member.id()).collect()
    }
}
