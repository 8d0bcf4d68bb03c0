//! One seed name for all nodes, as a Kubernetes headless Service or a Compose service provides.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Instant;

use tempfile::TempDir;

use super::{cluster_id, logged};
use crate::harness::{
    Node, WAIT_TIMEOUT, free_port, kvctl, missing, skip_without_privilege, wait_for,
};

const NAME: &str = "kvorum.test";

/// Runs a command with a hosts file of its own.
fn with_hosts(hosts: &std::path::Path, command: &Command) -> Command {
    let mut shell = Command::new("unshare");
    let script = r#"mount --bind "$1" /etc/hosts && shift && exec "$@""#;
    shell.args(["--map-root-user", "--mount", "sh", "-ec", script, "sh"]).arg(hosts);
    shell.arg(command.get_program()).args(command.get_args()).stdin(Stdio::null());
    shell.env("RESOLV_MULTI", "on");
    shell
}

/// Three nodes on one peer port of different loopback addresses, each with its own name lookups.
struct Pods {
    nodes: Vec<Node>,
    port: u16,
    directory: TempDir,
}

impl Pods {
    /// Returns `None` if this machine does not allow private mounts.
    fn new(flags: &[&str]) -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        let port = free_port();
        let seed = format!("{NAME}:{port}");
        let flags = [&["--seeds", &seed, "--partitions", "8"], flags].concat();
        let node = |pod| Node::configured(directory.path(), &format!("n{pod}"), &flags);
        let mut pods = Self { nodes: (0..3).map(node).collect(), port, directory };
        for pod in 0..3 {
            pods.place(pod, pod);
            pods.resolve(pod, &[]);
        }
        let probe = with_hosts(&pods.hosts(0), &Command::new("true")).output();
        if !probe.unwrap_or_else(|_| missing("unshare")).status.success() {
            skip_without_privilege("mount a hosts file");
            return None;
        }
        Some(pods)
    }

    fn ip(address: usize) -> String {
        format!("127.0.0.{}", address + 2)
    }

    fn hosts(&self, pod: usize) -> PathBuf {
        self.directory.path().join(format!("hosts{pod}"))
    }

    fn place(&mut self, pod: usize, address: usize) {
        self.nodes[pod].peer = format!("{}:{}", Self::ip(address), self.port);
    }

    /// Sets the addresses that the name has for one node.
    fn resolve(&self, pod: usize, addresses: &[usize]) {
        let lines: Vec<_> =
            addresses.iter().map(|it| format!("{} {NAME}\n", Self::ip(*it))).collect();
        std::fs::write(self.hosts(pod), lines.concat()).unwrap();
    }

    /// Every node resolves the name to all three, its own address first.
    fn resolve_all(&self, first_address: usize) {
        for pod in 0..3 {
            self.resolve(pod, &[0, 1, 2].map(|next| first_address + (pod + next) % 3));
        }
    }

    fn launch(&mut self, pod: usize) {
        let hosts = self.hosts(pod);
        self.nodes[pod].launch_as(|command| with_hosts(&hosts, command));
    }

    fn assert_one_cluster(&self) {
        for node in &self.nodes {
            let started = Instant::now();
            wait_for("the node has a cluster", || {
                let logs = || self.nodes.iter().map(Node::log).collect::<Vec<_>>().join("\n");
                assert!(
                    started.elapsed() < WAIT_TIMEOUT / 2,
                    "{} has no cluster:\n{}",
                    node.name,
                    logs()
                );
                (node.returns_ok("/livez") && !cluster_id(node).is_empty()).then_some(())
            });
        }
        let ids: BTreeSet<String> = self.nodes.iter().map(cluster_id).collect();
        assert_eq!(ids.len(), 1, "{ids:?}");
        for node in &self.nodes {
            wait_for("all nodes are up", || {
                kvctl(&node.client, &["health"], b"").status.success().then_some(())
            });
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_name_for_all_nodes_bootstraps_one_cluster() {
    let Some(mut pods) = Pods::new(&[]) else { return };
    pods.resolve_all(0);
    (0..3).for_each(|pod| pods.launch(pod));
    pods.assert_one_cluster();

    // All come back at new addresses, so only the name leads to the others.
    pods.nodes.iter_mut().for_each(Node::kill);
    pods.resolve_all(3);
    for pod in 0..3 {
        pods.place(pod, 3 + pod);
        pods.launch(pod);
    }
    for node in &pods.nodes {
        wait_for("all replicas accept writes", || {
            kvctl(&node.client, &["put", "-w", "all", "--strict", "k", "v"], b"")
                .status
                .success()
                .then_some(())
        });
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_name_that_lists_only_this_node_waits_for_the_initial_nodes() {
    let Some(mut pods) = Pods::new(&["--initial-nodes", "3"]) else { return };
    for pod in 0..3 {
        pods.resolve(pod, &[pod]);
        pods.launch(pod);
    }
    for node in &mut pods.nodes {
        node.wait_until_ready();
        assert_eq!(cluster_id(node), "");
        let reason = node.http("/readyz");
        assert!(
            reason.contains("1 of 3 (--initial-nodes)") && reason.contains("--seeds"),
            "{reason}"
        );
    }
    logged(&pods.nodes[0], "1 of 3 (--initial-nodes)");
    pods.resolve_all(0);
    pods.assert_one_cluster();
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_name_that_lists_the_nodes_started_so_far_bootstraps_one_cluster() {
    let Some(mut pods) = Pods::new(&["--initial-nodes", "3"]) else { return };
    for (pod, started) in [&[0][..], &[1, 0], &[2, 1]].into_iter().enumerate() {
        pods.resolve(pod, started);
        pods.launch(pod);
        pods.nodes[pod].wait_until_ready();
    }
    pods.assert_one_cluster();
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_node_that_bootstraps_alone_through_a_name_warns() {
    let Some(mut pods) = Pods::new(&[]) else { return };
    pods.resolve(0, &[0]);
    pods.launch(0);
    pods.nodes[0].wait_until_ready();
    assert!(logged(&pods.nodes[0], "single-node cluster").contains("set --initial-nodes"));
}
