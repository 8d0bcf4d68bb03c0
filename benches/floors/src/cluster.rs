//! A cluster of kvnodes under test, on free ports and in a temporary directory.

mod programs;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use xtask::process::{self, DevCluster, address_in, procfs};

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
    pub(crate) dev: DevCluster,
    /// The client addresses, comma-separated.
    pub(crate) endpoints: String,
    /// The PIDs of the nodes.
    pub(crate) processes: Vec<u32>,
    _directory: TempDir,
}

impl Cluster {
    /// Starts a cluster, and waits until it is serving.
    pub(crate) fn start(kvnode: &Path, engine: Engine, nodes: usize) -> Result<Cluster> {
        Self::start_with(process::command(kvnode), nodes, &["--engine", engine.name()])
    }

    /// Like [`Cluster::start`]. `command` runs kvnode, and `settings` are flags of `kvnode dev`.
    pub(crate) fn start_with(command: Command, nodes: usize, settings: &[&str]) -> Result<Cluster> {
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        let count = nodes.to_string();
        let mut flags = vec!["--nodes", count.as_str(), "--log", "warn"];
        flags.extend_from_slice(settings);
        let dev = DevCluster::start(command, &directory.path().join("nodes"), &flags)?;
        let processes = procfs::children(&[dev.process.id()])?;
        ensure!(processes.len() == nodes, "only {} of {nodes} nodes run", processes.len());
        let endpoints = dev.endpoints("client");
        Ok(Cluster { dev, endpoints, processes, _directory: directory })
    }

    /// The Redis port that Sentinel clients of `db0` use; `None` for a build without discovery.
    pub(crate) fn master_port(&self) -> Option<u16> {
        let settings = std::fs::read_to_string(self.dev.directory.join("n1.toml")).ok()?;
        let sentinel = address_in(&settings.replace(['=', '"'], " "), "redis-sentinel-listen")?;
        let reply = ask(sentinel, b"SENTINEL GET-MASTER-ADDR-BY-NAME db0\r\n").ok()?;
        str::from_utf8(&reply).ok()?.lines().last()?.parse().ok()
    }

    /// Pins the existing nodes to one CPU. Nodes added later, and all other processes that this
    /// thread starts, run on another until the result is dropped.
    pub(crate) fn keep_apart(&self) -> Result<Processors> {
        let processors = Processors::allowed()?;
        let [first, second] = processors.two()?;
        confine(&self.processes, first)?;
        confine(&[self.dev.process.id(), std::process::id()], second)?;
        Ok(processors)
    }

    /// Waits up to two minutes for the compactions caused by loading to finish.
    pub(crate) fn settle(&self) -> Result<()> {
        cpu::settle(&self.processes, Duration::from_secs(1))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.processes.extend(procfs::children(&[self.dev.process.id()]).unwrap_or_default());
        // Killing the parent closes the nodes' standard input, which stops them.
        self.dev.process.kill();
        while self.processes.iter().any(|process| Path::new(&format!("/proc/{process}")).exists()) {
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}
