//! Executes a chaos plan during a run or a verification. `kvorum-devcluster` signals the processes.

mod leader;
mod plan;

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_client::{Bytes, Client};
use kvorum_devcluster::FaultInjector;
use tokio::time::{Instant, sleep_until};

use super::members::Members;
use crate::{Error, Observer};
use leader::{LEADER, Leader};
pub use plan::ChaosPlan;
use plan::{Action, Step};

/// A chaos plan and the nodes that it targets.
#[derive(Debug, Clone)]
pub(crate) struct Chaos {
    plan: ChaosPlan,
    nodes: FaultInjector,
    /// Present if the plan names the leader.
    leader: Option<Leader>,
}

impl Chaos {
    /// Finds the plan's nodes, and warns about steps scheduled after the end of a run of `length`.
    /// In the plan, `leader` means the leader of `key`.
    pub(crate) async fn prepare(
        plan: &ChaosPlan,
        client: &Client,
        key: Bytes,
        length: Option<Duration>,
        observer: &dyn Observer,
    ) -> Result<Chaos, Error> {
        if let Some(note) = length.and_then(|length| plan.late_step_warning(length)) {
            observer.warn(&note);
        }
        let status = client.admin().status().await;
        let status = status.map_err(|error| Error::client("list the nodes", &error))?.status;
        let members: Vec<&str> = status.members.iter().map(|member| member.name.as_str()).collect();
        let mut names: Vec<&str> = plan.steps().iter().map(|step| step.node.as_str()).collect();
        let mut leader = None;
        if names.contains(&LEADER) && !members.contains(&LEADER) {
            leader = Some(Leader::new(client, key).await?);
            // Any node may lead by then.
            names.retain(|name| *name != LEADER);
            names.extend(members);
        }
        let nodes = FaultInjector::find(&status.members, names.into_iter())
            .map_err(|error| Error::Invalid(format!("--chaos: {error}")))?;
        Ok(Chaos { plan: plan.clone(), nodes, leader })
    }

    /// Executes the plan, timed from now. Dropping the future resumes any paused nodes.
    pub(crate) async fn execute(&self, members: &Members, progress: &dyn Observer) {
        let (started, mut paused) = (Instant::now(), BTreeMap::new());
        let mut leader = self.leader.clone();
        for Step { at, node, action } in self.plan.steps() {
            sleep_until(started + *at).await;
            let chosen = match &mut leader {
                Some(leader) if node == LEADER => leader.node_for(*action, progress).await,
                _ => Some(node.clone()),
            };
            let Some(node) = &chosen else { continue };
            let done = match action {
                Action::Kill => self.nodes.kill(node).map(|()| Some("killed")),
                // The `up` event is recorded later, when the cluster reports it.
                Action::Start => self.nodes.start(node).map(|()| None),
                Action::Check => self.nodes.check_started(node).map(|()| None),
                Action::Pause => self.nodes.pause(node).map(|process| {
                    paused.insert(node.clone(), process);
                    Some("paused")
                }),
                Action::Resume => Ok(paused.remove(node).map(|_| "up")),
            };
            match done {
                Ok(state) => state.into_iter().for_each(|state| members.note(node, state)),
                Err(error) => progress.warn(&format!("{error:#}")),
            }
        }
    }
}
