//! A node that has the name of a member, but not its id. If that member is down, the node replaces
//! its lost data directory and takes over its id. If the member was ever seen alive, the node is a
//! duplicate and never takes over: the member may only be restarting.

use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_gossip::{Incarnation, Input, State};

use crate::control::{Control, ControlEffect, Note, due, emit, note};
use crate::{Address, NodeId, Now};

/// How long a member may be unknown after a start before another node takes its place.
const UNHEARD: Duration = Duration::from_secs(6);
/// How often the namesake is probed until it responds.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// How often a name conflict is logged.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// A heartbeat that rises this much through gossip proves that the member is alive. A smaller rise
/// may be its last heartbeats before a crash, arriving late.
const HEARTBEATS_OF_PROOF: u64 = 25;

#[derive(Debug, Default)]
pub(in crate::control) struct Namesakes {
    /// Members with this node's name that were alive while this data directory existed.
    seen_alive: BTreeSet<NodeId>,
    /// The first heartbeat known of the namesake's current incarnation.
    first_heartbeat: Option<(Incarnation, u64)>,
    last_probe: Option<Duration>,
    last_warning: Option<Duration>,
    has_taken_over: bool,
}

impl Control {
    /// The live node whose name this node shares while it is not in the layout itself. The caller
    /// must persist it, and pass it to [`Control::restore_duplicate_of`] after a restart.
    #[must_use]
    pub fn duplicate_of(&self) -> Option<NodeId> {
        let seen_alive = &self.namesakes.seen_alive;
        if seen_alive.is_empty() {
            return None;
        }
        match self.layout() {
            Some(_) => self.namesake().filter(|namesake| seen_alive.contains(namesake)),
            // The layout arrives later than gossip, and this node may be restarted in between.
            None => seen_alive.first().copied(),
        }
    }

    /// Restores an earlier process's [`Control::duplicate_of`]. Call it before any input.
    pub fn restore_duplicate_of(&mut self, member: NodeId) {
        self.namesakes.seen_alive.insert(member);
    }

    /// The member of the layout that has this node's name, if this node is not in the layout.
    pub(in crate::control) fn namesake(&self) -> Option<NodeId> {
        let layout = self.layout().filter(|layout| layout.index_of(self.me).is_none())?;
        let mut members = layout.members().iter().filter(|member| !layout.is_removed(member.id));
        members.find(|member| member.name == self.meta.name).map(|member| member.id)
    }

    /// Records a message that came directly from another node, which proves that it is alive.
    pub(in crate::control) fn heard_directly(&mut self, from: NodeId) {
        if self.meta_of(&from).is_some_and(|meta| meta.name == self.meta.name) {
            self.namesakes.seen_alive.insert(from);
        }
    }

    /// Finds out whether the namesake is alive, and takes over if it is not.
    pub(in crate::control) fn settle_name(
        &mut self,
        now: Now,
        out: &mut impl Extend<ControlEffect>,
    ) {
        if self.namesakes.has_taken_over {
            return;
        }
        let Some(namesake) = self.namesake() else { return self.watch_rival(now.elapsed, out) };
        // A removed node holds data of its own, and its name has been given to its successor.
        let mut exclusions = self.layout().into_iter().flat_map(|layout| layout.exclusions());
        let was_removed = exclusions.any(|exclusion| exclusion.node == self.me);
        if was_removed || self.namesakes.seen_alive.contains(&namesake) {
            return self.warn_of_name(namesake, now.elapsed, out);
        }
        let boot = match self.gossip.member(&namesake) {
            Some(member) if member.state() == State::Down => member.incarnation().0 >> 32,
            Some(_) => return self.probe(namesake, now.elapsed, out),
            // After a restart of the whole cluster, gossip does not know a member that is down.
            None if now.elapsed.saturating_sub(self.started) >= UNHEARD => 0,
            None => return,
        };
        self.namesakes.has_taken_over = true;
        // Its own id was only temporary.
        self.leave(now, out);
        emit(out, ControlEffect::TakeOver { id: namesake, boot });
    }

    /// Asks the namesake for a direct response, and follows its heartbeat in case it is reachable
    /// only through other members.
    fn probe(&mut self, namesake: NodeId, now: Duration, out: &mut impl Extend<ControlEffect>) {
        let Some(member) = self.gossip.member(&namesake) else { return };
        let address = Address::clone(member.address());
        match self.namesakes.first_heartbeat {
            Some((incarnation, first)) if incarnation == member.incarnation() => {
                if member.heartbeat().saturating_sub(first) >= HEARTBEATS_OF_PROOF {
                    self.namesakes.seen_alive.insert(namesake);
                }
            }
            _ => self.namesakes.first_heartbeat = Some((member.incarnation(), member.heartbeat())),
        }
        if address != self.peer && due(&mut self.namesakes.last_probe, now, PROBE_INTERVAL) {
            self.gossips(Input::Contact(address), out);
        }
    }

    /// Watches another node of this name while neither is known to be in the layout. It may turn
    /// out to be the namesake when the layout arrives.
    fn watch_rival(&mut self, now: Duration, out: &mut impl Extend<ControlEffect>) {
        if self.layout().is_some_and(|layout| layout.index_of(self.me).is_some()) {
            return;
        }
        let rival = self.members().find(|(member, meta)| {
            let is_down = matches!(member.state(), State::Down | State::Left);
            *member.id() != self.me && !is_down && meta.name == self.meta.name
        });
        let Some(rival) = rival.map(|(member, _)| *member.id()) else { return };
        if self.namesakes.seen_alive.contains(&rival) {
            self.warn_of_name(rival, now, out);
        } else {
            self.probe(rival, now, out);
        }
    }

    fn warn_of_name(&mut self, by: NodeId, now: Duration, out: &mut impl Extend<ControlEffect>) {
        if due(&mut self.namesakes.last_warning, now, WARNING_INTERVAL) {
            let address = self.address_of(by).unwrap_or_default();
            note(out, Note::NameTaken { name: self.meta.name.to_string(), by, address });
        }
    }
}
