//! The encodings, which are stored on disk and sent to other releases.

use std::fmt::Debug;

use kvorum_register::{Ballot, Lineage, Marks, Message, Term};

use crate::lineage::lineage_of;

const TERM: Term = Term::new(1, 300, 2);
const BALLOT: Ballot = Ballot::new(TERM, 7);

/// Checks that a value has these bytes, that decoding takes exactly them, and that it needs all.
fn check<T: Copy + Debug + PartialEq>(
    value: T,
    bytes: &[u8],
    encode: impl Fn(T, &mut Vec<u8>),
    decode: impl Fn(&mut &[u8]) -> Option<T>,
) {
    let mut out = Vec::new();
    encode(value, &mut out);
    assert_eq!(out, bytes, "{value:?}");
    out.push(0xee);
    let mut rest = &out[..];
    assert_eq!((decode(&mut rest), rest), (Some(value), &[0xee][..]));
    for length in 0..bytes.len() {
        assert_eq!(decode(&mut &bytes[..length]), None, "{length} bytes of {value:?}");
    }
}

#[test]
fn ballots_keep_their_format() {
    check(TERM, &[1, 0xac, 2, 2], Term::encode, Term::decode);
    check(BALLOT, &[1, 0xac, 2, 2, 7], Ballot::encode, Ballot::decode);
    let largest = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
    for (counter, bytes) in [(0, &[0][..]), (127, &[127]), (128, &[0x80, 1]), (u64::MAX, &largest)]
    {
        let ballot = Ballot::new(Term::default(), counter);
        check(ballot, &[&[0, 0, 0], bytes].concat(), Ballot::encode, Ballot::decode);
    }
}

#[test]
fn marks_keep_their_format() {
    let mut marks = Marks::default();
    (marks.promise, marks.floor, marks.ceiling) = (Term::new(3, 4, 5), BALLOT, 9);
    check(marks, &[3, 4, 5, 1, 0xac, 2, 2, 7, 9], Marks::encode, Marks::decode);
}

#[test]
fn messages_keep_their_format() {
    for (message, kind, numbers) in [
        (Message::Prepare(TERM), 1, [0, 0, 0]),
        (Message::Promise { term: TERM, version: 8, schema: 9 }, 2, [0, 8, 9]),
        (Message::Refuse(TERM), 3, [0, 0, 0]),
        (Message::Spread { mark: BALLOT, schema: 9 }, 4, [7, 0, 9]),
        (Message::Confirm(BALLOT), 5, [7, 0, 0]),
        (Message::Floor(BALLOT), 6, [7, 0, 0]),
    ] {
        let bytes = [&[kind, 1, 0xac, 2, 2][..], &numbers].concat();
        check(message, &bytes, Message::encode, Message::decode);
    }
}

#[test]
fn lineages_keep_their_format() {
    let records = [1, 2, 3, 4].map(|round| Ballot::new(Term::new(1, round, 0), 5));
    let expected: [&[u8]; 4] = [
        &[0, 0, 0, 0, 0],
        &[1, 1, 1, 0, 5, 0, 0, 0, 0],
        &[2, 1, 1, 0, 5, 1, 2, 0, 5, 0, 0, 0, 0],
        &[2, 1, 2, 0, 5, 1, 3, 0, 5, 1, 1, 0, 5],
    ];
    for (last, bytes) in expected.into_iter().enumerate() {
        check(lineage_of(&records[..=last]), bytes, |it, out| it.encode(out), Lineage::decode);
    }
}

#[test]
fn invalid_bytes_are_refused() {
    assert_eq!(Term::decode(&mut &[1, 1, 0x80, 2][..]), None, "a place of 256");
    assert_eq!(Term::decode(&mut &[&[0x80; 10][..], &[0; 3]].concat()[..]), None, "a long number");
    assert_eq!(Lineage::decode(&mut &[3; 20][..]), None, "three ancestors");
    for kind in [0, 7] {
        assert_eq!(Message::decode(&mut &[kind; 10][..]), None, "kind {kind}");
    }
}
