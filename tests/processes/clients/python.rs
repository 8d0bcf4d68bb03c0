//! The Python example: generates stubs and runs against a node, as its README describes.

#[cfg(feature = "slow")]
pub(super) mod package;

use std::path::Path;
use std::process::Command;

use crate::harness::{Cluster, finish};

const PROJECT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Whether this machine's Python can generate stubs.
pub(crate) fn has_grpc() -> bool {
    let mut python = Command::new("python3");
    python.args(["-c", "import grpc, grpc_tools"]);
    python.output().is_ok_and(|output| output.status.success())
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to.parent().unwrap()).unwrap();
    assert!(Command::new("cp").arg("-r").args([from, to]).status().unwrap().success());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_python_example_works_as_documented() {
    if !has_grpc() {
        crate::harness::missing("grpcio-tools for python3");
    }
    // Generated files stay out of the project.
    let directory = tempfile::tempdir().unwrap();
    for part in ["crates/wire/proto", "examples/python/example.py"] {
        copy(&Path::new(PROJECT).join(part), &directory.path().join(part));
    }
    let cluster = Cluster::start(1, &["--engine", "memory"]);
    let readme =
        std::fs::read_to_string(Path::new(PROJECT).join("examples/python/README.md")).unwrap();
    let commands: Vec<&str> = readme.lines().filter(|line| line.starts_with("python3 ")).collect();
    assert_eq!(commands.len(), 2);
    let mut printed = String::new();
    for line in commands {
        let mut command = Command::new("sh");
        command
            .args(["-c", line])
            .current_dir(directory.path())
            .env("KVORUM_ENDPOINT", &cluster.node("n1").client);
        let output = finish(command);
        assert!(output.status.success(), "`{line}`: {}", String::from_utf8_lossy(&output.stderr));
        printed = String::from_utf8(output.stdout).unwrap();
    }
    let expected = [
        "get: Ada",
        "absent: True",
        "scan: [('user:1', 'Ada'), ('user:3', 'Grace')]",
        "replaced: Ada Lovelace",
        "error: INVALID_ARGUMENT rejected - there is no keyspace `nowhere`; see `kvctl keyspace \
         list`",
        "withdrawals: True False",
        "deposit: 25",
        "retried: 25",
        "range: ['gears', 'paper']",
        "transfers: True False",
        "watch: [('ada', 20), ('bob', 180)]",
    ];
    assert_eq!(printed.lines().collect::<Vec<_>>(), expected);
}

#[test]
fn the_first_value_takes_fifteen_lines_of_python() {
    let example =
        std::fs::read_to_string(Path::new(PROJECT).join("examples/python/example.py")).unwrap();
    let first = example.lines().position(|line| line.starts_with("print(")).unwrap();
    assert!(first < 15, "{first} lines");
}
