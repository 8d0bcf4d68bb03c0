//! The flaws that Redis has patched in its copy of Lua 5.1 do no harm here. The README says why.

use kvorum_redis::Reply;
use kvorum_script::{MAX_SOURCE_BYTES, check};

use crate::{assert_error, reply};

/// CVE-2025-49844.
#[test]
fn no_script_runs_while_a_source_is_parsed() {
    for name in ["load", "loadstring", "loadfile", "dofile", "require", "newproxy"] {
        assert_error(&format!("return {name}"), "nonexistent global variable");
    }
    // So many constants make the parser itself collect garbage, which the chunk's name survives.
    let constants: Vec<_> = (0..20_000).map(|number| format!("'{number}'")).collect();
    assert_error(&format!("return {{{}", constants.join(",")), "user_script:1: '}' expected");
}

/// CVE-2025-46817, in `unpack`.
#[test]
fn unpack_refuses_a_range_whose_length_overflows() {
    for range in ["0, 2^31 - 1", "-2^31, 2^31 - 1", "-2^31, 0", "-2, 2^31 - 2", "2^31, 2^32"] {
        assert_error(&format!("unpack({{1}}, {range})"), "too many results");
    }
    // Lua itself accepts this range, and overflows its counter.
    assert_error("unpack({1}, 2^31 - 1, 2^31 - 1)", "too many results");
    assert_eq!(reply("return select('#', unpack({1}, 2^31 - 2, -2^31))"), Reply::Integer(0));
}

/// CVE-2025-46817, in the lookup of an integer key.
#[test]
fn the_lowest_index_lies_outside_the_array_of_a_table() {
    let source = "local t, low = {1, 2, 3}, -2^31 assert(t[low] == nil) t[low] = 7 \
        return {t[low], rawget(t, low), unpack(t, low, low), #t}";
    assert_eq!(reply(source), Reply::Array([7, 7, 7, 3].map(Reply::Integer).into()));
}

/// CVE-2025-46818.
#[test]
fn basic_types_and_environments_cannot_be_changed() {
    for name in ["getfenv", "setfenv", "debug"] {
        assert_error(&format!("return {name}"), "nonexistent global variable");
    }
    for value in ["nil", "true", "1", "type", "coroutine.create(function() end)", "cjson.null"] {
        assert_eq!(reply(&format!("return type(getmetatable({value}))")), Reply::bulk("nil"));
        assert_error(&format!("setmetatable({value}, {{}})"), "table expected");
    }
    assert_error("getmetatable('').__index = {}", "readonly table");
    assert_error("getmetatable('').__index.len = type", "readonly table");
}

/// CVE-2025-46819.
#[test]
fn a_long_bracket_cannot_overflow_its_length() {
    // The lexer doubles the length in a C `int`.
    const { assert!(MAX_SOURCE_BYTES < 1 << 29) };
    let source = |level: usize| format!("return [{0}[text]{0}]", "=".repeat(level));
    assert_eq!(reply(&source(MAX_SOURCE_BYTES / 2 - 8)), Reply::bulk("text"));
    let error = check(source(MAX_SOURCE_BYTES / 2).as_bytes()).unwrap_err();
    assert!(error.as_str().contains("the limit is"), "{error}");
}
