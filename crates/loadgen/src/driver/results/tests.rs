//! Tests of the JSON report's format.

use std::time::Instant;

use serde_json::Value;

use super::*;
use crate::target::Target;
use crate::workload::{Dataset, Operation};

fn options(rate: &str) -> RunOptions {
    let mut options =
        RunOptions::new(Target::new(["n1:7400"]), Dataset::new(1000), "a".parse().unwrap());
    options.clients = 8.try_into().unwrap();
    options.duration = Some(Duration::from_secs(2));
    options.rate = (!rate.is_empty()).then(|| rate.parse().unwrap());
    options
}

fn recorder(reads: u64, updates: u64, errors: u64) -> Recorder {
    let mut recorder = Recorder::new();
    let start = Instant::now();
    for (operation, count) in [(Operation::Read, reads), (Operation::Update, updates)] {
        (0..count)
            .for_each(|_| recorder.succeeded(operation, start, start + Duration::from_micros(500)));
    }
    let end = start + Duration::from_millis(5);
    (0..errors).for_each(|_| recorder.failed(Operation::Read, start, end, || "refused".into()));
    recorder
}

fn measured(not_begun: u64) -> Measured {
    let begin = Instant::now();
    Measured {
        state: State::Done,
        begin,
        date: SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000),
        time: Duration::from_secs(2),
        cpu: Duration::from_millis(10),
        stragglers: 0,
        outage: Period { from: begin, length: Duration::from_millis(20) },
        backlog: not_begun,
        not_begun,
        changes: Vec::new(),
        repeats: Vec::new(),
    }
}

fn json(options: &RunOptions, recorder: &Recorder, measured: &Measured) -> Value {
    serde_json::to_value(Report::new(options, recorder, measured)).unwrap()
}

#[test]
fn the_report_has_the_documented_fields() {
    let report = json(&options(""), &recorder(1500, 500, 0), &measured(0));
    assert_eq!(report["target"], "kvorum");
    assert_eq!(report["workload"], "a");
    for (field, value) in
        [("clients", 8), ("value_size", 100), ("records", 1000), ("ops", 2000), ("errors", 0)]
    {
        assert_eq!(report[field], value, "{field}");
    }
    assert_eq!(
        (report["seconds"].as_f64(), report["throughput"].as_f64()),
        (Some(2.0), Some(1000.0))
    );
    assert_eq!(report["client_cpu_us_per_op"].as_f64(), Some(5.0));
    for kind in ["read", "update"] {
        for percentile in ["p50", "p95", "p99", "p999", "max", "mean"] {
            let latency = report["latency_us"][kind][percentile].as_f64().unwrap();
            assert!((latency - 500.0).abs() < 1.0, "{kind} {percentile}: {latency}");
        }
    }
    assert_eq!(report["config"]["connections"], "per-node");
    assert_eq!(report["open_loop"], Value::Null);
    assert_eq!(report["date"], "2027-01-15T08:00:00Z");
    assert_eq!(report["counts"]["update"], serde_json::json!({"ops": 500, "errors": 0}));
}

#[test]
fn kinds_that_did_not_occur_are_left_out() {
    let report = json(&options(""), &recorder(0, 10, 0), &measured(0));
    assert!(
        report["latency_us"].get("read").is_none() && report["latency_us"].get("update").is_some()
    );
    let nothing = json(&options(""), &recorder(0, 0, 7), &measured(0));
    assert_eq!((nothing["ops"].as_u64(), nothing["throughput"].as_f64()), (Some(0), Some(0.0)));
}

#[test]
fn an_open_loop_reports_whether_the_cluster_kept_up() {
    let kept_up = |rate: &str, not_begun| {
        json(&options(rate), &recorder(1000, 1000, 0), &measured(not_begun))["open_loop"]["kept_up"]
            .clone()
    };
    assert_eq!(kept_up("1000", 0), true);
    assert_eq!(kept_up("1000", 21), false);
    assert_eq!(kept_up("1100", 0), false);
}

#[test]
fn keeping_up_takes_only_the_whole_operations_that_were_due() {
    let short = Measured { time: Duration::from_millis(300), ..measured(0) };
    for (rate, ops, kept_up) in
        [("41", 12, true), ("41", 11, false), ("5", 1, true), ("1", 0, false)]
    {
        let report = json(&options(rate), &recorder(ops, 0, 0), &short);
        assert_eq!(
            report["open_loop"]["kept_up"], kept_up,
            "{ops} operations at {rate} per second"
        );
    }
}

#[test]
fn failures_count_as_errors_and_not_as_throughput() {
    let report = json(&options("1000"), &recorder(1900, 0, 100), &measured(0));
    assert_eq!((&report["errors"], &report["error_share"]), (&100.into(), &0.05.into()));
    assert_eq!(report["throughput"], 950.0);
    assert_eq!(report["open_loop"]["kept_up"], false);
    let slowest = &report["latency_us"]["read"];
    assert!(slowest["p95"].as_f64().unwrap() < 501.0, "{slowest}");
    assert_eq!(slowest["p99"], 3_600_000_000.0, "an hour, regardless of the timeout");
    assert!((report["error_us"]["max"].as_f64().unwrap() - 5000.0).abs() < 10.0);
}

#[test]
fn stragglers_count_as_operations_but_not_as_throughput() {
    let late = Measured { stragglers: 500, ..measured(0) };
    let report = json(&options(""), &recorder(2000, 0, 0), &late);
    assert_eq!((&report["ops"], &report["throughput"]), (&2000.into(), &750.0.into()));
}

#[test]
fn node_events_are_reported_with_their_time() {
    let mut measured = measured(0);
    for (millis, state) in [(1500, "down"), (2750, "up")] {
        let at = measured.begin + Duration::from_millis(millis);
        measured.changes.push(Change { at, node: "n2".into(), state: state.into() });
    }
    let report = json(&options(""), &recorder(10, 0, 0), &measured);
    assert_eq!(report["events"][0], serde_json::json!({"at": 1.5, "node": "n2", "state": "down"}));
    assert_eq!(report["events"][1]["at"], 2.75);
}

#[test]
fn a_note_blames_the_errors_if_they_explain_a_missed_rate() {
    let notes = |failed, not_begun| {
        let mut recorder = recorder(1700, 0, failed);
        recorder.never_started(Operation::Read, not_begun, Duration::from_secs(1));
        json(&options("1000"), &recorder, &measured(not_begun))["notes"].to_string()
    };
    let fast_errors = notes(260, 40);
    assert!(fast_errors.contains("13% failed; the first error: refused"), "{fast_errors}");
    assert!(!fast_errors.contains("more may help"), "{fast_errors}");
    assert!(notes(1, 299).contains("more may help"), "{}", notes(1, 299));
}

#[test]
fn a_password_is_left_out() {
    let mut options = options("");
    options.target.backend = Backend::Redis;
    options.target.endpoints = vec!["ada:secret@n1:7403".into()];
    let report = json(&options, &recorder(1, 0, 0), &measured(0));
    assert_eq!(report["config"]["endpoints"], serde_json::json!(["n1:7403"]));
    assert!(!report.to_string().contains("secret"));
}
