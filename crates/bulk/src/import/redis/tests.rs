//! A scripted source, for races and faults that a real server does not produce on demand.

use std::io::Cursor;
use std::time::Duration;

use kvorum_dump::Value;
use kvorum_redis::Kind;
use kvorum_redis::collections::{Collection, StreamId, StreamPart};

use super::connection::Connection;
use super::field_ttls::FieldTtls;
use super::*;

const LIMIT: usize = 32;
const FLAT: Capacity = Capacity { pair_bytes: LIMIT, string_bytes: 0, has_journals: false };
const PAGED: Capacity = Capacity { has_journals: true, ..FLAT };
/// The replies to `MULTI` and the three commands in it, and the start of that to `EXEC`.
const EXEC: &str = "+OK|+QUEUED|+QUEUED|+QUEUED|*3";
const ALL_KEYS: Keys<'_> = Keys::WithPrefix(b"");
const ONE_KEY: &str = "*2|$1|0|*1|$1|k";

/// A server that sends these lines, which are separated by bars, and then closes the connection.
fn scripted(lines: &[&str]) -> Connection {
    let replies = (lines.join("|") + "|").replace('|', "\r\n");
    let stream = tokio::io::join(Cursor::new(replies), tokio::io::sink());
    Connection::new(stream, Duration::from_secs(600))
}

async fn walked(lines: &[&str]) -> Result<Vec<Found>, RedisError> {
    walked_with(FLAT, FieldTtls::Unused, lines).await
}

async fn walked_with(
    capacity: Capacity,
    field_ttls: FieldTtls,
    lines: &[&str],
) -> Result<Vec<Found>, RedisError> {
    let (sender, mut receiver) = mpsc::channel(QUEUE);
    walk::walk(&mut scripted(lines), ALL_KEYS, capacity, field_ttls, sender).await?;
    Ok(std::iter::from_fn(|| receiver.try_recv().ok()).collect())
}

fn info(text: &str) -> String {
    format!("${}|{text}", text.replace('|', "\r\n").len())
}

async fn opened(lines: &[&str]) -> Result<RedisSource, RedisError> {
    RedisSource::open(scripted(lines), &"redis://host".parse().unwrap()).await
}

fn skipped(reason: SkipReason) -> [Found; 1] {
    [Found::Skipped("k".into(), reason)]
}

fn stored(key: &'static str, value: Value) -> Found {
    Found::Record(Record::new(key.into(), vec![value]))
}

#[tokio::test]
async fn a_key_that_vanishes_at_any_step_is_counted() {
    for steps in [
        &["+none"][..],
        &["+string|:0", EXEC, "+none|:-2|$-1"],
        &["+list|:1|$-1", EXEC, "+list|:0|*0"],
    ] {
        let found = walked(&[&[ONE_KEY], steps].concat()).await.unwrap();
        assert_eq!(found, [Found::Vanished("k".into())]);
    }
}

#[tokio::test]
async fn a_key_that_changes_its_type_is_read_again_a_few_times() {
    let changed = ["+string|-WRONGTYPE", "+set|:1|:9", EXEC, "+list|:-1|-WRONGTYPE"].join("|");
    let list = Collection::List(vec!["a".into()]).encode().unwrap();
    assert_eq!(
        walked(&[ONE_KEY, &changed, "+list|:1|:9", EXEC, "+list|:-1|*1|$1|a"]).await.unwrap(),
        [stored("k", Value::typed(2, list, Expiry::Unspecified))]
    );
    let restless = walked(&[ONE_KEY, &changed, &changed]).await;
    assert_eq!(restless.unwrap(), skipped(SkipReason::Unstable));
}

#[tokio::test]
async fn a_huge_key_is_not_fetched() {
    for sizes in ["+string|:32", "+zset|:4", "+hash|:1|:100000000"] {
        assert_eq!(walked(&[ONE_KEY, sizes]).await.unwrap(), skipped(SkipReason::TooLarge(LIMIT)));
    }
}

#[tokio::test]
async fn a_key_that_has_grown_is_discarded_and_the_next_one_is_read() {
    let long = format!("${}|{}", 100_000, "x".repeat(100_000));
    let full = format!("${LIMIT}|{}", "x".repeat(LIMIT));
    for grown in [
        &["+string|:1", EXEC, "+string|:-1", &long][..],
        &["+string|:1", EXEC, "+string|:-1", &full],
        &["+list|:1|-ERR unknown command", EXEC, "+list|:-1|*2", &long, "$0|"],
    ] {
        let next = ["*2|$1|0|*1|$1|n|+string|:1", EXEC, "+string|:-1|$1|v"];
        let found = walked(&[&["*2|$1|7|*1|$1|k"], grown, &next].concat()).await.unwrap();
        let [too_large] = skipped(SkipReason::TooLarge(LIMIT));
        assert_eq!(found, [too_large, stored("n", Value::new("v".into(), Expiry::Unspecified))]);
    }
}

