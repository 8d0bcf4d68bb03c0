//! Strings above a keyspace's `--max-pair`, and the copies that must carry them.

use super::{Text, connect, noise, start};
use crate::redis::harness::{Raw, RedisServer, Value, words};

const MIB: usize = 1 << 20;

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_string_may_have_64_mib() {
    let cluster = start(1, &["--memory", "1GiB"]);
    let mut client = connect(cluster.node("n1"), 0);
    let value = noise(MIB + 1, 0).repeat(64);
    let largest = &value[..64 * MIB];
    assert_eq!(client.call(&["SET", "large", largest]), Value::ok());
    client.run("APPEND large x").assert_error("ERR");
    client.call(&["SET", "large", &value]).assert_error("ERR");
    assert!(client.run("GET large") == Value::bulk(largest));

    // A cache that kvctl creates takes the same values.
    cluster.run("n1", &words("keyspace create db1 --max-size 1GB"));
    let mut cache = connect(cluster.node("n1"), 1);
    assert_eq!(cache.call(&["SET", "large", &value[..2 * MIB]]), Value::ok());
    assert_eq!(cache.call(&["HSET", "hash", "field", &value[..MIB / 2]]), Value::Integer(1));
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_database_from_kvctl_gets_the_limits_of_one_from_the_redis_port() {
    let cluster = start(1, &["--memory", "1GiB"]);
    let kvctl = |line: &str| cluster.run("n1", &words(line));
    let value = noise(2 * MIB, 0);
    let set = |database, bytes| {
        connect(cluster.node("n1"), database).call(&["SET", "k", &value[..bytes]])
    };

    // A creation can be repeated.
    for _ in 0..2 {
        kvctl("keyspace create db1 --mode strong");
        kvctl("keyspace create db2 --mode strong --placement key");
    }
    assert_eq!(set(1, 2 * MIB), Value::ok());
    assert_eq!(set(2, MIB / 2), Value::ok());

    kvctl("keyspace create db3 --mode strong --max-pair 2KiB");
    set(3, 4096).assert_error("ERR");

    // A restore recreates a database that has the cluster's limit as it was.
    kvctl("keyspace alter db3 --max-pair default");
    assert_eq!(set(3, 4096), Value::ok());
    kvctl("keyspace create db3 --mode strong");
    let backup = cluster.path("backup").display().to_string();
    kvctl(&format!("backup create {backup}"));
    kvctl(&format!("restore {backup} -k db3 --into db4"));
    set(4, MIB / 2).assert_error("ERR");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn backups_exports_and_imports_carry_large_values_and_flags() {
    let cluster = start(1, &["--memcached-keyspace", "db0"]);
    let kvctl = |line: &str| cluster.run("n1", &words(line));
    let mut text = Text::connect(cluster.node("n1").memcached());
    let large = noise(2 * MIB + 5, 0);
    let length = large.len();
    let sets = format!("set large 9 0 {length}|{large}|set small 4294967295 9999 1|a");
    assert_eq!(text.run(&sets), "STORED|STORED");
    kvctl("keyspace alter db0 --max-size 1GB --eviction allkeys-lru");
    let expected = format!("VALUE large 9 {length}|{large}|VALUE small 4294967295 1|a|END");

    let [backup, export] =
        ["backup", "db0.jsonl"].map(|name| cluster.path(name).display().to_string());
    kvctl(&format!("backup create {backup}"));
    let exports = ["export --format jsonl", &format!("backup export {backup}")]
        .map(|command| kvctl(&format!("{command} -k db0")));
    let tsv = cluster.kvctl("n1", &words("export -k db0 --format tsv"));
    assert!(String::from_utf8_lossy(&tsv.stderr).contains("large string"));
    for lines in exports {
        std::fs::write(&export, lines).unwrap();
        assert_eq!(text.run("flush_all|get large small"), "OK|END");
        kvctl(&format!("import {export} -k db0"));
        assert!(text.run("get large small") == expected);
    }
    kvctl("keyspace drop db0 --yes");
    kvctl(&format!("restore {backup} -k db0"));
    assert!(text.run("get large small") == expected);
    assert!(text.run("stats").contains("limit_maxbytes 1000000000|"));
    kvctl("keyspace convert db0 --placement tag --yes");
    assert!(text.run("get large small") == expected);

    let real = RedisServer::start();
    assert_eq!(Raw::connect(&real.address).call(&["SET", "large", &large]), Value::ok());
    kvctl(&format!("import redis://{} -k db1", real.address));
    assert!(connect(cluster.node("n1"), 1).run("GET large") == Value::bulk(&large));
}
