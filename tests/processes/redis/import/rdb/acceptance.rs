//! Other versions of Redis, and Valkey. `KVORUM_TEST_SERVERS` names a directory in which each of
//! them is installed, in a folder such as `redis-6.2`.

use serde_json::json;

use super::data::{Counters, field, write};
use super::{assert_fails, database, kvctl, parsed, round_trip, run, save};
use crate::harness::Cluster;
use crate::redis::harness::{Raw, RedisServer, Value};

/// Stores hashes with expiring fields in both encodings, and one whose TTL was removed again.
fn fill_field_ttls(source: &mut Raw) {
    for (key, length) in [("packed", 1), ("table", 100), ("persisted", 1)] {
        write(source, &format!("HSET {key} brief 1 lasting"), ["x".repeat(length)]);
        write(source, &format!("HEXPIRE {key} 100000 FIELDS 1 brief"), []);
    }
    write(source, "HPERSIST persisted FIELDS 1 brief", []);
}

/// Imports database 7 of the source, which has those hashes.
fn check_field_ttls(cluster: &Cluster, source: &mut Raw, skipped: &serde_json::Value) {
    let import = format!("import {} -o json", save(source));
    let output = kvctl(cluster, &import);
    assert_fails(&output, 4, "skipped `packed` of database 7: a field has a TTL");
    assert_eq!(&parsed(&output.stdout)["skipped_by_reason"], skipped);
    let mut copy = database(&cluster.node("n1").redis, 7);
    assert_eq!(copy.run("EXISTS packed table persisted"), Value::Integer(1));

    let Value::Bulk(payload) = source.run("DUMP table") else { panic!("no payload") };
    copy.call(&[&b"RESTORE"[..], b"table", b"0", &payload]).assert_error("has a TTL");
    kvctl(cluster, &format!("{import} --accept-loss"));
    assert_eq!(copy.run("HMGET packed brief lasting"), Value::bulks(&["1", "x"]));
    assert_eq!(copy.run("HLEN table"), Value::Integer(2));
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn redis_6_2_is_read_and_written_without_the_counters_of_streams() {
    let program = RedisServer::installed("redis-6.2");
    let cluster = round_trip(&program, Counters::Ignored);
    let real = RedisServer::start_program(&program, &[]);
    // Database 0 is from a file, and database 1 from payloads.
    for number in [0, 1] {
        let mut copy = database(&cluster.node("n1").redis, number);
        copy.run("XADD stream:read 2-1 a 2");
        let groups = copy.run("XINFO GROUPS stream:read");
        assert_eq!(field(&groups.items()[0], "lag"), Value::Integer(1));
        // From now on, the stream has counters that Redis 6.2 would refuse.
        copy.run("XDEL stream:read 1-1");
    }
    run(&cluster, &format!("export redis://{}/1", real.address));
    assert_eq!(database(&real.address, 1).run("XLEN stream:read"), Value::Integer(1));
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn redis_7_4_and_valkey_9_are_read_and_written() {
    for program in ["redis-7.4", "valkey-9"].map(RedisServer::installed) {
        let cluster = round_trip(&program, Counters::Compared);
        let real = RedisServer::start_program(&program, &[]);
        let source = &mut database(&real.address, 7);
        fill_field_ttls(source);
        check_field_ttls(&cluster, source, &json!({"field_ttl": 2}));
    }
}

#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn redis_8_8_is_read_and_written_and_its_own_types_are_named() {
    let program = RedisServer::installed("redis-8.8");
    let cluster = round_trip(&program, Counters::Compared);
    let real = RedisServer::start_program(&program, &[]);
    let source = &mut database(&real.address, 7);
    fill_field_ttls(source);
    for command in [
        "ARSET array 0 short 1 3.5 a-string-that-is-not-short",
        "ARINSERT array next",
        "VADD vectors VALUES 2 1 2 first",
        "XADD jobs 1-1 a 1",
        "XADD jobs IDMP producer message * a 2",
        "XGROUP CREATE jobs workers 0",
        "XREADGROUP GROUP workers ada STREAMS jobs >",
        "XNACK jobs workers FAIL IDS 1 1-1",
    ] {
        write(source, command, []);
    }
    check_field_ttls(&cluster, source, &json!({"field_ttl": 2, "unsupported_type": 2}));
    let output = kvctl(&cluster, &format!("import {}", save(source)));
    assert_fails(&output, 4, "`vectors` of database 7: Kvorum does not have its type, vectorset");
    assert_fails(&output, 4, "`array` of database 7: Kvorum does not have its type, array");

    // Only the released entry has been idle for an hour.
    let mut copy = database(&cluster.node("n1").redis, 7);
    assert_eq!(copy.run("XPENDING jobs workers").items()[0], Value::Integer(2));
    let claimed = copy.run("XAUTOCLAIM jobs workers bob 3600000 0 JUSTID");
    assert_eq!(claimed.items()[1], Value::bulks(&["1-1"]));
}
