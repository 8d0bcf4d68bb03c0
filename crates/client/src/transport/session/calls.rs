//! The calls in flight on one session: a slab with one slot for each pending response. It performs
//! no I/O or queueing.

use core::task::{Context, Poll, Waker};

use kvorum_wire::v1::response::Result as Answer;

use super::{Failure, Lost};

/// The slots. A request id combines a slot's index and generation, so a late response to a
/// cancelled call matches no slot.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    slots: Vec<Slot>,
    free: Vec<u32>,
}

#[derive(Debug)]
struct Slot {
    generation: u32,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Free,
    /// Accepted, not yet taken by the connection.
    Queued(Option<Waker>),
    /// Taken by the connection, so the node may have seen it.
    Sent(Option<Waker>),
    Done(Result<Answer, Lost>),
}

impl Calls {
    /// Allocates a slot for a new call, and returns its id.
    pub(crate) fn insert(&mut self) -> u64 {
        let index = self.free.pop().unwrap_or_else(|| {
            let index = u32::try_from(self.slots.len()).expect("calls in flight fit in 32 bits");
            self.slots.push(Slot { generation: 0, stage: Stage::Free });
            index
        });
        let slot = &mut self.slots[index as usize];
        assert!(matches!(slot.stage, Stage::Free), "a slot on the free list is unused");
        slot.stage = Stage::Queued(None);
        u64::from(slot.generation) << 32 | u64::from(index)
    }

    /// Marks a call as sent. Returns false if it was cancelled, and must not be sent.
    pub(crate) fn mark_sent(&mut self, id: u64) -> bool {
        let Some(slot) = self.slot(id) else { return false };
        let Stage::Queued(waker) = &mut slot.stage else {
            unreachable!("a call is sent once");
        };
        slot.stage = Stage::Sent(waker.take());
        true
    }

    /// Stores a response, and returns the caller's waker. Ignores ids that are not in flight.
    pub(crate) fn complete(&mut self, id: u64, answer: Answer) -> Option<Waker> {
        let slot = self.slot(id)?;
        let Stage::Sent(waker) = &mut slot.stage else { return None };
        let waker = waker.take();
        slot.stage = Stage::Done(Ok(answer));
        waker
    }

    /// Fails all pending calls when the session ends, as either unsent or broken. If the node ended
    /// the session gracefully, it has not read the unanswered requests, so they count as unsent.
    pub(crate) fn fail_all(&mut self, failure: &Failure) -> Vec<Waker> {
        let is_unread = failure.is_graceful();
        let mut wakers = Vec::new();
        for slot in &mut self.slots {
            let lost = match &mut slot.stage {
                Stage::Free | Stage::Done(_) => continue,
                Stage::Queued(waker) => (Lost::Unsent(failure.clone()), waker.take()),
                Stage::Sent(waker) if is_unread => (Lost::Unsent(failure.clone()), waker.take()),
                Stage::Sent(waker) => (Lost::Broken(failure.clone()), waker.take()),
            };
            slot.stage = Stage::Done(Err(lost.0));
            wakers.extend(lost.1);
        }
        wakers
    }

    /// Polls for the result, and frees the slot when it is ready.
    pub(crate) fn poll(&mut self, id: u64, context: &Context<'_>) -> Poll<Result<Answer, Lost>> {
        let slot = self.slot(id).expect("a call is not polled after completion");
        match &mut slot.stage {
            Stage::Queued(waker) | Stage::Sent(waker) => {
                match waker {
                    Some(waker) => waker.clone_from(context.waker()),
                    None => *waker = Some(context.waker().clone()),
                }
                Poll::Pending
            }
            Stage::Free | Stage::Done(_) => match self.release(id) {
                Stage::Done(result) => Poll::Ready(result),
                _ => unreachable!("a free slot has no id"),
            },
        }
    }

    /// Cancels a call, and returns whether the node may have seen it.
    pub(crate) fn abandon(&mut self, id: u64) -> bool {
        !matches!(self.release(id), Stage::Queued(_))
    }

    /// Cancels a call only if it is still queued, and returns whether it was.
    pub(crate) fn withdraw(&mut self, id: u64) -> bool {
        let is_queued = self.slot(id).is_some_and(|slot| matches!(slot.stage, Stage::Queued(_)));
        if is_queued {
            self.release(id);
        }
        is_queued
    }

