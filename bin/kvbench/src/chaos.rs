//! Owns what is broken on purpose while a cluster is measured or verified: `kill n2 at 10s; start
//! n2 at 20s; pause n3 at 30s for 5s`. How it is done to a process is in `chaos/nodes.rs`.

mod nodes;
mod plan;
mod processes;

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_cli::{Failure, ProgressLine};
use kvorum_client::Client;
use tokio::time::{Instant, sleep_until};

use crate::KVBENCH;
use crate::members::Members;
use nodes::Nodes;
pub(crate) use plan::Plan;
use plan::{Action, Step};

/// A plan, and the nodes that it concerns.
#[derive(Debug, Clone)]
pub(crate) struct Chaos {
    plan: Plan,
    nodes: Nodes,
}

impl Chaos {
    /// Makes sure that the plan can be carried out in a run of that length, if it has one.
    pub(crate) async fn prepare(
        plan: &Plan,
        client: &Client,
        length: Option<Duration>,
    ) -> Result<Chaos, Failure> {
        if let Some(note) = length.and_then(|length| plan.too_late(length)) {
            KVBENCH.complain(&note);
        }
        let status = client.status().await;
        let status = status.map_err(|error| Failure::of("ask for the nodes", &error))?;
        let nodes =
            Nodes::find(&status.members, plan.steps().iter().map(|step| step.node.as_str()))?;
        Ok(Chaos { plan: plan.clone(), nodes })
    }

    /// Carries it out from now on. What is paused goes on when this is dropped.
    pub(crate) async fn carry_out(&self, members: &Members, progress: &ProgressLine) {
        let (begin, mut paused) = (Instant::now(), BTreeMap::new());
        for Step { at, node, action } in self.plan.steps() {
            sleep_until(begin + *at).await;
            let done = match action {
                Action::Kill => self.nodes.kill(node).map(|()| Some("killed")),
                // It is up when the others say so.
                Action::Start => self.nodes.start(node).map(|()| None),
                Action::Check => self.nodes.check(node).map(|()| None),
                Action::Pause => self.nodes.pause(node).map(|process| {
                    paused.insert(node, process);
                    Some("paused")
                }),
                Action::Resume => Ok(paused.remove(node).map(|_| "up")),
            };
            match done {
                Ok(state) => state.into_iter().for_each(|state| members.note(node, state)),
                Err(error) => progress.complain(&error),
            }
        }
    }
}
