//! The text of `kvctl layout`, and of the changes to nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_cli::internal::{Align, Cell, Table, age, exact_size, size, wrapped};
use kvorum_cli::{Exit, Failure, one_line};
use kvorum_client::{Layout, Pool, RebalanceError, RebalanceEstimate, Workload};

/// Column at which prose is wrapped.
const WIDTH: usize = 80;

/// A row for each node, and then the pending moves, their effects and the warnings.
pub fn text(layout: &Layout, workload: &Workload, estimate: Option<&RebalanceEstimate>) -> String {
    let mut table = Table::new([
        ("NAME", Align::Left),
        ("STATE", Align::Left),
        ("DC", Align::Left),
        ("RACK", Align::Left),
        ("WEIGHT", Align::Right),
        ("PARTITIONS", Align::Right),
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
    let mut head = format!("{partitions} partitions, replication {replication}{leaders}\n");
    for pool in &layout.pools {
        head += &pool_line(pool, *partitions);
    }
    let busiest = busiest_node(layout, workload).unwrap_or_default();
    let moving = match moves.len() {
        // Scripts wait for the words "nothing moves".
        0 => "nothing moves: no rebalancing in progress\n".to_owned(),
        count => {
            let noun = if count == 1 { "replica" } else { "replicas" };
            format!("{count} {noun} to move, about {}\n{}", size(*bytes), moves_by_route(layout))
        }
    };
    let time = estimate.map_or_default(|it| wrapped(&estimate_text(it), WIDTH));
    let warnings = layout.warnings.iter().map(|it| wrapped(&format!("warning: {it}"), WIDTH));
    format!("{head}{}{moving}{time}{busiest}{}", table.render(false), warnings.collect::<String>())
}

/// Formats the remaining moves, and an estimate of the remaining time at the rate so far.
pub fn progress(layout: &Layout, total: usize, elapsed: Duration) -> String {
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

/// Confirms a transfer rate in bytes per second, of which 0 means `auto`.
pub fn rate_text(rate: u64) -> String {
    match rate {
        0 => "transfer rate: auto, the capacity that requests leave free\n".to_owned(),
        _ => format!("transfer rate: at most {}/s to each node\n", exact_size(rate)),
    }
}

/// Explains why the wait for rebalancing has ended early.
pub fn wait_failure(error: RebalanceError) -> Failure {
    match error {
        RebalanceError::Request(error) => Failure::of("show the layout", &error),
        RebalanceError::NodeDown(_) => {
            let message = format!("{error}: start it again, or see kvctl node remove --lost");
            Failure::new(Exit::Unavailable, message)
        }
        _ => Failure::new(Exit::Unavailable, error.to_string()),
    }
}

fn pool_line(pool: &Pool, partitions: u32) -> String {
    let first = u64::from(pool.number) * u64::from(partitions);
    let last = (first + u64::from(partitions)).saturating_sub(1);
    let owner = match &pool.keyspace {
        Some(name) => format!("keyspace {name}"),
        None => "a hidden keyspace".to_owned(),
    };
    let Pool { number, replication, .. } = pool;
    let line =
        format!("pool {number}: partitions {first}-{last}, replication {replication}, for {owner}");
    one_line(&line) + "\n"
}

fn estimate_text(estimate: &RebalanceEstimate) -> String {
    let time = age(estimate.duration.as_millis() as u64);
    let limit = |rate| format!(" at {}/s to {}", exact_size(rate), estimate.node);
    let limit = estimate.bytes_per_second.map_or_default(limit);
    match &estimate.held_up_by {
        Some(cause) => {
            format!("rebalancing takes about {time}{limit}, at its pace so far: {cause}")
        }
        None => format!("rebalancing takes about {time}{limit}, longer under load"),
    }
}

/// Says what a change does to the busiest node, which is the first to be full.
fn busiest_node(layout: &Layout, Workload { nodes, .. }: &Workload) -> Option<String> {
    if layout.moves.is_empty() && nodes.iter().all(|node| node.leads == node.wanted_leads) {
        return None;
    }
    // A dead node is still the first replica of its partitions, but serves none of them.
    let is_dead = |id: &str| {
        let mut listed = layout.nodes.iter().filter(|node| node.id == id);
        listed.all(|node| matches!(&*node.state, "unreachable" | "down" | "left" | "removed"))
    };
    let live = nodes.iter().filter(|node| !is_dead(&node.id));
    let before = live.clone().max_by_key(|node| node.permille)?;
    let after = live.max_by_key(|node| node.wanted_permille)?;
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
            pools: Vec::new(),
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
NAME  STATE  DC   RACK   WEIGHT  PARTITIONS  TARGET  LEADS  PARTNERS  OPS/S
n1    up     dc1  rack1       1           4       3      4         1    250
n4    up     dc1  rack1       1           0       3      -         -      -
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
    fn a_dead_node_is_never_the_busiest() {
        let mut workload = Workload::default();
        for (name, permille) in [("n1", 700), ("n4", 300)] {
            let mut node = NodeWorkload::default();
            node.name = name.into();
            node.id = name.into();
            node.permille = permille;
            node.wanted_permille = permille;
            workload.nodes.push(node);
        }
        for state in ["removed", "down"] {
            let mut layout = layout();
            layout.nodes[0].state = state.into();
            let line = busiest_node(&layout, &workload).unwrap();
            assert!(line.contains("now (n4)") && !line.contains("n1"), "{line}");
        }
    }

    #[test]
    fn the_estimate_follows_the_slowest_node() {
        let mut layout = layout();
        layout.moves[0].to = Some("n5".into());
        let shown = |n5| {
            let rate = |node: &str| Some(if node == "n5" { n5 } else { 100_000 });
            estimate_text(&RebalanceEstimate::new(&layout, rate).unwrap())
        };
        assert!(shown(100_000).starts_with("rebalancing takes about 20.0 s at 100kB/s to n4"));
        assert!(shown(10_000).starts_with("rebalancing takes about 100.0 s at 10kB/s to n5"));
        layout.moves.iter_mut().for_each(|it| it.to = None);
        assert!(RebalanceEstimate::new(&layout, |_| None).is_none());
    }

    #[test]
    fn remaining_time_is_extrapolated_from_progress() {
        let shown = progress(&layout(), 5, Duration::from_secs(10));
        assert_eq!(shown, "3 of 5 replicas to move, 3.0 MB, about 15.0 s left");
    }
}
