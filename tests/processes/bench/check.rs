//! `kvbench check` on recorded histories: verdicts, exit codes and output.

use std::io::Write;
use std::process::{Output, Stdio};

use crate::harness::{binary, finish};

/// Runs `kvbench check` on a file with these lines.
fn check(model: &str, lines: &(impl AsRef<[u8]> + ?Sized), flags: &[&str]) -> Output {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(lines.as_ref()).unwrap();
    let mut command = binary("kvbench");
    command.arg("check").arg(file.path()).args(["--model", model]).args(flags);
    finish(command)
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).unwrap()
}

fn assert_output(output: &Output, exit: i32, words: &[&str]) {
    let printed = text(&output.stdout);
    assert_eq!(output.status.code(), Some(exit), "{printed}{}", text(&output.stderr));
    assert!(output.stderr.is_empty(), "{}", text(&output.stderr));
    for word in words {
        assert!(printed.contains(word), "{word:?} not found in:\n{printed}");
    }
}

fn assert_unreadable(output: &Output, words: &[&str]) {
    let printed = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{printed}");
    assert!(output.stdout.is_empty(), "{}", text(&output.stdout));
    assert!(printed.starts_with("kvbench: ") && printed.lines().count() == 1, "{printed}");
    for word in words {
        assert!(printed.contains(word), "{word:?} not found in: {printed}");
    }
}

/// A write of `1`, followed by a read that returns `found`.
fn write_then_read(found: &str) -> String {
    format!(
        r#"{{"process":0,"type":"invoke","f":"write","key":"k","value":1}}
{{"process":0,"type":"ok","f":"write","key":"k","value":1}}
{{"process":1,"type":"invoke","f":"read","key":"k","value":null}}
{{"process":1,"type":"ok","f":"read","key":"k","value":{found}}}
"#
    )
}

#[test]
fn a_linearizable_history_is_reported_with_its_counts() {
    let output = check("register", &write_then_read("1"), &[]);
    assert_output(
        &output,
        0,
        &["2 operations, 1 key, 2 processes, 0 indeterminate", "\nlinearizable\n"],
    );
}

#[test]
fn an_empty_history_is_not_called_linearizable() {
    for lines in ["", "\n\n", "\u{feff}"] {
        assert_unreadable(
            &check("register", lines, &[]),
            &["there is nothing to check", "no operations"],
        );
    }
}

#[test]
fn a_history_is_read_in_any_encoding_and_line_ending() {
    let stale = write_then_read("null");
    let utf16: Vec<u8> =
        format!("\u{feff}{stale}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [
        format!("\u{feff}{stale}").into_bytes(),
        stale.replace("invoke", "INVOKE").replace("read", "Read").into_bytes(),
        stale.replace('\n', "\r\n").into_bytes(),
        stale.replace('\n', "\r").into_bytes(),
        utf16,
    ] {
        assert_output(
            &check("register", &saved, &[]),
            1,
            &["2 operations, 1 key", "line 4", "process 1 read -> null"],
        );
    }
}

#[test]
fn a_stale_read_is_reported_with_its_key_line_and_prefix() {
    let output = check("register", &write_then_read("null"), &[]);
    assert_output(
        &output,
        1,
        &[
            "not linearizable: 1 key has",
            r#"key "k""#,
            "line 4",
            "process 1 read -> null",
            "1 - 2",
            "write 1",
            "> ",
        ],
    );
    let output = check("register", &write_then_read("null"), &["-o", "json"]);
    assert_output(&output, 1, &[]);
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["linearizable"], &report["stuck_keys"]), (&false.into(), &1.into()));
    assert_eq!(
        (&report["stuck"]["line"], &report["stuck"]["operation"]["asked"]),
        (&4.into(), &"read".into())
    );
    assert_eq!(report["stuck"]["prefix"].as_array().unwrap().len(), 2);
}

