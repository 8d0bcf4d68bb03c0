//! Turns commands into a journal's requests, runs them, and turns the replies into outcomes.

use core::time::Duration;
use std::sync::Mutex;

use bytes::Bytes;
use kvorum_journal::{self as journal, Attempt, Journal, Miss, Reply, Request, Row};
use kvorum_register::Ballot;
use kvorum_ring::Token;
use kvorum_vclock::Timestamp;
use prost::Message;

use super::{Name, has_space};
use crate::shard::context::Context;
use crate::shard::leader::Env;
use crate::shard::leader::batch::{below_floor, decide, highest_unacknowledged, indeterminate};
use crate::shard::leader::retries::{NO_ANCHOR, TOO_OLD, latest_anchor};
use crate::shard::leader::round::{Job, JobResult, highest_version};
use crate::shard::replica::clocks::{
    earliest_clock_ms, expired_ms, is_clock_confirmed, unconfirmed_clock,
};
use crate::shard::store::Store;
use crate::strong::command::{Command, Outcome};
use crate::strong::journal::{
    Action, PageOutput, PageRequest, decode_output, entry_of, record_of, row_of,
};
use crate::strong::transaction::Results;
use crate::strong::update::{Decision, Environment, Status};
use crate::strong::{
    Interpreter, MAX_TRANSACTION_BYTES, Procedure, ProcedureInput, Transaction, Update,
};
use crate::{Cause, DISK_LOW, FailureKind, KeyspaceId, Replicas, RequestError};

/// The steps of a call that count like one byte of a batch.
const STEPS_PER_BYTE: u64 = 4;

#[derive(Debug)]
pub(super) struct Call {
    pub(super) job: Job,
    key: Bytes,
    /// That of the last evaluation.
    result: JobResult,
    /// The lock only makes it `Sync` and unwind safe, as a shard is.
    procedure: Option<Mutex<Box<dyn Procedure>>>,
}

/// What a retry needs of an outcome, besides the version.
#[derive(Message)]
struct Receipt {
    #[prost(uint32, tag = "1")]
    status: u32,
    #[prost(uint64, optional, tag = "2")]
    expires_at_ms: Option<u64>,
    #[prost(bytes = "bytes", tag = "3")]
    output: Bytes,
    #[prost(message, optional, tag = "4")]
    found: Option<Row>,
}

/// Why an evaluation has no receipt.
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

impl Receipt {
    fn new(status: Status, output: impl Into<Bytes>) -> Self {
        Self { status: status as u32, output: output.into(), ..Self::default() }
    }

    fn into_outcome(self, version: u64) -> Outcome {
        let status = Status::from_number(self.status as u8).unwrap_or(Status::ConditionUnmet);
        let found = self.found.map(|row| record_of(Ballot::ZERO, &row));
        Outcome {
            version: Timestamp::from_bits(version),
            expires_at_ms: self.expires_at_ms,
            output: self.output,
            ..Outcome::unchanged(status, found)
        }
    }
}

/// The result of an update whose anchor would raise the versions too far.
pub(super) fn refuse_anchor(
    env: &Env<'_>,
    (partition, storage_id): Name,
    job: &Job,
) -> Option<Result<Outcome, RequestError>> {
    let current = highest_version(env, (storage_id, partition));
    job.command
        .anchor()
        .filter(|anchor| anchor.version > current.max(latest_anchor(env.cx, storage_id)))?;
    let is_retry = job.attempt.is_some_and(|attempt| attempt.retried_after_ms.is_some());
    Some(if is_retry { Err(indeterminate(TOO_OLD)) } else { Ok(Outcome::stale_anchor(current)) })
}

