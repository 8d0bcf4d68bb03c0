//! What a trial run shows: refusals, requests that were not atomic, and the figures of `INFO`.

use std::collections::BTreeMap;

use super::harness::{Raw, request, start_keyed};
use crate::harness::Node;

/// Each kind, and commands that provoke it once. They are separated by `|`.
fn provocations() -> Vec<(&'static str, String)> {
    let text = |bytes: usize| "x".repeat(bytes);
    let long_key = text(1500);
    vec![
        ("non_atomic_transaction", "MULTI|DECR a|INCR b|EXEC".into()),
        ("non_atomic_write", "MSET a 1 b 2".into()),
        ("non_atomic_write", "RENAME a c".into()),
        ("unsupported_command", "LMOVE x y LEFT LEFT".into()),
        ("unsupported_command", "NOPE --memory".into()),
        ("unsupported_command", "CLIENT NOPE".into()),
        ("unsupported_command", "MULTI|HELLO|EXEC".into()),
        ("unsupported_in_script", "EVAL redis.call('publish','a','b') 1 a".into()),
        ("unsupported_in_script", "EVAL redis.call('keys','*') 0".into()),
        ("unsupported_in_script", "EVAL redis.call('nope') 0".into()),
        ("unsupported_in_script", "EVAL cjson.new() 0".into()),
        ("unsupported_in_script", "EVAL loadstring('') 0".into()),
        ("multi_key_script", "EVAL redis.call('get','a');redis.call('get','b') 2 a b".into()),
        ("multi_key_watch", "WATCH a b".into()),
        ("multi_key_watch", "WATCH a|MULTI|INCR b|EXEC".into()),
        ("key_size", format!("SET {long_key} 1")),
        ("value_size", format!("SET page {}", text(2_000_000))),
        ("value_size", "MULTI|SETRANGE page 2000000 x|EXEC".into()),
        ("request_size", format!("SET page {}", text(17 << 20))),
        ("request_size", format!("CLIENT SETNAME {long_key}")),
        ("transaction_size", format!("MULTI|{}EXEC", "INFO|".repeat(1100))),
        ("reply_size", "SADD set a|SRANDMEMBER set -200000".into()),
        ("memory", format!("SETRANGE big 1000000 x|MGET{}", " big".repeat(30))),
        ("script_limit", "EVAL string.rep('x',1e9) 0".into()),
        ("script_limit", format!("EVAL --{} 0", text(300_000))),
        ("script_limit", "EVAL string.find(('a'):rep(999),('a?'):rep(999)) 0".into()),
        ("work_limit", "SETRANGE long 5000 x|LCS long long".into()),
        ("multi_key_interrupted", "MULTI|GET a|FLUSHDB|EXEC".into()),
    ]
}

