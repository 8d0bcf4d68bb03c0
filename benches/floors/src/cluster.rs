//! A cluster of kvnodes under test, on free ports and in a temporary directory.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tempfile::TempDir;

use crate::args::Engine;
use crate::cpu;
use crate::processors::{Processors, confine};

/// The default number of nodes.
pub(crate) const NODES: usize = 3;

/// A running cluster; it stops when this is dropped.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// The `kvnode dev` process, which is the parent of the nodes.
    parent: Child,
    /// The client addresses, comma-separated.
    pub(crate) endpoints: String,
    /// The PIDs of the nodes.
    pub(crate) processes: Vec<u32>,
    pub(crate) directory: TempDir,
}

impl Cluster {
    /// Starts a cluster, and waits until it is serving.
    pub(crate) fn start(kvnode: &Path, engine: Engine, nodes: usize) -> Result<Cluster> {
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        let mut command = Command::new(kvnode);
        command.args([
            "dev",
            "--nodes",
            &nodes.to_string(),
            "--base-port",
            "0",
            "--engine",
            engine.name(),
            "--log",
            "warn",
            "--dir",
        ]);
        command.arg(directory.path()).stdin(Stdio::null()).stdout(Stdio::piped());
        for (variable, _) in
            std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("KVORUM_"))
        {
            command.env_remove(variable);
        }
        let mut parent =
            command.spawn().with_context(|| format!("cannot start {}", kvnode.display()))?;
        let output = parent.stdout.take().context("the output of kvnode is not piped")?;
        // From here on, an early return stops the cluster.
        let mut cluster =
            Cluster { parent, endpoints: String::new(), processes: Vec::new(), directory };
        let mut endpoints = Vec::new();
        let mut lines = BufReader::new(output).lines();
        for line in &mut lines {
            let line = line.context("cannot read the output of kvnode")?;
            if line == "cluster ready" {
                cluster.endpoints = endpoints.join(",");
                cluster.processes = cpu::children(cluster.parent.id())?;
                break;
            }
            endpoints.extend(client_address(&line).map(str::to_owned));
        }
        if cluster.processes.len() != nodes || endpoints.len() != nodes {
            bail!("the cluster did not form: run `{} dev` manually to see why", kvnode.display());
        }
        // Drain the later output about nodes that start and stop.
        std::thread::spawn(move || lines.map_while(Result::ok).count());
        Ok(cluster)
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
        const LOOK: Duration = Duration::from_secs(1);
        for _ in 0..120 {
            let before = cpu::of(&self.processes)?;
            std::thread::sleep(LOOK);
            if cpu::of(&self.processes)? - before < LOOK / 5 {
                break;
            }
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.processes.extend(cpu::children(self.parent.id()).unwrap_or_default());
        // Killing the parent closes the nodes' standard input, which stops them.
        let _ = self.parent.kill();
        let _ = self.parent.wait();
        while self.processes.iter().any(|process| Path::new(&format!("/proc/{process}")).exists()) {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

/// Parses a line such as `  n1  client 127.0.0.1:7400  peer ...`.
fn client_address(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace();
    words.by_ref().find(|word| *word == "client")?;
    words.next().filter(|address| address.contains(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_found_in_the_lines_about_nodes() {
        let line = "  n2  client 127.0.0.1:7410  peer 127.0.0.1:7411  http 127.0.0.1:7412  log \
                    ./kvorum-dev/n2.log";
        assert_eq!(client_address(line), Some("127.0.0.1:7410"));
        assert_eq!(client_address("starting 3 nodes in ./kvorum-dev"), None);
    }
}
