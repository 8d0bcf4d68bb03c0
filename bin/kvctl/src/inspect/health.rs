//! `kvctl health`: prints a node's verdict on the cluster, for scripts and probes.

mod legacy;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Error, Health};
use serde::Serialize;

use crate::output::{print, print_json};
use crate::target::Target;

#[derive(Debug, Serialize)]
struct Verdict {
    healthy: bool,
    /// In words; empty when it is healthy.
    problems: Vec<String>,
    /// The same problems for programs; empty from a node of an earlier version.
    details: Vec<JsonProblem>,
    seen_by: String,
    /// The line that is printed if it is healthy.
    #[serde(skip)]
    summary: String,
}

#[derive(Debug, Serialize)]
struct JsonProblem {
    kind: String,
    node: Option<String>,
    message: String,
}

pub(crate) async fn run(target: &Target) -> Result<(), Failure> {
    let verdict = ask(target).await;
    let verdict = verdict.map_err(|error| Failure::of("tell how the cluster is", &error))?;
    if target.wants_json() {
        print_json(&verdict)?;
    } else if verdict.healthy {
        print(verdict.summary.as_bytes())?;
    }
    if verdict.healthy {
        return Ok(());
    }
    let Verdict { seen_by, problems, .. } = verdict;
    let problems = problems.join("; ");
    let message = format!("not healthy, as {seen_by} sees it: {problems}; see kvctl status");
    Err(Failure::new(Exit::Nothing, message))
}

async fn ask(target: &Target) -> Result<Verdict, Error> {
    if let Some(health) = target.client.health().await? {
        return Ok(Verdict::from(health));
    }
    let status = target.client.status().await?;
    let ring = match status.epoch {
        0 => None,
        _ => Some(target.client.ring(None).await?),
    };
    let problems = legacy::problems(&status, ring.as_ref());
    Ok(Verdict {
        healthy: problems.is_empty(),
        problems,
        details: Vec::new(),
        summary: summary(status.members.len(), status.partitions, status.phase == "moving"),
        seen_by: status.answered_by,
    })
}

impl From<Health> for Verdict {
    fn from(health: Health) -> Self {
        let detail = |problem: kvorum_client::Problem| JsonProblem {
            kind: problem.kind,
            node: problem.node,
            message: problem.message,
        };
        Self {
            healthy: health.problems.is_empty(),
            problems: health.problems.iter().map(|problem| problem.message.clone()).collect(),
            details: health.problems.into_iter().map(detail).collect(),
            summary: summary(health.nodes_up as usize, health.partitions, health.moves > 0),
            seen_by: health.answered_by,
        }
    }
}

fn summary(nodes: usize, partitions: u32, is_moving: bool) -> String {
    let nodes = match nodes {
        1 => "the node is up".to_owned(),
        _ => format!("all {nodes} nodes are up"),
    };
    if is_moving {
        return format!("healthy: {nodes}, replicas are moving; see kvctl layout show\n");
    }
    format!("healthy: {nodes}, all {partitions} partitions have their replicas\n")
}