#[test]
fn each_incompatibility_is_counted_and_shown_with_its_remedy() {
    let cluster = start_keyed(1, &["--memory", "128MiB"]);
    let node = cluster.node("n1");
    let mut expected = counts(node);
    let compatible = "MULTI|INCR a|INCR a|EXEC|LPOP a|GET|DEL a a|MGET a b|CLUSTER SLOTS|\
        EVAL error('mine') 0|EVAL redis.call('del','a') 2 a b|CLIENT MAINT_NOTIFICATIONS ON";
    send(node, compatible);
    assert_eq!(counts(node), expected);
    for (kind, commands) in provocations() {
        let replies = send(node, &commands);
        *expected.get_mut(kind).expect(kind) += 1;
        assert_eq!(counts(node), expected, "{commands:.80}: {replies:.500}");
    }

    let json = cluster.run("n1", &["-o", "json", "status"]);
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["redis"]["unsupported_commands"]["publish"], 1);
    let status = cluster.run("n1", &["status", "--wide"]);
    let console = console_overview(node);
    assert!(console.contains("LMOVE (1)"), "{console}");
    let manual = include_str!("../../../docs/operating/monitoring.md");
    for kind in expected.keys() {
        assert!(manual.contains(&format!("`{kind}`")), "{kind} is not documented");
    }
    for entry in json["redis"]["incompatibilities"].as_array().unwrap() {
        let field = |name: &str| entry[name].as_str().unwrap();
        let count = expected.remove(field("kind")).unwrap();
        assert_eq!(entry["count"], count);
        let note = format!("{} ({count}); {}", field("description"), field("remedy"));
        assert!(status.contains(&note) && console.contains(&note), "{note}\n{status}\n{console}");
    }
    assert_eq!(expected, [("multi_key_transaction".to_owned(), 0)].into(), "the next test has it");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_refused_transaction_does_not_count_as_non_atomic() {
    let cluster = super::harness::start(
        1,
        &[&super::harness::KEY[..], &["--redis-single-key-transactions"]].concat(),
    );
    let node = cluster.node("n1");
    send(node, "MULTI|MSET a 1 b 2|EXEC");
    let mut counts = counts(node);
    counts.retain(|_, count| *count > 0);
    assert_eq!(counts, [("multi_key_transaction".to_owned(), 1)].into());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn info_has_command_statistics_hits_and_misses() {
    let cluster = start_keyed(1, &["--shards", "2"]);
    let node = cluster.node("n1");
    send(node, "SET a x|GET a|GET none|GET|INCR a|MGET a none none|EXISTS a a none|SELECT 99");
    send(node, "MULTI|GET a|INCR a|SELECT 99|EXEC|MULTI|BLPOP a 0|EXEC|PING a b|DBSIZE");
    send(node, "TTL a|TTL none|TYPE none|HGETALL none|LLEN none|GETDEL a|SCRIPT EXISTS a");
    let info = Raw::connect(&node.redis).run("INFO all").text();
    let info: BTreeMap<_, _> = info.lines().filter_map(|line| line.split_once(':')).collect();
    assert_eq!([info["keyspace_hits"], info["keyspace_misses"]], ["7", "8"]);
    for (command, calls, rejected, failed) in [
        ("get", 4, 1, 0),
        ("incr", 2, 0, 2),
        ("select", 2, 0, 2),
        ("exec", 2, 0, 1),
        ("blpop", 1, 1, 0),
        ("ping", 1, 0, 1),
        ("script|exists", 1, 0, 0),
    ] {
        let line = info[format!("cmdstat_{command}").as_str()];
        let usec: u32 = line.split([',', '=']).nth(3).unwrap().parse().unwrap();
        let mean = f64::from(usec) / f64::from(calls);
        let times = format!("usec={usec},usec_per_call={mean:.2}");
        let errors = format!("rejected_calls={rejected},failed_calls={failed}");
        assert_eq!(line, format!("calls={calls},{times},{errors}"), "{command}");
    }
    assert!(!info["cmdstat_set"].contains("usec=0,"), "a write is timed");
}

/// Sends a pipeline on a new connection, and describes the replies.
fn send(node: &Node, commands: &str) -> String {
    let mut client = Raw::connect(&node.redis);
    let encode = |command: &str| request(&command.split(' ').collect::<Vec<_>>());
    let requests: Vec<_> = commands.split('|').map(encode).collect();
    client.send_bytes(&requests.concat());
    format!("{:?}", requests.iter().map(|_| client.read()).collect::<Vec<_>>())
}

fn counts(node: &Node) -> BTreeMap<String, u64> {
    let parse = |line: &str| {
        let series = line.strip_prefix("kvorum_redis_incompatibilities_total{kind=\"")?;
        let (kind, count) = series.split_once("\"} ")?;
        Some((kind.to_owned(), count.parse().unwrap()))
    };
    node.http("/metrics").lines().filter_map(parse).collect()
}

fn console_overview(node: &Node) -> String {
    node.http("/api/cluster")
}
