//! Requests pay only for what they touch.

use std::collections::BTreeSet;

use kvorum_client::ScanOptions;

use super::{Text, connect, noise, start};
use crate::harness::{SharedCluster, block_on, client, wait_for};
use crate::redis::harness::{Value, words};

/// Each test has a database of its own. memcached uses `db0`.
static ALONE: SharedCluster = SharedCluster::new(|| start(1, &["--memcached-keyspace", "db0"]));

/// Repeats a request until one of them has made the node write little. Others may coincide with a
/// flush, or with the requests of another test.
fn wait_until_cheap(process: u32, what: &str, mut request: impl FnMut()) {
    let written = || {
        let counters = std::fs::read_to_string(format!("/proc/{process}/io")).unwrap();
        let bytes = counters.lines().find_map(|line| line.strip_prefix("wchar: "));
        bytes.unwrap().parse::<u64>().unwrap()
    };
    wait_for(&format!("{what} writes less than 20 kB"), || {
        let before = written();
        request();
        (written() - before < 20_000).then_some(())
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_new_ttl_or_an_append_does_not_write_a_long_value_again() {
    let cluster = ALONE.get();
    let node = cluster.node("n1");
    let process = node.process.as_ref().unwrap().id();
    let mut value = noise(300_000, 0);
    let mut text = Text::connect(node.memcached());
    let mut redis = connect(node, 0);
    for key in ["expire", "getex", "touch", "append"] {
        assert_eq!(text.run(&format!("set {key} 7 0 {}|{value}", value.len())), "STORED");
    }
    let cas = text.run("mg touch c");
    wait_until_cheap(process, "EXPIRE", || assert_eq!(redis.run("EXPIRE expire 900").integer(), 1));
    wait_until_cheap(process, "GETEX", || {
        assert!(redis.run("GETEX getex EX 900") == Value::bulk(&value));
    });
    wait_until_cheap(process, "touch", || assert_eq!(text.run("touch touch 900"), "TOUCHED"));
    assert_eq!(text.run("mg touch c"), cas);
    for key in ["expire", "getex", "touch"] {
        assert!(text.run(&format!("mg {key} v f")) == format!("VA 300000 f7|{value}"), "{key}");
        assert!(redis.call(&["GET", key]) == Value::bulk(&value), "{key}");
        assert!(redis.call(&["TTL", key]).integer() > 0, "{key}");
    }

    let mut append = |tail: &str| {
        assert_eq!(text.run(&format!("append append 0 0 {}|{tail}", tail.len())), "STORED");
        value += tail;
    };
    append("first");
    append(&noise(30_000, 1));
    wait_until_cheap(process, "append", || append("more"));
    assert!(text.run("mg append v f") == format!("VA {} f7|{value}", value.len()));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_scan_of_one_tag_reads_one_partition() {
    let cluster = ALONE.get();
    cluster.run("n1", &words("keyspace create db1 --mode strong --placement tag"));
    let mut redis = connect(cluster.node("n1"), 1);
    for tag in ["{ada}", "{bob}", "{cy}"] {
        redis.run(&format!("MSET {tag}1 x {tag}2 x"));
        let keys = Value::bulks(&[format!("{tag}1"), format!("{tag}2")]);
        assert_eq!(redis.run(&format!("KEYS {tag}*")), keys);
        let page = redis.run(&format!("SCAN 0 MATCH {tag}* COUNT 1"));
        assert_eq!(page.items(), [Value::bulk("0"), keys]);
        block_on(async {
            let client = client(&cluster, &["n1"]).in_keyspace("db1");
            let page = client.scan(ScanOptions::new().prefix(tag)).next_page().await;
            let page = page.unwrap().unwrap();
            assert_eq!((page.rows.len(), page.next), (2, None));
        });
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn random_keys_come_from_all_over_the_database() {
    let cluster = ALONE.get();
    let mut redis = connect(cluster.node("n1"), 2);
    // One page of a scan holds only the first half of these.
    let value = "v".repeat(2000);
    let pairs = String::from_iter((100..400).map(|number| format!(" user:{number} {value}")));
    assert_eq!(redis.run(&format!("MSET{pairs}")), Value::ok());
    for command in ["RANDOMKEY", "EVAL return(redis.call('RANDOMKEY')) 0"] {
        let mut hundreds = BTreeSet::new();
        wait_for("each hundred has been chosen", || {
            hundreds.extend((0..10).map(|_| redis.run(command).text()[..6].to_owned()));
            (hundreds.len() == 3).then_some(())
        });
    }
}
