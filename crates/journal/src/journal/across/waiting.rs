//! Parks the jobs that need a locked key until the lock is released. Other jobs run meanwhile.

use core::time::Duration;

use kvorum_commit::{Claim, Requester, TransactionId};

use crate::format::peer::Body;
use crate::journal::{BatchJob, Journal};
use crate::{Mutant, Wait};

/// A lock that has been held for this long is reported as the likely reason for a timeout.
const LONG_LOCK: Duration = Duration::from_secs(1);

impl<C> Journal<C> {
    pub(in crate::journal) fn wait_for_locks(&mut self, mut job: BatchJob<C>, claim: Claim) {
        let always_waits = self.config.omits(Mutant::AlwaysWait);
        let peer = match job.peer.as_deref() {
            Some(Body::Lock(request)) if request.wanted.is_optional => return self.refuse(job),
            Some(Body::Lock(request)) => Some((request.requester(), request.age)),
            _ => None,
        };
        self.drop_optional_locks(&mut job);
        let is_queueing = self.is_queueing(job.transaction());
        let aside = self.step_aside(&mut job);
        aside.awaited.merge(claim);
        let (mut requester, age) = match (peer, &aside.run) {
            (Some(peer), _) => peer,
            (None, Some(run)) if is_queueing => (Requester::queueing(run.id, aside.age), aside.age),
            (None, Some(run)) => (Requester::holder(run.id, aside.age), aside.age),
            (None, None) => (Requester::local(aside.age), aside.age),
        };
        let awaited = aside.awaited.clone();
        if always_waits && let Some(id) = job.transaction() {
            requester = Requester::first(id, age);
        }
        let waiter = match self.across().site.locks.wait(requester, &awaited) {
            Some(waiter) => waiter,
            None if job.peer.is_some() => return self.refuse(job),
            None => {
                // This job holds locks, and an older request holds the keys or waits for them. That
                // request may be waiting for this job's locks, so waiting could deadlock. Release
                // them first, and then wait.
                self.end_run(&mut job);
                let across = self.across();
                across.stats.restarts += 1;
                let waiter = across.site.locks.wait(Requester::local(age), &awaited);
                waiter.expect("a request without locks may wait")
            }
        };
        if job.run().is_none() {
            job.expired_ms = None;
        }
        let across = self.across();
        across.stats.waits += 1;
        across.waiting.insert(waiter, job);
        self.wound_holders(waiter);
    }

    /// Returns the job, unless it has to wait for the transactions that may be writing here.
    ///
    /// Such a transaction may have replied to its client, while its writes are still on their way.
    /// A count would miss them. One that locks its keys later is concurrent with the job.
    pub(in crate::journal) fn await_writers(
        &mut self,
        mut job: BatchJob<C>,
    ) -> Option<BatchJob<C>> {
        if core::mem::take(&mut job.awaits_writers)
            && !self.config.omits(Mutant::CountPastWriters)
            && let Some(across) = &mut self.across
            && let Some(waiter) = across.site.locks.wait_for_writers()
        {
            across.waiting.insert(waiter, job);
            return None;
        }
        Some(job)
    }

    /// Refuses the queued lock requests of another journal's transaction, which has ended.
    pub(super) fn refuse_waiting(&mut self, id: TransactionId) {
        if id.coordinator() == self.across().site.number {
            return;
        }
        for job in self.take_waiting(id) {
            self.refuse(job);
        }
    }

    /// Removes the jobs that wait for a lock on behalf of a transaction. There can be several,
    /// because a lock request may arrive more than once.
    pub(super) fn take_waiting(&mut self, id: TransactionId) -> Vec<BatchJob<C>> {
        let across = self.across();
        let mut jobs = Vec::new();
        for (waiter, job) in across.waiting.extract_if(.., |_, job| job.transaction() == Some(id)) {
            across.site.locks.cancel(waiter);
            jobs.push(job);
        }
        jobs
    }

    /// Moves the jobs whose locks are now free to the front of the queue. Call this only between
    /// jobs, because a job that has begun must not be overtaken.
    pub(in crate::journal) fn wake_waiters(&mut self) {
        for job in self.take_ready().into_iter().rev() {
            self.queue.push_front(job);
        }
    }

    pub(super) fn take_ready(&mut self) -> Vec<BatchJob<C>> {
        let Some(across) = &mut self.across else { return Vec::new() };
        let mut ready = Vec::new();
        for waiter in across.site.locks.wake() {
            let job = across.waiting.remove(&waiter).expect("each waiter has its job");
            ready.push(BatchJob { woken: Some(waiter), ..job });
        }
        ready
    }

    /// Ends the reservation of a job that was woken, and is about to run. Without it until now, a
    /// younger transaction that restarts could take the keys again and again.
    pub(in crate::journal) fn end_reservation(&mut self, job: &mut BatchJob<C>) {
        if let Some(waiter) = job.woken.take() {
            self.across().site.locks.cancel(waiter);
        }
    }

    /// What the jobs that have stepped aside are waiting for, if that is likely to explain a
    /// timeout.
    pub(in crate::journal) fn waits_aside(&self) -> Option<Wait> {
        let across = self.across.as_ref()?;
        let is_old = |since: Duration| self.conditions.now >= since + LONG_LOCK;
        if !across.waiting.is_empty() && self.intents().any(|intent| is_old(intent.since)) {
            Some(Wait::Lock)
        } else if !across.asking.is_empty() && self.sent.is_done() {
            Some(Wait::OtherJournal)
        } else {
            None
        }
    }
}
