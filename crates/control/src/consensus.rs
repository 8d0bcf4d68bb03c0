//! Consensus on the cluster state: the Paxos roles, and the sources of proposals.

pub(super) mod acceptor;
pub(super) mod bootstrap;
pub(super) mod changes;
mod confirmation;
pub(super) mod joining;
pub(super) mod layout_requests;
mod leaders;
mod maintenance;
mod moves;
pub(super) mod outcome;
mod peer_tls;
mod proposer;
pub(super) mod quorum;
mod recovery;
pub(super) mod requester;
pub(super) mod security_requests;
mod seed_names;
mod turns;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{Address, Cluster, ClusterVersion, Voter};
use kvorum_paxos::majority;
use kvorum_record::{NodeId, Secret};

use super::agreed::AgreedState;
use super::context::Context;
use super::horizon::absence;
use super::identity::Identity;
use super::membership::Membership;
use super::topology::Topology;
use super::{ControlConfig, SavedState, truncation};
use crate::{ControlBody, VoteAnswer};
use acceptor::{Acceptor, Ask};
use bootstrap::Bootstrap;
use changes::Changes;
use joining::Joining;
use maintenance::Maintenance;
use moves::MoveCheck;
use proposer::{Elector, Electorate, Pending, PhaseEnd, Proposer, Readiness};
use recovery::{LostVotes, recovered_state, upgraded_state};

/// This node's part in deciding the cluster state. Only this type changes the [`AgreedState`].
#[derive(Debug)]
pub(super) struct Consensus {
    state: AgreedState,
    proposer: Proposer,
    acceptor: Acceptor,
    bootstrap: Bootstrap,
    changes: Changes,
    joining: Joining,
    maintenance: Maintenance,
    moves: MoveCheck,
    lost_votes: LostVotes,
    gc_grace: Option<Duration>,
}

impl Consensus {
    pub(super) fn new(config: &ControlConfig) -> Self {
        let current = config.saved.cluster.as_ref();
        let next = current.map_or(ClusterVersion::FIRST, |current| current.version.next());
        let founding = config.founding.clone().filter(|_| current.is_none());
        Self {
            state: AgreedState::new(current.cloned(), config.protocols.clone()),
            proposer: Proposer::default(),
            acceptor: Acceptor::new(config.saved.votes.clone(), next),
            bootstrap: Bootstrap::new(founding, config),
            changes: Changes::default(),
            joining: Joining::default(),
            maintenance: Maintenance::default(),
            moves: MoveCheck::default(),
            lost_votes: LostVotes::default(),
            gc_grace: config.gc_grace,
        }
    }

    pub(super) fn state(&self) -> &AgreedState {
        &self.state
    }

    pub(super) fn bootstrap(&self) -> &Bootstrap {
        &self.bootstrap
    }

    pub(super) fn bootstrap_mut(&mut self) -> &mut Bootstrap {
        &mut self.bootstrap
    }

    pub(super) fn changes_mut(&mut self) -> &mut Changes {
        &mut self.changes
    }

    pub(super) fn why_no_cluster(&self, topo: Topology<'_>) -> String {
        self.bootstrap.why_no_cluster(topo, &self.proposer.unresponsive())
    }

    /// Why the first layout could not be computed.
    pub(super) fn layout_error(&self) -> Option<&str> {
        self.maintenance.layout_error()
    }

    /// When the proposer's back-off or another node's turn ends, if that is in the future.
    pub(super) fn next_timeout(&self, now: Duration) -> Option<Duration> {
        self.proposer.paused_until(now).into_iter().chain(self.acceptor.next_timeout(now)).min()
    }

    /// The state to persist.
    pub(super) fn to_save(&self, members: &Membership) -> SavedState {
        SavedState {
            cluster: self.state.to_save(),
            votes: Some(self.acceptor.seat().clone()),
            known: members.known().clone(),
        }
    }

    /// Responds to a greeting from a node that has this one as a seed.
    pub(super) fn greeted(
        &mut self,
        from: NodeId,
        at: Address,
        reply_to: Address,
        members: &Membership,
        cx: &mut Context,
    ) {
        let topo = Topology::new(members, &self.state, cx);
        self.bootstrap.greeted(topo, from, at, reply_to, cx);
    }

