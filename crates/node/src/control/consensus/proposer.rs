//! This node as a proposer. Any node proposes the next state, and the voters of the present one
//! decide. It first collects promises: then it knows that nothing newer was decided, and works out
//! what to propose. If something may have been decided already, it proposes that.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_paxos::{Ballot, Proposer, Step, majority};

use super::acceptor::is_far_fetched;
use crate::control::{Control, ControlEffect};
use crate::{
    ActorId, Address, Cluster, ClusterVersion, ControlBody, DirectoryId, NodeId, VoteAnswer,
    VoteRequest,
};

/// How long answers are awaited before voters are asked again.
const ASK_AGAIN: Duration = Duration::from_millis(300);
/// How long a proposer that was outbid waits at least, and how often that doubles.
const PAUSE: Duration = Duration::from_millis(10);
const DOUBLINGS: u32 = 6;

/// Somebody who can be asked for a vote.
#[derive(Clone, Debug)]
pub(in crate::control) struct Elector {
    pub(in crate::control) directory: DirectoryId,
    /// None while nobody knows where it is.
    pub(in crate::control) address: Option<Address>,
}

#[derive(Debug)]
struct Proposal {
    version: ClusterVersion,
    proposer: Proposer<NodeId, Ballot<ActorId>, Arc<Cluster>>,
    voters: BTreeMap<NodeId, Elector>,
    asked_at: Duration,
}

#[derive(Debug, Default)]
pub(in crate::control) struct Proposing {
    proposal: Option<Proposal>,
    /// The highest ballot that was heard of. They are named by processes: the next one of this node
    /// does not remember which it has used.
    highest: Option<Ballot<ActorId>>,
    /// How often others were faster since this node last succeeded.
    outbid: u32,
    pause_until: Duration,
}

impl Proposing {
    /// When it may propose again, if that is yet to come.
    pub(in crate::control) fn paused_until(&self, now: Duration) -> Option<Duration> {
        Some(self.pause_until).filter(|until| *until > now)
    }

    /// Who was asked and has not answered.
    pub(in crate::control) fn silent(&self) -> Vec<NodeId> {
        let asked = self.proposal.iter().flat_map(|proposal| proposal.proposer.unanswered());
        asked.copied().collect()
    }
}

impl Control {
    /// Begins to propose if there is something to, and asks voters again that have not answered.
    pub(in crate::control) fn propose(
        &mut self,
        now: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let next = self.agreed.newest().next();
        let has_joined = self.held().is_none() && self.cluster.is_some();
        self.proposing.proposal.take_if(|proposal| proposal.version < next || has_joined);
        if self.agreed.is_changing() {
            return;
        }
        if let Some(proposal) = &mut self.proposing.proposal {
            if now >= proposal.asked_at + ASK_AGAIN {
                proposal.asked_at = now;
                self.ask_voters(out);
            }
            return;
        }
        if now < self.proposing.pause_until {
            return;
        }
        let Some((version, voters, needed)) = self.electorate(now) else { return };
        let ballot = Ballot::above(self.proposing.highest.as_ref(), self.meta.actor);
        self.proposing.highest = Some(ballot);
        let proposer = Proposer::new(voters.keys().copied(), needed, ballot);
        self.proposing.proposal = Some(Proposal { version, proposer, voters, asked_at: now });
        self.ask_voters(out);
    }

    /// Who decides now, if this node wants something decided, and how many of them must agree.
    fn electorate(
        &mut self,
        now: Duration,
    ) -> Option<(ClusterVersion, BTreeMap<NodeId, Elector>, usize)> {
        let Some(held) = self.held().cloned() else {
            let founders = self.founders_to_ask(now)?;
            // Whoever has lost its directory since meets one that has not.
            let all = founders.len();
            return Some((ClusterVersion::FIRST, founders, all));
        };
        let is_voted_on = held.version.line > 0;
        if !is_voted_on || self.identity_bar().is_some() || !self.wants_a_change(now) {
            return None;
        }
        let asked = |voter: &crate::Voter| {
            let address = self.address_of(voter.node);
            (voter.node, Elector { directory: voter.directory, address })
        };
        let voters: BTreeMap<_, _> = held.voters.iter().map(asked).collect();
        let needed = majority(voters.len());
        Some((held.version.next(), voters, needed))
    }

