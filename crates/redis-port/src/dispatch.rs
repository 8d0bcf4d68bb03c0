//! The state of a connection that commands depend on, and who runs each command: `jobs` runs
//! those on data, `server` those about the node, and this module those about the connection.

mod auth;
mod cached_reads;
mod item;
mod lane;
mod local;
mod placement;
mod port;
mod subscription;
mod tracking;
mod transaction;

use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kvorum_frontend::memory::Account;
use kvorum_frontend::remote::Remote;
use kvorum_frontend::{Operation, Outcome};
use kvorum_redis::pipeline::{Access, Batch, reply_bytes};
use kvorum_redis::resp::{Protocol, Request};
use kvorum_redis::{Attribute, Command, Error, Reply, Route};
use kvorum_redis_leader::{Database, Resolved};
use kvorum_ring::Placement;

use crate::channels::Subscriptions;
use crate::channels::topics::Claim;
use crate::db::JobResult;
use crate::fault::STOPPING;
use crate::jobs::Job;
use crate::route::runs_in_group;
use crate::server::{Client, Server, info, slow_log};
use crate::settings::RedisPort;
use crate::shared::client::Piece;
use crate::usage::counting::{operation, operation_of, outcome};
use crate::usage::{RedisCounters, SENTINEL};
use auth::Login;
use cached_reads::CachedReads;
pub(crate) use item::Item;
use lane::Lane;
use transaction::Transaction;

const MANY_KEYS: usize = 1024;

/// What a request needs next.
pub(crate) enum Step {
    /// A place in the pipeline.
    Data(Access, Item),
    /// The replies to all earlier commands.
    Local(Local),
}

pub(crate) enum Local {
    Reply(Reply),
    /// The replies are among the connection's messages.
    Confirmed,
    /// A command for [`Dispatcher::run`].
    Command(Resolved),
    /// A step that depends on other nodes.
    Later(BoxFuture<'static, Self>),
}

impl Local {
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Reply(reply) => reply_bytes(reply),
            Self::Command(command) => weight(&command.args),
            Self::Confirmed | Self::Later(_) => 0,
        }
    }
}

impl Step {
    fn reply(reply: impl Into<Reply>) -> Self {
        Self::Local(Local::Reply(reply.into()))
    }

    fn is_error(&self) -> bool {
        matches!(self, Self::Local(Local::Reply(Reply::Error(_))))
    }
}

/// The setting of `CLIENT REPLY`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replying {
    On,
    Off,
    /// The reply to `CLIENT REPLY SKIP` itself is next, and then the one to skip.
    SkipTwo,
    SkipOne,
}

/// Only local commands and `EXEC` change the state, and they run alone. So it is the same when a
/// command starts as when it was classified. Only `MULTI` and `CLIENT CACHING` may [run
/// ahead](cached_reads), since the commands in the pipeline do not depend on them.
pub(crate) struct Dispatcher {
    server: Arc<Server>,
    pub(crate) client: Client,
    pub(crate) account: Account,
    pub(crate) remote: Remote,
    login: Option<Login>,
    /// The client has sent a wrong token, so it does not count as anonymous.
    has_failed_login: bool,
    database: u8,
    protocol: Protocol,
    /// The transaction that is being queued.
    queueing: Option<Transaction>,
    /// The transaction whose `EXEC` is in the pipeline.
    executing: Option<Transaction>,
    /// Whether the next transaction follows a `WATCH`, which may not have run yet.
    has_sent_watch: bool,
    /// Keys were watched under an earlier login or by an abandoned command, and so can no longer be
    /// checked.
    has_lost_watch: bool,
    subscriptions: Option<Box<Subscriptions>>,
    /// The topics of a subscription that waits for other nodes.
    claim: Option<Arc<Claim>>,
    has_quit: bool,
    tracked: Option<Box<tracking::Tracked>>,
    cached_reads: Option<CachedReads>,
    /// Whether a shared call has not run the next cached read, which thus needs a job of its own.
    reads_alone: bool,
    /// The running batch, if it consists of replies that are known already.
    finished_without_job: Option<u64>,
    /// `CLIENT NO-TOUCH`.
    is_no_use: bool,
    replying: Replying,
    /// The placement of the last data command's database.
    placement: Option<Placement>,
    /// Whether the running command may block.
    is_blocking: bool,
    /// The error in whose place the connection is closed.
    pub(crate) hang_up: Option<Error>,
    /// On the Cluster port: whether the client has sent `READONLY`, and when it has connected or
    /// was told of new owners.
    reads_anywhere: bool,
    slots_known_at: Duration,
    /// For how long the current input may have waited in the socket.
    pub(crate) input_delay: Duration,
}

