//! Scripts through the crate's public functions.

mod advisories;
mod database;
mod isolation;
mod keys;
mod limits;
mod recorded;

use bytes::Bytes;
use kvorum_redis::{Context, Reply, Slot};
use kvorum_script::{Call, Limits, Outcome, Run};

fn empty_slot() -> Slot {
    Slot::new(None, Context::new(1_000_000, 7))
}

/// Runs `EVAL source 1 k a` on a key that does not exist.
fn eval(source: &str, limits: Limits) -> (Run, Slot) {
    let mut slot = empty_slot();
    (eval_on(source, &mut slot, limits), slot)
}

fn eval_on(source: &str, slot: &mut Slot, limits: Limits) -> Run {
    let (keys, args) = ([Bytes::from("k")], [Bytes::from("a")]);
    kvorum_script::run(Call::new(source.as_bytes(), &keys, &args), Some(b"k"), slot, limits)
}

fn reply(source: &str) -> Reply {
    match eval(source, Limits::WORKER).0.outcome {
        Outcome::Reply(reply) => reply,
        other => panic!("{source}: {other:?}"),
    }
}

#[track_caller]
fn assert_error(source: &str, expected: &str) {
    match reply(source) {
        Reply::Error(error) => assert!(error.as_str().contains(expected), "{source}: {error}"),
        other => panic!("{source}: {other:?}"),
    }
}
