use proptest::prelude::*;

use super::*;
use crate::testing::{pair, read, row, shown};
use crate::{Format, ReadOptions};

fn line(key: &[u8], values: &[(&[u8], Option<u64>)], has_default_ttl: bool) -> String {
    let mut line = Vec::new();
    let mut record = row(key, values);
    for value in &mut record.values {
        if has_default_ttl && value.expiry == Expiry::Unspecified {
            value.expiry = Expiry::Never;
        }
    }
    assert_eq!(write(&record, &mut line), Loss::default());
    String::from_utf8(line).unwrap()
}

fn only(file: &str) -> Entry {
    let mut entries = read(Format::Jsonl, file.as_bytes(), ReadOptions::default()).unwrap();
    assert_eq!(entries.len(), 1, "{file}");
    entries.remove(0)
}

/// After 1973.
const AT: u64 = 4_102_444_800_000;

#[test]
fn default_fields_are_omitted() {
    assert_eq!(line(b"k", &[(b"v", None)], false), "{\"key\":\"k\",\"value\":\"v\"}\n");
    assert_eq!(
        line(b"\xff\x00", &[(b"\xff", Some(5))], false),
        concat!(
            r#"{"key":"/wA=","key_encoding":"base64","value":"/w==","#,
            r#""encoding":"base64","expires_at":5}"#,
            "\n"
        )
    );
    assert_eq!(
        line(b"k", &[(b"a", Some(5)), (b"\xff", None)], false),
        concat!(
            r#"{"key":"k","values":[{"value":"a","expires_at":5},"#,
            r#"{"value":"/w==","encoding":"base64"}]}"#,
            "\n"
        )
    );
    assert_eq!(line(b"k", &[], false), "");
}

