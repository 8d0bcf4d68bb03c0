use std::collections::BTreeSet;

use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;

use super::*;
use crate::number::format_integer;

const KINDS: [Kind; 4] = [Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet];

fn string() -> impl Strategy<Value = Bytes> {
    let short = vec(prop::sample::select(&b"-01a\xff"[..]), 0..4);
    prop_oneof![4 => short, 1 => vec(any::<u8>(), 120..140)].prop_map(Bytes::from)
}

/// Collections whose elements are distinct and in their stored order.
fn collection() -> impl Strategy<Value = Collection> {
    let score = prop_oneof![Just(0.0), Just(f64::INFINITY), Just(-1.5), prop::num::f64::NORMAL];
    prop_oneof![
        btree_map(string(), string(), 0..9)
            .prop_map(|fields| Collection::Hash(fields.into_iter().rev().collect())),
        vec(string(), 0..140).prop_map(Collection::List),
        btree_set(string(), 0..9).prop_map(|members| {
            let mut members = Vec::from_iter(members);
            members.sort_by(|left, right| encoding::member_order(left, right));
            Collection::Set(members)
        }),
        btree_map(string(), score, 0..9).prop_map(|members| {
            let mut members = Vec::from_iter(members);
            members.sort_by(|left, right| left.1.total_cmp(&right.1));
            Collection::SortedSet(members)
        }),
    ]
}

#[test]
fn the_stored_format_is_fixed() {
    let fields = vec![("b".into(), "1".into()), ("a".into(), "".into()), ("b".into(), "22".into())];
    let members = ["a", "10", "-1", "9", "-10", "", "9"].map(Bytes::from).to_vec();
    let scores = vec![("a".into(), 1.5), ("c".into(), -0.0), ("b".into(), 0.0)];
    let long = [b"\x02\x01x\xac\x02", &[7; 300][..]].concat();
    for (collection, bytes) in [
        (Collection::Hash(fields), &b"\x02\x01b\x0222\x01a\x00"[..]),
        (Collection::List(vec!["x".into(), vec![7; 300].into()]), &long),
        (Collection::List(Vec::new()), b""),
        (Collection::Set(members), b"\x06\x03-10\x02-1\x00\x019\x01a\x0210"),
        (
            Collection::SortedSet(scores),
            b"\x03\x01b\0\0\0\0\0\0\0\0\x01c\0\0\0\0\0\0\0\0\x01a\0\0\0\0\0\0\xf8\x3f",
        ),
    ] {
        assert_eq!(collection.encode().unwrap(), bytes);
        assert_eq!(validate(collection.kind(), bytes), Ok(()));
    }
}

#[test]
fn each_fault_is_refused() {
    use EncodingError::{Duplicate, InvalidScore, Malformed, Unordered};
    for (kind, bytes, error) in [
        (Kind::List, &b"\x00"[..], Malformed),
        (Kind::List, b"\x02\x01a", Malformed),
        (Kind::List, b"\x01\x01a\x05", Malformed),
        (Kind::List, b"\x01\x81\x00a", Malformed),
        (Kind::List, b"\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", Malformed),
        (Kind::Hash, b"\x01\x01a", Malformed),
        (Kind::Hash, b"\x03\x01a\x00\x01b\x00\x01a\x00", Duplicate),
        (Kind::Set, b"\x02\x01b\x01a", Unordered),
        (Kind::Set, b"\x02\x01a\x01a", Duplicate),
        (Kind::SortedSet, b"\x01\x01a\0\0\0\0\0\0\0\x80", InvalidScore),
        (Kind::SortedSet, b"\x01\x01a\0\0\0\0\0\0\xf8\x7f", InvalidScore),
        (Kind::SortedSet, b"\x02\x01a\0\0\0\0\0\0\xf8\x3f\x01b\0\0\0\0\0\0\0\0", Unordered),
        (Kind::SortedSet, b"\x02\x01a\0\0\0\0\0\0\0\0\x01a\0\0\0\0\0\0\xf8\x3f", Duplicate),
    ] {
        assert_eq!(validate(kind, bytes), Err(error), "{bytes:?}");
    }
    assert_eq!(Collection::SortedSet(vec![("a".into(), f64::NAN)]).encode(), Err(InvalidScore));
    assert_eq!(Collection::decode(Kind::String, &"a".into()), Err(EncodingError::NotACollection));
}

proptest! {
    #[test]
    fn decoding_reverses_encoding(collection in collection()) {
        let bytes = collection.encode().unwrap();
        prop_assert_eq!(Collection::decode(collection.kind(), &bytes), Ok(collection));
    }

    #[test]
    fn only_the_canonical_encoding_is_valid(
        collection in collection(),
        position: prop::sample::Index,
        byte in prop_oneof![0..4u8, any::<u8>()],
    ) {
        let mut bytes = collection.encode().unwrap().to_vec();
        let position = position.index(bytes.len() + 1);
        bytes.splice(position..bytes.len().min(position + 1), [byte]);
        let bytes = Bytes::from(bytes);
        for decoded in KINDS.iter().flat_map(|kind| Collection::decode(*kind, &bytes)) {
            prop_assert_eq!(&decoded.encode().unwrap(), &bytes);
        }
    }

    #[test]
    fn integers_in_a_set_are_in_numeric_order(
        numbers in vec(prop_oneof![-120..120i64, any::<i64>()], 0..20),
    ) {
        let set = Collection::Set(numbers.iter().copied().map(format_integer).collect());
        let sorted = BTreeSet::from_iter(numbers).into_iter().map(format_integer).collect();
        let decoded = Collection::decode(Kind::Set, &set.encode().unwrap());
        prop_assert_eq!(decoded, Ok(Collection::Set(sorted)));
    }
}
