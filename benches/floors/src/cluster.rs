//! A cluster of kvnodes under test, on free ports and in a temporary directory.

mod programs;

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use crate::args::Engine;
use crate::cpu;
use crate::processors::{Processors, confine};
use crate::redis::ask;

pub(crate) use programs::{Programs, program};

/// The default number of nodes.
pub(crate) const NODES: usize = 3;

/// A running cluster; it stops when this is dropped.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// The `kvnode dev` process, which is the parent of the nodes.
    parent: Child,
    /// The client addresses, comma-separated.
    pub(crate) endpoints: String,
    /// The Redis port of the first node; `None` for a build without one.
    pub(crate) redis: Option<SocketAddr>,
    /// The PIDs of the nodes.
    pub(crate) processes: Vec<u32>,
    pub(crate) directory: TempDir,
}

impl Cluster {
    /// Starts a cluster, and waits until it is serving.
    pub(crate) fn start(kvnode: &Path, engine: Engine, nodes: usize) -> Result<Cluster> {
        Self::start_with(Command::new(kvnode), nodes, &["--engine", engine.name()])
    }

    /// Like [`Cluster::start`]. `command` runs kvnode, and `settings` are flags of `kvnode dev`.
    pub(crate) fn start_with(
        mut command: Command,
        nodes: usize,
        settings: &[&str],
    ) -> Result<Cluster> {
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        command.args(["dev", "--nodes", &nodes.to_string(), "--base-port", "0", "--log", "warn"]);
        command.args(settings).arg("--dir");
        command.arg(directory.path()).stdin(Stdio::null()).stdout(Stdio::piped());
        for (variable, _) in
            std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("KVORUM_"))
        {
            command.env_remove(variable);
        }
        let program = command.get_program().display().to_string();
        let mut parent = command.spawn().with_context(|| format!("cannot start {program}"))?;
        let output = parent.stdout.take().context("the output of kvnode is not piped")?;
        // From here on, an early return stops the cluster.
        let mut cluster = Cluster {
            parent,
            endpoints: String::new(),
            redis: None,
            processes: Vec::new(),
            directory,
        };
        let mut endpoints = Vec::new();
        let mut lines = BufReader::new(output).lines();
        for line in &mut lines {
            let line = line.context("cannot read the output of kvnode")?;
            if line == "cluster ready" {
                cluster.endpoints = endpoints.join(",");
                cluster.processes = cpu::children(&[cluster.parent.id()])?;
                break;
            }
            endpoints.extend(address(&line, "client").map(|address| address.to_string()));
            cluster.redis = cluster.redis.or(address(&line, "redis"));
        }
        if cluster.processes.len() != nodes || endpoints.len() != nodes {
            bail!("the cluster did not form: run `kvnode dev` with {program} to see why");
        }
        // Drain the later output about nodes that start and stop.
        std::thread::spawn(move || lines.map_while(Result::ok).count());
        Ok(cluster)
    }

    /// The Redis port that Sentinel clients of `db0` use; `None` for a build without discovery.
    pub(crate) fn master_port(&self) -> Option<u16> {
        let settings = std::fs::read_to_string(self.directory.path().join("n1.toml")).ok()?;
        let sentinel = address(&settings.replace(['=', '"'], " "), "redis-sentinel-listen")?;
        let reply = ask(sentinel, b"SENTINEL GET-MASTER-ADDR-BY-NAME db0\r\n").ok()?;
        str::from_utf8(&reply).ok()?.lines().last()?.parse().ok()
    }

    /// Pins the existing nodes to one CPU. Nodes added later, and all other processes that this
    /// thread starts, run on another until the result is dropped.
    pub(crate) fn keep_apart(&self) -> Result<Processors> {
        let processors = Processors::allowed()?;
        let [first, second] = processors.two()?;
        confine(&self.processes, first)?;
        confine(&[self.parent.id(), std::process::id()], second)?;
        Ok(processors)
    }

    /// Waits up to two minutes for the compactions caused by loading to finish.
    pub(crate) fn settle(&self) -> Result<()> {
        cpu::settle(&self.processes, Duration::from_secs(1))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.processes.extend(cpu::children(&[self.parent.id()]).unwrap_or_default());
        // Killing the parent closes the nodes' standard input, which stops them.
        let _ = self.parent.kill();
        let _ = self.parent.wait();
        while self.processes.iter().any(|process| Path::new(&format!("/proc/{process}")).exists()) {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// The address of `port` in a line such as `  n1  client 127.0.0.1:7400  peer ...`.
fn address(line: &str, port: &str) -> Option<SocketAddr> {
    let mut words = line.split_whitespace();
    words.by_ref().find(|word| *word == port)?;
    words.next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_found_in_the_lines_about_nodes() {
        let line = "  n2  client 127.0.0.1:7410  peer 127.0.0.1:7411  http 127.0.0.1:7412  log \
                    ./kvorum-dev/n2.log";
        assert_eq!(address(line, "client"), "127.0.0.1:7410".parse().ok());
        assert_eq!(address(line, "redis"), None);
        assert_eq!(address("starting 3 nodes in ./kvorum-dev", "client"), None);
    }
}
