//! Automatic changes: computing the first layout, replacing lost voters, upgrading to the newest
//! protocol that all members support, requiring TLS once all offer it, and evening out the leaders.
//! Any node may propose them. Proposals are staggered by node id to avoid conflicts.

use core::time::Duration;

use kvorum_cluster::{Candidate, ChangeId, Cluster, LayoutChange, Voter};
use kvorum_gossip::State;
use kvorum_record::NodeId;

use super::leaders::{self, LeaderCheck};
use super::peer_tls;
use crate::context::Context;
use crate::conversion::relocation;
use crate::membership::candidate;
use crate::topology::Topology;
use crate::{MemberMeta, Note, conversion, truncation};

/// How long a voter may be down before it is replaced.
const VOTER_DOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between the proposals of successive nodes.
const PROPOSAL_STAGGER: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    /// Since when maintenance has been needed.
    needed_since: Option<Duration>,

    /// Why the planned first layout could not be computed. Nodes that start later try again.
    layout_error: Option<String>,
    leaders: LeaderCheck,
}

impl Maintenance {
    /// Why the first layout could not be computed.
    pub(crate) fn layout_error(&self) -> Option<&str> {
        self.layout_error.as_deref()
    }

    /// Whether maintenance is needed and it is this node's turn to propose it.
    pub(crate) fn wants_change(&mut self, topo: Topology<'_>) -> bool {
        let now = topo.now;
        let Some(current) = topo.current().cloned() else { return false };
        if !self.is_needed(topo, &current) {
            self.needed_since = None;
            return false;
        }
        let since = *self.needed_since.get_or_insert(now);
        let before = topo.members.iter().filter(|(member, meta)| {
            member.state() == State::Up && *member.id() < topo.me && meta.version == current.version
        });
        // A voter that has lost its directory must propose its own re-election.
        let has_forgotten = current.voters.iter().any(|voter| voter.node == topo.me)
            && !current.has_voter(topo.me, topo.own().directory);
        if has_forgotten {
            return true;
        }
        // Requests wait for the first layout, and writes for a conversion or a truncation.
        let is_urgent = current.layout.is_none()
            || current.catalog.conversion().is_some()
            || current.catalog.last_pending_truncation().is_some();
        let turn = before.count() + usize::from(!is_urgent);
        let stagger = PROPOSAL_STAGGER + 3 * topo.members.longest_round_trip();
        now >= since + stagger * u32::try_from(turn).unwrap_or(u32::MAX)
    }

    fn is_needed(&mut self, topo: Topology<'_>, current: &Cluster) -> bool {
        match &current.layout {
            None => {
                self.layout_error.is_none()
                    && topo.initial_members().len() >= current.plan.nodes as usize
            }
            Some(_) if current.is_outdated() => topo.common_protocol(current) > current.protocol,
            Some(_) => {
                topo.common_protocol(current) > current.protocol
                    || peer_tls::is_due(topo, current)
                    || conversion::next_state(topo, current).is_some()
                    || truncation::next_state(topo, current).is_some()
                    || relocation::next_state(topo, current).is_some()
                    || departed(topo, current).is_some()
                    || current.with_present_voters(&electable(topo, current)).is_some()
                    || self.leaders.is_due(topo, current)
            }
        }
    }

    pub(crate) fn next_state(
        &mut self,
        topo: Topology<'_>,
        current: &Cluster,
        cx: &mut Context,
    ) -> Option<Cluster> {
        if !self.is_needed(topo, current) {
            return None;
        }
        if current.layout.is_none() {
            return match current.laid_out(&topo.initial_members()) {
                Ok(next) => {
                    let protocol = topo.first_protocol().max(current.protocol);
                    Some(Cluster { protocol, ..next })
                }
                Err(error) => {
                    self.layout_error = Some(error.to_string());
                    cx.note(Note::BadLayout { error: error.to_string() });
                    None
                }
            };
        }
        let protocol = topo.common_protocol(current);
        if protocol > current.protocol {
            return Some(current.with_protocol(protocol));
        }
        if peer_tls::is_due(topo, current) {
            return Some(current.with_peer_tls());
        }
        let forgotten = departed(topo, current).and_then(|node| {
            let id = ChangeId { node: topo.me, ticket: cx.random_u64() };
            current.rearranged(id, &LayoutChange::Remove { node, is_forced: true }).ok()
        });
        forgotten
            .or_else(|| truncation::next_state(topo, current))
            .or_else(|| conversion::next_state(topo, current))
            .or_else(|| relocation::next_state(topo, current))
            .or_else(|| current.with_present_voters(&electable(topo, current)))
            .or_else(|| leaders::next_state(topo, current))
    }
}

/// The members that are eligible to vote. A voter that has just gone down is given time to return.
fn electable(topo: Topology<'_>, current: &Cluster) -> Vec<Candidate> {
    let now = topo.now;
    let is_known =
        |voter: &&Voter| topo.members.meta_of(&voter.node).is_some_and(MemberMeta::is_complete);
    let is_starting = now.saturating_sub(topo.members.started()) < VOTER_DOWN_TIMEOUT;
    let members = topo.members.iter().filter(|(member, meta)| {
        // Only a voter gets that time. Electing a node that is down can cost the majority, as after
        // a recovery, when the lost voters were heard from only seconds ago.
        let is_voter = current.voters.iter().any(|voter| voter.node == *member.id());
        let may_return = is_voter && member.heartbeat_age(now) < VOTER_DOWN_TIMEOUT;
        let is_there = member.state().is_live() || may_return;
        // A node that is being decommissioned also loses its vote.
        let mut weighted =
            current.members().iter().filter(|layout_member| layout_member.weight > 0);
        let is_in_layout = weighted.any(|layout_member| layout_member.id == *member.id());
        is_there && is_in_layout && meta.is_complete()
    });
    // Trust only a voter's own report of a new directory: gossip may describe a copy.
    let voting = |it: Candidate| {
        let voter = current.voters.iter().find(|voter| voter.node == it.member.id);
        let known = voter.filter(|voter| voter.node != topo.me).map(|voter| voter.directory);
        // `kvctl node set` may have changed its data centre or rack.
        let layout_member =
            current.members().iter().find(|layout_member| layout_member.id == it.member.id);
        let member = layout_member.cloned().unwrap_or(it.member);
        Candidate { member, directory: known.unwrap_or(it.directory) }
    };
    let mut electable: Vec<Candidate> =
        members.map(|(member, meta)| voting(candidate(*member.id(), meta))).collect();
    if is_starting {
        // Shortly after startup, a voter that is not known yet may well be up.
        let unheard = current.voters.iter().filter(|voter| !is_known(voter));
        electable.extend(unheard.filter_map(|voter| {
            let member = current.members().iter().find(|member| member.id == voter.node)?;
            Some(Candidate { member: member.clone(), directory: voter.directory })
        }));
    }
    electable
}

/// A decommissioned member that has handed off all its data and has been stopped.
fn departed(topo: Topology<'_>, current: &Cluster) -> Option<NodeId> {
    let layout = current.layout.as_ref()?;
    let is_empty = |id: NodeId| layout.share(id) == 0;
    let mut left = current.members().iter().filter(|it| it.weight == 0 && is_empty(it.id));
    let is_gone = |id: NodeId| {
        let state = topo.members.get(&id).map(|member| member.state());
        match state {
            Some(state) => matches!(state, State::Left | State::Down),
            None => !topo.members.is_in_grace(topo.now),
        }
    };
    left.find(|member| is_gone(member.id)).map(|member| member.id)
}
