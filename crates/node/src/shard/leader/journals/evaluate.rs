//! Runs a command on the rows of a journal.
//!
//! A *row* is the value of a key. A large value is a *root* in its row, plus *pages* in registers
//! of their own. A tool uploads one by *staging* its pages first, and then storing the root.

use std::sync::Mutex;

use bytes::Bytes;
use kvorum_cluster::DISK_LOW;
use kvorum_journal::{self as journal, Miss, PageRow, Row};
use kvorum_record::{PLAIN, Status, Unapplied};
use prost::Message;

use super::call::{JournalCall, Receipt};
use super::{Name, has_space};
use crate::shard::context::Context;
use crate::shard::io::PAGE_BYTES;
use crate::shard::leader::batch::{decide, indeterminate, require_interpreter};
use crate::shard::leader::round::JobResult;
use crate::shard::replica::clocks::{
    check_not_overdue, earliest_clock_ms, expired_ms, is_clock_confirmed, unconfirmed_clock,
};
use crate::shard::store::Store;
use crate::strong::command::Command;
use crate::strong::journal::{
    Action, Adoption, CutOutput, PageOutput, PageRequest, entry_of, row_of,
};
use crate::strong::transaction::Results;
use crate::strong::update::{Decision, Environment};
use crate::strong::{MAX_TRANSACTION_BYTES, ProcedureInput, Staging, Transaction, Update};
use crate::{Cause, FailureKind, RequestError};

/// This many steps of an interpreter's work count as one byte towards the size of a batch.
const STEPS_PER_BYTE: u64 = 4;
const MAX_FLAT_BYTES: usize = 1 << 20;
/// Staged pages are freed if neither further pages nor their root arrive within this time.
const STAGED_MS: u64 = 3_600_000;

/// Why an evaluation has stopped without a receipt: it has to wait, or the command has failed.
enum Stop {
    Miss(Miss),
    Ended(Box<JobResult>),
}

impl From<Miss> for Stop {
    fn from(miss: Miss) -> Self {
        Self::Miss(miss)
    }
}

impl From<RequestError> for Stop {
    fn from(error: RequestError) -> Self {
        Self::Ended(Box::new(JobResult::Done(Err(error))))
    }
}