impl Dispatcher {
    pub(crate) fn new(server: Arc<Server>, remote: Remote, port: RedisPort) -> Self {
        let client = server.connect(&remote, port);
        Self {
            reads_anywhere: false,
            slots_known_at: server.host.elapsed(),
            account: Account::open(&server.shared.memory, client.id()),
            client,
            server,
            remote,
            login: None,
            has_failed_login: false,
            database: 0,
            protocol: Protocol::default(),
            queueing: None,
            executing: None,
            has_sent_watch: false,
            has_lost_watch: false,
            subscriptions: None,
            claim: None,
            has_quit: false,
            tracked: None,
            cached_reads: None,
            reads_alone: false,
            finished_without_job: None,
            is_no_use: false,
            replying: Replying::On,
            placement: None,
            is_blocking: false,
            hang_up: None,
            input_delay: Duration::ZERO,
        }
    }

    pub(crate) fn classify(&mut self, request: Request) -> Step {
        let step = self.check(request);
        if self.tracked.is_none() {
            return step;
        }
        let step = self.apply_exception(step);
        self.run_ahead(step)
    }

    /// Checks a request in the order that Redis does, and queues it if a transaction is open.
    fn check(&mut self, request: Request) -> Step {
        let mut args = match request {
            Request::Command(args) => args,
            Request::TooLarge(error) => return self.refuse(Some(Operation::Update), error),
            _ => return self.reject(Error::SYNTAX),
        };
        if let Some(step) = self.discover(&mut args) {
            return step;
        }
        let command = match Command::resolve(&args) {
            Ok(command) => command,
            Err(error) => {
                let command = Command::find(&args[0]);
                if args[0].eq_ignore_ascii_case(SENTINEL.as_bytes()) {
                    self.client.record_sentinel_probe();
                } else {
                    self.client.record(command);
                }
                return self.reject_command(command, error);
            }
        };
        let since = self.client.record(Some(command));
        if !command.is_allowed_before_auth()
            && let Err(error) = self.require_login()
        {
            return self.reject_command(Some(command), error);
        }
        if let Err(error) =
            self.check_subscription(command).and_then(|()| self.check_port(command, &args))
        {
            return self.reject_command(Some(command), error);
        }
        // The plan for many keys takes memory, which its job waits for.
        let has_many_keys = args.len() > MANY_KEYS && command.keys(&args).count() > MANY_KEYS;
        let database = self.next_database();
        let placement = self.server.shared.placement(database);
        let is_in_group = runs_in_group(command, &args, database, placement, false);
        let route = match placement::setting_refusal(command, &args, placement) {
            Some(error) => Route::Refused(error),
            None if has_many_keys || is_in_group => Route::FrontEnd,
            None => command.route(&args),
        };
        let access = match route {
            _ if is_in_group => Some(self.group_access(command, &args, placement)),
            Route::Key(key) => {
                let key = Lane::Key { db: self.database, key }.into_key();
                if self.is_ordered() {
                    Some(Access::Barrier(key))
                } else {
                    Some(Access::of(command, &args, key))
                }
            }
            Route::Refused(error) => {
                if command.unsupported().is_none() {
                    self.client.record_unsupported(Some(command));
                }
                return self.reject_command(Some(command), error);
            }
            Route::Reply(reply) if self.queueing.is_none() && !self.is_subscriber() => {
                self.count_unstarted(operation(command), &reply);
                self.count_run(command, since, matches!(reply, Reply::Error(_)));
                return Step::reply(reply);
            }
            Route::Reply(_) => None,
            _ if command.has(Attribute::Publishes) => {
                Some(Access::Barrier(Lane::Channels.into_key()))
            }
            Route::FrontEnd if !has_many_keys && !needs_job(command) => None,
            _ => Some(Access::Alone),
        };
        self.has_sent_watch |= self.queueing.is_none() && command.name() == "watch";
        match access {
            _ if self.queueing.is_some() && !command.has(Attribute::NeverQueued) => {
                let step = self.enqueue(command, &args, access.is_some());
                if step.is_error() {
                    self.server.counters().count_rejected(Some(command));
                }
                step
            }
            _ if self.queueing.is_some() => Step::Local(Local::Command(Resolved { command, args })),
            // After a conversion, the pipeline knows the same key by another name.
            Some(_) if self.placement.replace(placement).is_some_and(|last| last != placement) => {
                Step::Data(Access::Alone, Item::Command(Resolved { command, args }))
            }
            Some(access) => Step::Data(access, Item::Command(Resolved { command, args })),
            None => Step::Local(Local::Command(Resolved { command, args })),
        }
    }

