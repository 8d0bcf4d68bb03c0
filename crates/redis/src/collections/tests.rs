//! What the differential test cannot compare with Redis: order, randomness, limits, large and
//! malformed values. One example of each type pins the replies where Redis is not installed.

use std::collections::BTreeSet;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::{Collection, HASHES, LISTS, SETS, SORTED_SETS, validate};
use crate::run::run;
use crate::{Budget, Command, Context, Entry, Kind, Reply, Slot};

const FILLS: [&str; 4] =
    ["hset k a 1 b 2 c 3", "rpush k a b c", "sadd k a b c", "zadd k 1 a 2 b 3 c"];

fn slot_with(entry: Option<Entry>) -> Slot {
    Slot::new(entry, Context::new(1000, 7))
}

/// An unchanged slot with the result of a command.
fn filled(line: &str) -> Slot {
    let mut slot = slot_with(None);
    call(&mut slot, line);
    slot_with(slot.into_entry())
}

fn call(slot: &mut Slot, line: &str) -> Reply {
    let args: Vec<_> = line.split(' ').map(|word| Bytes::from(word.to_owned())).collect();
    run(Command::find(&args[0]).unwrap(), slot, &args, &mut { Budget::FULL }).unwrap()
}

/// The leaves of a reply, separated by spaces.
fn show(reply: &Reply) -> String {
    match reply {
        Reply::Array(items) | Reply::Set(items) => Vec::from_iter(items.iter().map(show)).join(" "),
        Reply::Map(pairs) | Reply::Pairs(pairs) => {
            Vec::from_iter(pairs.iter().flat_map(|pair| [show(&pair.0), show(&pair.1)])).join(" ")
        }
        Reply::Bulk(bytes) => bytes.escape_ascii().to_string(),
        Reply::Integer(number) => number.to_string(),
        Reply::Double(number) => number.to_string(),
        Reply::Status(text) => text.to_string(),
        Reply::Error(error) => error.to_string(),
        _ => "nil".to_owned(),
    }
}

#[track_caller]
fn expect(slot: &mut Slot, steps: &[(&str, &str)]) {
    for (line, expected) in steps {
        assert_eq!(show(&call(slot, line)), *expected, "{line}");
    }
}

#[test]
fn a_hash_keeps_the_order_of_insertion() {
    let steps = [
        ("hset k z 1 a 2 z 3 m 4", "3"),
        ("hset k a longer b 5", "1"),
        ("hdel k z z x", "1"),
        ("hincrby k z -2", "-2"),
        ("hincrbyfloat k m 0.5", "4.5"),
        ("hgetall k", "a longer m 4.5 b 5 z -2"),
        ("hscan k 0 match [a-b] count 1", "0 a longer b 5"),
    ];
    expect(&mut slot_with(None), &steps);
}

#[test]
fn a_list_is_changed_at_both_ends_and_inside() {
    let steps = [
        ("lpush k b a", "2"),
        ("rpush k a c a", "5"),
        ("lpos k a rank -2 count 0", "2 0"),
        ("lrem k -2 a", "2"),
        ("linsert k after b x", "4"),
        ("rpoplpush k k", "c"),
        ("lmove k k left left", "c"),
        ("rpop k 2", "x b"),
        ("lrange k -100 100", "c a"),
    ];
    expect(&mut slot_with(None), &steps);
}

#[test]
fn a_set_lists_integers_in_numeric_order() {
    let steps = [
        ("sadd k 10 -1 9", "3"),
        ("sadd k 100 9 -20 0 0", "3"),
        ("smembers k", "-20 -1 0 9 10 100"),
        ("sinter k k", "-20 -1 0 9 10 100"),
        ("sdiffstore k k k", "0"),
    ];
    expect(&mut slot_with(None), &steps);
}

