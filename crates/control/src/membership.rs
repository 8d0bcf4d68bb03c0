//! Cluster membership: gossip and failure detection, the metadata that each member announces, and
//! the members' last known addresses. It knows nothing of consensus or of this node's identity.

mod backlog;
pub(super) mod client_tls;
pub(super) mod clock;
mod conversion;
mod cut_links;
pub(super) mod delay;
pub(super) mod disk;
pub(super) mod events;
pub(super) mod gc;
mod histories;
mod labels;
mod links;
pub(super) mod meta;
mod redis_placement;
mod shards;
mod tls;
pub(super) mod transfer;
pub(super) mod upgrade;
pub(super) mod usage;
pub(super) mod verify;

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{Address, Candidate, Layout, LayoutMember};
use kvorum_gossip::{self as gossip, Evidence, Gossip, Incarnation, Input, Record, Setup, State};
use kvorum_record::{DirectoryId, NodeId};

use super::context::Context;
use super::{EventLog, Load, MemberChange, MemberMeta, Note};
use crate::ControlBody;

/// A member's gossip state.
pub(super) type Member<'a> = gossip::Member<'a, NodeId, Address>;

/// The states by which members are counted.
pub const STATES: [State; 5] =
    [State::Up, State::Suspect, State::Unreachable, State::Down, State::Left];

/// How long after the start a member that has not been heard from is assumed to be up.
const STARTUP_GRACE: Duration = Duration::from_secs(3);

/// An effect of gossip, for [`Membership::apply`].
pub(super) type GossipEffect = gossip::Effect<NodeId, Address>;

/// A gossip event that concerns the identity of a process.
#[derive(Debug)]
pub(super) enum ProcessEvent {
    /// A member's address or metadata may have changed.
    Updated(NodeId),
    /// A member was dropped from gossip.
    Forgotten(NodeId),
    /// Another process uses or has used this node's id.
    Superseded(Incarnation, Option<Arc<Record<NodeId, Address>>>),
}

/// The members of the cluster, including this node.
#[derive(Debug)]
pub(super) struct Membership {
    me: NodeId,
    peer: Address,
    started: Duration,
    gossip: Gossip<NodeId, Address>,
    /// This node's metadata.
    own: MemberMeta,
    /// The decoded metadata of the other members.
    metas: BTreeMap<NodeId, MemberMeta>,
    /// The last address of each other member; saved across restarts.
    known: BTreeMap<NodeId, Address>,
    links: BTreeMap<NodeId, links::Link>,
    /// The live peers that have yet to answer their latest probes.
    unanswered: BTreeMap<NodeId, cut_links::Unanswered>,
    events: EventLog,
    /// Whether this node's settings have been compared with its entry in the layout.
    has_compared_settings: bool,
    /// The newest peer protocol that this node lets the cluster switch to.
    consent: u32,
    hold: upgrade::UpgradeHold,
}

impl Membership {
    pub(super) fn new(
        config: gossip::Config,
        setup: Setup<NodeId, Address>,
        own: MemberMeta,
        consent: u32,
        cx: &mut Context,
    ) -> Self {
        let (me, peer, started) = (setup.id, Address::clone(&setup.address), cx.elapsed());
        let known = setup.known.iter().cloned().collect();
        let gossip = Gossip::new(config, setup, started)
            .expect("the I/O layer validates the gossip settings and the peer address");
        let mut members = Self {
            me,
            peer,
            started,
            gossip,
            own,
            metas: BTreeMap::new(),
            known,
            links: BTreeMap::new(),
            unanswered: BTreeMap::new(),
            events: EventLog::default(),
            has_compared_settings: false,
            consent,
            hold: upgrade::UpgradeHold::default(),
        };
        members.announce(cx);
        members
    }

    pub(super) fn me(&self) -> NodeId {
        self.me
    }

    /// This node's metadata.
    pub(super) fn own(&self) -> &MemberMeta {
        &self.own
    }

