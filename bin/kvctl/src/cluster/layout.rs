//! `kvctl layout`: replica placement, rebalancing progress, and plans for changes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::builder::NonEmptyStringValueParser;
use clap::{Command, Subcommand};
use kvorum_cli::{Exit, Failure, ProgressLine};
use kvorum_client::{
    Error, Layout, LayoutReport, NodeChange, NodeChangeOptions, RebalanceError, RebalanceEstimate,
    Workload,
};

use crate::KVCTL;
use crate::args::parse_rate;
use crate::cluster::centres::majority_warning;
use crate::cluster::node::ChangeCommand;
use crate::output::{Align, Cell, Table, age, print, print_json, size, wrapped};
use crate::target::Target;

/// Column at which prose is wrapped.
const WIDTH: usize = 80;
/// The action of `layout replicate`, for error messages.
const REPLICATE: &str = "change the replication";

#[derive(Debug, Subcommand)]
pub(crate) enum LayoutCommand {
    /// Show replica placement and rebalancing progress
    #[command(after_help = "Examples:
  kvctl layout show
  kvctl layout show --watch                    wait for rebalancing to finish
  kvctl layout show -o json | jq '.moves | length'")]
    Show {
        /// Wait for rebalancing to finish, and show progress
        #[arg(long)]
        watch: bool,
    },
    /// Show what a change would do to data and load, without applying it
    #[command(after_help = "Examples:
  kvctl layout plan add n4
  kvctl layout plan remove --lost n3
  kvctl layout plan replicate 5

If the change would be rejected, the plan fails with the same exit code.")]
    #[command(mut_subcommands = with_plan_examples)]
    Plan {
        #[command(subcommand)]
        change: PlannedChange,
    },
    /// Set the transfer rate for rebalancing
    #[command(after_help = "Examples:
  kvctl layout rate 16MiB
  kvctl layout rate auto                       use the spare capacity

The rate is stored in the cluster, so it also applies to nodes that join later.
A node started with --transfer-rate uses that until the next `layout rate`.")]
    Rate {
        /// Bytes per second that each node may receive, or `auto`
        #[arg(value_name = "SIZE", value_parser = parse_rate)]
        rate: u64,
    },
    /// Choose the data centre whose replicas lead
    #[command(after_help = "Examples:
  kvctl layout leaders dc1                     where the writers are
  kvctl layout leaders any                     spread over all data centres

No data moves. If that data centre fails, the others lead until it returns.")]
    Leaders {
        /// A data centre, or `any`
        #[arg(value_name = "CENTRE|any", value_parser = NonEmptyStringValueParser::new())]
        centre: String,
    },
    /// Change the replication factor
    #[command(after_help = "Examples:
  kvctl layout replicate 5
  kvctl layout replicate dc1=3,dc2=2
  kvctl layout replicate 2 --force             lowering it requires --force")]
    Replicate {
        /// Replication factor: one for all data centres, or one per data centre
        #[arg(value_name = "N|DC=N,...")]
        replication: String,
        /// Proceed even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
        /// Wait for rebalancing to finish
        #[arg(long)]
        wait: bool,
    },
}

/// The changes that `layout plan` accepts.
#[derive(Debug, Subcommand)]
pub(crate) enum PlannedChange {
    #[command(flatten)]
    Node(ChangeCommand),
    /// Change the replication factor
    Replicate {
        /// Replication factor: one for all data centres, or one per data centre
        #[arg(value_name = "N|DC=N,...")]
        replication: String,
        /// Proceed even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
    },
}

/// Replaces the examples that a planned change shares with `kvctl node`, which would apply it.
fn with_plan_examples(change: Command) -> Command {
    let name = change.get_name();
    let (arguments, parent) = match name {
        "add" => ("n4 --weight 2", "node"),
        "leave" => ("n4 n5", "node"),
        "remove" => ("--lost n3", "node"),
        "replace" => ("n3 n7", "node"),
        "set" => ("n1 --weight 4", "node"),
        "replicate" => ("dc1=3,dc2=2", "layout"),
        _ => return change,
    };
    let help = format!(
        "Examples:
  kvctl layout plan {name} {arguments}

This changes nothing. To apply the change, see `kvctl {parent} {name} --help`."
    );
    change.after_help(help)
}

