//! A script works on a copy of one key.

use bytes::Bytes;
use kvorum_redis::Reply;
use kvorum_script::{Call, Limits, Outcome, is_read_only, run};

use crate::{empty_slot, eval};

#[test]
fn an_ordinary_error_keeps_earlier_writes() {
    let (run, slot) = eval("redis.call('set', 'k', 'v') error('late')", Limits::WORKER);
    assert!(matches!(run.outcome, Outcome::Reply(Reply::Error(_))));
    assert_eq!(slot.entry().unwrap().bytes, "v");
}

#[test]
fn a_second_key_cannot_be_caught_and_leaves_nothing_written() {
    for touch in [
        "redis.call('get', 'other')",
        "redis.pcall('mget', 'k', 'other')",
        "pcall(redis.call, 'get', 'other')",
        "xpcall(function() redis.call('get', 'other') end, function() end)",
        "coroutine.resume(coroutine.create(function() redis.call('get', 'other') end))",
    ] {
        let source = format!("redis.call('set', 'k', 'v') {touch} return 1");
        let (run, slot) = eval(&source, Limits::WORKER);
        assert_eq!(run.outcome, Outcome::SecondKey("other".into()), "{touch}");
        assert!(!slot.is_changed(), "{touch}");
    }
}

#[test]
fn without_a_key_a_script_asks_for_the_first_that_it_touches() {
    let outcome = |source: &str| {
        run(Call::new(source.as_bytes(), &[], &[]), None, &mut empty_slot(), Limits::WORKER).outcome
    };
    assert_eq!(outcome("return redis.call('time')[1]"), Outcome::Reply(Reply::bulk("1000")));
    assert_eq!(outcome("return pcall(redis.call, 'get', 'x')"), Outcome::NeedsKey("x".into()));
}

#[test]
fn a_read_only_call_refuses_writes() {
    let keys = [Bytes::from("k")];
    for (source, expected) in [
        ("redis.call('get', 'k') redis.call('del', 'k')", "ERR Write commands are not allowed"),
        ("#!lua\nreturn 1", "ERR Can not execute a script with write flag"),
    ] {
        let mut call = Call::new(source.as_bytes(), &keys, &[]);
        call.read_only = true;
        let outcome = run(call, Some(b"k"), &mut empty_slot(), Limits::WORKER).outcome;
        let Outcome::Reply(Reply::Error(error)) = outcome else { panic!("{outcome:?}") };
        assert!(error.as_str().starts_with(expected), "{error}");
    }
    assert!(is_read_only(b"#!lua flags=no-writes\n") && !is_read_only(b"#!lua\n"));
}
