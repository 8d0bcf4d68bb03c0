//! Turns commands into a journal's requests, and the journal's replies into outcomes.

use core::time::Duration;
use std::sync::Mutex;

use bytes::Bytes;
use kvorum_journal::{Attempt, Journal, Reply, Request, Row};
use kvorum_record::{KeyspaceId, Status, Unapplied};
use kvorum_register::Ballot;
use kvorum_ring::{PartitionId, Token};
use kvorum_vclock::Timestamp;
use prost::Message;

use super::Name;
use crate::shard::context::Context;
use crate::shard::leader::Env;
use crate::shard::leader::batch::{below_floor, highest_unacknowledged, indeterminate};
use crate::shard::leader::retries::{NO_ANCHOR, TOO_OLD, latest_anchor};
use crate::shard::leader::round::{JobResult, LeaderJob, highest_version};
use crate::strong::command::Outcome;
use crate::strong::journal::{Action, decode_output, record_of};
use crate::strong::{Interpreter, Procedure, Update};
use crate::{FailureKind, Replicas, RequestError};

/// A command while a journal holds it, from its submission until its reply.
#[derive(Debug)]
pub(super) struct JournalCall {
    pub(super) job: LeaderJob,
    pub(super) key: Bytes,
    /// The result of the last evaluation.
    pub(super) result: JobResult,
    /// The decoded procedure, if the command is one. The mutex is never locked: it only makes the
    /// procedure `Sync` and unwind safe, as a shard must be.
    pub(super) procedure: Option<Mutex<Box<dyn Procedure>>>,
    /// When the procedure was first evaluated.
    pub(super) started_at: Option<Duration>,
    /// Whether the command was in flight when its keyspace was truncated. See [`submit_truncated`].
    pub(super) is_truncated: bool,
}

/// The outcome of a command, without its version. The journal stores it in the entry, and returns
/// it to a retry instead of running the command again.
#[derive(Message)]
pub(super) struct Receipt {
    #[prost(uint32, tag = "1")]
    pub(super) status: u32,
    #[prost(uint64, optional, tag = "2")]
    pub(super) expires_at_ms: Option<u64>,
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) output: Bytes,
    #[prost(message, optional, tag = "4")]
    pub(super) found: Option<Row>,
}

impl Receipt {
    pub(super) fn new(status: Status, output: impl Into<Bytes>) -> Self {
        Self { status: status.number().into(), output: output.into(), ..Self::default() }
    }

    pub(super) fn into_outcome(self, version: u64) -> Outcome {
        let status = Status::from_number(self.status as u8)
            .unwrap_or(Status::Unapplied(Unapplied::Unstated));
        let found = self.found.map(|row| record_of(Ballot::ZERO, &row));
        Outcome {
            version: Timestamp::from_bits(version),
            expires_at_ms: self.expires_at_ms,
            output: self.output,
            ..Outcome::unchanged(status, found)
        }
    }
}

/// Refuses an update whose anchor is far ahead of both the clock and the partition's versions. The
/// update would get a version above its anchor, and so raise all later versions. Returns `None` if
/// the update may go on.
pub(super) fn refuse_anchor(
    env: &Env<'_>,
    (partition, storage_id): Name,
    job: &LeaderJob,
) -> Option<Result<Outcome, RequestError>> {
    let current = highest_version(env, (storage_id, partition));
    job.command
        .anchor()
        .filter(|anchor| anchor.version > current.max(latest_anchor(env.cx, storage_id)))?;
    let is_retry = job.attempt.is_some_and(|attempt| attempt.retried_after_ms.is_some());
    Some(if is_retry { Err(indeterminate(TOO_OLD)) } else { Ok(Outcome::stale_anchor(current)) })
}