pub(crate) async fn run(target: &Target, command: LayoutCommand) -> Result<(), Failure> {
    match command {
        LayoutCommand::Show { watch } => {
            let mut layout = fetch(target).await?;
            if watch {
                // Each call starts at the next endpoint. Query all of them, because some may not
                // have seen the latest change yet.
                for _ in 1..target.endpoints.split(',').count() {
                    layout = fetch(target)
                        .await
                        .ok()
                        .filter(|it| it.epoch > layout.epoch)
                        .unwrap_or(layout);
                }
                layout = wait(target, layout).await?;
            }
            show(target, layout).await
        }
        LayoutCommand::Plan { change } => plan(target, change).await,
        LayoutCommand::Leaders { centre } => {
            let centre = Some(centre.as_str()).filter(|centre| *centre != "any");
            let changed = target.client.set_leading_centre(centre).await;
            show(target, changed.map_err(|error| Failure::of("choose the leaders", &error))?).await
        }
        LayoutCommand::Rate { rate } => set_rate(target, rate).await,
        LayoutCommand::Replicate { replication, force, wait } => {
            let options = NodeChangeOptions::new().force(force);
            change(target, NodeChange::Replicate(replication), options, REPLICATE, wait).await
        }
    }
}

async fn plan(target: &Target, planned: PlannedChange) -> Result<(), Failure> {
    let (action, options, change): (_, _, NodeChange) = match planned {
        PlannedChange::Node(command) => (command.action(), command.options(), command.into()),
        PlannedChange::Replicate { replication, force } => {
            let options = NodeChangeOptions::new().force(force);
            (REPLICATE.to_owned(), options, NodeChange::Replicate(replication))
        }
    };
    let verdict = target.client.forecast(change.clone(), options).await;
    // An operator who considers --force needs to see what it would do.
    let report = match &verdict {
        Ok(report) => Some(report.clone()),
        Err(Error::Invalid { .. }) if !target.wants_json() => {
            target.client.forecast(change.clone(), options.force(true)).await.ok()
        }
        Err(_) => None,
    };
    if let Some(report) = report {
        print_report(target, report).await?;
    }
    verdict.map(drop).map_err(|error| Failure::of(&action, &error))
}

async fn set_rate(target: &Target, rate: u64) -> Result<(), Failure> {
    let changed = target.client.set_transfer_rate(rate).await;
    changed.map_err(|error| Failure::of("set the transfer rate", &error))?;
    if target.wants_json() {
        print_json(&serde_json::json!({ "bytes_per_second": rate }))?;
    }
    Ok(())
}

/// Applies a layout change, and optionally waits for rebalancing to finish.
pub(crate) async fn change(
    target: &Target,
    change: NodeChange,
    options: NodeChangeOptions,
    action: &str,
    waits: bool,
) -> Result<(), Failure> {
    let changed = target.client.change_nodes_with(change, options).await;
    let mut layout = changed.map_err(|error| Failure::of(action, &error))?;
    if waits {
        layout = wait(target, layout).await?;
    }
    show(target, layout).await
}

async fn fetch(target: &Target) -> Result<Layout, Failure> {
    target.client.layout().await.map_err(|error| Failure::of("show the layout", &error))
}

/// Waits for rebalancing to finish, and shows its progress and warnings.
async fn wait(target: &Target, layout: Layout) -> Result<Layout, Failure> {
    let line = ProgressLine::new(KVCTL, None);
    let start = Instant::now();
    let mut total = 0;
    let mut printed = Vec::new();
    let show = |layout: &Layout, is_stuck| {
        // A warning that clears and recurs is printed again.
        for warning in layout.warnings.iter().filter(|it| !printed.contains(*it)) {
            line.complain(warning);
        }
        printed.clone_from(&layout.warnings);
        total = total.max(layout.moves.len());
        if is_stuck {
            line.say(|| format!("stuck, with {} of {total} replicas to move", layout.moves.len()));
        } else {
            line.say(|| progress(layout, total, start.elapsed()));
        }
    };
    let settled = target.client.wait_for_rebalance(layout, show).await;
    line.clear();
    settled.map_err(|error| match error {
        RebalanceError::Request(error) => Failure::of("show the layout", &error),
        RebalanceError::NodeDown(_) => {
            let message = format!("{error}: start it again, or see kvctl node remove --lost");
            Failure::new(Exit::Unavailable, message)
        }
        _ => Failure::new(Exit::Unavailable, error.to_string()),
    })
}