    /// Looks for a cluster or a newer state, and fails changes that cannot complete.
    pub(super) fn catch_up(
        &mut self,
        members: &Membership,
        identity: &mut Identity,
        cx: &mut Context,
    ) {
        self.bootstrap.greet_seeds(cx.elapsed(), cx);
        self.state.fetch(members, cx);
        if let Some(next) = upgraded_state(Topology::new(members, &self.state, cx)) {
            self.adopt(Arc::new(next), members, identity, cx);
        }
        self.changes.expire(Topology::new(members, &self.state, cx), &self.proposer, cx);
    }

    /// Proposes, serves waiting proposers, and replaces voters that have lost their votes.
    pub(super) fn advance(
        &mut self,
        members: &mut Membership,
        identity: &mut Identity,
        cx: &mut Context,
    ) {
        self.joining.settle(members, &self.state, identity, cx);
        self.propose(members, identity, cx);
        let topo = Topology::new(members, &self.state, cx);
        self.acceptor.serve_waiting(topo, identity, cx);
        if let Some(next) = self.lost_votes.renewed_state(topo, identity, cx) {
            self.adopt(Arc::new(next), members, identity, cx);
        }
    }

    /// See [`Control::recover`](crate::Control::recover).
    pub(super) fn recover(
        &mut self,
        is_forced: bool,
        secret: Secret,
        members: &Membership,
        identity: &mut Identity,
        cx: &mut Context,
    ) -> Result<(), String> {
        let topo = Topology::new(members, &self.state, cx);
        let next = recovered_state(topo, is_forced, secret, cx)?;
        self.adopt(Arc::new(next), members, identity, cx);
        Ok(())
    }

    /// Handles a decided state from a peer.
    pub(super) fn learn(
        &mut self,
        cluster: Arc<Cluster>,
        members: &Membership,
        identity: &mut Identity,
        cx: &mut Context,
    ) {
        if cx.cluster() == Some(cluster.id) && self.state.supports(cluster.protocol) {
            self.adopt(cluster, members, identity, cx);
        }
    }

    /// Handles a prepare or accept request. The caller has checked that it is addressed to this
    /// node's data directory.
    pub(super) fn vote(
        &mut self,
        ask: Ask,
        members: &Membership,
        identity: &Identity,
        cx: &mut Context,
    ) {
        let topo = Topology::new(members, &self.state, cx);
        self.acceptor.vote(ask, topo, identity, cx);
    }

    /// Handles a voter's response.
    pub(super) fn voted(
        &mut self,
        from: NodeId,
        version: ClusterVersion,
        answer: VoteAnswer,
        members: &Membership,
        identity: &mut Identity,
        cx: &mut Context,
    ) {
        match self.proposer.voted(from, version, answer, members, cx) {
            None => {}
            Some(PhaseEnd::Prepared(earlier)) => {
                let own = || {
                    let reports_loss = identity.data_loss_mut().is_unrecorded();
                    let next = self.next_state(members, identity, cx)?;
                    let topo = Topology::new(members, &self.state, cx);
                    let next = truncation::begin_claims(topo, next).with_pins_recorded();
                    let next = absence::keep_current(topo, next, reports_loss);
                    Some(Arc::new(peer_tls::keep_closed(topo, leaders::keep_even(topo, next))))
                };
                match earlier.or_else(own) {
                    Some(value) => {
                        self.proposer.propose(value, cx.elapsed());
                        self.ask_voters(members, identity, cx);
                    }
                    None => self.proposer.abandon(),
                }
            }
            Some(PhaseEnd::Chosen(cluster, voters)) => {
                cx.set_cluster(cluster.id);
                identity.data_loss_mut().on_chosen(cx.elapsed());
                // Voters need the result for the next vote; other members learn it through gossip.
                let others = voters.into_iter().filter(|(node, _)| *node != members.me());
                for address in others.filter_map(|(_, voter)| voter.address) {
                    cx.send(address, ControlBody::Cluster(Arc::clone(&cluster)));
                }
                self.adopt(cluster, members, identity, cx);
            }
        }
    }

    /// Handles a durable save: sends the votes and applies the state that it contains. Returns the
    /// address of a member that waits to learn of this through gossip.
    pub(super) fn saved(
        &mut self,
        save: u64,
        members: &mut Membership,
        identity: &mut Identity,
        cx: &mut Context,
    ) -> Option<Address> {
        for (to, vote) in self.acceptor.take_saved(save, cx.elapsed()) {
            match vote {
                ControlBody::Vote { version, answer } if to == *members.own_address() => {
                    self.voted(members.me(), version, answer, members, identity, cx);
                }
                vote => cx.send(to, vote),
            }
        }
        let before = self.state.current().cloned();
        let cluster = self.state.saved(save, members, cx)?;
        self.bootstrap.end();
        self.acceptor.advance(cluster.version.next());
        self.changes.complete(&cluster, cx);
        confirmation::on_adopted(before.as_deref()?, &cluster, members, cx)
    }

