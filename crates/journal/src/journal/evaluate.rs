//! Runs one job within a batch: a transaction, or a sweep of the expiry index.
//!
//! Expiry is a write, so that a successor with a slower clock cannot undo it.

use core::time::Duration;

use bytes::Bytes;

use super::{Job, Journal, Ready};
use crate::format::{Change, Kind, Receipt, due_item, due_time};
use crate::range::successor;
use crate::table::{Rows, Scan, Table, weight};
use crate::transaction::{Need, lookup};
use crate::{Changes, Cursor, Miss, Mutant, Notice, Page, PageRow, Range, Reply, Row, Transaction};

const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
/// How many loads a sweep covers once it has fallen behind.
const CATCH_UP_LOADS: u32 = 16;
/// What any job counts towards its batch.
const JOB_BYTES: usize = 64;

pub(super) type Evaluator<'a, C> = dyn FnMut(&mut C, &mut Transaction<'_>) -> Result<(), Miss> + 'a;

#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// Before this item, the index has only tombstones.
    pub(super) start: Bytes,
    /// No item is due earlier.
    due_ms: u64,
    not_before: Duration,
}

impl<C> Journal<C> {
    pub(super) fn layers(&self) -> [&Rows; 4] {
        [&self.batch.written.rows, &self.batch.loaded, &self.dirty.rows, &self.flushing.rows]
    }

    /// Returns the job if it has to wait.
    pub(super) fn run(
        &mut self,
        job: Job<C>,
        evaluate: &mut Evaluator<'_, C>,
    ) -> Option<(Job<C>, Need)> {
        if let Some(watch) = &job.watch {
            let next = watch.from.unwrap_or(self.cursor());
            let reply = if next <= self.cursor() {
                Reply::Changes(Changes { events: Vec::new(), next })
            } else {
                Reply::CursorExpired
            };
            return self.answer(job, reply);
        }
        if job.call.is_none() {
            return self.run_sweep(job).map(|job| (job, Need::Row(Bytes::new())));
        }
        let mut job = self.admit(job)?;
        if job.expired_ms.is_none() && self.conditions.expired_ms.is_some() {
            // Rows that it has read may expire now.
            job.expired_ms = self.conditions.expired_ms;
            self.next_turn();
        }
        if job.ready.batch != self.batch.number {
            job.ready = Ready { batch: self.batch.number, ..Ready::default() };
        }
        loop {
            while let Some(key) = job.keys.get(job.ready.keys).cloned() {
                match lookup(self.layers(), &key) {
                    None => return Some((job, Need::Row(key))),
                    Some(Some(row)) if row.is_expired(job.expired_ms) => {
                        self.expire(key, row.due_ms, None);
                    }
                    Some(row) => job.ready.bytes += row.map_or(0, |row| row.value.len()),
                }
                job.ready.keys += 1;
                if job.ready.bytes > self.limit_bytes(&job) {
                    return self.answer(job, Reply::TooLarge);
                }
            }
            let result = self.run_call(&mut job, evaluate);
            if job.ticket.take().is_some() {
                job.scan = None;
            }
            match result {
                Ok(reply) => return self.answer(job, reply),
                Err(Miss(Need::Row(key))) => job.keys.push(key),
                Err(Miss(need)) => return Some((job, need)),
            }
        }
    }

    pub(super) fn next_turn(&mut self) {
        self.turn += u64::from(!self.config.omits(Mutant::KeepTurn));
    }

    fn limit_bytes(&self, job: &Job<C>) -> usize {
        job.limit_bytes.unwrap_or(self.config.transaction_bytes)
    }

    /// Ends a job with its batch.
    pub(super) fn answer<T>(&mut self, job: Job<C>, reply: Reply) -> Option<T> {
        self.batch.bytes += JOB_BYTES;
        self.batch.replies.extend(job.call.map(|call| (call, reply)));
        None
    }

    fn cursor(&self) -> Cursor {
        let offset = if self.config.omits(Mutant::WaitFromNow) {
            u32::MAX
        } else {
            self.batch.commit.changes.len() as u32
        };
        Cursor::new(self.position + 1, offset)
    }

