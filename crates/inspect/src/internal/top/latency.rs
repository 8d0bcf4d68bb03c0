//! The parts of `top` on latency: the nodes' verdict, and the tables of requests and of waits.

use std::time::Duration;

use kvorum_cli::internal::{Align, Cell, Table};
use kvorum_client::{Latencies, NodeWaits, RequestLatency};

use super::tables::name;
use crate::internal::figures::{ABSENT, escaped, latency, rate};

/// Says why requests are slow, in at most `limit` lines. There are none if no requests are.
pub(super) fn verdict(latencies: &Latencies, limit: usize) -> Vec<String> {
    if latencies.causes.is_empty() {
        return Vec::new();
    }
    let causes = latencies.causes.iter().map(|cause| format!("  {}", cause.message));
    [format!("slow: {}", latencies.verdict)].into_iter().chain(causes).take(limit).collect()
}

pub(super) fn requests(requests: &[RequestLatency], rows: usize, width: usize) -> Table {
    let mut table = Table::new([
        ("LATENCY OF", Align::Left),
        ("OPERATION", Align::Left),
        ("REQ/S", Align::Right),
        ("P50", Align::Right),
        ("P99", Align::Right),
        ("MAX", Align::Right),
    ]);
    for request in requests.iter().take(rows) {
        table.row([
            name(&request.keyspace, width),
            Cell::from(escaped(&request.operation)),
            Cell::from(rate(request.per_second)),
            Cell::from(latency(request.latency.p50)),
            Cell::from(latency(request.latency.p99)),
            Cell::from(time(request.latency.max)),
        ]);
    }
    table.fit(width, &["P50", "REQ/S", "MAX", "OPERATION"]);
    table
}

/// One row for each member. One that has not reported, such as an older one, has no figures.
pub(super) fn waits(latencies: &Latencies, rows: usize, width: usize) -> Table {
    let mut table = Table::new([
        ("WAITS ON", Align::Left),
        ("QUEUE", Align::Right),
        ("SYNC", Align::Right),
        ("SLOWEST PEER", Align::Right),
        ("TURN", Align::Right),
        ("HELD UP", Align::Right),
        ("BACKGROUND", Align::Left),
    ]);
    let unknown = NodeWaits::default();
    for member in latencies.members.iter().take(rows) {
        let node = latencies.nodes.iter().find(|node| node.node == member.name);
        let NodeWaits { waits, slowest_peer, .. } = node.unwrap_or(&unknown);
        let peer = match slowest_peer {
            Some(peer) => format!("{} {}", escaped(peer), time(waits.peer)),
            None => ABSENT.to_owned(),
        };
        let running: Vec<String> = waits.background.keys().map(escaped).collect();
        let background = match node {
            None => ABSENT.to_owned(),
            Some(_) if running.is_empty() => "none".to_owned(),
            Some(_) => running.join(", "),
        };
        table.row([
            name(&member.name, width),
            Cell::from(time(waits.queue)),
            Cell::from(time(waits.sync)),
            Cell::from(peer),
            Cell::from(time(waits.longest_turn)),
            Cell::from(time(waits.held_up)),
            Cell::from(background),
        ]);
    }
    table.fit(width, &["HELD UP", "BACKGROUND", "TURN", "QUEUE", "SLOWEST PEER"]);
    table
}

fn time(duration: Option<Duration>) -> String {
    duration.map_or_else(|| ABSENT.to_owned(), latency)
}
