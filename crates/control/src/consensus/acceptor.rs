//! The Paxos acceptor. Promises and accepted values are saved before they are sent. A node that
//! loses its data directory forgets them, so a vote belongs to a node *and* its directory: with a
//! different directory, the node does not vote until it is re-elected.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{Address, Cluster, ClusterVersion, Voter};
use kvorum_gossip::State;
use kvorum_paxos::{Ballot, Heard};
use kvorum_record::{ActorId, NodeId};

use super::turns::Turns;
use crate::context::Context;
use crate::identity::Identity;
use crate::identity::incarnation::IncarnationGuard;
use crate::topology::Topology;
use crate::{ControlBody, VoteRequest};

/// A node's promises and accepted value for the next cluster version.
pub type Seat = kvorum_paxos::Seat<ClusterVersion, Ballot<ActorId>, Arc<Cluster>>;

/// The largest plausible gap between a ballot's round and the highest one seen. Without a limit,
/// one corrupt message with the maximum round could block all further decisions.
const MAX_ROUND_GAP: u64 = 1 << 32;

/// How long the vote on a version may stay undecided, not counting round trips, before the voters
/// finish it themselves.
const UNDECIDED_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether a ballot's round is too high to have resulted from normal proposals.
pub(crate) fn exceeds_max_round_gap(
    ballot: &Ballot<ActorId>,
    seen: Option<&Ballot<ActorId>>,
) -> bool {
    ballot.round > seen.map_or(0, |seen| seen.round).saturating_add(MAX_ROUND_GAP)
}

/// A proposer's prepare or accept request.
#[derive(Debug)]
pub(crate) struct Ask {
    pub(crate) node: NodeId,
    pub(crate) reply_to: Address,
    pub(crate) version: ClusterVersion,
    pub(crate) request: VoteRequest,
}

/// A vote that is sent once the save with this number is durable.
#[derive(Debug)]
struct UnsavedVote {
    save: u64,
    since: Duration,
    to: Address,
    vote: ControlBody,
}

/// This node's promises and accepted values, and the votes that wait for them to be durable.
#[derive(Debug)]
pub(super) struct Acceptor {
    seat: Seat,
    votes: Vec<UnsavedVote>,
    turns: Turns,
    /// Since when this process has had a promise for the next version.
    promised_since: Option<Duration>,
}

impl Acceptor {
    /// Restores the saved votes; `next` is the version to be decided.
    pub(super) fn new(saved: Option<Seat>, next: ClusterVersion) -> Self {
        let mut seat = saved.unwrap_or_else(|| Seat::new(next));
        seat.go_on(next);
        Self { seat, votes: Vec::new(), turns: Turns::default(), promised_since: None }
    }

    /// The state to persist.
    pub(super) fn seat(&self) -> &Seat {
        &self.seat
    }

    /// Moves on to the next version to be decided.
    pub(super) fn advance(&mut self, next: ClusterVersion) {
        self.seat.go_on(next);
        self.promised_since = None;
    }

    /// Whether a proposal for the next version may have been left unfinished.
    pub(super) fn is_decision_overdue(&mut self, topo: Topology<'_>) -> bool {
        let votes = self.seat.acceptor();
        if votes.promised().is_none() {
            return false;
        }
        let since = *self.promised_since.get_or_insert(topo.now);
        // Often no proposal follows the promises, because nothing has to change. If one did, a
        // voter that is up finishes it, and only one that is down can hide it.
        let is_down = |voter: &Voter| !topo.members.is_live(voter.node);
        let may_have_proposal = votes.accepted().is_some()
            || topo.current().is_some_and(|current| current.voters.iter().any(is_down));
        may_have_proposal
            && topo.now >= since + UNDECIDED_TIMEOUT + 3 * topo.members.longest_round_trip()
    }

    /// When [`Self::serve_waiting`] may have work without a further input.
    pub(super) fn next_timeout(&self, now: Duration) -> Option<Duration> {
        self.turns.next_timeout(now)
    }

    /// Answers a request, unless it must wait for its turn.
    pub(super) fn vote(
        &mut self,
        ask: Ask,
        topo: Topology<'_>,
        identity: &Identity,
        cx: &mut Context,
    ) {
        let (VoteRequest::Prepare(ballot) | VoteRequest::Accept(ballot, _)) = &ask.request;
        if !exceeds_max_round_gap(ballot, self.seat.acceptor().promised())
            && !self.turns.hold(&ask, topo)
        {
            self.answer(ask, topo, identity, cx);
        }
    }

    /// Answers the requests whose turn has come.
    pub(super) fn serve_waiting(
        &mut self,
        topo: Topology<'_>,
        identity: &Identity,
        cx: &mut Context,
    ) {
        while let Some(ask) = self.turns.release(self.seat.acceptor().promised().copied(), topo) {
            self.answer(ask, topo, identity, cx);
        }
    }

    fn answer(&mut self, ask: Ask, topo: Topology<'_>, identity: &Identity, cx: &mut Context) {
        let Ask { node, reply_to: from, version, request } = ask;
        let may_have_forgotten = topo
            .current()
            .is_some_and(|current| may_have_forgotten(topo, identity.incarnation(), current));
        // A node that has joined a cluster must not help to bootstrap another.
        let has_joined = topo.current().is_none() && cx.cluster().is_some();
        if may_have_forgotten || has_joined {
            return;
        }
        match self.seat.hear(&version, &request) {
            Heard::Vote(answer) => {
                let vote = ControlBody::Vote { version, answer };
                // If each resent request needed a later save, a slow disk would never respond.
                if self.votes.iter().any(|unsaved| unsaved.to == from && unsaved.vote == vote) {
                    return;
                }
                self.votes.retain(|unsaved| unsaved.to != from);
                let save = cx.request_save();
                self.votes.push(UnsavedVote { save, since: topo.now, to: from, vote });
            }
            Heard::Decided if node == topo.me => {}
            Heard::Decided => topo.state.send_if_newer(from, ClusterVersion::default(), cx),
            Heard::Behind => {
                let have = topo.state.newest();
                cx.send(from, ControlBody::FetchCluster { have });
            }
        }
    }

    /// Removes and returns the votes that the save with this version has made durable.
    pub(super) fn take_saved(
        &mut self,
        version: u64,
        now: Duration,
    ) -> Vec<(Address, ControlBody)> {
        if let Some(oldest) = self.votes.first() {
            self.turns.record_phase(oldest.since, now);
        }
        let saved = self.votes.extract_if(.., |vote| vote.save <= version);
        saved.map(|UnsavedVote { to, vote, .. }| (to, vote)).collect()
    }
}

/// Whether this node may have voted on the next version and lost that vote. Peers can detect an old
/// copy of its data directory, but not a recent one. They may know of later decisions, however, so
/// the node first learns their versions and catches up.
fn may_have_forgotten(
    topo: Topology<'_>,
    incarnation: &IncarnationGuard,
    current: &Cluster,
) -> bool {
    // A version known only to a member that is down is decided again from the saved votes.
    let mut present = topo
        .members
        .iter()
        .filter(|(member, _)| matches!(member.state(), State::Up | State::Suspect));
    incarnation.bar().is_some()
        || incarnation.awaits_versions(topo)
        || present.any(|(_, meta)| meta.version > current.version)
}
