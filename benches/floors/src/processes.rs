//! Helpers for running other programs.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

/// How long servers may take to become ready.
const PATIENCE: Duration = Duration::from_secs(60);

/// A child process that is killed on drop.
#[derive(Debug)]
pub(crate) struct Owned(pub(crate) Child);

impl Drop for Owned {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Finds free ports. Keeps all listeners open until the end, so that no port is returned twice.
pub(crate) fn free_ports(count: usize) -> Result<Vec<SocketAddr>> {
    let held: Vec<TcpListener> = (0..count)
        .map(|_| TcpListener::bind("127.0.0.1:0"))
        .collect::<Result<_, _>>()
        .context("no free ports")?;
    held.iter().map(|listener| listener.local_addr().context("no free ports")).collect()
}

/// Runs a command to its end, and returns its standard output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {complaint}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(crate) fn ids(processes: &[Owned]) -> Vec<u32> {
    processes.iter().map(|process| process.0.id()).collect()
}

/// Polls `attempt` until it has a result. `what` completes the phrase "waiting until".
pub(crate) fn wait_until<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> Result<T> {
    let begin = Instant::now();
    loop {
        if let Some(result) = attempt() {
            return Ok(result);
        }
        ensure!(begin.elapsed() < PATIENCE, "timed out after {PATIENCE:?} waiting until {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Whether `program` can be started, and reports its version.
pub(crate) fn is_installed(program: &Path) -> bool {
    output(Command::new(program).arg("--version")).is_ok()
}
