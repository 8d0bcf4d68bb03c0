//! `kvctl import --follow`, from real servers.

mod acceptance;
mod contents;
mod follower;
mod load;

use super::{assert_fails, database, kvctl, run};
use crate::harness::{Cluster, free_port, wait_for};
use crate::redis::harness::{Raw, RedisServer, Value, start};
use contents::{assert_equal, contents};
use follower::{Follower, Link};
use load::{Load, fill};

const SOURCE_FLAGS: [&str; 4] = ["--repl-backlog-size", "256mb", "--repl-diskless-sync-delay", "0"];
const KEYS: usize = 300;

fn full_syncs(source: &mut Raw) -> String {
    let stats = source.run("INFO stats").text();
    stats.lines().find_map(|line| line.strip_prefix("sync_full:")).unwrap().to_owned()
}

/// Waits until database 0 of the copy has all that the source has written so far.
#[track_caller]
fn wait_until_copied(follower: &Follower, source: &mut Raw, port: &str) {
    let marker = Value::bulk(source.run("INCR marker").integer().to_string());
    let mut copy = Raw::connect(port);
    follower.wait_until("the marker is copied", || copy.run("GET marker") == marker);
}

#[track_caller]
fn assert_copied(cluster: &Cluster, source: &str, databases: &[u8], tolerance_ms: u64) {
    for &number in databases {
        let copy = contents(&mut database(&cluster.node("n1").redis, number));
        assert_equal(&copy, &contents(&mut database(source, number)), tolerance_ms);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn following_resumes_after_failures_and_applies_no_command_twice() {
    let real = RedisServer::start_with(&SOURCE_FLAGS);
    let mut cluster = start(1, &[]);
    let port = cluster.node("n1").redis.clone();
    let mut source = Raw::connect(&real.address);
    fill(&mut source, KEYS);
    let mut second = database(&real.address, 2);
    second.run("SET hits 0");
    source.pipeline(&["HSET cart tea 1", "PEXPIRE cart 100000000"]);
    let load = Load::start(&real.address, KEYS, 1);
    let link = Link::to(&real.address);
    let mut follower = Follower::start(&cluster, &link.address);
    follower.expect("to cut over");

    // The cart expires in the copy, while its renewal waits in the stream.
    follower.process.kill();
    source.pipeline(&["HSET cart milk 2", "PEXPIRE cart 200000000"]);
    assert_eq!(Raw::connect(&port).run("PEXPIREAT cart 1"), Value::Integer(1));
    second.run("INCR hits");
    database(&real.address, 5).run("RPUSH late a");
    follower = Follower::start(&cluster, &link.address);
    follower.expect("to cut over");

    link.cut();
    second.run("INCR hits");
    follower.expect("trying again");
    link.heal();
    wait_until_copied(&follower, &mut source, &port);
    cluster.node_mut("n1").kill();
    follower.expect("Kvorum's Redis port");
    cluster.node_mut("n1").restart();
    wait_until_copied(&follower, &mut source, &port);

    // A second import takes over, and the first has no further effect.
    let mut next = Follower::start(&cluster, &link.address);
    follower.expect("another import has taken over");
    next.expect("to cut over");
    load.stop();
    next.finish();
    assert_eq!(full_syncs(&mut source), "1");
    assert_copied(&cluster, &real.address, &[0, 2, 5], 0);

    // The application may be writing to Kvorum by now.
    let again = kvctl(&cluster, &format!("import redis://{} --follow", real.address));
    assert_fails(&again, 4, "if nothing needs them, run `kvctl keyspace truncate db0`");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_import_that_is_still_copying_is_not_taken_over() {
    let real = RedisServer::start_with(&SOURCE_FLAGS);
    let cluster = start(1, &[]);
    Raw::connect(&real.address).run("SET key 1");
    let mut first = Follower::start(&cluster, &real.address);
    first.expect("to cut over");
    first.process.kill();

    // A load lasts only a moment here, so the test renews the state as a loading import does.
    let mut copy = Raw::connect(&cluster.node("n1").redis);
    let keys = copy.run("KEYS *");
    let state = keys.items().iter().map(Value::text).find(|key| key != "key").unwrap();
    let mut calls = 0;
    let mut renew = || {
        calls += 1;
        copy.call(&["SET", &state, &format!("other {calls} ")]);
    };
    renew();
    let second = Follower::start(&cluster, &real.address);
    second.wait_until("it refuses", || {
        renew();
        second.log().contains("another import is copying keys into it")
    });

    let mut third = Follower::start(&cluster, &real.address);
    third.expect("to cut over");
    third.finish();
    assert_copied(&cluster, &real.address, &[0], 0);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn commands_that_cannot_be_forwarded_have_their_keys_read_again() {
    let real = RedisServer::start_with(&["--repl-diskless-sync", "no"]);
    let cluster = start(1, &[]);
    let port = &cluster.node("n1").redis;
    let mut source = Raw::connect(&real.address);
    source.pipeline(&["SET moved 1", "RPUSH long a", "RPUSH odd a", "RPUSH healed a"]);
    database(&real.address, 1).run("SET flushed 1");
    let mut follower = Follower::start(&cluster, &real.address);
    follower.expect("to cut over");

    let huge = "x".repeat(5 << 20);
    source.call(&["SET", "huge", &huge]);
    source.call(&[vec!["RPUSH", "long"], vec!["e"; 10_000]].concat());
    source.call(&["RPUSH", "odd", &huge[..3 << 19]]);
    source.call(&["RPUSH", "healed", &huge[..3 << 19]]);
    follower.expect("skipped `healed`: one of its elements exceeds");
    database(&real.address, 1).run("FLUSHDB");
    source.pipeline(&["RPOP healed", "MOVE moved 1", "COPY long twin DB 1"]);
    wait_until_copied(&follower, &mut source, port);
    source.run("SWAPDB 1 3");
    follower.expect("the source has run SWAPDB");
    follower.expect("to cut over");
    assert_eq!(database(port, 1).run("EXISTS moved twin flushed"), Value::Integer(0));
    database(&real.address, 3).pipeline(&["FLUSHDB", "SADD rest a"]);

    // A later run still knows of the skipped key.
    follower.process.kill();
    follower = Follower::start(&cluster, &real.address);
    follower.expect("to cut over");
    assert_eq!(follower.stop(), Some(4));
    follower.expect("cannot import 1 key of");
    source.run("DEL odd");
    assert_copied(&cluster, &real.address, &[0, 3], 0);
}

#[track_caller]
fn assert_refuses_to_erase(cluster: &Cluster, arguments: &str) {
    let mut follower = Follower::start(cluster, arguments);
    follower.expect("following it would erase the copy");
    assert_eq!(follower.process.wait().code(), Some(4));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_empty_source_erases_no_copy_that_lacks_a_position() {
    // Following by notifications stores no position, like a copy that was interrupted.
    let notifying = ["--rename-command", "PSYNC", "", "--notify-keyspace-events", "EA"];
    let real = RedisServer::start_with(&notifying);
    let cluster = start(1, &[]);
    Raw::connect(&real.address).run("SET only copy");
    let mut follower = Follower::start(&cluster, &real.address);
    follower.expect("to cut over");
    follower.process.kill();

    for flags in [&notifying[..], &SOURCE_FLAGS] {
        let empty = RedisServer::start_with(flags);
        assert_refuses_to_erase(&cluster, &empty.address);
    }
    assert_eq!(Raw::connect(&cluster.node("n1").redis).run("GET only"), Value::bulk("copy"));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_lost_position_starts_a_new_copy_unless_the_source_is_empty() {
    let real = RedisServer::start_with(&["--repl-diskless-sync-delay", "0"]);
    let cluster = start(1, &[]);
    let mut copy = database(&cluster.node("n1").redis, 4);
    copy.run("SET own 1");
    let mut source = database(&real.address, 2);
    source.run("MSET app:gone 1 app:kept 1 other 1");
    let arguments = |address: &str| format!("{address}/2 -k db4 --prefix app:");
    let mut follower = Follower::start(&cluster, &arguments(&real.address));
    follower.expect("to cut over");
    follower.process.kill();

    let empty = RedisServer::start_with(&["--repl-diskless-sync-delay", "0"]);
    assert_refuses_to_erase(&cluster, &arguments(&empty.address));

    source.run("DEL app:gone");
    for _ in 0..10 {
        source.call(&["SET", "filler", &"x".repeat(1 << 20)]);
    }
    follower = Follower::start(&cluster, &arguments(&real.address));
    follower.expect("so all keys are copied again");
    follower.expect("to cut over");
    source.pipeline(&["RENAME other app:renamed", "SET outside 1"]);
    follower.finish();
    assert_eq!(copy.run("KEYS *"), Value::bulks(&["app:kept", "app:renamed", "own"]));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_source_that_refuses_to_replicate_is_followed_by_its_notifications() {
    let flags = ["--rename-command", "PSYNC", "", "--notify-keyspace-events", "EA"];
    let real = RedisServer::start_with(&flags);
    let cluster = start(1, &[]);
    let mut source = Raw::connect(&real.address);
    fill(&mut source, KEYS);
    database(&real.address, 1).run("SET flushed 1");
    let load = Load::start(&real.address, KEYS, 1);
    let mut follower = Follower::start(&cluster, &real.address);
    follower.expect("the source refuses to replicate");
    follower.expect("caught up");
    wait_until_copied(&follower, &mut source, &cluster.node("n1").redis);
    load.stop();
    // These have no notifications.
    source.run("XREADGROUP GROUP workers ada STREAMS stream:0 >");
    database(&real.address, 1).pipeline(&["FLUSHDB", "SET rest 1"]);
    follower.finish();
    assert_copied(&cluster, &real.address, &[0, 1], 10_000);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn all_primaries_of_a_redis_cluster_are_followed_while_a_slot_moves() {
    let buses = [free_port().to_string(), free_port().to_string()];
    let shards = buses.each_ref().map(|bus| {
        let flags = ["--cluster-enabled", "yes", "--cluster-port", bus];
        RedisServer::start_with(&[&flags[..], &SOURCE_FLAGS].concat())
    });
    let [mut low, mut high] = shards.each_ref().map(|shard| Raw::connect(&shard.address));
    let (host, low_port) = shards[0].address.split_once(':').unwrap();
    low.pipeline(&["CLUSTER ADDSLOTSRANGE 0 8191", "CLUSTER SET-CONFIG-EPOCH 1"]);
    high.pipeline(&["CLUSTER ADDSLOTSRANGE 8192 16383", "CLUSTER SET-CONFIG-EPOCH 2"]);
    high.run(&format!("CLUSTER MEET {host} {low_port} {}", buses[0]));
    for shard in [&mut low, &mut high] {
        let is_ready = |shard: &mut Raw| shard.run("CLUSTER INFO").text().contains("state:ok");
        wait_for("the Redis Cluster is ready", || is_ready(shard).then_some(()));
    }
    // The slot of `bar` is 5061, and that of `foo` 12182.
    low.run("RPUSH bar a");
    high.pipeline(&["RPUSH foo a", "SET {foo}gone 1"]);
    let cluster = start(1, &[]);
    let mut follower = Follower::start(&cluster, &shards[0].address);
    follower.expect("to cut over");
    low.run("RPUSH bar b");
    high.pipeline(&["RPUSH foo b", "DEL {foo}gone"]);

    let [low_id, high_id] = [&mut low, &mut high].map(|shard| shard.run("CLUSTER MYID").text());
    low.run(&format!("CLUSTER SETSLOT 12182 IMPORTING {high_id}"));
    high.run(&format!("CLUSTER SETSLOT 12182 MIGRATING {low_id}"));
    assert_eq!(high.run(&format!("MIGRATE {host} {low_port} foo 0 60000")), Value::ok());
    follower.expect("slots are moving");
    for shard in [&mut low, &mut high] {
        assert_eq!(shard.run(&format!("CLUSTER SETSLOT 12182 NODE {low_id}")), Value::ok());
    }
    low.run("RPUSH foo c");
    follower.finish();
    let mut copy = Raw::connect(&cluster.node("n1").redis);
    assert_eq!(copy.run("KEYS *"), Value::bulks(&["bar", "foo"]));
    assert_eq!(copy.run("LRANGE foo 0 -1"), Value::bulks(&["a", "b", "c"]));
    let compared = run(&cluster, &format!("import redis://{} --compare", shards[1].address));
    assert!(compared.ends_with(" in 2 keys\n"), "{compared}");
}
