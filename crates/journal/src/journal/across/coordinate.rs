//! The coordinator's side of two-phase commit, for the requests that this journal has received.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_commit::{Claim, Mode, Requester, Resolution, TransactionId, Vote};
use prost::Message;

use super::optional::{OPTIONAL_BYTES, OPTIONAL_WAIT};
use super::records::Subject;
use super::{Asked, Run};
use crate::format::peer::{Body, LockRequest, PeerResponse, Resolved, Wanted};
use crate::journal::{BatchJob, Journal};
use crate::transaction::across::ForeignWrites;
use crate::transaction::foreign::Wants;
use crate::{Mutant, Portion, Reply};

/// The pause before a resolution is sent again.
const RESEND_AFTER: Duration = Duration::from_millis(50);

/// A decision whose resolutions wait: first for the commit that holds the decision, and then for
/// the delivery of that commit's notices.
#[derive(Debug)]
pub(super) struct Unsent {
    pub(super) id: TransactionId,
    pub(super) version: u64,
    /// Set once the decision is committed, to a log position at or after its commit.
    pub(super) position: Option<u64>,
}

impl<C> Journal<C> {
    /// Asks other journals to lock and send the rows in `wants`, while the job steps aside.
    /// `read_here` has the keys that the job has read in this journal.
    pub(in crate::journal) fn ask(&mut self, mut job: BatchJob<C>, wants: Wants, read_here: Claim) {
        if job.peer.is_some() {
            // A request from another journal should need only this journal's keys. It needs others,
            // so the sender's range map is stale: refuse it.
            return self.refuse(job);
        }
        let is_optional = wants.values().all(|wanted| wanted.is_optional);
        let mut limit_bytes = self.limit_bytes(&job);
        if is_optional {
            limit_bytes = limit_bytes.min(OPTIONAL_BYTES);
        }
        let is_queueing = self.is_queueing(job.transaction());
        let adds_data = job.adds_data;
        let now = self.conditions.now;
        let aside = self.step_aside(&mut job);
        let across = self.across();
        let ranges = Arc::clone(&across.site.ranges);
        let mut is_first = aside.run.is_none() && wants.len() == 1;
        let run = aside.run.get_or_insert_with(|| Run {
            id: across.coordinator.begin(),
            foreign: Arc::default(),
            ranges: Arc::clone(&ranges),
            page_rounds: 0,
            unanswered: 0,
            optional_until: None,
        });
        run.optional_until = if is_optional { Some(now + OPTIONAL_WAIT) } else { None };
        aside.has_tried_optional |= is_optional;
        // Also lock the keys that were read here, if they are free. If they changed during each
        // round, every evaluation could want other keys, and the job might never finish. Safety
        // does not need this lock: the evaluation that commits reads those keys again.
        let requester = Requester::holder(run.id, aside.age);
        if read_here != Claim::default() && across.site.locks.may_lock(requester, &read_here) {
            across.site.locks.lock(requester, read_here, now);
            is_first = false;
        }

        let id = run.id;
        run.unanswered = wants.len();
        run.page_rounds += u32::from(wants.values().any(|wanted| !wanted.pages.is_empty()));
        for (journal, mut wanted) in wants {
            self.fit_request(run, journal, &mut wanted);
            // Ask only for the part of the range that this journal's map gives to the participant.
            // The participant's map may have other boundaries, and its page must not go beyond
            // these.
            let portion = wanted.range.as_ref().map(|range| ranges.first_portion(range));
            let range = portion.as_ref().map(|portion| portion.range.clone());
            let request = LockRequest {
                transaction: id,
                age: aside.age,
                may_queue: is_first || is_queueing,
                is_exclusive: aside.mode == Mode::Exclusive,
                adds_data: adds_data && aside.mode == Mode::Exclusive,
                limit_bytes: limit_bytes as u64,
                wanted: Wanted { range, ..wanted.clone() },
            };
            self.across().requested.insert((id, journal));
            self.send(
                journal,
                Body::Lock(Box::new(request)),
                Asked::Lock(id, Box::new(wanted), portion),
            );
        }
        self.across().asking.insert(id, job);
    }

