//! The command that runs under a lock: starting it, forwarding signals to it, and stopping it.
//!
//! The command gets its own process group, so that signals reach its children. On a terminal it
//! stays in this one, because only the foreground group may use the terminal.

use std::ffi::OsString;
use std::future::poll_fn;
use std::io::{self, IsTerminal};
use std::os::unix::process::ExitStatusExt;
use std::task::Poll;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};

use crate::transfer::interrupt::is_hangup_ignored;

const FORWARDED: [Signal; 6] =
    [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];
/// The time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(2);

pub(super) struct Job {
    child: Child,
    recipient: Recipient,
    signals: Vec<(Signal, unix::Signal)>,
}

#[derive(Clone, Copy)]
enum Recipient {
    Process(Pid),
    Group(Pid),
}

impl Job {
    /// Starts `command`, which is not empty. From then on, signals no longer terminate kvctl.
    pub(super) fn start(command: &[OsString], token: u64) -> io::Result<Job> {
        let mut signals = Vec::new();
        for signal in FORWARDED {
            if signal != Signal::HUP || !is_hangup_ignored() {
                signals.push((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
            }
        }
        let has_terminal =
            io::stdin().is_terminal() || io::stdout().is_terminal() || io::stderr().is_terminal();
        let mut builder = Command::new(&command[0]);
        builder.args(&command[1..]).env("KVORUM_FENCING_TOKEN", token.to_string());
        if !has_terminal {
            builder.process_group(0);
        }
        let child = builder.kill_on_drop(true).spawn()?;
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let pid = pid.ok_or_else(|| io::Error::other("the process has no id"))?;
        let recipient = if has_terminal { Recipient::Process(pid) } else { Recipient::Group(pid) };
        Ok(Job { child, recipient, signals })
    }

    /// Forwards signals until the command ends, and returns its exit code as a shell would. It is
    /// safe to cancel.
    pub(super) async fn wait(&mut self) -> io::Result<u8> {
        let status = loop {
            let signal = poll_fn(|context| {
                let mut signals = self.signals.iter_mut();
                let received = signals.find_map(|(signal, stream)| {
                    stream.poll_recv(context).is_ready().then_some(*signal)
                });
                received.map_or(Poll::Pending, Poll::Ready)
            });
            tokio::select! {
                status = self.child.wait() => break status?,
                signal = signal => self.recipient.forward(signal),
            }
        };
        let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
        Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX))
    }

    /// Terminates the command, and returns its exit code.
    pub(super) async fn stop(&mut self) -> io::Result<u8> {
        self.recipient.send(Signal::TERM);
        let ended = tokio::time::timeout(GRACE, self.wait()).await;
        // Children can outlive the command.
        if ended.is_err() || matches!(self.recipient, Recipient::Group(_)) {
            self.recipient.send(Signal::KILL);
        }
        self.wait().await
    }
}

impl Recipient {
    fn forward(self, signal: Signal) {
        // The terminal has already sent these to its whole foreground group.
        let is_from_keyboard = signal == Signal::INT || signal == Signal::QUIT;
        if !is_from_keyboard || matches!(self, Recipient::Group(_)) {
            self.send(signal);
        }
    }

    fn send(self, signal: Signal) {
        // This fails if the recipient has just ended.
        let _ = match self {
            Recipient::Process(pid) => kill_process(pid, signal),
            Recipient::Group(pid) => kill_process_group(pid, signal),
        };
    }
}
