//! Every way to spend time or memory reaches a limit, which the script cannot catch.

use std::time::{Duration, Instant};

use kvorum_redis::Reply;
use kvorum_script::{Limit, Limits, Outcome};

use crate::{empty_slot, eval, eval_on, reply};

/// Runs `work` after a write, and expects the limit, no write, and a usable engine.
#[track_caller]
fn assert_exceeds(work: &str, limits: Limits, limit: Limit) {
    let (run, slot) = eval(&format!("redis.call('set', 'k', 'v') {work}"), limits);
    assert_eq!(run.outcome, Outcome::Exceeded(limit), "{work:.200}");
    assert!(!slot.is_changed() && run.steps <= limits.steps, "{work:.200}");
    assert_eq!(reply("return 1"), Reply::Integer(1));
}

/// `work` inside each construct that catches errors, again and again.
fn inside_catchers(work: &str) -> [String; 6] {
    [
        "f()",
        "pcall(f)",
        "pcall(pcall, f)",
        "xpcall(f, function() while true do end end)",
        "coroutine.resume(coroutine.create(f))",
        "pcall(coroutine.wrap(f))",
    ]
    .map(|call| format!("local function f() {work} end while true do {call} end"))
}

fn with_ample_steps() -> Limits {
    let mut limits = Limits::INLINE;
    limits.steps = Limits::WORKER.steps;
    limits
}

#[test]
fn a_loop_is_stopped_inside_any_catcher() {
    for work in inside_catchers("while true do end") {
        assert_exceeds(&work, Limits::INLINE, Limit::Steps);
    }
    assert_exceeds("xpcall(error, function() while true do end end)", Limits::INLINE, Limit::Steps);
}

#[test]
fn a_refused_allocation_stops_the_script_inside_any_catcher() {
    let mut limits = Limits::INLINE;
    limits.steps = 1_000_000;
    // The first is refused to the interpreter, the second to a Rust function.
    for hoard in
        ["local s = 'x' while true do s = s .. s end", "local s = ('x'):rep(15e5), ('y'):rep(15e5)"]
    {
        for work in inside_catchers(hoard) {
            assert_exceeds(&work, limits, Limit::Memory);
        }
    }
}

#[test]
fn a_deadline_stops_instructions_and_patterns() {
    for work in ["while true do end", "string.find(('a'):rep(99), ('a*'):rep(20) .. 'b')"] {
        let deadline = Instant::now() + Duration::from_millis(50);
        assert_exceeds(work, Limits::WORKER.until(deadline), Limit::Time);
    }
}

#[test]
fn a_single_call_cannot_run_long() {
    let slow = "('a'):rep(99), ('a*'):rep(20) .. 'b'";
    // With a key at each power of two, the length is 2^29.
    let keys: String = (0..=29).map(|power| format!("[{}] = 1, ", 1 << power)).collect();
    let sparse = format!("local t = {{{keys}}}");
    let digits = "local s, t = ('0'):rep(5e5), {} for i = 1, 999 do t[i] = s end";
    let shared = "local t = {} for i = 1, 15 do t = {t, t, t, t} end";
    for work in [
        format!("string.find({slow})"),
        format!("string.match({slow})"),
        format!("string.gmatch({slow})()"),
        format!("string.gsub({slow}, '')"),
        format!("string.gsub({slow}, {{}})"),
        format!("local s, p = {slow} s:find(p)"),
        "string.find(('('):rep(1e5), '%b()')".into(),
        "string.find(('a'):rep(1e3), '[' .. ('b'):rep(1e4) .. ']')".into(),
        "string.gsub(('a'):rep(1e3), '', ('%0'):rep(1e3))".into(),
        "table.insert({}, -2^31 + 1, 1)".into(),
        "table.insert({}, 2^31 + 1, 1)".into(),
        format!("{sparse} table.insert(t, 1, 1)"),
        format!("{sparse} table.remove(t, 1)"),
        format!("{sparse} table.foreachi(t, math.randomseed)"),
        format!("{sparse} table.sort(t, rawequal)"),
        format!("{digits} math.max(unpack(t))"),
        format!("{digits} bit.bor(unpack(t))"),
        format!("{digits} string.char(unpack(t))"),
        format!("{digits} string.format(('%d'):rep(999), unpack(t))"),
        format!("{shared} cjson.encode(t)"),
        format!("{shared} cmsgpack.pack(t)"),
        format!("{shared} return t"),
        "cjson.decode('[' .. ('1,'):rep(2e4) .. '1]')".into(),
        "struct.size((' '):rep(1e6))".into(),
        "redis.sha1hex(('x'):rep(1e6))".into(),
        "local s = ('x'):rep(5e5) for i = 1, 20 do redis.call('set', 'k', s) end".into(),
        format!("return {}1", "nil or ".repeat(1000)),
    ] {
        assert_exceeds(&work, Limits::INLINE, Limit::Steps);
    }
    assert_eq!(reply("return string.rep('', 2^62)"), Reply::bulk(""));
}

#[test]
fn slow_instructions_are_paid_by_their_time() {
    // Each has fewer than 20,000 instructions, but would take many seconds.
    for slow in ["local _ = zeros < zeros", "local _ = digits + 0", "digits:reverse()"] {
        let work = format!(
            "local zeros, digits = ('\\0'):rep(3e5), ('0'):rep(3e5) for i = 1, 4000 do {slow} end"
        );
        assert_exceeds(&work, Limits::INLINE, Limit::Steps);
    }
}

#[test]
fn buffers_outside_the_heap_are_bounded() {
    let shared = "local s, t = ('x'):rep(1e5), {} for i = 1, 999 do t[i] = s end";
    for work in [
        "pcall(string.rep, 'x', 2^40)".to_owned(),
        format!("{shared} return t"),
        format!("{shared} redis.call('exists', unpack(t))"),
        format!("{shared} cjson.encode(t)"),
        format!("{shared} string.gsub(s, '.', s)"),
    ] {
        assert_exceeds(&work, with_ample_steps(), Limit::Memory);
    }
}

#[test]
fn a_limiter_takes_a_small_part_of_the_inline_budget() {
    let limiter = "local hits = redis.call('incr', KEYS[1]) \
        if hits == 1 then redis.call('pexpire', KEYS[1], 1000) end \
        return {hits, redis.call('pttl', KEYS[1])}";
    let mut slot = empty_slot();
    let runs: Vec<_> = (0..20).map(|_| eval_on(limiter, &mut slot, Limits::WORKER)).collect();
    let expected = Reply::Array(vec![Reply::Integer(20), Reply::Integer(1000)]);
    assert_eq!(runs[19].outcome, Outcome::Reply(expected));
    assert!(runs.iter().any(|run| (100..1000).contains(&run.steps)), "{runs:?}");
}

#[test]
fn waiting_does_not_count_as_computing() {
    let time = Duration::from_millis(200);
    let mut limits = Limits::WORKER.computing_for(time);
    limits.steps = u64::MAX;
    std::thread::sleep(time);
    assert!(matches!(eval("for i = 1, 100 do end", limits).0.outcome, Outcome::Reply(_)));
    assert_exceeds("while true do end", limits, Limit::Time);
}

#[test]
fn garbage_does_not_use_up_the_memory_of_a_script_with_much_live_data() {
    let mut limits = Limits::WORKER;
    limits.memory_bytes = 4 << 20;
    let source = "local kept, text = {}, ('x'):rep(1e4) \
        for i = 1, 3000 do kept[i % 300] = text .. i end";
    assert!(matches!(eval(source, limits).0.outcome, Outcome::Reply(_)));
}
