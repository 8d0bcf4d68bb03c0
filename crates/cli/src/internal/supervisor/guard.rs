//! The process that the user starts. It runs kvctl again as the holder, forwards signals to it,
//! and kills the job if the holder dies. It knows nothing of the lock.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::{env, io};

use rustix::process::{Pid, Signal, WaitStatus, getpid, getppid};
use tokio::time::sleep;

use super::process::{self, FORWARDED, POLL, Process, Signals};
use crate::{Exit, Failure};

/// Marks a process as the holder. Its value is the guard's process id.
pub(super) const VARIABLE: &str = "KVCTL_LOCK_GUARD";

/// The guard, as its holder sees it.
#[derive(Debug, Clone, Copy)]
pub struct Guard(Pid);

impl Guard {
    /// Returns `None` unless this process is a holder.
    pub fn find() -> Option<Guard> {
        process::parse_pid(&env::var(VARIABLE).ok()?).map(Guard)
    }

    pub(super) fn is_alive(self) -> bool {
        getppid() == Some(self.0)
    }

    /// Waits until the guard has ended.
    pub async fn died(self) {
        while self.is_alive() {
            sleep(POLL).await;
        }
    }

    /// Assumed to be true if the system does not tell.
    pub(super) fn is_foreground(self) -> bool {
        Process::read(self.0).is_none_or(|guard| guard.is_foreground)
    }
}

/// Acts as the guard until the holder has ended, and returns the holder's exit code.
///
/// # Errors
/// The holder cannot be started, or is killed.
pub async fn run_guard() -> Result<ExitCode, Failure> {
    // A shell's `exec` passes on children that are no part of the job.
    let inherited = process::descendants(&[]);
    process::adopt_orphans();
    let status = run_holder().await.map_err(|error| {
        Failure::other(format!("cannot start the process that holds the lock: {error}"))
    })?;
    let code = ExitCode::from(process::exit_code(status).unwrap_or(u8::MAX));
    let Some(signal) = status.terminating_signal() else { return Ok(code) };
    if FORWARDED.iter().any(|forwarded| forwarded.as_raw() == signal) {
        // The holder was still waiting. A shell leaves a loop only if this process dies of the
        // signal too, and `exec` is the one safe call that removes a handler.
        let _ = Command::new("/bin/sh").args(["-c", &format!("kill -{signal} $$")]).exec();
        return Ok(code);
    }
    kill_job(&inherited).await;
    let message = format!(
        "the process that holds the lock died of signal {signal}, so the command was stopped; the \
         lock ends with its TTL"
    );
    Err(Failure::new(Exit::Unavailable, message))
}

async fn run_holder() -> io::Result<WaitStatus> {
    let mut signals = Signals::install()?;
    let mut line = env::args_os();
    let invoked = line.next().unwrap_or_default();
    let mut command = Command::new(env::current_exe().unwrap_or_else(|_| invoked.into()));
    command.arg0("kvorum-lock").args(line).env(VARIABLE, getpid().to_string());
    let holder = Pid::from_child(&command.spawn()?);
    loop {
        if let Some(signal) = signals.next().await {
            process::send(holder, signal);
        }
        let mut changed = None;
        process::reap(|pid, status| {
            if pid == holder {
                changed = Some(status);
            }
        });
        match changed {
            // A stopped holder would let the lock expire under a running job.
            Some(status) if status.stopped() => process::send(holder, Signal::CONT),
            Some(status) => return Ok(status),
            None => (),
        }
    }
}

async fn kill_job(inherited: &[Process]) {
    loop {
        let job = process::descendants(inherited);
        if job.is_empty() {
            return;
        }
        for member in job {
            process::send(member.pid, Signal::KILL);
        }
        sleep(POLL).await;
        process::reap(|_, _| ());
    }
}
