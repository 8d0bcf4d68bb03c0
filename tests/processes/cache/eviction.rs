//! Size limits, as an operator sets and sees them.

use std::ops::Range;

use super::{Text, connect, info, noise, start};
use crate::harness::{has_random_moves, wait_for};
use crate::journal::leader;
use crate::redis::harness::{Raw, Value, words};

/// Writes about a kilobyte for each number.
fn fill(client: &mut Raw, numbers: Range<u64>, options: &str) {
    let set = |number| format!("SET key:{number} {} {options}", noise(930, number));
    for reply in client.pipeline(&Vec::from_iter(numbers.map(set))) {
        assert_eq!(reply, Value::ok());
    }
}

fn wait_until_within(client: &mut Raw, bytes: u64) {
    wait_for("eviction has made room", || {
        Some(info(client, "used_memory")).filter(|used| (bytes / 2..=bytes).contains(used))
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_cache_stays_within_its_limit_and_spares_a_queue_through_a_failover() {
    let mut cluster = start(3, &[]);
    let mut client = connect(cluster.node("n1"), 0);
    assert_eq!(client.run("RPUSH jobs one two"), Value::Integer(2));
    fill(&mut client, 0..200, "EX 9999");
    let mut subscriber = connect(cluster.node("n2"), 0);
    subscriber
        .pipeline(&["CONFIG SET notify-keyspace-events Ee", "SUBSCRIBE __keyevent@0__:evicted"]);
    client.run("CONFIG SET maxmemory-policy allkeys-lfu").assert_error("allkeys-lru");
    assert_eq!(client.run("CONFIG SET maxmemory 100k maxmemory-policy volatile-lru"), Value::ok());
    assert!(subscriber.read().items()[2].text().starts_with("key:"));

    let old_leader = leader(&cluster);
    cluster.node_mut(&old_leader).kill();
    let survivor = if old_leader == "n1" { "n2" } else { "n1" };
    let mut client = connect(cluster.node(survivor), 0);
    wait_for("a new leader serves", || {
        Some(client.run("LLEN jobs")).filter(|reply| !reply.is_retryable())
    });
    fill(&mut client, 200..600, "EX 9999");
    wait_until_within(&mut client, 100_000);
    assert_eq!(client.run("LLEN jobs"), Value::Integer(2));
    let accounted = info(&mut client, "evicted_keys") as i64 + client.run("DBSIZE").integer();
    // `INFO` leaves out the evictions of a journal that has no range left.
    assert!(accounted == 601 || has_random_moves() && accounted < 601, "{accounted}");

    wait_for("status shows the cache", || {
        let status = cluster.json(survivor, &["status"]);
        status["caches"]["db0"]["evictions"].as_u64().filter(|evictions| *evictions >= 390)
    });
    assert!(cluster.run(survivor, &["status"]).contains("cache db0:"));
    assert_eq!(cluster.node(survivor).metric("kvorum_cache_max_bytes"), 100_000.0);
    let mut later = connect(cluster.node(survivor), 5);
    fill(&mut later, 0..1, "");
    assert_eq!(info(&mut later, "maxmemory"), 100_000, "the limit is the default of all databases");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_full_keyspace_refuses_growth_in_every_protocol() {
    let cluster = start(1, &["--memcached-keyspace", "db0"]);
    cluster.run("n1", &words("keyspace create db0 --max-size 10500"));
    let mut client = connect(cluster.node("n1"), 0);
    fill(&mut client, 0..10, "");
    let value = noise(1000, 0);
    let replies = client.pipeline(&["DBSIZE", &format!("SET more {value}"), "STRLEN key:0"]);
    assert!(replies[1].error().starts_with("OOM "));
    assert_eq!([replies[0].integer(), replies[2].integer()], [10, 930]);
    let put = cluster.kvctl("n1", &["put", "more", &value, "-k", "db0"]);
    assert!(String::from_utf8_lossy(&put.stderr).contains("--max-size"), "{put:?}");
    let mut text = Text::connect(cluster.node("n1").memcached());
    let set = format!("set more 0 0 1000|{value}");
    assert!(text.run(&set).starts_with("SERVER_ERROR out of memory"));
    assert_eq!(text.run(&format!("delete key:0|{set}")), "DELETED|STORED");

    let convert = cluster.kvctl("n1", &words("keyspace convert db0 --placement key --yes"));
    assert!(String::from_utf8_lossy(&convert.stderr).contains("max-size"), "{convert:?}");
    cluster.run("n1", &words("keyspace alter db0 --max-size none"));
    fill(&mut client, 0..20, "");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_journals_of_all_tags_share_one_limit() {
    let cluster = start(2, &[]);
    cluster
        .run("n1", &words("keyspace create db0 --placement tag --max-size 200kB --eviction lru"));
    let mut client = connect(cluster.node("n1"), 0);
    fill(&mut client, 0..600, "");
    wait_until_within(&mut client, 202_000);
}