    /// Starts to adopt a state if it is newer.
    fn adopt(
        &mut self,
        cluster: Arc<Cluster>,
        members: &Membership,
        identity: &mut Identity,
        cx: &mut Context,
    ) {
        if cluster.version > self.state.newest() {
            identity.check_next_state(Topology::new(members, &self.state, cx), &cluster, cx);
            self.state.adopt(cluster, cx);
        }
    }

    fn propose(&mut self, members: &Membership, identity: &mut Identity, cx: &mut Context) {
        match self.proposer.poll(&self.state, cx) {
            Readiness::Wait => return,
            Readiness::Resend => {}
            Readiness::Idle => {
                let Some(electorate) = self.electorate(members, identity, cx) else { return };
                self.changes.on_prepare();
                self.proposer.prepare(electorate, members.own().actor, cx.elapsed());
            }
        }
        self.ask_voters(members, identity, cx);
    }

    fn ask_voters(&mut self, members: &Membership, identity: &Identity, cx: &mut Context) {
        let Some(Pending { version, request, voters }) = self.proposer.pending(members) else {
            return;
        };
        for (node, directory, address) in voters {
            if node != members.me() {
                cx.send(
                    address,
                    ControlBody::AskVote { version, directory, request: request.clone() },
                );
            } else if directory == members.own().directory {
                let ask = Ask { node, reply_to: address, version, request: request.clone() };
                self.vote(ask, members, identity, cx);
            }
        }
    }

    /// The voters to ask, if this node has a change to propose now.
    fn electorate(
        &mut self,
        members: &Membership,
        identity: &mut Identity,
        cx: &Context,
    ) -> Option<Electorate> {
        let topo = Topology::new(members, &self.state, cx);
        let Some(current) = topo.current() else {
            let voters = self.bootstrap.initial_voters(topo, cx)?;
            // Unanimity ensures that a node that has lost its directory meets one that has not.
            return Some(Electorate {
                version: ClusterVersion::FIRST,
                needed: voters.len(),
                voters,
            });
        };
        let is_voted_on = current.version.line > 0;
        if !is_voted_on || identity.bar(topo).is_some() {
            return None;
        }
        let wants_change = self.changes.has_pending()
            || !current.is_outdated()
                && (identity.data_loss_mut().wants_change(topo)
                    || self.joining.wants_change(topo)
                    || self.moves.is_due(topo, current))
            || self.maintenance.wants_change(topo)
            || absence::next_state(topo, current, self.gc_grace).is_some()
            || self.acceptor.is_decision_overdue(topo);
        if !wants_change {
            return None;
        }
        let elector = |voter: &Voter| {
            let address = members.address_of(voter.node);
            (voter.node, Elector { directory: voter.directory, address })
        };
        let voters: BTreeMap<_, _> = current.voters.iter().map(elector).collect();
        Some(Electorate { version: current.version.next(), needed: majority(voters.len()), voters })
    }

    /// The state to propose, from the first source that has a change.
    fn next_state(
        &mut self,
        members: &Membership,
        identity: &mut Identity,
        cx: &mut Context,
    ) -> Option<Cluster> {
        let topo = Topology::new(members, &self.state, cx);
        let Some(current) = topo.current() else { return self.bootstrap.first_cluster(topo, cx) };
        // An operator's change may need the newest protocol, so it does not wait for the upgrade.
        let protocol = topo.common_protocol(current);
        if self.changes.has_pending() && current.layout.is_some() && protocol > current.protocol {
            return Some(current.with_protocol(protocol));
        }
        let mut next = self.changes.next_state(topo, current, cx);
        // No data can move before the switch that ends an outdated state.
        if next.is_none() && !current.is_outdated() {
            let data_loss = identity.data_loss_mut().next_state(topo, current);
            next = data_loss
                .or_else(|| self.joining.next_state(topo, current, cx))
                .or_else(|| moves::next_state(topo, current));
        }
        let next = next
            .or_else(|| self.maintenance.next_state(topo, current, cx))
            .or_else(|| absence::next_state(topo, current, self.gc_grace));
        // A voter that is down may have accepted a change. Unless this version is decided, even as
        // an unchanged copy, that change could be made days later: a truncation would then delete
        // all that was written in between.
        if next.is_none() && self.acceptor.is_decision_overdue(topo) {
            return Some(current.at(current.version.next()));
        }
        next
    }
}
