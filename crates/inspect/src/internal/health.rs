//! The verdicts of `kvctl health`, `top` and `node ok-to-stop`.

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Health, Problem, StopCheck};

/// Up to this many nodes in the same state get a message each.
const LISTED_SINGLY: usize = 3;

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
    let problems = messages(&report.problems).join("; ");
    let message = format!("not healthy, as seen by {seen_by}: {problems}; see kvctl status");
    Failure::new(Exit::Nothing, message)
}

/// Says which keyspaces would lose their quorums without the nodes `names`.
pub fn must_not_stop(names: &str, check: &StopCheck) -> Failure {
    let keyspaces = check.without_quorum.iter();
    let keyspaces: Vec<_> = keyspaces.map(|(name, count)| format!("{count} of {name}")).collect();
    let causes: String =
        messages(&check.problems).iter().flat_map(|message| ["; ", message]).collect();
    let message = format!(
        "do not stop {names}: partitions would have no quorum ({}){causes}; see kvctl health",
        keyspaces.join(", ")
    );
    Failure::new(Exit::Nothing, message)
}

/// The messages of the problems, in their order. Many nodes in the same state share one.
pub(crate) fn messages(problems: &[Problem]) -> Vec<String> {
    let facts: Vec<_> = problems
        .iter()
        .map(|problem| (problem.node.as_deref(), problem.message.as_str()))
        .collect();
    fold(&facts)
}

/// Takes the node and the message of each problem.
fn fold(problems: &[(Option<&str>, &str)]) -> Vec<String> {
    let states: Vec<_> =
        problems.iter().map(|(node, message)| name_and_state((*node)?, message)).collect();
    let mut messages = Vec::new();
    for ((_, message), own) in problems.iter().zip(&states) {
        let Some((name, state)) = own else {
            messages.push((*message).to_owned());
            continue;
        };
        let alike = states.iter().flatten().filter(|(_, other)| other == state);
        let names: Vec<&str> = alike.map(|(name, _)| *name).collect();
        if names.len() <= LISTED_SINGLY {
            messages.push((*message).to_owned());
        } else if names[0] == *name {
            messages.push(format!("{} nodes are {state} ({})", names.len(), names.join(", ")));
        }
    }
    messages
}

/// Splits a message that says no more than a node's state, such as "n4 is down".
fn name_and_state<'a>(node: &'a str, message: &'a str) -> Option<(&'a str, &'a str)> {
    let state = message.strip_prefix(node)?.strip_prefix(" is ")?;
    if state.contains(' ') { None } else { Some((node, state)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_than_three_nodes_in_one_state_share_a_message() {
        let mut problems = vec![
            (None, "rack b (4 nodes) is down"),
            (Some("n1"), "n1 is suspect"),
            (Some("n2"), "n2 is down"),
            (Some("n3"), "n3 is down"),
            (Some("n4"), "n4 is down"),
        ];
        let singly: Vec<&str> = problems.iter().map(|(_, message)| *message).collect();
        assert_eq!(fold(&problems), singly);
        problems.push((Some("n10"), "n10 is down"));
        let folded = [singly[0], singly[1], "4 nodes are down (n2, n3, n4, n10)"];
        assert_eq!(fold(&problems), folded);
    }
}
