//! Databases, size limits, and commands over several keys or over all of them.

use std::collections::BTreeSet;

use super::harness::{Raw, Value, start};
use crate::harness::{Cluster, Network, REDIS, SmallDisk, skip_without_privilege, wait_for};

fn texts(array: &Value) -> BTreeSet<String> {
    array.items().iter().map(Value::text).collect()
}

/// Sets `count` keys, and returns them.
fn fill(client: &mut Raw, prefix: &str, count: usize) -> BTreeSet<String> {
    let keys: Vec<_> = (0..count).map(|number| format!("{prefix}{number}")).collect();
    for chunk in keys.chunks(100) {
        let pairs: String = chunk.iter().map(|key| format!(" {key} v")).collect();
        assert_eq!(client.run(&format!("MSET{pairs}")), Value::ok());
    }
    keys.into_iter().collect()
}

/// Scans to the end, through each of the clients in turn, and returns the pages.
fn scan(clients: &mut [Raw], options: &str, mut on_page: impl FnMut(&[Value])) -> Vec<Vec<String>> {
    let (mut cursor, mut pages) = ("0".to_owned(), Vec::new());
    loop {
        let reply = clients[pages.len() % clients.len()].run(&format!("SCAN {cursor} {options}"));
        let [next, keys] = reply.items() else { panic!("{reply:?}") };
        on_page(keys.items());
        pages.push(keys.items().iter().map(Value::text).collect());
        cursor = next.text();
        assert!(cursor.parse::<u64>().unwrap() < 1 << 53 && pages.len() < 100, "{cursor}");
        if cursor == "0" {
            return pages;
        }
    }
}

