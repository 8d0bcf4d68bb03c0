//! `kvctl import` with `--compare`, `--missing` and `--prefix`, and what an import leaves alone.

use std::fs;

use super::{assert_fails, database, kvctl, parsed, run};
use crate::harness::Cluster;
use crate::redis::harness::{Raw, RedisServer, Value, start};

/// The differing keys, as `KEYSPACE KEY DIFFERENCE`.
fn differences(cluster: &Cluster, source: &str) -> Vec<String> {
    let output = kvctl(cluster, &format!("import {source} --compare -o json"));
    assert_fails(&output, 1, "Kvorum differs from");
    let report = parsed(&output.stdout);
    let describe = |found: &serde_json::Value| {
        ["keyspace", "key", "difference"].map(|name| found[name].as_str().unwrap()).join(" ")
    };
    let mut found: Vec<_> =
        report["differing_keys"].as_array().unwrap().iter().map(describe).collect();
    found.sort();
    found
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn each_kind_of_source_is_compared_and_can_fill_gaps() {
    let real = RedisServer::start();
    let cluster = start(1, &[]);
    let mut source = Raw::connect(&real.address);
    source.pipeline(&[
        "MSET a:missing 1 a:type 1 b:missing 1 same 1",
        "SET expiry 1 EX 100000",
        "XADD stream 1-0 a b",
        "XGROUP CREATE stream workers 0",
    ]);
    for number in 0..30 {
        source.call(&["SADD", "large", &format!("{number:60000}")]);
    }
    source.run("SAVE");
    let live = format!("redis://{}", real.address);
    let rdb = format!("{}/dump.rdb", source.run("CONFIG GET dir").items()[1].text());
    let jsonl = format!("{} -k db0", cluster.path("dump.jsonl").display());
    assert_eq!(differences(&cluster, &live).len(), 7);
    assert!(!run(&cluster, "keyspace list").contains("db0"), "a comparison creates nothing");
    run(&cluster, &format!("import {live}"));
    run(&cluster, &format!("export {jsonl}"));
    let sources = [&live, &rdb, &jsonl];
    for source in sources {
        assert!(run(&cluster, &format!("import {source} --compare")).ends_with(" in 7 keys\n"));
    }

    let mut copy = Raw::connect(&cluster.node("n1").redis);
    copy.pipeline(&[
        "DEL a:missing a:type b:missing",
        "SADD a:type 1",
        "SET extra 1",
        "PERSIST expiry",
        "SPOP large",
        "XREADGROUP GROUP workers ada STREAMS stream >",
    ]);
    let expected = [
        "db0 a:missing missing",
        "db0 a:type type",
        "db0 b:missing missing",
        "db0 expiry expiry",
        "db0 extra extra",
        "db0 large value",
        "db0 stream value",
    ];
    for source in sources {
        assert_eq!(differences(&cluster, source), expected, "{source}");
        assert_eq!(differences(&cluster, &format!("{source} --prefix a:")), expected[..2]);
        let filled =
            parsed(run(&cluster, &format!("import {source} --missing --prefix a: -o json")));
        assert_eq!([&filled["imported"], &filled["existing"]], [1, 1], "{source}");
        assert_eq!(differences(&cluster, source), expected[1..], "{source}");
        run(&cluster, &format!("import {source} --missing --prefix large"));
        assert_eq!(copy.run("DEL a:missing"), Value::Integer(1));
    }
    assert_eq!(copy.run("SCARD large"), Value::Integer(29));
    database(&cluster.node("n1").redis, 3).run("SET elsewhere 1");
    for source in [&live, &rdb] {
        assert_eq!(
            differences(&cluster, &format!("{source} --prefix el")),
            ["db3 elsewhere extra"]
        );
    }

    let table = cluster.path("table.tsv");
    fs::write(&table, "kept\tnew\nadded\told\nadded\tnew\n").unwrap();
    run(&cluster, "put kept old");
    run(&cluster, &format!("import {} --missing", table.display()));
    assert_eq!(run(&cluster, "get kept added"), "kept\told\nadded\told\n");
    run(&cluster, &format!("import {}", table.display()));
    run(&cluster, &format!("import {} --compare", table.display()));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_import_batches_small_streams_keeps_idle_times_and_names_functions() {
    let real = RedisServer::start();
    let cluster = start(1, &[]);
    let mut source = Raw::connect(&real.address);
    let streams = (0..200).flat_map(|number| {
        [format!("XADD inbox:{number} 1-0 a b"), format!("XGROUP CREATE inbox:{number} devices 0")]
    });
    source.pipeline(&streams.collect::<Vec<_>>());
    let library = "#!lua name=billing\nredis.register_function('charge', function() end)";
    source.call(&["FUNCTION", "LOAD", library]);
    let Value::Bulk(payload) = source.run("DUMP inbox:0") else { panic!("no payload") };
    source.call(&[&b"RESTORE"[..], b"old", b"0", &payload, b"IDLETIME", b"5000"]);
    source.run("CONFIG RESETSTAT");

    let output = kvctl(&cluster, &format!("import redis://{}", real.address));
    assert_fails(&output, 0, "the functions of `billing` are left out");
    let stats = source.run("INFO stats").text();
    let reads = stats.lines().find_map(|line| line.strip_prefix("total_reads_processed:"));
    assert!(reads.unwrap().parse::<u32>().unwrap() < 100, "{reads:?}");
    assert!(source.run("OBJECT IDLETIME old").integer() >= 5000);
    let mut copy = Raw::connect(&cluster.node("n1").redis);
    assert_eq!(copy.run("XINFO GROUPS inbox:199").items().len(), 1);
    copy.run("REPLICAOF 127.0.0.1 1").assert_error("kvctl import");
}
