//! Admits one large call at a time, in the order of asking.
//!
//! A caller's memory covers only its own node. The journal runs one large call at a time anyway,
//! but the leader would hold the waiting calls of all nodes. So a caller first asks with a
//! [ticket](crate::call::GroupCall::ticket), and sends its call once that is the oldest.
//!
//! This only bounds memory: a call whose ticket has been forgotten still runs. So nothing is
//! stored, and a new leader starts afresh.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A ticket is dropped this long after its caller last asked, unless its call has arrived.
const PATIENCE_MS: u64 = 5000;
/// Further callers get no place in the order, and ask again.
const MAX_TICKETS: usize = 1024;

#[derive(Default)]
pub(crate) struct LargeCalls(Mutex<VecDeque<Ticket>>);

struct Ticket {
    id: u64,
    /// The Unix time of the last question; `None` once the call has arrived.
    asked_ms: Option<u64>,
}

impl LargeCalls {
    /// Whether the call with this ticket may be sent now.
    pub(crate) fn ask(&self, id: u64, unix_ms: u64) -> bool {
        let mut tickets = self.tickets();
        if let Some(own) = tickets.iter_mut().find(|ticket| ticket.id == id) {
            own.asked_ms = Some(unix_ms);
        } else if tickets.len() < MAX_TICKETS {
            tickets.push_back(Ticket { id, asked_ms: Some(unix_ms) });
        }
        // The clock may have been set back.
        tickets.retain(|ticket| {
            ticket.asked_ms.is_none_or(|asked_ms| asked_ms.abs_diff(unix_ms) <= PATIENCE_MS)
        });
        tickets.front().is_some_and(|first| first.id == id)
    }

    /// Keeps the others waiting until [`Self::end`], however long the call takes.
    pub(crate) fn begin(&self, id: u64) {
        let mut tickets = self.tickets();
        tickets.retain(|ticket| ticket.id != id);
        tickets.push_front(Ticket { id, asked_ms: None });
    }

    pub(crate) fn end(&self, id: u64) {
        self.tickets().retain(|ticket| ticket.id != id);
    }

    fn tickets(&self) -> MutexGuard<'_, VecDeque<Ticket>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_are_admitted_one_at_a_time_in_the_order_of_asking() {
        let calls = LargeCalls::default();
        assert!(calls.ask(1, 0) && !calls.ask(2, 0) && !calls.ask(3, 0));
        calls.begin(1);
        let later = 10 * PATIENCE_MS;
        assert!(!calls.ask(2, later) && !calls.ask(3, later), "a running call does not expire");
        calls.end(1);
        assert!(!calls.ask(3, later) && calls.ask(2, later));
    }

    #[test]
    fn a_caller_that_has_gone_holds_up_the_others_only_briefly() {
        let calls = LargeCalls::default();
        assert!(calls.ask(1, 100_000) && !calls.ask(2, 100_000 + PATIENCE_MS));
        assert!(calls.ask(2, 100_001 + PATIENCE_MS));
        assert!(calls.ask(3, 0), "the clock has been set back");
        // The first call was only slow to arrive.
        calls.begin(1);
        assert!(!calls.ask(3, 0));
    }
}
