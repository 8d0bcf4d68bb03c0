//! This node as a voter. What it promises and accepts is saved before anybody hears of it. Who lost
//! its directory has forgotten that, so a vote belongs to a node *and* its directory: with another
//! one it does not vote until it is named again.

use std::sync::Arc;

use kvorum_gossip::State;
use kvorum_paxos::{Ballot, Heard};

use crate::control::{Control, ControlEffect};
use crate::{ActorId, Address, Cluster, ClusterVersion, ControlBody, DirectoryId, VoteRequest};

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
pub(in crate::control) struct UnsavedVote {
    save: u64,
    to: Address,
    vote: ControlBody,
}

impl Control {
    /// Somebody wants a vote about the state with this version.
    pub(in crate::control) fn asked_for_vote(
        &mut self,
        from: Address,
        version: ClusterVersion,
        directory: DirectoryId,
        request: &VoteRequest,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let may_have_forgotten = self.held().is_some_and(|held| self.may_have_forgotten(held));
        // Who has joined a cluster founds no other.
        let has_joined = self.held().is_none() && self.cluster.is_some();
        if directory != self.directory || may_have_forgotten || has_joined {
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
                self.votes.push(UnsavedVote { save: self.save_version + 1, to: from, vote });
                self.unsaved = true;
            }
            Heard::Decided => self.tell_cluster(from, ClusterVersion::default(), out),
            Heard::Behind => {
                let have = self.agreed.newest();
                self.send(from, ControlBody::FetchCluster { have }, out);
            }
        }
    }

    /// Whether this node may have voted on the next version before, and not know it. Its peers tell
    /// an old copy of its directory by what they remember. A young one they cannot tell, but they
    /// may know what was decided since: so it first hears what they know, and catches up.
    fn may_have_forgotten(&self, held: &Cluster) -> bool {
        // What only a member knows that is gone is decided once more, from the votes.
        let mut present = self
            .members()
            .filter(|(member, _)| matches!(member.state(), State::Up | State::Suspect));
        self.tenure.bar().is_some()
            || self.awaits_versions()
            || present.any(|(_, meta)| meta.version > held.version)
    }

    /// Sends the votes that are durable now.
    pub(in crate::control) fn votes_saved(
        &mut self,
        version: u64,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let (saved, unsaved) =
            core::mem::take(&mut self.votes).into_iter().partition(|vote| vote.save <= version);
        self.votes = unsaved;
        let saved: Vec<UnsavedVote> = saved;
        for UnsavedVote { to, vote, .. } in saved {
            match vote {
                ControlBody::Vote { version, answer } if to == self.peer => {
                    self.voted(self.me, version, answer, out);
                }
                vote => self.send(to, vote, out),
            }
        }
    }

    /// This directory is an older copy: what it tells of votes is not all.
    pub(in crate::control) fn forget_votes(&mut self) {
        self.directory = DirectoryId(self.draw());
        self.meta.directory = self.directory;
        self.identity_changed();
    }
}
