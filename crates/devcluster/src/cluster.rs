//! Starts, supervises and stops nodes as child processes.
//!
//! Nodes watch their standard input and stop when this process exits, however it exits. A node that
//! stopped can also be restarted by hand, with `kvnode run --config`.

use std::fmt;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout_at};

use crate::node::start_request;
use crate::readiness::{POLL, not_ready};
use crate::shell::quoted;
use crate::{Directory, Error, Node, shell_command};

/// How long the nodes may take to form a cluster.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the nodes may take to stop before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the supervisor checks for exits and start requests.
const SUPERVISE_INTERVAL: Duration = Duration::from_millis(100);

/// The nodes of a local cluster and their processes. Dropping it asks them to stop, without
/// waiting.
#[derive(Debug)]
pub struct Cluster {
    kvnode: PathBuf,
    members: Vec<Member>,
}

#[derive(Debug)]
struct Member {
    node: Node,
    /// `None` before the start, and after the exit was observed.
    process: Option<Child>,
}

/// A change in the state of the cluster or of a node. `Display` formats it as one line for the
/// user.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event<'a> {
    /// The cluster has formed.
    Ready,
    /// Every node has exited.
    AllExited,
    /// A new node was started on request.
    Added(&'a Node),
    /// A stopped node was started on request.
    Restarted(&'a Node),
    /// A node exited.
    Exited(&'a Node, ExitStatus),
    /// A node did not stop in time, and is being killed.
    StopTimedOut(&'a Node),
    /// A start request failed.
    StartFailed(Error),
    /// A node could not be killed.
    KillFailed(Error),
}

impl Cluster {
    /// `kvnode` is the program to run. The nodes come from [`Directory::plan`], and their settings
    /// have been written.
    pub fn new(kvnode: impl Into<PathBuf>, nodes: Vec<Node>) -> Cluster {
        let members = nodes.into_iter().map(|node| Member { node, process: None }).collect();
        Cluster { kvnode: kvnode.into(), members }
    }

    /// Runs the cluster in the foreground: starts it, reports exits, and executes start requests.
    /// Stops it on SIGINT, SIGTERM or SIGHUP; the handlers stay installed afterwards.
    ///
    /// # Errors
    /// Those of [`Cluster::start`]; or all nodes have exited, the last with a failure.
    pub async fn run(mut self, mut on_event: impl FnMut(Event<'_>)) -> Result<(), Error> {
        let serve = async {
            self.start().await?;
            on_event(Event::Ready);
            self.supervise(&mut on_event).await
        };
        let result = tokio::select! {
            result = serve => result,
            () = stop_signal() => Ok(()),
        };
        self.stop(on_event).await;
        result
    }

    /// Starts the nodes, and waits until each is ready and sees all others up. A cluster with
    /// [secrets](Directory::secrets) then gets an admin, and requires TLS and tokens.
    ///
    /// # Errors
    /// A node exits, or the cluster is not formed and secured after a minute. Other nodes keep
    /// running.
    pub async fn start(&mut self) -> Result<(), Error> {
        let Some(directory) = self.directory() else { return Ok(()) };
        let credentials = directory.credentials()?;
        for member in &mut self.members {
            member.spawn(&self.kvnode)?;
        }
        let deadline = Instant::now() + START_TIMEOUT;
        let mut waiting = self.members.len();
        while waiting > 0 {
            for member in &mut self.members {
                if let Some(status) = member.exit_status()? {
                    let reason = last_line(&member.node.log_file());
                    return Err(Error::State(format!(
                        "{} did not start ({status}): {reason}",
                        member.node.name
                    )));
                }
            }
            let node = &self.members[waiting - 1].node;
            match not_ready(node, &credentials, self.members.len()).await {
                None => waiting -= 1,
                Some(reason) if Instant::now() > deadline => {
                    return Err(Error::State(format!(
                        "the cluster did not form within {} s: {}: {reason}; see {}",
                        START_TIMEOUT.as_secs(),
                        node.name,
                        node.log_file().display()
                    )));
                }
                Some(_) => sleep(POLL).await,
            }
        }
        let Some(secrets) = directory.secrets() else { return Ok(()) };
        // A cluster that was open so far first has to agree on TLS between its nodes.
        loop {
            match secrets.enforce(&self.members[0].node.client).await {
                Err(Error::State(_)) if Instant::now() < deadline => sleep(4 * POLL).await,
                outcome => return outcome,
            }
        }
    }

    /// Reports exits and executes start requests until no node is left, including nodes that were
    /// restarted by hand.
    async fn supervise(&mut self, mut on_event: impl FnMut(Event<'_>)) -> Result<(), Error> {
        let mut has_failed = false;
        while self.any_runs().await {
            let known = self.members.len();
            self.members.extend(self.added().map(|node| Member { node, process: None }));
            for (index, member) in self.members.iter_mut().enumerate() {
                if member.process.is_none() && start_request(&member.node.settings_file).exists() {
                    on_event(match member.spawn(&self.kvnode) {
                        Ok(()) if index < known => Event::Restarted(&member.node),
                        Ok(()) => Event::Added(&member.node),
                        Err(error) => Event::StartFailed(error),
                    });
                }
                if let Ok(Some(status)) = member.exit_status() {
                    has_failed = !status.success();
                    on_event(Event::Exited(&member.node, status));
                }
            }
            sleep(SUPERVISE_INTERVAL).await;
        }
        on_event(Event::AllExited);
        if has_failed {
            return Err(Error::State("a node exited with an error; see its log".into()));
        }
        Ok(())
    }

    /// Asks all nodes to stop and waits for them. Kills those that still run after ten seconds.
    pub async fn stop(mut self, mut on_event: impl FnMut(Event<'_>)) {
        for process in self.members.iter_mut().filter_map(|member| member.process.as_mut()) {
            drop(process.stdin.take());
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        for Member { node, process } in self.members {
            let Some(mut process) = process else { continue };
            if timeout_at(deadline, process.wait()).await.is_err() {
                on_event(Event::StopTimedOut(&node));
                if let Err(source) = process.kill().await {
                    let context = format!("cannot kill {}", node.name);
                    on_event(Event::KillFailed(Error::Io { context, source }));
                }
            }
        }
    }

    /// Whether a child process runs, or another process listens on a node's client address.
    async fn any_runs(&self) -> bool {
        if self.members.iter().any(|member| member.process.is_some()) {
            return true;
        }
        for member in &self.members {
            if tokio::net::TcpStream::connect(&member.node.client).await.is_ok() {
                return true;
            }
        }
        false
    }

    /// The node after the last member, if [`Directory::add`] has requested its start.
    fn added(&self) -> Option<Node> {
        let settings = self.directory()?.settings_file(u16::try_from(self.members.len() + 1).ok()?);
        start_request(&settings).exists().then(|| Node::read(&settings).ok()).flatten()
    }

    /// `None` without members.
    fn directory(&self) -> Option<Directory> {
        Some(Directory::new(self.members.first()?.node.settings_file.parent()?))
    }
}

impl Member {
    fn spawn(&mut self, kvnode: &Path) -> Result<(), Error> {
        let node = &self.node;
        // This start fulfils any pending request.
        let _ = std::fs::remove_file(start_request(&node.settings_file));
        let log = std::fs::OpenOptions::new().create(true).append(true).open(node.log_file());
        let log = log.map_err(Error::io(format!("cannot write {}", node.log_file().display())))?;
        let mut command = Command::new(kvnode);
        command.arg("run").arg("--config").arg(&node.settings_file).arg("--stop-with-stdin");
        // Environment variables would override the settings file.
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("KVORUM_") {
                command.env_remove(variable);
            }
        }
        // In a separate process group, Ctrl-C reaches only this process, which stops the nodes.
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).process_group(0);
        self.process =
            Some(command.spawn().map_err(Error::io(format!("cannot start {}", node.name)))?);
        Ok(())
    }

    /// Returns each exit once.
    fn exit_status(&mut self) -> Result<Option<ExitStatus>, Error> {
        let Some(process) = &mut self.process else { return Ok(None) };
        let status =
            process.try_wait().map_err(Error::io(format!("cannot wait for {}", self.node.name)))?;
        if status.is_some() {
            self.process = None;
        }
        Ok(status)
    }
}

impl fmt::Display for Event<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Ready => f.write_str("cluster ready"),
            Event::AllExited => f.write_str("all nodes have exited"),
            Event::Added(node) => write!(f, "{} started", node.name),
            Event::Restarted(node) => write!(f, "{} restarted", node.name),
            Event::Exited(node, status) => write!(
                f,
                "{} has stopped ({status}); to start it again: {} run --config {}",
                node.name,
                shell_command("kvnode"),
                quoted(&node.settings_file)
            ),
            Event::StopTimedOut(node) => {
                let seconds = STOP_TIMEOUT.as_secs();
                write!(f, "{} did not stop within {seconds} s; killing it", node.name)
            }
            Event::StartFailed(error) | Event::KillFailed(error) => write!(f, "{error:#}"),
        }
    }
}

/// Waits for SIGINT, SIGTERM, or SIGHUP from a closed terminal.
async fn stop_signal() {
    let received = async |kind| match signal(kind) {
        Ok(mut signals) => drop(signals.recv().await),
        Err(_) => std::future::pending().await,
    };
    tokio::select! {
        () = received(SignalKind::interrupt()) => {}
        () = received(SignalKind::terminate()) => {}
        () = received(SignalKind::hangup()) => {}
    }
}

fn last_line(log: &Path) -> String {
    const TAIL_BYTES: u64 = 64 << 10;
    let mut tail = Vec::new();
    // If the log cannot be read, the result names it instead.
    let _ = std::fs::File::open(log).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
        file.take(TAIL_BYTES).read_to_end(&mut tail)
    });
    let text = String::from_utf8_lossy(&tail);
    text.lines().last().map_or_else(|| format!("see {}", log.display()), ToOwned::to_owned)
}
