//! Signals, child processes and the process tree. Only Linux lets a process adopt and list its
//! descendants; elsewhere it appears to have none.

use std::fs;
use std::future::poll_fn;
use std::io::{self, IsTerminal};
use std::task::Poll;
use std::time::Duration;

use procfs_core::FromRead;
use procfs_core::process::Stat;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, wait};
use tokio::signal::unix::{self, SignalKind};

use crate::signals::listen;

pub(super) const FORWARDED: [Signal; 6] =
    [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];
/// The interval between checks for events that raise no signal.
pub(super) const POLL: Duration = Duration::from_millis(50);

/// Handlers of SIGCHLD and the forwarded signals, which no longer terminate this process.
pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(super) fn install() -> io::Result<Signals> {
        let mut signals = Vec::new();
        for signal in FORWARDED.into_iter().chain([Signal::CHILD]) {
            if signal != Signal::HUP || !is_hangup_ignored() {
                signals.push((signal, listen(SignalKind::from_raw(signal.as_raw()))?));
            }
        }
        Ok(Signals(signals))
    }

    /// Waits for a signal to forward. Returns `None` when a child has changed its state.
    pub(super) async fn next(&mut self) -> Option<Signal> {
        poll_fn(|context| {
            for (signal, stream) in &mut self.0 {
                if stream.poll_recv(context).is_ready() {
                    return Poll::Ready((*signal != Signal::CHILD).then_some(*signal));
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Whether SIGHUP is ignored, as under `nohup`; installing a handler would undo that. Without
/// `/proc`, this is inferred from standard error not being a terminal, since `nohup` redirects it.
pub fn is_hangup_ignored() -> bool {
    match Stat::from_file("/proc/self/stat") {
        Ok(stat) => stat.sigignore & 1 == 1,
        Err(_) => !io::stderr().is_terminal(),
    }
}

/// An entry of the process table.
pub(super) struct Process {
    pub(super) pid: Pid,
    parent: Option<Pid>,
    pub(super) group: Option<Pid>,
    /// Whether its group gets the signals that are typed on its terminal.
    pub(super) is_foreground: bool,
}

impl Process {
    pub(super) fn read(pid: Pid) -> Option<Process> {
        let stat = Stat::from_file(format!("/proc/{pid}/stat")).ok()?;
        Some(Process {
            pid,
            parent: Pid::from_raw(stat.ppid.max(0)),
            group: Pid::from_raw(stat.pgrp.max(0)),
            is_foreground: stat.pgrp == stat.tpgid,
        })
    }
}

pub(super) fn parse_pid(text: &str) -> Option<Pid> {
    text.parse().ok().filter(|pid| *pid > 0).and_then(Pid::from_raw)
}

/// Makes this process the parent of its orphaned descendants, so that no daemon leaves its tree.
pub(super) fn adopt_orphans() {
    // Some emulators lack the call. The command's process group is covered without it.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_child_subreaper(Some(getpid()));
}

/// The descendants of this process, parents first, without the subtrees of `spared`.
pub(super) fn descendants(spared: &[Process]) -> Vec<Process> {
    // The /proc of another PID namespace has the same numbers for other processes.
    let own = fs::read_link("/proc/self").ok();
    if own.and_then(|own| parse_pid(own.to_str()?)) != Some(getpid()) {
        return Vec::new();
    }
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut others: Vec<Process> = entries
        .filter_map(|entry| parse_pid(entry.file_name().to_str()?))
        .filter(|pid| spared.iter().all(|process| process.pid != *pid))
        .filter_map(Process::read)
        .collect();
    let mut found = Vec::new();
    let mut parents = vec![getpid()];
    while let Some(parent) = parents.pop() {
        for child in others.extract_if(.., |process| process.parent == Some(parent)) {
            parents.push(child.pid);
            found.push(child);
        }
    }
    found
}

/// Reports the children that have ended or stopped. Returns whether any child remains.
pub(super) fn reap(mut report: impl FnMut(Pid, WaitStatus)) -> bool {
    loop {
        match wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
            Ok(Some((pid, status))) => report(pid, status),
            Ok(None) => return true,
            Err(error) => return error != rustix::io::Errno::CHILD,
        }
    }
}

/// The exit code as a shell reports it, or `None` if the process has only stopped.
pub(super) fn exit_code(status: WaitStatus) -> Option<u8> {
    let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal))?;
    Some(u8::try_from(code).unwrap_or(u8::MAX))
}

/// Does nothing if the process has just ended, or belongs to another user.
pub(super) fn send(pid: Pid, signal: Signal) {
    let _ = kill_process(pid, signal);
}