    pub(super) fn on_lock_response(
        &mut self,
        id: TransactionId,
        journal: u32,
        mut wanted: Wanted,
        portion: Option<Portion>,
        response: PeerResponse,
    ) {
        // Merge the participant's map, if it has sent one. A count of all keys thus learns of
        // journals that it did not know, and goes on until it has locked every owner.
        let has_map = self.learn(response.ranges);
        let Some(locked) = response.locked else {
            // A run that may queue asks all its journals again at once, and so regains its place in
            // each queue. Otherwise the next younger one takes a key meanwhile, and is wounded too.
            if has_map || wanted.is_optional || self.conditions.peers_are_current {
                return self.restart(id);
            }
            // The locks were refused, usually because an older transaction holds the keys or waits
            // for them. Release all locks, and begin the next run at the journal that refused: a
            // run without locks may wait there. Pages are not asked for again, since they are valid
            // only under the lock on their row.
            if let Some(job) = self.give_up(id) {
                self.across().stats.restarts += 1;
                let wanted = Wanted { pages: Vec::new(), ..wanted };
                self.ask(job, [(journal, wanted)].into(), Claim::default());
            }
            return;
        };
        self.remove_skipped(&mut wanted, &locked);
        let across = self.across();
        let is_valid = across.coordinator.on_vote(id, journal, locked.vote);
        let Some(job) = across.asking.get_mut(&id).filter(|_| is_valid) else {
            // Either the run has already ended, or the participant has lost the locks that it
            // granted earlier, so the rows read under them may be stale. Restart the job if it
            // still waits, and release the locks of this response.
            self.restart(id);
            if self.across().coordinator.is_over(id) {
                self.release(Resolution::release(id, journal, locked.vote));
            }
            return;
        };
        let foreign = Arc::make_mut(&mut run_of(job).foreign);
        foreign.add(journal, wanted, portion, *locked);
        self.on_answer(id);
    }

    /// Lets a job step aside until `journals` have delivered the notices of their earlier commits.
    pub(in crate::journal) fn await_notices(&mut self, mut job: BatchJob<C>, journals: Vec<u32>) {
        self.step_aside(&mut job);
        let run = run_of(&mut job);
        let id = run.id;
        run.unanswered = journals.len();
        for journal in journals {
            self.send(journal, Body::AwaitNotices(()), Asked::Notices(id));
        }
        self.across().asking.insert(id, job);
    }

    pub(super) fn on_notices_delivered(&mut self, id: TransactionId, journal: u32) {
        let Some(job) = self.across().asking.get_mut(&id) else { return };
        if let Some(summary) = Arc::make_mut(&mut run_of(job).foreign).summaries.get_mut(&journal) {
            summary.has_notices = false;
        }
        self.on_answer(id);
    }

    /// Counts a response to a run's requests, and queues the job again once all have arrived.
    fn on_answer(&mut self, id: TransactionId) {
        let asking = &mut self.across().asking;
        let Some(job) = asking.get_mut(&id) else { return };
        run_of(job).unanswered -= 1;
        if run_of(job).unanswered == 0 {
            let job = asking.remove(&id);
            self.queue.extend(job);
        }
    }

    /// Whether the rows that a job has read from other journals exceed its size limit.
    pub(in crate::journal) fn has_read_too_much(&self, job: &BatchJob<C>) -> bool {
        job.run().is_some_and(|run| run.foreign.bytes > self.limit_bytes(job))
    }

