//! Redis's own format, against real servers: RDB files, `DUMP`, `RESTORE` and `export redis://`.

mod acceptance;
mod data;

use std::fs;

use serde_json::json;

use super::{assert_fails, database, kvctl, parsed, run};
use crate::harness::{Cluster, DISCOVERY, assert_success, wait_for};
use crate::redis::harness::{Raw, RedisServer, Value, start};
use data::{Counters, assert_same, fill_journalled, fill_small, write};

/// Makes a server check all that it loads, and compress the inner nodes of lists.
const STRICT: [&str; 4] = ["--sanitize-dump-payload", "yes", "--list-compress-depth", "1"];

/// Saves a snapshot, and returns its path.
fn save(server: &mut Raw) -> String {
    assert_eq!(server.run("SAVE"), Value::ok());
    format!("{}/dump.rdb", server.run("CONFIG GET dir").items()[1].text())
}

/// Has the source send its current database to ours with `MIGRATE`.
fn migrate(source: &mut Raw, cluster: &Cluster, number: &str) {
    let (host, port) = cluster.node("n1").redis.split_once(':').unwrap();
    let start = ["MIGRATE", host, port, "", number, "600000", "COPY", "REPLACE", "KEYS"];
    let mut command = Vec::from(start.map(|word| word.as_bytes().to_vec()));
    for key in source.run("KEYS *").items() {
        let Value::Bulk(key) = key else { panic!("{key:?} is no key") };
        command.push(key.clone());
    }
    assert_eq!(source.call(&command), Value::ok());
}

/// Sends each key to a database of the same server or of another, with `DUMP` and `RESTORE`.
fn dump_and_restore(source: &mut Raw, target: &mut Raw) {
    for key in source.run("KEYS *").items() {
        let Value::Bulk(key) = key else { panic!("{key:?} is no key") };
        let ttl = source.call(&[b"PTTL", &key[..]]).integer().max(0).to_string();
        let dumped = source.call(&[b"DUMP", &key[..]]);
        let Value::Bulk(payload) = &dumped else { panic!("{}: {dumped:?}", key.escape_ascii()) };
        let reply = target.call(&[b"RESTORE", &key[..], ttl.as_bytes(), payload]);
        assert_eq!(reply, Value::ok(), "{}", key.escape_ascii());
    }
}

