//! Fills a real server with each encoding of each type, and reads a database back with ordinary
//! commands, in a form that does not depend on the server's version.

use std::collections::BTreeMap;

use crate::redis::harness::{Raw, Value, words};

/// Numbers at the boundaries of the integer encodings, and text that only resembles numbers.
const NUMBERS: &str = "0 12 13 -1 127 128 -128 -129 4095 4096 -4096 -4097 32767 32768 -32769 \
    8388607 8388608 -8388609 2147483647 2147483648 -2147483649 9223372036854775807 \
    -9223372036854775808 9223372036854775808 007 -0 1.5";
/// The lengths at which the encodings of lengths change.
const LENGTHS: [usize; 12] = [0, 63, 64, 125, 126, 254, 4095, 4096, 16_377, 16_378, 16_379, 16_384];

/// Text that cannot be compressed.
fn noise(length: usize) -> String {
    let mut random = fastrand::Rng::with_seed(length as u64);
    (0..length).map(|_| random.alphanumeric()).collect()
}

#[track_caller]
pub(super) fn write(server: &mut Raw, start: &str, rest: impl IntoIterator<Item = String>) {
    let start_words = words(start).into_iter().map(str::to_owned);
    let reply = server.call(&start_words.chain(rest).collect::<Vec<_>>());
    assert!(!matches!(reply, Value::Error(_)), "{start}: {reply:?}");
}

/// Stores values that every placement can hold.
pub(super) fn fill_small(server: &mut Raw) {
    let numbers = || words(NUMBERS).into_iter().map(str::to_owned);
    let pairs = |count| (0..count).flat_map(|n: u32| [format!("{n}.25"), format!("member {n}")]);
    for number in numbers() {
        write(server, &format!("SET number:{number}"), [number]);
    }
    for length in LENGTHS {
        write(server, &format!("SET text:{length}"), [noise(length)]);
    }
    write(server, "SET compressed", [noise(5000).repeat(80)]);
    write(server, "RPUSH list:numbers", numbers());
    write(server, "RPUSH list:lengths", LENGTHS.map(noise));
    write(server, "RPUSH list:nodes", pairs(1500));
    write(server, "SADD set:16 1 -2", []);
    write(server, "SADD set:32 1 -70000", []);
    write(server, "SADD set:64 1 -9223372036854775808", []);
    write(server, "SADD set:packed", numbers());
    write(server, "SADD set:table", pairs(300));
    write(server, "ZADD zset:packed -inf a 0.1 b 3 c 1e300 d 5e-324 e inf f -7 8", []);
    write(server, "ZADD zset:skiplist inf top", pairs(300));
    write(server, "HSET hash:packed", numbers().flat_map(|number| [number.clone(), number]));
    write(server, "HSET hash:table", pairs(600));
    write(server, "PFADD visitors a b c", []);
    write(server, "PEXPIRE hash:packed 100000000", []);
    assert_eq!(server.call(&[&b"SET"[..], b"\xff\0\r\n", b"\xfe\t\n"]), Value::ok());
}

/// Stores streams and large values.
pub(super) fn fill_journalled(server: &mut Raw) {
    let large = || (0..1200).flat_map(|n: u32| [n.to_string(), format!("{n:1000}")]);
    write(server, "SET large:string", [noise(1000).repeat(2500)]);
    for command in ["RPUSH large:list", "SADD large:set", "HSET large:hash", "ZADD large:zset"] {
        write(server, command, large());
    }
    write(server, "PEXPIRE large:list 100000000", []);
    for number in 1..=250 {
        let name = if number % 7 == 0 { "other 1 more" } else { "usual" };
        let entry = format!("XADD stream:jobs {}-{} {name}", number * 1000, 300 - number);
        write(server, &entry, [format!("{number:5000}")]);
    }
    // No encoding of a field with the omitted length fits all servers.
    for length in LENGTHS.into_iter().filter(|length| *length != 16_378) {
        write(server, "XADD stream:lengths * field", [noise(length)]);
    }
    for command in [
        "XGROUP CREATE stream:jobs workers 0",
        "XGROUP CREATE stream:jobs idle $",
        "XGROUP CREATECONSUMER stream:jobs idle nobody",
        "XREADGROUP GROUP workers bob COUNT 3 STREAMS stream:jobs >",
        "XREADGROUP GROUP workers ada COUNT 4 STREAMS stream:jobs >",
        "XCLAIM stream:jobs workers ada 0 1000-299 RETRYCOUNT 5",
        "XACK stream:jobs workers 5000-295",
        // The first of these stays pending.
        "XDEL stream:jobs 2000-298 100000-200",
        "XGROUP CREATE stream:empty waiting $ MKSTREAM",
        "XADD stream:read 1-1 a 1",
        "XGROUP CREATE stream:read done 0",
        "XREADGROUP GROUP done eve NOACK STREAMS stream:read >",
    ] {
        write(server, command, []);
    }
}

