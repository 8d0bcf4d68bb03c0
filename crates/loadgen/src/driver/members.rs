//! Owns what became of the cluster's nodes during a run: who was not up, and from when to when.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use kvorum_client::{Client, Config, Member};
use tokio::time::sleep;

use crate::Observer;

/// How often the cluster is asked, and how long it may take to say.
const PERIOD: Duration = Duration::from_millis(500);
const PATIENCE: Duration = Duration::from_secs(2);

/// What the nodes have said of each other so far.
#[derive(Debug, Default)]
pub(crate) struct Members(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    states: BTreeMap<String, String>,
    changes: Vec<Change>,
}

/// A node is not up any more, or up again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) at: Instant,
    pub(crate) node: String,
    /// As `kvctl status` names it.
    pub(crate) state: String,
}

impl Members {
    /// Asks the cluster again and again, and tells what changes.
    pub(crate) async fn watch(&self, endpoints: &[String], progress: &dyn Observer) {
        let Ok(client) = Client::lazy(Config::new(endpoints).timeout(PATIENCE)) else { return };
        loop {
            // When nobody answers, the operations tell.
            if let Ok(status) = client.status().await {
                for Change { node, state, .. } in self.see(&status.members, Instant::now()) {
                    progress.warn(&format!("{node} is {state}"));
                }
            }
            sleep(PERIOD).await;
        }
    }

    /// Something was done to a node on purpose.
    pub(crate) fn note(&self, node: &str, state: &str) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (node, state) = (node.to_owned(), state.to_owned());
        seen.changes.push(Change { at: Instant::now(), node, state });
    }

    /// All changes so far, in their order.
    pub(crate) fn changes(&self) -> Vec<Change> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).changes.clone()
    }

    /// What is new. That a node is up at first is not. A mere suspicion never is, nor that the one
    /// who answers has not heard of a node yet.
    fn see(&self, members: &[Member], at: Instant) -> Vec<Change> {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = seen.changes.len();
        let is_known = |member: &&Member| !matches!(&*member.state, "suspect" | "joining");
        for Member { name, state, .. } in members.iter().filter(is_known) {
            let last = seen.states.insert(name.clone(), state.clone());
            if last.as_deref().unwrap_or("up") != state {
                seen.changes.push(Change { at, node: name.clone(), state: state.clone() });
            }
        }
        seen.changes[before..].to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, state: &str) -> Member {
        Member {
            name: name.into(),
            id: String::new(),
            client: String::new(),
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
        }
    }

    #[test]
    fn only_what_changes_is_told_and_a_suspicion_is_none() {
        let members = Members::default();
        let at = Instant::now();
        let told = |states: [&str; 2]| -> Vec<String> {
            let now = [member("n1", states[0]), member("n2", states[1])];
            let new = members.see(&now, at);
            new.iter().map(|change| format!("{} {}", change.node, change.state)).collect()
        };
        assert_eq!(told(["up", "down"]), ["n2 down"]);
        assert_eq!(told(["suspect", "down"]), [""; 0]);
        assert_eq!(told(["down", "up"]), ["n1 down", "n2 up"]);
        assert_eq!(told(["down", "suspect"]), [""; 0]);
        assert_eq!(told(["joining", "joining"]), [""; 0]);
        assert_eq!(members.changes().len(), 3);
    }
}
