//! Remembers the members' states, so that a watch can continue through another node.

use std::collections::BTreeMap;

use crate::{Member, MemberEvent, Status};

/// The last known state of each member. It turns the full status at the start of a new
/// [`StatusWatch`](crate::StatusWatch) into the events that were missed.
#[derive(Debug, Default)]
pub struct MemberTracker {
    /// The name and state of each member, by id.
    members: BTreeMap<String, (String, String)>,
    endpoints: Vec<String>,
}

impl MemberTracker {
    /// Whether no member is known.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The members' client addresses in the last status.
    #[must_use]
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Records an event.
    pub fn apply(&mut self, event: &MemberEvent) {
        if event.kind == "forgotten" {
            self.members.remove(&event.id);
        } else if let Some(to) = &event.to {
            self.members.insert(event.id.clone(), (event.name.clone(), to.clone()));
        }
    }

    /// Records a full status, and returns the differences as events at `now_ms`, in milliseconds
    /// since the Unix epoch.
    pub fn update(&mut self, status: &Status, now_ms: u64) -> Vec<MemberEvent> {
        let mut before = std::mem::take(&mut self.members);
        let mut events = status.presence_events(now_ms);
        events.retain_mut(|event| {
            self.apply(event);
            event.from = before.remove(&event.id).map(|(_, state)| state);
            event.kind = if event.from.is_some() { "changed" } else { "joined" }.to_owned();
            event.from.as_deref().map(liveness) != event.to.as_deref().map(liveness)
        });
        events.extend(before.into_iter().map(|(id, (name, state))| MemberEvent {
            at_ms: now_ms,
            name,
            id,
            kind: "forgotten".to_owned(),
            from: Some(state),
            to: None,
            seen_by: status.answered_by.clone(),
        }));
        let addresses = status.members.iter().map(|member| member.client.clone());
        self.endpoints = addresses.filter(|address| address != "?").collect();
        events
    }
}

impl Status {
    /// An event of the kind `present` for each member, at `now_ms`.
    #[must_use]
    pub fn presence_events(&self, now_ms: u64) -> Vec<MemberEvent> {
        let event = |member: &Member| MemberEvent {
            at_ms: now_ms,
            name: member.name.clone(),
            id: member.id.clone(),
            kind: "present".to_owned(),
            from: None,
            to: Some(member.state.clone()),
            seen_by: self.answered_by.clone(),
        };
        self.members.iter().map(event).collect()
    }
}

/// The step from `joining` to `up` is a change of the layout, not of the member.
fn liveness(state: &str) -> &str {
    if state == "joining" { "up" } else { state }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(by: &str, members: &[(&str, &str)]) -> Status {
        let member = |&(name, state): &(&str, &str)| Member {
            name: name.into(),
            id: format!("id-{name}"),
            client: format!("{name}:7400"),
            peer: String::new(),
            dc: String::new(),
            rack: String::new(),
            weight: 1,
            state: state.into(),
            partitions: 0,
            bytes: 0,
            heartbeat_age_ms: None,
            in_doubt: false,
            pulled: 0,
            to_pull: 0,
            disk_low: false,
            store_failed: false,
            clock_wrong: false,
            load: Default::default(),
        };
        Status {
            cluster: "c".into(),
            epoch: 1,
            phase: "stable".into(),
            partitions: 8,
            members: members.iter().map(member).collect(),
            warnings: vec![],
            answered_by: by.into(),
            version: String::new(),
            ready: true,
            in_step: Vec::new(),
        }
    }

    #[test]
    fn a_new_status_yields_only_the_differences() {
        let mut known = MemberTracker::default();
        let events =
            known.update(&status("n1", &[("n1", "joining"), ("n2", "up"), ("n3", "up")]), 0);
        assert!(
            events.iter().all(|event| event.kind == "joined" && event.from.is_none())
                && events.len() == 3
        );
        assert_eq!(known.endpoints(), ["n1:7400", "n2:7400", "n3:7400"]);
        let events = known.update(&status("n2", &[("n1", "up"), ("n2", "up"), ("n3", "up")]), 0);
        assert_eq!(events, [], "getting a layout is not a membership change");
        let events = known.update(&status("n2", &[("n1", "down"), ("n2", "up"), ("n4", "up")]), 0);
        let events: Vec<_> = events
            .iter()
            .map(|it| (&*it.name, &*it.kind, it.from.as_deref(), it.to.as_deref()))
            .collect();
        assert_eq!(
            events,
            [
                ("n1", "changed", Some("up"), Some("down")),
                ("n4", "joined", None, Some("up")),
                ("n3", "forgotten", Some("up"), None)
            ]
        );
    }

    #[test]
    fn an_event_is_not_repeated_by_the_status_of_the_next_node() {
        let mut known = MemberTracker::default();
        known.update(&status("n1", &[("n1", "up"), ("n3", "up")]), 0);
        known.apply(&status("n1", &[("n3", "down")]).presence_events(0)[0]);
        assert_eq!(known.update(&status("n2", &[("n1", "up"), ("n3", "down")]), 0), []);
    }
}
