//! The order in which a voter serves competing proposers. It holds back prepare requests while an
//! earlier proposer has its turn, so that none outbids another or wins by being nearer or faster.
//!
//! To Paxos this is a slow network, so the timers here affect only progress. Voters derive the
//! order from the requests, and thus mostly agree on it; where they do not, a turn times out.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::{Address, ClusterVersion};
use kvorum_paxos::Ballot;
use kvorum_record::{ActorId, NodeId};

use super::acceptor::Ask;
use crate::VoteRequest;
use crate::topology::Topology;

/// How long to wait for a step that follows unless the proposer fails, not counting round trips.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// The shortest wait for a proposal. None follows if the proposer finds nothing to change.
const MIN_WAIT: Duration = Duration::from_millis(30);
/// How long a slow phase lengthens the wait for proposals.
const SLOW_PHASE_MEMORY: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Held,
    /// The version or the ballot was too low, so the proposer will ask again.
    Refused,
    Promised {
        at: Duration,
    },
    Proposed,
}

/// A proposer's latest prepare request, and its position in the queue.
#[derive(Debug)]
struct Claim {
    node: NodeId,
    reply_to: Address,
    version: ClusterVersion,
    ballot: Ballot<ActorId>,
    /// The version and round with which the proposer began to wait. The lowest goes first.
    rank: (ClusterVersion, u64),
    stage: Stage,
    /// When the claim lapses. One that is held never does.
    until: Duration,
}

/// The claims of the live members.
#[derive(Debug, Default)]
pub(super) struct Turns {
    claims: BTreeMap<NodeId, Claim>,
    /// The longest recent time to save a vote, or from a promise to its proposal.
    slowest_phase: Duration,
    slowest_phase_at: Duration,
}

impl Turns {
    /// Records a request. Returns whether it must wait for [`Self::release`].
    pub(super) fn hold(&mut self, ask: &Ask, topo: Topology<'_>) -> bool {
        let Ask { node, version, .. } = *ask;
        if topo.current().is_none() || !topo.members.is_live(node) {
            return false;
        }
        let ballot = match &ask.request {
            VoteRequest::Prepare(ballot) => *ballot,
            VoteRequest::Accept(ballot, _) => {
                self.proposed(node, *ballot, topo);
                return false;
            }
        };
        // A repeated request gets no second turn: its sender may be unable to hear the response.
        let is_known = |claim: &Claim| claim.ballot.by == ballot.by && claim.ballot >= ballot;
        if !self.claims.get(&node).is_some_and(is_known) {
            let claim = Claim {
                node,
                reply_to: Address::clone(&ask.reply_to),
                version,
                ballot,
                rank: self.rank(node, version, ballot.round, topo.now),
                stage: Stage::Held,
                until: Duration::MAX,
            };
            self.claims.insert(node, claim);
        }
        // If this node has missed a decision, the acceptor must fetch it.
        self.claims[&node].stage == Stage::Held && version <= topo.state.newest().next()
    }

    /// The next request to answer, given the acceptor's promise.
    pub(super) fn release(
        &mut self,
        promised: Option<Ballot<ActorId>>,
        topo: Topology<'_>,
    ) -> Option<Ask> {
        let next = topo.current()?.version.next();
        self.claims.retain(|node, _| topo.members.is_live(*node));
        let is_late = |claim: &&mut Claim| claim.stage == Stage::Held && claim.version < next;
        if let Some(late) = self.claims.values_mut().find(is_late) {
            return Some(late.release(Stage::Refused, deadline(MAX_WAIT, topo)));
        }
        let wait = MAX_WAIT.min(MIN_WAIT + self.slowest_phase(topo.now) * 3 / 2);
        let waiting = self.claims.values_mut().filter(|claim| {
            let is_served = claim.stage == Stage::Proposed && claim.version < next;
            topo.now < claim.until && claim.version <= next && !is_served
        });
        let first = waiting
            .min_by_key(|claim| (claim.stage != Stage::Proposed, claim.rank, claim.ballot.by))?;
        if first.stage != Stage::Held || topo.state.is_changing() {
            return None;
        }
        let is_outbid = promised > Some(first.ballot);
        let stage = if is_outbid { Stage::Refused } else { Stage::Promised { at: topo.now } };
        Some(first.release(stage, deadline(wait, topo)))
    }

    /// When the next claim lapses, if a request is held.
    pub(super) fn next_timeout(&self, now: Duration) -> Option<Duration> {
        self.claims.values().find(|claim| claim.stage == Stage::Held)?;
        let released = self.claims.values().filter(|claim| claim.stage != Stage::Held);
        released.map(|claim| claim.until).filter(|until| *until > now).min()
    }

    /// Records that a phase has taken at least from `start` until `now`.
    pub(super) fn record_phase(&mut self, start: Duration, now: Duration) {
        if now >= start + self.slowest_phase(now) {
            self.slowest_phase = now.saturating_sub(start);
            self.slowest_phase_at = now;
        }
    }

    fn rank(
        &self,
        node: NodeId,
        version: ClusterVersion,
        round: u64,
        now: Duration,
    ) -> (ClusterVersion, u64) {
        let Some(previous) = self.claims.get(&node) else { return (version, round) };
        let (waits_since, _) = previous.rank;
        match previous.stage {
            // Its turn has decided nothing, so the version does not put it behind the others.
            Stage::Promised { .. } if previous.version == version => {
                let held = self.claims.values().filter(|claim| claim.stage == Stage::Held);
                let behind = held.map(|Claim { rank: (_, round), .. }| round.saturating_add(1));
                (version, behind.fold(round, u64::max))
            }
            Stage::Proposed => (version, round),
            _ if waits_since < version && now < previous.until => previous.rank,
            _ => (version, round),
        }
    }

    /// Extends a turn until the decision.
    fn proposed(&mut self, node: NodeId, ballot: Ballot<ActorId>, topo: Topology<'_>) {
        let Some(claim) = self.claims.get_mut(&node) else { return };
        if claim.ballot != ballot || claim.stage == Stage::Proposed {
            return;
        }
        claim.until = deadline(MAX_WAIT, topo);
        if let Stage::Promised { at } = core::mem::replace(&mut claim.stage, Stage::Proposed) {
            self.record_phase(at, topo.now);
        }
    }

    fn slowest_phase(&self, now: Duration) -> Duration {
        let is_recent = now < self.slowest_phase_at + SLOW_PHASE_MEMORY;
        if is_recent { self.slowest_phase } else { Duration::ZERO }
    }
}

impl Claim {
    fn release(&mut self, stage: Stage, until: Duration) -> Ask {
        self.stage = stage;
        self.until = until;
        Ask {
            node: self.node,
            reply_to: Address::clone(&self.reply_to),
            version: self.version,
            request: VoteRequest::Prepare(self.ballot),
        }
    }
}

fn deadline(wait: Duration, topo: Topology<'_>) -> Duration {
    topo.now + wait + topo.members.longest_round_trip()
}
