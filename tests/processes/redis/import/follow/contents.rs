//! Compares databases with ordinary commands, and shares no code with `kvctl`.

use std::collections::BTreeMap;

use crate::redis::harness::{Raw, Value, random, request, words};

/// By key: a hash of its type and value, and its expiry time or -1.
pub(super) type Contents = BTreeMap<Vec<u8>, (u64, i64)>;

pub(super) fn contents(server: &mut Raw) -> Contents {
    let mut all = Contents::new();
    let mut cursor = "0".to_owned();
    loop {
        let page = server.run(&format!("SCAN {cursor} COUNT 500"));
        let [next, keys] = page.items() else { panic!("{page:?}") };
        let keys: Vec<_> = keys.items().iter().map(Value::text).collect();
        let kinds = for_each(server, keys.iter().map(|key| format!("TYPE {key}")));
        let times = for_each(server, keys.iter().map(|key| format!("PEXPIRETIME {key}")));
        let values = for_each(server, keys.iter().zip(&kinds).map(read_command));
        for (((key, kind), time), value) in keys.into_iter().zip(kinds).zip(times).zip(values) {
            let kind = kind.text();
            let hash = random((&kind, canonical(&kind, &value)));
            all.insert(key.into_bytes(), (hash, time.integer()));
        }
        cursor = next.text();
        if cursor == "0" {
            return all;
        }
    }
}

#[track_caller]
pub(super) fn assert_equal(copy: &Contents, original: &Contents, tolerance_ms: u64) {
    assert!(!original.is_empty());
    let differs = |key: &&Vec<u8>| match (copy.get(*key), original.get(*key)) {
        (Some(left), Some(right)) => left.0 != right.0 || left.1.abs_diff(right.1) > tolerance_ms,
        _ => true,
    };
    let describe = |key: &Vec<u8>| {
        format!("{}: {:?}, not {:?}", key.escape_ascii(), copy.get(key), original.get(key))
    };
    let differing: Vec<_> =
        original.keys().chain(copy.keys()).filter(differs).take(10).map(describe).collect();
    assert!(differing.is_empty(), "{differing:#?}");
}

pub(super) fn for_each(server: &mut Raw, commands: impl Iterator<Item = String>) -> Vec<Value> {
    let requests: Vec<_> = commands.map(|command| request(&words(&command))).collect();
    server.send_bytes(&requests.concat());
    requests.iter().map(|_| server.read()).collect()
}

fn read_command((key, kind): (&String, &Value)) -> String {
    match &*kind.text() {
        "string" => format!("GET {key}"),
        "hash" => format!("HGETALL {key}"),
        "list" => format!("LRANGE {key} 0 -1"),
        "set" => format!("SMEMBERS {key}"),
        "zset" => format!("ZRANGE {key} 0 -1 WITHSCORES"),
        _ => format!("XINFO STREAM {key} FULL COUNT 0"),
    }
}

/// The strings of a value, in an order that does not depend on the server.
fn canonical(kind: &str, value: &Value) -> Vec<Vec<u8>> {
    let sorted = |width| {
        let mut groups: Vec<_> = value.items().chunks(width).collect();
        groups.sort();
        groups.concat().iter().flat_map(strings).collect()
    };
    // Servers write the same score with different digits.
    let scored = |pair: &[Value]| {
        format!("{} {:e}", pair[0].text(), pair[1].text().parse::<f64>().unwrap()).into_bytes()
    };
    match kind {
        "hash" => sorted(2),
        "set" => sorted(1),
        "zset" => value.items().chunks(2).map(scored).collect(),
        "stream" => {
            let mut parts = vec![field(value, "last-generated-id"), field(value, "entries")];
            for group in field(value, "groups").items() {
                parts.extend([field(group, "name"), field(group, "last-delivered-id")]);
                for pending in field(group, "pending").items() {
                    parts.extend([0, 1, 3].map(|index| &pending.items()[index]));
                }
            }
            parts.into_iter().flat_map(strings).collect()
        }
        _ => strings(value),
    }
}

fn strings(value: &Value) -> Vec<Vec<u8>> {
    match value {
        Value::Bulk(bytes) => vec![bytes.clone()],
        Value::Integer(number) => vec![number.to_string().into_bytes()],
        Value::Array(items) => items.iter().flat_map(strings).collect(),
        other => panic!("{other:?} is no value"),
    }
}

fn field<'a>(info: &'a Value, name: &str) -> &'a Value {
    let pair = info.items().chunks(2).find(|pair| pair[0] == Value::bulk(name));
    &pair.unwrap_or_else(|| panic!("{info:?} has no {name}"))[1]
}