    fn page(&self, job: &Job<C>) -> Page {
        let Some(scan) = &job.scan else { return Page::default() };
        if self.config.omits(Mutant::BypassJournal) {
            return scan.page([&Table::default(); 3], self.config.entry_bytes);
        }
        scan.page([&self.flushing, &self.dirty, &self.batch.written], self.config.entry_bytes)
    }

    fn next_version(&self) -> u64 {
        self.state.version.saturating_add(1).max(self.conditions.min_version)
    }

    fn run_call(
        &mut self,
        job: &mut Job<C>,
        evaluate: &mut Evaluator<'_, C>,
    ) -> Result<Reply, Miss> {
        let expired_ms = job.expired_ms;
        let mut page = self.page(job);
        for PageRow { key, row } in
            page.rows.extract_if(.., |found| found.row.is_expired(expired_ms))
        {
            self.expire(key, row.due_ms, None);
        }
        page.cursor = self.cursor();
        let anchor = job.attempt.and_then(|attempt| attempt.anchor).unwrap_or(0);
        let version = self.next_version().max(anchor.saturating_add(1));
        let read_bytes = page.rows.iter().map(|found| weight(&found.key, Some(&found.row))).sum();
        let mut transaction = Transaction {
            layers: self.layers(),
            expired_ms,
            version,
            has_expiry: page.rows.iter().any(|found| found.row.expires_at_ms.is_some()),
            page,
            range: job.scan.as_ref().map(|scan| &scan.range),
            tail: &self.tail,
            batch: &self.batch.commit,
            state: &self.state,
            turn: self.turn,
            messages: Vec::new(),
            writes: Rows::new(),
            output: None,
            read_bytes,
        };
        let result =
            evaluate(job.call.as_mut().expect("only a sweep has no call"), &mut transaction);
        if result.is_err() && !self.config.omits(Mutant::KeepAbortedWrites) {
            return result.map(|()| Reply::Done);
        }

        // The first of these ends the evaluation below, and all are loaded before the next.
        job.keys.extend(
            transaction
                .writes
                .keys()
                .filter(|key| transaction.before(key).is_err())
                .skip(1)
                .cloned(),
        );
        let has_written = !transaction.writes.is_empty() || !transaction.messages.is_empty();
        let message_bytes: usize =
            transaction.messages.iter().map(|message| weight(message, None)).sum();
        let result_bytes = message_bytes + transaction.output.as_ref().map_or(0, Bytes::len);
        let mut bytes = result_bytes;
        let mut changes = Vec::with_capacity(transaction.writes.len());
        for (key, row) in core::mem::take(&mut transaction.writes) {
            let old = transaction.before(&key)?;
            bytes += weight(&key, row.as_ref());
            if old.is_some() || row.is_some() {
                let old_due_ms = old.and_then(|old| old.due_ms);
                changes.push((
                    old.is_some(),
                    Change { key, row, old_due_ms, has_more: true, ..Change::default() },
                ));
            }
        }
        if bytes > self.limit_bytes(job) {
            return Ok(Reply::TooLarge);
        }
        let Transaction { output, read_bytes, messages, .. } = transaction;
        self.batch.bytes += read_bytes + result_bytes;
        self.batch
            .commit
            .notices
            .extend(messages.into_iter().map(|bytes| Notice { bytes, is_expiry: false }));
        // A retry is logged even if it changes nothing, because the first attempt may still arrive.
        let is_retry = job.attempt.is_some_and(|attempt| attempt.is_retry)
            && !self.config.omits(Mutant::UnloggedRetry);
        if has_written || is_retry && output.is_some() {
            self.state.version = version;
            if let Some(attempt) = job.attempt.filter(|_| result.is_ok()) {
                let output = output.unwrap_or_default();
                let receipt = Receipt {
                    id_high: (attempt.id >> 64) as u64,
                    id_low: attempt.id as u64,
                    version,
                    output,
                };
                self.receipts.insert(&receipt, self.position + 1);
                self.batch.commit.receipts.push(receipt);
            }
        }
        if let Some((_, last)) = changes.last_mut() {
            last.has_more = false;
        }
        changes.into_iter().for_each(|(existed, change)| self.record(existed, change));
        result.map(|()| Reply::Done)
    }

