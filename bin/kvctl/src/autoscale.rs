//! `kvctl autoscale`: watches how busy nodes are, and has commands of the operator's start and stop
//! some.

mod policy;

use std::time::{Duration, Instant};

use clap::Args;
use kvorum_cli::{Exit, Failure, duration};
use kvorum_client::{NodeChange, Status};
use tokio::process::Command;

use crate::KVCTL;
use crate::output::print;
use crate::target::Target;
use policy::{Decision, Policy, Watch};

/// How often nodes are looked at, and the data while it moves.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long a node that was started may take to be there.
const ARRIVES_WITHIN: Duration = Duration::from_secs(300);

#[derive(Debug, Args)]
pub(crate) struct AutoscaleArgs {
    /// The fewest nodes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    min: u16,
    /// The most nodes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    max: u16,
    /// Starts one more node
    #[arg(long, value_name = "COMMAND")]
    add: String,
    /// Stops the node that is called $KVORUM_NODE, which holds nothing any more
    #[arg(long, value_name = "COMMAND")]
    remove: String,
    /// A node is busy when requests wait for so long
    #[arg(long, value_name = "DURATION", default_value = "5ms")]
    #[arg(value_parser = duration::parse_positive)]
    queue: Duration,
    /// A node is busy when its disk is so full, in percent
    #[arg(long, value_name = "PERCENT", default_value_t = 75)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    disk: u32,
    /// A node is busy when it does so many operations in a second
    #[arg(long, value_name = "N")]
    operations: Option<u64>,
    /// How long nodes must be busy, or idle
    #[arg(long, value_name = "DURATION", default_value = "1m")]
    #[arg(value_parser = duration::parse_positive)]
    lasting: Duration,
    /// How long to wait after a change
    #[arg(long, value_name = "DURATION", default_value = "5m")]
    #[arg(value_parser = duration::parse_positive)]
    pause: Duration,
    /// Only tell what would be done, and why
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(target: &Target, args: AutoscaleArgs) -> Result<(), Failure> {
    if args.min > args.max {
        return Err(Failure::new(Exit::Usage, "--min is more than --max".to_owned()));
    }
    let policy = Policy {
        min: args.min.into(),
        max: args.max.into(),
        queue: args.queue,
        disk_percent: args.disk,
        operations: args.operations,
        lasting: args.lasting,
        pause: args.pause,
    };
    if args.dry_run {
        print(b"dry run: nothing is changed, and pauses are kept as if it were\n")?;
    }
    let (begun, mut watch, mut said) = (Instant::now(), Watch::default(), String::new());
    loop {
        match target.client.status().await {
            Ok(status) => {
                let is_moving = status.phase == "moving";
                let decision = watch.judge(&policy, begun.elapsed(), &status.members, is_moving);
                let account = account(&decision);
                // What changes from one look to the next is a number at most.
                let kind: String = account.chars().filter(|c| !c.is_ascii_digit()).collect();
                if kind != said {
                    print(format!("{account}\n").as_bytes())?;
                    said = kind;
                }
                if args.dry_run {
                    watch.has_not_started();
                } else if !matches!(decision, Decision::Wait(_)) {
                    let done = carry_out(target, &args, &decision, &status, &mut watch).await;
                    done.unwrap_or_else(complain);
                    watch.has_changed(begun.elapsed());
                }
            }
            Err(error) => complain(Failure::of("look at the nodes", &error)),
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// It goes on all the same.
fn complain(failure: Failure) {
    if let Failure::Said(_, message) = failure {
        KVCTL.complain(&message);
    }
}

fn account(decision: &Decision) -> String {
    match decision {
        Decision::Wait(why) => format!("wait: {why}"),
        Decision::Add(why) => format!("add a node: {why}"),
        Decision::Remove { name, why } => format!("take {name} away: {why}"),
    }
}

async fn carry_out(
    target: &Target,
    args: &AutoscaleArgs,
    decision: &Decision,
    before: &Status,
    watch: &mut Watch,
) -> Result<(), Failure> {
    match decision {
        Decision::Wait(_) => Ok(()),
        Decision::Add(_) => {
            call(&args.add, None).await.inspect_err(|_| watch.has_not_started())?;
            let known = |name: &str| before.members.iter().any(|member| member.name == name);
            let has_come = |status: &Status| {
                let mut members = status.members.iter();
                members.any(|member| {
                    matches!(&*member.state, "up" | "joining") && !known(&member.name)
                })
            };
            until(target, has_come, "no new node has come").await
        }
        Decision::Remove { name, .. } => {
            let leave = NodeChange::Leave { names: vec![name.clone()], force: false };
            let changed = target.client.change_nodes(leave).await;
            let changed =
                changed.map_err(|error| Failure::of(&format!("have {name} leave"), &error))?;
            let since = (&*before.cluster, changed.epoch);
            // However long that takes: it serves until others have what it holds.
            let mut is_away = false;
            loop {
                let status = target.client.status().await;
                match status.map_or(Departure::Leaves, |status| departure(since, &status, name)) {
                    Departure::Left => return call(&args.remove, Some(name)).await,
                    Departure::Stays => {
                        let message = format!("{name} is to stay after all, and is not stopped");
                        return Err(Failure::other(message));
                    }
                    Departure::Away if !is_away => {
                        is_away = true;
                        let why = "is down and has not handed on what it holds; start it again";
                        complain(Failure::other(format!("{name} {why}")));
                    }
                    Departure::Away | Departure::Leaves => {}
                }
                tokio::time::sleep(INTERVAL).await;
            }
        }
    }
}

/// How far a node is that was told to leave.
#[derive(Debug, PartialEq)]
enum Departure {
    Leaves,
    /// It is down, and others wait for it.
    Away,
    /// It holds nothing any more.
    Left,
    /// Somebody has taken it back.
    Stays,
}

/// What a node tells of one that leaves since a layout of a cluster. Who has not heard of that, or
/// has lost its directory, knows nothing.
fn departure((cluster, epoch): (&str, u64), now: &Status, name: &str) -> Departure {
    if now.epoch < epoch || now.cluster != cluster {
        return Departure::Leaves;
    }
    match now.members.iter().find(|member| member.name == name) {
        None => Departure::Left,
        Some(member) => match &*member.state {
            "left" => Departure::Left,
            "down" => Departure::Away,
            "up" if member.weight > 0 => Departure::Stays,
            _ => Departure::Leaves,
        },
    }
}

async fn until(
    target: &Target,
    is_so: impl Fn(&Status) -> bool,
    complaint: &str,
) -> Result<(), Failure> {
    let begun = Instant::now();
    while begun.elapsed() < ARRIVES_WITHIN {
        if target.client.status().await.is_ok_and(|status| is_so(&status)) {
            return Ok(());
        }
        tokio::time::sleep(INTERVAL).await;
    }
    Err(Failure::other(format!("{complaint} within {} s", ARRIVES_WITHIN.as_secs())))
}

/// Runs a command of the operator's.
async fn call(command: &str, node: Option<&str>) -> Result<(), Failure> {
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(command).stdin(std::process::Stdio::null());
    if let Some(node) = node {
        shell.env("KVORUM_NODE", node);
    }
    let ended = shell.status().await;
    match ended {
        Ok(ended) if ended.success() => Ok(()),
        Ok(ended) => Err(Failure::other(format!("`{command}` has failed: {ended}"))),
        Err(error) => Err(Failure::other(format!("cannot run `{command}`: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_node_of_the_cluster_that_knows_the_change_is_believed_that_one_has_left() {
        let member = |state: &str, weight| policy::member("n5", state, weight);
        let status = |epoch, members| Status {
            cluster: "c".into(),
            epoch,
            phase: "stable".into(),
            partitions: 256,
            members,
            warnings: Vec::new(),
            answered_by: "n1".into(),
            version: "0.1.0".into(),
            ready: true,
            in_step: Vec::new(),
        };
        let told = |now: Status| departure(("c", 8), &now, "n5");
        assert_eq!(told(status(0, vec![])), Departure::Leaves, "it has lost its directory");
        assert_eq!(told(status(7, vec![member("up", 1)])), Departure::Leaves, "it does not know");
        assert_eq!(told(status(8, vec![member("leaving", 0)])), Departure::Leaves);
        assert_eq!(told(status(8, vec![member("down", 0)])), Departure::Away);
        assert_eq!(told(status(9, vec![member("up", 1)])), Departure::Stays);
        assert_eq!(told(status(9, vec![member("left", 0)])), Departure::Left);
        assert_eq!(told(status(9, vec![])), Departure::Left);
    }
}
