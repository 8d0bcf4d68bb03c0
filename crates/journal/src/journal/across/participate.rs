//! The participant's side of two-phase commit, for transactions that other journals coordinate.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_commit::{Claim, Resolution, Span, TransactionId};

use super::Asked;
use super::optional::select_keys;
use super::records::Subject;
use crate::format::peer::{
    Body, Described, LockRequest, Locked, PeerResponse, Summary, Transactions,
};
use crate::format::{Change, Kind, encode};
use crate::journal::{BatchJob, Chore, Journal};
use crate::{Miss, Mutant, PageRow, PeerRequest, Reply, Row, Sizes, Transaction, Watch};

/// A participant asks the coordinator about an intent that is this old, and then again at each
/// [`INQUIRY_INTERVAL`]. The times affect only how soon a failed transaction's keys are unlocked.
const OVERDUE_AFTER: Duration = Duration::from_millis(400);
const INQUIRY_INTERVAL: Duration = Duration::from_millis(100);
/// Confirmed decisions, and intents that their coordinators report as over, are deleted in one
/// chore, at most this often.
const SETTLE_INTERVAL: Duration = Duration::from_millis(100);
/// A handover carries at most this many of the range's recent deletes, so that it stays short. The
/// target has had all of them before, but a long copy may have displaced them from its memory.
const MAX_MOVED_DELETES: usize = 256;
/// A value up to this size is sent even if only its row's metadata is wanted.
const SMALL_VALUE_BYTES: usize = 64;

/// A request for locks that conflicts with no other transaction, and the data for its response.
#[derive(Debug)]
pub(crate) struct Grantable {
    claim: Claim,
    locked: Locked,
}

impl<C> Journal<C> {
    /// Queues the request of another journal. Pass its reply to [`Reply::into_response`].
    ///
    /// The evaluator is called for a lock request once its rows are read, and for each part of the
    /// copy of a large value. It can refuse them with [`Transaction::roll_back`]. It is not called
    /// for other requests from journals.
    pub fn receive(&mut self, call: C, request: PeerRequest) {
        let Some(body) = request.body.filter(|_| self.across.is_some()) else {
            // This journal has no range map yet: the sender has learnt of the ranges first. Reply
            // `Unknown`. With `NotRun`, the caller would resubmit the request at once, in a loop
            // that keeps it from ever applying the news.
            return self.reply(Some(call), Reply::Unknown);
        };
        let mut job = BatchJob::new(None);
        let mut range = None;
        match &body {
            Body::AwaitNotices(()) => return self.await_announcements(call),
            // Another leader may have other changes at the same positions. The target of the move
            // has to check this leader's terms first.
            Body::Follow(watch)
                if watch.epoch.is_some_and(|epoch| epoch != self.across().epoch) =>
            {
                return self.reply(Some(call), Reply::Unknown);
            }
            Body::Follow(watch) => return self.watch(call, Watch::clone(watch)),
            Body::Inquire(_) | Body::Wound(_) | Body::Compare(_) => {}
            Body::Report(request) => job.awaits_writers = request.awaits_writers,
            Body::Read(request) => range = Some(request.part.clone()),
            Body::Measure(read) | Body::ReadPages(read) => range = Some(read.clone()),
            Body::Lock(request) => {
                job.keys = request
                    .wanted
                    .registers()
                    .filter(|register| Kind::holds_data(register))
                    .collect();
                job.limit_bytes = Some(request.limit_bytes.try_into().unwrap_or(usize::MAX));
            }
            // A resolution has no size limit. The coordinator has checked the limits before its
            // decision, and refusing now would leave half of a transaction.
            Body::Resolve(_) | Body::ResolveInParts(_) => job.limit_bytes = Some(usize::MAX),
            // The source's limit on a page of a scan has bounded the part.
            Body::StoreCopy(_) => job.limit_bytes = Some(usize::MAX),
        }
        let job = BatchJob { call: Some(call), peer: Some(Box::new(body)), ..job };
        match range {
            Some(range) => self.range_reads.push_back((job, range)),
            None => self.queue.push_back(job),
        }
    }