/// Formats the remaining moves, and an estimate of the remaining time at the rate so far.
fn progress(layout: &Layout, total: usize, elapsed: Duration) -> String {
    let left = layout.moves.len();
    if left == 0 {
        return "all replicas have moved; handing off the remaining hints: see `kvctl hints`"
            .to_owned();
    }
    let time = match total - left {
        0 => String::new(),
        done => {
            let left = elapsed.as_millis() as u64 * left as u64 / done as u64;
            format!(", about {} left", age(left))
        }
    };
    format!("{left} of {total} replicas to move, {}{time}", size(layout.bytes))
}

async fn show(target: &Target, layout: Layout) -> Result<(), Failure> {
    print_report(target, target.client.layout_report(layout).await).await
}

async fn print_report(target: &Target, mut report: LayoutReport) -> Result<(), Failure> {
    let warning = majority_warning(target, &report.layout).await;
    report.layout.warnings.extend(warning);
    if target.wants_json() {
        return print_json(&report);
    }
    print(text(&report.layout, &report.workload, report.estimate.as_ref()))
}

fn estimate_text(estimate: &RebalanceEstimate) -> String {
    let time = age(estimate.duration.as_millis() as u64);
    let limit = |rate| format!(" at {}/s to {}", size(rate), estimate.node);
    let limit = estimate.bytes_per_second.map(limit).unwrap_or_default();
    match &estimate.held_up_by {
        Some(cause) => {
            format!("rebalancing takes about {time}{limit}, at its pace so far: {cause}")
        }
        None => format!("rebalancing takes about {time}{limit}, longer under load"),
    }
}

fn text(layout: &Layout, workload: &Workload, estimate: Option<&RebalanceEstimate>) -> String {
    let mut table = Table::new([
        ("NAME", Align::Left),
        ("STATE", Align::Left),
        ("DC", Align::Left),
        ("RACK", Align::Left),
        ("WEIGHT", Align::Right),
        ("REPLICAS", Align::Right),
        ("TARGET", Align::Right),
        ("LEADS", Align::Right),
        ("PARTNERS", Align::Right),
        ("OPS/S", Align::Right),
    ]);
    for node in &layout.nodes {
        let work = workload.nodes.iter().find(|work| work.id == node.id);
        table.row([
            Cell::from(&node.name),
            Cell::from(&node.state),
            Cell::from(&node.dc),
            Cell::from(&node.rack),
            node.weight.into(),
            node.partitions.into(),
            node.wanted.into(),
            work.map_or("-".into(), |work| work.leads.into()),
            work.map_or("-".into(), |work| work.partners.into()),
            work.map_or("-".into(), |work| work.operations.into()),
        ]);
    }
    let Layout { partitions, replication, moves, bytes, .. } = layout;
    let leaders = workload.leading_centre.as_ref().map(|dc| format!(", leaders in {dc}"));
    let leaders = leaders.unwrap_or_default();
    let head = format!("{partitions} partitions, replication {replication}{leaders}\n");
    let busiest = busiest_node(layout, workload).unwrap_or_default();
    let moving = match moves.len() {
        // Scripts wait for the words "nothing moves".
        0 => "nothing moves: no rebalancing in progress\n".to_owned(),
        count => {
            let noun = if count == 1 { "replica" } else { "replicas" };
            format!("{count} {noun} to move, about {}\n{}", size(*bytes), moves_by_route(layout))
        }
    };
    let time = estimate.map(|it| wrapped(&estimate_text(it), WIDTH)).unwrap_or_default();
    let warnings = layout.warnings.iter().map(|it| wrapped(&format!("warning: {it}"), WIDTH));
    format!("{head}{}{moving}{time}{busiest}{}", table.render(false), warnings.collect::<String>())
}

/// Says what a change does to the busiest node, which is the first to be full.
fn busiest_node(layout: &Layout, Workload { nodes, .. }: &Workload) -> Option<String> {
    if layout.moves.is_empty() && nodes.iter().all(|node| node.leads == node.wanted_leads) {
        return None;
    }
    let before = nodes.iter().max_by_key(|node| node.permille)?;
    let after = nodes.iter().max_by_key(|node| node.wanted_permille)?;
    let line = format!(
        "the busiest node leads {:.1}% of the requests now ({}), and then {:.1}% ({})",
        f64::from(before.permille) / 10.0,
        before.name,
        f64::from(after.wanted_permille) / 10.0,
        after.name
    );
    Some(wrapped(&line, WIDTH))
}

