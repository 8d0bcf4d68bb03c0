//! Pins the serialised forms, which callers keep on disk.

use std::fmt::Debug;

use kvorum_paxos::{Acceptor, Answer, Ballot, Heard, Request, Seat};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{from_str, to_string};

fn pinned<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T, json: &str) {
    assert_eq!(to_string(&value).expect("it serialises"), json);
    assert_eq!(from_str::<T>(json).expect("it deserialises"), value);
}

#[test]
fn state_and_messages_keep_their_form() {
    pinned(Ballot { round: 2, by: 7 }, r#"{"round":2,"by":7}"#);
    pinned(Acceptor::<u8, u8>::default(), r#"{"promised":null,"accepted":null}"#);
    pinned(
        Seat::from_parts(4, Acceptor::from_parts(Some(2), Some((2, 9)))),
        r#"{"place":4,"acceptor":{"promised":2,"accepted":[2,9]}}"#,
    );
    pinned([Request::Prepare(1), Request::Accept(1, 9)], r#"[{"Prepare":1},{"Accept":[1,9]}]"#);
    pinned(
        [
            Answer::Promised { ballot: 2, accepted: Some((1, 9)) },
            Answer::Refused { ballot: 1, promised: 2 },
        ],
        r#"[{"Promised":{"ballot":2,"accepted":[1,9]}},{"Refused":{"ballot":1,"promised":2}}]"#,
    );
    pinned(
        [Heard::<u8, u8>::Vote(Answer::Accepted(1)), Heard::Decided, Heard::Behind],
        r#"[{"Vote":{"Accepted":1}},"Decided","Behind"]"#,
    );
}

#[test]
fn a_state_that_would_forget_a_vote_is_rejected() {
    for (json, reason) in [
        (r#"{"promised":1,"accepted":[2,9]}"#, "promise is below"),
        (r#"{"promised":null,"accepted":[2,9]}"#, "promise is below"),
        (r#"{"promised":1}"#, "missing field `accepted`"),
        (r#"{"accepted":null}"#, "missing field `promised`"),
    ] {
        let error = from_str::<Acceptor<u8, u8>>(json).unwrap_err().to_string();
        assert!(error.contains(reason), "{json}: {error}");
        assert!(
            from_str::<Seat<u8, u8, u8>>(&format!(r#"{{"place":1,"acceptor":{json}}}"#)).is_err()
        );
    }
    assert!(from_str::<Answer<u8, u8>>(r#"{"Promised":{"ballot":2}}"#).is_err());
}