    /// Answers a request from another journal if it needs no evaluation. Returns all other jobs:
    /// lock requests that may be granted, resolutions with writes, and the jobs of clients.
    pub(in crate::journal) fn admit_peer(&mut self, job: BatchJob<C>) -> Option<BatchJob<C>> {
        let mut response = PeerResponse::default();
        match job.peer.as_deref() {
            // This response is sent only after a quorum has confirmed the term, like all replies of
            // a batch. Otherwise a deposed leader could report a transaction of its successor as
            // over, and the participant would drop locks that it still needs.
            Some(Body::Inquire(asked)) => {
                let ignores_open = self.config.omits(Mutant::OverWhileOpen);
                let across = self.across();
                response.over.clone_from(&asked.ids);
                response.over.retain(|id| {
                    across.coordinator.is_over(*id)
                        || ignores_open && across.asking.contains_key(id)
                });
            }
            Some(Body::Wound(wounded)) => {
                for id in &wounded.ids {
                    self.on_wound(*id);
                }
            }
            Some(Body::Resolve(resolution)) => {
                // Apply a resolution only to the intent with its vote. Otherwise: the intent is
                // resolved, a late copy of the lock request creates a second one, and a repeated
                // resolution applies the writes again, over newer ones.
                response.has_stood =
                    self.across().site.locks.stands(resolution.transaction, resolution.vote)
                        || self.config.omits(Mutant::ResolveAnyIntent)
                            && self.intents().any(|intent| {
                                intent.coordinator == resolution.transaction.coordinator()
                            });
                if response.has_stood && !resolution.writes.is_empty() {
                    return Some(job);
                }
                self.expect_resolved(resolution);
                self.unlock(resolution.transaction);
            }
            Some(Body::Compare(request)) => response = self.answer_comparison(request),
            Some(Body::Lock(request)) if !self.owns_wanted(&request.wanted) => {
                response.ranges = self.map().assignments();
            }
            // Refuse the lock for a handover while clients upload pages. The empty response makes
            // the target of the move try again later.
            Some(Body::Lock(request))
                if request.wanted.handover.as_ref().is_some_and(|range| self.is_held(range)) =>
            {
                self.drain_uploads(request.wanted.handover.clone());
            }
            Some(Body::Read(request)) if self.owns_all(&request.moving) => {
                response = self.read_for_target(request, &job);
                response.terms = self.terms_for_target();
                let now = self.conditions.now;
                self.across().targets.insert(request.target, now);
            }
            Some(Body::Read(_)) => response.ranges = self.map().assignments(),
            Some(Body::ReadPages(_)) => response.page = Some(self.page(&job)),
            Some(Body::Report(request)) => {
                let report = self.report(request);
                return self.answer(job, Reply::Response(encode(&report)));
            }
            Some(Body::Measure(_)) => {
                let mut page = self.page(&job);
                page.rows.retain(|found| self.owns(&found.key));
                let sizes = Sizes::of(page, self.config.paged_bytes);
                return self.answer(job, Reply::Response(encode(&sizes)));
            }
            _ => return Some(job),
        }
        self.answer(job, Reply::Response(encode(&response)))
    }

    /// Refuses another journal's lock request. The empty response makes its transaction abort.
    pub(super) fn refuse(&mut self, job: BatchJob<C>) {
        self.answer::<()>(job, Reply::Response(encode(&PeerResponse::default())));
    }

    /// Takes the locks, and returns the response. Exclusive locks are stored in the open batch, and
    /// the response is sent only once that batch is committed.
    pub(in crate::journal) fn grant(
        &mut self,
        request: &LockRequest,
        grantable: Grantable,
    ) -> Reply {
        let Grantable { claim, mut locked } = grantable;
        let now = self.conditions.now;
        let grant = self.across().site.locks.lock_more(request.requester(), claim, now);
        if let Some(record) = grant.record {
            self.append_record(Subject::Transaction(request.transaction), &record);
        }
        let mut terms = Vec::new();
        if request.wanted.handover.is_some() {
            terms = self.terms_for_target();
            // After a rollback, this journal's map can have versions that it has never issued.
            locked.summary.next_version = locked.summary.next_version.max(self.after_all_moves());
            // Store the current map with the intent. Once the target commits, a successor could be
            // opened with a map that names the new owner. It must keep to the stored map until the
            // resolution arrives, or it would give up the range without its counts and rows.
            self.store_ownership();
        }
        locked.vote = grant.vote;
        locked.summary.is_full = self.is_full();
        locked.summary.has_notices = !(self.announcer.running.is_empty()
            && self.sent.commit.notices.is_empty()
            && self.batch.commit.notices.is_empty());
        let mut response =
            PeerResponse { locked: Some(Box::new(locked)), terms, ..PeerResponse::default() };
        if request.wanted.is_whole {
            response.ranges = self.map().assignments();
        }
        Reply::Response(encode(&response))
    }

    /// Releases the locks of a resolution whose writes are in the open batch, and returns the
    /// response.
    pub(in crate::journal) fn end_resolution(&mut self, resolution: &Resolution) -> Reply {
        self.count_resolution(resolution);
        self.unlock(resolution.transaction);
        Reply::Response(encode(&PeerResponse { has_stood: true, ..PeerResponse::default() }))
    }

    fn unlock(&mut self, id: TransactionId) {
        self.across().site.locks.release(id);
        self.refuse_waiting(id);
        self.across().deliveries.arrivals.remove(&id);
        self.delete_record(Subject::Transaction(id));
    }

    /// Asks the coordinators of old intents whether their transactions are over. An intent is never
    /// dropped just because it is old: the transaction may have committed, and its writes here
    /// would be lost.
    pub(super) fn inquire(&mut self) {
        let now = self.conditions.now;
        let drops_overdue = self.config.omits(Mutant::DropOverdueIntent);
        let across = self.across();
        if now < across.inquire_at {
            return;
        }
        across.inquire_at = now + INQUIRY_INTERVAL;
        let mut overdue: BTreeMap<u32, Vec<TransactionId>> = BTreeMap::new();
        for (id, since) in across.site.locks.intents() {
            if now >= since + OVERDUE_AFTER && id.coordinator() != across.site.number {
                overdue.entry(id.coordinator()).or_default().push(id);
            }
        }
        for (journal, ids) in overdue {
            if drops_overdue {
                self.on_inquired(journal, PeerResponse { over: ids, ..PeerResponse::default() });
            } else if self.across().inquiring.insert(journal) {
                self.send(journal, Body::Inquire(Transactions { ids }), Asked::Inquiry);
            }
        }
    }

