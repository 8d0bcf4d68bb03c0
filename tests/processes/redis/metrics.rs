//! Redis commands in the request metrics.

use super::harness::{Raw, Value, start};
use crate::harness::wait_for;
use crate::observability::requests::{counts, requests};

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_command_counts_once_whatever_its_keys_and_retries() {
    let mut cluster = start(2, &["--engine", "memory"]);
    let node = cluster.node("n1");
    let mut raw = Raw::connect(&node.redis);
    // The first write waits for the keyspace and for a leader, so it is likely to be retried.
    assert_eq!(raw.run("MSET a 1 b 2 c text"), Value::ok());
    let replies = raw.pipeline(&[
        "PING",
        "GET a",
        "INCR a",
        "INCR c",
        "MGET a b c",
        "HSET h f v",
        "DEL a b",
        "DBSIZE",
        "GET",
        "MULTI",
        "SET x 1",
        "SET y 2",
        "EXEC",
    ]);
    assert_eq!(replies.last().unwrap().items().len(), 2);
    let mut expected = counts(&[
        ("db0 delete ok", 1),
        ("db0 get invalid", 1),
        ("db0 get ok", 2),
        ("db0 increment invalid", 1),
        ("db0 increment ok", 1),
        ("db0 put ok", 1),
        ("db0 scan ok", 1),
        ("db0 update ok", 2),
    ]);
    assert_eq!(requests(node), expected);
    assert_eq!(requests(cluster.node("n2")), counts(&[]), "a leader does not count");
    for name in ["kvorum_connections", "kvorum_sessions"] {
        assert_eq!(node.metric_with(name, "redis"), Some(1.0), "{name}");
    }

    // Without a quorum, the node tries many times before it gives up.
    cluster.node_mut("n2").kill();
    let node = cluster.node("n1");
    wait_for("the quorum is lost", || {
        (node.metric("kvorum_partitions_without_quorum") > 0.0).then_some(())
    });
    raw.run("GET c").assert_error("TRYAGAIN");
    let counted = requests(node);
    let failures = ["db0 get rejected", "db0 get timed_out"];
    let failure = failures.into_iter().find(|it| counted.contains_key(*it)).unwrap_or(failures[0]);
    expected.insert(failure.to_owned(), 1);
    assert_eq!(counted, expected);
}
