//! The recent cluster events that this node has seen: changes of members, and the differences
//! between its successive views.

use std::collections::{BTreeSet, VecDeque};

use kvorum_cluster::{Catalog, JournalCopy, Layout, View};
use kvorum_control::{MemberChange, MemberEvent};
use kvorum_gossip::State;
use kvorum_monitor::ClusterEvent;
use kvorum_record::NodeId;

use crate::report::failing_requests;

const MAX_EVENTS: usize = 200;

#[derive(Default)]
pub(super) struct Events {
    kept: VecDeque<ClusterEvent>,
    /// Whether the last event about quorums has reported their loss.
    lacks_quorum: bool,
    /// The members whose catching up has been reported, and has not ended.
    catching_up: BTreeSet<NodeId>,
}

impl Events {
    /// The oldest first.
    pub(super) fn to_vec(&self) -> Vec<ClusterEvent> {
        self.kept.iter().cloned().collect()
    }

    pub(super) fn add(&mut self, at_ms: u64, kind: &str, subject: Option<&str>, message: String) {
        if self.kept.len() == MAX_EVENTS {
            self.kept.pop_front();
        }
        let mut event = ClusterEvent::default();
        event.at_ms = at_ms;
        event.kind = kind.to_owned();
        event.subject = subject.map(str::to_owned);
        event.message = message;
        self.kept.push_back(event);
    }

    pub(super) fn on_member(&mut self, event: &MemberEvent, view: &View) {
        let MemberEvent { at_ms, id, name, change, .. } = event;
        let layout = view.layout.as_deref();
        let holds_replicas = layout.is_some_and(|layout| layout.share(*id) > 0);
        // A node with an empty directory gives up its first identity when it takes over the
        // replicas of its name. That is the start of a rebuild, and no member leaves.
        let mut placed = layout.map_or_default(Layout::members).iter();
        let is_namesake = placed.any(|member| member.name == *name && member.id != *id);
        let is_leaving =
            matches!(change, MemberChange::Forgotten | MemberChange::State { to: State::Left, .. });
        if is_namesake && is_leaving {
            return;
        }
        let (kind, what) = match *change {
            MemberChange::Joined => ("joined", "was discovered"),
            MemberChange::Restarted => ("restarted", "has restarted"),
            MemberChange::Forgotten => ("forgotten", "is no longer a member"),
            MemberChange::State { to, .. } => match to {
                State::Up => ("up", "is up again"),
                State::Suspect => ("suspect", "is suspected: its heartbeat has stalled"),
                State::Unreachable => ("unreachable", "is unreachable"),
                State::Down => ("down", "is down"),
                State::Left if holds_replicas => ("stopped", "has stopped"),
                State::Left => ("left", "has left"),
            },
        };
        self.add(*at_ms, kind, Some(name), format!("{name} {what}"));
    }

    /// What a node finds when it adopts its first layout is not an event.
    pub(super) fn on_view(&mut self, at_ms: u64, before: &View, after: &View) {
        let (Some(old), Some(new)) = (&before.layout, &after.layout) else { return };
        // The start and the end of a recovery keep the epoch.
        if !before.has_same_layout(after) {
            self.on_layout(at_ms, old, new);
        }
        if before.catalog.version() != after.catalog.version() {
            self.on_catalog(at_ms, &before.catalog, &after.catalog);
        }
        self.on_quorums(at_ms, after);
        self.on_backlogs(at_ms, before, after, new);
    }

    fn on_quorums(&mut self, at_ms: u64, view: &View) {
        let lost = view.lost_quorums(&BTreeSet::new());
        let lacks_quorum = lost.partitions() > 0;
        if lacks_quorum && !self.lacks_quorum {
            let message = format!("there is no quorum for {}", failing_requests(&lost));
            self.add(at_ms, "quorum_lost", None, message);
        } else if !lacks_quorum && self.lacks_quorum {
            let message = "every keyspace has its quorums again".to_owned();
            self.add(at_ms, "quorum_regained", None, message);
        }
        self.lacks_quorum = lacks_quorum;
    }

