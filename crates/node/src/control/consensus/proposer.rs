//! The Paxos proposer. Any node can propose the next state, and the voters of the current state
//! decide. The proposer first collects promises, which prove that no newer state was decided, and
//! only then computes its proposal. If a value may already have been chosen, it proposes that one.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_paxos::{Ballot, Step};

use super::acceptor::exceeds_max_round_gap;
use crate::cluster::conditions::MAX_ROUND_TRIP;
use crate::control::agreed::AgreedState;
use crate::control::context::Context;
use crate::control::membership::Membership;
use crate::{
    ActorId, Address, Cluster, ClusterVersion, DirectoryId, NodeId, VoteAnswer, VoteRequest,
};

/// How long to wait for responses before resending a request. Late responses still count.
const RESEND_INTERVAL: Duration = Duration::from_millis(300);
/// Minimum back-off after a proposal is outbid, and how many times the random part can double.
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_DOUBLINGS: u32 = 6;

/// A node that can be asked for a vote.
#[derive(Clone, Debug)]
pub(in crate::control) struct Elector {
    pub(in crate::control) directory: DirectoryId,
    /// `None` while the address is unknown.
    pub(in crate::control) address: Option<Address>,
}

/// The voters on one version, and how many of them must agree.
#[derive(Debug)]
pub(super) struct Electorate {
    pub(super) version: ClusterVersion,
    pub(super) voters: BTreeMap<NodeId, Elector>,
    pub(super) needed: usize,
}

/// A request, and the voters that have not responded to it.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) version: ClusterVersion,
    pub(super) request: VoteRequest,
    pub(super) voters: Vec<(NodeId, DirectoryId, Address)>,
}

/// The proposer's next action.
#[derive(Debug)]
pub(super) enum Readiness {
    Wait,
    /// The pending request is due to be sent again.
    Resend,
    /// A new proposal may start.
    Idle,
}

/// The end of a Paxos phase.
#[derive(Debug)]
pub(super) enum PhaseEnd {
    /// A quorum has promised. A value that may already be chosen must be proposed again.
    Prepared(Option<Arc<Cluster>>),
    /// The value is chosen by these voters.
    Chosen(Arc<Cluster>, BTreeMap<NodeId, Elector>),
}

#[derive(Debug)]
struct Proposal {
    version: ClusterVersion,
    proposer: kvorum_paxos::Proposer<NodeId, Ballot<ActorId>, Arc<Cluster>>,
    voters: BTreeMap<NodeId, Elector>,
    started_at: Duration,
    asked_at: Duration,
}

#[derive(Debug, Default)]
pub(in crate::control) struct Proposer {
    proposal: Option<Proposal>,
    /// The highest ballot seen. Ballots carry the actor id of the process, because a restarted node
    /// does not remember which rounds it has used.
    highest: Option<Ballot<ActorId>>,
    /// Number of times this node was outbid since its last success.
    outbid: u32,
    pause_until: Duration,
    /// On slow links: the contested version, and until when a rival may need to decide it.
    rival: Option<(ClusterVersion, Duration)>,
}

impl Proposer {
    /// When the back-off ends, if that is in the future.
    pub(in crate::control) fn paused_until(&self, now: Duration) -> Option<Duration> {
        Some(self.pause_until).filter(|until| *until > now)
    }

    /// The voters that have not responded to the current request.
    pub(in crate::control) fn unresponsive(&self) -> Vec<NodeId> {
        let asked = self.proposal.iter().flat_map(|proposal| proposal.proposer.unanswered());
        asked.copied().collect()
    }

