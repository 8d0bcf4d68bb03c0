//! What has to be remembered of a job, in order to count its commands when it ends.

use std::time::Duration;

use bytes::Bytes;
use kvorum_redis::{Command, Reply};
use kvorum_ring::Placement;

use super::scripts::is_eval;
use super::{Job, Outcome as JobOutcome, Shared};
use crate::api::data::{self, Session};
use crate::api::database::Database;
use crate::api::{Incompatibility, RedisCounters};
use crate::frontend::redis::counting::{lookups, operation, outcome};
use crate::runtime::usage::{Operation, Outcome};

pub(super) struct Running {
    /// That of a transaction is the database of its first command.
    database: u8,
    /// The first command, or `EXEC`. Most jobs have no other, and thus need no allocation.
    first: Call,
    others: Vec<Call>,
    is_transaction: bool,
    /// Its time is no measure of latency.
    may_block: bool,
    since: Duration,
}

struct Call {
    command: &'static Command,
    /// The number of keys, with repetitions.
    keys: usize,
    is_multi_key_write: bool,
}

impl Running {
    /// `selected` is the connection's database.
    pub(super) fn of(job: &Job, selected: u8) -> Self {
        let new = |database, first: &[Bytes], others| Self {
            database,
            first: Call::of(first),
            others,
            is_transaction: matches!(job, Job::Exec { .. }),
            may_block: false,
            since: data::now(),
        };
        match job {
            Job::Key { db, commands, .. }
            | Job::Group { db, commands }
            | Job::Publish { db, commands } => {
                new(*db, &commands[0], commands[1..].iter().map(|args| Call::of(args)).collect())
            }
            Job::Command { db, args } => {
                let running = new(*db, args, Vec::new());
                Self { may_block: running.first.command.blocking(args).is_some(), ..running }
            }
            Job::Exec { commands } => new(
                commands.first().map_or(selected, |(db, _)| *db),
                &[Bytes::from_static(b"exec")],
                commands.iter().map(|(_, args)| Call::of(args)).collect(),
            ),
        }
    }

    /// `unavailable` is the cause of the connection's latest failed request.
    pub(super) fn finish(
        &self,
        session: &Session,
        shared: &Shared,
        result: &JobOutcome,
        unavailable: Outcome,
    ) {
        let replies = result.replies();
        let outcomes = replies.iter().map(|reply| outcome(reply, unavailable));
        if self.is_transaction {
            self.count(session, [outcomes.max().unwrap_or(Outcome::Ok)]);
        } else {
            self.count(session, outcomes);
        }

        // An `EXEC` that has results has succeeded, whatever they are.
        let has_results = self.is_transaction && matches!(result, JobOutcome::Replies(_));
        let of_exec = has_results.then_some(Reply::OK);
        let counters = shared.counters();
        let elapsed = data::now().saturating_sub(self.since());
        for (call, reply) in self.calls().zip(of_exec.iter().chain(replies)) {
            call.count(counters, elapsed, reply);
            if call.is_multi_key_write
                && !matches!(reply, Reply::Error(_))
                && shared.placement(Database::new(self.database)) == Placement::Key
            {
                counters.count_incompatibility(&Incompatibility::NON_ATOMIC_WRITE);
            }
        }
    }

    /// The connection has ended, so the job is dropped wherever it is.
    pub(super) fn abandon(&self, session: &Session) {
        let outcome = |it: Operation| match it.is_read() {
            true => Outcome::Rejected,
            false => Outcome::Indeterminate,
        };
        self.count(session, self.operations().map(outcome));
    }

    fn since(&self) -> Duration {
        if self.may_block { data::now() } else { self.since }
    }

    fn calls(&self) -> impl Iterator<Item = &Call> {
        std::iter::once(&self.first).chain(&self.others)
    }

    /// One for each command, or one for a whole transaction.
    fn operations(&self) -> impl Iterator<Item = Operation> {
        let count = if self.is_transaction { 1 } else { usize::MAX };
        self.calls().take(count).map(|call| operation(call.command).unwrap_or(Operation::Get))
    }

    fn count(&self, session: &Session, outcomes: impl IntoIterator<Item = Outcome>) {
        let keyspace = Database::new(self.database).keyspace();
        session.count(keyspace, self.since(), self.operations().zip(outcomes));
    }
}

impl Call {
    fn of(args: &[Bytes]) -> Self {
        let command = Command::resolve(args).expect("a job has only valid commands");
        let keys = command.keys(args).count();
        let has_distinct_keys =
            || command.keys(args).zip(command.keys(args).skip(1)).any(|(key, next)| key != next);
        let is_multi_key_write =
            keys > 1 && command.is_write() && !is_eval(command) && has_distinct_keys();
        Self { command, keys, is_multi_key_write }
    }

    fn count(&self, counters: &RedisCounters, elapsed: Duration, reply: &Reply) {
        let has_failed = matches!(reply, Reply::Error(_));
        counters.count_run(self.command, elapsed, has_failed);
        if has_failed {
            return;
        }
        counters.count_lookups(lookups(self.command, self.keys, reply));
    }
}
