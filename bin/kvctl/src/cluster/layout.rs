//! `kvctl layout`: who holds the data, what is on its way, and what a change would move.

mod estimate;
mod legacy;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use clap::Subcommand;
use kvorum_cli::{Exit, Failure, ProgressLine};
use kvorum_client::{Error, Layout, LayoutNode, NodeChange, NodeChangeOptions, Problem};
use serde::Serialize;

use crate::KVCTL;
use crate::args::pace;
use crate::cluster::node::NodeCommand;
use crate::output::{Align, Cell, Table, age, print, print_json, size, wrapped};
use crate::target::Target;
use estimate::Estimate;

/// How often it is looked how far the data is.
const INTERVAL: Duration = Duration::from_millis(500);
/// How wide a sentence is shown.
const WIDTH: usize = 80;
/// What `layout replicate` does, for error messages.
const REPLICATE: &str = "change the replication";

#[derive(Debug, Subcommand)]
pub(crate) enum LayoutCommand {
    /// Show who holds the data, and what is on its way
    #[command(after_help = "Examples:
  kvctl layout show
  kvctl layout show --watch                    until nothing moves any more
  kvctl layout show -o json | jq '.moves | length'")]
    Show {
        /// Wait until nothing moves any more, and show how far it is
        #[arg(long)]
        watch: bool,
    },
    /// Show what a change would move; nothing is changed
    #[command(after_help = "Examples:
  kvctl layout plan add n4
  kvctl layout plan remove --lost n3
  kvctl layout plan replicate 5

If the change would be refused, so is the plan, with the same exit code.")]
    Plan {
        #[command(subcommand)]
        change: Planned,
    },
    /// Change how fast the data moves
    #[command(after_help = "Examples:
  kvctl layout rate 16MiB
  kvctl layout rate auto                       as much as requests leave room for

The rate is stored in the cluster, so it also applies to nodes that join later.
A node started with --transfer-rate uses that until the next `layout rate`.")]
    Rate {
        /// What each node fetches in a second
        #[arg(value_name = "SIZE", value_parser = pace)]
        rate: u64,
    },
    /// Change how many replicas there are
    #[command(after_help = "Examples:
  kvctl layout replicate 5
  kvctl layout replicate dc1=3,dc2=2
  kvctl layout replicate 2 --force             fewer replicas need --force")]
    Replicate {
        /// For every data centre, or for each
        #[arg(value_name = "N|DC=N,...")]
        replication: String,
        /// Even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
        /// Wait until the data is where it is wanted
        #[arg(long)]
        wait: bool,
    },
}

/// What can be planned.
#[derive(Debug, Subcommand)]
pub(crate) enum Planned {
    #[command(flatten)]
    Node(NodeCommand),
    /// Change how many replicas there are
    Replicate {
        /// For every data centre, or for each
        #[arg(value_name = "N|DC=N,...")]
        replication: String,
        /// Even if this reduces the number or the spread of replicas
        #[arg(long)]
        force: bool,
    },
}

