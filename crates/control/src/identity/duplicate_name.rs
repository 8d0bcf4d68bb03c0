//! A node that has the name of a member, but not its id. If that member is down, the node replaces
//! its lost data directory and takes over its id. If the member was ever seen alive, the node is a
//! duplicate and never takes over: the member may only be restarting.

use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_cluster::{Address, Layout};
use kvorum_gossip::{Incarnation, State};
use kvorum_record::NodeId;

use crate::Note;
use crate::context::{Context, due};
use crate::topology::Topology;

/// How long after startup a member that is unknown to gossip may be taken over.
const UNKNOWN_MEMBER_TIMEOUT: Duration = Duration::from_secs(6);
/// How often the member with the same name is probed until it responds.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// How often a name conflict is logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// A heartbeat that rises this much through gossip proves that the member is alive. A smaller rise
/// may be its last heartbeats before a crash, arriving late.
const LIVENESS_HEARTBEATS: u64 = 25;

#[derive(Debug, Default)]
pub(crate) struct DuplicateName {
    /// Members with this node's name that were alive while this data directory existed.
    seen_alive: BTreeSet<NodeId>,
    /// The first known heartbeat of that member's current incarnation.
    first_heartbeat: Option<(Incarnation, u64)>,
    last_probe: Option<Duration>,
    last_warning: Option<Duration>,
    has_taken_over: bool,
}

/// The action that a name conflict requires.
#[derive(Debug)]
pub(crate) enum NameAction {
    /// Contact the node at this address to find out whether it is alive.
    Probe(Address),
    /// Leave under the temporary id, and restart as this member.
    TakeOver { id: NodeId, boot: u64 },
}

impl DuplicateName {
    pub(crate) fn duplicate_of(&self, topo: Topology<'_>) -> Option<NodeId> {
        let seen_alive = &self.seen_alive;
        if seen_alive.is_empty() {
            return None;
        }
        match topo.layout() {
            Some(_) => name_owner(topo).filter(|name_owner| seen_alive.contains(name_owner)),
            // The layout arrives later than gossip, and this node may be restarted in between.
            None => seen_alive.first().copied(),
        }
    }

    /// Records that a member with this name was seen alive.
    pub(crate) fn restore_duplicate_of(&mut self, member: NodeId) {
        self.seen_alive.insert(member);
    }

    /// Records a message that came directly from another node, which proves that it is alive.
    pub(crate) fn on_direct_message(&mut self, topo: Topology<'_>, from: NodeId) {
        if topo.members.meta_of(&from).is_some_and(|meta| meta.name == topo.own().name) {
            self.seen_alive.insert(from);
        }
    }

    /// Checks whether the member with this node's name is alive, and takes over if it is not.
    pub(crate) fn settle(&mut self, topo: Topology<'_>, cx: &mut Context) -> Option<NameAction> {
        if self.has_taken_over {
            return None;
        }
        let Some(name_owner) = name_owner(topo) else { return self.watch_rival(topo, cx) };
        // A removed node holds data of its own, and its name has been given to its successor.
        let mut exclusions = topo.layout().into_iter().flat_map(Layout::exclusions);
        let was_removed = exclusions.any(|exclusion| exclusion.node == topo.me);
        if was_removed || self.seen_alive.contains(&name_owner) {
            self.warn_of_name(name_owner, topo, cx);
            return None;
        }
        let timeout = UNKNOWN_MEMBER_TIMEOUT + 8 * topo.members.longest_round_trip();
        let boot = match topo.members.get(&name_owner) {
            Some(member) if member.state() == State::Down => member.incarnation().0 >> 32,
            Some(_) => return self.probe(name_owner, topo),
            // After a restart of the whole cluster, gossip does not know a member that is down.
            None if topo.now.saturating_sub(topo.members.started()) >= timeout => 0,
            None => return None,
        };
        // The member's replicas would be streamed to this node, and a name is no credential.
        if topo.needs_admission(topo.me) {
            return None;
        }
        self.has_taken_over = true;
        Some(NameAction::TakeOver { id: name_owner, boot })
    }

    /// Asks the member for a direct response, and follows its heartbeat in case it is reachable
    /// only through other members.
    fn probe(&mut self, name_owner: NodeId, topo: Topology<'_>) -> Option<NameAction> {
        let member = topo.members.get(&name_owner)?;
        let address = Address::clone(member.address());
        match self.first_heartbeat {
            Some((incarnation, first)) if incarnation == member.incarnation() => {
                if member.heartbeat().saturating_sub(first) >= LIVENESS_HEARTBEATS {
                    self.seen_alive.insert(name_owner);
                }
            }
            _ => self.first_heartbeat = Some((member.incarnation(), member.heartbeat())),
        }
        let is_due = address != *topo.members.own_address()
            && due(&mut self.last_probe, topo.now, PROBE_INTERVAL);
        is_due.then_some(NameAction::Probe(address))
    }

    /// Watches another node of this name while neither is known to be in the layout. It may turn
    /// out to be a layout member when the layout arrives.
    fn watch_rival(&mut self, topo: Topology<'_>, cx: &mut Context) -> Option<NameAction> {
        if topo.layout().is_some_and(|layout| layout.index_of(topo.me).is_some()) {
            return None;
        }
        let rival = topo.members.iter().find(|(member, meta)| {
            let is_down = matches!(member.state(), State::Down | State::Left);
            *member.id() != topo.me && !is_down && meta.name == topo.own().name
        });
        let rival = *rival?.0.id();
        if self.seen_alive.contains(&rival) {
            self.warn_of_name(rival, topo, cx);
            None
        } else {
            self.probe(rival, topo)
        }
    }

    fn warn_of_name(&mut self, by: NodeId, topo: Topology<'_>, cx: &mut Context) {
        if due(&mut self.last_warning, topo.now, WARNING_INTERVAL) {
            let address = topo.members.address_of(by).unwrap_or_default();
            cx.note(Note::NameTaken { name: topo.own().name.to_string(), by, address });
        }
    }
}

/// The member of the layout that has this node's name, if this node is not in the layout.
pub(crate) fn name_owner(topo: Topology<'_>) -> Option<NodeId> {
    let layout = topo.layout().filter(|layout| layout.index_of(topo.me).is_none())?;
    let mut members = layout.members().iter().filter(|member| !layout.is_removed(member.id));
    members.find(|member| member.name == topo.own().name).map(|member| member.id)
}