    fn on_backlogs(&mut self, at_ms: u64, before: &View, after: &View, layout: &Layout) {
        // Only live members say who lacks their writes. When one fails, a backlog may vanish from
        // gossip without having been fetched.
        let mut ids = layout.members().iter().map(|member| member.id);
        let has_lost_witness = ids.any(|id| before.is_up(id) && !after.is_up(id));
        self.catching_up.retain(|id| after.is_up(*id) && layout.index_of(*id).is_some());
        for member in layout.members().iter().filter(|member| after.is_up(member.id)) {
            let name = &*member.name;
            if after.conditions.behind.contains(&member.id) {
                if self.catching_up.insert(member.id) {
                    let message = format!("{name} has missed writes, and is catching up");
                    self.add(at_ms, "catch_up_started", Some(name), message);
                }
            } else if self.catching_up.remove(&member.id) && !has_lost_witness {
                self.add(at_ms, "catch_up_finished", Some(name), format!("{name} has caught up"));
            }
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
                _ if new.is_removed(member.id) && !old.is_removed(member.id) => {
                    format!("{name} was removed as lost")
                }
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
            let is_blank = |layout: &Layout| layout.blank(member.id).next().is_some();
            let (kind, what) = match (is_recovering(old), is_recovering(new)) {
                _ if new.is_removed(member.id) => continue,
                _ if is_blank(new) && !is_blank(old) => {
                    ("rebuild_started", "has lost its data, and is being rebuilt")
                }
                (true, false) if is_blank(old) => ("rebuild_finished", "has been rebuilt"),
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
            let is_copied_to_pool = old.pool(id) != new.pool(id) && new.ranges(id).is_none();
            if old.placement(id) != new.placement(id) || is_copied_to_pool {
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
    use crate::report::fixtures::view_of;

    const THREE: [&str; 3] = ["dc1"; 3];

    fn messages(views: &[View]) -> Vec<String> {
        let mut events = Events::default();
        for [before, after] in views.array_windows() {
            events.on_view(0, before, after);
        }
        events.to_vec().into_iter().map(|event| event.message).collect()
    }

    fn with_n2_behind(down: &[u64]) -> View {
        let mut view = view_of(&THREE, down);
        view.conditions.behind.insert(NodeId(2));
        view
    }

    #[test]
    fn a_lost_quorum_and_its_return_are_one_event_each() {
        let downs: [&[u64]; 5] = [&[], &[2], &[2, 3], &[2, 3], &[3]];
        assert_eq!(
            messages(&downs.map(|down| view_of(&THREE, down))),
            [
                "there is no quorum for reads and writes in keyspace `default`",
                "every keyspace has its quorums again"
            ]
        );
    }

    #[test]
    fn catching_up_starts_with_the_return_and_does_not_end_with_the_failure_of_a_witness() {
        let started = "n2 has missed writes, and is catching up";
        let mut views = vec![view_of(&THREE, &[]), with_n2_behind(&[2])];
        assert_eq!(messages(&views), [""; 0]);
        views.extend([with_n2_behind(&[]), with_n2_behind(&[]), view_of(&THREE, &[])]);
        assert_eq!(messages(&views), [started, "n2 has caught up"]);
        views[4] = view_of(&THREE, &[3]);
        assert_eq!(messages(&views), [started]);
    }

    #[test]
    fn only_a_member_without_replicas_is_said_to_have_left() {
        let mut events = Events::default();
        let change = MemberChange::State { from: State::Up, to: State::Left };
        for (id, name) in [(2, "n2"), (9, "n2"), (4, "n4")] {
            let event =
                MemberEvent { number: 1, at_ms: 0, id: NodeId(id), name: name.into(), change };
            events.on_member(&event, &view_of(&THREE, &[]));
        }
        let messages: Vec<_> = events.to_vec().into_iter().map(|event| event.message).collect();
        assert_eq!(messages, ["n2 has stopped", "n4 has left"]);
    }

    #[test]
    fn only_the_latest_events_are_kept() {
        let mut events = Events::default();
        (0..500).for_each(|at_ms| events.add(at_ms, "up", None, String::new()));
        assert!(events.to_vec().iter().map(|event| event.at_ms).eq(300..500));
    }
}
