use kvorum_monitor::Latencies;

use super::*;
use crate::report::Gathered;

/// Pairs of milliseconds and a count.
fn times(pairs: &[(u64, u64)]) -> Distribution {
    pairs.iter().map(|(ms, count)| (Duration::from_millis(*ms), *count)).collect()
}

fn series(keyspace: &str, operation: &str) -> Series {
    Series { keyspace: keyspace.to_owned(), operation: operation.to_owned() }
}

/// Three nodes on which every wait is short. Puts to `db0` through n1 take `put_ms`.
fn cluster(put_ms: u64) -> [LatencySample; 3] {
    let quick = || times(&[(1, 1000)]);
    let mut nodes = [["n2", "n3"], ["n1", "n3"], ["n1", "n2"]].map(|peers| LatencySample {
        duration_ms: 10_000,
        queue: quick(),
        sync: quick(),
        peers: peers.map(|peer| (peer.to_owned(), quick())).into(),
        longest_turn: Duration::from_millis(1),
        ..LatencySample::default()
    });
    nodes[0].requests.insert(series("db0", "put"), times(&[(put_ms, 1000)]));
    nodes[0].requests.insert(series("carts", "get"), quick());
    nodes
}

fn delay(sample: &mut LatencySample, peer: &str, ms: u64) {
    sample.peers.insert(peer.to_owned(), times(&[(ms, 100)]));
}

fn merged(nodes: &[LatencySample], selection: &Selection) -> Latencies {
    let report = |(number, sample): (u32, &LatencySample)| LatencyReport {
        node: format!("n{number}"),
        recent: Some(sample.clone()),
        history: vec![Some(sample.clone().narrowed(selection))],
    };
    let content = (1..).zip(nodes).map(report).collect();
    merge_latencies(Gathered { answered_by: "n1".into(), members: vec![], content }, selection, 1)
}

fn causes(nodes: &[LatencySample]) -> Vec<String> {
    let causes = merged(nodes, &Selection::default()).causes.into_iter();
    causes
        .map(|cause| {
            [Some(cause.kind), cause.node].into_iter().flatten().collect::<Vec<_>>().join(" ")
        })
        .collect()
}

#[test]
fn a_slow_disk_is_the_cause_although_its_node_is_a_slow_peer_too() {
    let mut nodes = cluster(200);
    nodes[2].sync = times(&[(90, 100)]);
    delay(&mut nodes[0], "n3", 95);
    assert_eq!(causes(&nodes), ["disk n3"]);
}

#[test]
fn a_slow_disk_that_no_request_waits_for_raises_no_alarm() {
    let mut nodes = cluster(2);
    nodes[2].sync = times(&[(90, 100)]);
    let latencies = merged(&nodes, &Selection::default());
    assert!(latencies.verdict.starts_with("no requests are slow") && latencies.causes.is_empty());
    assert!(latencies.history[0].waits.sync >= Some(Duration::from_millis(80)));
}

#[test]
fn the_slow_peer_is_the_common_end_of_the_slow_links() {
    let mut nodes = cluster(100);
    delay(&mut nodes[0], "n2", 90);
    assert_eq!(causes(&nodes), ["peer n2"]);
    delay(&mut nodes[0], "n3", 90);
    assert_eq!(causes(&nodes), ["peer n1"]);
}

#[test]
fn a_paused_node_blames_neither_its_disk_nor_its_peers() {
    let mut nodes = cluster(300);
    let sometimes = || times(&[(1, 90), (300, 10)]);
    nodes[0].queue = sometimes();
    nodes[0].sync = sometimes();
    nodes[0].peers.insert("n2".to_owned(), sometimes());
    assert_eq!(causes(&nodes), ["queue n1"]);
}

#[test]
fn a_long_script_explains_only_its_own_keyspace() {
    let mut nodes = cluster(300);
    let longest = Duration::from_millis(280);
    let holdup = Holdup { command: "EVAL".to_owned(), longest, total: longest };
    nodes[1].holdups.insert("db1".to_owned(), holdup.clone());
    assert_eq!(causes(&nodes), ["unknown"]);
    nodes[1].holdups.insert("db0".to_owned(), holdup);
    nodes[1].longest_turn = longest;
    assert_eq!(causes(&nodes), ["command n2"]);
    nodes[1].holdups.clear();
    assert_eq!(causes(&nodes), ["turn n2"]);
}

#[test]
fn an_import_comes_before_the_disk_that_it_loads_unless_it_is_a_trickle() {
    let mut nodes = cluster(100);
    nodes[0].background.insert("bulk".to_owned(), 20);
    assert_eq!(causes(&nodes), ["background"]);
    nodes[0].sync = times(&[(60, 100)]);
    assert_eq!(causes(&nodes), ["disk n1"]);
    nodes[0].background.insert("bulk".to_owned(), 900);
    assert_eq!(causes(&nodes), ["bulk", "disk n1"]);
}

#[test]
fn a_stall_of_one_request_in_thousands_is_charted_and_explained() {
    let mut nodes = cluster(1);
    nodes[0].requests.insert(series("db0", "put"), times(&[(1, 5000), (3000, 1)]));
    nodes[0].queue = times(&[(0, 5000), (3000, 1)]);
    let latencies = merged(&nodes, &Selection::default());
    assert_eq!(latencies.verdict, "put in db0 has stalled for 3.1 s");
    assert!(latencies.history[0].latency.unwrap().max >= Some(Duration::from_secs(3)));
    assert_eq!(causes(&nodes), ["queue n1"]);
}

#[test]
fn a_selection_restricts_the_verdict_and_the_history_but_not_the_list() {
    let selection = Selection { keyspace: Some("carts".to_owned()), operation: None };
    let latencies = merged(&cluster(300), &selection);
    assert!(latencies.causes.is_empty());
    assert!(latencies.history[0].latency.unwrap().p99 < Duration::from_millis(2));
    let listed: Vec<_> =
        latencies.requests.iter().map(|row| (row.keyspace.as_str(), row.per_second)).collect();
    assert_eq!(listed, [("db0", 100.0), ("carts", 100.0)]);
}

#[test]
fn what_nobody_has_measured_is_unknown() {
    let nothing = merged(&[], &Selection::default());
    assert!(nothing.verdict.contains("unknown") && nothing.history.is_empty());
    let idle = LatencySample { duration_ms: 1000, ..LatencySample::default() };
    let idle = merged(&[idle], &Selection::default());
    let waits = &idle.nodes[0].waits;
    assert_eq!((idle.total, waits.queue, waits.sync, waits.peer), (None, None, None, None));
}

#[test]
fn a_bounded_sample_keeps_the_slowest_series_and_every_request() {
    let mut sample = LatencySample::default();
    for number in 1..=100 {
        let latency = times(&[(number * number, 1)]);
        sample.requests.insert(series(&format!("k{number}"), "get"), latency.clone());
        sample.peers.insert(format!("n{number}"), latency);
    }
    let LatencySample { requests, peers, .. } = sample.bounded();
    assert_eq!((requests.len(), peers.len()), (MAX_SERIES + 1, MAX_NAMED));
    assert!(requests.contains_key(&series("k100", "get")) && peers.contains_key("n100"));
    assert_eq!(requests.values().map(count).sum::<u64>(), 100);
}
