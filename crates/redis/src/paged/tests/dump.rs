//! `DUMP` and `RESTORE`, with pages and without.

use kvorum_rdb::{Element, Encoder, Writer};

use super::*;
use crate::collections::{StreamId, StreamPart};

fn restore(key: &str, ttl: &str, payload: &[u8], options: &str) -> Vec<Bytes> {
    let start = args(&format!("RESTORE {key} {ttl}"));
    [start, vec![Bytes::copy_from_slice(payload)], args(options)].concat()
}

fn call(disk: &mut Disk, request: &[Bytes], budget: &mut Budget) -> Result<String, Interruption> {
    let mut result = Ok(Reply::Null);
    disk.transact(|database| {
        result = database.run(Command::resolve(request).unwrap(), request, budget);
    });
    result.map(|reply| render(&reply))
}

fn run(disk: &mut Disk, request: &[Bytes]) -> String {
    call(disk, request, &mut { Budget::FULL }).unwrap()
}

fn dump(disk: &mut Disk, key: &str) -> Bytes {
    let Reply::Bulk(payload) = disk.run(&format!("DUMP {key}")) else { panic!("no payload") };
    payload
}

/// A payload with a right checksum, which states one element or one node.
fn payload(kind: kvorum_rdb::Kind, element: Element, body: &[u8]) -> Vec<u8> {
    let mut encoder = Encoder::new(kind);
    encoder.push(element, &mut Vec::new());
    let mut writer = Writer::payload(encoder.finish(&mut Vec::new()));
    writer.body(body);
    writer.finish()
}

fn list_with(body: &[u8]) -> Vec<u8> {
    payload(kvorum_rdb::Kind::List, Element::Member("a".into()), body)
}

#[test]
fn a_value_of_any_type_and_size_replaces_another_unchanged() {
    for count in [2, 700] {
        let mut disk = Disk::default();
        for command in ["RPUSH list", "SADD set", "HSET hash", "ZADD zset"] {
            disk.run(&format!("{command} {}", pairs(count)));
        }
        for number in 1..=count {
            disk.run(&format!("XADD stream {number} f {number:01000}"));
        }
        disk.check(
            "SET string text => OK
             XGROUP CREATE stream g 0 => OK
             XREADGROUP GROUP g c STREAMS stream > => NestedMap
             XDEL stream 1 => 1",
        );
        for key in ["list", "set", "hash", "zset", "stream", "string"] {
            let payload = dump(&mut disk, key);
            assert_eq!(run(&mut disk, &restore("copy", "5000", &payload, "REPLACE")), "OK");
            assert!(disk.flat("copy") == disk.flat(key), "{key} of {count}");
            assert_eq!(disk.run("PTTL copy"), Reply::Integer(5000));
        }
    }
}

#[test]
fn options_and_times_are_those_of_redis() {
    let mut database = transcript::Database::new();
    database.check("SADD set a => 1");
    let Reply::Bulk(payload) = database.run(&args("DUMP set")) else { panic!("no payload") };
    for (ttl, options, reply, left_ms) in [
        ("0", "IDLETIME 5", "OK", -1),
        ("-1", "", "BUSYKEY Target key name already exists.", -1),
        ("-1", "REPLACE", "ERR Invalid TTL value, must be >= 0", -1),
        ("1", "REPLACE IDLETIME 1 FREQ 1", "ERR syntax error", -1),
        ("1", "REPLACE FREQ 256", "ERR Invalid FREQ value, must be >= 0 and <= 255", -1),
        ("1000009", "REPLACE ABSTTL FREQ 255", "OK", 9),
        ("0", "ABSTTL REPLACE", "OK", -1),
        ("1000000", "REPLACE ABSTTL", "OK", -2),
    ] {
        assert_eq!(render(&database.run(&restore("k", ttl, &payload, options))), reply);
        assert_eq!(database.run(&args("PTTL k")), Reply::Integer(left_ms), "{ttl} {options}");
    }
    database.check("DUMP k => nil");
}

#[test]
fn a_damaged_payload_changes_nothing() {
    let mut flipped = list_with(b"\x01a");
    flipped[3] ^= 1;
    let large = [&b"\x80\x00\x10\x00\x00"[..], &vec![0; 1 << 20]].concat();
    for (payload, reply) in [
        (flipped, "ERR DUMP payload version or checksum are wrong"),
        (list_with(b"\x02a"), "ERR Bad data format"),
        // This reference points before the start, which only decompression shows.
        (list_with(b"\xc3\x02\x03\x20\x00"), "ERR Bad data format"),
        (list_with(&large), "ERR the element would have 1048576 bytes"),
    ] {
        for (ttl, options) in [("0", "REPLACE"), ("1", "REPLACE ABSTTL")] {
            let request = restore("k", ttl, &payload, options);
            let mut disk = Disk::default();
            disk.run("RPUSH k a");
            assert!(run(&mut disk, &request).starts_with(reply), "{reply}");
            disk.check("LRANGE k 0 -1 => ['a']");

            let mut flat = transcript::Database::new();
            flat.context.max_value_bytes -= 1;
            flat.check("RPUSH k a => 1");
            assert!(render(&flat.run(&request)).starts_with(reply), "{reply}");
            flat.check("LRANGE k 0 -1 => ['a']");
        }
    }
}

#[test]
fn a_payload_that_expands_beyond_the_memory_is_not_decompressed() {
    // One byte and 4,000 references stand for 1,056,001 bytes.
    let references = b"\xe0\xff\x00".repeat(4000);
    let bomb = list_with(&[&b"\xc3\x6e\xe2\x80\x00\x10\x1d\x01\x00a"[..], &references].concat());
    let mut budget = Budget::FULL.with_memory(1 << 20);
    let result = call(&mut Disk::default(), &restore("k", "0", &bomb, ""), &mut budget);
    assert!(result == Err(Interruption::Exhausted) && budget.lacks_memory(), "{result:?}");
}

#[test]
fn a_stream_is_refused_without_a_journal() {
    let mut disk = Disk::default();
    disk.run("XADD s 1 f v");
    let reply = transcript::Database::new().run(&restore("s", "0", &dump(&mut disk, "s"), ""));
    assert!(render(&reply).contains("a stream needs a journal"), "{reply:?}");
}

#[test]
fn a_group_from_a_server_without_counters_has_a_lag() {
    let last_id = StreamId::new(2, 0);
    let entry = |id| StreamPart::Entry { id, fields: vec![("f".into(), "v".into())] };
    let parts = Collection::Stream(vec![
        entry(StreamId::new(1, 0)),
        entry(last_id),
        StreamPart::Group { name: "g".into(), last_delivered_id: last_id, entries_read: None },
        StreamPart::Metadata { last_id, max_deleted_id: StreamId::default(), entries_added: 0 },
    ]);
    let mut disk = Disk::default();
    disk.transact(|database| {
        database.append(&"s".into(), &parts, &mut { Budget::FULL }).unwrap().unwrap();
    });
    disk.run("XADD s 3 f v");
    let groups = render(&disk.run("XINFO GROUPS s"));
    assert!(groups.contains("'entries-read': 2, 'lag': 1"), "{groups}");
}
