//! Lets the cache misses of a tracking client share a call to the leader.
//!
//! Libraries such as valkey-go send each miss as `CLIENT CACHING YES`, `MULTI`, `PTTL`, `GET` and
//! `EXEC`, and pipeline those of many callers. Commands about the connection usually wait for all
//! earlier replies, so each miss would take its own round trip to a quorum. Here they take effect
//! as they are parsed, and only their replies wait in the pipeline, among the reads.

use bytes::Bytes;
use kvorum_redis::pipeline::Access;
use kvorum_redis::{Attribute, Reply};
use kvorum_redis_leader::{Database, Resolved};

use super::item::Deferred;
use super::lane::Lane;
use super::{Dispatcher, Item, Local, Replying, Step};
use crate::db::JobResult;
use crate::jobs::Job;
use crate::route::runs_in_group;

/// The most commands in one call, and so also in a transaction that shares it.
const MAX_COMMANDS: usize = 128;
/// A read with more arguments gains little, and needs the planning of an ordinary job.
const MAX_ARGUMENTS: usize = 256;

/// The running batch of that lane.
pub(super) struct CachedReads {
    requests: Vec<Deferred>,
    /// The number of reads and transactions in its job.
    started: usize,
}

impl Dispatcher {
    /// Runs a step ahead of the earlier commands if they cannot notice, and defers its reply.
    pub(super) fn run_ahead(&mut self, step: Step) -> Step {
        // A watch must be checked and dropped in its turn. And the requests in the pipeline all
        // want a reply, or none does.
        let may_run_ahead = self.login.is_some()
            && self.replying == Replying::On
            && !self.has_sent_watch
            && !self.has_lost_watch
            && !self.is_subscriber();
        if !may_run_ahead {
            return step;
        }
        let reply = match step {
            Step::Local(Local::Reply(reply)) => reply,
            Step::Local(Local::Command(command)) => match command.command.name() {
                "multi" | "client|caching" => self.answer(command.command, &command.args).into(),
                "exec" => return self.exec_ahead(command),
                _ => return Step::Local(Local::Command(command)),
            },
            _ => return step,
        };
        match reply {
            Reply::Status(_) | Reply::Bulk(_) => self.defer(Deferred::Reply(reply)),
            _ => Step::reply(reply),
        }
    }

    pub(super) fn defer(&self, request: Deferred) -> Step {
        Step::Data(Access::Sequence(Lane::CachedReads.into_key()), Item::Deferred(request.into()))
    }

    /// Whether a command only reads the keys that it names, on the leader of their journal.
    pub(super) fn is_shareable_read(&self, Resolved { command, args }: &Resolved) -> bool {
        let database = Database::new(self.database);
        command.is_read()
            && !command.has(Attribute::Script)
            && args.len() <= MAX_ARGUMENTS
            && command.keys(args).next().is_some()
            && command.blocking(args).is_none()
            && runs_in_group(command, args, database, self.server.shared.placement(database), false)
    }

    /// Starts the first reads of a batch, as many as one call can run.
    pub(super) fn start_cached_reads(&mut self, id: u64, items: Vec<Item>) {
        let requests: Vec<_> = items.into_iter().map(Item::into_deferred).collect();
        let shared = self.first_call(&requests);
        let db = self.database;
        let job = match &shared[..] {
            [] => None,
            [Deferred::Read(command)] => Some(Job::Command { db, command: command.clone() }),
            [Deferred::Transaction { exec, reads }] => {
                let commands = reads.iter().map(|read| (db, read.clone())).collect();
                Some(Job::Exec { exec: exec.clone(), commands })
            }
            _ => Some(Job::Reads {
                db,
                commands: shared.iter().flat_map(|request| request.reads()).cloned().collect(),
                lengths: shared.iter().map(|request| request.reads().len()).collect(),
            }),
        };
        let started = shared.len();
        self.cached_reads = Some(CachedReads { requests, started });
        self.reads_alone = false;
        match job {
            Some(job) => {
                let is_excepted = self.tracked.as_ref().is_some_and(|tracked| tracked.is_opt_in());
                self.start_job(id, job, is_excepted);
            }
            None => self.finished_without_job = Some(id),
        }
    }

    /// Returns the replies that are known after a job of the lane, and the remaining requests.
    pub(super) fn finish_cached_reads(
        &mut self,
        CachedReads { requests, mut started }: CachedReads,
        result: JobResult,
    ) -> (Vec<Reply>, Vec<Item>) {
        let is_shared = started > 1;
        let mut failure = None;
        let mut results = Vec::new().into_iter();
        match result {
            JobResult::Replies(replies) | JobResult::Suspended(replies, _) => {
                results = replies.into_iter();
            }
            JobResult::Aborted(reply) => failure = Some(reply),
        }
        // Without progress, the same call would be repeated for ever.
        self.reads_alone = is_shared && failure.is_none() && results.len() == 0;
        let mut replies = Vec::with_capacity(requests.len());
        let mut requests = requests.into_iter().peekable();
        loop {
            let has_result = |count| started > 0 && (failure.is_some() || results.len() >= count);
            let is_known =
                requests.next_if(|next| next.reads().is_empty() || has_result(next.reads().len()));
            let Some(request) = is_known else { break };
            if !request.reads().is_empty() {
                started -= 1;
            }
            replies.push(match (request, &failure) {
                (Deferred::Reply(reply), _) => reply,
                (_, Some(failure)) => failure.clone(),
                (Deferred::Read(_), None) => results.next().expect("its result is there"),
                (Deferred::Transaction { reads, .. }, None) => {
                    Reply::Array(results.by_ref().take(reads.len()).collect())
                }
            });
        }
        (replies, requests.map(Box::new).map(Item::Deferred).collect())
    }

    /// Defers a transaction that only reads what the client may cache. Any other waits for its
    /// turn.
    fn exec_ahead(&mut self, exec: Resolved) -> Step {
        let is_shareable = self.tracked.as_ref().is_some_and(|tracked| tracked.may_cache_next())
            && self.queued_commands().is_some_and(|count| (1..=MAX_COMMANDS).contains(&count))
            && (self.queueing.as_ref())
                .and_then(|transaction| transaction.only_data())
                .is_some_and(|mut commands| commands.all(|read| self.is_shareable_read(read)));
        let Some(transaction) = self.queueing.take_if(|_| is_shareable) else {
            return Step::Local(Local::Command(exec));
        };
        self.drop_exception();
        self.defer(Deferred::Transaction { exec, reads: transaction.into_data() })
    }

    /// The first reads and transactions whose keys are all in one journal and group. The first one
    /// is always included.
    fn first_call<'a>(&self, requests: &'a [Deferred]) -> Vec<&'a Deferred> {
        let database = Database::new(self.database);
        let placement = self.server.shared.placement(database);
        let ranges = self.server.shared.ranges(database);
        let group_of = |key: &Bytes| {
            (ranges.as_ref().map(|ranges| ranges.owner(key)), placement.token_of(key))
        };
        let mut call = Vec::new();
        let mut commands = 0;
        let mut group = None;
        for request in requests.iter().filter(|request| !request.reads().is_empty()) {
            commands += request.reads().len();
            let mut keys = request.reads().iter().flat_map(|read| read.command.keys(&read.args));
            let is_in_group = keys.all(|key| *group.get_or_insert(group_of(key)) == group_of(key));
            let may_share = is_in_group && commands <= MAX_COMMANDS && !self.reads_alone;
            if may_share || call.is_empty() {
                call.push(request);
            }
            if !may_share {
                break;
            }
        }
        call
    }
}