/// Moves each encoding of each type in and out, in all ways. Returns the cluster.
fn round_trip(program: &str, counters: Counters) -> Cluster {
    let real = RedisServer::start_program(program, &STRICT);
    let cluster = start(1, &[]);
    let ours = |number| database(&cluster.node("n1").redis, number);
    let source = &mut database(&real.address, 0);
    fill_small(source);
    fill_journalled(source);
    database(&real.address, 3).run("SET elsewhere 3");
    // Older and newer servers encode a field of this size differently.
    let disputed = &mut database(&real.address, 4);
    write(disputed, "XADD disputed 1-1 field", ["x".repeat(16_378)]);

    let report = parsed(run(&cluster, &format!("import {} -o json", save(source))));
    assert_eq!(report["keyspaces"], json!(["db0", "db3", "db4"]));
    run(&cluster, &format!("export redis://{}/5 -k db4", real.address));
    assert_same(&mut database(&real.address, 5), disputed, counters);
    assert_fails(&kvctl(&cluster, "export --format rdb -k db4"), 0, "exactly 16378 bytes (1 key)");
    ours(4).run("DEL disputed");
    assert_same(&mut ours(0), source, counters);

    let path = cluster.path("out.rdb").display().to_string();
    run(&cluster, &format!("export {path}"));
    let directory = cluster.path("").display().to_string();
    let flags = [&STRICT[..], &["--dir", &directory, "--dbfilename", "out.rdb"]].concat();
    let loaded = RedisServer::start_program(program, &flags);
    wait_for("the export is loaded", || {
        (Raw::connect(&loaded.address).run("EXISTS compressed") == Value::Integer(1)).then_some(())
    });
    assert_same(&mut database(&loaded.address, 0), source, counters);
    assert_eq!(database(&loaded.address, 3).run("GET elsewhere"), Value::bulk("3"));

    migrate(source, &cluster, "1");
    assert_same(&mut ours(1), source, counters);
    run(&cluster, &format!("export redis://{}/1", real.address));
    assert_same(&mut database(&real.address, 1), source, counters);
    dump_and_restore(&mut ours(1), &mut database(&real.address, 2));
    assert_same(&mut database(&real.address, 2), source, counters);
    cluster
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn each_encoding_of_each_type_moves_in_and_out() {
    round_trip("redis-server", Counters::Compared);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn payloads_are_restored_and_dumped_with_the_other_placements() {
    let real = RedisServer::start_with(&STRICT);
    let source = &mut database(&real.address, 0);
    fill_small(source);
    for (number, placement) in (1..).zip(["key", "tag", "range"]) {
        if placement == "range" {
            fill_journalled(source);
        }
        let cluster = start(1, &["--redis-placement", placement]);
        migrate(source, &cluster, "0");
        let target = &mut database(&real.address, number);
        dump_and_restore(&mut database(&cluster.node("n1").redis, 0), target);
        assert_same(target, source, Counters::Compared);
    }
}

/// Spring Data Redis and Redisson rename a key in this way if its slot changes.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_client_in_cluster_mode_moves_a_key_to_another_slot() {
    let cluster = start(1, &DISCOVERY);
    let mut client = Raw::connect(cluster.node("n1").redis_cluster());
    wait_for("the slots are served", || {
        client.run("CLUSTER INFO").text().contains("cluster_state:ok").then_some(())
    });
    assert_ne!(client.run("CLUSTER KEYSLOT before"), client.run("CLUSTER KEYSLOT after"));
    write(&mut client, "HSET before cart tea", []);
    let Value::Bulk(payload) = client.run("DUMP before") else { panic!("no payload") };
    assert_eq!(client.call(&[&b"RESTORE"[..], b"after", b"0", &payload, b"REPLACE"]), Value::ok());
    assert_eq!(client.run("HGETALL after"), Value::bulks(&["cart", "tea"]));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn small_strings_share_transactions_and_an_odd_one_costs_only_itself() {
    let real = RedisServer::start();
    let cluster = start(1, &[]);
    run(&cluster, "keyspace create db0 --mode strong --placement single --max-pair 1KiB");
    run(&cluster, "keyspace alter db0 --ttl 1h");
    let source = &mut database(&real.address, 0);
    source.pipeline(&Vec::from_iter((0..600).map(|number| format!("SET key:{number} {number}"))));
    source.run("SET session token PXAT 4000000000123");
    write(source, "SET odd", ["x".repeat(2000)]);

    let output = kvctl(&cluster, &format!("import {}", save(source)));
    assert_fails(&output, 4, "skipped `odd` of database 0");
    let mut copy = database(&cluster.node("n1").redis, 0);
    assert_eq!(copy.run("DBSIZE"), Value::Integer(601));
    assert_eq!(copy.run("MGET key:0 key:599"), Value::bulks(&["0", "599"]));
    assert_eq!(copy.run("TTL key:7"), Value::Integer(-1));
    assert_eq!(copy.run("PEXPIRETIME session"), Value::Integer(4_000_000_000_123));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn odd_keys_are_named_and_a_file_that_cannot_be_loaded_stores_nothing() {
    let real = RedisServer::start();
    let cluster = start(1, &[]);
    let source = &mut database(&real.address, 2);
    write(source, "MSET a 1 b 2", []);
    write(source, "RPUSH odd small", ["x".repeat(1 << 20)]);
    let code = "#!lua name=jobs\nredis.register_function('one', function() return 1 end)";
    write(source, "FUNCTION LOAD", [code.to_owned()]);
    database(&real.address, 5).run("SET c 3");
    let snapshot = fs::read(save(source)).unwrap();
    let file = |name: &str, bytes: &[u8]| {
        fs::write(cluster.path(name), bytes).unwrap();
        cluster.path(name).display().to_string()
    };
    let intact = file("snapshot", &snapshot);
    let mut flipped = snapshot.clone();
    *flipped.last_mut().unwrap() ^= 1;
    for (arguments, code, why) in [
        (file("cut.rdb", &snapshot[..snapshot.len() - 20]), 4, "it is truncated"),
        (file("flipped.rdb", &flipped), 4, "checksum is wrong; use an intact copy. Nothing was"),
        (file("a.aof", &[&snapshot[..], b"*1\r\n"].concat()), 4, "if it is an append-only file"),
        (file("text.rdb", b"key\tvalue\n"), 4, "it is not in Redis's RDB format"),
        (format!("{intact} --format tsv"), 4, "use --format rdb"),
        (format!("{intact} -k db2"), 4, "it has keys in databases 2 and 5"),
        (format!("{intact} -k missing --database 2"), 4, "`missing` does not exist"),
        (format!("{} --database 2", file("a.tsv", b"a\tb\n")), 2, "needs an RDB file"),
    ] {
        assert_fails(&kvctl(&cluster, &format!("import {arguments}")), code, why);
    }
    assert_fails(&kvctl(&cluster, "export --format rdb"), 4, "db0 to db15 exists");

    let output = kvctl(&cluster, &format!("import {intact}"));
    assert_fails(&output, 4, "skipped `odd` of database 2: one of its elements exceeds");
    assert_fails(&output, 4, "the functions of the library `jobs` are left out");
    let mut copy = database(&cluster.node("n1").redis, 2);
    assert_eq!(copy.run("EXISTS a b"), Value::Integer(2));
    assert_eq!(copy.run("DBSIZE"), Value::Integer(2));

    let from_pipe = ["import", "-", "--database", "5", "-k", "default", "--timeout", "60s"];
    let output = crate::harness::kvctl(&cluster.node("n1").client, &from_pipe, &snapshot);
    assert_success(&output, "an import from a pipe");
    assert_eq!(run(&cluster, "get c"), "3\n");

    write(&mut copy, "SET wide", ["x".repeat(2 << 20)]);
    source.pipeline(&["FLUSHDB", "CONFIG SET proto-max-bulk-len 1mb"]);
    let export = format!("export redis://{}/2", real.address);
    assert_fails(&kvctl(&cluster, &export), 4, "skipped `wide`: its 2097168 bytes exceed");
    assert_eq!(source.run("DBSIZE"), Value::Integer(2));
    source.run("CONFIG SET maxmemory 1");
    assert_fails(&kvctl(&cluster, &export), 4, "the server refuses RESTORE: OOM");
}