    pub(super) fn on_inquired(&mut self, journal: u32, response: PeerResponse) {
        let across = self.across();
        across.inquiring.remove(&journal);
        across.finished.extend(response.over);
    }

    pub(super) fn start_settling(&mut self) {
        let now = self.conditions.now;
        let across = self.across();
        if !across.finished.is_empty() && now >= across.settle_at {
            across.settle_at = Duration::MAX;
            self.queue.push_back(BatchJob::of_chore(Chore::Settle));
        }
    }

    /// Drops the intents and the decisions of the transactions that are over.
    pub(in crate::journal) fn settle(&mut self) {
        self.across().settle_at = self.conditions.now + SETTLE_INTERVAL;
        for id in core::mem::take(&mut self.across().finished) {
            self.unlock(id);
        }
        // If the lock of a handover is gone, and a newer map has that move, no request may run.
        self.adopt_hints();
    }
}

/// Reads the data that another journal wants to lock. Returns a miss if rows have to be loaded,
/// another transaction holds conflicting locks, or an older request waits for the keys. Takes no
/// locks itself.
pub(in crate::journal) fn prepare_lock(
    request: &LockRequest,
    rows: &mut Transaction<'_>,
) -> Result<Grantable, Miss> {
    let access = rows.earlier.access.expect("only a journal with ranges takes requests");
    let wanted = &request.wanted;
    let mut claim = Claim::new(request.mode());
    let mut locked = Locked::default();
    let keys = select_keys(request, &access.site.locks, &mut locked.skipped);
    for key in keys.iter().chain(&wanted.described) {
        claim.add_key(key.clone());
    }
    if wanted.is_whole
        && !(cfg!(feature = "mutants") && access.site.mutant == Some(Mutant::CutWithoutLocks))
    {
        claim.add_span(Span::default());
    }
    if let Some(range) = &wanted.handover {
        claim.add_span(range.span());
    }
    if let Some(range) = &wanted.range {
        let page = if wanted.lists_keys { rows.list(range)? } else { rows.scan(range)?.clone() };
        let covered = access.site.ranges.covered_by(range, &page);
        claim.add_span(covered.span());
        locked.page = Some(page);
    }
    if !access.site.locks.may_lock(request.requester(), &claim) {
        return Err(Miss::locked(claim));
    }

    let pages = wanted.pages.iter().filter(|page| Kind::holds_data(page)).cloned();
    for register in keys.iter().map(|key| Row::register(key)).chain(pages) {
        if let Some(row) = rows.read(register.clone())?.cloned() {
            locked.found.push(PageRow { key: register, row });
        }
    }
    for register in wanted.described.iter().map(|key| Row::register(key)) {
        let Some(mut row) = rows.read(register.clone())?.cloned() else { continue };
        if row.extent.is_none() && row.value.len() > SMALL_VALUE_BYTES {
            let value_bytes = core::mem::take(&mut row.value).len() as u64;
            locked.described.push(Described { register, row, value_bytes });
        } else {
            locked.found.push(PageRow { key: register, row });
        }
    }
    if wanted.may_be_cut {
        locked.served = Some(wanted.len() as u32);
    }
    for key in keys.iter().chain(&wanted.described) {
        rows.touch(key);
        if wanted.is_optional {
            // Each key belongs to a command of its own, which the coordinator does not count.
            rows.note_call([key]);
        }
    }
    if let Some(version) = wanted.deleted_since {
        // Any of the keys may be among the deletes that this journal has forgotten.
        let forgotten = rows.forgotten_version();
        if forgotten > version {
            for key in wanted.keys.iter().cloned() {
                locked.deletes.push(Change { key, version: forgotten, ..Change::default() });
            }
        }
        let keys: BTreeSet<&[u8]> = wanted.keys.iter().map(|key| &key[..]).collect();
        for (key, version) in rows.deleted_since(version).filter(|(key, _)| keys.contains(key)) {
            let key = Bytes::copy_from_slice(key);
            locked.deletes.push(Change { key, version, ..Change::default() });
        }
    }
    if let Some(range) = &wanted.handover {
        // Send the range's recent deletes along. A client that watches an absent key asks the new
        // owner whether the key has been created and deleted meanwhile.
        let deletes = rows.deleted_since(1).filter(|(key, _)| range.contains(key));
        for (key, version) in deletes.take(MAX_MOVED_DELETES) {
            let key = Bytes::copy_from_slice(key);
            locked.deletes.push(Change { key, version, ..Change::default() });
        }
    }
    locked.summary = Summary {
        last_version: rows.last_version(),
        next_version: rows.version(),
        keys: rows.counts().keys,
        cursor: rows.cursor(),
        ..Summary::default()
    };
    Ok(Grantable { claim, locked })
}