pub(super) fn submit(
    journal: &mut Journal<JournalCall>,
    key: Bytes,
    job: LeaderJob,
    now: Duration,
    interpreter: Option<&dyn Interpreter>,
) {
    let result = JobResult::Done(Ok(Outcome::unchanged(Status::Applied, None)));
    let mut request = Request::new(JournalCall {
        job,
        key,
        result,
        procedure: None,
        started_at: None,
        is_truncated: false,
    });
    let JournalCall { job, key, procedure, .. } = &mut request.call;
    request.adds_data = job.command.needs_space();
    if job.command.action().is_none() {
        request.home = Some(key.clone());
    }
    match job.command.action() {
        Some(Action::Peer(received)) => {
            let received = received.clone();
            return journal.receive(request.call, received);
        }
        Some(Action::Watch(watch)) => {
            let mut watch = watch.clone();
            watch.wait_ms = u128::from(watch.wait_ms)
                .min(job.deadline.saturating_sub(now).as_millis() / 2)
                as u32;
            return journal.watch(request.call, watch);
        }
        Some(Action::Flush(())) => return journal.flush(request.call),
        Some(Action::AwaitMessages(())) => return journal.await_announcements(request.call),
        Some(Action::Count(())) => request.awaits_writers = true,
        Some(Action::Cut(())) => request.has_priority = true,
        Some(Action::Stage(_) | Action::Fill(_)) => {}
        Some(Action::Adopt(step)) => {
            request.keys.extend(step.rows.iter().map(|found| found.key.clone()));
        }
        Some(Action::Page(page)) => {
            if page.with_roots {
                journal.expect_page_watcher(now);
            }
            let mut range = page.range.clone();
            range.omits_values = page.keys_only && !range.of_pages;
            request.range = Some(range);
            request.home.clone_from(&page.home);
        }
        None if let Some(invocation) = job.command.procedure() => {
            if let Some(interpreter) = interpreter
                && let Some((started, keys)) = interpreter.start(&invocation.input)
            {
                *procedure = Some(Mutex::new(started));
                request.keys = keys;
                request.limit_bytes = Some(interpreter.limit_bytes());
            }
        }
        None if let Some(transaction) = job.command.transaction() => {
            request.keys.extend(transaction.keys().cloned());
        }
        None if matches!(job.command.update(), Some(Update::Stage(_))) => {}
        Some(Action::Copy(_)) | None => request.keys.push(key.clone()),
    }
    request.attempt = job.attempt.map(|sent| {
        // A client's id is unique only for one key, but a journal keeps the receipts of all its
        // keys together. So the hash of the key becomes a part of the id.
        let id = u128::from(sent.id) << 64 | u128::from(Token::of_whole(key).0);
        let mut attempt =
            Attempt::new(id, job.command.anchor().map(|anchor| anchor.version.to_bits()));
        attempt.is_retry = sent.retried_after_ms.is_some();
        attempt
    });
    journal.submit(request);
}

/// Submits a command whose entry was in flight when its keyspace was truncated to the journal that
/// replaces the old one. The command is not evaluated: it only waits for a quorum to confirm the
/// term.
///
/// The confirmation proves that no later leader has shown the old entry to a client. It also proves
/// that a quorum knows of the truncation, so no leader ever will. The command then counts as not
/// run, and its sender can repeat it.
pub(super) fn submit_truncated(journal: &mut Journal<JournalCall>, call: JournalCall) {
    let result = JobResult::NotRun;
    journal.submit(Request::new(JournalCall {
        result,
        procedure: None,
        is_truncated: true,
        ..call
    }));
}

impl JournalCall {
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
            _ if self.is_truncated => return JobResult::InDoubt,
            (Reply::Repeated { version, .. }, _)
                if version <= highest_unacknowledged(cx, storage_id).to_bits() =>
            {
                // The first attempt may have run on a leader that had not heard of the version
                // floor. A client must not get so low a version as a fencing token.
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
                Ok(Outcome::unchanged(Status::Unapplied(Unapplied::TooLarge), None))
            }
            (Reply::TooLarge, _) => Err(RequestError::new(
                FailureKind::Invalid,
                "the stored values of the transaction's keys exceed 16 MiB; split it",
            )),
            (Reply::Incomplete, _) => Err(super::loss::rejection(cx)),
            (Reply::Full, _) => Err(super::capacity::full(cx, storage_id)),
            (Reply::Changes(changes), _) => {
                Ok(Receipt::new(Status::Applied, changes.encode_to_vec()).into_outcome(0))
            }
            (Reply::Response(output), _) => {
                Ok(Receipt::new(Status::Applied, output).into_outcome(0))
            }
            (Reply::CursorExpired, _) => {
                Ok(Outcome::unchanged(Status::Unapplied(Unapplied::CursorExpired), None))
            }
            (Reply::NotRun, _) => return JobResult::NotRun,
            (Reply::Moved(journal), _) => return JobResult::Moved(PartitionId(journal as u16)),
            _ => return JobResult::InDoubt,
        };
        JobResult::Done(result.map(|outcome| Outcome { replicas, ..outcome }))
    }
}
