//! Owns what is broken on purpose while a cluster is measured or verified: `kill n2 at 10s; start
//! n2 at 20s; pause n3 at 30s for 5s`. How it is done to a process is in `chaos/nodes.rs`.

mod nodes;
mod processes;

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use kvorum_cli::{Failure, ProgressLine, duration};
use kvorum_client::Client;
use tokio::time::{Instant, sleep_until};

use crate::KVBENCH;
use crate::members::Members;
use nodes::Nodes;

/// How long it may take until a node's process is there.
const STARTING: Duration = Duration::from_secs(3);

/// Steps in the order of their time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plan(Vec<Step>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Step {
    at: Duration,
    node: String,
    action: Action,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Kill,
    Start,
    /// Whether it has started.
    Check,
    Pause,
    /// The end of a pause.
    Resume,
}

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Plan, String> {
        let steps = text.split(';').map(str::trim).filter(|step| !step.is_empty());
        let mut steps = steps.map(steps_of).collect::<Result<Vec<_>, _>>()?.concat();
        if steps.is_empty() {
            return Err("write it like kill n2 at 10s; start n2 at 20s".into());
        }
        steps.sort_by_key(|step| step.at);
        Ok(Plan(steps))
    }
}

impl Plan {
    /// What is said of steps that a run of that length does not come to.
    fn too_late(&self, length: Duration) -> Option<String> {
        let is_late = |step: &&Step| {
            step.at >= length && matches!(step.action, Action::Kill | Action::Start | Action::Pause)
        };
        let Step { at, node, .. } = self.0.iter().find(is_late)?;
        Some(format!(
            "note: --chaos has something for {node} at {at:?}, but the run ends after {length:?}; \
             what comes later is not done"
        ))
    }
}

/// A start and a pause are two steps each.
fn steps_of(text: &str) -> Result<Vec<Step>, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let (node, at, actions) = match words[..] {
        ["kill", node, "at", at] => (node, at, vec![(Duration::ZERO, Action::Kill)]),
        ["start", node, "at", at] => {
            (node, at, vec![(Duration::ZERO, Action::Start), (STARTING, Action::Check)])
        }
        ["pause", node, "at", at, "for", length] => {
            let length = duration::parse_positive(length)?;
            (node, at, vec![(Duration::ZERO, Action::Pause), (length, Action::Resume)])
        }
        _ => {
            return Err(format!(
                "`{text}` is none of: kill NODE at 10s, start NODE at 20s, pause NODE at 30s for 5s"
            ));
        }
    };
    let at = duration::parse(at)?;
    let step =
        |(after, action): (Duration, Action)| Step { at: at + after, node: node.into(), action };
    Ok(actions.into_iter().map(step).collect())
}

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
        let nodes = Nodes::find(&status.members, plan.0.iter().map(|step| step.node.as_str()))?;
        Ok(Chaos { plan: plan.clone(), nodes })
    }

    /// Carries it out from now on. What is paused goes on when this is dropped.
    pub(crate) async fn carry_out(&self, members: &Members, progress: &ProgressLine) {
        let (begin, mut paused) = (Instant::now(), BTreeMap::new());
        for Step { at, node, action } in &self.plan.0 {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_said_what_a_run_does_not_come_to() {
        let plan: Plan = "pause n3 at 1s for 5s; start n2 at 3s".parse().unwrap();
        assert_eq!(plan.too_late(Duration::from_secs(4)), None, "the rest is done at the end");
        let note = plan.too_late(Duration::from_secs(3)).unwrap();
        assert!(note.contains("for n2 at 3s") && note.contains("after 3s"), "{note}");
    }

    #[test]
    fn a_plan_is_carried_out_in_the_order_of_time() {
        let plan: Plan = "pause n3 at 30s for 5s; kill n2 at 10s;start n2 at 20s;".parse().unwrap();
        let second = Duration::from_secs;
        let expected = [
            (10, "n2", Action::Kill),
            (20, "n2", Action::Start),
            (23, "n2", Action::Check),
            (30, "n3", Action::Pause),
            (35, "n3", Action::Resume),
        ];
        let expected =
            expected.map(|(at, node, action)| Step { at: second(at), node: node.into(), action });
        assert_eq!(plan.0, expected);
    }

    #[test]
    fn what_is_no_plan_is_told() {
        for text in ["", ";", "kill n2", "kill n2 at 10", "burn n2 at 1s", "pause n2 at 1s"] {
            assert!(text.parse::<Plan>().is_err(), "{text}");
        }
    }
}