    /// Whether the participants have room for a job's writes within their size limits. This is
    /// checked before the decision, because a participant cannot refuse a resolution.
    pub(in crate::journal) fn fits_elsewhere(
        &self,
        job: &BatchJob<C>,
        writes: &ForeignWrites,
    ) -> bool {
        let Some(run) = job.run() else { return true };
        let max_bytes = self.conditions.capacity.max_bytes.unwrap_or(u64::MAX);
        writes.by_journal.iter().all(|(journal, share)| {
            let is_full = run.foreign.summaries.get(journal).is_some_and(|summary| summary.is_full);
            share.growth_bytes <= 0 || !is_full && share.growth_bytes.unsigned_abs() <= max_bytes
        })
    }

    /// For a job that has turned out to write: switches it to exclusive locks. Returns true if it
    /// held shared locks, which are now released, so that it has to be evaluated again.
    ///
    /// Shared locks are only in a participant's memory. A failover there could lose them, and the
    /// coordinator would find that out only after it had committed.
    pub(in crate::journal) fn needs_exclusive_locks(&mut self, job: &mut BatchJob<C>) -> bool {
        let Some(aside) = job.aside.as_mut().filter(|aside| aside.mode == Mode::Shared) else {
            return false;
        };
        aside.mode = Mode::Exclusive;
        let had_run = aside.run.is_some();
        self.end_run(job);
        had_run
    }

    /// Decides to commit a job's run, if it has one with exclusive locks. The open batch already
    /// has the job's local writes and its receipt, so those commit atomically with the decision.
    pub(in crate::journal) fn decide(
        &mut self,
        job: &mut BatchJob<C>,
        writes: ForeignWrites,
        version: u64,
    ) {
        let Some(aside) = job.aside.as_mut().filter(|aside| aside.mode == Mode::Exclusive) else {
            return;
        };
        let Some(Run { id, foreign, .. }) = aside.run.take() else { return };
        if let Some(discard) = self.config.discard_for(foreign.len()) {
            discard(Box::new(foreign));
        }
        let mut shares = BTreeMap::new();
        for (journal, mut share) in writes.by_journal {
            let resolved = Resolved { version, changes: Vec::new(), handover: None };
            resolved.encode(&mut share.encoded).expect("a vector grows as needed");
            shares.insert(journal, share.encoded.into());
        }
        self.across().stats.committed += 1;
        self.log_decision(id, shares, version);
    }

    /// Decides to commit the run `id`. `shares` has the encoded writes for each participant. If
    /// there are any, the decision is stored in the open batch. The journal's version must already
    /// be at least `version`.
    pub(super) fn log_decision(
        &mut self,
        id: TransactionId,
        shares: BTreeMap<u32, Bytes>,
        version: u64,
    ) {
        let serials = self.issue_serials(shares.keys().copied(), version);
        let across = self.across();
        let decision = across.coordinator.commit_with_serials(id, shares, &serials);
        across.site.locks.release(id);
        if let Some(record) = decision.record {
            across.unsent.push_back(Unsent { id, version, position: None });
            self.store_record(Subject::Transaction(id), &record);
        }
        for release in decision.releases {
            self.release(release);
        }
    }

    /// Answers a job whose evaluation has succeeded.
    ///
    /// If the job has read other journals under shared locks, it first releases those, and waits
    /// for each participant to confirm that it still held them. Otherwise: a participant fails over
    /// and loses the locks, a writer changes those rows and others, and the job returns a mix of
    /// old and new values.
    pub(in crate::journal) fn confirm_and_answer(&mut self, mut job: BatchJob<C>) {
        let Some(id) = job.run().map(|run| run.id) else {
            self.answer::<()>(job, Reply::Done);
            return;
        };
        if self.config.omits(Mutant::ReplyWithoutConfirming) {
            self.answer::<()>(job, Reply::Done);
            return;
        }
        self.step_aside(&mut job).is_confirmed = true;
        let across = self.across();
        across.site.locks.release(id);
        let releases = across.coordinator.abort(id);
        assert!(!releases.is_empty(), "a run is evaluated only once it has a vote");
        run_of(&mut job).unanswered = releases.len();
        across.asking.insert(id, job);
        for release in releases {
            self.send(release.site, Body::Resolve(release), Asked::Confirmation(id));
        }
    }

