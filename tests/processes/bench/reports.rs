//! Reports of runs, however they end, and warnings about runs that measured little.

use kvorum_client::Bytes;
use rustix::process::Signal;

use super::{
    LOADED, kvbench, loaded, report, start_and_wait, stderr_of, table, wait_for_measurements,
};
use crate::backup::harness::Running;
use crate::harness::{Cluster, assert_success, binary, block_on, client, finish};

const SHORT: &str = "--workload a --clients 4 --ops 200 --warm-up 0s";

#[test]
fn a_load_finds_a_single_foreign_key_among_many_records() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    cluster.run("n1", &["put", "user000000000777", "Lovelace"]);
    let output = finish(kvbench(&cluster, "n1", "load", "--records 3000"));
    assert_eq!(output.status.code(), Some(2), "{}", stderr_of(&output));
    assert_eq!(cluster.run("n1", &["scan"]), "user000000000777\tLovelace\n");
}

#[test]
fn an_unwritable_report_fails_before_the_run() {
    let mut command = binary("kvbench");
    command.args("run -e 127.0.0.1:1 --records 1 --value-size 1 --duration 1h".split(' '));
    command.args("--workload a --clients 1 --report /no/such/place.json".split(' '));
    let output = finish(command);
    assert_eq!(output.status.code(), Some(5), "{}", stderr_of(&output));
    assert!(stderr_of(&output).contains("cannot write the report to /no/such/place.json"));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_table_is_printed_even_if_the_disk_is_full_at_the_end() {
    let cluster = LOADED.get();
    let output = finish(kvbench(&cluster, "n1", "run", &format!("{SHORT} --report /dev/full")));
    assert_eq!(output.status.code(), Some(5), "{}", stderr_of(&output));
    assert!(stderr_of(&output).contains("cannot write the report to /dev/full"));
    assert!(table(&output).contains("\nread"), "{}", table(&output));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn interrupted_and_killed_runs_leave_a_report() {
    let cluster = LOADED.get();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("report.json");
    let hour = "--workload a --clients 4 --duration 1h --warm-up 0s";
    for signal in [Signal::TERM, Signal::INT] {
        let mut running = start_and_wait("kvbench", kvbench(&cluster, "n1", "run", hour), &path);
        running.signal(signal);
        running.line("all ");
        assert!(running.wait().success(), "{signal:?}");
        let report = report(&path);
        assert_eq!(report["state"], "interrupted");
        assert!(report["ops"].as_u64() > Some(0), "{report:#}");
    }
    let mut running = start_and_wait("kvbench", kvbench(&cluster, "n1", "run", hour), &path);
    running.kill();
    let report = report(&path);
    assert_eq!(report["state"], "running");
    assert!(report["throughput"].as_f64() > Some(0.0), "{report:#}");
    let intervals = report["intervals"].as_array().unwrap();
    assert!(intervals.iter().any(|interval| interval["p99"].as_f64() > Some(0.0)), "{report:#}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_run_with_only_misses_fails() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    let run = "--workload get --clients 4 --ops 50 --warm-up 0s";
    let output = finish(kvbench(&cluster, "n1", "run", run));
    assert_eq!(output.status.code(), Some(1), "{}", stderr_of(&output));
    assert!(stderr_of(&output).contains("load the records first"), "{}", stderr_of(&output));
    assert!(table(&output).contains("50 reads found nothing"), "{}", table(&output));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn corrupt_and_foreign_values_are_detected() {
    let cluster = loaded();
    block_on(async {
        let client = client(&cluster, &["n1"]);
        let other = client.get("user000000000001").await.unwrap();
        client.put("user000000000000", other.value().unwrap().clone()).await.unwrap();
    });
    let run = "--workload get --clients 1 --warm-up 0s --ops 30 --records 1 --value-size";
    let output = finish(kvbench(&cluster, "n1", "run", &format!("{run} 100")));
    assert_eq!(output.status.code(), Some(1), "{}", stderr_of(&output));
    let expected = "the value of user000000000000 is corrupt";
    assert!(stderr_of(&output).contains(expected), "{}", stderr_of(&output));

    block_on(async {
        let foreign = Bytes::from_static(&[7; 100]);
        client(&cluster, &["n1"]).put("user000000000000", foreign).await.unwrap();
    });
    for (size, note) in [("100", "had no checksum"), ("64", "had a size other than 64 B")] {
        let output = finish(kvbench(&cluster, "n1", "run", &format!("{run} {size}")));
        assert_success(&output, size);
        let text = table(&output).replace("\n  ", " ");
        assert!(text.contains(note), "{text}");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_run_continues_with_a_node_down_and_names_it() {
    let mut cluster = Cluster::start(3, &["--engine", "memory"]);
    assert_success(&finish(kvbench(&cluster, "n1", "load", "")), "load");
    cluster.node_mut("n2").kill();
    cluster.wait_until_up(2);
    let path = cluster.path("report.json");
    for sharing in ["--own-connections", "--connections 3", ""] {
        let run = format!("--workload a --clients 6 --duration 1h --warm-up 0s {sharing}");
        let mut command = kvbench(&cluster, "n1,n2,n3", "run", &run);
        // A run that waited for n2 until its timeout would never end.
        command.args(["--timeout", "1h", "--report"]).arg(&path);
        let mut running = Running::start(command);
        running.wait_for_stderr("kvbench: n2 is down");
        wait_for_measurements(&path);
        running.signal(Signal::INT);
        let output = running.finish();
        assert_success(&output, sharing);
        let text = table(&output);
        assert!(text.contains("note: n2 was down from second "), "{text}");
        assert!(!text.contains("failed"), "{text}");
    }
}

#[test]
fn a_run_can_be_recorded_and_checked() {
    let cluster = loaded();
    let directory = tempfile::tempdir().unwrap();
    let history = directory.path().join("history.jsonl");
    let mut command = kvbench(&cluster, "n1", "run", SHORT);
    assert_success(
        &finish({
            command.arg("--record").arg(&history);
            command
        }),
        "run",
    );
    let mut command = binary("kvbench");
    command.arg("check").arg(&history).args(["--model", "register", "-o", "json"]);
    let output = finish(command);
    assert_success(&output, "check");
    let verdict: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    // At least 200 operations, preceded by the initial values of 100 records.
    assert!(verdict["operations"].as_u64() >= Some(300), "{verdict:#}");
    assert_eq!(verdict["keys"], 100);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn plot_writes_html_next_to_the_report() {
    let cluster = LOADED.get();
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let mut run =
        kvbench(&cluster, "n1", "run", "--workload a --clients 4 --duration 1s --warm-up 0s");
    run.arg("--report").arg(at("run.json")).arg("--html").arg(at("same.html"));
    assert_success(&finish(run), "run");
    let mut plot = binary("kvbench");
    plot.arg("plot").arg(at("run.json"));
    let output = finish(plot);
    assert_success(&output, "plot");
    assert!(table(&output).ends_with("run.html in a browser\n"), "{}", table(&output));
    for page in ["run.html", "same.html"] {
        let page = std::fs::read_to_string(at(page)).unwrap();
        assert!(page.contains("<svg") && page.ends_with("</html>\n"), "{page}");
    }
}

#[test]
fn logs_of_two_runs_merge_into_one_report() {
    let cluster = LOADED.get();
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    for log in ["a.hlog", "b.hlog"] {
        let mut run = kvbench(&cluster, "n1", "run", SHORT);
        run.arg("--hdr-log").arg(at(log));
        assert_success(&finish(run), log);
    }
    let mut merge = binary("kvbench");
    merge.arg("merge").arg(at("a.hlog")).arg(at("b.hlog")).arg("--report").arg(at("all.json"));
    let output = finish(merge);
    assert_success(&output, "merge");
    assert!(table(&output).starts_with("2 runs merged\n"), "{}", table(&output));
    let report = report(&at("all.json"));
    assert_eq!((&report["ops"], &report["errors"]), (&400.into(), &0.into()), "{report:#}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_run_needs_no_flags_and_its_log_survives_a_kill() {
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let mut run = binary("kvbench");
    run.args(["run", "-e", &cluster.node("n1").client, "--hdr-log"]).arg(at("a.hlog"));
    let mut running = start_and_wait("kvbench", run, &at("run.json"));
    // HistogramLogProcessor reads the lines without a tag.
    let log = crate::harness::wait_for("an interval without a tag is on disk", || {
        let log = std::fs::read_to_string(at("a.hlog")).ok()?;
        let is_untagged = |line: &str| line.starts_with(|first: char| first.is_ascii_digit());
        // The read may have met a line that is being written.
        (log.ends_with('\n') && log.lines().any(is_untagged)).then_some(log)
    });
    running.kill();
    assert_eq!(report(&at("run.json"))["misses"], 0);
    std::fs::write(at("a.hlog"), log + "Tag=read,9.0").unwrap();
    let mut merge = binary("kvbench");
    merge.arg("merge").arg(at("a.hlog"));
    let output = finish(merge);
    assert_success(&output, "merge");
    assert!(stderr_of(&output).contains("incomplete last line"), "{}", stderr_of(&output));
}
