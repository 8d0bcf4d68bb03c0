//! Runs data commands against the cluster. A connection hands over [`Job`]s in an order that it has
//! chosen; nothing here orders one job after another, or touches a socket.

mod command;
mod compat;
mod cursor;
mod db;
mod envelope;
mod evaluator;
mod fault;
mod group;
mod keyspace;
mod link;
mod linked;
mod program;
mod running;
mod scan;
mod script_cache;
mod scripts;
mod several;
mod task;
mod transaction;
mod workers;

use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use kvorum_redis::{Error, Reply};
use slab::Slab;

use super::discovery::Discovery;
use super::memory::{Account, Allowance, lock};
use crate::api::admin::{Databases, NodeHandle};
use crate::api::data::{self, Session};
pub(crate) use crate::api::database::DATABASES;
use crate::api::database::Database;
use crate::api::{Incompatibility, Principal, RedisCounters, Refusal};
use crate::config::RedisSettings;
pub(crate) use command::pubsub::await_in_force;
use cursor::Cursors;
use db::Db;
pub(crate) use evaluator::evaluate;
pub(crate) use fault::refusal_error;
use group::counts::CountCache;
pub(crate) use group::leader::Interpreter;
use group::waiters::Waiters;
pub(crate) use group::{Runtime, runs_in_group};
use kvorum_ring::Placement;
use link::Link;
use running::Running;
use script_cache::ScriptCache;
pub(crate) use task::parse_database;

/// A command's name and arguments. The command exists, and has a valid number of them.
pub(crate) type Args = Vec<Bytes>;

pub(crate) enum Job {
    /// Commands other than scripts that touch only `key`. They run as one program.
    Key { db: u8, key: Bytes, commands: Vec<Args> },
    /// Commands within one group of a database with journals.
    Group { db: u8, commands: Vec<Args> },
    /// `PUBLISH` and `SPUBLISH`.
    Publish { db: u8, commands: Vec<Args> },
    /// Any data command, or `WATCH`.
    Command { db: u8, args: Args },
    /// The data commands of a transaction, each with its database.
    Exec { commands: Vec<(u8, Args)> },
}

pub(crate) enum Outcome {
    /// One reply for each command.
    Replies(Vec<Reply>),
    /// The reply to a transaction that has no results.
    Aborted(Reply),
    /// The replies to the first commands of a job, and the others, which have not run.
    Suspended(Vec<Reply>, Vec<Args>),
}

impl Outcome {
    fn replies(&self) -> &[Reply] {
        match self {
            Self::Replies(replies) | Self::Suspended(replies, _) => replies,
            Self::Aborted(reply) => std::slice::from_ref(reply),
        }
    }
}

/// A part of an array that is sent while its job runs. The job's reply is the last element.
pub(crate) struct Piece {
    /// In the first piece, the length of the array.
    pub(crate) header: Option<usize>,
    pub(crate) elements: Vec<Reply>,
}

/// What the connections of a node share.
pub(crate) struct Shared {
    node: Arc<NodeHandle>,
    pub(super) databases: Databases,
    pub(super) runtime: Arc<Runtime>,
    pub(super) waiters: Mutex<Waiters>,
    pub(super) counts: CountCache,
    pub(super) memory: Arc<Allowance>,
    scripts: ScriptCache,
    cursors: Cursors,
    is_ordered: bool,
    has_single_key_transactions: bool,
}

impl Shared {
    pub(crate) fn new(
        node: Arc<NodeHandle>,
        runtime: Arc<Runtime>,
        memory_budget: u64,
        settings: RedisSettings,
    ) -> Arc<Self> {
        let memory = Allowance::new(memory_budget, Arc::clone(&runtime.channels.used));
        Arc::new(Self {
            databases: Databases::new(Arc::clone(&node)),
            node,
            runtime,
            waiters: Mutex::default(),
            counts: CountCache::default(),
            scripts: ScriptCache::new(memory.limits.cached_scripts),
            memory,
            cursors: Cursors::default(),
            is_ordered: settings.is_ordered,
            has_single_key_transactions: settings.has_single_key_transactions,
        })
    }

    /// The placement that a database has, or gets with its first write.
    pub(crate) fn placement(&self, database: Database) -> Placement {
        data::with_view(|view| match view.catalog.by_name(database.keyspace()) {
            Some(keyspace) => view.catalog.placement(keyspace.id),
            None => self.node.new_database_placement(view),
        })
    }

