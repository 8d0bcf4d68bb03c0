//! What pipelines, hot keys and counts cost in a database with ranges, in commits and waits.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::thread;

use super::redis::{call, connect, open};
use crate::harness::{Cluster, MEMCACHED, WAIT_TIMEOUT, wait_for};
use crate::redis::harness::{Raw, Value, start};

const ENTRIES: &str = "kvorum_journal_entries_total";
const WAITS: &str = "kvorum_lock_waits_total";
const RESTARTS: &str = "kvorum_cross_journal_restarts_total";

/// A cluster whose `db0` has three ranges, each with a leader that serves.
fn start_with_ranges(flags: &[&str]) -> (Cluster, [Raw; 3]) {
    let cluster = start(3, &[&["--partitions", "8", "--shards", "1"], flags].concat());
    let mut clients = open(&cluster, 0);
    for key in ["ada", "ian", "zoe"] {
        assert_eq!(call(&mut clients[0], &["SET", key, "0"]), Value::ok());
    }
    (cluster, clients)
}

fn total(cluster: &Cluster, metric: &str) -> usize {
    cluster.nodes.iter().map(|node| node.metric(metric) as usize).sum()
}

/// Each key is in another range than the one before it.
fn interleaved_keys(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{}{number}", ["a", "i", "z"][number % 3])).collect()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_pipeline_across_ranges_shares_its_commits() {
    const KEYS: usize = 900;
    let (cluster, [mut client, ..]) =
        start_with_ranges(&[&MEMCACHED[..], &["--memcached-keyspace", "db0"]].concat());
    let keys = interleaved_keys(KEYS);
    let before = total(&cluster, ENTRIES);

    let writes: Vec<_> = keys.iter().map(|key| format!("SET {key} {key}")).collect();
    assert_eq!(client.pipeline(&writes), vec![Value::ok(); KEYS]);
    assert_eq!(call(&mut client, &["DBSIZE"]), Value::Integer(KEYS as i64 + 3));
    let reads: Vec<_> = keys.iter().map(|key| format!("GET {key}")).collect();
    assert_eq!(client.pipeline(&reads), Vec::from_iter(keys.iter().map(Value::bulk)));

    let mut memcached = TcpStream::connect(cluster.nodes[1].memcached()).unwrap();
    memcached.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut request = String::new();
    let mut expected = vec!["STORED".to_owned(); KEYS];
    for key in &keys {
        request += &format!("append {key} 0 0 1\r\n!\r\n");
        expected.extend([format!("VALUE {key} 0 {}", key.len() + 1), format!("{key}!")]);
    }
    request += &format!("get {}\r\n", keys.join(" "));
    memcached.write_all(request.as_bytes()).unwrap();
    let replies = BufReader::new(memcached).lines().map(Result::unwrap);
    assert_eq!(Vec::from_iter(replies.take_while(|line| line != "END")), expected);

    let entries = total(&cluster, ENTRIES) - before;
    assert!(entries < KEYS / 4, "{} writes have taken {entries} commits", 2 * KEYS);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn no_client_sees_the_commands_of_a_pipeline_out_of_order() {
    let (_cluster, [mut writer, mut reader, _]) = start_with_ranges(&[]);
    let keys = interleaved_keys(30);
    let writes: Vec<_> = keys.iter().map(|key| format!("INCR {key}")).collect();
    let reads: Vec<_> = keys.iter().rev().map(|key| format!("GET {key}")).collect();
    thread::scope(|scope| {
        let writing = scope.spawn(|| {
            for round in 1..=40 {
                assert_eq!(writer.pipeline(&writes), vec![Value::Integer(round); keys.len()]);
            }
        });
        while !writing.is_finished() {
            let number = |value: &Value| {
                if value.is_null() { 0 } else { value.text().parse::<u32>().unwrap() }
            };
            // A key that is read later was written earlier, so it cannot be behind.
            let counters: Vec<_> = reader.pipeline(&reads).iter().map(number).collect();
            assert!(counters.is_sorted(), "{counters:?}");
        }
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn transactions_on_one_hot_key_neither_wait_nor_restart() {
    const CLIENTS: usize = 32;
    const ROUNDS: usize = 20;
    let (cluster, [mut first, ..]) = start_with_ranges(&[]);
    let register = |client: &mut Raw, name: usize| {
        for round in 0..ROUNDS {
            let user = format!("user:{name}:{round}");
            let [store, index] = [format!("HSET {user} seen 1"), format!("ZADD all 1 {user}")];
            let replies = client.pipeline(&["MULTI", &store, &index, "EXEC"]);
            assert_eq!(replies[3].items(), [1, 1].map(Value::Integer));
        }
    };
    // The node learns that the index is hot.
    register(&mut first, CLIENTS);
    thread::scope(|scope| {
        for name in 0..CLIENTS {
            let mut client = connect(&cluster, 0, 0);
            scope.spawn(move || register(&mut client, name));
        }
    });
    assert_eq!(first.run("ZCARD all"), Value::Integer(((CLIENTS + 1) * ROUNDS) as i64));
    assert_eq!(total(&cluster, RESTARTS), 0);
    // Only the first transactions have locked the index, one after another.
    assert!(total(&cluster, WAITS) <= ROUNDS);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn counts_of_the_keys_hold_up_no_write_while_one_range_is_busy() {
    let (cluster, [mut scripter, mut monitor, mut writer]) =
        start_with_ranges(&["--redis-script-timeout", "4m"]);
    let lists_all_keys = |client: &mut Raw| client.run("INFO keyspace").text().contains("keys=3,");
    wait_for("INFO has counted the keys", || lists_all_keys(&mut writer).then_some(()));
    scripter.send(&["EVAL", "redis.call('SET', KEYS[1], 1) while true do end", "1", "ian"]);
    wait_for("DBSIZE times out behind the script", || {
        monitor.send(&["DBSIZE"]);
        while !monitor.has_input() {
            assert_eq!(writer.pipeline(&["SET ada 1", "SET zoe 1"]), [Value::ok(), Value::ok()]);
        }
        monitor.read().is_retryable().then_some(())
    });
    assert_eq!(total(&cluster, WAITS), 0);
    assert!(lists_all_keys(&mut writer), "the busy range keeps its last count");
    assert!(monitor.run("INFO keyspace").text().contains("db0:keys="));
}
