//! Commands that only read files: their limits, conclusions and output.

use std::process::Output;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{report, stderr_of, table};
use crate::harness::{assert_success, binary, finish};

fn files(files: &[(&str, String)]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    files
        .iter()
        .for_each(|(name, text)| std::fs::write(directory.path().join(name), text).unwrap());
    directory
}

fn kvbench(directory: &TempDir, line: &str) -> Output {
    let mut command = binary("kvbench");
    command.args(line.split(' ')).current_dir(directory);
    finish(command)
}

/// A report of repeated runs with these throughputs.
fn repeated(throughputs: &[u64], errors: u64) -> Value {
    let run = |throughput: &u64| json!({"ops": 100, "errors": errors, "throughput": throughput});
    let mut report = run(&1);
    report["repeats"] = throughputs.iter().map(run).collect();
    report
}

fn compare(first: &Value, second: &Value) -> String {
    let directory = files(&[("a", first.to_string()), ("b", second.to_string())]);
    table(&kvbench(&directory, "compare a b")).replace("\n  ", " ")
}

#[test]
fn compare_claims_no_more_than_the_runs_show() {
    let text = compare(&repeated(&[100, 150], 0), &repeated(&[90, 160], 0));
    assert!(text.contains("ops/s  inconclusive ("), "{text}");
    for (runs, verdict) in [(4, "inconclusive"), (5, "different")] {
        let text = compare(&repeated(&vec![9; runs], 0), &repeated(&vec![9; runs], 7));
        assert!(text.lines().any(|it| it.starts_with("errors") && it.ends_with(verdict)), "{text}");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn compare_fails_after_a_loss_only_if_it_has_a_limit() {
    let reports = [("a", repeated(&[1000, 1010], 0)), ("b", repeated(&[80, 125], 0))];
    let directory = files(&reports.map(|(name, report)| (name, report.to_string())));
    assert_success(&kvbench(&directory, "compare a b"), "without a limit");
    assert_success(&kvbench(&directory, "compare b a --max-regression 10%"), "a gain");
    let output = kvbench(&directory, "compare a b --max-regression 10%");
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr_of(&output).contains("throughput went from 1,010 ops/s to 125 ops/s"));
}

#[test]
fn compare_names_options_that_differ() {
    let [first, second] = [(10, json!("own")), (8000, json!(4))].map(|(size, connections)| {
        let config = json!({"connections": connections});
        json!({"ops": 1, "errors": 0, "throughput": 1, "value_size": size, "config": config})
    });
    let text = compare(&first, &second);
    assert!(text.contains("value size 10 B and 8000 B; connections own and 4"), "{text}");
    assert!(!compare(&first, &first).contains("options differ"));
}

#[test]
fn control_characters_from_files_are_escaped() {
    let odd = "\u{1b}[2J\u{9b}\u{7f}";
    let mut named = repeated(&[1], 0);
    named["workload"] = odd.into();
    let begin = json!({"process": 0, "type": "invoke", "f": "read", "key": odd});
    let end = json!({"process": 0, "type": "ok", "f": "read", "value": odd});
    let directory = files(&[("h", format!("{begin}\n{end}\n"))]);
    let checked = kvbench(&directory, "check h --model register");
    assert_eq!(checked.status.code(), Some(1));
    for text in [compare(&named, &repeated(&[1], 0)), String::from_utf8(checked.stdout).unwrap()] {
        assert!(
            text.contains("[2J") && !text.contains(|c: char| c.is_control() && c != '\n'),
            "{text:?}"
        );
    }
}

#[test]
fn a_plot_has_whole_ticks_and_a_legend() {
    let mut run = repeated(&[], 0);
    run["intervals"] = json!([{"at": 1, "throughput": 1, "errors": 0, "p50": 200, "p99": 900}]);
    let directory = files(&[("a", run.to_string())]);
    assert_success(&kvbench(&directory, "plot a"), "plot");
    let page = std::fs::read_to_string(directory.path().join("a.html")).unwrap();
    assert_eq!(
        [">0</text>", ">1</text>", " s</text>"].map(|it| page.matches(it).count()),
        [2, 2, 6]
    );
    assert!(page.contains("</span>p50") && page.contains("</span>p99"), "{page}");
}

#[test]
fn oversized_files_are_rejected() {
    let directory = files(&[("many", repeated(&[1; 10_001], 0).to_string())]);
    std::fs::File::create(directory.path().join("big")).unwrap().set_len((1 << 30) + 1).unwrap();
    std::fs::write(directory.path().join("w.toml"), "#\n".repeat(40_000)).unwrap();
    for (line, expected) in [
        ("compare many many", "at most 10000 runs"),
        ("plot big", "larger than 128 MiB"),
        ("merge big", "longer than 1 MiB"),
        ("check big --model set", "larger than 1 GiB"),
        ("run --workload w.toml", "65536"),
    ] {
        let output = kvbench(&directory, line);
        assert_eq!(output.status.code(), Some(2), "{line}");
        assert!(stderr_of(&output).contains(expected), "{line}: {}", stderr_of(&output));
    }
}

#[test]
fn logs_are_aligned_by_their_start_time() {
    // An uncompressed histogram from 1 to 1000 with three digits, and one value of 1.
    let one = "HISTEwAAAAIAAAAAAAAAAwAAAAAAAAABAAAAAAAAA+g/8AAAAAAAAAAC";
    let log = |start: u64, first: u64| {
        let lines: String =
            (first..first + 2).map(|at| format!("{at}.000,1.000,0.000,{one}\n")).collect();
        format!("#[StartTime: {start}.000 (seconds since epoch)]\n{lines}")
    };
    let directory =
        files(&[("a", log(1_700_000_001, 0)), ("b", log(1_700_000_000, 1_700_000_000))]);
    assert_success(&kvbench(&directory, "merge a b --report all"), "merge");
    let report = report(&directory.path().join("all"));
    let seconds: Vec<_> = report["intervals"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["throughput"].as_u64().unwrap())
        .collect();
    assert_eq!((&seconds[..], &report["throughput"]), (&[1, 2, 1][..], &2.0.into()));
}
