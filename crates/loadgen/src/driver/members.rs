//! Tracks the state changes of the cluster's nodes during a run.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use kvorum_client::{Client, Config, Member};
use tokio::time::sleep;

use crate::Observer;
use crate::target::Target;

/// How often the cluster status is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The node states that the cluster has reported so far.
#[derive(Debug, Default)]
pub(crate) struct Members(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    states: BTreeMap<String, String>,
    changes: Vec<Change>,
}

/// A change in a node's state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) at: Instant,
    pub(crate) node: String,
    /// The new state, as `kvctl status` shows it.
    pub(crate) state: String,
}

impl Members {
    /// Polls the cluster status for as long as the user may see it, and reports changes.
    pub(crate) async fn watch(&self, target: &Target, progress: &dyn Observer) {
        let config = Config::new(&target.endpoints).timeout(STATUS_TIMEOUT);
        let Ok(client) = Client::lazy(config.credentials(target.credentials.clone())) else {
            return;
        };
        loop {
            match client.admin().status().await {
                Ok(report) => {
                    let members = report.status.members;
                    for Change { node, state, .. } in self.see(&members, Instant::now()) {
                        progress.warn(&format!("{node} is {state}"));
                    }
                }
                Err(error) if error.is_denied() => {
                    return progress.warn(&format!("node states are not shown: {error}"));
                }
                // Failed operations already show that the cluster is unreachable.
                Err(_) => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Records an injected fault.
    pub(crate) fn note(&self, node: &str, state: &str) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (node, state) = (node.to_owned(), state.to_owned());
        seen.changes.push(Change { at: Instant::now(), node, state });
    }

    /// All changes so far, in order.
    pub(crate) fn changes(&self) -> Vec<Change> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).changes.clone()
    }

    /// Records and returns the changes since the last poll. Nodes are assumed to start as `up`.
    /// Ignores `suspect`, and `joining`, which means that the responding node has not heard from
    /// that member yet.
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
    fn only_state_changes_are_reported_and_suspect_is_ignored() {
        let members = Members::default();
        let at = Instant::now();
        let observe = |states: [&str; 2]| -> Vec<String> {
            let now = [member("n1", states[0]), member("n2", states[1])];
            let new = members.see(&now, at);
            new.iter().map(|change| format!("{} {}", change.node, change.state)).collect()
        };
        assert_eq!(observe(["up", "down"]), ["n2 down"]);
        assert_eq!(observe(["suspect", "down"]), [""; 0]);
        assert_eq!(observe(["down", "up"]), ["n1 down", "n2 up"]);
        assert_eq!(observe(["down", "suspect"]), [""; 0]);
        assert_eq!(observe(["joining", "joining"]), [""; 0]);
        assert_eq!(members.changes().len(), 3);
    }
}