/// Formats the number of moves for each source and destination.
fn moves_by_route(layout: &Layout) -> String {
    let mut moves_by_route: BTreeMap<(Option<&str>, Option<&str>), usize> = BTreeMap::new();
    for it in &layout.moves {
        *moves_by_route.entry((it.from.as_deref(), it.to.as_deref())).or_default() += 1;
    }
    let route_line = |((from, to), count): ((Option<&str>, Option<&str>), usize)| match (from, to) {
        (Some(from), Some(to)) => format!("  {count} from {from} to {to}\n"),
        (None, Some(to)) => format!("  {count} more on {to}\n"),
        (Some(from), None) => format!("  {count} fewer on {from}\n"),
        (None, None) => String::new(),
    };
    moves_by_route.into_iter().map(route_line).collect()
}

#[cfg(test)]
mod tests {
    use kvorum_client::{LayoutNode, NodeWorkload, ReplicaMove};

    use super::*;

    fn layout() -> Layout {
        let node = |name: &str, partitions, wanted| LayoutNode {
            name: name.into(),
            id: name.into(),
            dc: "dc1".into(),
            rack: "rack1".into(),
            weight: 1,
            state: "up".into(),
            partitions,
            wanted,
        };
        let one = |partition, from: Option<&str>| ReplicaMove {
            partition,
            from: from.map(Into::into),
            to: Some("n4".into()),
            begun: partition == 1,
        };
        Layout {
            epoch: 7,
            partitions: 4,
            replication: "3".into(),
            nodes: vec![node("n1", 4, 3), node("n4", 0, 3)],
            moves: vec![one(1, Some("n1")), one(2, Some("n1")), one(3, None)],
            bytes: 3_000_000,
            warnings: vec!["n3 is down".into()],
            answered_by: "n1".into(),
        }
    }

    #[test]
    fn text_shows_placement_and_pending_moves() {
        let expected = "\
4 partitions, replication 3
NAME  STATE  DC   RACK   WEIGHT  REPLICAS  TARGET  LEADS  PARTNERS  OPS/S
n1    up     dc1  rack1       1         4       3      4         1    250
n4    up     dc1  rack1       1         0       3      -         -      -
3 replicas to move, about 3.0 MB
  1 more on n4
  2 from n1 to n4
rebalancing takes about 1.0 s, longer under load
the busiest node leads 100.0% of the requests now (n1), and then 50.0% (n1)
warning: n3 is down
";
        let mut first = NodeWorkload::default();
        first.name = "n1".into();
        first.id = "n1".into();
        first.leads = 4;
        first.partners = 1;
        first.operations = 250;
        first.permille = 1000;
        first.wanted_permille = 500;
        let mut workload = Workload::default();
        workload.nodes.push(first);
        let estimate = RebalanceEstimate::new(&layout(), |_| None);
        assert_eq!(text(&layout(), &workload, estimate.as_ref()), expected);
    }

    #[test]
    fn the_estimate_follows_the_slowest_node() {
        let mut layout = layout();
        layout.moves[0].to = Some("n5".into());
        let shown = |n5| {
            let rate = |node: &str| Some(if node == "n5" { n5 } else { 100_000 });
            estimate_text(&RebalanceEstimate::new(&layout, rate).unwrap())
        };
        assert!(shown(100_000).starts_with("rebalancing takes about 20.0 s at 100.0 kB/s to n4"));
        assert!(shown(10_000).starts_with("rebalancing takes about 100.0 s at 10.0 kB/s to n5"));
        layout.moves.iter_mut().for_each(|it| it.to = None);
        assert!(RebalanceEstimate::new(&layout, |_| None).is_none());
    }

    #[test]
    fn remaining_time_is_extrapolated_from_progress() {
        let shown = progress(&layout(), 5, Duration::from_secs(10));
        assert_eq!(shown, "3 of 5 replicas to move, 3.0 MB, about 15.0 s left");
    }
}
