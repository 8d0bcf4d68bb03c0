//! Watches deliver each change once and in order, or fail.

use std::time::Duration;

use kvorum_client::{LockOptions, RangeOptions, Watch, WatchError, WatchOptions};
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::transactions::{put, txn};
use super::{MIXED, NODES, PLACEMENTS, create, cursor, leader, start_watch};
use crate::backup::harness::{fill, key};
use crate::harness::{Cluster, Process, WAIT_TIMEOUT, binary, block_on, client, wait_for};
use crate::placement::{assert_refused, run};

fn next_line(kvctl: &Process) -> Value {
    serde_json::from_str(&kvctl.line("")).unwrap()
}

async fn next_key(watch: &mut Watch) -> Result<bytes::Bytes, WatchError> {
    Ok(timeout(WAIT_TIMEOUT, watch.next_event()).await.unwrap()?.key)
}

#[test]
fn kvctl_prints_puts_deletes_and_expiry_and_resumes_within_a_transaction() {
    let cluster = MIXED.get();
    for placement in PLACEMENTS {
        let keyspace = &format!("events-{placement}");
        create(&cluster, keyspace, placement);
        let watch = |keys: &str, from: &str, limit: usize| {
            let mut kvctl = binary("kvctl");
            kvctl.args(["-e", &cluster.node("n3").client, "-k", keyspace, "-o", "json"]);
            kvctl.args(["watch", keys, "--from", from, "--limit", &limit.to_string()]);
            let mut kvctl = Process::start("kvctl watch", kvctl);
            let events: Vec<Value> = (0..limit).map(|_| next_line(&kvctl)).collect();
            assert!(kvctl.wait().success());
            events
        };
        let start = cursor(&cluster, keyspace);
        let steps = [put("{a}/10", "b"), put("{a}/1", "a"), put("{a}other", "c")];
        txn(&cluster, keyspace, 0, &json!({"then": steps}));
        for command in ["del {a}/absent", "del {a}/1", "put {a}/2 d --ttl 200ms"] {
            run(&cluster, &format!("-k {keyspace} {command}"));
        }
        let changes = |events: &[Value]| -> Vec<Value> {
            events
                .iter()
                .map(|event| json!([event["type"], event["key"], event["value"]]))
                .collect()
        };
        let expected = [
            json!(["put", "{a}/1", "a"]),
            json!(["put", "{a}/10", "b"]),
            json!(["delete", "{a}/1", null]),
            json!(["put", "{a}/2", "d"]),
            json!(["expire", "{a}/2", null]),
        ];
        let events = watch("--prefix={a}/", &start, 5);
        assert_eq!(changes(&events), expected);
        assert_refused(&cluster, &format!("watch --from {start}"), "another keyspace");
        let after_first = events[0]["cursor"].as_str().unwrap();
        assert_eq!(changes(&watch("--prefix={a}/", after_first, 4)), expected[1..]);
        assert_eq!(changes(&watch("{a}/1", after_first, 1)), expected[2..3]);
    }
}

#[test]
fn kvctl_prints_a_cursor_without_an_event() {
    let cluster = MIXED.get();
    create(&cluster, "quiet", "single");
    let mut kvctl = binary("kvctl");
    kvctl.args(["-e", &cluster.node("n1").client, "-k", "quiet", "-o", "json"]);
    kvctl.args(["watch", "--cursors"]);
    let first = next_line(&Process::start("kvctl watch", kvctl));
    assert_eq!(first["type"], "cursor");
    run(&cluster, "-k quiet put later 1");
    let from = first["cursor"].as_str().unwrap();
    assert!(run(&cluster, &format!("-k quiet watch --from {from} --limit 1")).contains("later"));
}

#[test]
fn a_watch_continues_a_range_until_a_truncation() {
    let cluster = MIXED.get();
    for placement in PLACEMENTS {
        let keyspace = format!("listed-{placement}");
        create(&cluster, &keyspace, placement);
        block_on(async {
            let client = client(&cluster, &NODES).in_keyspace(keyspace.as_str());
            client.put("{a}listed", "v").await.unwrap();
            let mut range = client.range(RangeOptions::new().prefix("{a}"));
            let page = range.next_page().await.unwrap().unwrap();
            assert_eq!(page.rows.len(), 1);
            client.put("{a}between", "v").await.unwrap();
            let options = WatchOptions::new().prefix("{a}").from(page.snapshot.unwrap());
            let mut watch = client.watch(options).await.unwrap();
            assert_eq!(next_key(&mut watch).await.unwrap(), "{a}between");

            let mut feed = client.watch(WatchOptions::new()).await.unwrap();
            for key in ["{b}", "{c}", "{a}later"] {
                client.put(key, "v").await.unwrap();
                assert_eq!(next_key(&mut feed).await.unwrap(), key);
            }
            assert_eq!(next_key(&mut watch).await.unwrap(), "{a}later");
            client.truncate_keyspaces([keyspace.as_str()]).await.unwrap();
            let end = next_key(&mut watch).await;
            assert!(matches!(end, Err(WatchError::Expired { .. })), "{end:?}");
        });
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_watch_survives_the_death_of_the_leader_that_it_is_connected_to() {
    let mut cluster = Cluster::start(3, &["--partitions", "8"]);
    create(&cluster, "bank", "single");
    run(&cluster, "-k bank put count 0");
    let leader = leader(&cluster);
    let watches = NODES.map(|node| start_watch(&cluster, node, "bank"));
    let survivor = NODES.into_iter().find(|node| *node != leader).unwrap();
    for count in 1..=4 {
        cluster.run(survivor, &["-k", "bank", "incr", "count", "--timeout", "60s"]);
        if count == 2 {
            cluster.node_mut(&leader).kill();
        }
        for watch in &watches {
            assert_eq!(next_line(watch)["value"], count.to_string());
        }
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_stuck_watcher_holds_up_nobody_and_misses_nothing() {
    const KEYS: usize = 800;
    let cluster = MIXED.get();
    create(&cluster, "stuck", "single");
    let [stuck, other] = [(); 2].map(|()| start_watch(&cluster, "n1", "stuck"));
    run(&cluster, "-k stuck put first v");
    assert_eq!(next_line(&stuck)["key"], next_line(&other)["key"]);
    stuck.signal(Signal::STOP);
    fill(&cluster, "stuck", 0..KEYS, 10_000, 0);
    let keys = |watch: &Process| -> Vec<Value> {
        (0..KEYS).map(|_| next_line(watch)["key"].take()).collect()
    };
    let mut seen = keys(&other);
    stuck.signal(Signal::CONT);
    assert_eq!(keys(&stuck), seen);
    seen.sort_by_key(Value::to_string);
    assert_eq!(seen, (0..KEYS).map(key).collect::<Vec<_>>());
}

#[test]
fn a_waiter_watches_the_lock() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--replication", "1"]);
    create(&cluster, "locks", "tag");
    let node = cluster.node("n1");
    block_on(async {
        let client = client(&cluster, &["n1"]).in_keyspace("locks");
        let options = LockOptions::new().ttl(Duration::from_secs(3600));
        let lock = client.lock("job", &options).await.unwrap().unwrap();
        let mut kvctl = binary("kvctl");
        kvctl.args([
            "-e",
            &node.client,
            "-k",
            "locks",
            "--timeout",
            "30s",
            "lock",
            "job",
            "--",
            "true",
        ]);
        let mut waiter = Process::start("kvctl lock", kvctl);
        wait_for("the waiter watches", || (node.metric("kvorum_watches") > 0.0).then_some(()));
        lock.release().await.unwrap();
        assert!(waiter.wait().success());
    });
}
