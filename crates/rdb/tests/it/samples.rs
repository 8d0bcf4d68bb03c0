//! A value in each encoding, assembled from the description of the format.

use bytes::Bytes;
use kvorum_rdb::{Element, StreamId};

pub(crate) struct Sample {
    pub(crate) code: u8,
    pub(crate) value: Vec<u8>,
    pub(crate) elements: Vec<Element>,
}

/// A file without a checksum, whose keys are all named `k`.
pub(crate) fn file_of<'a>(values: impl IntoIterator<Item = (u8, &'a [u8])>) -> Vec<u8> {
    let mut file = b"REDIS0014\xfe\x00".to_vec();
    for (code, value) in values {
        file.extend([&[code][..], b"\x01k", value].concat());
    }
    file.extend(b"\xff\0\0\0\0\0\0\0\0");
    file
}

/// A listpack as a string. Each item has its encoding, and fewer than 128 bytes.
pub(crate) fn listpack(items: &[&[u8]]) -> Vec<u8> {
    let body: Vec<u8> =
        items.iter().flat_map(|item| [item, &[item.len() as u8][..]].concat()).collect();
    let size = (body.len() as u32 + 7).to_le_bytes();
    string(&[&size[..], &(items.len() as u16).to_le_bytes(), &body, b"\xff"].concat())
}

/// The same for a ziplist. The reader does not use the sizes for reading backwards.
fn ziplist(items: &[&[u8]]) -> Vec<u8> {
    let body: Vec<u8> = items.iter().flat_map(|item| [b"\0", *item].concat()).collect();
    let size = (body.len() as u32 + 11).to_le_bytes();
    string(&[&size[..], &[0; 4], &(items.len() as u16).to_le_bytes(), &body, b"\xff"].concat())
}

fn string(bytes: &[u8]) -> Vec<u8> {
    [&(0x4000 | bytes.len() as u16).to_be_bytes()[..], bytes].concat()
}

pub(crate) fn id(ms: u64, sequence: u64) -> StreamId {
    StreamId { ms, sequence }
}

fn raw_id(ms: u64, sequence: u64) -> Vec<u8> {
    [ms.to_be_bytes(), sequence.to_be_bytes()].concat()
}

fn members(names: &'static str) -> Vec<Element> {
    names.split(' ').map(|name| Element::Member(name.into())).collect()
}

fn field(expires_at_ms: Option<u64>) -> Element {
    Element::Field { name: "f".into(), value: "7".into(), expires_at_ms }
}

fn scored(score: f64) -> Element {
    Element::Scored { member: "m".into(), score }
}

pub(crate) fn entry(id: StreamId, name: &'static str, value: impl Into<Bytes>) -> Element {
    Element::Entry { id, fields: vec![(name.into(), value.into())] }
}

pub(crate) fn pending(id: StreamId, consumer: &'static str, delivered_at_ms: u64) -> Element {
    let consumer = consumer.into();
    Element::Pending { group: "g".into(), id, consumer, delivered_at_ms, deliveries: 1 }
}

/// The entries 5-1 and 7-0 with a deleted one between them, their number, and the last id.
fn stream_entries() -> Vec<u8> {
    let master: &[&[u8]] = &[b"\x02", b"\x01", b"\x01", b"\x81a", b"\0"];
    let first: &[&[u8]] = &[b"\x02", b"\0", b"\0", b"\x81x", b"\x04"];
    let deleted: &[&[u8]] = &[b"\x03", b"\x01", b"\0", b"\x81y", b"\x04"];
    let last: &[&[u8]] = &[b"\0", b"\x02", b"\xdf\xff", b"\x01", b"\x81b", b"\x09", b"\x06"];
    let node = listpack(&[master, first, deleted, last].concat());
    [b"\x01\x10", &raw_id(5, 1)[..], &node, b"\x02\x07\x00"].concat()
}

