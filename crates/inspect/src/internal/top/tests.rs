//! Tests of the layout and the notices. `tests/processes` covers the terminal.

use console::measure_text_width;
use kvorum_client::{
    HotKeys, KeyspaceStats, Latencies, Latency, LatencyCause, MemberStats, NodeActivity,
    NodeGauges, NodeWaits, RequestLatency, Traffic,
};

use super::*;
use crate::internal::hot_keys::tests::hot_key;

fn traffic() -> Traffic {
    let mut latency = Latency::default();
    latency.p50 = Duration::from_micros(400);
    latency.p99 = Duration::from_micros(2100);
    let mut traffic = Traffic::default();
    traffic.reads = 12_300.0;
    traffic.writes = 800.0;
    traffic.errors = 0.4;
    traffic.bytes_in = 1e5;
    traffic.bytes_out = 2e6;
    traffic.latency = Some(latency);
    traffic
}

fn node(name: &str, state: &str, answer: &str) -> MemberStats {
    let mut node = MemberStats::default();
    node.member.name = name.into();
    node.member.state = state.into();
    node.member.answer = answer.into();
    if node.member.has_answered() {
        let gauges = node.gauges.insert(NodeGauges::default());
        gauges.memory_bytes = Some(52_000_000);
        gauges.store_bytes = 1_200_000;
        gauges.disk_used_bytes = Some(31);
        gauges.disk_bytes = Some(100);
        gauges.connections = 4;
        gauges.hints = 120;
        gauges.leads = Some(86);
        node.activity.insert(NodeActivity::default()).cpu_cores = Some(1.35);
        node.traffic = Some(traffic());
    }
    node
}

fn keyspace(name: &str, reads: f64) -> KeyspaceStats {
    let mut keyspace = KeyspaceStats::default();
    keyspace.name = name.into();
    keyspace.reads = reads;
    keyspace
}

fn snapshot() -> Snapshot {
    let mut snapshot = Snapshot::default();
    let stats = &mut snapshot.stats;
    stats.answered_by = "n1".into();
    stats.at_ms = 45_296_000;
    stats.members = vec![
        node("n1", "up", "answered"),
        node("n2", "up", "older_version"),
        node("n3", "down", "no_answer"),
    ];
    stats.total = Some(traffic());
    stats.keyspaces = vec![keyspace("archive", 0.0), keyspace("carts", 12_300.0)];
    snapshot.hot_keys.insert(HotKeys::default()).keys = vec![hot_key(Some(b"cart:1"))];
    snapshot.latency = Some(Latencies::default());
    snapshot
}

fn plain(snapshot: &Snapshot, width: usize, height: usize) -> Vec<String> {
    frame::lines(snapshot, None, Window { width, height, in_colour: false })
}

#[test]
fn nodes_without_figures_are_named_and_show_dashes() {
    let expected = "\
health unknown: see kvctl health
no response from n3; older version on n2; totals cover 1 of 3 nodes
12.3k reads/s, 800 writes/s, 0.4 errors/s, p99 2.10 ms, p50 0.40 ms, in 100.0 kB/s, out 2.0 MB/s
as seen by n1 at 12:34:56 UTC

NODE  STATE  READS/S  WRITES/S  ERRORS/S      P99   CPU   MEMORY    DATA  DISK  CONNS  HINTS  LEADS
n1    up       12.3k       800       0.4  2.10 ms  135%  52.0 MB  1.2 MB   31%      4    120     86
n2    up           -         -         -        -     -        -       -     -      -      -      -
n3    down         -         -         -        -     -        -       -     -      -      -      -

KEYSPACE  READS/S  WRITES/S  ERRORS/S  DATA
carts       12.3k         0         0     -
archive         0         0         0     -

ACCESS  RATE/S  +/-  SHARE   BYTES/S  REPLICAS  KEYSPACE  HOT KEY
read      1200   48   5.2%  150.0 kB  n2,n1     carts     cart:1";
    assert_eq!(plain(&snapshot(), usize::MAX, usize::MAX).join("\n"), expected);
}

#[test]
fn a_small_window_drops_columns_and_rows_but_keeps_the_failed_nodes() {
    let mut snapshot = snapshot();
    snapshot.stats.members.insert(0, node("n0", "up", "answered"));
    let expected = "\
health unknown: see kvctl health
no response from n3; older version on n2;...
12.3k reads/s, 800 writes/s, 0.4 errors/s

NODE  STATE  READS/S  WRITES/S  ERRORS/S
n2    up           -         -         -
n3    down         -         -         -
and 2 more";
    assert_eq!(plain(&snapshot, 44, 8).join("\n"), expected);
}

