//! Runs data commands against the cluster. A connection hands over [`Job`]s in an order that it has
//! chosen; nothing here orders one job after another, or touches a socket.

mod keys;
mod running;

use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use kvorum_frontend::pipeline_collector::stride::Leg;
use kvorum_frontend::{KeyDraw, Outcome, lock, random};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Error, Reply};
use kvorum_redis_leader::tier::weight;
use kvorum_redis_leader::{Database, Resolved};
use slab::Slab;

use crate::by_group::joined_pipeline::{self, Ending, Joined, Pipeline};
use crate::by_group::ranges;
use crate::db::{Db, JobResult};
use crate::fault::refusal_error;
use crate::keyless::pubsub;
use crate::shared::caching::Caching;
use crate::shared::client::{ClientState, Piece};
use crate::{by_group, by_key, route, transaction};
use keys::JobKeys;
use running::Running;

pub(crate) enum Job {
    /// Commands other than scripts that touch only `key`. They run as one program.
    Key { db: u8, key: Bytes, commands: Vec<Resolved> },
    /// Commands within one group of a database with journals.
    Group { db: u8, commands: Vec<Resolved> },
    /// Reads in one group, which form transactions of these lengths. The first ones run.
    Reads { db: u8, commands: Vec<Resolved>, lengths: Vec<usize> },
    /// `PUBLISH` and `SPUBLISH`.
    Publish { db: u8, commands: Vec<Resolved> },
    /// Any data command, or `WATCH`.
    Command { db: u8, command: Resolved },
    /// The data commands of a transaction, each with its database.
    Exec { exec: Resolved, commands: Vec<(u8, Resolved)> },
}

impl Job {
    /// Its commands, each with its database.
    pub(crate) fn commands(&self) -> Vec<(u8, &Resolved)> {
        match self {
            Self::Key { db, commands, .. }
            | Self::Group { db, commands }
            | Self::Reads { db, commands, .. }
            | Self::Publish { db, commands } => {
                commands.iter().map(|command| (*db, command)).collect()
            }
            Self::Command { db, command } => vec![(*db, command)],
            Self::Exec { commands, .. } => {
                commands.iter().map(|(db, command)| (*db, command)).collect()
            }
        }
    }
}

/// One connection's access to the data. Dropping it abandons the jobs, so that they make no
/// further request.
pub(crate) struct Jobs {
    client: Arc<ClientState>,
    /// Each yields its index in `running`.
    jobs: FuturesUnordered<BoxFuture<'static, (usize, JobResult)>>,
    /// The jobs in combined procedures, which need no future, with the same index.
    joined: Vec<(usize, Joined)>,
    running: Slab<Started>,
    draw: KeyDraw,
}

struct Started {
    id: u64,
    running: Running,
    keys: JobKeys,
    /// For a job in a group: the commands that it runs, and those that are left for the next job.
    leg: Option<Leg>,
    later: Vec<Resolved>,
}

impl Jobs {
    pub(crate) fn new(client: ClientState) -> Self {
        lock(&client.session).take_over_keys();
        Self {
            draw: KeyDraw::new(random()),
            client: Arc::new(client),
            jobs: FuturesUnordered::new(),
            joined: Vec::new(),
            running: Slab::new(),
        }
    }

    /// Queues a job, whose result will carry `id`. `selected` is the connection's database, and
    /// `delay` the time for which its commands may have waited in the socket.
    pub(crate) fn start(&mut self, id: u64, mut job: Job, selected: u8, delay: Duration) {
        let client = Arc::clone(&self.client);
        let since = client.shared.host.elapsed();
        let mut leg = None;
        let mut later = Vec::new();
        if let Job::Group { db, commands } = &mut job {
            let next = ranges::next_leg(&client, Database::new(*db), commands);
            later = commands.split_off(next.commands);
            leg = Some(next);
        }
        let running = Running::of(&job, selected, since, delay);
        let keys = JobKeys::of(&job, &self.draw, &**lock(&client.session));
        let index = self.running.insert(Started { id, running, keys, leg, later });
        self.jobs.push(match job {
            Job::Key { db, key, commands } => Box::pin(async move {
                (
                    index,
                    by_key::run_pipelined(Db::new(&client, db).in_job(id), &key, commands).await,
                )
            }),
            Job::Group { db, commands } => {
                let pipeline = Pipeline { job: id, database: Database::new(db), commands, since };
                if leg.is_some_and(|leg| leg.crosses_journals) {
                    return self.start_alone(index, pipeline);
                }
                return match joined_pipeline::join(&client, pipeline) {
                    Ok(joined) => self.joined.push((index, joined)),
                    Err(pipeline) => self.start_alone(index, pipeline),
                };
            }
            Job::Reads { db, commands, lengths } => Box::pin(async move {
                let db = Db::new(&client, db);
                (index, by_group::transaction::read_together(db, commands, &lengths).await)
            }),
            Job::Publish { db, commands } => Box::pin(async move {
                (index, pubsub::run_pipelined(Db::new(&client, db).in_job(id), commands).await)
            }),
            Job::Command { db, command } => Box::pin(async move {
                let reply = route::run(Db::new(&client, db), command).await;
                (index, JobResult::Replies(vec![reply.unwrap_or_else(Reply::from)]))
            }),
            Job::Exec { commands, .. } => {
                let watch = lock(&client.key_watch).take();
                Box::pin(async move { (index, transaction::exec(&client, watch, commands).await) })
            }
        });
    }