    /// This node's peer address.
    pub(super) fn own_address(&self) -> &Address {
        &self.peer
    }

    /// When this process started.
    pub(super) fn started(&self) -> Duration {
        self.started
    }

    /// The last address of each other member.
    pub(super) fn known(&self) -> &BTreeMap<NodeId, Address> {
        &self.known
    }

    pub(super) fn events(&self) -> &EventLog {
        &self.events
    }

    /// Read access to failure detection.
    pub(super) fn gossip(&self) -> &Gossip<NodeId, Address> {
        &self.gossip
    }

    pub(super) fn get(&self, id: &NodeId) -> Option<Member<'_>> {
        self.gossip.member(id)
    }

    /// All members with their metadata, including this node.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Member<'_>, &MemberMeta)> {
        self.gossip.members().filter_map(|member| Some((member, self.meta_of(member.id())?)))
    }

    /// A member's metadata.
    pub(super) fn meta_of(&self, id: &NodeId) -> Option<&MemberMeta> {
        if *id == self.me { Some(&self.own) } else { self.metas.get(id) }
    }

    pub(super) fn name_of(&self, id: NodeId) -> String {
        self.meta_of(&id).map_or_else(|| id.to_string(), |meta| meta.name.to_string())
    }

    /// A member's current or last known address.
    pub(super) fn address_of(&self, node: NodeId) -> Option<Address> {
        if node == self.me {
            return Some(Address::clone(&self.peer));
        }
        let member = self.gossip.member(&node).map(|member| Address::clone(member.address()));
        member.or_else(|| self.known.get(&node).cloned())
    }

    /// Sets one of this node's gossip entries.
    fn announce_numbers(&mut self, key: &str, numbers: impl IntoIterator<Item = u64>) {
        let value = meta::numbers(numbers);
        self.gossip.set(key, value).expect("the entry is within gossip's size limits");
    }

    pub(super) fn is_live(&self, node: NodeId) -> bool {
        self.gossip.member(&node).is_some_and(|member| member.state().is_live())
    }

    /// The last known address and assumed state of a layout member not heard from since startup.
    pub(super) fn unheard(&self, id: NodeId, now: Duration) -> (Option<Address>, State) {
        let address = self.known.get(&id).cloned();
        let state =
            if self.is_in_grace(now) && address.is_some() { State::Up } else { State::Down };
        (address, state)
    }

    /// Whether members that have not been heard from are still assumed to be up.
    pub(super) fn is_in_grace(&self, now: Duration) -> bool {
        now.saturating_sub(self.started) < self.startup_grace()
    }

    /// How long it may take to hear from a member, which includes connecting to it.
    pub(super) fn startup_grace(&self) -> Duration {
        STARTUP_GRACE + 4 * self.longest_round_trip()
    }

    /// Changes this node's metadata and announces it.
    pub(super) fn update(&mut self, cx: &mut Context, change: impl FnOnce(&mut MemberMeta)) {
        change(&mut self.own);
        self.announce(cx);
    }

    /// Replaces the id of the data directory. Peers learn it with the next announcement.
    pub(super) fn set_directory(&mut self, directory: DirectoryId) {
        self.own.directory = directory;
    }

    /// Raises this process's incarnation number.
    pub(super) fn raise_incarnation(&mut self, to: Incarnation) {
        self.gossip.raise(to);
    }

    /// Pins the layout's members in gossip, so that they are never forgotten while they are down.
    pub(super) fn keep(&mut self, layout: &Layout) {
        self.gossip.keep(layout.members().iter().map(|member| member.id).collect());
    }

    /// Publishes this node's metadata through gossip.
    fn announce(&mut self, cx: &mut Context) {
        cx.invalidate_view();
        for (key, value) in meta::entries(&self.own, self.consent) {
            match value {
                Some(value) => drop(
                    self.gossip.set(key, value).expect("the entry is within gossip's size limits"),
                ),
                None => drop(self.gossip.remove(key)),
            }
        }
    }

    /// Updates the store size. Only significant changes are announced.
    pub(super) fn set_store_size(&mut self, bytes: u64, cx: &mut Context) {
        if meta::size_has_changed(self.own.bytes, bytes) {
            self.own.bytes = bytes;
            self.announce(cx);
        }
    }

    /// Updates the load. Only significant changes are announced.
    pub(super) fn set_load(&mut self, load: Load, cx: &mut Context) {
        if meta::load_has_changed(self.own.load, load) {
            self.own.load = load;
            self.announce(cx);
        }
    }

    /// Announces whether this node's disk is almost full, so that any node can report it.
    pub(super) fn set_disk_low(&mut self, is_low: bool, cx: &mut Context) {
        if self.own.disk_low != is_low {
            self.own.disk_low = is_low;
            self.announce(cx);
        }
    }

    /// Announces whether this node is being decommissioned while it still holds counted hints.
    pub(super) fn settle_owed_hints(
        &mut self,
        has_owed_hints: bool,
        layout: Option<&Layout>,
        cx: &mut Context,
    ) {
        let goes = |layout: &Layout| layout.wanted_share(self.me) == 0;
        let owes = has_owed_hints && layout.is_some_and(goes);
        if self.own.owes_hints != owes {
            self.own.owes_hints = owes;
            self.announce(cx);
        }
    }

    /// Logs, once, the settings of this node that are ignored because its layout entry differs.
    pub(super) fn compare_settings(&mut self, layout: Option<&Layout>, cx: &mut Context) {
        if self.has_compared_settings {
            return;
        }
        let Some(layout) = layout else { return };
        let Some(layout_member) =
            layout.members().iter().find(|layout_member| layout_member.id == self.me)
        else {
            return;
        };
        let texts = [
            ("name", &layout_member.name, &self.own.name),
            ("dc", &layout_member.dc, &self.own.dc),
            ("rack", &layout_member.rack, &self.own.rack),
        ];
        let differing = texts.iter().filter(|(_, layout_member, mine)| layout_member != mine);
        let mut differences: Vec<String> = differing
            .map(|(what, layout_member, mine)| format!("{what}: {layout_member}, not {mine}"))
            .collect();
        // A decommissioned node rejoins with its configured weight, so weight 0 is no conflict.
        if layout_member.weight != 0 && layout_member.weight != self.own.weight {
            differences.push(format!("weight: {}, not {}", layout_member.weight, self.own.weight));
        }
        self.has_compared_settings = true;
        if !differences.is_empty() {
            cx.note(Note::StandsOtherwise { differences });
        }
    }

    /// The gossip inputs that follow from a peer connection going up or down.
    pub(super) fn connection_changed(
        &self,
        address: &Address,
        is_up: bool,
    ) -> Vec<Input<NodeId, Address>> {
        let is_there = |member: &Member<'_>| member.address() == address && *member.id() != self.me;
        let there: Vec<_> = self.gossip.members().filter(is_there).collect();
        if is_up {
            let is_news = there.iter().any(|member| !member.state().is_live());
            is_news.then(|| Input::Contact(Address::clone(address))).into_iter().collect()
        } else {
            let live = there.iter().filter(|member| member.state().is_live());
            live.map(|member| Input::Evidence { id: *member.id(), evidence: Evidence::Failed })
                .collect()
        }
    }

    /// Passes an input to gossip. The caller must [`apply`](Self::apply) the effects in order.
    pub(super) fn handle(
        &mut self,
        now: Duration,
        input: Input<NodeId, Address>,
    ) -> Vec<GossipEffect> {
        let mut effects = Vec::new();
        self.gossip.handle(now, input, &mut effects);
        self.decode_changes(&effects);
        effects
    }

    /// As [`Self::handle`], for a timeout.
    pub(super) fn handle_timeout(&mut self, now: Duration) -> Vec<GossipEffect> {
        let mut effects = Vec::new();
        self.gossip.handle_timeout(now, &mut effects);
        self.decode_changes(&effects);
        effects
    }

    fn decode_changes(&mut self, effects: &[GossipEffect]) {
        for effect in effects {
            if let gossip::Effect::Event(
                gossip::Event::Joined { id }
                | gossip::Event::Restarted { id }
                | gossip::Event::MetaChanged { id, .. },
            ) = effect
                && let Some(member) = self.gossip.member(id).filter(|_| *id != self.me)
            {
                self.metas.insert(*id, meta::read(*id, member.record()));
                self.merge_hold_of(*id);
            }
        }
    }

    /// Applies an effect of gossip, and returns the part that concerns process identity.
    pub(super) fn apply(&mut self, effect: GossipEffect, cx: &mut Context) -> Option<ProcessEvent> {
        let event = match effect {
            gossip::Effect::Send { to, message } => {
                cx.send(to, ControlBody::Gossip(message));
                return None;
            }
            gossip::Effect::Event(event) => event,
        };
        let quiet = matches!(
            &event,
            gossip::Event::MetaChanged { keys, .. }
                if !keys.iter().any(|key| meta::affects_view(key))
        );
        if !quiet {
            cx.invalidate_view();
        }
        match event {
            gossip::Event::Joined { id } => self.arrived(id, MemberChange::Joined, cx),
            gossip::Event::Restarted { id } => self.arrived(id, MemberChange::Restarted, cx),
            gossip::Event::MetaChanged { id, .. } | gossip::Event::AddressChanged { id } => {
                self.remember(id, cx)
            }
            gossip::Event::StateChanged { id, from, to } => {
                self.log(id, MemberChange::State { from, to }, cx);
                cx.note(Note::MemberChanged { name: self.name_of(id), from, to });
                None
            }
            gossip::Event::Forgotten { id } => {
                self.log(id, MemberChange::Forgotten, cx);
                self.metas.remove(&id);
                self.links.remove(&id);
                if self.known.remove(&id).is_some() {
                    cx.request_save();
                }
                Some(ProcessEvent::Forgotten(id))
            }
            gossip::Event::Refuted { .. } => {
                self.events.refuted();
                cx.note(Note::Refuted);
                None
            }
            gossip::Event::Superseded { incarnation, record } => {
                self.events.superseded();
                Some(ProcessEvent::Superseded(incarnation, record))
            }
        }
    }

    fn arrived(
        &mut self,
        id: NodeId,
        change: MemberChange,
        cx: &mut Context,
    ) -> Option<ProcessEvent> {
        self.log(id, change, cx);
        cx.note(Note::MemberJoined { name: self.name_of(id), id });
        self.remember(id, cx)
    }

    fn log(&mut self, id: NodeId, change: MemberChange, cx: &Context) {
        let name: Arc<str> = self.name_of(id).into();
        self.events.add(cx.now().unix_ms, id, name, change);
    }

    /// Records another member's current address.
    fn remember(&mut self, id: NodeId, cx: &mut Context) -> Option<ProcessEvent> {
        let address = self.gossip.member(&id).filter(|_| id != self.me)?.address().clone();
        if self.known.insert(id, Address::clone(&address)) != Some(address) {
            cx.request_save();
        }
        Some(ProcessEvent::Updated(id))
    }
}

/// A member as a candidate for replicas or a vote.
pub(super) fn candidate(id: NodeId, meta: &MemberMeta) -> Candidate {
    let member = LayoutMember {
        id,
        name: Arc::clone(&meta.name),
        dc: Arc::clone(&meta.dc),
        rack: Arc::clone(&meta.rack),
        weight: meta.weight,
    };
    Candidate { member, directory: meta.directory }
}

impl MemberMeta {
    /// Whether the member's essential metadata has arrived.
    pub(super) fn is_complete(&self) -> bool {
        self.directory != DirectoryId(0)
    }
}