#[test]
fn a_long_prefix_is_elided_in_the_middle() {
    let mut lines = String::new();
    for value in 0..1000 {
        for kind in ["invoke", "ok"] {
            lines += &format!(
                r#"{{"process":0,"type":"{kind}","f":"append","key":7,"value":"{value},"}}"#
            );
            lines.push('\n');
        }
    }
    lines += r#"{"process":1,"type":"invoke","f":"read","key":7}
{"process":1,"type":"ok","f":"read","value":"0,1,"}
"#;
    let output = check("string", &lines, &[]);
    assert_output(
        &output,
        1,
        &["key 7", "line 2002", "more operations ...", r#"read -> "0,1,""#, r#"append "999,""#],
    );
    assert!(output.stdout.len() < 10_000, "{}", text(&output.stdout));
}

#[test]
fn the_models_differ() {
    let set = r#"{"process":0,"type":"invoke","f":"add","key":"k","value":{"a": 1}}
{"process":0,"type":"info","f":"add"}
{"process":1,"type":"invoke","f":"read","key":"k"}
{"process":1,"type":"ok","f":"read","value":[{"a":1}]}
"#;
    assert_output(&check("set", set, &[]), 0, &["1 indeterminate"]);
    assert_unreadable(&check("register", set, &[]), &["line 1", "\"add\"", "read, write, cas"]);
    let cas = r#"{"process":0,"type":"invoke","f":"cas","key":"k","value":[null,2]}
{"process":0,"type":"ok","f":"cas","swapped":true}
{"process":0,"type":"invoke","f":"cas","key":"k","value":[null,3]}
{"process":0,"type":"ok","f":"cas","swapped":false}
"#;
    assert_output(&check("register", cas, &[]), 0, &["linearizable"]);
    assert_output(
        &check("register", &cas.replace("false", "true"), &[]),
        1,
        &["cas [null,3] -> swapped"],
    );
}

#[test]
fn standard_input_is_read_too() {
    let mut command = binary("kvbench");
    command.args(["check", "-", "--model", "register"]);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(write_then_read("1").as_bytes()).unwrap();
    assert_output(&child.wait_with_output().unwrap(), 0, &["2 operations"]);
}

#[test]
fn parse_errors_name_their_line() {
    for (lines, words) in [
        ("{", &["line 1", "broken JSON"][..]),
        ("\n\n7", &["line 3", "expected a JSON object"]),
        ("[{}]", &["line 1", "not an array", "jq"]),
        (r#"{"process":0,"type":"ok","f":"read","value":1}"#, &["line 1", "process 0"]),
        (
            r#"{"process":0,"type":"begin","f":"read","key":1}"#,
            &["line 1", "\"begin\"", "invoke, ok, fail or info"],
        ),
        (r#"{"process":0,"type":"invoke","f":"read"}"#, &["line 1", "key"]),
    ] {
        assert_unreadable(&check("register", lines, &[]), words);
    }
    let mut command = binary("kvbench");
    command.args(["check", "/does/not/exist", "--model", "set"]);
    assert_unreadable(&finish(command), &["/does/not/exist"]);
    let mut command = binary("kvbench");
    command.args(["check", "/"]);
    assert_unreadable(&finish(command), &["--model"]);
    let mut command = binary("kvbench");
    command.args(["check", "/", "--model", "set"]);
    assert_unreadable(&finish(command), &["cannot read /"]);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_hundred_thousand_operations_on_many_keys_are_checked() {
    let mut lines = String::new();
    for index in 0..100_000_u32 {
        let (process, key) = (index % 10, index % 1000);
        lines += &format!(
            r#"{{"process":{process},"type":"invoke","f":"write","key":"k{key}","value":{index}}}"#
        );
        lines += &format!("\n{{\"process\":{process},\"type\":\"ok\",\"f\":\"write\"}}\n");
    }
    assert_output(&check("register", &lines, &[]), 0, &["100,000 operations, 1,000 keys"]);
}

#[test]
fn help_shows_the_format() {
    let mut command = binary("kvbench");
    command.args(["check", "--help"]);
    assert_output(
        &finish(command),
        0,
        &["Examples:", "\"type\":\"invoke\"", "swapped", "Exit codes: 0 linearizable"],
    );
}

/// Time bounds, which need an idle machine.
#[cfg(feature = "slow")]
mod acceptance {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_hundred_thousand_operations_take_seconds() {
        crate::harness::binaries();
        let start = Instant::now();
        a_hundred_thousand_operations_on_many_keys_are_checked();
        assert!(start.elapsed() < Duration::from_secs(30), "{:?}", start.elapsed());
    }
}
