//! Tells a node that has stopped from one that is slow to complete a request. A call that has
//! waited for a while sends a probe: a request without an operation, which a node rejects at once.
//! Any response shows that the node is running. Routing probes a late node too, to learn when it
//! has recovered. This module performs no I/O.

use core::time::Duration;

use kvorum_wire::v1::Request;
use tokio::time::Instant;

/// The longest time between the checks of a waiting call, and between the probes of a late node.
pub(super) const INTERVAL: Duration = Duration::from_millis(50);
/// How long a probe may go unanswered, on a link with a short round trip.
const PATIENCE: Duration = Duration::from_millis(250);
/// No call has this id, so the response is ignored.
pub(super) const ID: u64 = u64::MAX;

/// What a call does about a node that has stopped responding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnStall {
    /// It waits until its deadline, and sends no probes.
    Wait,
    /// It is not sent to such a node. Once sent it waits, because it cannot be repeated.
    Avoid,
    /// It fails, so that it can be repeated on another node.
    Leave,
}

/// How a call watches its node while it waits.
#[derive(Clone, Copy)]
pub(crate) struct Watch<'a> {
    pub(crate) on_stall: OnStall,
    /// When the response is overdue; `None` for a request whose work has no usual size.
    pub(crate) patience: Option<Duration>,
    /// Whether a read has a prompt node to turn to. It then leaves as soon as a probe is overdue.
    pub(crate) has_alternative: &'a (dyn Fn() -> bool + Sync),
}

impl Watch<'_> {
    /// The time until the next check of a call that has waited this long.
    pub(super) fn pause(&self, waited: Duration) -> Duration {
        match self.patience {
            Some(patience) if waited < patience => INTERVAL.min(patience - waited),
            Some(patience) if waited < 3 * patience => INTERVAL.min(patience),
            _ => INTERVAL,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Probe {
    /// When the last probe was requested.
    started: Option<Instant>,
    is_unanswered: bool,
    is_unsent: bool,
    /// How long the node took to accept the session: a few round trips.
    pub(super) handshake: Duration,
}

impl Probe {
    /// Requests a probe unless there is a recent or unanswered one, and returns whether it did.
    pub(super) fn start(&mut self, now: Instant, interval: Duration) -> bool {
        let is_due = !self.is_unanswered && self.started.is_none_or(|at| now >= at + interval);
        if is_due {
            (self.started, self.is_unanswered, self.is_unsent) = (Some(now), true, true);
        }
        is_due
    }

    /// Takes the probe to send, if there is one.
    pub(super) fn take(&mut self) -> Option<Request> {
        core::mem::take(&mut self.is_unsent).then_some(Request { id: ID, operation: None })
    }

    /// Notes that the node has sent something.
    pub(super) fn hear(&mut self) {
        self.is_unanswered = false;
    }

    /// When the probe that is still unanswered was requested.
    pub(super) fn unanswered_since(&self) -> Option<Instant> {
        self.started.filter(|_| self.is_unanswered)
    }

    pub(super) fn is_stalled(&self, now: Instant) -> bool {
        self.is_unanswered
            && self.started.is_some_and(|at| now >= at + PATIENCE.max(self.handshake))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_stalled_from_an_unanswered_probe_until_it_sends_something() {
        let (mut probe, start) = (Probe::default(), Instant::now());
        assert!(!probe.is_stalled(start + PATIENCE) && probe.take().is_none());
        assert!(probe.start(start, INTERVAL) && !probe.start(start + INTERVAL, INTERVAL));
        assert!(probe.take().is_some() && probe.take().is_none());
        assert!(!probe.is_stalled(start + INTERVAL) && probe.is_stalled(start + PATIENCE));
        probe.handshake = PATIENCE * 2;
        assert!(!probe.is_stalled(start + PATIENCE) && probe.is_stalled(start + PATIENCE * 2));
        probe.hear();
        assert!(!probe.is_stalled(start + PATIENCE * 2));
        assert!(!probe.start(start, INTERVAL) && probe.start(start + INTERVAL, INTERVAL));
    }
}
