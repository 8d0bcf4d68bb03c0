//! Streams and large collections in the tools, and the limits on reading them whole.

use std::thread;

use super::{SINGLE, connect};
use crate::console::Visitor;
use crate::harness::Cluster;
use crate::placement::{assert_refused, json, run};
use crate::redis::harness::{Raw, RedisServer, Value, start};

/// This many exceed 1 MiB.
const ELEMENTS: usize = 1200;

mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn large_values_pass_through_the_tools() {
        let flags = [SINGLE, ["--partitions", "4"], ["--memory", "64MiB"], ["--console", "data"]];
        let cluster = start(3, &flags.concat());
        every_type_survives_imports_backups_and_conversions(&cluster);
        a_value_is_read_whole_up_to_a_limit_and_exported_as_of_one_instant(&cluster);
    }
}

fn element(number: usize) -> String {
    format!("{number:04}").repeat(230)
}

#[track_caller]
fn write(client: &mut Raw, commands: &str) {
    for reply in client.pipeline(&Vec::from_iter(commands.split('|'))) {
        assert!(!matches!(reply, Value::Error(_)), "{reply:?}");
    }
}

#[track_caller]
fn assert_same(ours: &mut Raw, redis: &mut Raw) {
    let reads = "HGETALL hash | SMEMBERS set | LRANGE list 0 -1 | ZRANGE zset 0 -1 WITHSCORES
        | XINFO STREAM stream FULL COUNT 0 | PFCOUNT visitors | DBSIZE";
    for command in reads.split('|') {
        let read = |client: &mut Raw| {
            let mut reply = client.pipeline(&["HELLO 3", command]).remove(1).masked();
            match &mut reply {
                Value::Map(fields) => fields.sort(),
                Value::Set(members) => members.sort(),
                _ => {}
            }
            reply
        };
        assert!(read(ours) == read(redis), "{command}");
    }
    assert!(ours.run("TTL zset").integer() > 0);
}

fn every_type_survives_imports_backups_and_conversions(cluster: &Cluster) {
    let real = RedisServer::start();
    let redis = &mut Raw::connect(&real.address);
    let add = "HSET hash @ # | SADD set # | RPUSH list # | ZADD zset @ # | XADD stream 1-@ f #
        | PFADD visitors a@ b@ c@";
    for number in 0..ELEMENTS {
        write(redis, &add.replace('@', &number.to_string()).replace('#', &element(number)));
    }
    let consume = "XGROUP CREATE stream busy 0 | XGROUP CREATE stream new $
        | XREADGROUP GROUP busy ada COUNT 300 STREAMS stream > | XCLAIM stream busy bob 0 1-5
        | XGROUP CREATECONSUMER stream new eve | XDEL stream 1-7 | EXPIRE zset 99999";
    write(redis, consume);

    let node = cluster.node("n2");
    let [dump, backups] =
        ["all.jsonl", "backups"].map(|name| cluster.path(name).display().to_string());
    for keyspace in ["db0", "db1"] {
        let flags = "--mode strong --placement single --max-pair 1MiB";
        run(cluster, &format!("keyspace create {keyspace} {flags}"));
    }
    run(cluster, &format!("import redis://{} --timeout 60s", real.address));
    run(cluster, &format!("export {dump} -k db0 --timeout 60s"));
    run(cluster, &format!("import {dump} -k db1 --timeout 60s"));
    assert_same(&mut connect(node, 1), redis);

    for kind in ["hash", "set", "list", "zset", "stream"] {
        let path = format!("/api/key?keyspace=db1&key={kind}");
        let shown = Visitor::of(&node.http).json_when(&path, |key| {
            key["read"]["values"][0]["collection"]["items"][99].is_object()
        });
        let value = &shown["read"]["values"][0];
        assert_eq!(value["type"], kind);
        assert_eq!(value["too_large"], true);
        assert_eq!(value["collection"]["count"], ELEMENTS - usize::from(kind == "stream"));
    }

    let back_up = || {
        let command = format!("backup create {backups} --rate unlimited --timeout 60s");
        json(cluster, &command)["written_bytes"].as_u64().unwrap()
    };
    let changes = "HINCRBY hash n 1 | SADD set new | LPOP list 9 | ZINCRBY zset 500 new
        | XADD stream 2-* f v | XACK stream busy 1-9 | PFADD visitors new";
    let full_bytes = back_up();
    write(&mut connect(node, 1), changes);
    write(redis, changes);
    assert!(back_up() < full_bytes / 8);
    run(cluster, &format!("restore {backups} -k db1 --into db2 --timeout 60s"));

    run(cluster, "keyspace convert db2 --placement tag --yes");
    assert_refused(cluster, "keyspace convert db2 --placement key --yes", "was not converted");
    write(&mut connect(node, 2), changes);
    write(redis, changes);
    assert_same(&mut connect(node, 2), redis);
}

fn a_value_is_read_whole_up_to_a_limit_and_exported_as_of_one_instant(cluster: &Cluster) {
    let mut client = connect(cluster.node("n3"), 3);
    let all = Vec::from_iter((0..ELEMENTS).map(element));
    write(&mut client, &format!("RPUSH ring {}", all[..500].join(" ")));
    let got = json(cluster, "get ring -k db3 --timeout 60s");
    assert!(got["values"][0]["value"].as_array().unwrap()[..] == all[..500]);
    write(&mut client, &format!("RPUSH ring {}", all[500..].join(" ")));
    assert_refused(cluster, "get ring -k db3", "kvctl export");

    let dump = cluster.path("ring.jsonl").display().to_string();
    thread::scope(|scope| {
        let export = scope.spawn(|| run(cluster, &format!("export {dump} -k db3 --timeout 60s")));
        while !export.is_finished() {
            write(&mut client, &["LMOVE ring ring LEFT RIGHT"; 5].join("|"));
        }
    });
    write(&mut client, "RPUSH ring replaced");
    run(cluster, &format!("import {dump} -k db3 --timeout 60s"));
    let mut ring = Vec::from_iter(client.run("LRANGE ring 0 -1").items().iter().map(Value::text));
    let first = ring.iter().position(|element| *element == all[0]).unwrap();
    ring.rotate_left(first);
    assert!(ring == all);

    // More than the command memory.
    for field in 0..13 {
        client.call(&["HSET", "wide", &field.to_string(), &"x".repeat(1_000_000)]).integer();
    }
    client.run("HGETALL wide").assert_error("HSCAN");
    assert_eq!(client.run("HSCAN wide 0 COUNT 1").items()[1].items().len(), 2);
}
