//! Stalls of the server and of the load generator.

use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::{kvbench, loaded, report, start_and_wait, start_run, wait_for_measurements};
use crate::harness::{Cluster, Process};

/// Pauses a process with SIGSTOP.
fn stall(process: &Process, seconds: u64) {
    process.signal(Signal::STOP);
    std::thread::sleep(Duration::from_secs(seconds));
    process.signal(Signal::CONT);
}

/// Executes the runs concurrently while the server stalls, and returns their reports.
fn with_stall(cluster: &mut Cluster, seconds: u64, runs: &[&str]) -> Vec<Value> {
    let directory = tempfile::tempdir().unwrap();
    let path = |number: usize| directory.path().join(format!("{number}.json"));
    let start = |(number, flags): (usize, &&str)| {
        start_run(flags, kvbench(cluster, "n1", "run", flags), &path(number))
    };
    let mut running: Vec<Process> = runs.iter().enumerate().map(start).collect();
    (0..runs.len()).for_each(|number| wait_for_measurements(&path(number)));
    stall(cluster.node_mut("n1").process(), seconds);
    for run in &mut running {
        run.wait();
    }
    (0..runs.len()).map(|number| report(&path(number))).collect()
}

fn number(report: &Value, path: &str) -> f64 {
    report.pointer(path).and_then(Value::as_f64).unwrap_or_else(|| panic!("{path} in {report:#}"))
}

#[test]
fn a_short_stall_shows_in_open_loop_latencies_only() {
    let mut cluster = loaded();
    let open = "--workload b --clients 300 --duration 4s --rate 200";
    let closed = "--workload b --clients 4 --duration 4s";
    let reports = with_stall(&mut cluster, 1, &[open, closed]);
    for report in &reports {
        assert_eq!(report["errors"], 0, "{report:#}");
        assert!(number(report, "/longest_without_success/seconds") > 0.9, "{report:#}");
    }
    assert_eq!(reports[0]["generator"]["limit"], "none", "{:#}", reports[0]);
    // A quarter of the open loop's operations were due during the stall. The closed loop had only
    // four in flight.
    assert!(number(&reports[0], "/latency_us/read/p95") > 500_000.0, "{:#}", reports[0]);
    assert!(number(&reports[1], "/latency_us/read/p95") < 500_000.0, "{:#}", reports[1]);
}

#[test]
fn short_timeouts_do_not_hide_a_long_stall() {
    let mut cluster = loaded();
    let run = "--workload c --clients 1000 --duration 6s --rate 100 --timeout";
    let (soon, late) = (format!("{run} 500ms"), format!("{run} 10s"));
    let [soon, late] = &with_stall(&mut cluster, 4, &[&soon, &late])[..] else { panic!() };
    assert_eq!(number(late, "/errors"), 0.0, "{late:#}");
    // More than half of the operations were due during the stall. Their time to failure is reported
    // too.
    assert!(number(soon, "/error_share") > 0.4, "{soon:#}");
    assert!(number(soon, "/error_us/p50") >= 400_000.0, "{soon:#}");
    for percentile in ["p95", "p99", "max"] {
        let of = |report| number(report, &format!("/latency_us/read/{percentile}"));
        assert!(of(soon) >= of(late), "{percentile}: {} {}", of(soon), of(late));
    }
    for report in [soon, late] {
        assert!(number(report, "/longest_without_success/seconds") > 3.5, "{report:#}");
        assert_eq!(report["generator"]["limit"], "none", "{report:#}");
    }
}

#[test]
fn a_stalled_load_generator_reports_its_own_lag() {
    let cluster = loaded();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("report.json");
    let run = "--workload b --clients 4 --duration 3s --rate 200";
    let mut running = start_and_wait("kvbench", kvbench(&cluster, "n1", "run", run), &path);
    stall(&running, 1);
    running.line("note: the latencies include kvbench's own scheduling lag of up to 1.");
    assert!(running.wait().success());
    let report = report(&path);
    assert_eq!(report["generator"]["limit"], "late", "{report:#}");
    assert!(number(&report, "/generator/late_us/max") > 900_000.0, "{report:#}");
}

#[test]
fn an_open_loop_retries_reads_around_a_paused_node_by_default() {
    let mut cluster = Cluster::start(3, &["--engine", "memory", "--partitions", "8"]);
    let directory = tempfile::tempdir().unwrap();
    let paths = ["default.json", "bare.json"].map(|name| directory.path().join(name));
    let run = "--load --workload c --distribution uniform --clients 32 --duration 4s --rate 100";
    let mut running = [(&paths[0], ""), (&paths[1], "--no-retries")].map(|(path, flag)| {
        let flags = format!("{run} --warm-up 0s --timeout 30s {flag}");
        start_run("kvbench", kvbench(&cluster, "n1,n2,n3", "run", &flags), path)
    });
    paths.iter().for_each(|path| wait_for_measurements(path));
    cluster.node_mut("n3").process().signal(Signal::STOP);
    for run in &mut running {
        run.wait();
    }
    cluster.node_mut("n3").process().signal(Signal::CONT);
    let [default, bare] = paths.map(|path| report(&path));
    assert_eq!(default["errors"], 0, "{default:#}");
    assert_eq!(
        (&default["config"]["retries"], &bare["config"]["retries"]),
        (&true.into(), &false.into())
    );
}
