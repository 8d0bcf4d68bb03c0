use proptest::prelude::*;

use super::*;
use crate::transcript::{args, step};
use crate::{Context, Error, Kind};

fn evaluate(program: &Program, version: u64, steps: u64) -> (Outcome, Slot) {
    let mut slot = Slot::new(None, Context::new(1, 0));
    let outcome = program.evaluate(&mut slot, version, &mut Budget::new(steps), |it, _, budget| {
        budget.spend(1000).map(|()| Reply::Bulk(it.source.clone()))
    });
    (outcome, slot)
}

fn every_step() -> Program {
    let steps = vec![
        Step::Store(Entry::new(Kind::Hash, "h".into(), Some(u64::MAX))),
        step("INCR k"),
        Step::Delete,
        step("INCR k"),
        Step::Script(Script::new("s".into(), args("k"), args("a b"), true)),
    ];
    Program::conditional(300, steps)
}

fn every_reply() -> Outcome {
    let pairs = vec![(Reply::Null, Reply::NullArray)];
    Outcome::Replies(vec![
        Reply::Array(vec![Reply::OK, Reply::Status("é".into()), Error::SYNTAX.into()]),
        Reply::Set([0, -1, i64::MIN, i64::MAX].map(Reply::Integer).into()),
        Reply::Push(vec![Reply::bulk("b"), Reply::Text("t".into()), Reply::Bool(true)]),
        Reply::Map(pairs.clone()),
        Reply::Pairs(pairs),
        Reply::Double(-0.1),
        Reply::Coordinate(13.4),
    ])
}

#[test]
fn a_failed_step_does_not_stop_the_others() {
    let (outcome, slot) = evaluate(&every_step(), 300, 2000);
    let wrong_type = Error::WRONG_TYPE.into();
    let replies = vec![Reply::OK, wrong_type, Reply::OK, Reply::Integer(1), Reply::bulk("s")];
    assert_eq!(outcome, Outcome::Replies(replies));
    assert_eq!(slot.into_entry(), Some(Entry::new(Kind::String, "1".into(), None)));
}

#[test]
fn a_program_without_replies_changes_nothing() {
    for (version, steps, expected) in
        [(0, 2000, Outcome::VersionDiffers), (300, 500, Outcome::TooSlow)]
    {
        let (outcome, slot) = evaluate(&every_step(), version, steps);
        assert_eq!((outcome, slot.entry(), slot.is_changed()), (expected, None, false));
    }
}

#[test]
fn commands_pay_for_the_bytes_that_they_touch() {
    let run = |line: &str| {
        let steps = [vec![step("SETRANGE k 1000000 x")], vec![step(line); 63]].concat();
        evaluate(&Program::new(steps), 0, Budget::SHARD.remaining()).0
    };
    assert_ne!(run("STRLEN k"), Outcome::TooSlow);
    assert_eq!(run("APPEND k x"), Outcome::TooSlow);
    assert_eq!(run("GET k"), Outcome::TooSlow);
}

#[test]
fn the_replies_of_a_program_are_limited_together() {
    let run = |reads: usize| {
        let steps = [vec![step("SETRANGE k 1000000 x")], vec![step("GET k"); reads]].concat();
        let (outcome, slot) = evaluate(&Program::new(steps), 0, Budget::FULL.remaining());
        (outcome == Outcome::TooSlow, slot.is_changed())
    };
    assert_eq!(run(200), (false, true));
    assert_eq!(run(300), (true, false));
}

#[test]
fn a_program_knows_what_it_may_do() {
    let facts = |it: Program| (it.is_read_only(), it.needs_space(), it.has_script());
    assert_eq!(facts(Program::new(vec![step("GET k")])), (true, false, false));
    assert_eq!(facts(Program::new(vec![step("GET k"), step("DEL k")])), (false, false, false));
    assert_eq!(facts(every_step()), (false, true, true));
}

#[test]
fn encodings_round_trip() {
    let program = every_step();
    assert_eq!(Program::decode(&program.encode()).as_ref(), Ok(&program));
    let bound = Program::HEADER_BYTES + program.steps.iter().map(Step::encoded_len).sum::<usize>();
    assert!(program.encode().len() <= bound);
    for outcome in [every_reply(), Outcome::VersionDiffers, Outcome::TooSlow] {
        let bytes = outcome.encode();
        assert_eq!(outcome.encode_within(bytes.len()).as_ref(), Some(&bytes));
        assert_eq!(outcome.encode_within(bytes.len() - 1), None);
        assert_eq!(Outcome::decode(&bytes), Ok(outcome));
    }
}

/// Nodes of different releases exchange these bytes.
#[test]
fn the_encodings_are_stable() {
    let program = b"\x01\x01\xac\x02\x05\x02\x01\x01h\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\
        \x00\x02\x04INCR\x01k\x03\x00\x02\x04INCR\x01k\x01\x01\x01s\x01\x01k\x02\x01a\x01b";
    assert_eq!(every_step().encode(), program[..]);
    let replies = vec![Reply::OK, Reply::Integer(-2), Reply::Array(vec![Reply::bulk("v")])];
    assert_eq!(
        Outcome::Replies(replies).encode(),
        b"\x01\x00\x03\x00\x03\x03\x0a\x01\x04\x01v"[..]
    );
}

#[test]
fn decoding_names_what_is_wrong() {
    let decode = |bytes: &'static [u8]| Program::decode(&Bytes::from_static(bytes)).unwrap_err();
    assert_eq!(decode(b"\x02"), DecodeError::Version(2));
    assert_eq!(decode(b"\x01\x00\x01\x00\x01\x03GET"), DecodeError::Command);
    assert_eq!(decode(b"\x01\x00\xff\xff\xff\xff\x7f"), DecodeError::Malformed);
    assert_eq!(decode(b"\x01\x00\x00\x00"), DecodeError::Malformed);
    let bytes = every_step().encode();
    assert!((0..bytes.len()).all(|end| Program::decode(&bytes.slice(..end)).is_err()));
}

#[test]
fn nesting_is_bounded() {
    let decode_nested = |depth| {
        let reply = (0..depth).fold(Reply::Null, |inner, _| Reply::Array(vec![inner]));
        Outcome::decode(&Outcome::Replies(vec![reply]).encode())
    };
    assert!(decode_nested(MAX_REPLY_DEPTH).is_ok());
    assert_eq!(decode_nested(MAX_REPLY_DEPTH + 1), Err(DecodeError::Malformed));
}

proptest! {
    #[test]
    fn damaged_bytes_are_refused_or_mean_something(at: prop::sample::Index, byte: u8) {
        let damage = |bytes: Bytes| {
            let mut bytes = bytes.to_vec();
            *at.get_mut(&mut bytes) = byte;
            Bytes::from(bytes)
        };
        if let Ok(program) = Program::decode(&damage(every_step().encode())) {
            prop_assert_eq!(Program::decode(&program.encode()), Ok(program));
        }
        if let Ok(outcome) = Outcome::decode(&damage(every_reply().encode())) {
            prop_assert!(Outcome::decode(&outcome.encode()).is_ok());
        }
    }
}