#[test]
fn a_sorted_set_is_ordered_by_score_and_then_by_member() {
    let steps = [
        ("zadd k 2 b 2 aa -0 z 5 x", "4"),
        ("zadd k ch 9 b 2 b 1 x 3 y", "4"),
        ("zrange k 0 -1 withscores", "z 0 x 1 aa 2 b 2 y 3"),
        ("zrange k (3 0 byscore rev limit 1 2", "aa x"),
        ("zunionstore k 2 k k weights 1 -2", "5"),
        ("zpopmax k 3", "z 0 x -1 b -2"),
    ];
    expect(&mut slot_with(None), &steps);
}

#[test]
fn a_write_without_effect_counts_as_a_change_only_where_redis_counts_it() {
    let [hash, list, set, sorted_set] = FILLS;
    for (fill, lines, is_changed) in [
        (hash, &["hdel k x", "hsetnx k a 9", "hincrby k a x"][..], false),
        (hash, &["hset k a 1", "hincrby k a 0"], true),
        (list, &["lrem k 0 x", "lpop k 0", "linsert k before x y"], false),
        (list, &["ltrim k 0 -1", "lset k 0 a", "lmove k k left left"], true),
        (set, &["sadd k a", "srem k x", "spop k 0", "smove k k a"], false),
        (sorted_set, &["zadd k 1 a", "zincrby k 0 a", "zremrangebyrank k 5 6"], false),
        (sorted_set, &["zadd k 9 a 1 a"], true),
    ] {
        for line in lines {
            let mut slot = filled(fill);
            call(&mut slot, line);
            assert_eq!(slot.is_changed(), is_changed, "{line}");
        }
    }
}

#[test]
fn a_change_keeps_the_expiry_and_a_store_replaces_it() {
    let bytes = filled("sadd k a").into_entry().unwrap().bytes;
    let context = Context { default_ttl_ms: Some(50), ..Context::new(1000, 0) };
    let mut slot = Slot::new(Some(Entry::new(Kind::Set, bytes, Some(9000))), context);
    let steps = [("sadd k b", "1"), ("pttl k", "8000"), ("sunionstore k k", "2"), ("pttl k", "50")];
    expect(&mut slot, &steps);
    expect(&mut slot, &[("srem k a b", "2"), ("pttl k", "-2")]);
}

#[test]
fn a_collection_cannot_outgrow_the_size_limit() {
    let context = Context { max_value_bytes: 8, ..Context::new(0, 0) };
    let mut slot = Slot::new(None, context);
    expect(&mut slot, &[("rpush k abc de", "2")]);
    assert!(show(&call(&mut slot, "lset k 1 def")).contains("would have 9 bytes"));
    expect(&mut slot, &[("lrange k 0 -1", "abc de")]);
}

#[test]
fn random_elements_are_distinct_and_every_choice_occurs() {
    for (fill, line) in [(0, "hrandfield k 2"), (2, "srandmember k 2"), (3, "zrandmember k 2")] {
        let mut slot = filled(FILLS[fill]);
        let seen: BTreeSet<_> = (0..200).map(|_| show(&call(&mut slot, line))).collect();
        assert_eq!(Vec::from_iter(seen), ["a b", "a c", "b a", "b c", "c a", "c b"]);
    }
    let mut slot = filled(FILLS[0]);
    let seen = (0..100).map(|_| show(&call(&mut slot, "hrandfield k -1 withvalues")));
    assert_eq!(Vec::from_iter(BTreeSet::from_iter(seen)), ["a 1", "b 2", "c 3"]);
}

#[test]
fn spop_removes_what_it_returns() {
    let mut slot = filled("sadd k a b c d e f");
    let replies = ["spop k", "spop k 3", "smembers k"].map(|line| show(&call(&mut slot, line)));
    let mut members: Vec<_> = replies.iter().flat_map(|reply| reply.split(' ')).collect();
    members.sort_unstable();
    assert_eq!(members, ["a", "b", "c", "d", "e", "f"]);
}

