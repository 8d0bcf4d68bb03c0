//! The job under a lock: the command and all its descendants.
//!
//! The command gets its own process group, so that signals reach its children. On a terminal it
//! stays in the guard's, because only the foreground group may use the terminal. The holder leaves
//! that group, so that a signal for the group cannot stop or kill it along with the guard.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group, setpgid, setsid, test_kill_process_group};
use tokio::time::{Instant, timeout_at};

use super::guard::{self, Guard};
use super::process::{self, POLL, Signals};
use crate::Program;

/// The longest time between SIGTERM and SIGKILL.
pub(super) const GRACE: Duration = Duration::from_secs(2);
/// Processes that outlive the command by this long get a note.
const NOTE_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Job {
    program: Program,
    guard: Guard,
    signals: Signals,
    command: Pid,
    /// The command's own process group, while it has members.
    group: Option<Pid>,
    /// The command's exit code, once it has ended.
    code: Option<u8>,
    /// Whether the processes that outlive the command are due a SIGTERM. Shells make their
    /// background processes ignore SIGINT and SIGQUIT.
    is_interrupted: bool,
    note_at: Option<Instant>,
    kill_at: Option<Instant>,
}

impl Job {
    /// Starts `command`, which is not empty. From then on, signals no longer terminate the holder.
    pub(super) fn start(
        program: Program,
        command: &[OsString],
        token: u64,
        guard: Guard,
    ) -> io::Result<Job> {
        let signals = Signals::install()?;
        process::adopt_orphans();
        let has_terminal =
            io::stdin().is_terminal() || io::stdout().is_terminal() || io::stderr().is_terminal();
        let mut builder = Command::new(&command[0]);
        builder.args(&command[1..]).env("KVORUM_FENCING_TOKEN", token.to_string());
        if !has_terminal {
            builder.process_group(0);
            setpgid(None, None)?;
        }
        let command = Pid::from_child(&builder.env_remove(guard::VARIABLE).spawn()?);
        let job = Job {
            program,
            guard,
            signals,
            command,
            group: (!has_terminal).then_some(command),
            code: None,
            is_interrupted: false,
            note_at: None,
            kill_at: None,
        };
        if has_terminal {
            // Unlike a background group, another session is never stopped for its output.
            setsid()?;
        }
        Ok(job)
    }

    /// Forwards signals until no process of the job is left, and returns the command's exit code.
    /// It is safe to cancel.
    pub(super) async fn wait(&mut self) -> u8 {
        loop {
            if let Some(code) = self.reap() {
                return code;
            }
            let now = Instant::now();
            if !self.guard.is_alive() {
                self.stop_by(now + GRACE);
            }
            if self.code.is_some() && std::mem::take(&mut self.is_interrupted) {
                self.terminate();
            }
            let mut wake = now + POLL;
            match self.kill_at {
                // Repeated, because a process can fork between being listed and being killed.
                Some(kill_at) if kill_at <= now => self.send_to_all(&[Signal::KILL]),
                Some(kill_at) => wake = wake.min(kill_at),
                None => (),
            }
            if self.note_at.take_if(|note_at| *note_at <= now).is_some() {
                let program = self.program;
                // A blocked standard error must not hold up renewals.
                tokio::task::spawn_blocking(move || note_remaining(program));
            }
            if let Ok(Some(signal)) = timeout_at(wake, self.signals.next()).await {
                self.forward(signal);
            }
        }
    }

    /// Sends SIGTERM once, and makes [`Job::wait`] send SIGKILL at `deadline` at the latest.
    pub(super) fn stop_by(&mut self, deadline: Instant) {
        if self.kill_at.is_none() {
            self.terminate();
        }
        self.kill_at = Some(deadline.min(self.kill_at.unwrap_or_else(|| Instant::now() + GRACE)));
    }

    /// Returns the command's exit code if no process is left. The holder adopts orphans, so
    /// without a child it has no descendant.
    fn reap(&mut self) -> Option<u8> {
        let has_children = process::reap(|pid, status| {
            if pid == self.command && self.code.is_none() {
                self.code = process::exit_code(status);
                self.note_at = self.code.map(|_| Instant::now() + NOTE_AFTER);
            }
        });
        self.group.take_if(|group| test_kill_process_group(*group).is_err());
        self.code.filter(|_| !has_children && self.group.is_none())
    }

    fn forward(&mut self, signal: Signal) {
        if signal == Signal::TERM {
            return self.terminate();
        }
        let has_key = signal == Signal::INT || signal == Signal::QUIT;
        self.is_interrupted |= has_key || signal == Signal::HUP;
        // The terminal has already sent these to its whole foreground group.
        let is_delivered = has_key && self.group.is_none() && self.guard.is_foreground();
        if !is_delivered {
            self.send(signal);
        }
    }

    fn terminate(&self) {
        // A stopped process handles a signal only once it continues.
        self.send_to_all(&[Signal::TERM, Signal::CONT]);
    }

    /// Signals the command's group, or else the command.
    fn send(&self, signal: Signal) {
        if let Some(group) = self.group {
            // This fails if its last member has just ended.
            let _ = kill_process_group(group, signal);
        } else if self.code.is_none() {
            process::send(self.command, signal);
        }
    }

    fn send_to_all(&self, signals: &[Signal]) {
        // Listed first, to spare the processes that a handler starts for its cleanup.
        let mut others = process::descendants(&[]);
        others.retain(|other| match self.group {
            Some(group) => other.group != Some(group),
            None => other.pid != self.command || self.code.is_some(),
        });
        for &signal in signals {
            self.send(signal);
            for other in &others {
                process::send(other.pid, signal);
            }
        }
    }
}

impl Drop for Job {
    /// After a panic, nothing renews the lock.
    fn drop(&mut self) {
        while self.reap().is_none() {
            self.send_to_all(&[Signal::KILL]);
            std::thread::sleep(POLL);
        }
    }
}

fn note_remaining(program: Program) {
    let first = process::descendants(&[]).first().map(|first| format!(", such as {}", first.pid));
    program.complain(&format!(
        "note: the command has ended; waiting for the processes that it left{}",
        first.unwrap_or_default()
    ));
}
