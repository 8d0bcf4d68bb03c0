//! A local cluster in which each node may run a different version of `kvnode`.

pub(crate) mod capacity;
pub(crate) mod network;

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use self::network::Host;
use crate::cargo;
use crate::process::{Process, Programs, http, retry};

/// Above the ports of the process tests and below the ephemeral ones, so that a restarted node
/// finds its ports free.
pub(crate) const PORTS: std::ops::Range<u16> = 30_000..32_000;

/// The peer port of a node on a host of its own.
pub(crate) const PEER_PORT: u16 = 7401;

pub(crate) struct Cluster {
    directory: PathBuf,
    /// Additional flags for every node.
    flags: Vec<String>,
    initial_nodes: usize,
    /// The ports that have not been tried yet.
    ports: std::ops::Range<u16>,
    nodes: Vec<Node>,
}

struct Node {
    client: String,
    peer: String,
    http: String,
    redis: String,
    /// `None` on loopback.
    host: Option<Arc<Host>>,
    /// Its data centre, and the relay through which its peers reach it.
    site: Option<(String, SocketAddr)>,
    process: Option<Process>,
}

impl Cluster {
    /// Starts nodes named `n1`, `n2` and so on, and waits until the cluster is healthy.
    pub(crate) fn start(
        programs: &Programs,
        size: usize,
        directory: &Path,
        flags: &[&str],
    ) -> Result<Self> {
        Self::grow(programs, size, size, directory, flags)
    }

    /// The same, but the nodes beyond the initial ones join, and may still be getting their data.
    pub(crate) fn grow(
        programs: &Programs,
        initial_nodes: usize,
        size: usize,
        directory: &Path,
        flags: &[&str],
    ) -> Result<Self> {
        let mut cluster = Self::without_nodes(initial_nodes, directory, flags);
        for _ in 0..size {
            cluster.add_node(programs)?;
        }
        cluster.wait_until_settled(programs)?;
        Ok(cluster)
    }

    /// Like [`Self::start`], with one node on each host. The caller must be in their network.
    pub(crate) fn start_on(
        hosts: &[Arc<Host>],
        programs: &Programs,
        directory: &Path,
        flags: &[&str],
    ) -> Result<Self> {
        Self::start_in_centres(hosts, &[], programs, directory, flags)
    }

    /// The same, where `sites` has the data centre of each node, and the address of its relay.
    pub(crate) fn start_in_centres(
        hosts: &[Arc<Host>],
        sites: &[(&str, SocketAddr)],
        programs: &Programs,
        directory: &Path,
        flags: &[&str],
    ) -> Result<Self> {
        let mut cluster = Self::without_nodes(hosts.len(), directory, flags);
        for (index, host) in hosts.iter().enumerate() {
            let address = |port: u16| format!("{}:{port}", host.address);
            cluster.nodes.push(Node {
                client: address(7400),
                peer: address(PEER_PORT),
                http: address(7402),
                redis: address(7403),
                host: Some(Arc::clone(host)),
                site: sites.get(index).map(|(dc, relay)| ((*dc).to_owned(), *relay)),
                process: None,
            });
            cluster.start_node(index, programs)?;
        }
        cluster.wait_until_settled(programs)?;
        Ok(cluster)
    }

    fn without_nodes(initial_nodes: usize, directory: &Path, flags: &[&str]) -> Self {
        Self {
            directory: directory.to_owned(),
            flags: flags.iter().copied().map(String::from).collect(),
            initial_nodes,
            ports: PORTS,
            nodes: Vec::new(),
        }
    }

    /// Starts one more node.
    pub(crate) fn add_node(&mut self, programs: &Programs) -> Result<()> {
        let addresses = self.ports.by_ref().map(|port| format!("127.0.0.1:{port}"));
        let mut free = addresses.filter(|address| TcpListener::bind(address).is_ok());
        let mut next = || free.next().with_context(|| format!("no port in {PORTS:?} is free"));
        let node = Node {
            client: next()?,
            peer: next()?,
            http: next()?,
            redis: next()?,
            host: None,
            site: None,
            process: None,
        };
        self.nodes.push(node);
        self.start_node(self.nodes.len() - 1, programs)
    }

    pub(crate) fn kill_node(&mut self, index: usize) {
        self.nodes[index].process = None;
    }

    pub(crate) fn processes(&self) -> impl Iterator<Item = &Process> {
        self.nodes.iter().flat_map(|node| &node.process)
    }

