//! `--assert`, `--find-rate`, `--repeat` and comparisons of runs.

use super::{LOADED, kvbench, loaded, report, stderr_of, table};
use crate::harness::{assert_success, binary, finish};

const RUN: &str = "--workload b --clients 8 --warm-up 0s";

#[test]
fn a_violated_assertion_fails_the_run() {
    let cluster = LOADED.get();
    let run = |conditions: &str| {
        finish(kvbench(&cluster, "n1", "run", &format!("{RUN} --ops 200 --assert {conditions}")))
    };
    assert_success(&run("p99<1m,errors<1%,throughput>1"), "all hold");
    let output = run("p99<1m,p50<1us");
    assert_eq!(output.status.code(), Some(1));
    let printed = stderr_of(&output);
    let error = printed.lines().last().unwrap();
    assert!(error.starts_with("kvbench: p50<1us does not hold: p50 was "), "{printed}");
    assert!(table(&output).contains("\nall "), "{}", table(&output));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_highest_rate_at_which_a_condition_holds_is_found() {
    let cluster = loaded();
    let find = |condition: &str| {
        let flags = format!("{RUN} --duration 300ms --find-rate {condition}");
        finish(kvbench(&cluster, "n1", "run", &flags))
    };
    let output = find("p50<10s");
    assert_success(&output, "find-rate");
    let text = table(&output);
    let last = text.lines().last().unwrap();
    assert!(last.starts_with("highest rate with p50<10s: "), "{text}");
    // The reported rate is one of those that were tried.
    let rate = last.split(": ").nth(1).unwrap();
    assert!(text.contains(&format!(" {rate}: p50 was ")), "{text}");
    let output = find("p50<1us");
    assert_eq!(output.status.code(), Some(1));
    assert!(stderr_of(&output).contains("does not hold at any rate"), "{}", stderr_of(&output));
}

#[test]
fn runs_are_repeated_and_compared() {
    let cluster = LOADED.get();
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    for name in ["before.json", "after.json"] {
        let run = format!("{RUN} --ops 200 --repeat 3 --load");
        let mut run = kvbench(&cluster, "n1", "run", &run);
        let output = finish({
            run.arg("--report").arg(path(name));
            run
        });
        assert_success(&output, name);
        assert!(table(&output).contains("run 3 of 3\n"), "{}", table(&output));
        let summary = table(&output).split_once("summary of 3 runs\n").expect("a summary").1;
        assert!(summary.contains("median") && summary.contains("\nthroughput "), "{summary}");
        assert_eq!(report(&path(name))["repeats"].as_array().unwrap().len(), 3);
    }
    let mut run = kvbench(&cluster, "n1", "run", &format!("{RUN} --ops 200"));
    run.arg("--against").arg(path("before.json"));
    let output = finish(run);
    assert_success(&output, "against");
    assert!(table(&output).contains(" before "), "{}", table(&output));
    let mut compare = binary("kvbench");
    compare.arg("compare").arg(path("before.json")).arg(path("after.json"));
    let output = finish(compare);
    assert_success(&output, "compare");
    // Both had the same options and no errors.
    let errors = table(&output).lines().find(|line| line.starts_with("errors")).unwrap();
    assert!(errors.ends_with("no difference shown"), "{errors}");
}