    fn slot(&mut self, id: u64) -> Option<&mut Slot> {
        let slot = self.slots.get_mut((id & 0xffff_ffff) as usize)?;
        (u64::from(slot.generation) == id >> 32 && !matches!(slot.stage, Stage::Free))
            .then_some(slot)
    }

    fn release(&mut self, id: u64) -> Stage {
        let slot = self.slot(id).expect("a slot is released once");
        slot.generation = slot.generation.wrapping_add(1);
        let stage = core::mem::replace(&mut slot.stage, Stage::Free);
        self.free.push((id & 0xffff_ffff) as u32);
        stage
    }
}

#[cfg(test)]
mod tests {
    use kvorum_wire::v1::PutResponse;

    use super::*;

    fn answer(timestamp: u64) -> Answer {
        Answer::Put(PutResponse { timestamp, ..Default::default() })
    }

    fn poll(calls: &mut Calls, id: u64) -> Poll<Result<Answer, Lost>> {
        calls.poll(id, &Context::from_waker(Waker::noop()))
    }

    #[test]
    fn a_response_reaches_its_own_call() {
        let mut calls = Calls::default();
        let (a, b) = (calls.insert(), calls.insert());
        assert!(calls.mark_sent(a) && calls.mark_sent(b));
        assert!(poll(&mut calls, a).is_pending());
        assert!(calls.complete(b, answer(2)).is_none(), "the call has not been polled yet");
        assert!(calls.complete(a, answer(1)).is_some());
        assert!(matches!(poll(&mut calls, a), Poll::Ready(Ok(got)) if got == answer(1)));
        assert!(matches!(poll(&mut calls, b), Poll::Ready(Ok(got)) if got == answer(2)));
    }

    #[test]
    fn late_and_duplicate_responses_are_ignored_after_slot_reuse() {
        let mut calls = Calls::default();
        let old = calls.insert();
        assert!(calls.mark_sent(old));
        assert!(calls.abandon(old), "it may have been seen");
        let new = calls.insert();
        assert_eq!(old as u32, new as u32, "the slot is used again");
        assert!(calls.mark_sent(new));
        assert!(calls.complete(old, answer(1)).is_none());
        assert!(poll(&mut calls, new).is_pending());
        assert!(calls.complete(new, answer(2)).is_some());
        assert!(calls.complete(new, answer(3)).is_none());
        assert!(matches!(poll(&mut calls, new), Poll::Ready(Ok(got)) if got == answer(2)));
        assert!(calls.complete(u64::MAX, answer(4)).is_none());
    }

    #[test]
    fn a_call_cancelled_while_queued_is_never_sent() {
        let mut calls = Calls::default();
        let id = calls.insert();
        assert!(!calls.abandon(id), "it cannot have been seen");
        assert!(!calls.mark_sent(id));
    }

    #[test]
    fn only_a_queued_call_can_be_withdrawn() {
        let mut calls = Calls::default();
        let (queued, sent) = (calls.insert(), calls.insert());
        assert!(calls.mark_sent(sent));
        assert!(calls.withdraw(queued) && !calls.mark_sent(queued));
        assert!(!calls.withdraw(sent) && calls.complete(sent, answer(1)).is_none());
        assert!(matches!(poll(&mut calls, sent), Poll::Ready(Ok(got)) if got == answer(1)));
    }

    #[test]
    fn a_broken_session_distinguishes_sent_from_unsent_calls() {
        let mut calls = Calls::default();
        let (queued, sent, done) = (calls.insert(), calls.insert(), calls.insert());
        assert!(calls.mark_sent(sent) && calls.mark_sent(done));
        calls.complete(done, answer(1));
        calls.fail_all(&Failure::Unaccepted);
        assert!(matches!(poll(&mut calls, queued), Poll::Ready(Err(Lost::Unsent(_)))));
        assert!(matches!(poll(&mut calls, sent), Poll::Ready(Err(Lost::Broken(_)))));
        assert!(matches!(poll(&mut calls, done), Poll::Ready(Ok(_))));
    }

    #[test]
    fn a_graceful_close_makes_pending_calls_unsent() {
        let mut calls = Calls::default();
        let sent = calls.insert();
        assert!(calls.mark_sent(sent));
        calls.fail_all(&Failure::Ended);
        assert!(matches!(poll(&mut calls, sent), Poll::Ready(Err(Lost::Unsent(_)))));
    }
}
