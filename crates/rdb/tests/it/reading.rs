//! Intact files.

use std::io::{self, Read};
use std::ops::ControlFlow;

use kvorum_rdb::{Element, Error, Item, Outcome, Reader, is_rdb};

use crate::samples::{self, file_of, listpack};

/// Returns one byte at a time.
struct Trickle<'a>(&'a [u8]);

impl Read for Trickle<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(&mut buffer[..1])
    }
}

pub(crate) fn values(
    source: impl Read,
    limit: usize,
) -> Result<Vec<(Vec<Element>, Outcome)>, Error> {
    let mut reader = Reader::new(source)?;
    let mut values = Vec::new();
    while let Some(item) = reader.next_item()? {
        if let Item::Key { .. } = item {
            let mut elements = Vec::new();
            let outcome = reader.read_value(limit, |element| {
                elements.push(element);
                ControlFlow::Continue(())
            })?;
            values.push((elements, outcome));
        }
    }
    Ok(values)
}

pub(crate) fn items(source: impl Read) -> Result<Vec<Item>, Error> {
    let mut reader = Reader::new(source)?;
    std::iter::from_fn(|| reader.next_item().transpose()).collect()
}

#[test]
fn each_encoding_is_read_or_skipped_or_left_after_one_element() {
    let samples = samples::all();
    let file = file_of(samples.iter().map(|sample| (sample.code, &sample.value[..])));
    let read = values(Trickle(&file), 100).unwrap();
    assert_eq!(read.len(), samples.len());
    for (sample, value) in samples.iter().zip(read) {
        assert_eq!(value, (sample.elements.clone(), Outcome::Complete), "code {}", sample.code);
    }
    assert_eq!(items(&file[..]).unwrap().len(), samples.len());

    let mut reader = Reader::new(&file[..]).unwrap();
    for _ in &samples {
        reader.next_item().unwrap();
        assert_eq!(reader.read_value(100, |_| ControlFlow::Break(())).unwrap(), Outcome::Stopped);
    }
    assert_eq!(reader.next_item().unwrap(), None);
}

#[test]
fn a_large_element_ends_only_its_own_value() {
    let packed = listpack(&[b"\x81a", b"\x85large", b"\x81b"]);
    let file = file_of([(20, &packed[..]), (2, b"\x02\x06larger\x01b"), (2, b"\x01\x04fits")]);
    let member = |name: &'static str| vec![Element::Member(name.into())];
    let expected = [
        (member("a"), Outcome::ElementTooLarge(5)),
        (vec![], Outcome::ElementTooLarge(6)),
        (member("fits"), Outcome::Complete),
    ];
    assert_eq!(values(&file[..], 4).unwrap(), expected);
}

#[test]
fn what_is_not_decoded_is_named() {
    let module = b"\x81\xbd\xe7\x2d\xa2\xbb\x1e\xb4\x00\x02\x01\x05\x01e\x03\0\0\0\0\x00";
    let parts: &[&[u8]] = &[
        b"REDIS0014\xfa\x05ctime\xc0\x07\xf5\x14#!lua name=jobs\nbody\xf7",
        module,
        b"\xfe\x03\xfb\x02\x00\xf4\x01\x01\x01\xfc\xe8\x03\0\0\0\0\0\0\xf8\x01\xf9\x01",
        b"\xf3\x01meta\x02\x05\x00\x07\x01v",
        module,
        b"\x1c\x01a\x01\x01\x00\x00\x03\x01x\xff\0\0\0\0\0\0\0\0",
    ];
    let describe = |item| match item {
        Item::Foreign { key, type_name } => {
            format!("{:?} in {} until {:?}: {type_name}", key.name, key.database, key.expires_at_ms)
        }
        other => format!("{other:?}"),
    };
    let found: Vec<_> = items(&parts.concat()[..]).unwrap().into_iter().map(describe).collect();
    let expected = [
        r#"Aux { name: b"ctime", value: b"7" }"#,
        r#"Library { name: "jobs" }"#,
        r#"ModuleData { module: "vectorset" }"#,
        r#"b"v" in 3 until Some(1000): vectorset"#,
        r#"b"a" in 3 until None: array"#,
    ];
    assert_eq!(found, expected);
}

#[test]
fn valkey_has_its_own_meanings_for_the_newer_codes() {
    let rest =
        b"\xf3\x01j\x01\x00\x05\x16\x01k\x01\x01f\x01v\x05\0\0\0\0\0\0\0\xff\0\0\0\0\0\0\0\0";
    let field = Element::Field { name: "f".into(), value: "v".into(), expires_at_ms: Some(5) };
    let read = values(&[b"VALKEY080", &rest[..]].concat()[..], 9).unwrap();
    assert_eq!(read, [(vec![field], Outcome::Complete)]);
    let unknown = items(&[b"REDIS0012", &rest[6..]].concat()[..]);
    assert!(matches!(unknown, Err(Error::UnknownType { code: 22, version: 12 })));
}

#[test]
fn only_the_mark_of_a_transfer_may_follow_the_end() {
    let with = |rest: &[u8]| items(&[&file_of([])[..], rest].concat()[..]);
    assert!(with(&[b'f'; 40]).is_ok());
    for rest in [&b"*1\r\n$4\r\nPING\r\n"[..], &[b'f'; 41], &[b'x'; 40]] {
        assert!(matches!(with(rest), Err(Error::TrailingData)));
    }
}

#[test]
fn text_is_not_taken_for_a_file() {
    assert!(is_rdb(b"REDIS0009\xfa") && is_rdb(b"VALKEY080\xff"));
    for text in [&b"REDIS0009\tvalue"[..], b"REDIS0009", b"REDIS+009\xfa", b""] {
        assert!(!is_rdb(text));
    }
    assert!(matches!(items(&b"a\tb\n"[..]), Err(Error::NotRdb)));
}