fn scanned(client: &mut Raw, options: &str) -> BTreeSet<String> {
    scan(std::slice::from_mut(client), options, |_| {}).concat().into_iter().collect()
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_database_is_created_by_its_first_write_and_is_never_empty_for_lack_of_news() {
    let network = Network::new();
    let cluster = Cluster::behind(&network, 3, &[&REDIS[..], &["--partitions", "4"]].concat());
    let mut clients: Vec<_> = cluster.nodes.iter().map(|it| Raw::connect(&it.redis)).collect();
    let reads = ["GET k", "DBSIZE", "KEYS *", "RANDOMKEY", "FLUSHDB", "FLUSHALL"];
    let (null, ok) = (Value::NullBulk, Value::ok());
    let empty = [null.clone(), Value::Integer(0), Value::Array(vec![]), null, ok.clone(), ok];
    assert_eq!(clients[0].pipeline(&reads), empty);
    assert!(!cluster.run("n1", &["keyspace", "list"]).contains("db0"));

    clients.iter_mut().for_each(|client| client.send(&["INCR", "k"]));
    let counts: BTreeSet<_> = clients.iter_mut().map(|client| client.read().integer()).collect();
    assert_eq!(counts, [1, 2, 3].into());
    assert_eq!(cluster.run("n2", &["get", "-k", "db0", "k"]), "3\n");

    network.cut(&["n3"], &["n1", "n2"]);
    assert_eq!(clients[0].run("SELECT 5"), Value::ok());
    wait_for("the majority writes", || (clients[0].run("SET k v") == Value::ok()).then_some(()));
    let mut pipelined = Raw::connect(&cluster.node("n3").redis);
    assert_eq!(pipelined.run("SELECT 5"), Value::ok());
    pipelined.send_bytes(b"GET k\r\nPING\r\n");
    clients[2].pipeline(&["SELECT 5", "GET k"])[1].assert_error("TRYAGAIN");
    // A client would repeat the whole pipeline after `TRYAGAIN`.
    pipelined.read().assert_error("ERR not applied");
    network.heal();
    let read = wait_for("n3 catches up", || {
        Some(clients[2].run("GET k")).filter(|reply| !matches!(reply, Value::Error(_)))
    });
    assert_eq!(read, Value::bulk("v"));
}

#[test]
fn a_scan_goes_on_through_another_node_and_a_flush_leaves_other_keyspaces() {
    ["single", "key"].into_iter().for_each(check_whole_database);
}

fn check_whole_database(placement: &str) {
    let cluster = start(3, &["--partitions", "2", "--redis-placement", placement]);
    let mut clients: Vec<_> = cluster.nodes.iter().map(|it| Raw::connect(&it.redis)).collect();
    let keys = fill(&mut clients[0], "key:", 2400);
    assert_eq!(clients[1].run("DBSIZE"), Value::Integer(2400));
    assert_eq!(texts(&clients[2].run("KEYS *")), keys);
    for nodes in [1, 3] {
        let pages = scan(&mut clients[..nodes], "", |_| {});
        let partitions = if placement == "key" { 2 } else { 1 };
        assert!(pages.len() > partitions, "no page ends within a partition");
        assert_eq!(pages.concat().len(), keys.len(), "a key is repeated");
        assert_eq!(BTreeSet::from_iter(pages.concat()), keys);
    }
    // The next node cannot find the key of the cursor.
    let mut deleter = Raw::connect(&cluster.node("n1").redis);
    let delete_last = |page: &[Value]| {
        page.last().iter().for_each(|key| drop(deleter.call(&["DEL", &key.text()])));
    };
    assert_eq!(BTreeSet::from_iter(scan(&mut clients, "", delete_last).concat()), keys);

    cluster.run("n1", &["keyspace", "create", "db3"]);
    for keyspace in ["default", "db3"] {
        cluster.run("n1", &["put", "-k", keyspace, "kept", "v"]);
    }
    for reply in &deleter.pipeline(&["SELECT 3", "GET kept", "SET k v", "FLUSHDB"])[1..] {
        reply.assert_error("ERR the keyspace `db3` is not strong");
    }
    assert_eq!(deleter.pipeline(&["SELECT 1", "SET other v"])[1], Value::ok());
    clients[0].run("FLUSHDB NOW").assert_error("ERR syntax error");
    for (round, flush) in ["FLUSHDB", "FLUSHDB ASYNC", "FLUSHALL"].into_iter().enumerate() {
        assert_eq!(deleter.run("GET other"), Value::bulk("v"));
        assert_eq!(clients[round].run(flush), Value::ok());
        assert_eq!(clients[(round + 1) % 3].run("INCR key:1"), Value::Integer(1));
        assert_eq!(clients[(round + 2) % 3].run("KEYS *"), Value::bulks(&["key:1"]));
    }
    assert_eq!(deleter.run("GET other"), Value::NullBulk);
    for keyspace in ["default", "db3"] {
        assert_eq!(cluster.run("n2", &["get", "-k", keyspace, "kept"]), "v\n");
    }
}

#[test]
fn a_cached_page_is_stored_and_what_exceeds_a_limit_is_refused_with_a_remedy() {
    ["single", "key"].into_iter().for_each(check_limits);
}

fn check_limits(placement: &str) {
    let cluster = start(1, &["--redis-placement", placement]);
    let mut client = Raw::connect(&cluster.node("n1").redis);
    let (page, large) = ("p".repeat(40_000), "l".repeat(1_000_000));
    assert_eq!(client.call(&["SETEX", "page", "600", &page]), Value::ok());
    assert_eq!(client.run("GET page"), Value::bulk(&page));
    assert_eq!(client.call(&["RPUSH", "list", &large, &page]), Value::Integer(2));
    if placement == "single" {
        cluster.run("n1", &["keyspace", "alter", "db0", "--max-value", "none"]);
    }
    // The second is too large even to be sent to the key's leader.
    let element = if placement == "key" { &page } else { &large.repeat(2) };
    for command in [["RPUSH", "list", element], ["SET", "list", &large.repeat(3)]] {
        let refused = client.call(&command);
        refused.assert_error("1 MiB");
        let is_element = placement == "single" && command[0] == "RPUSH";
        refused.assert_error(if is_element { "split it" } else { "split the value" });
    }
    assert_eq!(client.run("LLEN list"), Value::Integer(2));

    // These replies are too large for the leader to return, and the write still happens once.
    assert_eq!(client.call(&["SET", "large", &large]), Value::ok());
    let replies = client.pipeline(&["GET large", "GET large", "GET large", "APPEND large !"]);
    assert!(replies[..3].iter().all(|reply| *reply == Value::bulk(&large)));
    assert_eq!(replies[3], Value::Integer(1_000_001));
    assert_eq!(client.run("STRLEN large"), Value::Integer(1_000_001));
    // This reply is sent in pieces.
    let replies = client.pipeline(&[&format!("MGET{} page", " large".repeat(70)), "LLEN list"]);
    assert!(replies[0].items()[69..] == [Value::bulk(large + "!"), Value::bulk(&page)]);
    assert_eq!(replies[1], Value::Integer(2));

    for (key, why) in [(String::new(), "empty"), ("k".repeat(1025), "at most 1024")] {
        client.call(&["SET", &key, "v"]).assert_error(why);
        client.call(&["MSET", "untouched", "v", &key, "v"]).assert_error(why);
        client.call(&["RENAME", "page", &key]).assert_error(why);
        assert_eq!(client.call(&["GET", &key]), Value::NullBulk);
        assert_eq!(client.call(&["DEL", &key, "untouched"]), Value::Integer(0));
    }
    let long = "k".repeat(1025);
    let replies = client.pipeline(&[format!("SET {long} v"), format!("EXISTS {long} {long}")]);
    assert_eq!(replies[1], Value::Integer(0), "{replies:?}");
    assert_eq!(client.run("STRLEN page"), Value::Integer(40_000));
}

#[test]
fn commands_over_several_keys_work_across_partitions_and_databases() {
    ["single", "key"].into_iter().for_each(check_several_keys);
}

fn check_several_keys(placement: &str) {
    let cluster = start(1, &["--redis-placement", placement]);
    let mut client = Raw::connect(&cluster.node("n1").redis);
    let (ok, number, null) = (Value::ok, Value::Integer, || Value::NullBulk);
    for (command, expected) in [
        ("MSET a 1 b 2 a 3", ok()),
        (
            "MGET a x b a",
            Value::Array(vec![Value::bulk("3"), null(), Value::bulk("2"), Value::bulk("3")]),
        ),
        ("EXISTS a x b a", number(3)),
        ("HSET session user 7", number(1)),
        ("EXPIREAT session 4000000000", number(1)),
        ("RENAMENX session a", number(0)),
        ("RENAME session a", ok()),
        ("EXISTS session", number(0)),
        ("EXPIRETIME a", number(4_000_000_000)),
        ("COPY a b", number(0)),
        ("COPY a a DB 2", number(1)),
        ("COPY b a DB 2", number(0)),
        ("COPY x a DB 2 REPLACE", number(0)),
        ("SADD s 1 2", number(2)),
        ("SADD t 2 3", number(2)),
        ("SINTERSTORE t s t", number(1)),
        ("SDIFFSTORE t t s", number(0)),
        ("DEL t s x s", number(1)),
        ("SELECT 2", ok()),
        ("HGET a user", Value::bulk("7")),
        ("EXPIRETIME a", number(4_000_000_000)),
        ("RANDOMKEY", Value::bulk("a")),
        ("SCAN 0", Value::Array(vec![Value::bulk("0"), Value::bulks(&["a"])])),
        ("SELECT 0", ok()),
    ] {
        assert_eq!(client.run(command), expected, "{command}");
    }
    for (command, error) in [
        ("RENAME x y", "ERR no such key"),
        ("SUNIONSTORE x a b", "WRONGTYPE"),
        ("COPY a a DB 0", "are the same"),
        ("COPY a c DB 16", "ERR DB index is out of range"),
        ("SCAN x", "ERR invalid cursor"),
        ("SCAN 0 COUNT 0", "ERR syntax error"),
        ("SCAN 0 MATCH", "ERR syntax error"),
    ] {
        client.run(command).assert_error(error);
    }

    let users = fill(&mut client, "user:", 200);
    assert_eq!(scanned(&mut client, "MATCH user:* COUNT 20"), users);
    assert_eq!(
        scanned(&mut client, "MATCH *r:19[89]"),
        ["user:198".into(), "user:199".into()].into()
    );
    assert_eq!(scanned(&mut client, "TYPE hash"), ["a".into()].into());
    assert_eq!(scanned(&mut client, "TYPE stream"), [].into());
    assert_eq!(texts(&client.run("KEYS user:?")).len(), 10);

    // Large inputs are combined on a worker.
    let members: String = (0..5000).map(|member| format!(" {member}")).collect();
    assert_eq!(client.run(&format!("SADD s{members}")), number(5000));
    assert_eq!(client.run("SUNIONSTORE t s x"), number(5000));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_full_disk_refuses_writes_as_out_of_memory_and_serves_reads() {
    ["single", "key"].into_iter().for_each(check_full_disk);
}

fn check_full_disk(placement: &str) {
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(temp.path(), 200 << 10) else {
        return skip_without_privilege("mount a file system");
    };
    let flags =
        [&REDIS[..], &["--memory", "64MiB", "--partitions", "4", "--redis-placement", placement]]
            .concat();
    let mut cluster =
        Cluster::with_first_data_in(temp.path(), if placement == "key" { 1 } else { 2 }, &flags);
    let mut client = Raw::connect(&cluster.node("n1").redis);
    assert_eq!(client.run("SET k v"), Value::ok());
    disk.fill(10 << 10);
    let refused = wait_for("the node notices", || {
        Some(client.run("SET k v")).filter(|reply| *reply != Value::ok())
    });
    assert!(refused.error().starts_with("OOM "), "{refused:?}");
    let replies = client.pipeline(&["SET k w", "GET k"]);
    assert_eq!(replies[1], Value::bulk("v"), "{replies:?}");
    // A journal's next leader needs the full disk for its first entry.
    if let [full, other] = &mut cluster.nodes[..] {
        wait_for("deletes are rejected", || {
            full.log().contains("rejects writes and deletes").then_some(())
        });
        other.kill();
        other.restart();
        for node in [other, full] {
            assert_eq!(
                super::scripts::persist(&mut Raw::connect(&node.redis), &["GET", "k"]),
                Value::bulk("v")
            );
        }
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_full_disk_admits_scripts_and_consumers_that_add_nothing() {
    let temp = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(temp.path(), 400 << 10) else {
        return skip_without_privilege("mount a file system");
    };
    let flags = [&REDIS[..], &["--memory", "128MiB", "--partitions", "4"]].concat();
    let cluster = Cluster::with_first_data_in(temp.path(), 1, &flags);
    let mut client = Raw::connect(&cluster.node("n1").redis);
    client.pipeline(&["MSET k v lock mine", "XADD log 1 a b", "XGROUP CREATE log group 0"]);
    disk.fill(85 << 10);
    let overwrite = "EVAL return(redis.call('set','k','v')) 0";
    wait_for("the node notices", || {
        Some(client.run(overwrite)).filter(|reply| *reply != Value::ok())
    })
    .assert_error("OOM ");
    assert_eq!(client.run("EVAL return(redis.call('del','lock')) 0"), Value::Integer(1));
    assert_eq!(client.run("XREADGROUP GROUP group ada STREAMS log >").items().len(), 1);
    assert_eq!(client.run("EXPIRE k 100"), Value::Integer(1));
}
