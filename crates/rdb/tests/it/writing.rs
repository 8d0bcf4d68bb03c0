//! Written values.

use kvorum_rdb::{Element, Encoder, Item, Kind, Outcome, Writer};

use crate::laws::{elements_of, payload_of};
use crate::reading::{items, values};
use crate::samples::{entry, id, pending};

#[test]
fn a_payload_has_the_checksum_of_redis() {
    // Redis 8.8 has returned this for `DUMP` of a hash, and Valkey 9.1 the second.
    let field = |name: &'static str, value: &'static str| Element::Field {
        name: name.into(),
        value: value.into(),
        expires_at_ms: None,
    };
    let redis = b"\x19\xe8\x0d\xab\xe7\xa2\x01\0\0\x16\x16\0\0\0\x06\0\x81b\x02\x81x\x02\0\x01\
                  \x81a\x02\x01\x01\0\x01\xff\x0e\0\x42\xa7\x7e\x5c\x5c\x38\x47\x51";
    assert_eq!(elements_of(redis).unwrap(), [field("b", "x"), field("a", "1")]);
    let valkey = b"\x04\x02\x01a\xc0\x01\x01b\x01x\x50\0\x75\x1c\xc5\xe4\x30\xc9\x0c\xb3";
    assert_eq!(elements_of(valkey).unwrap(), [field("a", "1"), field("b", "x")]);
}

#[test]
fn a_file_may_be_taken_in_any_pieces() {
    let mut body = Vec::new();
    let mut encoder = Encoder::new(Kind::String);
    encoder.push(Element::Piece(vec![7; 300_000].into()), &mut body);
    let mut writer = Writer::file();
    writer.select(70);
    writer.key(b"k", Some(u64::MAX), encoder.finish(&mut body));
    let mut file = Vec::new();
    for piece in body.chunks(70_001) {
        writer.body(piece);
        file.extend(writer.take());
    }
    let size = file.len() + writer.unwritten_bytes();
    file.extend(writer.finish());
    assert_eq!(file.len(), size);

    let Some(Item::Key { key, .. }) = items(&file[..]).unwrap().pop() else { panic!("no key") };
    assert_eq!((key.database, key.expires_at_ms), (70, Some(i64::MAX as u64)));
    let pieces = [262_144, 37_856].map(|length| Element::Piece(vec![7; length].into()));
    assert!(values(&file[..], 0).unwrap() == [(pieces.to_vec(), Outcome::Complete)]);
}

#[test]
fn a_stream_has_counters_only_if_they_cannot_be_derived() {
    // The longer values have the sizes at which the encoding of an item changes.
    let sizes = (0..250).chain([4095, 4096, 16_377, 16_378, 16_379]);
    let names = ["a", "a", "b"].into_iter().cycle();
    let entries = sizes.zip(names).map(|(size, name)| {
        entry(id(size as u64 * 70_000, u64::MAX - size as u64), name, vec![b'x'; size])
    });
    let entries: Vec<_> = entries.collect();
    let last_id = id(u64::MAX, 0);
    for (deleted, entries_added, entries_read, version) in [
        (0, 255, Some(255), 9),
        (1, 255, Some(255), 10),
        (0, 256, Some(255), 10),
        (0, 255, None, 10),
    ] {
        let rest = vec![
            Element::Metadata { last_id, max_deleted_id: id(deleted, 0), entries_added },
            Element::Group { name: "g".into(), last_delivered_id: last_id, entries_read },
            Element::Consumer { group: "g".into(), name: "c".into(), seen_at_ms: 1 },
            pending(id(9, 9), "c", 2),
            Element::Consumer { group: "g".into(), name: "d".into(), seen_at_ms: 3 },
            pending(id(1, 1), "d", 4),
        ];
        let elements = [entries.clone(), rest].concat();
        let payload = payload_of(Kind::Stream, elements.clone());
        assert_eq!(payload[payload.len() - 10], version);
        assert!(elements_of(&payload).unwrap() == elements);

        let mut body = Vec::new();
        let mut old = Encoder::new(Kind::Stream).without_counters();
        for element in elements {
            old.push(element, &mut body);
        }
        assert!(!old.finish(&mut body).needs_redis_7());
    }
}
