//! `kvctl health`: prints a node's verdict on the cluster, for scripts and probes.

use kvorum_cli::{Exit, Failure};
use kvorum_inspect::internal::health::summary;

use crate::KVCTL;
use crate::output::{print, print_json};
use crate::target::Target;

pub(crate) async fn run(target: &Target) -> Result<(), Failure> {
    let report = target.client.admin().health().await;
    let report = report.map_err(|error| Failure::of("check the cluster's health", &error))?;
    for warning in &report.warnings {
        KVCTL.complain(&format!("warning: {warning}"));
    }
    if target.wants_json() {
        print_json(&report)?;
    } else if report.is_healthy() {
        print(summary(report.nodes_up as usize, report.partitions, report.moves > 0))?;
    }
    if report.is_healthy() {
        return Ok(());
    }
    let seen_by = &report.answered_by;
    let messages = report.problems.iter().map(|problem| problem.message.as_str());
    let problems = Vec::from_iter(messages).join("; ");
    let message = format!("not healthy, as seen by {seen_by}: {problems}; see kvctl status");
    Err(Failure::new(Exit::Nothing, message))
}
