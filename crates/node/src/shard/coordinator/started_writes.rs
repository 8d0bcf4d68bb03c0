//! Ids of the idempotent writes that this process has started or forwarded, so that a duplicate
//! request does not start one again. The set is bounded, so it also tracks how far back it is
//! complete.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use kvorum_record::ActorId;

use crate::{Attempt, FailureKind, RequestError};

/// Maximum number of ids retained.
const MAX_IDS: usize = 1 << 16;
/// Margin added to the age that a client reports for its first attempt, to allow for clock drift.
const AGE_SLACK: Duration = Duration::from_secs(1);
/// The error for a duplicate request.
const DUPLICATE_REQUEST: &str = "indeterminate: another request for the same write arrived first. \
    Read the key before you write it again";

#[derive(Debug, Default)]
pub(crate) struct StartedWrites {
    /// Maps each id to the sequence number of its entry.
    noted: BTreeMap<u64, u64>,
    order: VecDeque<Entry>,
    numbered: u64,
    /// All writes started here after this time are still recorded.
    complete_since: Duration,
    /// When the newest of the evicted writes was started.
    evicted_until: Option<Duration>,
}

#[derive(Debug)]
struct Entry {
    id: u64,
    number: u64,
    at: Duration,
}

impl StartedWrites {
    /// Claims the write's id before it is started or forwarded, so that no other request can start
    /// it. The request was found to be a first attempt at `admitted`.
    ///
    /// # Errors
    /// Another request has already claimed the id, or may have.
    pub(crate) fn start(
        &mut self,
        attempt: Option<Attempt>,
        admitted: Duration,
        now: Duration,
    ) -> Result<(), RequestError> {
        let Some(Attempt { id, retried_after_ms: None, .. }) = attempt else { return Ok(()) };
        // While this request waited for its pre-read, a copy may have started the write, and its
        // id may have been evicted already.
        let may_be_forgotten = admitted < now && self.evicted_until >= Some(admitted);
        if may_be_forgotten || !self.note(id, now) {
            return Err(RequestError::new(
                FailureKind::Indeterminate,
                DUPLICATE_REQUEST.to_owned(),
            ));
        }
        Ok(())
    }

    /// Releases the id of a write that certainly had no effect, so that another request may start
    /// it.
    pub(crate) fn undo(&mut self, attempt: Option<Attempt>) {
        if let Some(Attempt { id, retried_after_ms: None, .. }) = attempt {
            self.noted.remove(&id);
        }
    }

    /// Turns a retry into a first attempt if all attempts went to this process and it never started
    /// the write.
    pub(crate) fn recognise(&self, attempt: &mut Attempt, me: ActorId, now: Duration) {
        let asked = attempt.first_asked.take();
        let Some(age_ms) = attempt.retried_after_ms.filter(|_| asked == Some(me)) else { return };
        let age = Duration::from_millis(age_ms).saturating_add(AGE_SLACK);
        if now.checked_sub(age).is_some_and(|since| self.certainly_not(attempt.id, since)) {
            attempt.retried_after_ms = None;
        }
    }

    /// Turns a retry into a first attempt if this process has never started the write, whose id it
    /// has issued at `issued`.
    ///
    /// No duration is assumed here: all times are from this process's monotonic clock. The write
    /// is started at `now` or later, so evicting its id raises `complete_since` to at least
    /// `issued`, and the id is never recognised again.
    pub(crate) fn recognise_issued(&self, attempt: &mut Attempt, issued: Duration, now: Duration) {
        if issued <= now && self.certainly_not(attempt.id, issued) {
            attempt.retried_after_ms = None;
        }
    }

    /// Stops vouching for earlier writes, which another shard may have started.
    pub(crate) fn forget_until(&mut self, now: Duration) {
        self.complete_since = now;
    }

    /// Records the id. Returns false if it is already recorded.
    fn note(&mut self, id: u64, now: Duration) -> bool {
        if self.noted.contains_key(&id) {
            return false;
        }
        self.numbered += 1;
        self.noted.insert(id, self.numbered);
        self.order.push_back(Entry { id, number: self.numbered, at: now });
        while self.order.len() > MAX_IDS {
            let Some(Entry { id, number, at }) = self.order.pop_front() else { break };
            if self.noted.get(&id) == Some(&number) {
                self.noted.remove(&id);
                self.complete_since = self.complete_since.max(at);
                self.evicted_until = Some(at);
            }
        }
        true
    }

    /// Whether a write first attempted at or after `since` was certainly not started here.
    fn certainly_not(&self, id: u64, since: Duration) -> bool {
        !self.noted.contains_key(&id) && since > self.complete_since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    fn first(id: u64) -> Option<Attempt> {
        Some(Attempt { id, retried_after_ms: None, first_asked: None })
    }

    #[test]
    fn a_write_starts_once_unless_it_was_undone() {
        let mut started = StartedWrites::default();
        assert!(started.certainly_not(1, at(1)));
        assert!(started.note(1, at(1)) && !started.note(1, at(2)));
        assert!(!started.certainly_not(1, at(3)) && started.certainly_not(2, at(3)));
        started.undo(first(1));
        assert!(started.certainly_not(1, at(3)) && started.note(1, at(4)));
    }

    #[test]
    fn an_issued_id_starts_once_even_after_it_was_evicted() {
        let is_recognised = |started: &StartedWrites, id, issued, now| {
            let mut attempt = Attempt { id, retried_after_ms: Some(0), first_asked: None };
            started.recognise_issued(&mut attempt, at(issued), at(now));
            attempt.retried_after_ms.is_none()
        };
        let mut started = StartedWrites::default();
        assert!(is_recognised(&started, 0, 2, 2) && !is_recognised(&started, 0, 3, 2));
        assert!(started.start(first(0), at(2), at(2)).is_ok());
        assert!(!is_recognised(&started, 0, 2, 3));
        for id in 1..=MAX_IDS as u64 {
            assert!(started.note(id, at(3)));
        }
        assert!(!is_recognised(&started, 0, 2, 4) && is_recognised(&started, u64::MAX, 3, 4));
        assert!(started.start(first(0), at(2), at(4)).is_err(), "a copy with a slow pre-read");
    }

    #[test]
    fn evicted_ids_are_uncertain() {
        let mut started = StartedWrites::default();
        assert!(started.note(0, at(1)));
        started.undo(first(0));
        assert!(started.note(0, at(2)));
        for id in 1..MAX_IDS as u64 - 1 {
            assert!(started.note(id, at(3)));
        }
        assert!(started.note(u64::MAX, at(4)), "the entry that was undone is evicted first");
        assert!(!started.certainly_not(0, at(5)) && started.certainly_not(7 << 32, at(1)));
        assert!(started.note(u64::MAX - 1, at(4)), "this evicts id 0");
        assert!(!started.certainly_not(0, at(2)) && started.certainly_not(0, at(3)));
        assert!(started.noted.len() <= MAX_IDS && started.order.len() <= MAX_IDS);
    }
}