    pub(super) fn on_confirmation(&mut self, id: TransactionId, has_stood: bool) {
        if !has_stood {
            return self.restart(id);
        }
        let across = self.across();
        let is_last = across.asking.get(&id).and_then(BatchJob::run).map(|run| run.unanswered == 1);
        across.stats.committed += u64::from(is_last == Some(true));
        self.on_answer(id);
    }

    pub(super) fn restart(&mut self, id: TransactionId) {
        if let Some(job) = self.give_up(id) {
            self.across().stats.restarts += 1;
            self.queue.push_back(job);
        }
    }

    /// Aborts the run of a job that waits for other journals, and returns the job.
    pub(super) fn give_up(&mut self, id: TransactionId) -> Option<BatchJob<C>> {
        let mut job = self.across().asking.remove(&id)?;
        self.end_run(&mut job);
        Some(job)
    }

    /// Aborts a job's run, if it has one that has not committed, and releases its locks.
    pub(in crate::journal) fn end_run(&mut self, job: &mut BatchJob<C>) {
        let Some(aside) = &mut job.aside else { return };
        aside.is_confirmed = false;
        if let Some(run) = aside.run.take() {
            job.expired_ms = None;
            self.abort(run.id);
        }
    }

    pub(in crate::journal) fn abort(&mut self, id: TransactionId) {
        let across = self.across();
        across.site.locks.release(id);
        let mut releases = across.coordinator.abort(id);
        // Withdraw the requests that may still be queued. Each would otherwise get its turn, and
        // keep the keys from all others for a commit and a round trip.
        for journal in across.requested_from(id) {
            releases.push(Resolution::release(id, journal, Vote::default()));
        }
        for release in releases {
            self.release(release);
        }
    }

    /// Tells a participant to release its locks. The message is not repeated: if it is lost, the
    /// participant asks about its intent after a while.
    fn release(&mut self, release: Resolution) {
        self.send(release.site, Body::Resolve(release), Asked::Release);
    }

    pub(super) fn send_resolutions(&mut self) {
        let is_early = self.config.omits(Mutant::ResolveBeforeCommit);
        let may_overtake = self.config.omits(Mutant::NoticesOvertake);
        let applied = self.applied;
        let delivered = self.announcer.delivered();
        let now = self.conditions.now;
        let across = self.across();
        // A resolution waits until its decision is committed. Otherwise a participant applies its
        // writes, this leader fails, the decision is lost, and half of the transaction remains.
        //
        // It also waits until that commit's notices are delivered. The resolution unlocks the keys,
        // and the notices of their next writes must not overtake those of this transaction.
        for unsent in &mut across.unsent {
            if unsent.version > applied.state.version && !is_early {
                break;
            }
            unsent.position.get_or_insert(applied.position);
        }
        while let Some(unsent) = across.unsent.pop_front_if(|unsent| {
            unsent.position.is_some_and(|position| position <= delivered || may_overtake)
        }) {
            across.coordinator.on_logged(unsent.id);
        }
        for resolution in across.coordinator.take_due(now) {
            self.deliver(resolution);
        }
    }

    pub(super) fn on_resolved(&mut self, id: TransactionId, journal: u32, is_confirmed: bool) {
        let resend_at = self.conditions.now + RESEND_AFTER;
        if !is_confirmed && !self.config.omits(Mutant::ForgetUnconfirmed) {
            return self.across().coordinator.resend_at(id, journal, resend_at);
        }
        let across = self.across();
        if across.coordinator.on_resolved(id, journal) {
            across.finished.push(id);
        }
    }
}

fn run_of<C>(job: &mut BatchJob<C>) -> &mut Run {
    let run = job.aside.as_mut().and_then(|aside| aside.run.as_mut());
    run.expect("a job that waits for other journals has a run")
}
