//! Runs the baseline servers as child processes on free ports. They stop when dropped, and watch
//! their standard input so that they also stop if this process dies. Also has the helpers
//! for running other programs.

use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::args::Target;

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

/// Running servers.
#[derive(Debug)]
pub(crate) struct Servers {
    children: Vec<Owned>,
    /// The client addresses.
    pub(crate) addresses: Vec<SocketAddr>,
}

impl Servers {
    /// Starts the servers, and waits until they are serving.
    pub(crate) fn start(target: Target) -> Result<Servers> {
        let count = match target {
            Target::Echo => 1,
            Target::QuorumEcho => 3,
        };
        let ports = free_ports(2 * count)?;
        let (addresses, peers) = ports.split_at(count);
        let mut servers = Servers { children: Vec::new(), addresses: addresses.to_vec() };
        let program = std::env::current_exe().context("cannot find this program")?;
        for (index, address) in addresses.iter().enumerate() {
            let mut command = Command::new(&program);
            command.args(["serve", "--stop-with-stdin", "--listen", &address.to_string()]);
            if target == Target::QuorumEcho {
                let others =
                    peers.iter().filter(|&peer| *peer != peers[index]).map(SocketAddr::to_string);
                let others: Vec<String> = others.collect();
                command.args([
                    "--peer-listen",
                    &peers[index].to_string(),
                    "--peers",
                    &others.join(","),
                ]);
            }
            command.stdin(Stdio::piped()).stdout(Stdio::piped());
            servers.children.push(Owned(command.spawn().context("cannot start a server")?));
        }
        for Owned(child) in &mut servers.children {
            wait_until_ready(child)?;
        }
        Ok(servers)
    }

    pub(crate) fn processes(&self) -> Vec<u32> {
        ids(&self.children)
    }
}

fn wait_until_ready(child: &mut Child) -> Result<()> {
    let output = child.stdout.take().context("a server's output is not piped")?;
    let mut line = String::new();
    BufReader::new(output).read_line(&mut line).context("cannot read a server's output")?;
    if !line.starts_with("ready ") {
        bail!("a server did not start");
    }
    Ok(())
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