    /// Where a member is reached, or was last.
    pub(in crate::control) fn address_of(&self, node: NodeId) -> Option<Address> {
        if node == self.me {
            return Some(Address::clone(&self.peer));
        }
        let member = self.gossip.member(&node).map(|member| Address::clone(member.address()));
        member.or_else(|| self.known.get(&node).cloned())
    }

    fn ask_voters(&mut self, out: &mut impl Extend<ControlEffect>) {
        let Some(Proposal { version, proposer, voters, .. }) = &self.proposing.proposal else {
            return;
        };
        let Some(request) = proposer.request() else { return };
        let version = *version;
        let unanswered = proposer.unanswered().filter_map(|node| {
            let Elector { directory, address } = voters.get(node)?;
            // It may have come back elsewhere.
            let address = self.address_of(*node).or_else(|| address.clone())?;
            Some((*node, *directory, address))
        });
        let unanswered: Vec<(NodeId, DirectoryId, Address)> = unanswered.collect();
        for (node, directory, address) in unanswered {
            if node == self.me {
                self.asked_for_vote(address, version, directory, &request, out);
            } else {
                let request = VoteRequest::clone(&request);
                self.send(address, ControlBody::AskVote { version, directory, request }, out);
            }
        }
    }

    /// A voter has answered.
    pub(in crate::control) fn voted(
        &mut self,
        from: NodeId,
        version: ClusterVersion,
        answer: VoteAnswer,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let Some(proposal) =
            self.proposing.proposal.as_mut().filter(|proposal| proposal.version == version)
        else {
            return;
        };
        let value = match proposal.proposer.answered(&from, answer) {
            Step::Wait => return,
            Step::Outbid(higher) => return self.outbid(higher),
            Step::Chosen(cluster) => {
                let voters = proposal.voters.clone();
                return self.decided(cluster, voters, out);
            }
            Step::Propose(Some(earlier)) => Some(earlier),
            Step::Propose(None) => self.next_cluster(out).map(Arc::new),
        };
        let Some(value) = value else {
            self.proposing.proposal = None;
            return;
        };
        if let Some(proposal) = &mut self.proposing.proposal {
            proposal.asked_at = self.now.elapsed;
            proposal.proposer.propose(value);
        }
        self.ask_voters(out);
    }

    fn outbid(&mut self, higher: Ballot<ActorId>) {
        let proposing = &mut self.proposing;
        proposing.proposal = None;
        if !is_far_fetched(&higher, proposing.highest.as_ref()) {
            proposing.highest = proposing.highest.max(Some(higher));
        }
        let longest = PAUSE * (2 << proposing.outbid.min(DOUBLINGS));
        proposing.outbid += 1;
        let drawn = self.draw() % (longest.as_micros() as u64);
        self.proposing.pause_until = self.now.elapsed + PAUSE + Duration::from_micros(drawn);
    }

    /// The voters know at once what they vote on next; all others hear of it by gossip.
    fn decided(
        &mut self,
        cluster: Arc<Cluster>,
        voters: BTreeMap<NodeId, Elector>,
        out: &mut impl Extend<ControlEffect>,
    ) {
        self.proposing = Proposing { highest: self.proposing.highest, ..Proposing::default() };
        self.cluster = Some(cluster.id);
        self.has_proposed(self.now.elapsed);
        for (_, Elector { address, .. }) in voters.into_iter().filter(|(node, _)| *node != self.me)
        {
            let Some(address) = address else { continue };
            self.send(address, ControlBody::Cluster(Arc::clone(&cluster)), out);
        }
        self.adopt(cluster);
    }

    /// A number that nobody can foresee.
    pub(in crate::control) fn draw(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