    /// Deletes an expired row, or moves an `extended` one in the index.
    fn expire(&mut self, key: Bytes, old_due_ms: Option<u64>, extended: Option<Row>) {
        self.state.version = self.next_version();
        if self.conditions.announces_expiry && extended.is_none() {
            self.batch.commit.notices.push(Notice { bytes: key.clone(), is_expiry: true });
        }
        self.record(
            true,
            Change { key, row: extended, old_due_ms, is_expiry: true, ..Change::default() },
        );
    }

    fn record(&mut self, existed: bool, mut change: Change) {
        let state = &mut self.state;
        state.keys = state.keys.saturating_sub(existed.into());
        state.expiring = state.expiring.saturating_sub(change.old_due_ms.is_some().into());
        if let Some(row) = &mut change.row {
            let earliest_ms =
                if self.config.omits(Mutant::DueBehindSweep) { 0 } else { state.swept_ms + 1 };
            let kept_ms = change.old_due_ms.filter(|_| !change.is_expiry).unwrap_or(u64::MAX);
            row.due_ms = row.expires_at_ms.map(|at_ms| at_ms.max(earliest_ms).min(kept_ms));
            self.sweep.due_ms = self.sweep.due_ms.min(row.due_ms.unwrap_or(u64::MAX));
            state.keys += 1;
            state.expiring += u64::from(row.due_ms.is_some());
            state.version = state.version.max(row.version);
        } else {
            change.version = state.version;
        }
        self.batch.bytes += weight(&change.key, change.row.as_ref());
        self.batch.written.apply(&change);
        self.batch.commit.changes.push(change);
    }

    pub(super) fn start_sweep(&mut self) {
        if self.state.expiring > 0
            && Some(self.sweep.due_ms) <= self.conditions.expired_ms
            && self.sweep.not_before <= self.conditions.now
        {
            let loads = if self.sweep.not_before.is_zero() { CATCH_UP_LOADS } else { 1 };
            self.sweep.not_before = Duration::MAX;
            let range = Range {
                start: self.sweep.start.clone(),
                limit: Some(loads * self.config.load_keys as u32),
                ..Range::default()
            };
            self.start_scan(Job::new(None), Scan::new(Kind::Due, range));
        }
    }

    fn run_sweep(&mut self, mut job: Job<C>) -> Option<Job<C>> {
        let expired_ms = self.conditions.expired_ms;
        let is_due = |item: &Bytes| Some(due_time(item)) <= expired_ms;
        let Page { rows, resume_after, .. } = self.page(&job);
        let (due, later) = rows.split_at(rows.partition_point(|item| is_due(&item.key)));
        job.keys = due.iter().map(|item| item.key.slice(item.key.len().min(8)..)).collect();
        let loaded = job.keys.iter().filter(|key| lookup(self.layers(), key).is_some()).count();
        if loaded < job.keys.len() {
            if loaded == 0 || self.batch.loaded_bytes < self.config.entry_bytes {
                return Some(job);
            }
            // The next sweep starts at the same item, and finds the others.
            self.sweep.not_before = Duration::ZERO;
            self.expire_loaded(job.keys);
            return None;
        }
        let next = later.first().map(|item| &item.key).or(resume_after.as_ref());
        self.sweep.due_ms = next.map_or(u64::MAX, |item| due_time(item));
        let unfinished = next.filter(|item| is_due(item));
        self.sweep.not_before = if unfinished.is_some() {
            Duration::ZERO
        } else {
            self.conditions.now + SWEEP_INTERVAL
        };
        if let Some(last) = unfinished.or(due.last().map(|item| &item.key)) {
            self.sweep.start = successor(last);
            self.state.swept_ms = due_time(last);
        } else if let Some(now_ms) = expired_ms.filter(|now_ms| *now_ms > self.state.swept_ms) {
            self.sweep.start = due_item(now_ms, &[]);
            self.state.swept_ms = now_ms;
        }
        self.expire_loaded(job.keys);
        None
    }

    fn expire_loaded(&mut self, keys: Vec<Bytes>) {
        let expired_ms = self.conditions.expired_ms;
        for key in keys {
            if let Some(row) = lookup(self.layers(), &key).flatten().cloned() {
                self.expire(key, row.due_ms, Some(row).filter(|row| !row.is_expired(expired_ms)));
            }
        }
    }
}