pub(super) fn submit(
    journal: &mut Journal<Call>,
    key: Bytes,
    job: Job,
    now: Duration,
    interpreter: Option<&dyn Interpreter>,
) {
    let result = JobResult::Done(Ok(Outcome::unchanged(Status::Applied, None)));
    let mut request = Request::new(Call { job, key, result, procedure: None });
    let Call { job, key, procedure, .. } = &mut request.call;
    match (job.command.action(), job.command.transaction()) {
        (Some(Action::Watch(watch)), _) => {
            let mut watch = watch.clone();
            watch.wait_ms = u128::from(watch.wait_ms)
                .min(job.deadline.saturating_sub(now).as_millis() / 2)
                as u32;
            return journal.watch(request.call, watch);
        }
        (None, _) if matches!(job.command, Command::Partition(_)) => {
            return journal.flush(request.call);
        }
        (Some(Action::AwaitMessages(())), _) => return journal.await_announcements(request.call),
        (Some(Action::Count(())), _) => {}
        (_, Some(Transaction { invocation: Some(invocation), .. })) => {
            if let Some(interpreter) = interpreter
                && let Some((started, keys)) = interpreter.start(&invocation.input)
            {
                *procedure = Some(Mutex::new(started));
                request.keys = keys;
                request.limit_bytes = Some(interpreter.limit_bytes());
            }
        }
        (Some(Action::Page(page)), _) => request.range = Some(page.range.clone()),
        (_, Some(transaction)) => request.keys.extend(transaction.keys().cloned()),
        _ => request.keys.push(key.clone()),
    }
    request.attempt = job.attempt.map(|sent| {
        // Clients' ids are unique only for a key.
        let id = u128::from(sent.id) << 64 | u128::from(Token::of_whole(key).0);
        let mut attempt =
            Attempt::new(id, job.command.anchor().map(|anchor| anchor.version.to_bits()));
        attempt.is_retry = sent.retried_after_ms.is_some();
        attempt
    });
    journal.submit(request);
}

impl Call {
    pub(super) fn finish(
        self,
        cx: &Context,
        storage_id: KeyspaceId,
        reply: Reply,
        replicas: Replicas,
    ) -> JobResult {
        let result = match (reply, self.result) {
            (Reply::Done, JobResult::Done(result)) => result,
            (Reply::Done, other) => return other,
            (Reply::Repeated { version, .. }, _)
                if version <= highest_unacknowledged(cx, storage_id).to_bits() =>
            {
                Err(below_floor())
            }
            (Reply::Repeated { version, output, .. }, _) => {
                decode_output(output).map(|receipt: Receipt| receipt.into_outcome(version))
            }
            (Reply::StaleAnchor(version), _) => {
                Ok(Outcome::stale_anchor(Timestamp::from_bits(version)))
            }
            (Reply::Unknown, _) => {
                Err(indeterminate(self.job.command.anchor().map_or(NO_ANCHOR, |_| TOO_OLD)))
            }
            (Reply::TooLarge, _) if self.procedure.is_some() => {
                Ok(Outcome::unchanged(Status::ConditionUnmet, None))
            }
            (Reply::TooLarge, _) => Err(RequestError::new(
                FailureKind::Invalid,
                "the stored values of the transaction's keys exceed 16 MiB; split it",
            )),
            (Reply::Changes(changes), _) => {
                Ok(Receipt::new(Status::Applied, changes.encode_to_vec()).into_outcome(0))
            }
            (Reply::CursorExpired, _) => Ok(Outcome::unchanged(Status::ConditionUnmet, None)),
            (Reply::NotRun, _) => return JobResult::NotRun,
            _ => return JobResult::InDoubt,
        };
        JobResult::Done(result.map(|outcome| Outcome { replicas, ..outcome }))
    }
}

