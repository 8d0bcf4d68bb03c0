//! Runs one job within the open batch: loads its rows, calls the evaluator, checks the limits, and
//! adds the writes to the batch's commit.

use bytes::Bytes;
use kvorum_commit::{Claim, Mode};

use super::across::prepare_lock;
use super::limit::Admission;
use super::record::Recording;
use super::{BatchJob, Chore, Journal, Ready};
use crate::format::peer::{Body, PeerResponse};
use crate::format::{Change, Kind, Receipt, encode};
use crate::log::slice::Bulky;
use crate::table::{Rows, weight};
use crate::transaction::across::ForeignWrites;
use crate::transaction::{Earlier, Layers, Need, cached, lookup};
use crate::writes::{Changeset, Writes, take_changes};
use crate::{Cache, Changes, Config, Cursor, Miss, Mutant, Page, PageRow, Reply, Row, Transaction};

/// Each reply in a batch, and each call of `begin_chore`, adds this many bytes to the batch's size.
const JOB_BYTES: usize = 64;
/// Writing a page again in the same batch counts only this fraction of its size. Only the last
/// image goes into the entry, but the earlier ones take memory until then.
const REWRITE_DIVISOR: usize = 16;
/// When the copy of a row for an incoming move has expired, the sweep looks at it again after this
/// time. The source's feed should bring the delete or a new expiry.
const STRAY_SWEEP_MS: u64 = 1000;

pub(super) type Evaluator<'a, C> = dyn FnMut(&mut C, &mut Transaction<'_>) -> Result<(), Miss> + 'a;