    /// Drops an obsolete proposal, and checks the timers.
    pub(super) fn poll(&mut self, state: &AgreedState, cx: &Context) -> Readiness {
        let (now, next) = (cx.elapsed(), state.newest().next());
        let has_joined = state.current().is_none() && cx.cluster().is_some();
        self.proposal.take_if(|proposal| proposal.version < next || has_joined);
        self.rival.take_if(|(version, until)| *version < next || now >= *until);
        if state.is_changing() {
            return Readiness::Wait;
        }
        match &mut self.proposal {
            Some(proposal) if now >= proposal.asked_at + RESEND_INTERVAL => {
                proposal.asked_at = now;
                Readiness::Resend
            }
            None if now >= self.pause_until && self.rival.is_none() => Readiness::Idle,
            _ => Readiness::Wait,
        }
    }

    /// Starts the prepare phase with a new ballot.
    pub(super) fn prepare(&mut self, electorate: Electorate, actor: ActorId, now: Duration) {
        let Electorate { version, voters, needed } = electorate;
        let ballot = Ballot::above(self.highest.as_ref(), actor);
        self.highest = Some(ballot);
        let proposer = kvorum_paxos::Proposer::new(voters.keys().copied(), needed, ballot);
        self.proposal =
            Some(Proposal { version, proposer, voters, started_at: now, asked_at: now });
    }

    /// Starts the accept phase.
    pub(super) fn propose(&mut self, value: Arc<Cluster>, now: Duration) {
        if let Some(proposal) = &mut self.proposal {
            proposal.asked_at = now;
            proposal.proposer.propose(value);
        }
    }

    /// Ends a proposal for which there is no value.
    pub(super) fn abandon(&mut self) {
        self.proposal = None;
    }

    pub(super) fn pending(&self, members: &Membership) -> Option<Pending> {
        let Proposal { version, proposer, voters, .. } = self.proposal.as_ref()?;
        let request = proposer.request()?;
        let unanswered = proposer.unanswered().filter_map(|node| {
            let Elector { directory, address } = voters.get(node)?;
            // The voter may have restarted at another address.
            let address = members.address_of(*node).or_else(|| address.clone())?;
            Some((*node, *directory, address))
        });
        Some(Pending { version: *version, request, voters: unanswered.collect() })
    }

    /// Counts a vote.
    pub(super) fn voted(
        &mut self,
        from: NodeId,
        version: ClusterVersion,
        answer: VoteAnswer,
        members: &Membership,
        cx: &mut Context,
    ) -> Option<PhaseEnd> {
        let proposal = self.proposal.as_mut().filter(|proposal| proposal.version == version)?;
        match proposal.proposer.answered(&from, answer) {
            Step::Wait => None,
            Step::Outbid(higher) => {
                let round_trip = match cx.cluster() {
                    Some(_) => members.longest_round_trip(),
                    // Only members are probed, so a bootstrap goes by its own duration.
                    None => cx.elapsed().saturating_sub(proposal.started_at).min(MAX_ROUND_TRIP),
                };
                if !round_trip.is_zero() {
                    let spread = 3 + 2 * self.outbid.min(MAX_DOUBLINGS);
                    let round_trips = 2 + cx.random_u64() as u32 % spread;
                    self.rival = Some((version, cx.elapsed() + round_trips * round_trip));
                }
                self.back_off(higher, cx);
                None
            }
            Step::Propose(earlier) => Some(PhaseEnd::Prepared(earlier)),
            Step::Chosen(cluster) => {
                let voters = core::mem::take(&mut proposal.voters);
                *self = Self { highest: self.highest, ..Self::default() };
                Some(PhaseEnd::Chosen(cluster, voters))
            }
        }
    }

    fn back_off(&mut self, higher: Ballot<ActorId>, cx: &mut Context) {
        self.proposal = None;
        if !exceeds_max_round_gap(&higher, self.highest.as_ref()) {
            self.highest = self.highest.max(Some(higher));
        }
        let longest = MIN_BACKOFF * (2 << self.outbid.min(MAX_DOUBLINGS));
        self.outbid += 1;
        let jitter = cx.random_u64() % (longest.as_micros() as u64);
        self.pause_until = cx.elapsed() + MIN_BACKOFF + Duration::from_micros(jitter);
    }
}
