//! Queries that combine membership with the agreed cluster state.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{
    Address, Candidate, Cluster, Layout, LayoutMember, OLDEST_PROTOCOL, SAFE_DEFAULTS_PROTOCOL,
    ViewMember, Voter,
};
use kvorum_gossip::State;
use kvorum_record::NodeId;

use super::agreed::AgreedState;
use super::context::Context;
use super::membership::{Member, Membership, candidate};
use super::{MemberMeta, STATES};

/// A read-only snapshot of the cluster, at the time of the current input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Topology<'a> {
    pub(super) me: NodeId,
    pub(super) now: Duration,
    pub(super) members: &'a Membership,
    pub(super) state: &'a AgreedState,
}

impl<'a> Topology<'a> {
    pub(super) fn new(members: &'a Membership, state: &'a AgreedState, cx: &Context) -> Self {
        Self { me: members.me(), now: cx.elapsed(), members, state }
    }

    /// This node's metadata.
    pub(super) fn own(&self) -> &'a MemberMeta {
        self.members.own()
    }

    /// The cluster state in force.
    pub(super) fn current(&self) -> Option<&'a Arc<Cluster>> {
        self.state.current()
    }

    pub(super) fn layout(&self) -> Option<&'a Layout> {
        self.state.layout()
    }

    /// This node as a voter.
    pub(super) fn own_voter(&self) -> Voter {
        Voter { node: self.me, directory: self.own().directory }
    }

    /// All members except those that are permanently gone.
    pub(super) fn remaining(&self) -> impl Iterator<Item = (Member<'_>, &MemberMeta)> {
        self.members.iter().filter(|(member, meta)| !self.is_gone(*member, meta))
    }

    /// The remaining members that have not announced that they are leaving.
    pub(super) fn staying(&self) -> impl Iterator<Item = (Member<'_>, &MemberMeta)> {
        self.remaining().filter(|(member, _)| member.state() != State::Left)
    }

    /// The members of the layout that are down, except those that were removed as lost.
    pub(super) fn down_members(&self) -> BTreeSet<NodeId> {
        let Some(layout) = self.layout() else { return BTreeSet::new() };
        let is_down = |id: &NodeId| match self.members.get(id) {
            Some(member) => !member.state().is_live(),
            None => !self.members.is_in_grace(self.now),
        };
        let members = layout.members().iter().map(|member| member.id);
        members.filter(|id| is_down(id) && !layout.is_removed(*id)).collect()
    }

    /// Whether a member is down and no longer needed: it is not in the layout, and holds no counted
    /// hints. Gossip still remembers it for a while.
    fn is_gone(&self, member: Member<'_>, meta: &MemberMeta) -> bool {
        let is_in_layout = |layout: &Layout| layout.index_of(*member.id()).is_some();
        matches!(member.state(), State::Down | State::Left)
            && !meta.owes_hints
            && self.layout().is_some_and(|layout| !is_in_layout(layout))
    }

    /// A member's state. One that is permanently gone counts as left, even if it never announced
    /// that.
    fn state_of(&self, member: Member<'_>, meta: &MemberMeta) -> State {
        if self.is_gone(member, meta) { State::Left } else { member.state() }
    }

    /// A member as the shards see it.
    pub(super) fn view_member(&self, member: Member<'_>, meta: &MemberMeta) -> ViewMember {
        ViewMember {
            name: Arc::clone(&meta.name),
            peer: Address::clone(member.address()),
            client: Address::clone(&meta.client),
            actor: meta.actor,
            dc: Arc::clone(&meta.dc),
            state: self.state_of(member, meta),
            catalog: meta.version.number,
        }
    }

    /// The number of members in each of [`STATES`].
    pub(super) fn states(&self) -> [u64; STATES.len()] {
        let mut counts = [0; STATES.len()];
        for (member, meta) in self.members.iter() {
            let state = self.state_of(member, meta);
            let index = STATES.iter().position(|it| *it == state);
            index.into_iter().for_each(|index| counts[index] += 1);
        }
        counts
    }

    /// A member's name, falling back to the layout if gossip does not know the member.
    pub(super) fn member_name(&self, id: NodeId) -> String {
        let layout_member = || self.current()?.members().iter().find(|member| member.id == id);
        match self.members.get(&id) {
            Some(_) => self.members.name_of(id),
            None => {
                layout_member().map_or_else(|| id.to_string(), |member| member.name.to_string())
            }
        }
    }

    /// The newest protocol that all members support and consent to.
    pub(super) fn common_protocol(&self, current: &Cluster) -> u32 {
        let consents = self.staying().map(|(member, _)| self.members.consent_of(*member.id()));
        consents.fold(self.possible_protocol(current), u32::min)
    }

    /// The newest protocol that all members support, and that the cluster state allows.
    pub(super) fn possible_protocol(&self, current: &Cluster) -> u32 {
        let supported = self.supported_protocol(current);
        // Data is served again from the oldest protocol on, so nothing that a later one waits for
        // may delay that switch.
        if current.is_outdated() {
            return supported.min(OLDEST_PROTOCOL);
        }
        // After the switch, an unnamed level needs a majority across all data centres. No keyspace
        // may stop surviving the loss of one before its operator has chosen that.
        if current.keyspaces_that_must_name_levels().next().is_some() {
            return supported.min(SAFE_DEFAULTS_PROTOCOL - 1);
        }
        supported
    }

    /// The protocol for the first layout: the newest one that all known members support. It needs
    /// no consent, because the cluster has no data yet that could be rolled back.
    pub(super) fn first_protocol(&self) -> u32 {
        let known = self.staying().filter(|(_, meta)| meta.is_complete());
        known.map(|(_, meta)| meta.protocol).min().unwrap_or(0)
    }

    /// The newest protocol that all members support; 0 while a layout member is unknown to gossip.
    pub(super) fn supported_protocol(&self, current: &Cluster) -> u32 {
        let all_are_known = self.unheard_members(current).next().is_none();
        let protocols = self.staying().map(|(_, meta)| meta.protocol);
        if all_are_known { protocols.min().unwrap_or(0) } else { 0 }
    }

    /// The members of the layout that gossip does not know, except those that were removed as lost.
    pub(super) fn unheard_members<'c>(
        &self,
        current: &'c Cluster,
    ) -> impl Iterator<Item = &'c LayoutMember> {
        let is_removed = |id| current.layout.as_ref().is_some_and(|layout| layout.is_removed(id));
        let members = current.members().iter();
        members
            .filter(move |member| self.members.get(&member.id).is_none() && !is_removed(member.id))
    }

    /// Whether a node can get data only through an admin's command: a client without a token may
    /// not add nodes, and the node has presented no credential either.
    pub(super) fn needs_admission(&self, id: NodeId) -> bool {
        let Some(current) = self.current() else { return false };
        // Unless the cluster is open to peers, the node could not have been heard without one.
        current.is_open_to_peers()
            && !current.catalog.security().anonymous().rights().is_admin()
            && !self.members.offers_tls(id)
    }

    /// The candidates for the first layout: members that are up and have a weight, one per name.
    pub(super) fn initial_members(&self) -> Vec<Candidate> {
        let mut names = BTreeSet::from([Arc::clone(&self.own().name)]);
        let present = self
            .members
            .iter()
            .filter(|(member, meta)| member.state() == State::Up && meta.weight > 0);
        present
            .filter(|(member, meta)| {
                *member.id() == self.me
                    || meta.is_complete() && names.insert(Arc::clone(&meta.name))
            })
            .map(|(member, meta)| candidate(*member.id(), meta))
            .collect()
    }
}