impl<C> Journal<C> {
    pub(super) fn layers(&self) -> Layers<'_> {
        let written = self.batch.written.rows();
        let sent = if self.config.omits(Mutant::IgnoreSentRows) {
            written
        } else {
            self.sent.written.rows()
        };
        [written, sent, &self.batch.loaded, self.dirty.rows(), self.flushing.rows()]
    }

    /// Runs a job. If it cannot finish yet, returns it with what it needs. Returns `None` if it is
    /// finished, or now waits outside the queue.
    pub(super) fn run(
        &mut self,
        mut job: BatchJob<C>,
        evaluate: &mut Evaluator<'_, C>,
    ) -> Option<(BatchJob<C>, Need)> {
        assert!(!self.batch.is_loading && !self.batch.is_closed, "only an open batch takes jobs");
        self.end_reservation(&mut job);
        if let Some(watch) = &job.watch {
            let next = watch.from.unwrap_or(self.cursor());
            let reply = if next <= self.cursor() && self.is_covered(watch) {
                let moves = watch.wants_moves.then(|| Box::new(self.moves_of(&watch.keys)));
                Reply::Changes(Changes { next, moves, ..Changes::default() })
            } else {
                Reply::CursorExpired
            };
            return self.answer(job, reply);
        }
        if job.aside.as_ref().is_some_and(|aside| aside.is_confirmed) {
            return self.answer(job, Reply::Done);
        }
        let lock = match job.peer.as_deref() {
            Some(Body::Lock(request)) => Some(request),
            _ => None,
        };
        // While a flush has to make room, defer the jobs that usually write: chores, requests with
        // an id, exclusive locks and copies. Other jobs are evaluated, and are deferred only if
        // they do write.
        let may_write = job.attempt.is_some()
            || lock.is_some_and(|lock| lock.is_exclusive)
            || matches!(job.peer.as_deref(), Some(Body::StoreCopy(_)));
        if self.lacks_room() && (job.call.is_none() || may_write) {
            return Some((job, Need::Room));
        }
        // If writers are throttled for eviction, a lock for writes that add data waits now. The
        // writes themselves cannot wait later, once the coordinator has decided.
        if lock.is_some_and(|lock| lock.adds_data) && self.is_throttling() {
            return Some((job, Need::Eviction));
        }
        if let Some(chore) = job.chore {
            let unfinished = match chore {
                Chore::Sweep => self.run_sweep(job),
                Chore::Eviction => self.run_eviction(job),
                Chore::Census => {
                    self.run_census(&job);
                    None
                }
                Chore::LoadUses => {
                    self.load_uses(&job);
                    None
                }
                Chore::SaveUses => {
                    self.save_uses();
                    None
                }
                Chore::Settle => {
                    self.settle();
                    None
                }
                Chore::Move => self.run_move(job),
                Chore::Leftovers => {
                    self.delete_leftovers(&job);
                    None
                }
                Chore::Loss => {
                    self.run_loss_chore(job);
                    None
                }
                Chore::Discard => {
                    self.discard_outdated(&job);
                    None
                }
            };
            return unfinished.map(|job| (job, Need::Rows(Vec::new())));
        }
        let job = self.reject_if_lost(job)?;
        let job = self.await_writers(job)?;
        let job = self.collect_part(job)?;
        let job = self.admit_peer(job)?;
        let job = self.admit(job)?;
        let job = self.check_ownership(job)?;
        if self.has_read_too_much(&job) {
            return self.answer(job, Reply::TooLarge);
        }
        let mut job = self.fetch_rest(job)?;
        if let Some(need) = self.prepare_resolution(&mut job) {
            return Some((job, need));
        }
        // Fix the time up to which rows expire at the job's first evaluation, so that repeated
        // evaluations see the same keys.
        if job.expired_ms.is_none() && self.conditions.expired_ms.is_some() {
            // If the job was evaluated while the clock was not trusted, rows that it read then may
            // expire now.
            job.expired_ms = self.conditions.expired_ms;
            self.invalidate_reads();
        }
        if job.ready.batch != self.batch.number {
            job.ready = Ready { batch: self.batch.number, ..Ready::default() };
        }
        loop {
            while let Some(key) = job.keys.get(job.ready.keys) {
                match lookup(self.layers(), key) {
                    None => {
                        let Some(row) = cached(self.usable_cache(), key) else {
                            return Some((job, Need::Rows(Vec::new())));
                        };
                        self.keep_loaded([(key.clone(), row)]);
                        continue;
                    }
                    Some(Some(row)) if Kind::Row.holds(key) && row.is_expired(job.expired_ms) => {
                        if self.is_stray(key) {
                            // The key has moved to another journal since the job was queued. Only
                            // the new owner may expire it.
                        } else if !self.is_locked(key) {
                            self.expire(key.clone(), row.clone());
                        } else if !self.access(&job).is_some_and(|access| access.holds(&key[1..])) {
                            // Another transaction has locked the expired row, and has seen its
                            // value. Expiry is a write, so it has to wait for that lock.
                            let claim = Claim::of_key(Mode::Exclusive, key.slice(1..));
                            self.wait_for_locks(job, claim);
                            return None;
                        }
                    }
                    Some(row) => job.ready.bytes += row.map_or(0, |row| row.value.len()),
                }
                job.ready.keys += 1;
                self.cut_request(&mut job);
                if job.ready.bytes > self.limit_bytes(&job) {
                    return self.answer(job, Reply::TooLarge);
                }
            }
            // A range read that has waited for a lock is repeated now, while later jobs wait. If
            // they ran during the read, they could lock the range again and again, and starve it.
            let own_range = job.aside.as_ref().and_then(|aside| aside.range.clone());
            if let Some(range) = own_range.clone().filter(|_| job.scan.is_none()) {
                return Some((job, Need::Page(Box::new(range))));
            }
            let mut read_here = Claim::default();
            let result = self.run_call(&mut job, evaluate, &mut read_here);
            if job.ticket.take().is_some() && own_range.is_none() {
                job.scan = None;
            }
            match result {
                Ok(Reply::Done) => self.confirm_and_answer(job),
                Ok(reply) => return self.answer(job, reply),
                Err(Miss(Need::Rows(keys))) => {
                    job.keys.extend(keys);
                    continue;
                }
                Err(Miss(Need::Unlocked(claim))) => self.wait_for_locks(job, *claim),
                Err(Miss(Need::Foreign(wants))) => self.fetch(job, wants, read_here),
                Err(Miss(Need::Copies(values))) => self.await_copies(job, values),
                Err(Miss(Need::Notices(journals))) => self.await_notices(job, journals),
                Err(Miss(need)) => return Some((job, need)),
            }
            return None;
        }
    }

    /// Call before a change that the journal makes on its own. Raises the version, so that the open
    /// batch is committed even if only the journal's counters change.
    pub(super) fn begin_chore(&mut self) {
        self.state.version = self.next_version();
        self.batch.bytes += JOB_BYTES;
    }

    /// Returns whether a register is available without I/O: it is in memory, or this call has
    /// loaded it from the caller's cache.
    pub(super) fn try_load(&mut self, register: &Bytes) -> bool {
        if lookup(self.layers(), register).is_none() {
            let Some(row) = cached(self.usable_cache(), register) else { return false };
            self.keep_loaded([(register.clone(), row)]);
        }
        true
    }

    /// Starts a new read epoch. A suspended job then discards what it has read, and starts again.
    pub(super) fn invalidate_reads(&mut self) {
        self.read_epoch += u64::from(!self.config.omits(Mutant::KeepTurn));
    }

    /// The caller's cache, unless the open batch has already loaded much. The rows that an
    /// evaluator reads from the cache count towards no transaction's limit, so this bounds the
    /// memory that they take.
    fn usable_cache(&self) -> Option<&dyn Cache> {
        self.cache
            .as_deref()
            .filter(|_| self.batch.loaded_bytes < self.config.transaction_bytes / 4)
    }

    fn keep_loaded(&mut self, rows: impl IntoIterator<Item = (Bytes, Option<Box<Row>>)>) {
        let rows = rows.into_iter();
        self.batch.loaded.reserve(rows.size_hint().0);
        for (key, row) in rows {
            self.batch.loaded_bytes += weight(&key, row.as_deref());
            self.batch.loaded.insert(key, row);
        }
    }

    pub(super) fn limit_bytes(&self, job: &BatchJob<C>) -> usize {
        job.limit_bytes.unwrap_or(self.config.transaction_bytes)
    }

    /// Finishes a job. Its reply is sent once the open batch is committed or confirmed. Always
    /// returns `None`, for the caller to return.
    pub(super) fn answer<T>(&mut self, mut job: BatchJob<C>, reply: Reply) -> Option<T> {
        self.end_run(&mut job);
        self.batch.bytes += JOB_BYTES;
        self.batch.replies.extend(job.call.map(|call| (call, reply)));
        None
    }

    pub(super) fn cursor(&self) -> Cursor {
        let offset = if self.config.omits(Mutant::WaitFromNow) {
            u32::MAX
        } else {
            self.batch.commit.changes.len() as u32
        };
        Cursor::new(self.batch_position(), offset)
    }

    pub(super) fn page(&self, job: &BatchJob<C>) -> Page {
        let Some(scan) = &job.scan else { return Page::default() };
        if self.config.omits(Mutant::BypassJournal) {
            return scan.page(&[], self.config.entry_bytes);
        }
        let tables = [&*self.flushing, &self.dirty, &self.sent.written, &self.batch.written];
        scan.page(&tables, self.config.entry_bytes)
    }

    pub(super) fn next_version(&self) -> u64 {
        self.state.version.saturating_add(1).max(self.conditions.min_version)
    }

    fn run_call(
        &mut self,
        job: &mut BatchJob<C>,
        evaluate: &mut Evaluator<'_, C>,
        read_here: &mut Claim,
    ) -> Result<Reply, Miss> {
        let expired_ms = job.expired_ms;
        let mut page = self.page(job);
        if let Some((scan, access)) = job.scan.as_ref().zip(self.access(job))
            && !scan.range.of_pages
        {
            access.check_span(access.site.ranges.covered_by(&scan.range, &page))?;
            // An expired row that another transaction has locked must not be returned, and cannot
            // be deleted yet. Wait for the lock.
            let must_wait = |found: &&PageRow| {
                found.row.is_expired(expired_ms)
                    && self.is_locked(&Row::register(&found.key))
                    && !access.holds(&found.key)
            };
            if let Some(found) = page.rows.iter().find(must_wait) {
                return Err(Miss::locked(Claim::of_key(Mode::Exclusive, found.key.clone())));
            }
        }
        let is_due = |found: &mut PageRow| {
            found.row.is_expired(expired_ms) && !self.is_locked(&Row::register(&found.key))
        };
        for PageRow { key, row } in page.rows.extract_if(.., is_due).collect::<Vec<_>>() {
            self.expire(Row::register(&key), row);
        }
        // Only expiry needs the sizes of omitted values. They must not leave the journal.
        for found in &mut page.rows {
            found.row.omitted_bytes = 0;
        }
        page.cursor = self.cursor();
        let anchor = job.attempt.and_then(|attempt| attempt.anchor).unwrap_or(0);
        // Give the transaction a version above its anchor. A later attempt looks for the receipt
        // only among higher versions, and would otherwise miss it and run again.
        let mut version = self.next_version().max(anchor.saturating_add(1));
        let mut call = job.call.take().expect("only a chore has no call");
        let mut resolving = job.resolving.take();
        let sketch = core::mem::take(&mut self.sketch);
        let access = self.access(job);
        if let Some(access) = access.filter(|_| !self.config.omits(Mutant::CommitBelowVotes)) {
            version = version.max(access.foreign.min_version());
        }
        let read_bytes = page.rows.iter().map(|found| weight(&found.key, Some(&found.row))).sum();
        let mut transaction = Transaction {
            sketch,
            activity: self.activity,
            is_exempt: false,
            paged_bytes: self.scale(),
            earlier: Earlier {
                layers: self.layers(),
                cache: self.usable_cache(),
                cached: Rows::default(),
                summaries: Some(Rows::default()),
                cache_bytes: self.config.transaction_bytes / 4,
                expired_ms,
                access,
                read_here: Claim::default(),
            },
            unflushed: if self.config.omits(Mutant::SnapshotLacksCommits) {
                [&self.flushing; 2]
            } else {
                [&self.dirty, &self.flushing]
            },
            replaced: None,
            stored: self.cache.as_deref(),
            version,
            earliest_expiry_ms: page.rows.iter().filter_map(|found| found.row.expires_at_ms).min(),
            page,
            range: job.scan.as_ref().map(|scan| &scan.range),
            tail: &self.tail,
            timeline: &self.timeline,
            uncommitted: [&self.batch.commit, &self.sent.commit],
            state: &self.state,
            read_epoch: self.read_epoch,
            messages: Vec::new(),
            writes: Writes::default(),
            prepared: None,
            has_taken_prepared: false,
            config: &self.config,
            adoption: self.state.adoption,
            output: None,
            read_bytes,
            closes_batch: false,
            is_rolled_back: false,
            calls: self.begin_sample(),
        };
        let mut grantable = None;
        let mut handover = None;
        let mut copied = None;
        let result = match job.peer.as_deref() {
            Some(Body::Lock(request)) => {
                prepare_lock(request, &mut transaction).and_then(|prepared| {
                    evaluate(&mut call, &mut transaction)?;
                    grantable = (!transaction.is_rolled_back).then_some(prepared);
                    Ok(())
                })
            }
            Some(Body::Resolve(_)) => {
                handover =
                    transaction.resolve(resolving.as_mut().expect("the job has prepared it"));
                Ok(())
            }
            Some(Body::StoreCopy(part)) => evaluate(&mut call, &mut transaction).and_then(|()| {
                if !transaction.is_rolled_back {
                    let lifetime_ms = self.config.copy_lifetime.as_millis() as u64;
                    let until_ms = self.conditions.unix_ms.saturating_add(lifetime_ms);
                    let copy = transaction.store_copy(part, until_ms)?;
                    copied = Some(PeerResponse { copy, ..PeerResponse::default() });
                }
                Ok(())
            }),
            _ => evaluate(&mut call, &mut transaction),
        };
        let has_written = !transaction.writes.is_empty()
            || !transaction.messages.is_empty()
            || transaction.prepared.is_some()
            || transaction.adoption != self.state.adoption;
        // An evaluation that has returned a miss will start again from the beginning. Drop its
        // writes, or they would take effect twice.
        let (result, changes) = match result {
            Err(miss) if !self.config.omits(Mutant::KeepAbortedWrites) => (Ok(()), Err(miss)),
            result => (result, divide_writes(&mut transaction, &self.config)),
        };
        // Prepared writes that a miss has left here are not needed again.
        transaction.prepared = None;
        let Transaction {
            output,
            read_bytes,
            has_taken_prepared,
            earlier,
            adoption,
            version,
            sketch,
            activity,
            is_exempt,
            closes_batch,
            calls,
            ..
        } = transaction;
        let Earlier { cached, read_here: claim, .. } = earlier;
        *read_here = claim;
        job.call = Some(call);
        self.keep_loaded(cached);
        self.sketch = sketch;
        self.activity = activity;
        // The evaluator no longer has its prepared writes. If it is called again and reuses its
        // other results, it would reply without them. So it has to start from the beginning.
        if has_taken_prepared {
            self.invalidate_reads();
        }
        let (changeset, foreign) = changes?;
        if has_written && self.needs_exclusive_locks(job) {
            self.invalidate_reads();
            return Err(Miss(Need::Rows(Vec::new())));
        }
        if has_written && self.lacks_room() {
            return Err(Miss(Need::Room));
        }
        let result_bytes = changeset.message_bytes + output.as_ref().map_or(0, Bytes::len);
        let written_bytes = changeset.written_bytes;
        if result_bytes + written_bytes + foreign.bytes > self.limit_bytes(job) {
            return Ok(Reply::TooLarge);
        }
        if has_written && !is_exempt {
            if !self.fits_elsewhere(job, &foreign) {
                return Ok(Reply::Full);
            }
            match self.admit_growth(&changeset) {
                Admission::Run => {}
                Admission::Wait => return Err(Miss(Need::Eviction)),
                Admission::Refuse => return Ok(Reply::Full),
            }
        }
        self.batch.bytes += read_bytes + result_bytes;
        // A retry with an output leaves a receipt even if it changes nothing. Otherwise: a retried
        // conditional write fails, the client learns that, and the delayed first attempt then
        // arrives and succeeds.
        let is_retry = job.attempt.is_some_and(|attempt| attempt.is_retry)
            && !self.config.omits(Mutant::UnloggedRetry);
        if has_written || is_retry && output.is_some() {
            // The journal's version must rise even for a resolution, whose version the coordinator
            // has chosen, and which may be below this journal's.
            self.state.version = version.max(self.next_version());
            self.state.adoption = adoption;
            if let Some(attempt) = job.attempt.filter(|_| result.is_ok()) {
                debug_assert!(
                    self.receipts.position(attempt.id).is_none(),
                    "an attempt with a receipt never runs"
                );
                let output = output.unwrap_or_default();
                let receipt = Receipt {
                    id_high: (attempt.id >> 64) as u64,
                    id_low: attempt.id as u64,
                    version,
                    output,
                };
                self.receipts.insert(&receipt, self.batch_position());
                self.batch.commit.receipts.push(receipt);
            }
        }

        let exceeds_slice = changeset.rows() > self.config.slice_rows;
        let is_large = (exceeds_slice || written_bytes + foreign.bytes > self.config.write_bytes())
            && result.is_ok()
            && !self.config.omits(Mutant::FlushUncommitted);
        // Do not index the rows of a large transaction in `written`, which would hold them twice.
        // Later jobs could not see them there, so none runs until this batch is committed.
        if is_large {
            self.batch.is_opaque = true;
            self.batch.is_closed = true;
        }
        let recording = Recording::new(changeset, version, job.home.clone());
        if is_large && exceeds_slice {
            self.record_later(recording);
        } else {
            self.record_now(recording);
        }
        result?;
        self.batch.is_closed |= closes_batch;
        self.decide(job, foreign, version);
        self.end_sample(calls);
        Ok(match (job.peer.as_deref(), grantable) {
            (Some(Body::Lock(request)), Some(grantable)) => self.grant(request, grantable),
            (Some(Body::Resolve(resolution)), _) => {
                if let Some(handover) = handover {
                    self.give_away(*handover, resolution.transaction.coordinator(), version);
                }
                self.end_resolution(resolution)
            }
            _ => copied.map_or(Reply::Done, |response| Reply::Response(encode(&response))),
        })
    }

    pub(super) fn record(&mut self, existed: bool, change: Change) {
        let change = self.account(existed, change);
        if !self.batch.is_opaque {
            self.batch.written.apply(&change);
        }
        self.batch.commit.changes.push(change);
    }

    /// Updates the journal's counters and the batch's size for a change. Also completes the change:
    /// a write gets its time in the expiry index, and a delete its version.
    fn account(&mut self, existed: bool, mut change: Change) -> Change {
        let state = &mut self.state;
        let recount = |count: &mut u64, before: bool, after: bool| {
            *count = (*count + u64::from(after)).saturating_sub(before.into());
        };
        if change.is_stray {
            change.is_stray = !self.config.omits(Mutant::StrayEvents);
        } else if Kind::Row.holds(&change.key) {
            recount(&mut state.keys, existed, change.row.is_some());
            recount(
                &mut state.expiring,
                change.old_due_ms.is_some(),
                change.row.as_deref().is_some_and(|row| row.expires_at_ms.is_some()),
            );
        } else if Kind::Unowned.holds(&change.key) {
            recount(&mut state.unowned, existed, change.row.is_some());
        }
        if let Some(row) = &mut change.row {
            // The sweep never goes back in the expiry index. So a new item is put after the sweep's
            // position, even if the row has already expired, or the row would never be swept.
            let mut earliest_ms =
                if self.config.omits(Mutant::DueBehindSweep) { 0 } else { state.swept_ms + 1 };
            if change.is_stray && change.is_expiry {
                earliest_ms = earliest_ms.max(self.conditions.unix_ms) + STRAY_SWEEP_MS;
            }
            let kept_ms = change.old_due_ms.filter(|_| !change.is_expiry).unwrap_or(u64::MAX);
            row.due_ms = row.expires_at_ms.map(|at_ms| at_ms.max(earliest_ms).min(kept_ms));
            self.sweep.due_ms = self.sweep.due_ms.min(row.due_ms.unwrap_or(u64::MAX));
            if !change.is_expiry && row.due_ms != change.old_due_ms {
                self.sweep.added_items += 1;
            }
            state.version = state.version.max(row.version);
        } else {
            if change.version == 0 {
                change.version = state.version;
            }
            if Kind::Row.holds(&change.key) {
                state.deleted_version = Some(state.last_delete().max(change.version));
            }
        }
        let is_replaced =
            Kind::Page.holds(&change.key) && self.batch.written.rows().contains_key(&change.key);
        if Kind::Page.holds(&change.key) && change.row.is_some() && !is_replaced {
            self.sweep.added_pages += 1;
        }
        self.batch.bytes += weight(&change.key, change.row.as_deref())
            / if is_replaced { REWRITE_DIVISOR } else { 1 };
        change
    }
}

/// Takes a transaction's writes, and divides them into this journal's changes and the writes for
/// other journals.
fn divide_writes(
    transaction: &mut Transaction<'_>,
    config: &Config,
) -> Result<(Bulky<Changeset>, ForeignWrites), Miss> {
    if let Some(mut changeset) = transaction.prepared.take() {
        assert!(
            transaction.writes.is_empty() && transaction.messages.is_empty(),
            "an evaluation with prepared writes has no others"
        );
        if !changeset.messages.is_empty() {
            transaction.require_notices_delivered()?;
        }
        let foreign = core::mem::take(&mut changeset.foreign);
        return Ok((changeset, foreign));
    }
    let foreign = transaction.take_foreign_writes()?;
    let changes = take_changes(transaction, config)?;
    let changeset = Changeset::new(changes, core::mem::take(&mut transaction.messages));
    let rows = changeset.rows();
    Ok((Bulky::new(changeset, rows, config), foreign))
}
