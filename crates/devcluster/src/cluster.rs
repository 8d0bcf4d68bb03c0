//! Starts, supervises and stops nodes as child processes.
//!
//! Nodes watch their standard input and stop when this process exits, however it exits. A node that
//! stopped can also be restarted by hand, with `kvnode run --config`.

mod member;

use std::fmt;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use tokio::signal::unix::SignalKind;
use tokio::time::{Instant, sleep, timeout_at};

use crate::node::start_request;
use crate::readiness::{POLL, is_settling, not_ready};
use crate::shell::quoted;
use crate::{Directory, Error, Node, shell_command};
use member::Member;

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

    /// Starts the nodes, and waits until each is ready, sees all others up, and reports that
    /// bootstrap and recovery have finished. A cluster with [secrets](Directory::secrets) then gets
    /// an admin, and requires TLS and tokens.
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
        // Until our own nodes hold their ports, another cluster could answer the checks below,
        // and would be reported as ready, or even be secured.
        for member in &mut self.members {
            member.wait_until_listening(deadline).await?;
        }
        let mut waiting = self.members.len();
        while waiting > 0 {
            for member in &mut self.members {
                member.ensure_running()?;
            }
            let node = &self.members[waiting - 1].node;
            match not_ready(node, &credentials, self.members.len()).await {
                // A long recovery must not fail the start, which would stop the nodes.
                None if Instant::now() < deadline && is_settling(node, &credentials).await => {
                    sleep(POLL).await;
                }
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
        for Member { node, process } in &mut self.members {
            let Some(process) = process else { continue };
            if timeout_at(deadline, process.wait()).await.is_err() {
                on_event(Event::StopTimedOut(node));
                if let Err(source) = process.kill().await {
                    let context = format!("cannot kill {}", node.name);
                    on_event(Event::KillFailed(Error::Io { context, source }));
                }
            }
        }
    }

    /// Whether a child process runs, or a node that was restarted by hand.
    async fn any_runs(&self) -> bool {
        if self.members.iter().any(|member| member.process.is_some()) {
            return true;
        }
        for member in &self.members {
            // The port may be another cluster's. It is tried first, because a look at the lock
            // could fail a node that is starting.
            if tokio::net::TcpStream::connect(&member.node.client).await.is_ok()
                && member.node.has_locked_directory()
            {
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
    let received = async |kind| match kvorum_cli::signals::listen(kind) {
        Ok(mut signals) => drop(signals.recv().await),
        Err(_) => std::future::pending().await,
    };
    tokio::select! {
        () = received(SignalKind::interrupt()) => {}
        () = received(SignalKind::terminate()) => {}
        () = received(SignalKind::hangup()) => {}
    }
}
