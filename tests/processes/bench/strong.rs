//! `kvbench` on a strong keyspace: its workloads, and verifications of linearizability.

use std::path::Path;
use std::process::Command;

use kvorum_client::{Client, ScanOptions};
use rustix::process::Signal;

use super::verify::{start_and_wait, verdict};
use super::{kvbench, report, stderr_of, table};
use crate::harness::{Cluster, assert_success, binary, block_on, config, finish};

const MODES: [(&str, &str); 3] =
    [("register", "register"), ("cas", "register"), ("counter", "counter")];

fn node_with_bank() -> Cluster {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "8"]);
    cluster.run("n1", &["keyspace", "create", "bank", "--mode", "strong"]);
    cluster
}

fn verify(endpoints: &str, flags: &str) -> Command {
    let mut command = binary("kvbench");
    command.args(["verify", "-e", endpoints]).args(flags.split(' '));
    command
}

/// Returns the exit code of `kvbench check`.
fn check(history: &Path, model: &str) -> Option<i32> {
    let mut command = binary("kvbench");
    command.arg("check").arg(history).args(["--model", model]);
    finish(command).status.code()
}

#[test]
fn workloads_run_on_a_strong_keyspace() {
    let cluster = node_with_bank();
    let path = cluster.path("report.json");
    let run = |flags: &str| {
        let flags = format!("-k bank --clients 4 --ops 200 --warm-up 0s {flags}");
        let mut command = kvbench(&cluster, "n1", "run", &flags);
        command.arg("--report").arg(&path);
        assert_success(&finish(command), &flags);
        let report = report(&path);
        assert_eq!([&report["ops"], &report["errors"], &report["misses"]], [200, 0, 0], "{flags}");
        report["conflicts"].as_u64().unwrap()
    };
    for flags in ["--load --workload a", "--workload e", "--workload cas"] {
        assert_eq!(run(flags), 0, "{flags}");
    }
    assert!(run("--workload cas --records 1") > 0, "the clients share the record");

    run("--workload incr --records 1");
    let count: u64 =
        cluster.run("n1", &["get", "-k", "bank", "incr000000000000"]).trim().parse().unwrap();
    assert!(count >= 200, "{count}");

    let output = finish(kvbench(&cluster, "n1", "run", "--workload cas"));
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr_of(&output).contains("needs a strong keyspace"), "{}", stderr_of(&output));
}

#[test]
fn verify_passes_a_strong_keyspace_until_another_client_interferes() {
    let cluster = node_with_bank();
    let (endpoint, history) = (&cluster.node("n1").client, cluster.path("tampered.jsonl"));

    let running = start_and_wait(&cluster, "-k bank --mode counter --duration 1h", &history);
    block_on(async {
        let client = Client::lazy(config(&cluster, &["n1"]).keyspace("bank")).unwrap();
        let mut scan = client.scan(ScanOptions::new());
        while let Some(page) = scan.next_page().await.unwrap() {
            if let Some(row) = page.rows.first() {
                return client.increment(row.key.clone(), 1000).await.unwrap();
            }
        }
        panic!("the verification has written no key");
    });
    running.signal(Signal::INT);
    let (code, found) = verdict(running);
    assert_eq!((code, &found["not_linearizable"]), (Some(1), &1.into()), "{found:#}");
    assert_eq!(check(&history, "counter"), Some(1));

    for (mode, model) in MODES {
        let history = cluster.path(mode);
        let running =
            start_and_wait(&cluster, &format!("-k bank --mode {mode} --duration 1h"), &history);
        running.signal(Signal::INT);
        let (code, verdict) = verdict(running);
        assert_eq!((code, &verdict["clean"]), (Some(0), &true.into()), "{verdict:#}");
        assert_eq!(check(&history, model), Some(0), "{mode}");
    }

    for (flags, expected) in [("--mode cas", "select a strong"), ("-k bank -r one", "omit -r")] {
        let output = finish(verify(endpoint, flags));
        assert_eq!(output.status.code(), Some(2), "{flags}");
        assert!(stderr_of(&output).contains(expected), "{}", stderr_of(&output));
    }
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
#[cfg(feature = "slow")]
mod acceptance {
    use super::*;
    use crate::bench::chaos::start_dev;
    use crate::harness::kvctl;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_strong_keyspace_is_linearizable_under_chaos() {
        let directory = tempfile::tempdir().unwrap();
        let (_dev, endpoints) = start_dev(&directory.path().join("dev"));
        let create = ["keyspace", "create", "bank", "--mode", "strong"];
        assert_success(&kvctl(&endpoints[0], &create, b""), create);
        for (mode, model) in MODES {
            let history = directory.path().join(mode);
            let flags = format!("-k bank --mode {mode} --duration 14s --timeout 1s --clients 12");
            let plan = "kill n2 at 1s; start n2 at 3s; pause n3 at 7s for 2s; \
                        pause n1 at 10s for 2s; pause n2 at 10500ms for 2s";
            let mut command = verify(&endpoints.join(","), &flags);
            command.args(["--chaos", plan, "--record"]).arg(&history);
            let output = finish(command);
            print!("{}", table(&output));
            assert_success(&output, mode);
            assert!(table(&output).ends_with("clean: linearizable\n"));
            assert_eq!(check(&history, model), Some(0), "{mode}");
        }
    }
}
