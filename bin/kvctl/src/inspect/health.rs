//! `kvctl health`: prints a node's verdict on the cluster, for scripts and probes.

use kvorum_cli::{Exit, Failure};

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
        print(summary(report.nodes, report.partitions, report.is_rebalancing))?;
    }
    if report.is_healthy() {
        return Ok(());
    }
    let seen_by = &report.answered_by;
    let problems = report.problems.join("; ");
    let message = format!("not healthy, as seen by {seen_by}: {problems}; see kvctl status");
    Err(Failure::new(Exit::Nothing, message))
}

pub(crate) fn summary(nodes: usize, partitions: u32, is_moving: bool) -> String {
    let nodes = match nodes {
        1 => "the node is up".to_owned(),
        _ => format!("all {nodes} nodes are up"),
    };
    if is_moving {
        return format!("healthy: {nodes}, rebalancing in progress; see kvctl layout show\n");
    }
    format!("healthy: {nodes}, all {partitions} partitions are fully replicated\n")
}