    /// The number of scripts in this node's cache.
    pub(crate) fn cached_scripts(&self) -> usize {
        let storage = script_cache::Storage::of(&self.node.snapshot.borrow().view);
        self.scripts.count(storage)
    }

    /// Counts a transaction that is about to run.
    fn count_transaction(&self, is_atomic: bool) {
        if !is_atomic {
            self.counters().count_incompatibility(&Incompatibility::NON_ATOMIC_TRANSACTION);
        }
    }

    fn counters(&self) -> &RedisCounters {
        self.node.redis.as_ref().expect("the node has a Redis port").of_shard(data::shard_index())
    }
}

/// One connection's access to the data. Requests are submitted only during [`Self::poll`], so
/// dropping it abandons the jobs.
pub(crate) struct Store {
    session: Session,
    link: Arc<Link>,
    /// Each yields its index in `running`.
    jobs: FuturesUnordered<BoxFuture<'static, (usize, Outcome)>>,
    running: Slab<(u64, Running)>,
}

impl Store {
    pub(crate) fn open(
        principal: Principal,
        shared: Arc<Shared>,
        account: Account,
        cluster: Option<Arc<Discovery>>,
    ) -> Self {
        let (link, session) = Link::open(principal, shared, account, cluster);
        Self { session, link, jobs: FuturesUnordered::new(), running: Slab::new() }
    }

    /// Queues a job, whose outcome will carry `id`. `selected` is the connection's database.
    pub(crate) fn start(&mut self, id: u64, job: Job, selected: u8) {
        let index = self.running.insert((id, Running::of(&job, selected)));
        let link = Arc::clone(&self.link);
        self.jobs.push(match job {
            Job::Key { db, key, commands } => Box::pin(async move {
                (index, command::run_on_key(Db::new(&link, db).in_job(id), &key, commands).await)
            }),
            Job::Group { db, commands } => Box::pin(async move {
                (index, group::run_pipelined(Db::new(&link, db).in_job(id), commands).await)
            }),
            Job::Publish { db, commands } => Box::pin(async move {
                (
                    index,
                    command::pubsub::run_pipelined(Db::new(&link, db).in_job(id), commands).await,
                )
            }),
            Job::Command { db, args } => Box::pin(async move {
                let reply = command::run(Db::new(&link, db), args).await;
                (index, Outcome::Replies(vec![reply.unwrap_or_else(Reply::from)]))
            }),
            Job::Exec { commands } => {
                let watch = link.watch().take();
                Box::pin(async move { (index, transaction::exec(&link, watch, commands).await) })
            }
        });
    }

    /// Advances the jobs, and appends those that end to `done`. The task is woken when a job can
    /// advance, when the node starts to drain, and when [`Self::refusal`] changes.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, done: &mut Vec<(u64, Outcome)>) {
        self.link.register(cx.waker());
        loop {
            let mut unavailable = None;
            while let Poll::Ready(Some((index, outcome))) = self.jobs.poll_next_unpin(cx) {
                let (id, running) = self.running.remove(index);
                let unavailable = *unavailable.get_or_insert_with(|| self.link.unavailable());
                running.finish(&self.session, &self.link.shared, &outcome, unavailable);
                if !outcome.replies().is_empty() {
                    self.link.account.on_replies(program::weight(outcome.replies()));
                }
                done.push((id, outcome));
            }
            if !self.link.submit(&mut self.session) {
                return data::flush_counts();
            }
        }
    }

    pub(crate) fn take_piece(&self) -> Option<Piece> {
        self.link.take_piece()
    }

    /// Why the connection must end, once its credentials are no longer accepted.
    pub(crate) fn refusal(&self) -> Option<&Refusal> {
        self.session.refusal()
    }

    /// Makes a blocking command fail instead of trying again.
    pub(crate) fn end(&self, error: &Error) {
        if self.link.ending.set(error.clone()).is_ok() {
            self.link.wake.notify_one();
        }
    }

    pub(crate) fn unwatch(&mut self) {
        *self.link.watch() = None;
        *lock(&self.link.watched) = None;
    }

    pub(crate) fn is_watching(&self) -> bool {
        self.link.watch().is_some() || lock(&self.link.watched).is_some()
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.running.iter().for_each(|(_, (_, running))| running.abandon(&self.session));
    }
}

/// An unpredictable number, for attempt ids and seeds. Every `RandomState` has new keys.
fn random() -> u64 {
    use std::hash::BuildHasher;
    std::hash::RandomState::new().hash_one(())
}
