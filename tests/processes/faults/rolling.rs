//! Rolling restarts: the gates that a script uses, and the requests that go on meanwhile.

use std::process::Output;

use rustix::process::Signal;
use serde_json::Value;

use crate::harness::{Cluster, Process, binary, finish, wait_for};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

#[track_caller]
fn assert_fails(output: &Output, code: i32, text: &str) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains(text), "{output:?}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_gates_close_as_soon_as_a_node_has_stopped_or_frozen() {
    let mut cluster = Cluster::start(3, &["--partitions", "8"]);
    let ok_to_stop = |cluster: &Cluster, names: &[&str]| {
        cluster.kvctl("n1", &[&["node", "ok-to-stop"], names].concat())
    };
    cluster.run("n1", &["node", "ok-to-stop", "n2", "--wait"]);
    assert_fails(&ok_to_stop(&cluster, &["n2", "n3"]), 1, "no quorum (8 of default)");
    assert_fails(&ok_to_stop(&cluster, &["n9"]), 4, "no node is called n9");

    cluster.node_mut("n3").stop();
    assert_fails(&cluster.kvctl("n1", &["health"]), 1, "n3 ");
    assert_fails(&ok_to_stop(&cluster, &["n2"]), 1, "; n3 ");
    assert_fails(&cluster.kvctl("n1", &["health", "--wait", "300ms"]), 1, "n3 ");
    cluster.node_mut("n3").launch();
    cluster.run("n1", &["health", "--wait", "1m"]);

    cluster.node_mut("n2").process().signal(Signal::STOP);
    assert_fails(&cluster.kvctl("n1", &["health"]), 1, "n2 ");
    cluster.node_mut("n2").process().signal(Signal::CONT);

    cluster.run("n1", &["health", "--wait", "1m"]);
    cluster.run("n1", &["keyspace", "create", "ledger", "-w", "all"]);
    assert_fails(&ok_to_stop(&cluster, &["n2"]), 1, "8 of ledger");
}

/// Restarts all nodes in turn, `rounds` times, beside a load on a keyspace of each mode.
fn assert_no_request_fails(shards: &str, rounds: u32) {
    let mut cluster = Cluster::start(3, &["--partitions", "16", "--shards", shards]);
    let endpoints = NODES.map(|name| cluster.node(name).client.clone()).join(",");
    let runs = ["lww", "causal", "strong"].map(|mode| {
        cluster.run("n1", &["keyspace", "create", mode, "--mode", mode]);
        let kvbench = |action: &str| {
            let mut command = binary("kvbench");
            command.args([action, "-e", &endpoints, "-k", mode, "--timeout", "1m"]);
            command.args(["--records", "1000", "--value-size", "100"]);
            command
        };
        wait_for("the load succeeds", || finish(kvbench("load")).status.success().then_some(()));
        let path = cluster.path(&format!("{mode}.json"));
        let mut run = kvbench("run");
        // `kvbench` sends no contexts, so its updates would pile up siblings. Workload d inserts.
        run.args(["--workload", if mode == "causal" { "d" } else { "a" }]);
        run.args(["--clients", "4", "--duration", "1h", "--warm-up", "0s", "--report"]).arg(&path);
        (Process::start(mode, run), path)
    });
    let report = |path| serde_json::from_slice::<Value>(&std::fs::read(path).ok()?).ok();
    for (_, path) in &runs {
        wait_for("the run has begun", || report(path).filter(|it| it["ops"].as_u64() > Some(0)));
    }
    for name in (0..rounds).flat_map(|_| NODES) {
        cluster.node_mut(name).stop();
        cluster.node_mut(name).restart();
        cluster.run(name, &["health", "--wait", "1m"]);
    }
    for (run, path) in runs {
        run.interrupt();
        let report: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        assert_eq!(report["errors"], 0, "{}: {report:#}", path.display());
    }
}

mod long {
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_rolling_restart_fails_no_request() {
        super::assert_no_request_fails("2", 1);
    }
}

mod acceptance {
    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn ten_rolling_restarts_fail_no_request() {
        for shards in ["1", "4"] {
            super::assert_no_request_fails(shards, 10);
        }
    }
}
