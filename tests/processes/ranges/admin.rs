//! Creating and operating keyspaces with ranges.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{
    Cluster, MEMCACHED, Node, SharedCluster, WAIT_TIMEOUT, assert_success, binary, finish, kvctl,
    wait_for,
};
use crate::placement::{assert_refused, json, run};
use crate::redis::harness::{Raw, Value as Reply, require_tool, start};

const RANGE: &str = "--mode strong --placement range";

static CLUSTER: SharedCluster = SharedCluster::new(|| {
    let flags = ["--partitions", "8", "--redis-placement", "range", "--console", "data"];
    start(3, &[&flags[..], &MEMCACHED].concat())
});

pub(super) fn ranges(cluster: &Cluster, keyspace: &str) -> Vec<Value> {
    json(cluster, &format!("keyspace ranges {keyspace}"))["ranges"].as_array().unwrap().clone()
}

pub(super) fn column(ranges: &[Value], field: &str) -> Value {
    ranges.iter().map(|range| range[field].clone()).collect()
}

pub(super) fn distinct(ranges: &[Value], field: &str) -> usize {
    ranges.iter().map(|range| range[field].to_string()).collect::<BTreeSet<_>>().len()
}

fn import(cluster: &Cluster, keyspace: &str, keys: &[String], value: &str) {
    let lines: String = keys.iter().map(|key| format!("{key}\t{value}\n")).collect();
    let import = ["-k", keyspace, "import", "-"];
    assert_success(&kvctl(&cluster.node("n1").client, &import, lines.as_bytes()), import);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn ranges_get_different_leaders_and_survive_a_restart() {
    let mut cluster = Cluster::start(3, &["--partitions", "8"]);
    let create = format!("keyspace create bank {RANGE} --split-at q --split-at h --split-at q");
    let created = json(&cluster, &create);
    assert_eq!(created["placement"], "range");
    assert_eq!(json(&cluster, &create), created, "the creation can be repeated");
    assert_refused(&cluster, &format!("keyspace create bank {RANGE} --split-at h"), "exists");

    let keys = ["ada", "h", "ian", "q", "ray", "zoe"].map(String::from);
    import(&cluster, "bank", &keys, &"v".repeat(2000));
    let listed = wait_for("all ranges are measured", || {
        let listed = ranges(&cluster, "bank");
        let is_known =
            |range: &Value| range["bytes"].as_u64() > Some(0) && range["keys"].is_number();
        Some(listed).filter(|listed| listed.iter().all(is_known))
    });
    assert_eq!(column(&listed, "from"), json!(["", "h", "q"]));
    assert_eq!(column(&listed, "to"), json!(["h", "q", null]));
    assert_eq!(column(&listed, "keys"), json!([1, 2, 3]));
    assert_eq!(distinct(&listed, "leader"), 3, "{listed:?}");
    assert_eq!(run(&cluster, "keyspace ranges bank").lines().count(), 4);
    for (key, range) in ["ada", "h", "zoe"].iter().zip(&listed) {
        let place = json(&cluster, &format!("ring -k bank {key}"));
        assert_eq!(place["partition"], range["partition"], "{key}");
        let why = json(&cluster, &format!("why -k bank {key}"));
        assert_eq!(why["partition"], range["partition"], "{key}");
    }

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::launch);
    cluster.nodes.iter_mut().for_each(Node::wait_until_ready);
    cluster.wait_until_up(3);
    assert_eq!(json(&cluster, "keyspace show bank")["ranges"], created["ranges"]);
    assert_eq!(run(&cluster, "get -k bank zoe").trim().len(), 2000);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn mistakes_get_clear_errors() {
    let cluster = CLUSTER.get();
    let create = |flags: &str| format!("keyspace create wrong {flags}");
    assert_refused(&cluster, &create("--mode strong --split-at m"), "needs placement `range`");
    assert_refused(&cluster, &create("--placement range"), "--mode strong");
    assert_refused(&cluster, &create(&format!("{RANGE} --split-at=")), "1 to 1,024 bytes");
    let long = format!("{RANGE} --split-at {}", "k".repeat(5000));
    assert_refused(&cluster, &create(&long), "1 to 1,024 bytes");
    let many: String = (0..1024).map(|number| format!(" --split-at {number}")).collect();
    assert_refused(&cluster, &create(&format!("{RANGE}{many}")), "up to 1,023 keys");
    assert_eq!(cluster.kvctl("n1", &["keyspace", "ranges", "wrong"]).status.code(), Some(1));
    assert_refused(&cluster, "keyspace ranges default", "has placement `key`");

    run(&cluster, &format!("keyspace create fixed {RANGE}"));
    assert_refused(
        &cluster,
        "keyspace convert fixed --placement tag --yes",
        "only be converted to `single`",
    );
    assert_refused(&cluster, "keyspace convert default --placement range --yes", "strong keyspace");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn ranges_beyond_the_partitions_share_journals_and_the_console_lists_them_in_order() {
    let cluster = CLUSTER.get();
    let splits: String = (11..30).map(|number| format!(" --split-at k{number}")).collect();
    run(&cluster, &format!("keyspace create many {RANGE}{splits}"));
    let listed = ranges(&cluster, "many");
    assert_eq!((listed.len(), distinct(&listed, "partition")), (20, 8));

    let keys: Vec<_> = (100..350).map(|number| format!("k{number}")).collect();
    import(&cluster, "many", &keys, "v");
    let counts = ranges(&cluster, "many").into_iter().map(|range| range["keys"].as_u64().unwrap());
    assert_eq!(counts.collect::<Vec<_>>(), [[10; 19].as_slice(), &[60]].concat());
    require_tool("curl");
    let mut seen = Vec::new();
    let mut cursor = String::new();
    loop {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail-with-body", "--noproxy", "*"]);
        curl.arg(format!("http://{}/api/keys?keyspace=many{cursor}", cluster.node("n2").http));
        let output = finish(curl);
        assert_success(&output, String::from_utf8_lossy(&output.stdout));
        let page: Value = serde_json::from_slice(&output.stdout).unwrap();
        for row in page["keys"].as_array().unwrap() {
            seen.push(row["key"]["text"].as_str().unwrap().to_owned());
        }
        let Some(next) = page["cursor"].as_str() else { break };
        cursor = format!("&cursor={next}");
    }
    assert_eq!(seen, keys);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_new_database_has_one_range_and_one_made_by_hand_keeps_its_own() {
    let cluster = CLUSTER.get();
    let mut redis = Raw::connect(&cluster.node("n2").redis);
    assert_eq!(redis.pipeline(&["SELECT 1", "SET k v"]), [Reply::ok(), Reply::ok()]);
    assert_eq!(column(&ranges(&cluster, "db1"), "keys"), json!([1]));

    run(&cluster, &format!("keyspace create db2 {RANGE} --split-at m"));
    assert_eq!(redis.pipeline(&["SELECT 2", "MSET a 1 y 2 z 3"]), [Reply::ok(), Reply::ok()]);
    wait_for("the writes are applied", || {
        Some(column(&ranges(&cluster, "db2"), "keys")).filter(|keys| *keys == json!([1, 2]))
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn memcached_uses_a_keyspace_with_ranges() {
    let cluster = CLUSTER.get();
    run(&cluster, &format!("keyspace create memcached {RANGE} --split-at m --max-value 4MiB"));
    let mut stream = TcpStream::connect(cluster.node("n3").memcached()).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let large = "x".repeat(100_000);
    let sets = format!("set a 0 0 1|1|set z 0 0 100000|{large}|set b 0 0 1|3");
    let request = format!("{sets}|incr a 1|get a z b|mn|").replace('|', "\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let replies = BufReader::new(stream).lines().map(Result::unwrap);
    let replies: Vec<_> = replies.take_while(|line| line != "MN").collect();
    assert_eq!(
        replies.join("|").replace(&large, "LARGE"),
        "STORED|STORED|STORED|2|VALUE a 0 1|2|VALUE z 0 100000|LARGE|VALUE b 0 1|3|END"
    );
    assert_eq!(column(&ranges(&cluster, "memcached"), "keys"), json!([2, 1]));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_size_limit_covers_all_ranges_together() {
    let cluster = CLUSTER.get();
    let limit = "--max-size 100000 --eviction lru --split-at k2 --split-at k3";
    run(&cluster, &format!("keyspace create cache {RANGE} {limit}"));
    // Each range alone stays below the limit.
    let keys: Vec<_> =
        (1..=3).flat_map(|range| (0..70).map(move |key| format!("k{range}/{key}"))).collect();
    import(&cluster, "cache", &keys, &"v".repeat(1000));
    let kept = wait_for("the keyspace is within its limit", || {
        let counts = ranges(&cluster, "cache").into_iter().map(|range| range["keys"].as_u64());
        counts.sum::<Option<u64>>().filter(|kept| *kept <= 100)
    });
    assert!(kept >= 50, "only {kept} keys are left");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn kvbench_verifies_and_measures_across_ranges() {
    let cluster = CLUSTER.get();
    let kvbench = |command: String| {
        let mut kvbench = binary("kvbench");
        kvbench.args(command.split(' '));
        kvbench.args(["-e", &cluster.node("n1").client, "--clients", "4"]);
        let output = finish(kvbench);
        assert_success(&output, (command, String::from_utf8_lossy(&output.stdout)));
    };
    for mode in ["transfer", "append"] {
        run(&cluster, &format!("keyspace create {mode} {RANGE} --split-at g --split-at p"));
        // On a busy machine, one second may be too short to reach all keys.
        wait_for("kvbench has written to every range", || {
            kvbench(format!("verify -k {mode} --mode {mode} --duration 1s"));
            let listed = ranges(&cluster, mode);
            listed.iter().all(|range| range["keys"].as_u64() > Some(0)).then_some(())
        });
    }
    // The boundary parts the two keys of some transactions.
    run(&cluster, &format!("keyspace create measured {RANGE} --split-at user000000000005"));
    for workload in ["txn --load", "e", "newest", "watch --watchers 2"] {
        let size = "--records 10 --value-size 100 --ops 40 --warm-up 0s";
        let path = cluster.path("report.json");
        let report = format!("--report {}", path.display());
        kvbench(format!("run -k measured --workload {workload} {size} {report}"));
        let report: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        assert!(report["ops"].as_u64() >= Some(40) && report["errors"] == 0, "{report}");
    }
}
