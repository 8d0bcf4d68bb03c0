//! Settings that would have no effect are refused, or get a warning.

use super::logged;
use crate::harness::{Cluster, Node, binary, finish};

#[test]
fn a_misspelt_setting_stops_the_node_and_injected_variables_are_ignored() {
    let variables = [
        ("KVORUM_TOKN", "secret"),
        ("KVORUM_PORT", "tcp://127.0.0.1:7400"),
        ("KVORUM_SERVICE_HOST", "127.0.0.1"),
        ("KVORUM_PEER_PORT_7401_TCP", "tcp://127.0.0.1:7401"),
        ("KVORUM_ENDPOINT", "127.0.0.1:7400"),
    ];
    let temp = tempfile::tempdir().unwrap();
    let mut node = Node::configured(temp.path(), "n1", &["--engine", "memory"]);
    node.variables.extend(variables.map(|(name, value)| (name, value.to_owned())));
    node.restart();
    let mut config = binary("kvnode");
    config.arg("config").envs(variables);
    let config = finish(config);
    assert!(config.status.success());
    for text in [node.log(), String::from_utf8(config.stderr).unwrap()] {
        let lines: Vec<&str> = text.lines().filter(|line| line.contains("KVORUM_")).collect();
        let expected = "KVORUM_TOKN is ignored; did you mean KVORUM_TOKEN?";
        assert!(matches!(lines[..], [line] if line.contains(expected)), "{text}");
    }

    let mut misspelt = Node::configured(temp.path(), "n2", &[]).command();
    misspelt.env("KVORUM_SEED", "127.0.0.1:1");
    let output = finish(misspelt);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(String::from_utf8(output.stderr).unwrap().contains("rename it to KVORUM_SEEDS"));
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn bootstrap_settings_that_differ_from_the_cluster_get_a_warning() {
    let mut cluster = Cluster::bootstrap(1, &["--partitions", "8"], &[]);
    // Defaults are not compared, and dc1=3 means the same as 3 here.
    cluster.join(&["--replication", "dc1=3", "--max-pair", "10240", "--initial-nodes", "2"]);
    logged(cluster.node("n2"), "--initial-nodes 2 is ignored");
    cluster.join(&["--partitions", "16"]);
    assert!(logged(cluster.node("n3"), "--partitions 16 is ignored").contains("cluster has 8"));

    let first = cluster.node_mut("n1");
    first.kill();
    first.variables.push(("KVORUM_REPLICATION", "2".to_owned()));
    first.variables.push(("KVORUM_MAX_PAIR", "64KiB".to_owned()));
    first.restart();
    assert!(logged(first, "--replication 2 is ignored").contains("kvctl layout replicate 2"));
    assert!(logged(first, "--max-pair 64KiB is ignored").contains("cluster has 10KiB"));
    for (name, warnings) in [("n1", 2), ("n2", 1), ("n3", 1)] {
        let log = cluster.node(name).log();
        assert_eq!(log.matches("is ignored: it applies").count(), warnings, "{log}");
    }
}
