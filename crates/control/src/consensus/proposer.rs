//! The Paxos proposer. Any node can propose the next state, and the voters of the current state
//! decide. The proposer first collects promises, which prove that no newer state was decided, and
//! only then computes its proposal. If a value may already have been chosen, it proposes that one.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_cluster::{Address, Cluster, ClusterVersion, MAX_ROUND_TRIP};
use kvorum_gossip::State;
use kvorum_paxos::{Ballot, Step};
use kvorum_record::{ActorId, DirectoryId, NodeId};

use super::acceptor::exceeds_max_round_gap;
use crate::agreed::AgreedState;
use crate::context::Context;
use crate::membership::Membership;
use crate::{VoteAnswer, VoteRequest};

/// How long to wait for responses before resending a request. Late responses still count.
const RESEND_INTERVAL: Duration = Duration::from_millis(300);
/// Minimum back-off after a proposal is outbid, and how many times the random part can double.
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_DOUBLINGS: u32 = 6;
/// How often a member retries on one version before it backs off.
const PROMPT_RETRIES: u32 = 3;

/// A node that can be asked for a vote.
#[derive(Clone, Debug)]
pub(crate) struct Elector {
    pub(crate) directory: DirectoryId,
    /// `None` while the address is unknown.
    pub(crate) address: Option<Address>,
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
    /// Whether the request of this phase has been sent more than once.
    is_resent: bool,
    needed: usize,
    refused_by: BTreeSet<NodeId>,
}

impl Proposal {
    /// Records a refusal. Returns whether to wait for the other voters, because one that keeps no
    /// turns, or has another order, need not end the proposal.
    fn survives_refusal(&mut self, by: NodeId, members: &Membership) -> bool {
        let is_first = self.refused_by.insert(by);
        let others = self.voters.keys().filter(|node| !self.refused_by.contains(node));
        let up =
            others.filter_map(|node| members.get(node)).filter(|voter| voter.state() == State::Up);
        (is_first || !self.is_resent) && up.count() >= self.needed
    }
}

#[derive(Debug, Default)]
pub(crate) struct Proposer {
    proposal: Option<Proposal>,
    /// The highest ballot seen. Ballots carry the actor id of the process, because a restarted node
    /// does not remember which rounds it has used.
    highest: Option<Ballot<ActorId>>,
    /// Number of times this node was outbid on the version `contested` since its last turn.
    outbid: u32,
    contested: ClusterVersion,
    pause_until: Duration,
}

impl Proposer {
    /// When the back-off ends, if that is in the future.
    pub(crate) fn paused_until(&self, now: Duration) -> Option<Duration> {
        Some(self.pause_until).filter(|until| *until > now)
    }

    /// The voters that have not responded to the current request.
    pub(crate) fn unresponsive(&self) -> Vec<NodeId> {
        let asked = self.proposal.iter().flat_map(|proposal| proposal.proposer.unanswered());
        asked.copied().collect()
    }

    /// Drops an obsolete proposal, and checks the timers.
    pub(super) fn poll(&mut self, state: &AgreedState, cx: &Context) -> Readiness {
        let (now, next) = (cx.elapsed(), state.newest().next());
        let has_joined = state.current().is_none() && cx.cluster().is_some();
        self.proposal.take_if(|proposal| proposal.version < next || has_joined);
        // A back-off that outlasted the decision would favour its winner.
        if self.contested < next {
            self.outbid = 0;
            self.pause_until = Duration::ZERO;
        }
        if state.is_changing() {
            return Readiness::Wait;
        }
        match &mut self.proposal {
            Some(proposal) if now >= proposal.asked_at + RESEND_INTERVAL => {
                proposal.asked_at = now;
                proposal.is_resent = true;
                Readiness::Resend
            }
            None if now >= self.pause_until => Readiness::Idle,
            _ => Readiness::Wait,
        }
    }

    /// Starts the prepare phase with a new ballot.
    pub(super) fn prepare(&mut self, electorate: Electorate, actor: ActorId, now: Duration) {
        let Electorate { version, voters, needed } = electorate;
        let ballot = Ballot::above(self.highest.as_ref(), actor);
        self.highest = Some(ballot);
        let proposer = kvorum_paxos::Proposer::new(voters.keys().copied(), needed, ballot);
        self.proposal = Some(Proposal {
            version,
            proposer,
            voters,
            started_at: now,
            asked_at: now,
            is_resent: false,
            needed,
            refused_by: BTreeSet::new(),
        });
    }

    /// Starts the accept phase.
    pub(super) fn propose(&mut self, value: Arc<Cluster>, now: Duration) {
        if let Some(proposal) = &mut self.proposal {
            proposal.asked_at = now;
            proposal.is_resent = false;
            proposal.proposer.propose(value);
        }
    }

    /// Ends a proposal for which there is no value.
    pub(super) fn abandon(&mut self) {
        self.outbid = 0;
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
        if let VoteAnswer::Refused { ballot, .. } = &answer
            && ballot == proposal.proposer.ballot()
            && proposal.survives_refusal(from, members)
        {
            return None;
        }
        match proposal.proposer.answered(&from, answer) {
            Step::Wait => None,
            Step::Outbid(higher) => {
                let round_trip = match cx.cluster() {
                    Some(_) => members.longest_round_trip(),
                    // Only members are probed, so a bootstrap goes by its own duration.
                    None => cx.elapsed().saturating_sub(proposal.started_at).min(MAX_ROUND_TRIP),
                };
                self.contested = version;
                self.back_off(higher, round_trip, cx);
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

    fn back_off(&mut self, higher: Ballot<ActorId>, round_trip: Duration, cx: &mut Context) {
        self.proposal = None;
        if !exceeds_max_round_gap(&higher, self.highest.as_ref()) {
            self.highest = self.highest.max(Some(higher));
        }
        let doublings = self.outbid.min(MAX_DOUBLINGS);
        self.outbid += 1;
        // The promise is probably left from an earlier turn, and the voters now wait for this node.
        if self.outbid <= PROMPT_RETRIES && cx.cluster().is_some() {
            return;
        }
        let longest = MIN_BACKOFF * (2 << doublings);
        let jitter = Duration::from_micros(cx.random_u64() % (longest.as_micros() as u64));
        // On slow links, the rival needs several round trips to decide.
        let round_trips = 2 + cx.random_u64() as u32 % (3 + 2 * doublings);
        self.pause_until = cx.elapsed() + (MIN_BACKOFF + jitter).max(round_trips * round_trip);
    }
}