pub(super) struct Evaluator<'a> {
    cx: &'a Context,
    name: Name,
    pub(super) given: Environment,
    pub(super) input: ProcedureInput,
    /// Whether a quorum confirms the time. If not, no expiry is set or acted on.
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
                notifications: catalog.notifications(keyspace),
            },
            is_clock_confirmed,
            expired_ms: expired_ms(cx, storage_id).filter(|_| is_clock_confirmed),
            has_space: has_space(cx, store, partition),
        }
    }

    pub(super) fn run(
        &self,
        call: &mut Call,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<(), Miss> {
        let result = self.evaluate(call, rows);
        call.result = match result {
            _ if rows.has_expiry() && !self.is_clock_confirmed => {
                rows.roll_back();
                JobResult::Declined(unconfirmed_clock(self.cx, self.name.0))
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
        Call { job, key, procedure, .. }: &mut Call,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<Receipt, Stop> {
        if job.deadline <= self.cx.now().elapsed {
            return Err(Stop::Ended(Box::new(JobResult::NotRun)));
        }
        if !self.has_space && job.command.needs_space() {
            let why = format!(
                "too few replicas have room for the write; for each that has none, {DISK_LOW}"
            );
            return Err(RequestError::new(FailureKind::Rejected, why)
                .with_cause(Cause::DiskFull)
                .into());
        }
        if let Some(transaction) = job.command.transaction() {
            if transaction.invocation.is_none() {
                return self.transact(transaction, rows);
            }
            let Some(Ok(procedure)) = procedure.as_mut().map(Mutex::get_mut) else {
                let why = "the group's leader cannot decode the command; upgrade all nodes";
                return Err(RequestError::new(FailureKind::Invalid, why).into());
            };
            return Ok(Receipt::new(Status::Applied, procedure.run(rows, self.input)?));
        }
        match (job.command.update(), job.command.action()) {
            (Some(update), _) => self.update(key, update, rows),
            (_, Some(Action::Page(request))) => Ok(self.page(request, rows)),
            (_, Some(Action::Count(()))) => {
                Ok(Receipt::new(Status::Applied, rows.counts().encode_to_vec()))
            }
            (_, Some(Action::Copy(row))) => {
                self.cx.admit_copy(self.name.1)?;
                rows.put(key.clone(), row.clone());
                Ok(Receipt::default())
            }
            _ if matches!(job.command, Command::Resolve { .. }) => {
                Err(indeterminate("the keyspace was converted meanwhile").into())
            }
            _ => Ok(Receipt { found: rows.get(key)?.cloned(), ..Receipt::default() }),
        }
    }

    fn update(
        &self,
        key: &Bytes,
        update: &Update,
        rows: &mut journal::Transaction<'_>,
    ) -> Result<Receipt, Stop> {
        let found = rows.get(key)?.cloned();
        let entry = found.as_ref().map(entry_of);
        let current = entry.as_ref().zip(found.as_ref().map(|row| row.version));
        let (decision, steps) =
            decide(self.cx, (self.name.1, key), update, current, self.given, rows.version())?;
        rows.charge((steps / STEPS_PER_BYTE) as usize);
        Ok(match decision {
            Decision::Return(output) => Receipt::new(Status::ConditionUnmet, output),
            Decision::Keep(status) => Receipt { found, ..Receipt::new(status, Bytes::new()) },
            Decision::Change { next, output } => {
                let expires_at_ms = next.as_ref().and_then(|entry| entry.expires_at_ms);
                match next.map(row_of) {
                    Some(row) => rows.put(key.clone(), row),
                    None => rows.delete(key.clone()),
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
        let mut results = Results {
            succeeded: true,
            rows: Vec::new(),
            storage_id: storage_id.0,
            partition: partition.0.into(),
            cursor: rows.cursor(),
        };
        for check in &transaction.conditions {
            let found = rows.get(&check.key)?.cloned().map(|row| (entry_of(&row), row.version));
            results.succeeded &=
                check.holds(found.as_ref().map(|(entry, version)| (entry, *version)));
        }
        let mut status = Status::ConditionUnmet;
        for step in if results.succeeded { &transaction.then } else { &transaction.otherwise } {
            let update = step.update();
            if let Some(update) = &update {
                status = Status::Applied;
                let receipt = self.update(&step.key, update, rows)?;
                if receipt.status != status as u32 {
                    rows.roll_back();
                    return Ok(Receipt { output: step.key.clone(), found: None, ..receipt });
                }
            }
            let is_returned = matches!(update, None | Some(Update::Increment { .. }));
            results.rows.push(if is_returned {
                rows.get(&step.key)?.cloned().unwrap_or_default()
            } else {
                Row::default()
            });
        }
        if results.rows.iter().map(|row| row.value.len()).sum::<usize>() > MAX_TRANSACTION_BYTES {
            let why = "the values that the transaction returns exceed 2 MiB, so it has \
                       written nothing; read fewer keys";
            return Err(RequestError::new(FailureKind::Invalid, why).into());
        }
        Ok(Receipt::new(status, results.encode_to_vec()))
    }

    fn page(&self, request: &PageRequest, rows: &journal::Transaction<'_>) -> Receipt {
        let PageRequest { keys_only, hashed, .. } = *request;
        let mut page = rows.page().clone();
        page.rows.retain(|found| {
            hashed.is_none()
                || self.cx.view().partition_of(&found.key).map(|id| id.0.into()) == hashed
        });
        if let Some(limit) = request
            .limit
            .map(|limit| limit.max(1) as usize)
            .filter(|limit| *limit < page.rows.len())
        {
            page.rows.truncate(limit);
            page.resume_after = page.rows.last().map(|found| found.key.clone());
        }
        if keys_only {
            page.rows.iter_mut().for_each(|found| found.row.value.clear());
        }
        let (partition, storage_id) = self.name;
        let output =
            PageOutput { page, storage_id: storage_id.0, partition: partition.0.into(), hashed };
        Receipt::new(Status::Applied, output.encode_to_vec())
    }
}
