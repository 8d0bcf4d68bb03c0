//! A cluster of real processes: bootstrap, joins, member states, and running `kvctl` against a
//! node.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::Arc;
use std::time::Instant;

use tempfile::TempDir;

use super::mover::Mover;
use super::{Network, Node, WAIT_TIMEOUT, assert_success, capacity, kvctl, wait_for};

/// A cluster of real processes.
pub(crate) struct Cluster {
    /// The first field, so that it stops before the nodes do.
    mover: Option<Mover>,
    pub(crate) nodes: Vec<Node>,
    directory: TempDir,
    network: Option<Arc<Network>>,
}

impl Cluster {
    /// Starts a single node with its data under `parent`.
    pub(crate) fn single_in(parent: &Path, flags: &[&str]) -> Self {
        Self::with_first_data_in(parent, 1, flags)
    }

    /// Starts a cluster whose first node has its data under `parent`.
    pub(crate) fn with_first_data_in(parent: &Path, nodes: usize, flags: &[&str]) -> Self {
        capacity::reserve(nodes);
        let (directory, count) = (tempfile::tempdir().unwrap(), nodes.to_string());
        let initial_flags = [&["--initial-nodes", &count][..], flags].concat();
        let node = Node::start_in(directory.path(), parent.join("data"), "n1", &initial_flags);
        let mut cluster = Self { mover: None, nodes: vec![node], directory, network: None };
        (1..nodes).for_each(|_| cluster.join(flags));
        cluster.wait_until_up(nodes);
        cluster
    }

    /// Bootstraps a cluster, and waits until every node is up and ready.
    pub(crate) fn start(nodes: usize, flags: &[&str]) -> Self {
        Self::bootstrap(nodes, &[], flags)
    }

    /// Like [`Self::start`], with additional flags for the first node only.
    pub(crate) fn bootstrap(nodes: usize, first_flags: &[&str], flags: &[&str]) -> Self {
        Self::of(&vec![flags; nodes], first_flags, None)
    }

    /// Starts a cluster on a network that can be partitioned.
    pub(crate) fn behind(network: &Arc<Network>, nodes: usize, flags: &[&str]) -> Self {
        Self::of(&vec![flags; nodes], &[], Some(Arc::clone(network)))
    }

    /// Starts a cluster with separate flags for each node.
    pub(crate) fn of(
        flags: &[&[&str]],
        first_flags: &[&str],
        network: Option<Arc<Network>>,
    ) -> Self {
        capacity::reserve(flags.len());
        let (nodes, count) = (flags.len(), flags.len().to_string());
        let initial_flags = [&["--initial-nodes", &count][..], first_flags, flags[0]].concat();
        let mut cluster = Self {
            mover: None,
            nodes: Vec::new(),
            directory: tempfile::tempdir().unwrap(),
            network,
        };
        cluster.add(&initial_flags);
        for flags in &flags[1..] {
            cluster.join(flags);
        }
        cluster.wait_until_up(nodes);
        if super::has_random_moves() {
            cluster.move_ranges_at_random();
        }
        cluster
    }

    /// Starts all initial members concurrently, without waiting for bootstrap to finish.
    pub(crate) fn start_concurrently(nodes: usize, flags: &[&str]) -> Self {
        capacity::reserve(nodes);
        let count = nodes.to_string();
        let mut cluster = Self {
            mover: None,
            nodes: Vec::new(),
            directory: tempfile::tempdir().unwrap(),
            network: None,
        };
        let mut seed = None;
        for number in 1..=nodes {
            let role = seed
                .as_ref()
                .map_or(["--initial-nodes", &count], |seed: &String| ["--seeds", seed]);
            let (directory, name) = (cluster.directory.path(), format!("n{number}"));
            let mut node = Node::configured(directory, &name, &[&role[..], flags].concat());
            node.launch();
            seed.get_or_insert_with(|| node.peer.clone());
            cluster.nodes.push(node);
        }
        for node in &mut cluster.nodes {
            node.wait_until_ready();
        }
        cluster
    }

    /// Wraps existing nodes whose data is in `directory`.
    pub(crate) fn of_nodes(nodes: Vec<Node>, directory: TempDir) -> Self {
        capacity::reserve(nodes.len());
        Self { mover: None, nodes, directory, network: None }
    }

