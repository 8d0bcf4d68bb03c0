//! Big keys, the lengths of collections, and the metrics of queues.

use serde_json::{Value, json};

use super::{JOB_BYTES, connect, fill_stream, find, push_jobs};
use crate::harness::{Cluster, wait_for};
use crate::redis::harness::start;

fn big_key(cluster: &Cluster, name: &str) -> Option<Value> {
    find(&cluster.json("n1", &["bigkeys"])["keys"], "key", name)
}

fn wait_for_length(cluster: &Cluster, name: &str, length: i64) -> Value {
    wait_for(&format!("{name} is shown with {length} elements"), || {
        big_key(cluster, name).filter(|key| key["length"] == length)
    })
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn metrics_name_a_group_only_where_the_console_would() {
    let cluster = start(1, &["--engine", "memory", "--console", "data"]);
    fill_stream(&mut connect(&cluster, "n1", "web"), "events", "bil\"ling");
    let path = "/metrics?queue=db0/events";
    wait_for("the name", || cluster.node("n1").http(path).find(r#"group="bil\"ling"} 43"#));
    wait_for("the number", || {
        cluster.node("n1").http_with(path, "host: site.example").find(r##"group="#1"} 43"##)
    });
}

#[test]
fn a_backlog_is_named_with_its_length_until_it_is_gone() {
    let cluster = start(2, &["--engine", "memory", "--replication", "1"]);
    let mut producer = connect(&cluster, "n2", "web");
    fill_stream(&mut producer, "events", "bil\"ling");
    cluster.run("n1", &["put", "photo\u{1b}[2J", &"x".repeat(5000)]);
    wait_for_length(&cluster, "mail", push_jobs(&mut producer, "mail", 200));
    let got = cluster.kvctl("n1", &["-k", "db0", "get", "mail"]);
    assert!(String::from_utf8_lossy(&got.stderr).contains("has 200 elements"));

    let mail = wait_for_length(&cluster, "mail", push_jobs(&mut producer, "mail", 2200));
    assert_eq!(mail["value_type"], "list");
    assert!((2400..2500).contains(&(mail["bytes"].as_u64().unwrap() / JOB_BYTES as u64)), "{mail}");
    assert!(mail["elements_per_second"].as_f64().unwrap() > 0.0, "{mail}");
    for command in ["get mail", "scan --prefix mail", "why mail", "top"] {
        wait_for(&format!("{command} gives the length"), || {
            let words: Vec<_> = ["-k", "db0"].into_iter().chain(command.split(' ')).collect();
            let output = cluster.kvctl("n1", &words);
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).find(" 2400 ")
        });
    }
    wait_for("a string is shown", || cluster.run("n1", &["bigkeys"]).find(r"photo\u{1b}[2J"));
    assert!(!cluster.run("n1", &["bigkeys", "-k", "db0"]).contains("photo"));
    assert_eq!(cluster.kvctl("n1", &["bigkeys", "-k", "misspelt"]).status.code(), Some(4));

    let group =
        wait_for("the group is shown", || big_key(&cluster, "events")?["groups"].get(0).cloned());
    assert_eq!(json!([group["consumers"], group["pending"], group["lag"]]), json!([1, 7, 43]));
    for line in [
        r#"kvorum_queue_length{keyspace="db0",key="mail"} 2400"#,
        r#"kvorum_queue_length{keyspace="db0",key="a/b c"} 0"#,
        r##"kvorum_queue_lag{keyspace="db0",key="events",group="#1"} 43"##,
    ] {
        let path = "/metrics?queue=db0/mail&queue=db0%2Fa%2Fb+c&queue=db0/events";
        wait_for(line, || cluster.node("n1").http(path).find(line));
    }
    assert!(cluster.node("n1").http("/metrics?queue=mail").contains("must be KEYSPACE/KEY"));

    producer.run("RENAME mail dead");
    cluster.run("n1", &["keyspace", "truncate", "default", "--yes"]);
    wait_for("only the keys that exist are shown", || {
        let keys = cluster.json("n1", &["bigkeys"])["keys"].as_array()?.clone();
        if keys.iter().map(|key| &key["key"]).eq(["dead", "events"]) { Some(()) } else { None }
    });
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_big_key_that_nobody_writes_is_known_after_a_crash_with_any_placement() {
    for placement in ["key", "tag"] {
        let mut cluster = start(1, &["--replication", "1", "--redis-placement", placement]);
        push_jobs(&mut connect(&cluster, "n1", "web"), "mail", 100);
        wait_for("the name is saved", || {
            cluster.node("n1").data().join("big-keys.cache").metadata().ok()
        });
        cluster.node_mut("n1").kill();
        cluster.node_mut("n1").restart();
        wait_for_length(&cluster, "mail", 100);
        let line = r#"kvorum_queue_length{keyspace="db0",key="mail"} 100"#;
        wait_for(line, || cluster.node("n1").http("/metrics?queue=db0/mail").find(line));
    }
}
