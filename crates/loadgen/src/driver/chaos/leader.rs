//! Finds the node that `leader` stands for in each step of a chaos plan.

use std::collections::VecDeque;

use kvorum_client::{Bytes, Client, Why};

use super::plan::Action;
use crate::{Error, Observer};

pub(super) const LEADER: &str = "leader";

/// The changing leader of one key. A step that ends a fault applies to the node that suffered it,
/// which leads no more, so those nodes are remembered in order.
#[derive(Debug, Clone)]
pub(super) struct Leader {
    client: Client,
    key: Bytes,
    killed: VecDeque<String>,
    started: VecDeque<String>,
    paused: VecDeque<String>,
}

impl Leader {
    /// Fails unless the client's keyspace has leaders, and its user may look them up.
    pub(super) async fn new(client: &Client, key: Bytes) -> Result<Leader, Error> {
        let report = client.admin().why(key.clone()).await;
        let mode = report.map_err(|error| Error::client("find the leader", &error))?.mode;
        if mode != "strong" {
            return Err(Error::Invalid(format!(
                "--chaos: a keyspace of mode {mode} has no leader; name a node, or select a strong \
                 keyspace with -k"
            )));
        }
        Ok(Leader {
            client: client.clone(),
            key,
            killed: VecDeque::new(),
            started: VecDeque::new(),
            paused: VecDeque::new(),
        })
    }

    /// Returns `None` if the step must be skipped.
    pub(super) async fn node_for(
        &mut self,
        action: Action,
        observer: &dyn Observer,
    ) -> Option<String> {
        match action {
            Action::Kill => {
                let node = self.current(observer).await?;
                self.killed.push_back(node.clone());
                Some(node)
            }
            Action::Pause => {
                let node = self.current(observer).await?;
                self.paused.push_back(node.clone());
                Some(node)
            }
            Action::Start => {
                let Some(node) = self.killed.pop_front() else {
                    observer.warn("cannot start the leader: no earlier step has killed one");
                    return None;
                };
                self.started.push_back(node.clone());
                Some(node)
            }
            Action::Check => self.started.pop_front(),
            Action::Resume => self.paused.pop_front(),
        }
    }

    async fn current(&self, observer: &dyn Observer) -> Option<String> {
        let key = self.key.escape_ascii();
        let found = match self.client.admin().why(self.key.clone()).await {
            Ok(report) => leader_in(&report).ok_or_else(|| "no replica responds".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        match &found {
            Ok(node) => observer.warn(&format!("the leader of {key} is {node}")),
            Err(reason) => observer.warn(&format!(
                "cannot find the leader of {key}, so no fault is injected: {reason}"
            )),
        }
        found.ok()
    }
}

/// The node that wrote the newest record, if it still responds. Otherwise the first replica that
/// does, which elections prefer.
fn leader_in(report: &Why) -> Option<String> {
    let live: Vec<_> = report.replicas.iter().filter(|replica| replica.error.is_none()).collect();
    let newest = live.iter().max_by_key(|replica| report.ballots.get(&replica.name))?;
    let writer = newest.versions.first().and_then(|version| version.node.as_ref());
    let leader = live.iter().find(|replica| Some(&replica.name) == writer).unwrap_or(&live[0]);
    Some(leader.name.clone())
}