fn streams() -> [Sample; 2] {
    let time = 9_u64.to_le_bytes();
    let delivery = |id: Vec<u8>| [&id[..], &time, b"\x01"].concat();
    let elements = |max_deleted_id, entries_added| {
        let group = Bytes::from("g");
        vec![
            entry(id(5, 1), "a", "x"),
            entry(id(7, 0), "b", "9"),
            Element::Metadata { last_id: id(7, 0), max_deleted_id, entries_added },
            Element::Group {
                name: group.clone(),
                last_delivered_id: id(7, 0),
                entries_read: Some(entries_added),
            },
            Element::Consumer { group, name: "c".into(), seen_at_ms: 9 },
            pending(id(6, 1), "c", 9),
        ]
    };
    let oldest: &[&[u8]] = &[
        &stream_entries(),
        b"\x01\x01g\x07\x00\x01",
        &delivery(raw_id(6, 1)),
        b"\x01\x01c",
        &time,
        b"\x01",
        &raw_id(6, 1),
    ];
    let newest: &[&[u8]] = &[
        &stream_entries(),
        b"\x05\x01\x06\x01\x03\x01\x01g\x07\x00\x03\x02",
        &delivery(raw_id(6, 1)),
        &delivery(raw_id(7, 0)),
        b"\x01\x01c",
        &time,
        &time,
        b"\x01",
        &raw_id(6, 1),
        b"\x01",
        &raw_id(7, 0),
        b"\x0a\x0a\x01\x01p\x01\x01i\x07\x00\x01\x00",
    ];
    let with_released = [elements(id(6, 1), 3), vec![pending(id(7, 0), "", 9)]].concat();
    [
        Sample { code: 15, value: oldest.concat(), elements: elements(id(0, 0), 2) },
        Sample { code: 27, value: newest.concat(), elements: with_released },
    ]
}

pub(crate) fn all() -> Vec<Sample> {
    let sample = |code, value: &[u8], elements| Sample { code, value: value.to_vec(), elements };
    let piece = |text: &'static str| vec![Element::Piece(text.into())];
    let time = 1000_u64.to_le_bytes();
    let numbers =
        listpack(&[b"\x7f", b"\xd0\x00", b"\xf1\x00\x80", b"\xf2\xff\xff\xff", b"\xe0\x01a"]);
    let old_numbers = ziplist(&[b"\xfd", b"\xfe\x80", b"\xf0\x00\x00\x80", b"\x40\x01a"]);
    let ttls = listpack(&[b"\x81f", b"\x07", b"\0", b"\x81f", b"\x07", b"\x05"]);
    let mut samples = vec![
        sample(0, b"\0", piece("")),
        sample(0, b"\xc1\x00\x80", piece("-32768")),
        sample(0, b"\xc3\x08\x0e\x01ab\xe0\x02\x01\x00c", piece("ababababababac")),
        sample(1, b"\x02\x01a\xc0\xff", members("a -1")),
        sample(3, b"\x02\x01m\x031.5\x01m\xff", vec![scored(1.5), scored(f64::NEG_INFINITY)]),
        sample(4, b"\x01\x01f\x017", vec![field(None)]),
        sample(5, &[b"\x01\x01m", &0.1_f64.to_le_bytes()[..]].concat(), vec![scored(0.1)]),
        sample(11, b"\x0c\x02\0\0\0\x02\0\0\0\xfe\xff\x01\x01", members("-2 257")),
        sample(12, &ziplist(&[b"\x01m", b"\x03inf"]), vec![scored(f64::INFINITY)]),
        sample(13, &ziplist(&[b"\x01f", b"\xf8"]), vec![field(None)]),
        sample(14, &[b"\x01", &old_numbers[..]].concat(), members("12 -128 -8388608 a")),
        sample(17, &listpack(&[b"\x81m", b"\x03"]), vec![scored(3.0)]),
        sample(
            18,
            &[b"\x02\x01\x01z\x02", &numbers[..]].concat(),
            members("z 127 -4096 -32768 -1 a"),
        ),
        sample(
            24,
            &[&time[..], b"\x02\0\x01f\x017\x03\x01f\x017"].concat(),
            vec![field(None), field(Some(1002))],
        ),
        sample(25, &[&time[..], &ttls].concat(), vec![field(None), field(Some(5))]),
    ];
    samples.extend(streams());
    samples
}