/// Whether a stream is described with the counters that are new in Redis 7.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Counters {
    Compared,
    Ignored,
}

/// Fails with the first key that differs in its type, its content or whether it expires.
#[track_caller]
pub(super) fn assert_same(copy: &mut Raw, original: &mut Raw, counters: Counters) {
    let (copy, original) = (contents(copy, counters), contents(original, counters));
    let names = |all: &BTreeMap<Value, _>| all.keys().cloned().collect::<Vec<_>>();
    assert!(!original.is_empty());
    assert_eq!(names(&copy), names(&original));
    for ((key, found), expected) in copy.iter().zip(original.values()) {
        let difference = found.iter().zip(expected).find(|(found, expected)| found != expected);
        assert!(found == expected, "{key:?}: {:.600}", format!("{difference:?}"));
    }
}

fn contents(server: &mut Raw, counters: Counters) -> BTreeMap<Value, Vec<Value>> {
    let mut all = BTreeMap::new();
    for key in server.run("KEYS *").items() {
        let Value::Bulk(name) = key else { panic!("{key:?} is no key") };
        let mut call = |command: &str, rest: &str| {
            let rest = words(rest).into_iter().map(str::as_bytes);
            server.call(&[command.as_bytes(), name].into_iter().chain(rest).collect::<Vec<_>>())
        };
        let kind = call("TYPE", "");
        let expires = Value::Bool(call("PTTL", "").integer() > 0);
        let content = match &*kind.text() {
            "string" => vec![call("GET", "")],
            "list" => call("LRANGE", "0 -1").items().to_vec(),
            "set" => sorted(call("SMEMBERS", "").items(), 1),
            "hash" => sorted(call("HGETALL", "").items(), 2),
            "zset" => call("ZRANGE", "0 -1 WITHSCORES").items().chunks(2).map(scored).collect(),
            _ => stream(server, &key.text(), counters),
        };
        all.insert(key.clone(), [vec![kind, expires], content].concat());
    }
    all
}

fn sorted(items: &[Value], width: usize) -> Vec<Value> {
    let mut groups: Vec<_> =
        items.chunks(width).map(|group| Value::Array(group.to_vec())).collect();
    groups.sort();
    groups
}

/// Servers write the same score with different digits.
fn scored(pair: &[Value]) -> Value {
    let score: f64 = pair[1].text().parse().unwrap();
    Value::Array(vec![pair[0].clone(), Value::Double(format!("{score:e}"))])
}

pub(super) fn field(info: &Value, name: &str) -> Value {
    let pair = info.items().chunks(2).find(|pair| pair[0] == Value::bulk(name));
    pair.unwrap_or_else(|| panic!("{info:?} has no {name}"))[1].clone()
}

fn stream(server: &mut Raw, key: &str, counters: Counters) -> Vec<Value> {
    let (of_stream, of_group) = match counters {
        Counters::Compared => ("entries-added max-deleted-entry-id", "entries-read"),
        Counters::Ignored => ("", ""),
    };
    let fields = |info: &Value, names: String| {
        Value::Array(words(&names).into_iter().map(|name| field(info, name)).collect())
    };
    let info = server.run(&format!("XINFO STREAM {key}"));
    let mut parts = vec![fields(&info, format!("length last-generated-id {of_stream}"))];
    // Reading backwards uses other parts of the encoding.
    for range in [format!("XRANGE {key} - +"), format!("XREVRANGE {key} + -")] {
        parts.extend_from_slice(server.run(&range).items());
    }
    for group in server.run(&format!("XINFO GROUPS {key}")).items() {
        parts.push(fields(group, format!("name last-delivered-id {of_group}")));
        let name = field(group, "name").text();
        for consumer in server.run(&format!("XINFO CONSUMERS {key} {name}")).items() {
            parts.push(fields(consumer, "name pending".to_owned()));
        }
        for pending in server.run(&format!("XPENDING {key} {name} - + 1000")).items() {
            let [id, consumer, idle_ms, deliveries] = pending.items() else {
                panic!("{pending:?}")
            };
            let is_recent = Value::Bool(idle_ms.integer() < 3_600_000);
            parts.push(Value::Array(vec![
                id.clone(),
                consumer.clone(),
                is_recent,
                deliveries.clone(),
            ]));
        }
    }
    parts
}