#[test]
fn many_keyspaces_leave_room_for_hot_keys() {
    let mut snapshot = snapshot();
    snapshot.stats.keyspaces.extend((0..50).map(|number| keyspace(&format!("k{number}"), 1.0)));
    let lines = plain(&snapshot, 80, 24);
    assert_eq!(lines.len(), 24);
    assert_eq!(lines[20], "and 43 more");
    assert!(lines[23].ends_with("cart:1"), "{lines:#?}");
}

#[test]
fn every_window_is_respected_and_names_stay_text() {
    let hostile = "日本語\u{1b}[2J\r\n\u{9b}".repeat(4);
    let mut snapshot = snapshot();
    snapshot.stats.answered_by.clone_from(&hostile);
    snapshot.stats.members.push(node(&hostile, &hostile, "no_answer"));
    snapshot.stats.keyspaces.push(keyspace(&hostile, 1e9));
    let mut key = hot_key(Some(hostile.as_bytes()));
    key.replicas.push(hostile.clone());
    snapshot.hot_keys.as_mut().unwrap().keys.extend(vec![key; 3]);
    for width in [1, 2, 3, 4, 5, 9, 20, 41, 80, 300] {
        for height in 1..=26 {
            for in_colour in [false, true] {
                let window = Window { width, height, in_colour };
                let lines = frame::lines(&snapshot, Some(&hostile), window);
                assert!((1..=height).contains(&lines.len()), "{window:?}: {lines:#?}");
                for line in lines {
                    assert!(measure_text_width(&line) <= width, "{window:?}: {line:?}");
                    let is_text = !line.contains("\u{1b}[2J")
                        && line.chars().all(|c| !c.is_control() || (in_colour && c == '\u{1b}'));
                    assert!(is_text, "{window:?}: {line:?}");
                }
            }
        }
    }
}

#[test]
fn old_figures_and_a_switch_of_nodes_are_announced() {
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let mut freshness = Freshness::new("n1", Duration::from_secs(2), start);
    assert_eq!(freshness.notice(at(4)), None);
    assert_eq!(freshness.notice(at(6)).unwrap(), "figures are 6 s old; waiting for n1");
    freshness.failed("refused".into());
    let failed = "figures are 7 s old; no node responds, retrying: refused";
    assert_eq!(freshness.notice(at(7)).unwrap(), failed);
    freshness.responded("n2", at(8));
    let switched = "n1 stopped responding; now watching through n2";
    assert_eq!(freshness.notice(at(9)).unwrap(), switched);
    freshness.responded("n2", at(40));
    assert_eq!(freshness.notice(at(41)), None);
}

#[test]
fn slow_requests_come_with_their_cause_and_an_older_node_has_no_waits() {
    let mut snapshot = snapshot();
    let latency = snapshot.latency.insert(Latencies::default());
    latency.members = snapshot.stats.members.iter().map(|node| node.member.clone()).collect();
    latency.verdict = "put in carts has a p99 of 90 ms".into();
    latency.causes.push_mut(LatencyCause::default()).message = "a slow disk: n1".into();
    let request = latency.requests.push_mut(RequestLatency::default());
    request.keyspace = "carts".into();
    request.operation = "put".into();
    request.latency.p99 = Duration::from_millis(90);
    let node = latency.nodes.push_mut(NodeWaits::default());
    node.node = "n1".into();
    node.waits.sync = Some(Duration::from_millis(80));
    node.waits.background.insert("repair".into(), 12.0);

    let lines = plain(&snapshot, 120, 60);
    let words = |line: &String| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let shown: Vec<String> = lines.iter().map(words).collect();
    for expected in [
        "slow: put in carts has a p99 of 90 ms",
        "a slow disk: n1",
        "carts put 0 0.00 ms 90.0 ms -",
        "n1 - 80.0 ms - - - repair",
        "n2 - - - - - -",
    ] {
        assert!(shown.iter().any(|line| line == expected), "{expected}: {lines:#?}");
    }
    assert!((0..40).all(|height| plain(&snapshot, 60, height).len() <= height));
}
