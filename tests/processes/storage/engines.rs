//! Storage engines: which one a node uses, and its errors when a store cannot be opened.

use std::path::{Path, PathBuf};

use rustix::process::Signal;

use crate::cli::mistakes::{OTHER, assert_node_fails, node};
use crate::harness::{Cluster, assert_success, kvctl};

/// The files of a store whose names end with `end`, oldest first.
fn files(directory: &Path, end: &str) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<PathBuf> =
        paths.filter(|path| path.to_str().unwrap().ends_with(end)).collect();
    paths.sort();
    paths
}

#[test]
fn the_default_engine_is_lsm_and_logs_no_warning() {
    let cluster = Cluster::start(1, &[]);
    cluster.run("n1", &["put", "k", "v"]);
    let node = cluster.node("n1");
    assert!(node.data().join("lsm/CURRENT").exists());
    assert!(
        std::fs::read_to_string(node.data().join("identity.toml"))
            .unwrap()
            .contains("engine = \"lsm\"")
    );
    // Warnings about the host are unrelated to the engine.
    let warns = |line: &str| line.contains("WARN") && !line.contains("this machine");
    assert!(!node.log().lines().any(warns), "{}", node.log());
    let status = cluster.run("n1", &["status"]);
    assert!(!status.contains("engine") && !status.contains("durability"), "{status}");

    let other = Cluster::start(1, &["--durability", "interval"]);
    assert!(other.node("n1").log().contains("durability interval"), "{}", other.node("n1").log());
}

#[test]
fn data_of_another_engine_is_untouched_and_the_error_names_the_engine() {
    let mut cluster = Cluster::start(1, &["--engine", "sled"]);
    cluster.run("n1", &["put", "k", "v"]);
    cluster.node_mut("n1").process().signal(Signal::TERM);
    assert!(cluster.node_mut("n1").process().wait().success());
    let directory = cluster.node("n1").data().to_owned();
    // Start with the default engine, as a user who omits `--engine` would.
    assert_node_fails(
        node(&directory, &["--engine", "lsm"]),
        OTHER,
        &["--engine sled", "--data-dir"],
    );
    assert!(!directory.join("lsm").exists());
    cluster.node_mut("n1").restart();
    assert_eq!(cluster.run("n1", &["get", "k"]), "v\n");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_corrupt_store_fails_to_open_with_the_file_and_offset() {
    let mut cluster = Cluster::start(1, &["--memory", "64MiB"]);
    let lines: String = (0..500).map(|n| format!("k{n}\t{}\n", "v".repeat(5000))).collect();
    assert_success(
        &kvctl(&cluster.node("n1").client, &["import", "-"], lines.as_bytes()),
        "import",
    );
    cluster.node_mut("n1").process().signal(Signal::TERM);
    assert!(cluster.node_mut("n1").process().wait().success());
    let directory = cluster.node("n1").data().to_owned();
    let store = directory.join("lsm");
    for (end, at) in [(".log", 100), ("", 30)] {
        let path = match end {
            "" => store.join(
                std::fs::read_to_string(store.join("CURRENT"))
                    .unwrap()
                    .split_whitespace()
                    .next()
                    .unwrap(),
            ),
            end => files(&store, end).pop().unwrap(),
        };
        let whole = std::fs::read(&path).unwrap();
        let mut damaged = whole.clone();
        damaged[at] ^= 4;
        std::fs::write(&path, &damaged).unwrap();
        let words = [path.to_str().unwrap(), "at byte", "restore"];
        assert_node_fails(
            node(&directory, &["--engine", "lsm", "--memory", "64MiB"]),
            OTHER,
            &words,
        );
        std::fs::write(&path, &whole).unwrap();
    }
    cluster.node_mut("n1").restart();
    assert_eq!(cluster.run("n1", &["get", "k499"]).len(), 5001);
}
