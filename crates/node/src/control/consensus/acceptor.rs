//! This node as a voter. What it promises and accepts is saved before anybody hears of it. Who lost
//! its directory has forgotten that, so a vote belongs to a node *and* its directory: with another
//! one it does not vote until it is named again.

use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_paxos::{Ballot, Heard};

use crate::control::context::Context;
use crate::control::identity::Identity;
use crate::control::identity::incarnation::IncarnationGuard;
use crate::control::topology::Topology;
use crate::{ActorId, Address, Cluster, ClusterVersion, ControlBody, VoteRequest};

/// What a node has voted for, of the states that may follow on the one it knows.
pub type Seat = kvorum_paxos::Seat<ClusterVersion, Ballot<ActorId>, Arc<Cluster>>;

/// No proposer comes to so many rounds above what others have seen. Above the highest round there
/// is none, so one broken message could end all decisions.
const MOST_ROUNDS: u64 = 1 << 32;

/// Whether a ballot cannot have come about by proposing.
pub(in crate::control) fn is_far_fetched(
    ballot: &Ballot<ActorId>,
    seen: Option<&Ballot<ActorId>>,
) -> bool {
    ballot.round > seen.map_or(0, |seen| seen.round).saturating_add(MOST_ROUNDS)
}

/// A vote that leaves when the save with this number is durable.
#[derive(Debug)]
struct UnsavedVote {
    save: u64,
    to: Address,
    vote: ControlBody,
}

/// This node's promises and accepted values, and the votes that wait for them to be durable.
#[derive(Debug)]
pub(super) struct Acceptor {
    seat: Seat,
    votes: Vec<UnsavedVote>,
}

impl Acceptor {
    /// Restores the saved votes; `next` is the version to be decided.
    pub(super) fn new(saved: Option<Seat>, next: ClusterVersion) -> Self {
        let mut seat = saved.unwrap_or_else(|| Seat::new(next));
        seat.go_on(next);
        Self { seat, votes: Vec::new() }
    }

    /// The state to persist.
    pub(super) fn seat(&self) -> &Seat {
        &self.seat
    }

    /// Moves on to the next version to be decided.
    pub(super) fn advance(&mut self, next: ClusterVersion) {
        self.seat.go_on(next);
    }

    /// Somebody wants a vote about the state with this version.
    pub(super) fn vote(
        &mut self,
        from: Address,
        version: ClusterVersion,
        request: &VoteRequest,
        topo: Topology<'_>,
        identity: &Identity,
        cx: &mut Context,
    ) {
        let may_have_forgotten =
            topo.held().is_some_and(|held| may_have_forgotten(topo, identity.incarnation(), held));
        // Who has joined a cluster founds no other.
        let has_joined = topo.held().is_none() && cx.cluster().is_some();
        if may_have_forgotten || has_joined {
            return;
        }
        let (VoteRequest::Prepare(ballot) | VoteRequest::Accept(ballot, _)) = request;
        if is_far_fetched(ballot, self.seat.acceptor().promised()) {
            return;
        }
        match self.seat.hear(&version, request) {
            Heard::Vote(answer) => {
                let vote = ControlBody::Vote { version, answer };
                // Who asks again waits for one answer only.
                self.votes.retain(|unsaved| unsaved.to != from);
                self.votes.push(UnsavedVote { save: cx.request_save(), to: from, vote });
            }
            Heard::Decided => topo.state.send_if_newer(from, ClusterVersion::default(), cx),
            Heard::Behind => {
                let have = topo.state.newest();
                cx.send(from, ControlBody::FetchCluster { have });
            }
        }
    }

    /// Removes and returns the votes that the save with this version has made durable.
    pub(super) fn take_saved(&mut self, version: u64) -> Vec<(Address, ControlBody)> {
        let saved = self.votes.extract_if(.., |vote| vote.save <= version);
        saved.map(|UnsavedVote { to, vote, .. }| (to, vote)).collect()
    }
}

/// Whether this node may have voted on the next version before, and not know it. Its peers tell
/// an old copy of its directory by what they remember. A young one they cannot tell, but they
/// may know what was decided since: so it first hears what they know, and catches up.
fn may_have_forgotten(topo: Topology<'_>, incarnation: &IncarnationGuard, held: &Cluster) -> bool {
    // What only a member knows that is gone is decided once more, from the votes.
    let mut present = topo
        .members
        .iter()
        .filter(|(member, _)| matches!(member.state(), State::Up | State::Suspect));
    incarnation.bar().is_some()
        || incarnation.awaits_versions(topo)
        || present.any(|(_, meta)| meta.version > held.version)
}
