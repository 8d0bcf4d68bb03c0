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
fn the_way_of_a_write_and_of_a_read_is_told_step_by_step() {
    let cluster = Cluster::start(3, &[]);
    let written = trace(&cluster, &["k", "v"]);
    assert_eq!(cluster.run("n2", &["get", "k"]), "v\n", "a traced write must be applied");
    let read = trace(&cluster, &["k"]);
    for told in [&written, &read] {
        let times = told["steps"].as_array().unwrap().iter().map(|step| step["us"].as_u64());
        let times: Vec<u64> = times.map(Option::unwrap).collect();
        assert!(times.is_sorted() && times[0] == 0, "{told}");
        assert_eq!((nodes(told, "begun"), nodes(told, "done")), (vec!["n1"], vec!["n1"]), "{told}");
        assert_eq!((&told["node"], &told["error"]), (&Value::from("n1"), &Value::Null), "{told}");
    }
    assert_eq!(nodes(&written, "sent"), ["n1"], "{written}");
    assert!(nodes(&written, "answered").len() >= 2, "two replicas must store the write: {written}");
    assert_eq!(nodes(&read, "read"), ["n1"], "{read}");
    assert_eq!(nodes(&read, "answered").len(), 1, "one other replica must be read: {read}");

    let shown = cluster.run("n1", &["trace", "k", "w"]);
    assert!(shown.contains("has stored it") && shown.contains("enough replicas"), "{shown}");
}

#[test]
fn a_request_that_fails_tells_how_far_it_came() {
    let mut cluster = Cluster::start(3, &[]);
    for name in ["n2", "n3"] {
        cluster.node_mut(name).kill();
    }
    let output = wait_for("n1 fails to reach a quorum", || {
        let output = cluster.kvctl("n1", &["-o", "json", "trace", "k"]);
        (!output.status.success()).then_some(output)
    });
    assert_eq!(output.status.code(), Some(3), "the exit code must be that of a get: {output:?}");
    let told: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(told["error"].as_str().is_some_and(|error| !error.is_empty()), "{told}");
    assert_eq!(nodes(&told, "begun"), ["n1"], "{told}");
}