#[tokio::test]
async fn a_value_in_parts_is_completed_only_if_it_has_not_changed() {
    let set = "+set|:99|+OK|*2|$1|0|*1|$1|a|:-1|+OK";
    let metadata = "*2|+last-generated-id|+1-0";
    let group = |owner: &str| {
        format!("*1|*4|+name|+g|+last-delivered-id|+1-0|*0|*1|*4|+1-0|+{owner}|:5|:1|*0")
    };
    let stream = format!("+stream|:99|+OK|{metadata}|*0|{}", group("ada"));
    for (steps, is_complete) in [
        (format!("{set}|*0"), true),
        (format!("{set}|*-1|+OK|+none"), false),
        (format!("{stream}|{}|{metadata}|:-1|+OK|*0", group("ada")), true),
        (format!("{stream}|{}|+OK|+none", group("bob")), false),
    ] {
        let found = walked_with(PAGED, FieldTtls::Unused, &[ONE_KEY, &steps]).await.unwrap();
        let has_last = found.into_iter().any(|found| {
            matches!(found, Found::Record(record) if record.values[0].part.unwrap().is_last)
        });
        assert_eq!(has_last, is_complete, "{steps}");
    }
}

#[tokio::test]
async fn a_small_stream_of_redis_6_is_read_in_one_transaction() {
    let group = "*8|+name|+g|+last-delivered-id|+1-0|+pending|*1|*4|+1-0|$0||:0|:1|+consumers|*0";
    let entries = "*1|*2|+1-0|*2|+a|+b";
    let info =
        format!("*8|+length|:1|+last-generated-id|+1-0|+entries|{entries}|+groups|*1|{group}");
    let capacity = Capacity { pair_bytes: 4096, ..PAGED };
    let lines = [ONE_KEY, "+stream|:1|:9", EXEC, "+stream|:-1", &info];
    let found = walked_with(capacity, FieldTtls::Unused, &lines).await.unwrap();
    let [Found::Record(record)] = &found[..] else { panic!("{found:?}") };
    let Ok(Collection::Stream(parts)) = Collection::decode(Kind::Stream, &record.values[0].bytes)
    else {
        panic!("{record:?}")
    };
    let id = StreamId::new(1, 0);
    let group = StreamPart::Group { name: "g".into(), last_delivered_id: id, entries_read: None };
    let entry = StreamPart::Entry { id, fields: vec![("a".into(), "b".into())] };
    assert_eq!(parts[1..3], [entry, group]);
    assert!(matches!(parts.last(), Some(StreamPart::Pending { delivered_at_ms: 0, .. })));
}

#[tokio::test]
async fn an_odd_key_is_skipped_with_its_reason() {
    let long = format!("*1|$40|{}", "x".repeat(40));
    for (steps, why) in [
        (format!("+hash|:1|:9|{EXEC}|+hash|:-1|*1|$1|a"), "an unknown form"),
        (format!("+string|:1|{EXEC}|+string|:-1|-ERR spilled"), "ERR spilled"),
        ("+stream|:99|+OK|*2|+last-generated-id|:7|+OK".to_owned(), "an unknown form"),
        (format!("+list|:99|+OK|:99|{long}|{long}|+OK"), "one of its elements exceeds"),
    ] {
        let found = walked_with(PAGED, FieldTtls::Unused, &[ONE_KEY, &steps]).await.unwrap();
        let [Found::Skipped(_, reason)] = &found[..] else { panic!("{steps}: {found:?}") };
        assert!(reason.to_string().contains(why), "{steps}: {reason}");
    }
}

#[tokio::test]
async fn a_hash_is_skipped_if_a_field_has_a_ttl_unless_the_loss_is_accepted() {
    let read = format!("+hash|:2|:9|{EXEC}|+hash|:-1|*4|$1|a|$1|1|$1|b|$1|2");
    let read_again = format!("*2|:-1|:-2|{read}|*2|:-1|:7");
    for (known, ttls, is_copied) in [
        (FieldTtls::Unused, "*2|:-1|:4000", false),
        (FieldTtls::Used, "*2|:-1|:-1", true),
        (FieldTtls::Ignored, "", true),
        // A field that is gone may have expired, but only on a server that uses such TTLs.
        (FieldTtls::Used, &read_again, false),
        (FieldTtls::Unused, "*2|:-1|:-2", true),
        (FieldTtls::Unknown, "-ERR unknown command 'HPTTL'", true),
        (FieldTtls::Unused, "-NOPERM no permissions to run the command", true),
    ] {
        let found = walked_with(FLAT, known, &[ONE_KEY, &read, ttls]).await.unwrap();
        if is_copied {
            assert!(matches!(found[..], [Found::Record(_)]), "{known:?} {ttls}: {found:?}");
        } else {
            assert_eq!(found, skipped(SkipReason::FieldTtl), "{known:?} {ttls}");
        }
    }
    for known in [FieldTtls::Unknown, FieldTtls::Used] {
        let denied = walked_with(FLAT, known, &[ONE_KEY, &read, "-NOPERM no permissions"]).await;
        assert!(matches!(denied, Err(RedisError::Refused { command: "HPTTL", .. })));
    }
    let in_parts = "+hash|:99|+OK|*2|$1|0|*2|$1|a|$1|1|*1|:4000|+OK";
    let found = walked_with(PAGED, FieldTtls::Used, &[ONE_KEY, in_parts]).await;
    assert_eq!(found.unwrap(), skipped(SkipReason::FieldTtl));
}