    /// Runs a local command. Only `EXEC` goes on to the pipeline.
    pub(crate) fn run(&mut self, Resolved { command, args }: Resolved) -> Step {
        let since = self.server.host.elapsed();
        let step = match command.name() {
            "exec" => {
                let step = self.exec(Resolved { command, args });
                self.apply_exception(step)
            }
            "client|tracking" => {
                let reply = self.answer(command, &args).into();
                return self.reply_when_covered(reply);
            }
            _ if subscription::is_subscription(command) => {
                self.change_subscriptions(command, args).unwrap_or_else(Step::reply)
            }
            "info" => match info::with_counts(&self.client, self.principal(), args) {
                Ok(reply) => Step::Local(Local::Later(reply.map(Local::Reply).boxed())),
                Err(error) => Step::reply(error),
            },
            "slowlog|get" | "slowlog|len" | "slowlog|reset" => {
                match slow_log::run(&self.server, self.principal(), command, &args) {
                    Ok(reply) => Step::Local(Local::Later(reply.map(Local::Reply).boxed())),
                    Err(error) => Step::reply(error),
                }
            }
            _ => return Step::reply(self.answer(command, &args)),
        };
        self.count_run(command, since, step.is_error());
        step
    }

    /// Makes a batch a job, which sends its requests in the next [`poll`](Self::poll).
    pub(crate) fn start(&mut self, batch: Batch<Item>) {
        let Batch { id, key, commands: items, .. } = batch;
        let lane = key.map(Lane::of_key);
        if matches!(lane, Some(Lane::CachedReads)) {
            return self.start_cached_reads(id, items);
        }
        let is_excepted = matches!(items[..], [Item::Excepted(_)]);
        let mut commands: Vec<_> = items.into_iter().map(Item::into_command).collect();
        let job = match (lane, &mut self.executing) {
            (Some(Lane::CachedReads), _) => unreachable!("that lane has no ordinary commands"),
            (Some(Lane::Channels), _) => Job::Publish { db: self.database, commands },
            (Some(Lane::Group { db, .. }), _) => Job::Group { db, commands },
            (Some(Lane::Key { db, key }), _) => Job::Key { db, key, commands },
            (None, Some(transaction)) => transaction.take_job(commands.swap_remove(0)),
            (None, None) => Job::Command { db: self.database, command: commands.swap_remove(0) },
        };
        self.start_job(id, job, is_excepted);
    }

    /// `is_excepted` is whether `CLIENT CACHING` applies to the job.
    fn start_job(&mut self, id: u64, job: Job, is_excepted: bool) {
        if (self.tracked.is_some() || self.is_no_use) && self.update_cache_mode(is_excepted) {
            self.note_unfollowed(&job);
        }
        let blocking = match &job {
            Job::Command { command: Resolved { command, args }, .. } => command.blocking(args),
            _ => None,
        };
        self.is_blocking = blocking.is_some();
        if let Some(blocking) = blocking {
            self.client.set_has_timeout(blocking.timeout.is_some());
        }
        self.login.as_mut().expect("a data command follows a login").jobs.start(
            id,
            job,
            self.database,
            self.input_delay,
        );
    }

    /// Notes a command that gets `error` instead of being run, because the connection is ending.
    pub(crate) fn on_rejected(&mut self, args: &[Bytes], error: &Error) {
        self.count_unstarted(operation_of(args), &error.clone().into());
        if *error == STOPPING
            && Command::resolve(args).is_ok_and(|command| command.blocking(args).is_some())
        {
            self.hang_up.get_or_insert(STOPPING);
        }
    }

    pub(crate) fn counters(&self) -> &RedisCounters {
        self.server.counters()
    }

    /// Counts the refusals in a reply. Every reply passes here once, on its way to the client.
    pub(crate) fn count_refusals(&self, reply: &Reply) {
        self.server.counters().count_refusals(reply);
    }