    /// The sum of a metric without labels over all nodes.
    pub(crate) fn metric(&self, name: &str) -> Result<f64> {
        let mut sum = 0.0;
        for node in &self.nodes {
            let text = http::get_body(&node.http, "/metrics")?;
            let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            sum += value.with_context(|| format!("{} has no {name}", node.http))?.parse::<f64>()?;
        }
        Ok(sum)
    }

    /// Starts the node at this index on its ports and data, and waits until it is ready.
    pub(crate) fn start_node(&mut self, index: usize, programs: &Programs) -> Result<()> {
        self.start_node_with(index, programs, &[])
    }

    /// The same, with further flags for this one start.
    pub(crate) fn start_node_with(
        &mut self,
        index: usize,
        programs: &Programs,
        flags: &[&str],
    ) -> Result<()> {
        let name = format!("n{}", index + 1);
        let node = &self.nodes[index];
        let data = self.data_directory(index);
        let mut command = programs.command("kvnode");
        command.args(["run", "--name", &name, "--listen", &node.client]);
        command.args(["--peer-listen", &node.peer, "--http-listen", &node.http]);
        if !self.flags.iter().any(|flag| flag == "--memory") {
            command.args(["--memory", "256MiB"]);
        }
        // A version without a Redis port would refuse the flag.
        command.env("KVORUM_REDIS_LISTEN", &node.redis);
        command.arg("--data-dir").arg(&data).args(&self.flags).args(flags);
        if let Some((dc, relay)) = &node.site {
            command.args(["--dc", dc, "--peer-advertise", &relay.to_string()]);
        }
        let first = &self.nodes[0];
        let seed = first.site.as_ref().map_or(first.peer.clone(), |(_, relay)| relay.to_string());
        match index {
            0 => command.args(["--initial-nodes", &self.initial_nodes.to_string()]),
            _ => command.args(["--seeds", &seed]),
        };
        let mut process = match &node.host {
            Some(host) => host.run(|| Process::start(&mut command, &data))?,
            None => Process::start(&mut command, &data)?,
        };
        process.wait_for_line("ready ")?;
        self.nodes[index].process = Some(process);
        Ok(())
    }

    /// The data directory of the node at this index. With the extension `log`, it names its log.
    pub(crate) fn data_directory(&self, index: usize) -> PathBuf {
        self.directory.join(format!("n{}", index + 1))
    }

    pub(crate) fn stop_node(&mut self, index: usize) -> Result<()> {
        self.nodes[index].process.take().context("the node is not running")?.stop().map(drop)
    }

    /// The resident memory of the node at this index.
    pub(crate) fn resident_bytes(&self, index: usize) -> Result<u64> {
        self.nodes[index].process.as_ref().context("the node is not running")?.resident_bytes()
    }

    /// The client address of the node at this index.
    pub(crate) fn endpoint(&self, index: usize) -> &str {
        &self.nodes[index].client
    }

    /// The client addresses, as `--endpoint` takes them.
    pub(crate) fn endpoints(&self) -> String {
        self.nodes.iter().map(|node| node.client.as_str()).collect::<Vec<_>>().join(",")
    }

    pub(crate) fn redis_addresses(&self) -> impl Iterator<Item = String> {
        self.nodes.iter().map(|node| node.redis.clone())
    }

    /// The output of a `kvctl` command that must succeed, sent to the node at this index.
    pub(crate) fn kvctl(&self, programs: &Programs, index: usize, args: &[&str]) -> Result<String> {
        let mut command = programs.command("kvctl");
        command.args(["--timeout", "30s", "--endpoint", &self.nodes[index].client]).args(args);
        Ok(String::from_utf8(cargo::output(&mut command)?)?)
    }

    /// Waits after a restart for as long as the upgrade checklist does, and prints the time taken.
    pub(crate) fn wait_until_caught_up(&self, programs: &Programs) -> Result<()> {
        let start = Instant::now();
        for index in 0..self.nodes.len() {
            self.kvctl(programs, index, &["health", "--wait", "10m"])?;
        }
        println!("healthy after {:.0?}", start.elapsed());
        self.wait_until_settled(programs)
    }

    /// Waits until every node reports a healthy cluster and all hints are delivered.
    pub(crate) fn wait_until_settled(&self, programs: &Programs) -> Result<()> {
        retry("a healthy cluster without hints", || {
            for index in 0..self.nodes.len() {
                self.kvctl(programs, index, &["health"])?;
            }
            let hints: Value =
                serde_json::from_str(&self.kvctl(programs, 0, &["hints", "-o", "json"])?)?;
            let is_empty = |field: &str| hints[field].as_array().is_some_and(Vec::is_empty);
            ensure!(is_empty("hints") && is_empty("silent"), "hints remain: {hints}");
            Ok(())
        })
    }
}
