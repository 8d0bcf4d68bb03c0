//! Feeds corrupt encodings to the record and context decoders, from a fixed seed.

#![expect(clippy::unwrap_used, reason = "a failure here fails the test")]

mod properties;

use kvorum_record::{ActorId, Record};
use kvorum_vclock::{Context, Dot, Timestamp};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

const CASES: usize = 3000;

/// A last-write-wins record, or a causal one with siblings.
fn records() -> impl Strategy<Value = Record> {
    let write = (0..4u64, any::<Option<[u8; 3]>>(), proptest::option::of(1..2000u64));
    (any::<bool>(), vec(write, 1..5)).prop_map(|(is_causal, writes)| {
        let mut record = None;
        for (millis, (actor, value, expiry)) in (1..).zip(writes) {
            let dot = Dot { time: Timestamp::from_parts(millis, 0), actor: ActorId(actor) };
            let (expiry, value) = (value.and(expiry), value.as_ref().map(|value| &value[..]));
            record = Some(if is_causal {
                let unseen = Context::default();
                Record::causal(record.as_ref(), &unseen, dot, value, expiry, 1 << 20).unwrap().0
            } else {
                Record::lww(dot, value, expiry)
            });
        }
        record.unwrap()
    })
}

/// Checks a valid input, then the same input with one byte changed, and truncated.
fn check(valid: impl Strategy<Value = Vec<u8>>, accepts: fn(&[u8]) -> bool) {
    let (cases, mut runner) = ((valid, any::<(Index, u8)>()), TestRunner::deterministic());
    let mut accepted = 0;
    for _ in 0..CASES {
        let (mut input, (at, byte)) = cases.new_tree(&mut runner).unwrap().current();
        assert!(accepts(&input), "{input:?}");
        *at.get_mut(&mut input) = byte;
        accepted += usize::from(accepts(&input));
        accepts(&input[..at.index(input.len())]);
    }
    assert!((CASES / 10..CASES).contains(&accepted), "{accepted} corrupt inputs were accepted");
}

#[test]
fn a_corrupt_record_is_rejected_or_usable() {
    check(records().prop_map(|record| record.as_bytes().to_vec()), properties::record);
}

#[test]
fn a_corrupt_context_is_rejected_or_usable() {
    let encoded = records().prop_map(|record| {
        let mut bytes = Vec::new();
        record.context().encode(&mut bytes);
        bytes
    });
    check(encoded, properties::context);
}