    /// Advances the running batches, and adds those that have finished to `finished`.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, finished: &mut Vec<(u64, JobResult)>) {
        if let Some(id) = self.finished_without_job.take() {
            finished.push((id, JobResult::Replies(Vec::new())));
        }
        if let Some(login) = &mut self.login {
            login.jobs.poll(cx, finished);
        }
    }

    /// Frees the memory that finished batches have left unused.
    pub(crate) fn shrink(&mut self) {
        if let Some(login) = &mut self.login {
            login.jobs.shrink();
        }
    }

    pub(crate) fn take_piece(&mut self) -> Option<Piece> {
        self.login.as_mut()?.jobs.take_piece()
    }

    /// The replies to the commands of a batch, and the commands that have yet to run.
    pub(crate) fn replies(&mut self, result: JobResult) -> (Vec<Reply>, Vec<Item>) {
        if let Some(cached_reads) = self.cached_reads.take() {
            return self.finish_cached_reads(cached_reads, result);
        }
        if std::mem::take(&mut self.is_blocking)
            && let Some(error) = self.login.as_ref().and_then(|login| login.jobs.hang_up())
        {
            self.hang_up = Some(error.clone());
        }
        let replies = match (result, self.executing.take()) {
            (JobResult::Suspended(replies, rest), _) => {
                return (replies, rest.into_iter().map(Item::Command).collect());
            }
            (JobResult::Aborted(reply), _) => vec![reply],
            (JobResult::Replies(replies), Some(queued)) => vec![self.complete(queued, replies)],
            (JobResult::Replies(replies), None) => replies,
        };
        (replies, Vec::new())
    }

    pub(crate) fn is_blocking(&self) -> bool {
        self.is_blocking
    }

    /// Makes the commands that wait for memory or for an element fail.
    pub(crate) fn end(&self, error: &Error) {
        self.account.end();
        if let Some(login) = &self.login {
            login.jobs.end(error);
        }
    }

    /// Drops the running commands, whose client has given up. They get no replies.
    pub(crate) fn abandon_running(&mut self) {
        self.is_blocking = false;
        self.cached_reads = None;
        self.finished_without_job = None;
        self.drop_jobs();
        self.on_abandoned();
    }

    /// Whether the next reply is left out, but not the one after it.
    pub(crate) fn skips_one_reply(&self) -> bool {
        self.replying == Replying::SkipOne
    }

    /// Whether the client wants the next reply.
    pub(crate) fn wants_reply(&self) -> bool {
        self.replying == Replying::On
    }

    pub(crate) fn on_replied(&mut self) {
        self.replying = match self.replying {
            Replying::SkipTwo => Replying::SkipOne,
            Replying::SkipOne => Replying::On,
            lasting => lasting,
        };
    }

    pub(crate) fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Whether the connection ends after the latest reply.
    pub(crate) fn is_closing(&self) -> bool {
        self.has_quit || self.client.is_killed()
    }

    fn count_run(&self, command: &Command, since: Duration, has_failed: bool) {
        let elapsed = self.server.host.elapsed().saturating_sub(since);
        self.server.counters().count_run(command, elapsed, has_failed);
    }

    /// Counts a command that gets its reply without being run.
    fn count_unstarted(&self, operation: Option<Operation>, reply: &Reply) {
        if let Some(operation) = operation {
            let keyspace = Database::new(self.database).keyspace();
            self.server.host.count_unstarted(
                operation,
                keyspace,
                outcome(reply, Outcome::Rejected),
            );
        }
    }

    fn reject_command(&mut self, command: Option<&Command>, error: Error) -> Step {
        self.server.counters().count_rejected(command);
        self.count_unstarted(command.and_then(operation), &error.clone().into());
        match command {
            Some(command) if command.name() == "exec" => self.abort_exec(&error),
            _ => self.reject(error),
        }
    }

    fn refuse(&mut self, operation: Option<Operation>, error: Error) -> Step {
        self.count_unstarted(operation, &error.clone().into());
        self.reject(error)
    }
}

/// The approximate memory of a queued command.
pub(crate) fn weight(args: &[Bytes]) -> usize {
    const OVERHEAD: usize = 64;
    OVERHEAD + args.iter().map(|arg| size_of::<Bytes>() + arg.len()).sum::<usize>()
}

/// Whether a command that the table leaves to the front end works on data.
fn needs_job(command: &Command) -> bool {
    command.is_read() || command.is_write() || command.has(Attribute::NeedsCluster)
}
