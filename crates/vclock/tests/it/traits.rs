//! The standard traits of clocks and versions: `PartialOrd`, `Display` and those of `serde`.

use std::cmp::Ordering;

use kvorum_vclock::{Causality, Context, Dot, Hlc, Lamport, Siblings, Timestamp, VClock};
use proptest::prelude::*;

/// Not a string or a number, so it cannot be a key in JSON.
type Actor = (u8, bool);

fn at(millis: u64) -> Timestamp {
    Timestamp::from_parts(millis, 0)
}

fn clock(counters: [u64; 3]) -> VClock<Actor> {
    (0..).map(|actor| (actor, true)).zip(counters).collect()
}

fn context(millis: [u64; 3]) -> Context<Actor> {
    (0..).map(|actor| (actor, true)).zip(millis.map(at)).collect()
}

/// Three replicas after random blind writes, overwrites and merges.
fn replicas() -> impl Strategy<Value = [Siblings<Actor, u64>; 3]> {
    prop::collection::vec((0..4u8, 0..3usize, 0..3usize), 0..12).prop_map(|steps| {
        let mut replicas = [Siblings::new(), Siblings::new(), Siblings::new()];
        for (time, (step, here, there)) in (1..).zip(steps) {
            let other = replicas[there].clone();
            let seen = if step == 0 { Context::new() } else { other.context() };
            if step < 2 {
                let dot = Dot { time: at(time), actor: (here as u8, true) };
                replicas[here].put(&seen, dot, time).expect("times increase");
            } else {
                replicas[here].merge(&other);
            }
        }
        replicas
    })
}

fn conflict() -> Siblings<&'static str, &'static str> {
    let mut record = Siblings::new();
    let seen = Context::from_iter([("x", at(1))]);
    for (actor, millis, value) in [("x", 2, "red"), ("y", 3, "blue")] {
        record.put(&seen, Dot { time: at(millis), actor }, value).expect("times increase");
    }
    record
}

/// Derives an order from `a <= b` and `b <= a`.
fn order(at_most: bool, at_least: bool) -> Option<Ordering> {
    (at_most || at_least).then(|| at_least.cmp(&at_most))
}

proptest! {
    #[test]
    fn clocks_are_ordered_pointwise(
        a in prop::array::uniform3(0..3u64),
        b in prop::array::uniform3(0..3u64),
    ) {
        let expected = order((0..3).all(|i| a[i] <= b[i]), (0..3).all(|i| b[i] <= a[i]));
        prop_assert_eq!(clock(a).partial_cmp(&clock(b)), expected);
        prop_assert_eq!(context(a).partial_cmp(&context(b)), expected);
        prop_assert_eq!(clock(a) == clock(b), expected == Some(Ordering::Equal));
        prop_assert_eq!(context(a) == context(b), expected == Some(Ordering::Equal));
    }

    #[test]
    fn records_are_ordered_by_merging([a, b, _] in replicas()) {
        let mut merged = a.clone();
        merged.merge(&b);
        prop_assert_eq!(a.partial_cmp(&b), order(merged == b, merged == a));
    }
}

#[test]
fn records_that_differ_only_in_values_are_unordered() {
    let other = conflict().try_map(|_, _| Ok::<_, ()>("green")).unwrap();
    assert_eq!(conflict().compare(&other), Causality::Equal);
    assert_eq!(conflict().partial_cmp(&other), None);
}

#[test]
fn versions_and_clocks_are_displayed() {
    assert_eq!(conflict().to_string(), "{2.0@x: red, 3.0@y: blue}");
    assert_eq!(conflict().context().to_string(), "{2.0@x, 3.0@y}");
    assert_eq!(Context::<u8>::new().to_string(), "{}");
    assert_eq!(Hlc::new(at(5), at(9), 0).to_string(), "5.0");
    assert_eq!(Lamport::new().to_string(), "0");
    let all = [Causality::Equal, Causality::Before, Causality::After, Causality::Concurrent];
    assert_eq!(all.map(|order| order.to_string()), ["equal", "before", "after", "concurrent"]);
}