pub(super) struct Evaluator<'a> {
    cx: &'a Context,
    name: Name,
    pub(super) given: Environment,
    pub(super) input: ProcedureInput,
    /// Whether the clocks of a quorum agree with this node's. If not, no expiry is set or acted on.
    is_clock_confirmed: bool,
    pub(super) expired_ms: Option<u64>,
    pub(super) has_space: bool,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(
        cx: &'a Context,
        store: &Store,
        name @ (partition, storage_id): Name,
    ) -> Self {
        let is_clock_confirmed = is_clock_confirmed(cx, store, partition);
        let unix_ms =
            if is_clock_confirmed { cx.unix_ms() } else { earliest_clock_ms(cx, partition) };
        let catalog = &cx.view().catalog;
        let keyspace = catalog.by_storage_id(storage_id).map_or(storage_id, |keyspace| keyspace.id);
        let default_ttl_ms = cx.settings(storage_id).ttl_ms;
        Self {
            cx,
            name,
            given: Environment { unix_ms, default_ttl_ms },
            input: ProcedureInput {
                unix_ms,
                default_ttl_ms,
                placement: catalog.placement_of_storage(storage_id),
                pair_bytes: cx.pair_bytes(keyspace),
                max_value_bytes: catalog.cache(keyspace).max_value_bytes.unwrap_or(0) as usize,
                notifications: catalog.notifications(keyspace),
                keyspace,
                storage_id,
                partition,
                protocol: cx.view().protocol(),
            },
            is_clock_confirmed,
            expired_ms: expired_ms(cx, storage_id).filter(|_| is_clock_confirmed),
            has_space: has_space(cx, store, partition),
        }
    }

    pub(super) fn run(
        &self,
        call: &mut JournalCall,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<(), Miss> {
        if call.is_truncated {
            return Ok(());
        }
        let result = self.evaluate(call, rows);
        call.result = match result {
            // The command has read or written a row with an expiry, but no quorum confirms this
            // node's clock. A wrong clock would delete live values, or give new ones an expiry in
            // the past, so another replica has to run the command.
            _ if rows.has_expiry() && !self.is_clock_confirmed => {
                rows.roll_back();
                JobResult::Declined(unconfirmed_clock(self.cx, self.name.0))
            }
            _ if let Err(overdue) =
                check_not_overdue(self.cx, self.name.1, rows.earliest_expiry_ms()) =>
            {
                rows.roll_back();
                JobResult::Done(Err(overdue))
            }
            Ok(receipt) => {
                if call.job.attempt.is_some() {
                    rows.set_output(receipt.encode_to_vec().into());
                }
                JobResult::Done(Ok(receipt.into_outcome(rows.version())))
            }
            Err(Stop::Miss(miss)) => return Err(miss),
            Err(Stop::Ended(result)) => {
                rows.roll_back();
                *result
            }
        };
        Ok(())
    }

    fn evaluate(
        &self,
        JournalCall { job, key, procedure, .. }: &mut JournalCall,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<Receipt, Stop> {
        if job.deadline <= self.cx.now().elapsed {
            return Err(Stop::Ended(Box::new(JobResult::NotRun)));
        }
        // Entries commit in order, so one that no quorum has the disk space for would block all
        // later commands. Admit only reads and deletes, whose entries the replicas store in the
        // space that they have reserved for this.
        if !self.has_space && job.command.needs_space() {
            let why = format!(
                "too few replicas have room for the write; for each that has none, {DISK_LOW}"
            );
            return Err(RequestError::new(FailureKind::Rejected, why)
                .with_cause(Cause::DiskFull)
                .into());
        }
        if !job.command.needs_space() {
            rows.exempt_from_limit();
        }
        if let Some(Action::Adopt(step)) = job.command.action() {
            return self.adopt(step, rows);
        }
        if let Some(copy_id) = rows.adoption() {
            let why = format!(
                "that keyspace is being brought back from a node that was lost; retry, or give up \
                 the rest with `kvctl history drop {copy_id:016x} --yes`"
            );
            return Err(RequestError::new(FailureKind::Rejected, why).into());
        }
        if let Some(transaction) = job.command.transaction() {
            return self.transact(transaction, rows);
        }
        if let Some(invocation) = job.command.procedure() {
            let Some(Ok(procedure)) = procedure.as_mut().map(Mutex::get_mut) else {
                require_interpreter(self.cx, invocation.interpreter())?;
                let why = "the group's leader cannot decode the command; upgrade all nodes";
                return Err(RequestError::new(FailureKind::Invalid, why).into());
            };
            return Ok(Receipt::new(Status::Applied, procedure.run(rows, self.input)?));
        }
        match (job.command.update(), job.command.action()) {
            (Some(Update::Stage(staging)), _)
                if staging.staged.count == 0 && rows.is_about_to_move(key) =>
            {
                let why = "the key's range is about to move, so no upload can begin; try again";
                Err(RequestError::new(FailureKind::Overloaded, why).into())
            }
            (Some(Update::Stage(staging)), _) => self.stage(staging, rows),
            (Some(update), _) => {
                rows.note_call([&*key]);
                self.update(key, update, rows)
            }
            (_, Some(Action::Page(request))) => self.page(request, rows),
            (_, Some(Action::Count(()))) => {
                Ok(Receipt::new(Status::Applied, rows.counts().encode_to_vec()))
            }
            (_, Some(Action::Cut(()))) => {
                let (partition, storage_id) = self.name;
                let mut cursors = rows.cut()?;
                if cursors.len() == 1 {
                    // A journal without ranges reports its position under the number 0, because it
                    // does not know its partition. Replace that number with the partition's.
                    cursors = cursors.into_values().map(|at| (partition.0.into(), at)).collect();
                }
                let output = CutOutput { storage_id: storage_id.0, cursors };
                Ok(Receipt::new(Status::Applied, output.encode_to_vec()))
            }
            // Another journal asks for locks, or copies a value here. This journal does that by
            // itself, and calls the evaluator only so that the checks above can refuse the request.
            (_, Some(Action::Peer(_))) => Ok(Receipt::default()),
            (_, Some(Action::Copy(row))) => {
                self.cx.admit_copy(self.name.1)?;
                require_pages(rows.adopt(key, row.clone())?)?;
                Ok(Receipt::default())
            }
            (_, Some(Action::Stage(staging))) => {
                self.cx.admit_copy(self.name.1)?;
                self.stage(staging, rows)
            }
            _ if matches!(job.command, Command::Resolve { .. }) => {
                Err(indeterminate("the keyspace was converted meanwhile").into())
            }
            _ => {
                rows.note_call([&*key]);
                let found = self.get(key, rows)?;
                rows.count_lookups(found.is_some().into(), found.is_none().into());
                Ok(Receipt { found, ..Receipt::default() })
            }
        }
    }

    /// Replaces the root of a paged value with the whole value, read from its pages. Returns false,
    /// and leaves the value empty, if the value exceeds [`MAX_FLAT_BYTES`].
    fn flatten(&self, row: &mut Row, rows: &mut journal::Transaction<'_>) -> Result<bool, Miss> {
        if row.extent.is_none() {
            return Ok(true);
        }
        let interpreter = self.cx.config().interpreter_by_tag(row.tag);
        let flat = interpreter
            .map_or(Ok(None), |interpreter| interpreter.flatten(row, rows, MAX_FLAT_BYTES))?;
        row.extent = None;
        row.value = flat.clone().unwrap_or_default();
        Ok(flat.is_some())
    }

    /// Like [`Self::flatten`], for a row that is being converted to placement `key`. Returns false
    /// if that placement cannot hold the value, because of its type or its size.
    fn flatten_for_key(
        &self,
        PageRow { key, row, .. }: &mut PageRow,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<bool, Miss> {
        let interpreter = self.cx.config().interpreter_by_tag(row.tag);
        if interpreter.is_some_and(|interpreter| interpreter.needs_journal(row)) {
            return Ok(false);
        }
        Ok(row.extent.is_none()
            || self.flatten(row, rows)? && key.len() + row.value.len() <= self.input.pair_bytes)
    }

    fn get(&self, key: &[u8], rows: &mut journal::Transaction<'_>) -> Result<Option<Row>, Stop> {
        let Some(mut row) = rows.get(key)?.cloned() else { return Ok(None) };
        rows.touch(key);
        if self.flatten(&mut row, rows)? { Ok(Some(row)) } else { Err(too_large(key).into()) }
    }

    /// Reads a row for a comparison of values. A plain string that is stored in pages is put
    /// together first, so that its bytes are compared and not its root.
    fn comparable(
        &self,
        key: &[u8],
        rows: &mut journal::Transaction<'_>,
    ) -> Result<Option<Row>, Miss> {
        let Some(row) = rows.get(key)?.cloned() else { return Ok(None) };
        if row.tag == u32::from(PLAIN) && row.extent.is_some() {
            let mut flat = row.clone();
            if self.flatten(&mut flat, rows)? {
                return Ok(Some(flat));
            }
        }
        Ok(Some(row))
    }

    fn stage(
        &self,
        Staging { staged, pages, keep_ms }: &Staging,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<Receipt, Stop> {
        let keep_ms = keep_ms.map_or(STAGED_MS, u64::from).min(STAGED_MS);
        require_pages(rows.stage(*staged, pages, self.given.unix_ms + keep_ms)?)?;
        Ok(Receipt::default())
    }

    /// Imports one batch of values from an *abandoned copy*: the data that a replica has set aside
    /// because the other replicas were rolled back. Any step can be repeated until the last has
    /// run.
    fn adopt(&self, step: &Adoption, rows: &mut journal::Transaction<'_>) -> Result<Receipt, Stop> {
        if rows.adoption() != Some(step.copy_id) {
            // An import may begin only in a journal that has never been written. The copy's values
            // are old, and would overwrite newer writes, or bring deleted keys back.
            if rows.last_version() > 0 || step.is_last() {
                return Ok(Receipt::new(
                    Status::Unapplied(Unapplied::AdoptionRefused),
                    Bytes::new(),
                ));
            }
            let keyspace = self.cx.view().catalog.by_storage_id(self.name.1);
            self.cx.admit_write(keyspace.map_or(self.name.1, |keyspace| keyspace.id))?;
        }
        rows.set_adoption(if step.is_last() { None } else { Some(step.copy_id) });
        if let Some(staging) = &step.staging {
            self.stage(staging, rows)?;
        }
        for PageRow { key, row, .. } in &step.rows {
            // Skip a key whose range has moved to another journal since the copy was made. That
            // journal has lost nothing, and has the current value.
            if rows.owns(key) {
                require_pages(rows.adopt(key, row.clone())?)?;
            }
        }
        Ok(Receipt::new(Status::Applied, Bytes::new()))
    }

    fn update(
        &self,
        key: &Bytes,
        update: &Update,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<Receipt, Stop> {
        let found = if update.is_call() {
            self.get(key, rows)?
        } else if update.reads_value() {
            self.comparable(key, rows)?
        } else {
            rows.get(key)?.cloned()
        };
        let entry = found.as_ref().map(entry_of);
        let current = entry.as_ref().zip(found.as_ref().map(|row| row.version));
        let (decision, steps) =
            decide(self.cx, (self.name.1, key), update, current, self.given, rows.version())?;
        rows.charge((steps / STEPS_PER_BYTE) as usize);
        Ok(match decision {
            Decision::Return(output) => {
                Receipt::new(Status::Unapplied(Unapplied::NothingToWrite), output)
            }
            Decision::Keep(status) => {
                let mut found = found;
                if let Some(row) = &mut found {
                    self.flatten(row, rows)?;
                }
                Receipt { found, ..Receipt::new(status, Bytes::new()) }
            }
            Decision::Change { next, output } => {
                let expires_at_ms = next.as_ref().and_then(|entry| entry.expires_at_ms);
                match next.map(row_of) {
                    Some(row) => require_pages(rows.adopt(key, row)?)?,
                    None => rows.delete(key),
                }
                Receipt { expires_at_ms, ..Receipt::new(Status::Applied, output) }
            }
        })
    }

    fn transact(
        &self,
        transaction: &Transaction,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<Receipt, Stop> {
        let (partition, storage_id) = self.name;
        rows.require(transaction.keys())?;
        rows.note_call(transaction.keys());
        let mut results = Results {
            succeeded: true,
            rows: Vec::new(),
            storage_id: storage_id.0,
            partition: partition.0.into(),
            cursor: rows.cursor(),
        };
        for check in &transaction.conditions {
            let found = self.comparable(&check.key, rows)?.map(|row| (entry_of(&row), row.version));
            results.succeeded &=
                check.holds(found.as_ref().map(|(entry, version)| (entry, *version)));
        }
        let mut status = Status::Unapplied(Unapplied::NothingToWrite);
        let mut returned_bytes = 0;
        for step in if results.succeeded { &transaction.then } else { &transaction.otherwise } {
            let update = step.update();
            if let Some(update) = &update {
                status = Status::Applied;
                let receipt = self.update(&step.key, update, rows)?;
                if receipt.status != u32::from(status.number()) {
                    rows.roll_back();
                    return Ok(Receipt { output: step.key.clone(), found: None, ..receipt });
                }
            }
            let is_returned = matches!(update, None | Some(Update::Increment { .. }));
            let row = if is_returned {
                self.get(&step.key, rows)?.unwrap_or_default()
            } else {
                Row::default()
            };
            returned_bytes += row.value.len();
            if returned_bytes > MAX_TRANSACTION_BYTES {
                let why = "the values that the transaction returns exceed 2 MiB, so it has \
                           written nothing; read fewer keys";
                return Err(RequestError::new(FailureKind::Invalid, why).into());
            }
            results.rows.push(row);
        }
        Ok(Receipt::new(status, results.encode_to_vec()))
    }

    fn page(
        &self,
        request: &PageRequest,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<Receipt, Stop> {
        let PageRequest { keys_only, hashed, with_roots, for_key_placement, .. } = *request;
        let mut page = rows.page().clone();
        page.rows.retain(|found| {
            hashed.is_none()
                || self.cx.view().partition_of(&found.key).map(|id| id.0.into()) == hashed
        });
        let limit = request.limit.map_or(usize::MAX, |limit| limit.max(1) as usize);
        let mut bytes = 0;
        for index in 0..page.rows.len() {
            if index >= limit || bytes >= PAGE_BYTES as usize {
                page.rows.truncate(index);
                page.resume_after = page.rows.last().map(|found| found.key.clone());
                break;
            }
            let found = &mut page.rows[index];
            if keys_only {
                found.row.value.clear();
                found.row.extent = None;
            } else if for_key_placement && !self.flatten_for_key(found, rows)? {
                return Ok(Receipt::new(Status::Unapplied(Unapplied::NeedsJournal), Bytes::new()));
            } else if !with_roots && !self.flatten(&mut found.row, rows)? {
                return Err(too_large(&found.key).into());
            }
            bytes += found.row.value.len();
        }
        let (partition, storage_id) = self.name;
        let output =
            PageOutput { page, storage_id: storage_id.0, partition: partition.0.into(), hashed };
        Ok(Receipt::new(Status::Applied, output.encode_to_vec()))
    }
}

fn too_large(key: &[u8]) -> RequestError {
    let why = format!(
        "the key `{}` cannot be read as one value of at most 1 MiB; read it in parts, \
         or with `kvctl export`",
        key.escape_ascii()
    );
    RequestError::new(FailureKind::Precondition, why)
}

fn require_pages(are_staged: bool) -> Result<(), RequestError> {
    let why = "the value's earlier pages are not staged, or have been freed; send it again";
    are_staged.then_some(()).ok_or_else(|| RequestError::new(FailureKind::Precondition, why))
}