#[test]
fn a_short_command_cannot_multiply_a_value_without_limit() {
    let large = "x".repeat(1 << 19);
    let members: String = (0..2000).map(|number| format!(" {number}")).collect();
    for (fill, line, error) in [
        ("sadd k a".to_owned(), "srandmember k -100001".to_owned(), "for a negative count"),
        (format!("sadd k {large}"), "srandmember k -33".to_owned(), "the limit is 16777216"),
        (format!("hset k a {large}"), format!("hmget k{}", " a".repeat(33)), "limit is 16777216"),
        (format!("sadd k{members}"), format!("sunion{}", " k".repeat(502)), "name each key once"),
    ] {
        let reply = show(&call(&mut filled(&fill), &line));
        assert!(reply.contains(error), "{reply:.200}");
    }
}

/// With work in proportion to elements times arguments, this test would take many minutes.
#[test]
fn commands_take_as_many_arguments_as_a_large_collection_has_elements() {
    let args = |each: fn(u32) -> String| (0..50_000).map(each).collect::<String>();
    let (names, pairs) = (args(|n| format!(" {n}")), args(|n| format!(" {} {n}", n % 7)));
    let fields = args(|n| format!(" {n} v"));
    for (add, items, remove) in
        [("hset", &fields, "hdel"), ("sadd", &names, "srem"), ("zadd", &pairs, "zrem")]
    {
        let mut slot = slot_with(None);
        assert_eq!(call(&mut slot, &format!("{add} k{items}")), Reply::Integer(50_000));
        assert_eq!(call(&mut slot, &format!("{add} k{items}")), Reply::Integer(0));
        assert_eq!(call(&mut slot, &format!("{remove} k{names}")), Reply::Integer(50_000));
    }
}

/// The type, and lines with any of its commands. Most have the right number of arguments.
fn commands() -> impl Strategy<Value = (usize, Vec<String>)> {
    const WORDS: &[&str] =
        &["0", "1", "1", "2", "-1", "-2", "a", "b", "k", "left", "-", "+", "inf"];
    let line = (any::<Index>(), vec(select(WORDS), 8), select(&[0, 0, 1, 2, 4][..]));
    (0..4usize, vec(line, 40)).prop_map(|(group, lines)| {
        let lines = lines.into_iter().map(|(index, words, extra)| {
            let command = index.get([HASHES, LISTS, SETS, SORTED_SETS][group]);
            let extra = if command.arity < 0 { extra } else { 0 };
            let count = usize::from(command.arity.unsigned_abs()) - 2 + extra;
            [&[command.name, "k"], &words[..count]].concat().join(" ")
        });
        (group, lines.collect())
    })
}

proptest! {
    #[test]
    fn commands_keep_the_encoding_valid((group, lines) in commands()) {
        let mut slot = filled(FILLS[group]);
        for line in lines {
            let before = slot.entry().cloned();
            if let Reply::Error(_) = call(&mut slot, &line) {
                prop_assert_eq!(slot.entry(), before.as_ref(), "{}", line);
            }
            if let Some(entry) = slot.entry() {
                prop_assert_eq!(validate(entry.kind, &entry.bytes), Ok(()), "{}", line);
            }
        }
    }

    #[test]
    fn no_command_panics_on_a_malformed_value(
        (group, lines) in commands(),
        damage in vec((any::<Index>(), prop_oneof![0..6u8, Just(b'a'), Just(0xff)]), 1..4),
    ) {
        let Entry { kind, bytes, .. } = filled(FILLS[group]).into_entry().unwrap();
        let mut bytes = bytes.to_vec();
        for (index, byte) in damage {
            *index.get_mut(&mut bytes) = byte;
        }
        let bytes = Bytes::from(bytes);
        prop_assert_eq!(Collection::decode(kind, &bytes).is_ok(), validate(kind, &bytes).is_ok());
        for line in lines {
            call(&mut slot_with(Some(Entry::new(kind, bytes.clone(), None))), &line);
        }
    }
}
