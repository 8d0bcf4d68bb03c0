//! Nodes that join an existing cluster, and requests before bootstrap.

use crate::harness::{Cluster, wait_for};

#[test]
fn a_node_without_replicas_forwards_requests() {
    let mut cluster = Cluster::bootstrap(3, &["--partitions", "16"], &["--engine", "memory"]);
    cluster.join(&["--engine", "memory"]);
    // The node serves requests as soon as it prints its ready line.
    cluster.run("n4", &["put", "k", "v"]);
    assert_eq!(cluster.run("n1", &["get", "k"]), "v\n");
    assert_eq!(cluster.run("n4", &["get", "k"]), "v\n");
    assert_eq!(cluster.run("n4", &["export", "--format", "tsv"]), "k\tv\n");
    cluster.run("n4", &["del", "k"]);
    assert_eq!(cluster.kvctl("n4", &["get", "k"]).status.code(), Some(1));

    cluster.wait_until_up(4);
    // If a replica is down, the node forwards to another.
    cluster.node_mut("n1").kill();
    for n in 0..20 {
        let key = format!("k{n}");
        wait_for("the node forwards to a live replica", || {
            cluster.kvctl("n4", &["put", &key, "v"]).status.success().then_some(())
        });
        assert_eq!(cluster.run("n4", &["get", &key]), "v\n");
    }
}

#[test]
fn requests_before_bootstrap_are_rejected_with_the_reason() {
    // The first of two initial members listens, but serves no data yet.
    let directory = tempfile::tempdir().unwrap();
    let mut command = crate::harness::binary("kvnode");
    command.args([
        "run",
        "--name",
        "n1",
        "--initial-nodes",
        "2",
        "--listen",
        "127.0.0.1:0",
        "--peer-listen",
        "127.0.0.1:0",
    ]);
    command.args(["--http-listen", "127.0.0.1:0", "--data-dir"]).arg(directory.path());
    let process = crate::harness::Process::start("n1", command);
    let ready = process.line("ready ");
    let client = ready.split_whitespace().find_map(|word| word.strip_prefix("client=")).unwrap();
    let refused = crate::harness::kvctl(client, &["put", "k", "v"], b"");
    assert_eq!(refused.status.code(), Some(3));
    let message = String::from_utf8(refused.stderr).unwrap();
    assert!(message.contains("1 of 2 nodes"), "{message}");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_healthy_join_logs_no_warnings() {
    // Start the nodes sequentially or concurrently, and then add a fourth.
    for start in [Cluster::start, Cluster::start_concurrently] {
        let mut cluster = start(3, &[]);
        cluster.wait_until_up(3);
        cluster.join(&[]);
        cluster.wait_until_up(4);
        for node in &cluster.nodes {
            let log = node.log();
            // Warnings about the host are unrelated to the join.
            let complains = |line: &&str| {
                (line.contains("WARN") || line.contains("ERROR")) && !line.contains("this machine")
            };
            let complaints: Vec<&str> = log.lines().filter(complains).collect();
            assert!(complaints.is_empty(), "{}: {complaints:#?}", node.name);
        }
    }
}