#[derive(Debug, Serialize)]
struct JsonLayout {
    epoch: u64,
    partitions: u32,
    replication: String,
    nodes: Vec<JsonNode>,
    moves: Vec<JsonMove>,
    /// About what is to move.
    bytes: u64,
    /// About how long that takes without requests; none if nothing is fetched, or it is not known.
    estimate_ms: Option<u64>,
    /// Rebalancing cannot finish; the warnings say why.
    stuck: bool,
    warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
struct JsonNode {
    name: String,
    id: String,
    dc: String,
    rack: String,
    weight: u32,
    state: String,
    partitions: u32,
    /// How many it is to hold in the end.
    wanted: u32,
}

#[derive(Debug, Serialize)]
struct JsonMove {
    partition: u32,
    from: Option<String>,
    to: Option<String>,
    begun: bool,
}

pub(crate) async fn run(target: &Target, command: LayoutCommand) -> Result<(), Failure> {
    match command {
        LayoutCommand::Show { watch } => {
            let mut layout = ask(target).await?;
            if watch {
                // Each call begins at the next endpoint. One may not know of the last change yet.
                for _ in 1..target.endpoints.split(',').count() {
                    layout = ask(target)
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
        LayoutCommand::Rate { rate } => set_rate(target, rate).await,
        LayoutCommand::Replicate { replication, force, wait } => {
            let options = NodeChangeOptions::new().force(force);
            change(target, NodeChange::Replicate(replication), options, REPLICATE, wait).await
        }
    }
}

async fn plan(target: &Target, planned: Planned) -> Result<(), Failure> {
    let (deed, options, change): (_, _, NodeChange) = match planned {
        Planned::Node(command) => (command.deed(), command.options(), command.into()),
        Planned::Replicate { replication, force } => {
            let options = NodeChangeOptions::new().force(force);
            (REPLICATE.to_owned(), options, NodeChange::Replicate(replication))
        }
    };
    let verdict = target.client.plan_nodes_with(change.clone(), options).await;
    // An operator who considers --force needs to see what it would do.
    let layout = match &verdict {
        Ok(layout) => Some(layout.clone()),
        Err(Error::Invalid { .. }) if !target.wants_json() => {
            target.client.plan_nodes_with(change.clone(), options.force(true)).await.ok()
        }
        Err(_) => None,
    };
    if let Some(layout) = layout {
        let is_stuck = needs_a_down_node(&layout);
        print_layout(target, layout, is_stuck).await?;
    }
    verdict.map_err(|error| Failure::of(&deed, &error))?;
    legacy::check(target, &change, options, &deed).await
}

async fn set_rate(target: &Target, rate: u64) -> Result<(), Failure> {
    let missed = target.client.set_transfer_rate(rate).await;
    let missed = missed.map_err(|error| Failure::of("set the transfer rate", &error))?;
    if !missed.is_empty() {
        let names: Vec<&str> = missed.iter().map(|member| member.name.as_str()).collect();
        let message = format!("{} did not answer, and did not change the rate", names.join(", "));
        return Err(Failure::new(Exit::Unavailable, message));
    }
    if target.wants_json() {
        print_json(&serde_json::json!({ "bytes_per_second": rate }))?;
    }
    Ok(())
}

/// Changes who holds the data, and waits until it is where it is wanted, if asked to.
pub(crate) async fn change(
    target: &Target,
    change: NodeChange,
    options: NodeChangeOptions,
    deed: &str,
    waits: bool,
) -> Result<(), Failure> {
    legacy::check(target, &change, options, deed).await?;
    let changed = target.client.change_nodes_with(change, options).await;
    let mut layout = changed.map_err(|error| Failure::of(deed, &error))?;
    if waits {
        layout = wait(target, layout).await?;
    }
    show(target, layout).await
}

async fn ask(target: &Target) -> Result<Layout, Failure> {
    target.client.layout().await.map_err(|error| Failure::of("show the layout", &error))
}

/// Waits until nothing moves any more, and who is to go keeps nothing for others. A node that does
/// not answer for a while, or has not heard of the change, is asked again.
async fn wait(target: &Target, mut layout: Layout) -> Result<Layout, Failure> {
    let (line, begun) = (ProgressLine::new(KVCTL, None), Instant::now());
    let mut answered = Instant::now();
    let mut most = layout.moves.len();
    let mut printed = Vec::new();
    while !layout.moves.is_empty() || leaver(&layout).is_some() {
        if let Some(node) =
            leaver(&layout).filter(|it| it.state == "down" && layout.moves.is_empty())
        {
            line.clear();
            let name = &node.name;
            let message = format!(
                "{name} is down, and keeps writes that others wait for: start it again, or see \
                 kvctl node remove --lost"
            );
            return Err(Failure::new(Exit::Unavailable, message));
        }
        // A warning that goes away and comes back is printed again.
        for warning in layout.warnings.iter().filter(|it| !printed.contains(*it)) {
            line.complain(warning);
        }
        printed.clone_from(&layout.warnings);
        most = most.max(layout.moves.len());
        if is_stuck(target, &layout).await {
            line.say(|| format!("stuck, with {} of {most} replicas to move", layout.moves.len()));
        } else {
            line.say(|| progress(&layout, most, begun.elapsed()));
        }
        tokio::time::sleep(INTERVAL).await;
        let next = match ask(target).await {
            Ok(next) if next.epoch < layout.epoch => {
                let message = format!("{} has not heard of the change yet", next.answered_by);
                Err(Failure::new(Exit::Unavailable, message))
            }
            next => next,
        };
        match next {
            Ok(now) => (layout, answered) = (now, Instant::now()),
            Err(failure) if answered.elapsed() > target.timeout => {
                line.clear();
                return Err(failure);
            }
            Err(_) => {}
        }
    }
    line.clear();
    Ok(layout)
}

/// A node that is to go, and holds something or keeps it for others.
fn leaver(layout: &Layout) -> Option<&LayoutNode> {
    let is_gone = |node: &LayoutNode| matches!(&*node.state, "left" | "removed");
    layout.nodes.iter().find(|node| node.weight == 0 && !is_gone(node))
}

/// How much is left, and for how long if it goes on like this.
fn progress(layout: &Layout, most: usize, elapsed: Duration) -> String {
    let left = layout.moves.len();
    if left == 0 {
        return "all replicas have moved; writes that are kept for absent nodes are handed on: see \
                `kvctl hints`"
            .to_owned();
    }
    let time = match most - left {
        0 => String::new(),
        done => {
            let left = elapsed.as_millis() as u64 * left as u64 / done as u64;
            format!(", about {} left", age(left))
        }
    };
    format!("{left} of {most} replicas to move, {}{time}", size(layout.bytes))
}

/// Whether the moves of the current layout cannot finish.
async fn is_stuck(target: &Target, layout: &Layout) -> bool {
    if layout.moves.is_empty() && leaver(layout).is_none() {
        return false;
    }
    match target.client.health().await {
        Ok(Some(health)) => health.problems.iter().any(Problem::blocks_rebalancing),
        Ok(None) | Err(_) => needs_a_down_node(layout),
    }
}

/// An approximation for planned layouts and for nodes of an earlier version.
fn needs_a_down_node(layout: &Layout) -> bool {
    let is_down = |node: &LayoutNode| matches!(&*node.state, "down" | "unreachable");
    !layout.moves.is_empty() && layout.nodes.iter().any(is_down)
}

async fn show(target: &Target, layout: Layout) -> Result<(), Failure> {
    let is_stuck = is_stuck(target, &layout).await;
    print_layout(target, layout, is_stuck).await
}

async fn print_layout(target: &Target, layout: Layout, is_stuck: bool) -> Result<(), Failure> {
    let estimate = if is_stuck { None } else { Estimate::ask(target, &layout).await };
    if target.wants_json() {
        return print_json(&json(layout, estimate, is_stuck));
    }
    print(text(&layout, estimate).as_bytes())
}

fn text(layout: &Layout, estimate: Option<Estimate>) -> String {
    let mut table = Table::new([
        ("NAME", Align::Left),
        ("STATE", Align::Left),
        ("DC", Align::Left),
        ("RACK", Align::Left),
        ("WEIGHT", Align::Right),
        ("REPLICAS", Align::Right),
        ("IN THE END", Align::Right),
    ]);
    for node in &layout.nodes {
        table.row([
            Cell::from(&node.name),
            Cell::from(&node.state),
            Cell::from(&node.dc),
            Cell::from(&node.rack),
            node.weight.into(),
            node.partitions.into(),
            node.wanted.into(),
        ]);
    }
    let Layout { partitions, replication, moves, bytes, .. } = layout;
    let head = format!("{partitions} partitions, replication {replication}\n");
    let moving = match moves.len() {
        0 => "nothing moves\n".to_owned(),
        count => format!("{count} replicas to move, about {}\n{}", size(*bytes), ways(layout)),
    };
    let time = estimate.map(|it| wrapped(&it.to_string(), WIDTH)).unwrap_or_default();
    let warnings = layout.warnings.iter().map(|it| wrapped(&format!("warning: {it}"), WIDTH));
    format!("{head}{}{moving}{time}{}", table.render(false), warnings.collect::<String>())
}

/// How many go from whom to whom.
fn ways(layout: &Layout) -> String {
    let mut ways: BTreeMap<(Option<&str>, Option<&str>), usize> = BTreeMap::new();
    for it in &layout.moves {
        *ways.entry((it.from.as_deref(), it.to.as_deref())).or_default() += 1;
    }
    let way = |((from, to), count): ((Option<&str>, Option<&str>), usize)| match (from, to) {
        (Some(from), Some(to)) => format!("  {count} from {from} to {to}\n"),
        (None, Some(to)) => format!("  {count} more on {to}\n"),
        (Some(from), None) => format!("  {count} less on {from}\n"),
        (None, None) => String::new(),
    };
    ways.into_iter().map(way).collect()
}

fn json(layout: Layout, estimate: Option<Estimate>, stuck: bool) -> JsonLayout {
    let node = |node: kvorum_client::LayoutNode| JsonNode {
        name: node.name,
        id: node.id,
        dc: node.dc,
        rack: node.rack,
        weight: node.weight,
        state: node.state,
        partitions: node.partitions,
        wanted: node.wanted,
    };
    let one = |it: kvorum_client::ReplicaMove| JsonMove {
        partition: it.partition,
        from: it.from,
        to: it.to,
        begun: it.begun,
    };
    JsonLayout {
        epoch: layout.epoch,
        partitions: layout.partitions,
        replication: layout.replication,
        nodes: layout.nodes.into_iter().map(node).collect(),
        moves: layout.moves.into_iter().map(one).collect(),
        bytes: layout.bytes,
        estimate_ms: estimate.map(|estimate| estimate.ms),
        stuck,
        warnings: layout.warnings,
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::{LayoutNode, ReplicaMove};

    use super::*;

    fn layout() -> Layout {
        let node = |name: &str, partitions, wanted| LayoutNode {
            name: name.into(),
            id: "00ff".into(),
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
            warnings: vec!["n3 is away".into()],
            answered_by: "n1".into(),
        }
    }

    #[test]
    fn who_holds_what_is_shown_with_what_is_on_its_way() {
        let expected = "\
4 partitions, replication 3
NAME  STATE  DC   RACK   WEIGHT  REPLICAS  IN THE END
n1    up     dc1  rack1       1         4           3
n4    up     dc1  rack1       1         0           3
3 replicas to move, about 3.0 MB
  1 more on n4
  2 from n1 to n4
that takes about 1.0 s, and longer while there are requests
warning: n3 is away
";
        assert_eq!(text(&layout(), Estimate::of(&layout(), |_| None)), expected);
    }

    #[test]
    fn moves_take_as_long_as_the_node_needs_that_is_done_last() {
        let mut layout = layout();
        layout.moves[0].to = Some("n5".into());
        let told = |n5| {
            let rate = |node: &str| Some(if node == "n5" { n5 } else { 100_000 });
            Estimate::of(&layout, rate).unwrap().to_string()
        };
        assert!(told(100_000).starts_with("that takes about 20.0 s at 100.0 kB a second to n4"));
        assert!(told(10_000).starts_with("that takes about 100.0 s at 10.0 kB a second to n5"));
        layout.moves.iter_mut().for_each(|it| it.to = None);
        assert!(Estimate::of(&layout, |_| None).is_none());
    }

    #[test]
    fn what_is_left_is_reckoned_from_what_was_done() {
        let told = progress(&layout(), 5, Duration::from_secs(10));
        assert_eq!(told, "3 of 5 replicas to move, 3.0 MB, about 15.0 s left");
    }
}