#[cfg(feature = "serde")]
mod json {
    use std::fmt::Debug;

    use serde::{Deserialize, Serialize};
    use serde_json::{from_str, to_string};

    use super::*;

    fn assert_form<T>(value: &T, json: &'static str)
    where
        T: Serialize + Deserialize<'static> + PartialEq + Debug,
    {
        assert_eq!(to_string(value).expect("it serialises"), json);
        assert_eq!(&from_str::<T>(json).expect("it deserialises"), value);
    }

    fn assert_rejected<T: Deserialize<'static> + Debug>(json: &'static str, reason: &str) {
        let error = from_str::<T>(json).expect_err(json).to_string();
        assert!(error.contains(reason), "{json}: {error}");
    }

    #[test]
    fn the_serialised_forms_never_change() {
        assert_form(&Timestamp::MAX, "[281474976710655,65535]");
        assert_form(&clock([2, 0, 1]), "[[[0,true],2],[[2,true],1]]");
        assert_form(&conflict().context(), r#"[["x",[2,0]],["y",[3,0]]]"#);
        assert_form(&Dot { time: at(2), actor: 7 }, r#"{"time":[2,0],"actor":7}"#);
        assert_form(&Causality::Concurrent, r#""concurrent""#);
        assert_form(&Lamport::new(), "0");
        let hlc = r#"{"last":[1,0],"ceiling":[2,0],"max_drift_ms":3}"#;
        assert_form(&Hlc::new(at(1), at(2), 3), hlc);
        let record = concat!(
            r#"[{"actor":"x","discard":[1,0],"live":[[[2,0],"red"]]},"#,
            r#"{"actor":"y","discard":[0,0],"live":[[[3,0],"blue"]]}]"#,
        );
        assert_form(&conflict(), record);
    }

    #[test]
    fn unsorted_and_empty_entries_are_normalised() {
        let clock: VClock<u8> = from_str("[[3,1],[2,0],[1,5]]").unwrap();
        assert_eq!(clock, VClock::from_iter([(1, 5), (3, 1)]));
        let record = r#"[{"actor":"z","discard":[0,0],"live":[]},
            {"actor":"y","discard":[0,0],"live":[[[3,0],"blue"]]},
            {"actor":"x","discard":[1,0],"live":[[[2,0],"red"]]}]"#;
        assert_eq!(from_str::<Siblings<&str, &str>>(record).unwrap(), conflict());
    }

    #[test]
    fn contradictory_input_is_rejected() {
        assert_rejected::<Timestamp>("[281474976710656,0]", "the largest is");
        assert_rejected::<VClock<u8>>("[[1,1],[2,1],[1,2]]", "listed twice");
        assert_rejected::<Context<u8>>("[[1,[1,0]],[1,[2,0]]]", "listed twice");
        assert_rejected::<Siblings<u8, u8>>(
            r#"[{"actor":1,"discard":[1,0],"live":[]},{"actor":1,"discard":[2,0],"live":[]}]"#,
            "listed twice",
        );
        for record in [
            r#"[{"actor":1,"discard":[2,0],"live":[[[2,0],7]]}]"#,
            r#"[{"actor":1,"discard":[0,0],"live":[[[0,0],7]]}]"#,
            r#"[{"actor":1,"discard":[0,0],"live":[[[2,0],7],[[2,0],8]]}]"#,
            r#"[{"actor":1,"discard":[0,0],"live":[[[2,0],7],[[1,0],8]]}]"#,
        ] {
            assert_rejected::<Siblings<u8, u8>>(record, "strictly ascending");
        }
    }

    proptest! {
        #[test]
        fn records_and_contexts_round_trip([record, ..] in replicas()) {
            let sent = (record.context(), record);
            let received: (Context<Actor>, Siblings<Actor, u64>) = from_str(&to_string(&sent)?)?;
            prop_assert_eq!(received, sent);
        }
    }
}
