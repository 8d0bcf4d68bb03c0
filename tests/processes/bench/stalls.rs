//! Stalls of the server and of the load generator.

use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::{kvbench, loaded, report, start_run, wait_for_report};
use crate::harness::{Cluster, Process, assert_success, finish};

const OUTAGE: &str = "/longest_without_success/seconds";

/// A run of reads through all nodes, which lasts until it is interrupted.
struct Run {
    process: Process,
    path: PathBuf,
}

impl Run {
    fn start(cluster: &Cluster, name: &str, flags: &str) -> Self {
        let nodes: Vec<&str> = cluster.nodes.iter().map(|node| node.name.as_str()).collect();
        let flags = format!("--workload c --duration 1h --warm-up 0s {flags}");
        let path = cluster.path(&format!("{name}.json"));
        let process = start_run(name, kvbench(cluster, &nodes.join(","), "run", &flags), &path);
        Self { process, path }
    }

    /// Waits until a number in the report exceeds `bound`, and returns it.
    fn wait_until_above(&self, field: &str, bound: f64) -> f64 {
        let what = format!("{field} exceeds {bound}");
        number(&wait_for_report(&self.path, &what, |report| number(report, field) > bound), field)
    }

    /// Interrupts the run, and returns its final report.
    fn stop(self) -> Value {
        self.process.interrupt();
        report(&self.path)
    }
}

fn number(report: &Value, path: &str) -> f64 {
    report.pointer(path).and_then(Value::as_f64).unwrap_or_else(|| panic!("{path} in {report:#}"))
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_short_stall_shows_in_open_loop_latencies_only() {
    check_short_stall();
}

/// Returns the report of the open loop.
fn check_short_stall() -> Value {
    let mut cluster = loaded();
    let closed = Run::start(&cluster, "closed", "--clients 4 --timeout 1m");
    closed.wait_until_above("/ops", 1000.0);
    let open = Run::start(&cluster, "open", "--clients 300 --rate 200 --timeout 1m");
    open.wait_until_above("/ops", 0.0);
    cluster.node_mut("n1").process().signal(Signal::STOP);
    open.wait_until_above(OUTAGE, 1.5);
    closed.wait_until_above(OUTAGE, 1.5);
    cluster.node_mut("n1").process().signal(Signal::CONT);
    let open = open.stop();
    let closed = closed.stop();
    for report in [&open, &closed] {
        assert_eq!(report["errors"], 0, "{report:#}");
    }
    // Hundreds of the open loop's operations were due during the stall. The closed loop had only
    // four in flight.
    assert!(number(&open, "/latency_us/read/p95") > 500_000.0, "{open:#}");
    assert!(
        number(&closed, "/latency_us/read/p95") < number(&open, "/latency_us/read/p95") / 2.0,
        "{closed:#}"
    );
    open
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn operations_that_never_start_count_as_failed() {
    let mut cluster = loaded();
    let run = Run::start(&cluster, "stalled", "--clients 2 --rate 200 --timeout 3s");
    run.wait_until_above("/ops", 0.0);
    cluster.node_mut("n1").process().signal(Signal::STOP);
    run.wait_until_above(OUTAGE, 1.0);
    let report = run.stop();
    let unstarted = number(&report, "/open_loop/not_begun");
    assert!(unstarted > 100.0 && number(&report, "/errors") >= unstarted, "{report:#}");
    assert_eq!(number(&report, "/overall_latency_us/p99"), 3_600_000_000.0, "{report:#}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn short_timeouts_do_not_hide_a_long_stall() {
    check_long_stall();
}

/// Returns the reports with a short and a long timeout.
fn check_long_stall() -> [Value; 2] {
    let mut cluster = loaded();
    let soon = Run::start(&cluster, "soon", "--clients 1000 --rate 100 --timeout 500ms");
    let late = Run::start(&cluster, "late", "--clients 1000 --rate 100 --timeout 1m");
    soon.wait_until_above("/ops", 0.0);
    late.wait_until_above("/ops", 0.0);
    cluster.node_mut("n1").process().signal(Signal::STOP);
    soon.wait_until_above(OUTAGE, 2.5);
    late.wait_until_above(OUTAGE, 2.5);
    soon.wait_until_above("/error_share", 0.4);
    let soon = soon.stop();
    cluster.node_mut("n1").process().signal(Signal::CONT);
    let late = late.stop();
    assert_eq!(late["errors"], 0, "{late:#}");
    // The time to failure is reported too.
    assert!(number(&soon, "/error_us/p50") >= 400_000.0, "{soon:#}");
    for percentile in ["p95", "p99", "max"] {
        let of = |report| number(report, &format!("/latency_us/read/{percentile}"));
        assert!(of(&soon) >= of(&late), "{percentile}: {} {}", of(&soon), of(&late));
    }
    [soon, late]
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_stalled_load_generator_reports_its_own_lag() {
    let cluster = loaded();
    let mut run = Run::start(&cluster, "stalled", "--clients 4 --rate 200 --timeout 1m");
    run.wait_until_above("/ops", 0.0);
    run.process.signal(Signal::STOP);
    // Long enough to outweigh a stall of the node.
    std::thread::sleep(Duration::from_secs(3));
    run.process.signal(Signal::CONT);
    run.wait_until_above("/generator/late_us/max", 2_900_000.0);
    // The 600 operations of the stall would count as failed if the run ended before they start.
    run.wait_until_above("/ops", 700.0);
    run.process.signal(Signal::INT);
    run.process.line("note: the latencies include kvbench's own scheduling lag of up to ");
    assert!(run.process.wait().success());
    let report = report(&run.path);
    assert_eq!(report["generator"]["limit"], "late", "{report:#}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_open_loop_retries_reads_around_a_paused_node_by_default() {
    let mut cluster = Cluster::start(3, &["--engine", "memory", "--partitions", "8"]);
    assert_success(&finish(kvbench(&cluster, "n1", "load", "-w all --timeout 1m")), "load");
    let flags = "--distribution uniform --clients 32 --rate 100 --timeout 30s";
    let default = Run::start(&cluster, "default", flags);
    let bare = Run::start(&cluster, "bare", &format!("{flags} --no-retries"));
    bare.wait_until_above("/ops", 0.0);
    assert_eq!(bare.stop()["config"]["retries"], false);

    default.wait_until_above("/ops", 0.0);
    cluster.node_mut("n3").process().signal(Signal::STOP);
    let before = default.wait_until_above("/ops", 0.0);
    default.wait_until_above("/ops", before + 250.0);
    let default = default.stop();
    assert_eq!(default["errors"], 0, "{default:#}");
    assert_eq!(default["config"]["retries"], true);
}

/// Time bounds, which need an idle machine.
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_stall_of_the_server_is_not_blamed_on_the_load_generator() {
        for report in check_long_stall().into_iter().chain([check_short_stall()]) {
            assert_eq!(report["generator"]["limit"], "none", "{report:#}");
        }
    }
}
