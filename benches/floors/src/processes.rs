//! Helpers for running the servers of other stores.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use xtask::process::{OwnedChild, output};

/// Finds free ports. Keeps all listeners open until the end, so that no port is returned twice.
pub(crate) fn free_ports(count: usize) -> Result<Vec<SocketAddr>> {
    let held: Vec<TcpListener> = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<_, _>>()
        .context("no free ports")?;
    held.iter().map(|listener| listener.local_addr().context("no free ports")).collect()
}

pub(crate) fn ids(processes: &[OwnedChild]) -> Vec<u32> {
    processes.iter().map(|process| process.id()).collect()
}

/// Whether `program` can be started, and reports its version.
pub(crate) fn is_installed(program: &Path) -> bool {
    output(Command::new(program).arg("--version")).is_ok()
}