#[tokio::test]
async fn a_denied_key_is_skipped_but_a_denied_command_ends_the_import() {
    let key = "-NOPERM No permissions to access a key";
    for steps in [&[key][..], &["+string|:1|+OK|+QUEUED|+QUEUED", key, "-EXECABORT"]] {
        let found = walked(&[&[ONE_KEY], steps].concat()).await;
        assert_eq!(found.unwrap(), skipped(SkipReason::Forbidden));
    }
    for (steps, name) in [("+string", "STRLEN"), ("+string|:1", "MULTI")] {
        let denied = walked(&[ONE_KEY, steps, "-NOPERM no permissions to run the command"]).await;
        assert!(matches!(denied, Err(RedisError::Refused { command, .. }) if command == name));
    }
}

#[tokio::test]
async fn a_faulty_source_is_an_error() {
    let endless = format!("+{}", "x".repeat(100_000));
    for (lines, why) in [
        (&["HTTP/1.1 400 Bad Request"][..], "as Redis does"),
        (&["*2|$1|0|*999999999999"], "as Redis does"),
        (&[ONE_KEY, &endless], "as Redis does"),
        (&[ONE_KEY, "+string|:1", EXEC, "+string|:-1|$9|cut"], "closed the connection"),
        (&[ONE_KEY, "-MOVED 7629 other:6379"], "Redis Cluster"),
        (&["-LOADING wait"], "refuses SCAN: LOADING"),
    ] {
        let message = walked(lines).await.unwrap_err().to_string();
        assert!(message.contains(why), "{message}");
    }
}

#[tokio::test]
async fn a_source_reports_its_kind_and_never_the_password() {
    let open = async |url: &str, lines: &[&str]| {
        let opened = RedisSource::open(scripted(lines), &url.parse().unwrap()).await;
        opened.map(|it| it.info().clone()).map_err(|error| error.to_string())
    };
    let node = info("# Cluster|cluster_enabled:1|db0:keys=1,expires=0|db2:keys=70,expires=3");
    assert_eq!(
        open("redis://host/2", &["+PONG|+OK", &node]).await,
        Ok(RedisInfo {
            keys: Some(70),
            other_databases: vec![0],
            is_cluster_node: true,
            ..RedisInfo::default()
        })
    );
    let unknown = RedisInfo { is_incomplete: true, ..RedisInfo::default() };
    assert_eq!(open("redis://host", &["+PONG|-NOPERM|-ERR unknown command"]).await, Ok(unknown));
    let sentinel = open("redis://host", &["+PONG", &info("redis_mode:sentinel")]).await;
    assert!(sentinel.unwrap_err().contains("Sentinel"));
    let echoed = open("redis://:secret@host", &["+PONG|-ERR unknown command AUTH secret"]).await;
    assert_eq!(echoed.unwrap_err(), "a password was given, but the server has none");
}

#[tokio::test]
async fn a_replica_needs_its_primary_at_the_start_and_at_the_end() {
    let up = info("master_link_status:up");
    let down = info("master_link_status:down");
    assert!(matches!(opened(&["+PONG", &down]).await, Err(RedisError::StaleReplica)));
    let read = async |end: &str| {
        let mut source = opened(&["+PONG", &up, "*2|$1|0|*0", end]).await.unwrap();
        source.read(ALL_KEYS, FLAT, mpsc::channel(QUEUE).0).await
    };
    read(&up).await.unwrap();
    assert!(matches!(read(&down).await, Err(RedisError::StaleReplica)));
}

#[tokio::test]
async fn hashes_with_field_ttls_are_counted_in_redis_and_valkey() {
    for name in ["subexpiry", "keys_with_volatile_items"] {
        let databases = info(&format!("db0:keys=9,{name}=2|db1:keys=9,{name}=3"));
        assert_eq!(opened(&["+PONG", &databases]).await.unwrap().info().hashes_with_field_ttls, 2);
    }
}

#[tokio::test]
async fn without_info_the_mode_comes_from_hello() {
    let hello = "*6|$2|id|:7|$4|mode|$7|cluster|$7|modules|*1|*2|$4|args|*0";
    let mut node = opened(&["+PONG|-NOPERM", hello, "*2|$1|0|*0|-NOPERM"]).await.unwrap();
    assert!(node.info().is_cluster_node);
    node.read(ALL_KEYS, FLAT, mpsc::channel(QUEUE).0).await.unwrap();
    let sentinel = opened(&["+PONG|-NOPERM|*2|$4|mode|$8|sentinel"]).await;
    assert!(matches!(sentinel, Err(RedisError::Sentinel)));
}
