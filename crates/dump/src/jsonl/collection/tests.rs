use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::{OutputFormat, jsonl};

fn record(collection: &Collection, expiry: Expiry) -> Record {
    let value = Value::typed(collection.kind().tag(), collection.encode().unwrap(), expiry);
    Record::new("k".into(), vec![value])
}

fn written(record: &Record) -> String {
    let mut line = Vec::new();
    assert!(!OutputFormat::Jsonl.write(record, &mut line).record);
    String::from_utf8(line).unwrap()
}

fn read(line: &str) -> Result<Record, BadLine> {
    jsonl::parse(line.as_bytes()).map(|(record, _)| record)
}

#[test]
fn the_lines_of_collections_are_stable() {
    let binary = || Bytes::from_static(b"\xff");
    for (collection, expiry, fields) in [
        (
            Collection::Hash(vec![("name".into(), binary())]),
            Expiry::At(4_102_444_800_000),
            r#""hash","value":{"name":"/w=="},"encoding":"base64","expires_at":4102444800000"#,
        ),
        (
            Collection::Hash(vec![(binary(), "v".into())]),
            Expiry::Never,
            concat!(
                r#""hash","value":{"/w==":"v"},"encoding":"utf8","field_encoding":"base64","#,
                r#""expires_at":null"#
            ),
        ),
        (
            Collection::List(vec!["b".into(), "a".into(), "b".into()]),
            Expiry::Unspecified,
            r#""list","value":["b","a","b"],"encoding":"utf8""#,
        ),
        (
            Collection::Set(vec![binary()]),
            Expiry::Unspecified,
            r#""set","value":["/w=="],"encoding":"base64""#,
        ),
        (
            Collection::SortedSet(vec![("z".into(), 1.5), ("a".into(), f64::INFINITY)]),
            Expiry::Unspecified,
            r#""zset","value":{"z":"1.5","a":"inf"},"encoding":"utf8""#,
        ),
    ] {
        let record = record(&collection, expiry);
        let line = format!("{{\"key\":\"k\",\"type\":{fields}}}\n");
        assert_eq!(written(&record), line);
        assert_eq!(read(&line), Ok(record));
    }
}

#[test]
fn a_part_of_a_stream_is_written_as_it_is_read() {
    let line = concat!(
        r#"{"key":"k","part":2,"last":false,"type":"stream","value":["#,
        r#"{"metadata":{"last_id":"9-0","max_deleted_id":"8-0","entries_added":3}},"#,
        r#"{"entry":{"id":"5-1","fields":[["YQ==","/w=="],["YQ==",""]]}},"#,
        r#"{"group":{"name":"Zw==","last_delivered_id":"5-1","entries_read":null}},"#,
        r#"{"consumer":{"group":"Zw==","name":"Yw==","seen_at":7}},"#,
        r#"{"pending":{"group":"Zw==","id":"5-1","consumer":"Yw==","delivered_at":6,"#,
        r#""deliveries":2}}],"encoding":"base64"}"#,
    );
    let record = read(line).unwrap();
    assert_eq!(written(&record).trim_end(), line);
    let shown = Elements::decode(Kind::Stream.tag(), &record.values[0].bytes).unwrap();
    assert_eq!(shown.to_string(), r#"(stream) {5-1: {"a": "\xff", "a": ""}}"#);
}

#[test]
fn scores_may_be_numbers_and_the_expiry_a_date() {
    let line = r#"{"value":{"a":-2,"b":0.5},"expires_at":"2100-01-01T00:00:00Z","type":"ZSET",
                   "key":"k"}"#;
    let sorted = Collection::SortedSet(vec![("a".into(), -2.0), ("b".into(), 0.5)]);
    assert_eq!(read(line), Ok(record(&sorted, Expiry::At(4_102_444_800_000))));
}

#[test]
fn a_type_next_to_a_string_is_an_unknown_field() {
    let (record, unknown) = jsonl::parse(br#"{"key":"k","type":"hash","value":"5d41"}"#).unwrap();
    assert_eq!(record.values, [Value::new("5d41".into(), Expiry::Unspecified)]);
    assert_eq!(unknown, ["type"]);
}

#[test]
fn a_malformed_collection_is_a_bad_line() {
    for (fields, why) in [
        (r#""stream","value":[{"entry":{"id":"x","fields":[]}}]"#, "not a stream id"),
        (r#""list","value":["a"],"last":true"#, "need each other"),
        (r#""string","value":["a"]"#, "use hash, list, set, zset or stream"),
        (r#""list","value":[]"#, "the list is empty"),
        (r#""list","value":{"a":"b"}"#, "must be an array"),
        (r#""hash","value":["a","b"]"#, "must be an object"),
        (r#""hash","value":{"a":1}"#, "write it in quotes"),
        (r#""list","value":[["a"]]"#, "expected a string"),
        (r#""zset","value":{"a":"nan"}"#, "not a number"),
        (r#""set","value":["!"],"encoding":"base64""#, "not valid base64"),
        (r#""set","value":["a"],"field_encoding":"base64""#, "only a hash"),
        (r#""set","value":["a"],"ttl":5"#, "unknown field `ttl`"),
    ] {
        let BadLine(message) = read(&format!("{{\"key\":\"k\",\"type\":{fields}}}")).unwrap_err();
        assert!(message.contains(why), "{fields}: {message}");
    }
}

#[test]
fn a_collection_may_have_as_many_elements_as_fit_in_an_entry() {
    let line =
        |count| format!(r#"{{"key":"k","type":"list","value":[{}""]}}"#, "\"\",".repeat(count));
    let list = Collection::List(vec![Bytes::new(); 100_001]);
    assert!(read(&line(100_000)) == Ok(record(&list, Expiry::Unspecified)));
    assert!(read(&line(MAX_COLLECTION)).unwrap_err().0.contains("more than 1048576 elements"));
}

#[test]
fn a_collection_that_a_format_cannot_hold_is_not_written() {
    let list = record(&Collection::List(vec!["a".into()]), Expiry::Never);
    let with = |value| Record::new("k".into(), vec![value]);
    let unknown = with(Value { tag: 9, ..list.values[0].clone() });
    let malformed = with(Value { bytes: "\x05a".into(), ..list.values[0].clone() });
    let mut out = Vec::new();
    assert!(OutputFormat::Tsv.write(&list, &mut out).record);
    assert!(OutputFormat::Jsonl.write(&unknown, &mut out).record);
    assert!(OutputFormat::Jsonl.write(&malformed, &mut out).record);
    assert_eq!(out, b"");
}

fn collections() -> impl Strategy<Value = Collection> {
    let string = || {
        prop_oneof![
            3 => ".{0,4}".prop_map(Bytes::from),
            1 => vec(any::<u8>(), 0..4).prop_map(Bytes::from),
        ]
    };
    let score = || proptest::num::f64::ANY.prop_filter("a score", |it| !it.is_nan());
    prop_oneof![
        vec((string(), string()), 1..4).prop_map(Collection::Hash),
        vec(string(), 1..4).prop_map(Collection::List),
        vec(string(), 1..4).prop_map(Collection::Set),
        vec((string(), score()), 1..4).prop_map(Collection::SortedSet),
    ]
}

proptest! {
    #[test]
    fn any_collection_is_imported_exactly(collection in collections()) {
        let record = record(&collection, Expiry::Never);
        prop_assert_eq!(read(&written(&record)), Ok(record));
    }
}