    /// Starts one more node.
    pub(crate) fn join(&mut self, flags: &[&str]) {
        let seeds =
            self.nodes.iter().map(|node| node.advertised.as_str()).collect::<Vec<_>>().join(",");
        self.add(&[&["--seeds", &seeds][..], flags].concat());
    }

    fn add(&mut self, flags: &[&str]) {
        capacity::reserve(self.nodes.len() + 1);
        let name = format!("n{}", self.nodes.len() + 1);
        self.nodes.push(Node::start(self.directory.path(), &name, flags, self.network.as_ref()));
    }

    /// Converts the strong `single` keyspaces to `range`, and keeps moving their ranges.
    pub(crate) fn move_ranges_at_random(&mut self) {
        let endpoints = self.nodes.iter().map(|node| node.client.clone()).collect();
        self.mover = Some(Mover::start(endpoints));
    }

    /// Waits until every running node is ready and sees `nodes` members up.
    pub(crate) fn wait_until_up(&self, nodes: usize) {
        for node in self.nodes.iter().filter(|node| node.process.is_some()) {
            let start = Instant::now();
            let sees_all = || {
                // The probe costs far less than a run of `kvctl`.
                if !node.returns_ok("/readyz") {
                    return None;
                }
                let states = self.states(&node.name)?;
                let are_up = states.iter().filter(|(_, state)| state == "up").count() == nodes;
                (are_up && node.returns_ok("/readyz")).then_some(())
            };
            while sees_all().is_none() {
                assert!(
                    start.elapsed() < WAIT_TIMEOUT,
                    "{} does not see {nodes} nodes up: {:?}; the logs:\n{}",
                    node.name,
                    self.states(&node.name),
                    self.logs(),
                );
                super::pause_polling(start);
            }
        }
    }

    /// The logs of all nodes.
    fn logs(&self) -> String {
        let ended = |node: &Node| match &node.process {
            Some(process) => {
                process.ended().map_or_else(String::new, |how| format!(", which has exited: {how}"))
            }
            None => ", which is not running".to_owned(),
        };
        self.nodes
            .iter()
            .map(|node| format!("{}{}\n{}\n", node.name, ended(node), node.log()))
            .collect()
    }

    /// The members' states as a node sees them.
    pub(crate) fn states(&self, node: &str) -> Option<Vec<(String, String)>> {
        let output = self.kvctl(node, &["-o", "json", "status"]);
        if !output.status.success() {
            return None;
        }
        let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let text = |member: &serde_json::Value, key: &str| member[key].as_str().unwrap().to_owned();
        Some(
            status["members"]
                .as_array()
                .unwrap()
                .iter()
                .map(|member| (text(member, "name"), text(member, "state")))
                .collect(),
        )
    }

    pub(crate) fn node(&self, name: &str) -> &Node {
        self.nodes.iter().find(|node| node.name == name).unwrap()
    }

    pub(crate) fn node_mut(&mut self, name: &str) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.name == name).unwrap()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Runs `kvctl` against one node.
    pub(crate) fn kvctl(&self, node: &str, arguments: &[impl AsRef<OsStr>]) -> Output {
        kvctl(&self.node(node).client, arguments, b"")
    }

    /// Runs `kvctl`, asserts that it succeeds, and returns its standard output.
    pub(crate) fn run(
        &self,
        node: &str,
        arguments: &[impl AsRef<OsStr> + std::fmt::Debug],
    ) -> String {
        let output = self.kvctl(node, arguments);
        assert_success(&output, arguments);
        String::from_utf8(output.stdout).unwrap()
    }

    /// Like [`run`](Self::run), with JSON output.
    pub(crate) fn json(&self, node: &str, arguments: &[&str]) -> serde_json::Value {
        serde_json::from_str(&self.run(node, &[&["-o", "json"], arguments].concat())).unwrap()
    }

    /// Waits until `kvctl health` passes on n1, and returns its output.
    pub(crate) fn wait_until_healthy(&self) -> String {
        wait_for("health passes", || {
            let output = self.kvctl("n1", &["health"]);
            output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
        })
    }
}
