//! What has to be remembered of a job, in order to count its commands when it ends.

use std::time::Duration;

use super::{Job, Outcome as JobOutcome};
use crate::api::data::{self, Session};
use crate::api::database::Database;
use crate::frontend::redis::counting::{operation_of, outcome};
use crate::runtime::usage::{Operation, Outcome};

pub(super) struct Running {
    /// That of a transaction is the database of its first command.
    database: u8,
    /// One for each command, or one for a whole transaction. Most jobs have only the first, which
    /// thus needs no allocation.
    operations: (Operation, Vec<Operation>),
    is_transaction: bool,
    since: Duration,
}

impl Running {
    /// `selected` is the connection's database.
    pub(super) fn of(job: &Job, selected: u8) -> Self {
        let (database, commands) = match job {
            Job::Key { db, commands, .. } => (*db, &commands[..]),
            Job::Command { db, args } => (*db, std::slice::from_ref(args)),
            Job::Exec { commands } => (commands.first().map_or(selected, |(db, _)| *db), &[][..]),
        };
        let mut operations = commands.iter().map(|it| operation_of(it).unwrap_or(Operation::Get));
        Self {
            database,
            operations: (operations.next().unwrap_or(Operation::Update), operations.collect()),
            is_transaction: matches!(job, Job::Exec { .. }),
            since: data::now(),
        }
    }

    /// `unavailable` is the cause of the connection's latest failed request.
    pub(super) fn finish(&self, session: &Session, result: &JobOutcome, unavailable: Outcome) {
        let replies = match result {
            JobOutcome::Replies(replies) => &replies[..],
            JobOutcome::Aborted(reply) => std::slice::from_ref(reply),
        };
        let outcomes = replies.iter().map(|reply| outcome(reply, unavailable));
        if self.is_transaction {
            self.count(session, [outcomes.max().unwrap_or(Outcome::Ok)]);
        } else {
            self.count(session, outcomes);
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

    fn operations(&self) -> impl Iterator<Item = Operation> {
        let (first, others) = &self.operations;
        std::iter::once(first).chain(others).copied()
    }

    fn count(&self, session: &Session, outcomes: impl IntoIterator<Item = Outcome>) {
        let keyspace = Database::new(self.database).keyspace();
        session.count(keyspace, self.since, self.operations().zip(outcomes));
    }
}
