//! Queues the commands between `MULTI` and `EXEC`. A job runs those on data. The others run
//! here afterwards, unless the transaction was aborted.

use bytes::Bytes;
use kvorum_redis::pipeline::Access;
use kvorum_redis::{Attribute, Command, Error, Reason, Reply};
use kvorum_redis_leader::Resolved;

use super::subscription::is_subscription;
use super::{Dispatcher, Item, Step, weight};
use crate::db::parse_database;
use crate::jobs::Job;

/// The maximum memory of a transaction's commands, unless a connection may buffer less. It has
/// room for the largest string.
const MAX_BYTES: usize = (64 << 20) + (64 << 10);
/// What a command such as `INFO` counts for. `EXEC` runs these without a pause, and their replies
/// are large.
const SERVER_COMMAND_BYTES: usize = 64 << 10;
/// The same for `COMMAND` and its subcommands, which can describe all commands.
const DESCRIPTION_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Transaction {
    /// The commands on data, each with its database.
    data: Vec<(u8, Resolved)>,
    /// The other commands, each with the number of commands on data before it.
    local: Vec<(usize, Resolved)>,
    /// The database after the queued `SELECT`s.
    pub(super) database: u8,
    bytes: usize,
    /// A command was rejected, so `EXEC` will fail, and nothing is kept.
    has_failed: bool,
}

impl Transaction {
    pub(super) fn take_job(&mut self, exec: Resolved) -> Job {
        Job::Exec { exec, commands: std::mem::take(&mut self.data) }
    }

    /// Its commands, if all of them are on data, and none was rejected.
    pub(super) fn only_data(&self) -> Option<impl Iterator<Item = &Resolved>> {
        if self.has_failed || !self.local.is_empty() {
            return None;
        }
        Some(self.data.iter().map(|(_, command)| command))
    }

    pub(super) fn into_data(self) -> Vec<Resolved> {
        self.data.into_iter().map(|(_, command)| command).collect()
    }
}

impl Dispatcher {
    /// Whether an `EXEC` is in the pipeline. It may change the database of later commands.
    pub(crate) fn is_executing(&self) -> bool {
        self.executing.is_some()
    }

    /// Notes that data commands or an `EXEC` will not run. Later commands that ask for no reply may
    /// still run, so they must find the database and the conditions that their client has meant.
    pub(crate) fn on_abandoned(&mut self) {
        if let Some(transaction) = self.executing.take() {
            self.select(transaction.database);
            self.unwatch();
        }
        self.has_lost_watch |= self.has_sent_watch;
    }

    pub(crate) fn transaction_bytes(&self) -> usize {
        self.queueing.as_ref().or(self.executing.as_ref()).map_or(0, |open| open.bytes)
    }

    pub(crate) fn queued_commands(&self) -> Option<usize> {
        self.queueing.as_ref().map(|open| open.data.len() + open.local.len())
    }

    pub(super) fn multi(&mut self) -> Result<(), Error> {
        if self.queueing.is_some() {
            return Err(Error::fixed("ERR MULTI calls can not be nested"));
        }
        self.queueing = Some(Transaction { database: self.database, ..Transaction::default() });
        Ok(())
    }

    pub(super) fn discard(&mut self) -> Result<(), Error> {
        self.queueing.take().ok_or(Error::fixed("ERR DISCARD without MULTI"))?;
        self.drop_exception();
        self.unwatch();
        Ok(())
    }

    pub(super) fn unwatch(&mut self) {
        self.has_sent_watch = false;
        self.has_lost_watch = false;
        if let Some(login) = &mut self.login {
            login.jobs.unwatch();
        }
    }

    /// Answers a command that cannot run. An open transaction then fails as a whole.
    pub(super) fn reject(&mut self, error: Error) -> Step {
        if let Some(transaction) = &mut self.queueing {
            *transaction = Transaction {
                has_failed: true,
                database: transaction.database,
                ..Transaction::default()
            };
        }
        Step::reply(error)
    }

    pub(super) fn enqueue(
        &mut self,
        command: &'static Command,
        args: &[Bytes],
        needs_job: bool,
    ) -> Step {
        // They would take effect only after the commands on data that follow them.
        if command.has(Attribute::NeverInTransaction) || is_subscription(command) {
            let error = Error::fixed("ERR Command not allowed inside a transaction");
            return self.reject(error.with_reason(Reason::UnsupportedCommand));
        }
        if command.name() == "client|caching" && args[2].eq_ignore_ascii_case(b"yes") {
            // It has to apply before the transaction reads. Its own reply comes with the others.
            let _ = self.except_next(&args[2]);
        }
        let transaction = self.queueing.as_mut().expect("a transaction is open");
        let extra = match command.name() {
            "command" | "command|info" | "command|docs" => DESCRIPTION_BYTES,
            _ if needs_job || command.has(Attribute::Trivial) => 0,
            _ => SERVER_COMMAND_BYTES,
        };
        if !transaction.has_failed {
            transaction.bytes += weight(args) + extra;
            let limit = MAX_BYTES.min(self.server.shared.memory.current_limits().buffers);
            if transaction.bytes > limit {
                let error = Error::new(format!(
                    "ERR the transaction exceeds the limit of {} MiB; split it, or send a pipeline \
                     without MULTI",
                    limit >> 20
                ));
                return self.reject(error.with_reason(Reason::TransactionSize));
            }
            // A slice would keep all the input that arrived with it.
            let args: Vec<Bytes> = args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect();
            if command.name() == "select" {
                transaction.database = parse_database(&args[1]).unwrap_or(transaction.database);
            }
            let queued = Resolved { command, args };
            if needs_job {
                transaction.data.push((transaction.database, queued));
            } else {
                transaction.local.push((transaction.data.len(), queued));
            }
        }
        Step::reply(Reply::Status("QUEUED".into()))
    }

    pub(super) fn exec(&mut self, exec: Resolved) -> Step {
        let Some(transaction) = self.queueing.take() else {
            return Step::reply(Error::fixed("ERR EXEC without MULTI"));
        };
        let reply = if transaction.has_failed {
            Error::fixed("EXECABORT Transaction discarded because of previous errors.").into()
        } else if self.has_lost_watch {
            Reply::NullArray
        } else {
            self.has_sent_watch = false;
            self.executing = Some(transaction);
            return Step::Data(Access::Alone, Item::Command(exec));
        };
        self.unwatch();
        Step::reply(reply)
    }

    /// Answers an `EXEC` that is itself refused.
    pub(super) fn abort_exec(&mut self, error: &Error) -> Step {
        // Inside a transaction no command is running, so the watch can be dropped at once.
        let _ = self.discard();
        let reason = error.as_str().trim_start_matches("ERR ");
        Step::reply(error.reworded(format!("EXECABORT Transaction discarded because of: {reason}")))
    }

    /// Runs the local commands of a transaction, and puts their replies among those of its job.
    pub(super) fn complete(&mut self, transaction: Transaction, from_job: Vec<Reply>) -> Reply {
        let mut replies = Vec::with_capacity(from_job.len() + transaction.local.len());
        let mut from_job = from_job.into_iter();
        let mut taken = 0;
        for (position, Resolved { command, args }) in transaction.local {
            replies.extend(from_job.by_ref().take(position - taken));
            taken = position;
            replies.push(self.answer(command, &args).into());
        }
        self.drop_exception();
        replies.extend(from_job);
        Reply::Array(replies)
    }
}
