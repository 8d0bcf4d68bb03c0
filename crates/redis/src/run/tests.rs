use super::*;
use crate::Context;
use crate::transcript::args;

fn call(key: Option<&str>, line: &str, is_read_only: bool) -> Result<Reply, Interruption> {
    let mut slot = Slot::new(None, Context::new(12_345, 0));
    let key = key.map(str::as_bytes);
    call_from_script(key, &mut slot, &args(line), is_read_only, &mut Budget::new(1000))
}

#[test]
fn a_script_is_interrupted_by_another_key_or_by_its_budget() {
    assert_eq!(call(Some("k"), "INCR k", false), Ok(Reply::Integer(1)));
    assert_eq!(call(None, "GET k", false), Err(Interruption::OtherKey("k".into())));
    assert_eq!(call(Some("k"), "DEL k j", false), Err(Interruption::OtherKey("j".into())));
    assert_eq!(call(Some("k"), "SETRANGE k 100000 x", false), Err(Interruption::Exhausted));
    for slow in ["1e4000", "1e-4951", &format!("0.{}", "1".repeat(4000))] {
        let reply = call(Some("k"), &format!("INCRBYFLOAT k {slow}"), false);
        assert_eq!(reply, Err(Interruption::Exhausted));
    }
}

#[test]
fn some_commands_need_no_key() {
    let time = Reply::Array(vec![Reply::bulk("12"), Reply::bulk("345000")]);
    assert_eq!(call(None, "TIME", true), Ok(time));
    assert_eq!(call(None, "PING", true), Ok(Reply::Status("PONG".into())));
    assert_eq!(call(None, "ECHO x", true), Ok(Reply::bulk("x")));
}

#[test]
fn other_failures_are_replies() {
    for (line, start) in [
        ("", "ERR Please specify at least one argument"),
        ("NOPE", "ERR Unknown Redis command called from script"),
        ("GET", "ERR Wrong number of args"),
        ("MULTI", "ERR This Redis command is not allowed from script"),
        ("XLEN k", "ERR XLEN is not supported"),
        ("KEYS *", "ERR KEYS is not supported: in a script it needs a journal"),
        ("DEL k", "ERR Write commands are not allowed from read-only scripts."),
    ] {
        let reply = call(Some("k"), line, true);
        assert!(matches!(&reply, Ok(Reply::Error(it)) if it.as_str().starts_with(start)), "{line}");
    }
}
