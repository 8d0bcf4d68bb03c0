//! The verdicts of `kvctl health`, `top` and `node ok-to-stop`.

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Health, StopCheck};

/// The line that describes a healthy cluster.
pub fn summary(nodes: usize, partitions: u32, is_moving: bool) -> String {
    let nodes = match nodes {
        1 => "the node is up".to_owned(),
        _ => format!("all {nodes} nodes are up"),
    };
    if is_moving {
        return format!("healthy: {nodes}, rebalancing in progress; see kvctl layout show\n");
    }
    format!("healthy: {nodes}, all {partitions} partitions are fully replicated\n")
}

/// Lists the problems of a cluster that is not healthy.
pub fn unhealthy(report: &Health) -> Failure {
    let seen_by = &report.answered_by;
    let messages = report.problems.iter().map(|problem| problem.message.as_str());
    let problems = Vec::from_iter(messages).join("; ");
    let message = format!("not healthy, as seen by {seen_by}: {problems}; see kvctl status");
    Failure::new(Exit::Nothing, message)
}

/// Says which keyspaces would lose their quorums without the nodes `names`.
pub fn must_not_stop(names: &str, check: &StopCheck) -> Failure {
    let keyspaces = check.without_quorum.iter();
    let keyspaces: Vec<_> = keyspaces.map(|(name, count)| format!("{count} of {name}")).collect();
    let causes: String = check.problems.iter().map(|it| format!("; {}", it.message)).collect();
    let message = format!(
        "do not stop {names}: partitions would have no quorum ({}){causes}; see kvctl health",
        keyspaces.join(", ")
    );
    Failure::new(Exit::Nothing, message)
}
