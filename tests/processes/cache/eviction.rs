//! Size limits, as an operator sets and sees them.

use std::ops::Range;

use super::{Text, connect, info, noise, start};
use crate::harness::wait_for;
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
    client.run("CONFIG SET maxmemory-policy newest").assert_error("allkeys-lru");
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
    assert_eq!(accounted, 601);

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
fn the_last_config_set_holds_for_all_databases_or_names_what_overrides_it() {
    let cluster = start(1, &[]);
    let [mut operator, mut application] = [0, 1].map(|number| connect(cluster.node("n1"), number));
    let policy = |client: &mut Raw| {
        let text = client.run("INFO memory").text();
        text.lines().find_map(|line| line.strip_prefix("maxmemory_policy:")).unwrap().to_owned()
    };
    for (asked, nearest) in [
        ("volatile-lfu", "volatile-lru"),
        ("allkeys-lfu", "allkeys-lru"),
        ("volatile-ttl", "volatile-lru"),
        ("allkeys-random", "allkeys-lru"),
        ("volatile-random", "volatile-lru"),
    ] {
        assert_eq!(application.run(&format!("CONFIG SET maxmemory-policy {asked}")), Value::ok());
        assert_eq!(policy(&mut operator), nearest);
    }
    let cache = "CONFIG SET maxmemory 50k maxmemory-policy allkeys-lru";
    let off = "CONFIG SET maxmemory 0 maxmemory-policy noeviction";
    assert_eq!([application.run(cache), operator.run(off)], [Value::ok(), Value::ok()]);
    assert_eq!(policy(&mut application), "noeviction");
    fill(&mut application, 0..200, "");
    assert_eq!(application.run("DBSIZE"), Value::Integer(200));

    cluster.run("n1", &words("keyspace alter db1 --eviction none"));
    operator.run(cache).assert_error("kvctl keyspace alter db1 --eviction");
    assert_eq!(info(&mut operator, "maxmemory"), 0, "a refusal changes nothing");
    assert_eq!(operator.run(off), Value::ok());
    assert_eq!(application.run(cache), Value::ok());
    wait_until_within(&mut application, 50_000);
    assert!(info(&mut application, "kvorum_data_size") <= 50_000);
    assert!(info(&mut application, "kvorum_process_memory") > 1 << 20);

    // This user's jobs in db1 would still be evicted.
    cluster.run("n1", &words("user create root --admin"));
    let token = cluster.run("n1", &words("user create shop --manage db0 --write db0 --write db1"));
    assert_eq!(operator.call(&["AUTH", token.trim()]), Value::ok());
    operator.run(off).assert_error("db1");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn ranges_keep_their_hot_keys_and_their_counters() {
    const LIMIT: u64 = 600_000;
    let cluster = start(1, &["--partitions", "8"]);
    let flags = "--mode strong --placement range --split-at i --eviction lru";
    cluster.run("n1", &words(&format!("keyspace create db0 {flags} --max-size {LIMIT}")));
    let mut client = connect(cluster.node("n1"), 0);
    let hot = Vec::from_iter((0..100).map(|number| format!("hot:{number}")));
    client.pipeline(&Vec::from_iter(hot.iter().map(|key| format!("SET {key} {}", noise(930, 0)))));
    client.run("SET unused v PX 1");
    let reads = Vec::from_iter(hot.iter().map(|key| format!("GET {key}")));
    for round in 0..12 {
        assert!(!client.pipeline(&reads).iter().any(Value::is_null), "round {round}");
        fill(&mut client, 100 * round..100 * (round + 1), "");
        wait_for("eviction has made room", || {
            client.pipeline(&reads);
            Some(()).filter(|()| info(&mut client, "used_memory") <= LIMIT + 2000)
        });
    }

    // The last eviction may be under way.
    cluster.run("n1", &words("keyspace alter db0 --max-size 1GB"));
    let counters = |client: &mut Raw| {
        let text = client.run("INFO stats").text();
        let names = ["expired_keys:", "evicted_keys:"];
        let lines = text.lines().filter(|line| names.iter().any(|name| line.starts_with(name)));
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    let evicted = 1300 - client.run("DBSIZE").integer();
    let expected = ["expired_keys:1".to_owned(), format!("evicted_keys:{evicted}")];
    // This node has not asked the journal that gives its range away for its last counts.
    cluster.run("n1", &words("keyspace merge db0 i"));
    wait_for("INFO has all counts", || Some(()).filter(|()| counters(&mut client) == expected));
    assert_eq!(client.run("FLUSHDB"), Value::ok());
    assert_eq!(counters(&mut client), expected);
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
