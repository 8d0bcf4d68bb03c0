//! `kvctl trace` against real processes.

use serde_json::Value;

use crate::harness::{Cluster, wait_for};

fn trace(cluster: &Cluster, args: &[&str]) -> Value {
    let args = [&["-o", "json", "trace"], args].concat();
    serde_json::from_str(&cluster.run("n1", &args)).unwrap()
}

/// The nodes of the steps with this event.
fn nodes<'a>(trace: &'a Value, event: &str) -> Vec<&'a str> {
    let steps = trace["steps"].as_array().unwrap().iter().filter(|step| step["event"] == event);
    steps.map(|step| step["node"].as_str().unwrap()).collect()
}

#[test]
fn a_trace_lists_the_steps_of_a_write_and_a_read() {
    let cluster = Cluster::start(3, &["--partitions", "16"]);
    // A trace shows a single attempt, so the replicas must be connected first.
    cluster.run("n1", &["put", "k", "first", "-w", "all", "--timeout", "1m"]);
    let written = trace(&cluster, &["k", "v"]);
    assert_eq!(cluster.run("n2", &["get", "k"]), "v\n", "a traced write must be applied");
    let read = trace(&cluster, &["k"]);
    for report in [&written, &read] {
        let times = report["steps"].as_array().unwrap().iter().map(|step| step["us"].as_u64());
        let times: Vec<u64> = times.map(Option::unwrap).collect();
        assert!(times.is_sorted() && times[0] == 0, "{report}");
        assert_eq!(
            (nodes(report, "begun"), nodes(report, "done")),
            (vec!["n1"], vec!["n1"]),
            "{report}"
        );
        assert_eq!(
            (&report["node"], &report["error"]),
            (&Value::from("n1"), &Value::Null),
            "{report}"
        );
    }
    assert_eq!(nodes(&written, "sent"), ["n1"], "{written}");
    assert!(nodes(&written, "answered").len() >= 2, "two replicas must store the write: {written}");
    assert_eq!(nodes(&read, "read"), ["n1"], "{read}");
    assert_eq!(nodes(&read, "answered").len(), 1, "one other replica must be read: {read}");

    let shown = cluster.run("n1", &["trace", "k", "w"]);
    assert!(
        shown.contains("stored the write") && shown.contains("consistency level reached"),
        "{shown}"
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_failed_request_has_a_partial_trace() {
    let mut cluster = Cluster::start(3, &["--partitions", "16"]);
    for name in ["n2", "n3"] {
        cluster.node_mut(name).kill();
    }
    let output = wait_for("n1 fails to reach a quorum", || {
        let output = cluster.kvctl("n1", &["-o", "json", "trace", "k"]);
        (!output.status.success()).then_some(output)
    });
    assert_eq!(output.status.code(), Some(3), "the exit code must be that of a get: {output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(report["error"].as_str().is_some_and(|error| !error.is_empty()), "{report}");
    assert_eq!(nodes(&report, "begun"), ["n1"], "{report}");
}
