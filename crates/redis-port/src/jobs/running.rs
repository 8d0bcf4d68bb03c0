//! What has to be remembered of a job, in order to count its commands when it ends.

use std::time::Duration;

use kvorum_frontend::{Operation, Outcome, Session};
use kvorum_redis::{Attribute, Command, Reply};
use kvorum_redis_leader::{Database, Resolved};

use crate::db::JobResult;
use crate::jobs::Job;
use crate::settings::has_journals;
use crate::shared::client::ClientState;
use crate::usage::counting::{lookups, operation, outcome};
use crate::usage::{Incompatibility, RedisCounters};

pub(crate) struct Running {
    /// For a transaction, the database of its first command.
    database: u8,
    /// The first command, or `EXEC`. Most jobs have no other, and thus need no allocation.
    first: CountedCommand,
    others: Vec<CountedCommand>,
    is_transaction: bool,
    /// Its time is no measure of latency.
    may_block: bool,
    since: Duration,
    /// For how long its commands may have waited in the socket before that.
    delay: Duration,
}

struct CountedCommand {
    command: &'static Command,
    /// The number of keys, with repetitions.
    keys: usize,
    is_multi_key_write: bool,
}

impl Running {
    /// `selected` is the connection's database.
    pub(crate) fn of(job: &Job, selected: u8, now: Duration, delay: Duration) -> Self {
        let new = |database, first: &Resolved, others| Self {
            database,
            first: CountedCommand::of(first),
            others,
            is_transaction: matches!(job, Job::Exec { .. }),
            may_block: false,
            since: now,
            delay,
        };
        match job {
            Job::Key { db, commands, .. }
            | Job::Group { db, commands }
            | Job::Reads { db, commands, .. }
            | Job::Publish { db, commands } => {
                new(*db, &commands[0], commands[1..].iter().map(CountedCommand::of).collect())
            }
            Job::Command { db, command } => {
                let running = new(*db, command, Vec::new());
                Self {
                    may_block: running.first.command.blocking(&command.args).is_some(),
                    ..running
                }
            }
            Job::Exec { exec, commands } => new(
                commands.first().map_or(selected, |(db, _)| *db),
                exec,
                commands.iter().map(|(_, command)| CountedCommand::of(command)).collect(),
            ),
        }
    }

    /// `unavailable` is the cause of the connection's latest failed request.
    pub(crate) fn finish(
        &self,
        session: &dyn Session,
        client: &ClientState,
        result: &JobResult,
        unavailable: Outcome,
    ) {
        let now = client.shared.host.elapsed();
        let replies = result.replies();
        let outcomes = replies.iter().map(|reply| outcome(reply, unavailable));
        if self.is_transaction {
            self.count(session, now, [outcomes.max().unwrap_or(Outcome::Ok)]);
        } else {
            self.count(session, now, outcomes);
        }

        // An `EXEC` that has results has succeeded, whatever they are.
        let has_results = self.is_transaction && matches!(result, JobResult::Replies(_));
        let of_exec = if has_results { Some(Reply::OK) } else { None };
        let counters = client.counters();
        let elapsed = now.saturating_sub(self.since(now));
        for (counted, reply) in self.commands().zip(of_exec.iter().chain(replies)) {
            counted.count(counters, elapsed, reply);
            if counted.is_multi_key_write
                && !matches!(reply, Reply::Error(_))
                && !has_journals(client.shared.placement(Database::new(self.database)))
            {
                counters.count_incompatibility(&Incompatibility::NON_ATOMIC_WRITE);
            }
        }
    }

    /// The connection has ended, so the job is dropped wherever it is.
    pub(crate) fn abandon(&self, session: &dyn Session, now: Duration) {
        let outcome = |operation: Operation| {
            if operation.is_read() { Outcome::Rejected } else { Outcome::Indeterminate }
        };
        self.count(session, now, self.operations().map(outcome));
    }

    fn since(&self, now: Duration) -> Duration {
        if self.may_block { now } else { self.since }
    }

    fn commands(&self) -> impl Iterator<Item = &CountedCommand> {
        std::iter::once(&self.first).chain(&self.others)
    }

    /// One for each command, or one for a whole transaction.
    fn operations(&self) -> impl Iterator<Item = Operation> {
        let count = if self.is_transaction { 1 } else { usize::MAX };
        self.commands()
            .take(count)
            .map(|counted| operation(counted.command).unwrap_or(Operation::Get))
    }

    fn count(
        &self,
        session: &dyn Session,
        now: Duration,
        outcomes: impl IntoIterator<Item = Outcome>,
    ) {
        let keyspace = Database::new(self.database).keyspace();
        session.count_delay(self.delay);
        session.count(keyspace, self.since(now), &mut self.operations().zip(outcomes));
    }
}

impl CountedCommand {
    fn of(Resolved { command, args }: &Resolved) -> Self {
        let keys = command.keys(args).count();
        let has_distinct_keys =
            || command.keys(args).zip(command.keys(args).skip(1)).any(|(key, next)| key != next);
        let is_multi_key_write = keys > 1
            && command.is_write()
            && !command.has(Attribute::Script)
            && has_distinct_keys();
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