#[test]
fn a_null_expiry_means_never() {
    assert_eq!(
        line(b"k", &[(b"v", None)], true),
        "{\"key\":\"k\",\"value\":\"v\",\"expires_at\":null}\n"
    );
    let expiry = |file| only(file).record.unwrap().values[0].expiry;
    assert_eq!(expiry(r#"{"key":"k","value":"v","expires_at":null}"#), Expiry::Never);
    assert_eq!(expiry(r#"{"key":"k","value":"v"}"#), Expiry::Unspecified);
    assert_eq!(expiry(r#"{"key":"k","values":[{"value":"v","expires_at":null}]}"#), Expiry::Never);
}

#[test]
fn siblings_are_read_as_one_record() {
    let two = only(r#"{"key":"k","values":[{"value":"v"},{"value":"w"}]}"#).record.unwrap();
    assert_eq!(two.values.iter().map(|value| &value.bytes[..]).collect::<Vec<_>>(), [b"v", b"w"]);
}

#[test]
fn objects_are_read_from_lines_an_array_or_over_lines() {
    let both = [(1, "a".to_owned(), "1".to_owned()), (2, "b".to_owned(), "2".to_owned())];
    let jsonl = |file: &str| shown(Format::Jsonl, file.as_bytes(), ReadOptions::default());
    let (a, b) = (r#"{"key":"a","value":"1"}"#, r#"{"key":"b","value":"2"}"#);
    for file in [
        format!("{a}\n{b}"),
        format!("{a}\r\n{b}\r\n"),
        format!("{a}\r{b}\r"),
        format!("[{a},\n{b}]"),
        format!("{a},\n{b}"),
        format!("{a}\n\u{feff}{b}"),
        format!("[{a}]\n\u{feff}[{b}]"),
    ] {
        assert_eq!(jsonl(&file), both, "{file}");
    }
    let blank = format!("\n \n{a}\n\n{b}\n\n");
    assert_eq!(jsonl(&blank).iter().map(|(line, ..)| *line).collect::<Vec<_>>(), [3, 5]);
    let spread = "\n{\n  \"key\": \"a\",\n  \"value\": \"1\"\n}\n{\"key\":\"b\",\n\"value\":\"2\"}";
    assert_eq!(jsonl(spread).iter().map(|(line, ..)| *line).collect::<Vec<_>>(), [2, 6]);
    // A truncated line does not affect the next one.
    let broken = jsonl(&format!("{{\"key\":\"x\",\"value\":\"\n{b}"));
    assert!(
        broken.len() == 2 && broken[0].2.contains("truncated") && broken[1].1 == "b",
        "{broken:?}"
    );
}

#[test]
fn a_bad_line_is_isolated_after_a_long_first_line() {
    let first = format!(r#"{{"key":"a","value":"{}"}}"#, "v".repeat(70_000));
    let good = "{\"key\":\"b\",\"value\":\"2\"}\n".repeat(1000);
    let file = format!("{first}\n{{\"key\":\"x\",\"value\":\"\n{good}");
    let entries = read(Format::Jsonl, file.as_bytes(), ReadOptions::default()).unwrap();
    assert_eq!(entries.len(), 1002);
    assert_eq!(
        entries
            .iter()
            .filter(|entry| entry.record.is_err())
            .map(|entry| entry.line)
            .collect::<Vec<_>>(),
        [2]
    );
    // An array may be on a single line.
    let array = format!("[{first},{first}]");
    assert_eq!(read(Format::Jsonl, array.as_bytes(), ReadOptions::default()).unwrap().len(), 2);
}

#[test]
fn names_in_other_letter_case_and_times_in_other_spellings_are_understood() {
    let expected = Ok(pair(b"a", b"b", Expiry::At(AT)));
    for end in ["4102444800000.0", "\"4102444800000\"", "\"2100-01-01T00:00:00Z\""] {
        assert_eq!(
            only(&format!(r#"{{"Key":"a","VALUE":"b","expires_at":{end}}}"#)).record,
            expected
        );
    }
}

#[test]
fn an_object_whose_fields_would_be_lost_is_a_bad_line() {
    for line in [
        r#"{"key":"a","value":"b","ttl":60}"#,
        r#"{"key":"a","values":[{"value":"b","expires_in_ms":60}]}"#,
        r#"{"key":"a","value":"b","memcached_flags":-1}"#,
    ] {
        let message = only(line).record.unwrap_err().to_string();
        assert!(message.starts_with("unknown fields would be lost"), "{message}");
    }
    let shown_by_get = r#"{"key":"a","found":true,"values":[{"value":"b","encoding":"utf8",
        "actor":"00","timestamp":"7.2","expires_at":null,"expires_in_ms":null}],"replicas":{}}"#;
    for line in [r#"{"key":"a","value":"b","ttl":null}"#, &shown_by_get.replace('\n', "")] {
        assert!(only(line).record.is_ok(), "{line}");
    }
}

#[test]
fn unknown_fields_are_ignored_on_request_and_noted_once() {
    let file = "{\"key\":\"a\",\"value\":\"b\",\"colour\":\"red\"}\n".repeat(2);
    let mut reader = JsonReader::new(file.as_bytes(), true);
    let entries = [(); 2].map(|()| reader.next().unwrap().unwrap());
    assert!(entries[0].note.as_ref().unwrap().ends_with("ignored: colour"));
    assert_eq!((&entries[1].note, entries[1].record.is_ok()), (&None, true));
}

#[test]
fn invalid_objects_get_readable_errors() {
    for (line, message) in [
        ("{", "truncated"),
        ("7", "the number 7, but expected an object"),
        ("{\"key\":\"k\" \"value\"", "invalid JSON at column 12:"),
        (r#"{"value":"v"}"#, "no \"key\""),
        (r#"{"key":"k"}"#, "no \"value\""),
        (r#"{"key":"k","value":1}"#, "\"value\" is the number 1; write it in quotes: \"1\""),
        (r#"{"key":"k","value":{"a":1}}"#, "\"value\" is an object, but must be text in quotes"),
        (r#"{"key":"k","value":"v","encoding":"hex"}"#, "use \"base64\""),
        (r#"{"key":"k","value":"v?","encoding":"base64"}"#, "not valid base64"),
        (r#"{"key":"k","value":"v","values":[]}"#, "exclude"),
        (r#"{"key":"k","values":[]}"#, "empty"),
        (r#"{"key":"k","values":["v"]}"#, "\"values\" has text"),
        (r#"{"key":"k","key":"l","value":"v"}"#, "\"key\" occurs twice"),
        (r#"{"key":"k","value":"v"} x"#, "invalid JSON at column 25:"),
        (r#"{"key":"k","value":"v","expires_at":-1}"#, "write milliseconds since 1970"),
        (r#"{"key":"k","value":"v","expires_at":4102444800}"#, "4102444800 is in February 1970"),
    ] {
        let error = only(line).record.unwrap_err().0;
        assert!(error.contains(message), "{line}: {error}");
        for rust in ["u64", "string", "struct", "enum", "variant", "EOF", "field `"] {
            assert!(!error.contains(rust), "{line}: {error}");
        }
    }
    let old =
        read(Format::Jsonl, b"{\"key\":\"k\",\"value\":\"\xe9\"}", ReadOptions::default()).unwrap();
    assert!(old[0].record.as_ref().unwrap_err().0.contains("--encoding windows-1252"));
}

proptest! {
    #[test]
    fn any_bytes_and_expiries_round_trip(
        key: Vec<u8>,
        values in prop::collection::vec((any::<Vec<u8>>(), prop::option::of(AT..)), 1..4),
    ) {
        let shown: Vec<(&[u8], Option<u64>)> =
            values.iter().map(|(value, end)| (&value[..], *end)).collect();
        let line = line(&key, &shown, true);
        prop_assert_eq!(line.matches('\n').count(), 1);
        let found = only(&line).record.unwrap();
        prop_assert_eq!(&found.key[..], &key[..]);
        let ends = |end: &Option<u64>| end.map_or(Expiry::Never, Expiry::At);
        let back: Vec<_> =
            found.values.iter().map(|value| (value.bytes.to_vec(), value.expiry)).collect();
        prop_assert_eq!(
            back,
            values.iter().map(|(value, end)| (value.clone(), ends(end))).collect::<Vec<_>>()
        );
    }
}
