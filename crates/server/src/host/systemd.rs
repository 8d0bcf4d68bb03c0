//! Reports the node's state to systemd, through the socket that `NOTIFY_SOCKET` names.
//!
//! `READY=1` means that the store is open and the ports listen, not that a quorum exists: the first
//! node of a cluster would otherwise block a rollout that starts the nodes one by one. A thread of
//! its own sends the messages, because opening the store blocks the control thread.

use std::ffi::OsStr;
use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::time::{Duration, Instant};

/// How often the status is checked for a change, and a timeout is extended.
const INTERVAL: Duration = Duration::from_secs(1);
/// How far each message extends the timeout.
const EXTENSION_US: u32 = 30_000_000;
/// After these times the timeouts are no longer extended, so that systemd ends a node that hangs.
const MAX_START: Duration = Duration::from_secs(3600);
const MAX_STOP: Duration = Duration::from_secs(600);
/// The number of phases that can wait for the thread.
const QUEUE: usize = 16;

/// A phase of the node's life. A node that restarts within its process opens its store again.
pub(crate) enum Phase {
    Opening,
    /// The function returns the current status text.
    Listening(Box<dyn Fn() -> String + Send>),
    Stopping,
}

/// The connection to systemd. It does nothing if systemd does not expect notifications.
pub(crate) struct Systemd(Option<Reporter>);

struct Reporter {
    phases: SyncSender<Phase>,
    /// Disconnects when the thread ends.
    ended: Receiver<()>,
}

impl Systemd {
    /// Starts in [`Phase::Opening`]. Fails if the thread cannot be started.
    pub(crate) fn connect() -> io::Result<Self> {
        let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return Ok(Self(None)) };
        let (phases, receiver) = mpsc::sync_channel(QUEUE);
        let (alive, ended) = mpsc::sync_channel(0);
        std::thread::Builder::new().name("kvorum-systemd".to_owned()).spawn(move || {
            report(&socket, &receiver);
            drop(alive);
        })?;
        Ok(Self(Some(Reporter { phases, ended })))
    }

    pub(crate) fn enter(&self, phase: Phase) {
        if let Some(reporter) = &self.0 {
            // The queue is full only if systemd does not read, which must not stall the node.
            let _ = reporter.phases.try_send(phase);
        }
    }
}

impl Drop for Systemd {
    /// Gives the thread time to send its last messages before the process exits.
    fn drop(&mut self) {
        if let Some(Reporter { phases, ended }) = self.0.take() {
            drop(phases);
            let _ = ended.recv_timeout(INTERVAL);
        }
    }
}

fn report(socket: &OsStr, phases: &Receiver<Phase>) {
    let (mut phase, mut since) = (Phase::Opening, Instant::now());
    let (mut delivered, mut has_warned) = (Delivered::default(), false);
    loop {
        let mut next = delivered.clone();
        let message = next.advance(&phase, since.elapsed());
        let result = if message.is_empty() { Ok(()) } else { notify(socket, &message) };
        match result {
            Ok(()) => delivered = next,
            Err(_) if has_warned => {}
            Err(error) => {
                tracing::warn!("cannot notify systemd: {error}; check the variable NOTIFY_SOCKET");
                has_warned = true;
            }
        }
        match phases.recv_timeout(INTERVAL) {
            Ok(next) => (phase, since) = (next, Instant::now()),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Sends assignments as one datagram, as `sd_notify(3)` describes.
fn notify(socket: &OsStr, message: &[String]) -> io::Result<()> {
    let address = match socket.as_encoded_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let text = message.join("\n") + "\n";
    UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &address)?;
    Ok(())
}

/// What systemd has been told.
#[derive(Clone, Default)]
struct Delivered {
    ready: bool,
    stopping: bool,
    status: String,
}

impl Delivered {
    /// The message for a node that has been in `phase` for `elapsed`; empty if nothing is new.
    fn advance(&mut self, phase: &Phase, elapsed: Duration) -> Vec<String> {
        let mut message = Vec::new();
        let (status, extends) = match phase {
            Phase::Opening => {
                let status = "not ready: the node is opening its store";
                (status.to_owned(), !self.ready && elapsed < MAX_START)
            }
            Phase::Listening(status) => {
                if !std::mem::replace(&mut self.ready, true) {
                    message.push("READY=1".to_owned());
                }
                // A line break would start another assignment.
                (status().replace(char::is_control, " "), false)
            }
            Phase::Stopping => {
                if !std::mem::replace(&mut self.stopping, true) {
                    message.push("STOPPING=1".to_owned());
                }
                ("not ready: the node is stopping".to_owned(), elapsed < MAX_STOP)
            }
        };
        if extends {
            message.push(format!("EXTEND_TIMEOUT_USEC={EXTENSION_US}"));
        }
        if status != self.status {
            message.push(format!("STATUS={status}"));
            self.status = status;
        }
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXTEND: &str = "EXTEND_TIMEOUT_USEC=30000000";

    #[test]
    fn timeouts_are_extended_until_the_node_counts_as_hung() {
        for (phase, limit) in [(Phase::Opening, MAX_START), (Phase::Stopping, MAX_STOP)] {
            let delivered = &mut Delivered::default();
            delivered.advance(&phase, Duration::ZERO);
            assert_eq!(delivered.advance(&phase, limit - INTERVAL), [EXTEND]);
            assert_eq!(delivered.advance(&phase, limit), [""; 0]);
        }
    }

    #[test]
    fn readiness_is_sent_once_and_a_status_is_one_line() {
        let delivered = &mut Delivered::default();
        let listening = Phase::Listening(Box::new(|| "a\nb".to_owned()));
        assert_eq!(delivered.advance(&listening, INTERVAL), ["READY=1", "STATUS=a b"]);
        assert_eq!(delivered.advance(&listening, INTERVAL), [""; 0]);
        assert_eq!(delivered.advance(&Phase::Opening, INTERVAL).len(), 1);
        assert_eq!(delivered.advance(&listening, INTERVAL), ["STATUS=a b"]);
    }
}
