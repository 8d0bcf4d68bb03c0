//! A script reaches nothing outside its run, and cannot crash its thread.

use kvorum_redis::Reply;
use kvorum_script::{Limits, MAX_SOURCE_BYTES, Outcome, check};

use crate::{assert_error, empty_slot, eval_on, reply};

#[test]
fn only_the_allowed_globals_exist() {
    let list = "local r = {} for name in pairs(_G) do r[#r + 1] = name end table.sort(r) \
        return table.concat(r, ' ')";
    let allowed = "ARGV KEYS _G _VERSION assert bit cjson cmsgpack collectgarbage coroutine error \
        gcinfo getmetatable ipairs math next pairs pcall rawequal rawget rawset redis select \
        setmetatable string struct table tonumber tostring type unpack xpcall";
    assert_eq!(reply(list), Reply::bulk(allowed));
    assert_eq!(reply("return string.dump or ('').dump"), Reply::Null);
}

#[test]
fn bytecode_is_refused() {
    let lua = mlua::Lua::new();
    let bytecode = lua.load("return 1").into_function().unwrap().dump(false);
    let error = check(&bytecode).unwrap_err();
    assert!(error.as_str().starts_with("ERR Error compiling script"), "{error}");
}

#[test]
fn a_source_is_checked_but_not_run() {
    assert_eq!(check(b"while true do end"), Ok(()));
    assert!(check(b"return (").unwrap_err().as_str().contains("unexpected symbol"));
    assert_eq!(check(&vec![b' '; MAX_SOURCE_BYTES]), Ok(()));
    assert!(check(&vec![b' '; MAX_SOURCE_BYTES + 1]).unwrap_err().as_str().contains("limit"));
}

#[test]
fn a_script_leaves_nothing_for_the_next() {
    let probe = "return {ARGV[1], ARGV.x or 0, true, math.random(1e9), ('a'):upper(), bit.x or 0}";
    let before = reply(probe);
    reply(
        "ARGV[1], ARGV.x = 'b', 1 redis.setresp(3) math.randomseed(5) collectgarbage('stop')
        local _, copy = pairs(bit) copy.x = 1
        pcall(function() getmetatable('').__index.upper = nil end)
        pcall(rawset, getmetatable('').__index, 'upper', 1)
        pcall(rawset, getmetatable(''), '__index', {})
        pcall(rawset, getmetatable(bit), '__index', {x = 1})
        pcall(rawset, bit, 'x', 1)",
    );
    assert_eq!(reply(probe), before);
}

#[test]
fn scripts_on_one_slot_draw_different_numbers() {
    let mut slot = empty_slot();
    let mut draw = || eval_on("return math.random(1e15)", &mut slot, Limits::WORKER).outcome;
    assert_ne!(draw(), draw());
}

#[test]
fn garbage_and_compiled_scripts_do_not_accumulate() {
    let heap_kib = || match reply("return gcinfo()") {
        Reply::Integer(kib) => kib,
        other => panic!("{other:?}"),
    };
    reply("ARGV[1] = ('x'):rep(3e6)");
    assert!(heap_kib() < 1500);
    reply("local t = {} for i = 1, 1e5 do t[i] = 'x' .. i end");
    assert!(heap_kib() < 2500);
    for index in 0..1500 {
        reply(&format!("return '{index:2000}'"));
        assert!(heap_kib() < 2500);
    }
}

#[test]
fn the_metamethods_of_an_error_are_not_called() {
    let trap = "function() while true do end end";
    let source = format!("error(setmetatable({{}}, {{__tostring = {trap}, __index = {trap}}}))");
    assert_error(&source, "ERR unknown error script: ");
}

#[test]
fn deep_recursion_fits_a_small_stack() {
    let nested = "local t = {} for i = 1, 1e4 do t = {t} end";
    let cases = [
        (format!("{nested} return t"), "reached lua stack limit"),
        ("local t = {} t.map = {[t] = t} return t".into(), "reached lua stack limit"),
        (format!("{nested} cjson.encode(t)"), "excessive nesting"),
        ("cjson.decode(('['):rep(1e5))".into(), "too many nested data structures"),
        ("cmsgpack.unpack(('\\145'):rep(1e5))".into(), "nested too deeply"),
        ("string.find(('a'):rep(1e5), ('a?'):rep(1e5))".into(), "too complex"),
        (format!("return {}1", "(".repeat(10_000)), "too many syntax levels"),
        ("local function f() string.gsub('a', 'a', f) end f()".into(), "stack overflow"),
        ("local function f() table.sort({1, 2}, f) end f()".into(), "stack overflow"),
        ("local function f() coroutine.wrap(f)() end f()".into(), "stack overflow"),
        ("local function f() error(select(2, xpcall(f, f))) end f()".into(), "error handling"),
        (
            // The deepest Rust recursion, on top of the deepest that Lua allows.
            format!(
                "{nested} local function f(n) if n == 0 then pcall(cjson.encode, t) \
                 pcall(cjson.decode, ('{{\"a\":'):rep(999)) \
                 string.find(('a'):rep(999), ('a?'):rep(999)) end \
                 error(select(2, pcall(f, n - 1)), 0) end f(190)"
            ),
            "too complex",
        ),
    ];
    let mut limits = Limits::WORKER;
    limits.steps = 2_000_000;
    let test = move || {
        // The handlers of the `xpcall` case recurse without end, so a limit may stop it first.
        for (source, expected) in cases {
            let outcome = eval_on(&source, &mut empty_slot(), limits).outcome;
            match outcome {
                Outcome::Reply(Reply::Error(error)) if error.as_str().contains(expected) => {}
                Outcome::Exceeded(_) if source.contains("xpcall") => {}
                other => panic!("{source:.200}: {other:?}"),
            }
        }
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn thousands_of_arguments_work_or_fail_cleanly() {
    let push = |count: usize| {
        format!(
            "local t = {{}} for i = 1, {count} do t[i] = 'x' .. i end \
             return redis.call('rpush', 'k', unpack(t))"
        )
    };
    assert_eq!(reply(&push(7500)), Reply::Integer(7500));
    for count in (7860..8010).step_by(3) {
        assert!(matches!(reply(&push(count)), Reply::Integer(_) | Reply::Error(_)));
    }
    assert_error("unpack({}, -2^31, 2^31 - 2)", "too many results");
    assert_error("cmsgpack.unpack(('\\144'):rep(9000))", "too many results");
    assert_error("struct.unpack(('c'):rep(9000), ('x'):rep(9000))", "too many results");
}
