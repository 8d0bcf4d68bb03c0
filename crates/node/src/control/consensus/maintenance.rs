//! Automatic changes: computing the first layout, replacing lost voters, and upgrading to the
//! newest protocol that all members support. Any node may propose them. Proposals are staggered by
//! node id to avoid conflicts.

use core::time::Duration;

use kvorum_gossip::State;

use crate::control::context::Context;
use crate::control::membership::candidate;
use crate::control::topology::Topology;
use crate::control::{MemberMeta, Note};
use crate::{Candidate, ChangeId, Cluster, LayoutChange, NodeId, Voter};

/// How long a voter may be down before it is replaced.
const GONE_AFTER: Duration = Duration::from_secs(10);
/// Delay between the proposals of successive nodes.
const TURN: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(in crate::control) struct Maintenance {
    /// Since when maintenance has been needed.
    lacking: Option<Duration>,

    /// Why the planned first layout could not be computed. Nodes that start later try again.
    unplaceable: Option<String>,
}

impl Maintenance {
    /// Why the first layout could not be computed.
    pub(in crate::control) fn layout_error(&self) -> Option<&str> {
        self.unplaceable.as_deref()
    }

    /// Whether maintenance is needed and it is this node's turn to propose it.
    pub(in crate::control) fn wants_change(&mut self, topo: Topology<'_>) -> bool {
        let now = topo.now;
        let Some(held) = topo.held().cloned() else { return false };
        if !self.is_lacking(topo, &held) {
            self.lacking = None;
            return false;
        }
        let since = *self.lacking.get_or_insert(now);
        let before = topo.members.iter().filter(|(member, meta)| {
            member.state() == State::Up && *member.id() < topo.me && meta.version == held.version
        });
        // A voter that has lost its directory must propose its own re-election.
        let has_forgotten = held.voters.iter().any(|voter| voter.node == topo.me)
            && !held.has_voter(topo.me, topo.own().directory);
        if has_forgotten {
            return true;
        }
        // The first layout is urgent, because requests wait for it. Other changes are not.
        let turn = before.count() + usize::from(held.layout.is_some());
        now >= since + TURN * u32::try_from(turn).unwrap_or(u32::MAX)
    }

    fn is_lacking(&self, topo: Topology<'_>, held: &Cluster) -> bool {
        match &held.layout {
            None => self.unplaceable.is_none() && topo.founders().len() >= held.plan.nodes as usize,
            Some(_) => {
                topo.common_protocol(held) > held.protocol
                    || departed(topo, held).is_some()
                    || held.with_present_voters(&electable(topo, held)).is_some()
            }
        }
    }

    pub(in crate::control) fn next_state(
        &mut self,
        topo: Topology<'_>,
        held: &Cluster,
        cx: &mut Context,
    ) -> Option<Cluster> {
        if !self.is_lacking(topo, held) {
            return None;
        }
        if held.layout.is_none() {
            return match held.laid_out(&topo.founders()) {
                Ok(next) => {
                    let protocol = topo.common_protocol(held).max(held.protocol);
                    Some(Cluster { protocol, ..next })
                }
                Err(error) => {
                    self.unplaceable = Some(error.to_string());
                    cx.note(Note::BadLayout { error: error.to_string() });
                    None
                }
            };
        }
        let protocol = topo.common_protocol(held);
        if protocol > held.protocol {
            return Some(held.with_protocol(protocol));
        }
        let forgotten = departed(topo, held).and_then(|node| {
            let id = ChangeId { node: topo.me, ticket: cx.draw() };
            held.rearranged(id, &LayoutChange::Remove { node, is_forced: true }).ok()
        });
        forgotten.or_else(|| held.with_present_voters(&electable(topo, held)))
    }
}

/// The members that are eligible to vote. One that has just gone down is given time to return.
fn electable(topo: Topology<'_>, held: &Cluster) -> Vec<Candidate> {
    let now = topo.now;
    let is_known =
        |voter: &&Voter| topo.members.meta_of(&voter.node).is_some_and(MemberMeta::is_whole);
    let is_young = now.saturating_sub(topo.members.started()) < GONE_AFTER;
    let members = topo.members.iter().filter(|(member, meta)| {
        let is_there = member.state().is_live() || member.heartbeat_age(now) < GONE_AFTER;
        // A node that is being decommissioned also loses its vote.
        let mut placed = held.members().iter().filter(|placed| placed.weight > 0);
        let has_place = placed.any(|placed| placed.id == *member.id());
        is_there && has_place && meta.is_whole()
    });
    // Trust only a voter's own report of a new directory: gossip may describe a copy.
    let voting = |it: Candidate| {
        let voter = held.voters.iter().find(|voter| voter.node == it.member.id);
        let known = voter.filter(|voter| voter.node != topo.me).map(|voter| voter.directory);
        // `kvctl node set` may have changed its data centre or rack.
        let placed = held.members().iter().find(|placed| placed.id == it.member.id);
        let member = placed.cloned().unwrap_or(it.member);
        Candidate { member, directory: known.unwrap_or(it.directory) }
    };
    let mut electable: Vec<Candidate> =
        members.map(|(member, meta)| voting(candidate(*member.id(), meta))).collect();
    if is_young {
        // Shortly after startup, a voter that is not known yet may well be up.
        let unheard = held.voters.iter().filter(|voter| !is_known(voter));
        electable.extend(unheard.filter_map(|voter| {
            let member = held.members().iter().find(|member| member.id == voter.node)?;
            Some(Candidate { member: member.clone(), directory: voter.directory })
        }));
    }
    electable
}

/// A decommissioned member that has handed off all its data and has been stopped.
fn departed(topo: Topology<'_>, held: &Cluster) -> Option<NodeId> {
    let layout = held.layout.as_ref()?;
    let is_empty = |id: NodeId| layout.share(id) == 0;
    let mut left = held.members().iter().filter(|it| it.weight == 0 && is_empty(it.id));
    let is_gone = |id: NodeId| {
        let state = topo.members.get(&id).map(|member| member.state());
        match state {
            Some(state) => matches!(state, State::Left | State::Down),
            None => !topo.members.is_in_grace(topo.now),
        }
    };
    left.find(|member| is_gone(member.id)).map(|member| member.id)
}
