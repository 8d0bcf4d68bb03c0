//! Every kind of operation, from the YCSB workloads and from a workload file.

use super::{kvbench, loaded, report, stderr_of, table};
use crate::harness::{assert_success, finish};

const RUN: &str = "--clients 4 --ops 300 --warm-up 0s --workload";

#[test]
fn each_workload_runs_its_operation_mix() {
    let cluster = loaded();
    let directory = tempfile::tempdir().unwrap();
    let (file, path) = (directory.path().join("mixed.toml"), directory.path().join("report.json"));
    let mix = "read = 40\nupdate = 20\ninsert = 20\ndelete = 20\ndistribution = \"uniform\"\n";
    std::fs::write(&file, mix).unwrap();
    for (workload, operations) in [
        ("d", &["insert", "read"][..]),
        ("e", &["insert", "scan"]),
        ("f", &["modify", "read"]),
        (file.to_str().unwrap(), &["delete", "insert", "read", "update"]),
    ] {
        let mut command = kvbench(&cluster, "n1", "run", &format!("{RUN} {workload}"));
        command.arg("--report").arg(&path);
        let output = finish(command);
        assert_success(&output, workload);
        let report = report(&path);
        let kinds: Vec<&String> = report["latency_us"].as_object().unwrap().keys().collect();
        assert_eq!(kinds, operations, "{}", table(&output));
        assert_eq!((&report["ops"], &report["errors"]), (&300.into(), &0.into()));
    }
    std::fs::write(&file, "read = 40\nwrite = 60\n").unwrap();
    let run = format!("{RUN} {}", file.display());
    let output = finish(kvbench(&cluster, "n1", "run", &run));
    assert_eq!(output.status.code(), Some(2));
    assert!(stderr_of(&output).contains("line 2: unknown field `write`"), "{}", stderr_of(&output));
}
