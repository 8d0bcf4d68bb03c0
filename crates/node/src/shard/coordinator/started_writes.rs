//! The writes with an id that this process has begun, itself or through another node: whoever asks
//! for one of them again must not have it begun a second time. A bounded memory, so it also tells
//! how far back it reaches.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use crate::{ActorId, Attempt, Failure, FailureKind};

/// How many ids are remembered.
const REMEMBERED: usize = 1 << 16;
/// How much earlier than the client says its first attempt may have been: clocks run at different
/// speeds.
const AGE_SLACK: Duration = Duration::from_secs(1);
/// What a client is told of a write that has two requests under way.
const BEGUN_ELSEWHERE: &str = "indeterminate: another request for the same write was here before \
                               this one. Read the key before you write it again";

#[derive(Debug, Default)]
pub(in crate::shard) struct Begun {
    /// Each with the number under which it was noted.
    noted: BTreeMap<u64, u64>,
    order: VecDeque<Entry>,
    numbered: u64,
    /// Whatever began later, and is not noted, was not begun here.
    complete_since: Duration,
}

#[derive(Debug)]
struct Entry {
    id: u64,
    number: u64,
    at: Duration,
}

impl Begun {
    /// Whether this request may begin the write, here or through another node; from then on no
    /// other may.
    ///
    /// # Errors
    /// What the client is told otherwise.
    pub(in crate::shard) fn begin(
        &mut self,
        attempt: Option<Attempt>,
        now: Duration,
    ) -> Result<(), Failure> {
        match attempt {
            Some(Attempt { id, retried_after_ms: None, .. }) if !self.note(id, now) => {
                Err(Failure::new(FailureKind::Indeterminate, BEGUN_ELSEWHERE.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// The write came to nothing after all, for certain: another request may begin it.
    pub(in crate::shard) fn undo(&mut self, attempt: Option<Attempt>) {
        if let Some(Attempt { id, retried_after_ms: None, .. }) = attempt {
            self.noted.remove(&id);
        }
    }

    /// A retry of what came to no other process than this one, and was not begun here, is as good
    /// as a first attempt.
    pub(in crate::shard) fn recognise(&self, attempt: &mut Attempt, me: ActorId, now: Duration) {
        let asked = attempt.first_asked.take();
        let Some(age_ms) = attempt.retried_after_ms.filter(|_| asked == Some(me)) else { return };
        let age = Duration::from_millis(age_ms).saturating_add(AGE_SLACK);
        if now.checked_sub(age).is_some_and(|since| self.certainly_not(attempt.id, since)) {
            attempt.retried_after_ms = None;
        }
    }

    /// Notes that a write begins, unless it has begun already, as far as is remembered.
    fn note(&mut self, id: u64, now: Duration) -> bool {
        if self.noted.contains_key(&id) {
            return false;
        }
        self.numbered += 1;
        self.noted.insert(id, self.numbered);
        self.order.push_back(Entry { id, number: self.numbered, at: now });
        while self.order.len() > REMEMBERED {
            let Some(Entry { id, number, at }) = self.order.pop_front() else { break };
            if self.noted.get(&id) == Some(&number) {
                self.noted.remove(&id);
                self.complete_since = self.complete_since.max(at);
            }
        }
        true
    }

    /// Whether a write that its client first asked for at `since` or later was certainly not begun
    /// here.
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
    fn a_write_is_begun_once_unless_it_came_to_nothing() {
        let mut begun = Begun::default();
        assert!(begun.certainly_not(1, at(1)));
        assert!(begun.note(1, at(1)) && !begun.note(1, at(2)));
        assert!(!begun.certainly_not(1, at(3)) && begun.certainly_not(2, at(3)));
        begun.undo(first(1));
        assert!(begun.certainly_not(1, at(3)) && begun.note(1, at(4)));
    }

    #[test]
    fn what_is_not_remembered_any_more_is_not_certain() {
        let mut begun = Begun::default();
        assert!(begun.note(0, at(1)));
        begun.undo(first(0));
        assert!(begun.note(0, at(2)));
        for id in 1..REMEMBERED as u64 - 1 {
            assert!(begun.note(id, at(3)));
        }
        assert!(
            begun.note(u64::MAX, at(4)),
            "the place of a note that was undone is given up first"
        );
        assert!(!begun.certainly_not(0, at(5)) && begun.certainly_not(7 << 32, at(1)));
        assert!(begun.note(u64::MAX - 1, at(4)), "this takes the place of 0");
        assert!(!begun.certainly_not(0, at(2)) && begun.certainly_not(0, at(3)));
        assert!(begun.noted.len() <= REMEMBERED && begun.order.len() <= REMEMBERED);
    }
}
