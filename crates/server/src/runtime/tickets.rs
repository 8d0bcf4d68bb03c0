//! Matches the outcome of a cluster change to the operator request that waits for it.

use std::collections::BTreeMap;

use kvorum_control::ChangeOutcome;
use tokio::sync::oneshot;

#[derive(Debug)]
pub(crate) struct Tickets {
    next: u64,
    waiting: BTreeMap<u64, oneshot::Sender<ChangeOutcome>>,
}

impl Tickets {
    /// `first` should be random, so that different processes of a node use different tickets.
    pub(crate) fn new(first: u64) -> Self {
        Self { next: first, waiting: BTreeMap::new() }
    }

    pub(crate) fn start(&mut self, reply: oneshot::Sender<ChangeOutcome>) -> u64 {
        let ticket = self.next;
        self.next = self.next.wrapping_add(1);
        self.waiting.insert(ticket, reply);
        ticket
    }

    pub(crate) fn end(&mut self, ticket: u64, outcome: ChangeOutcome) {
        if let Some(reply) = self.waiting.remove(&ticket) {
            // The requester may have disconnected.
            let _ = reply.send(outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_control::{ChangeError, ChangeErrorKind};

    use super::*;

    #[test]
    fn an_outcome_reaches_its_requester() {
        let mut changes = Tickets::new(u64::MAX);
        let (first, mut of_first) = oneshot::channel();
        let (second, mut of_second) = oneshot::channel();
        let tickets = [changes.start(first), changes.start(second)];
        assert_eq!(tickets, [u64::MAX, 0]);
        let outcome = Err(ChangeError { kind: ChangeErrorKind::Missing, message: "no".to_owned() });
        changes.end(0, outcome.clone());
        changes.end(0, outcome.clone());
        assert_eq!(of_second.try_recv(), Ok(outcome));
        assert!(of_first.try_recv().is_err());
    }
}