    fn start_alone(&mut self, index: usize, pipeline: Pipeline) {
        let client = Arc::clone(&self.client);
        let crosses_journals = self.running[index].leg.is_some_and(|leg| leg.crosses_journals);
        self.jobs.push(Box::pin(async move {
            let mut db = Db::new(&client, pipeline.database.number()).in_job(pipeline.job);
            db.crosses_journals = crosses_journals;
            db.waited = client.shared.host.elapsed().saturating_sub(pipeline.since);
            (index, route::run_in_group(db, pipeline.commands).await)
        }));
    }

    /// Advances the jobs, and appends those that end to `done`. The task is woken when a job can
    /// advance, when the node starts to drain, and when [`Self::revocation`] changes.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>, done: &mut Vec<(u64, JobResult)>) {
        self.client.link.register(cx.waker());
        let earlier = done.len();
        let mut place = 0;
        while let Some((_, joined)) = self.joined.get_mut(place) {
            let Poll::Ready(ending) = joined.poll(&self.client, cx) else {
                place += 1;
                continue;
            };
            let (index, _) = self.joined.swap_remove(place);
            match ending {
                Ending::Done(result, unavailable) => {
                    done.push(self.finish(index, result, unavailable));
                }
                Ending::Alone(pipeline) => self.start_alone(index, pipeline),
            }
        }
        loop {
            let mut unavailable = None;
            while !self.jobs.is_empty()
                && let Poll::Ready(Some((index, result))) = self.jobs.poll_next_unpin(cx)
            {
                let unavailable =
                    *unavailable.get_or_insert_with(|| self.client.link.unavailable());
                done.push(self.finish(index, result, unavailable));
            }
            if !self.client.link.submit(&mut **lock(&self.client.session)) {
                break;
            }
        }
        if done.len() > earlier {
            lock(&self.client.session).flush_counts();
        }
    }

    fn finish(
        &mut self,
        index: usize,
        result: JobResult,
        unavailable: Outcome,
    ) -> (u64, JobResult) {
        let Started { id, running, keys, leg, later } = self.running.remove(index);
        let session = lock(&self.client.session);
        running.finish(&**session, &self.client, &result, unavailable);
        keys.finish(&**session, &result);
        drop(session);
        if !result.replies().is_empty() {
            self.client.account.on_replies(weight(result.replies()));
        }
        if let Some(leg) = leg {
            self.client.stride.on_finished(leg, result.replies().len());
        }
        (id, result.followed_by(later))
    }

    /// Frees the memory that finished jobs have left unused.
    pub(crate) fn shrink(&mut self) {
        if self.running.is_empty() {
            self.running = Slab::new();
            self.joined = Vec::new();
            self.client.link.shrink();
        }
    }

    pub(crate) fn caching(&self) -> MutexGuard<'_, Caching> {
        lock(&self.client.caching)
    }

    /// A piece of the reply of the only job that is running.
    pub(crate) fn take_piece(&mut self) -> Option<Piece> {
        let piece = self.client.take_piece()?;
        if let Some((_, started)) = self.running.iter_mut().next() {
            started.keys.streamed_bytes += piece.elements.iter().map(reply_bytes).sum::<usize>();
        }
        Some(piece)
    }

    /// Why the connection must end, once its credentials are no longer accepted.
    pub(crate) fn revocation(&self) -> Option<Error> {
        lock(&self.client.session).refusal().map(refusal_error)
    }

    /// Makes a blocking command fail instead of trying again.
    pub(crate) fn end(&self, error: &Error) {
        if self.client.ending.set(error.clone()).is_ok() {
            self.client.wake.notify_one();
        }
    }

    pub(crate) fn hang_up(&self) -> Option<&Error> {
        self.client.hang_up.get()
    }

    pub(crate) fn unwatch(&mut self) {
        *lock(&self.client.key_watch) = None;
        *lock(&self.client.group_watch) = None;
    }

    pub(crate) fn is_watching(&self) -> bool {
        lock(&self.client.key_watch).is_some() || lock(&self.client.group_watch).is_some()
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        for (_, Started { running, keys, .. }) in &self.running {
            let session = lock(&self.client.session);
            running.abandon(&**session, self.client.shared.host.elapsed());
            keys.abandon(&**session);
        }
    }
}
