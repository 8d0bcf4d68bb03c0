//! The recent cluster events that this node has seen: changes of members, and the differences
//! between its successive views.

use std::collections::VecDeque;

use kvorum_cluster::{Catalog, JournalCopy, Layout, View};
use kvorum_control::{MemberChange, MemberEvent};
use kvorum_gossip::State;
use kvorum_monitor::ClusterEvent;

const MAX_EVENTS: usize = 200;

#[derive(Default)]
pub(super) struct Events(VecDeque<ClusterEvent>);

impl Events {
    /// The oldest first.
    pub(super) fn to_vec(&self) -> Vec<ClusterEvent> {
        self.0.iter().cloned().collect()
    }

    pub(super) fn add(&mut self, at_ms: u64, kind: &str, subject: Option<&str>, message: String) {
        if self.0.len() == MAX_EVENTS {
            self.0.pop_front();
        }
        let mut event = ClusterEvent::default();
        event.at_ms = at_ms;
        event.kind = kind.to_owned();
        event.subject = subject.map(str::to_owned);
        event.message = message;
        self.0.push_back(event);
    }

    pub(super) fn on_member(&mut self, MemberEvent { at_ms, name, change, .. }: &MemberEvent) {
        let (kind, what) = match *change {
            MemberChange::Joined => ("joined", "was discovered"),
            MemberChange::Restarted => ("restarted", "has restarted"),
            MemberChange::Forgotten => ("forgotten", "is no longer a member"),
            MemberChange::State { to, .. } => match to {
                State::Up => ("up", "is up again"),
                State::Suspect => ("suspect", "is suspected: its heartbeat has stalled"),
                State::Unreachable => ("unreachable", "is unreachable"),
                State::Down => ("down", "is down"),
                State::Left => ("left", "has left"),
            },
        };
        self.add(*at_ms, kind, Some(name), format!("{name} {what}"));
    }

    /// What a node finds when it adopts its first layout is not an event.
    pub(super) fn on_view(&mut self, at_ms: u64, before: &View, after: &View) {
        let (Some(old), Some(new)) = (&before.layout, &after.layout) else { return };
        if old.epoch() != new.epoch() {
            self.on_layout(at_ms, old, new);
        }
        if before.catalog.version() != after.catalog.version() {
            self.on_catalog(at_ms, &before.catalog, &after.catalog);
        }
    }

    /// Also logs them, because they may stand for lost writes.
    pub(super) fn on_copies(&mut self, at_ms: u64, before: &[JournalCopy], after: &[JournalCopy]) {
        let identity = |copy: &JournalCopy| (copy.storage_id, copy.partition, copy.id, copy.state);
        for copy in after {
            if before.iter().any(|old| identity(old) == identity(copy)) {
                continue;
            }
            let message = format!(
                "this node's copy of keyspace {} in partition {} is {}; see `kvctl history list`",
                copy.keyspace,
                copy.partition,
                copy.state.name()
            );
            tracing::warn!("{message}");
            self.add(at_ms, "journal.copy", Some(&copy.keyspace), message);
        }
    }

    fn on_layout(&mut self, at_ms: u64, old: &Layout, new: &Layout) {
        if old.replication() != new.replication() {
            let message = format!("the replication factor is now {}", new.replication());
            self.add(at_ms, "layout_changed", None, message);
        }
        let find = |layout: &Layout, id| layout.members().iter().find(|it| it.id == id).cloned();
        for member in new.members() {
            let (name, weight) = (&*member.name, member.weight);
            let message = match find(old, member.id) {
                None => format!("{name} was added to the layout"),
                Some(before) if before == *member => continue,
                Some(_) => {
                    format!("{name} now has weight {weight} in {}/{}", member.dc, member.rack)
                }
            };
            self.add(at_ms, "layout_changed", Some(name), message);
        }
        for name in old.members().iter().filter(|it| find(new, it.id).is_none()).map(|it| &it.name)
        {
            self.add(at_ms, "layout_changed", Some(name), format!("{name} has left the layout"));
        }
        match (old.is_moving(), new.is_moving()) {
            (false, true) => {
                let message = format!("rebalancing has started: {} moves", new.moves().count());
                self.add(at_ms, "rebalance_started", None, message);
            }
            (true, false) => {
                self.add(at_ms, "rebalance_finished", None, "rebalancing has finished".to_owned());
            }
            _ => {}
        }
        for member in new.members() {
            let is_recovering = |layout: &Layout| layout.silent(member.id).next().is_some();
            let (kind, what) = match (is_recovering(old), is_recovering(new)) {
                (false, true) => ("recovery_started", "may have lost writes, and is resyncing"),
                (true, false) => ("recovery_finished", "has finished resyncing"),
                _ => continue,
            };
            self.add(at_ms, kind, Some(&member.name), format!("{} {what}", member.name));
        }
    }

    fn on_catalog(&mut self, at_ms: u64, old: &Catalog, new: &Catalog) {
        let mut add = |name: &str, what: &str| {
            let message = format!("keyspace {name} was {what}");
            self.add(at_ms, &format!("keyspace_{what}"), Some(name), message);
        };
        for keyspace in old.keyspaces().iter().filter(|it| new.by_id(it.id).is_none()) {
            add(&keyspace.name, "dropped");
        }
        for keyspace in new.keyspaces() {
            let (id, name) = (keyspace.id, &*keyspace.name);
            let Some(before) = old.by_id(id) else {
                add(name, "created");
                continue;
            };
            if before != keyspace || old.pair_bytes(id) != new.pair_bytes(id) {
                add(name, "altered");
            }
            if old.placement(id) != new.placement(id) {
                add(name, "converted");
            } else if old.storage_id(id) != new.storage_id(id) {
                add(name, "truncated");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_events_are_kept() {
        let mut events = Events::default();
        (0..500).for_each(|at_ms| events.add(at_ms, "up", None, String::new()));
        assert!(events.to_vec().iter().map(|event| event.at_ms).eq(300..500));
    }
}
