//! Live statistics: this node's history and events, and the gathering of all members' reports. It
//! all runs on a thread of its own, so that it delays neither gossip nor requests.

mod clients;
mod events;
mod gather;
pub(crate) mod held_up;
pub(crate) mod labels;
mod latency;
mod local;
pub(crate) mod long_locks;
pub(crate) mod planned_stop;
mod reading;
mod sampler;
mod shared;

use std::sync::Arc;

use kvorum_monitor::{Diagnostics, HotKeys, Stats};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::report::{Content, Gathered, NodeReport, Topic};
use gather::Gatherer;
use local::Local;
pub(crate) use local::Sources;

/// The number of queries of each kind that run at a time, and the number that are queued.
const MAX_QUERIES: usize = 256;

/// Sends queries to the monitor thread. Each method returns `None` if the node is stopping.
#[derive(Clone)]
pub(crate) struct Monitor {
    cluster: mpsc::Sender<Query>,
    /// A queue of its own, because queries about the cluster wait for other nodes' reports.
    own: mpsc::Sender<OwnQuery>,
}

/// The receiving end of a [`Monitor`].
pub(crate) struct Queries {
    cluster: mpsc::Receiver<Query>,
    own: mpsc::Receiver<OwnQuery>,
}

enum Query {
    Reports(Topic, oneshot::Sender<Option<Arc<Gathered<Vec<Content>>>>>),
    Stats(u32, oneshot::Sender<Option<Arc<Stats>>>),
    HotKeys(oneshot::Sender<Option<Arc<HotKeys>>>),
    Diagnostics(Option<String>, oneshot::Sender<Option<Arc<Diagnostics>>>),
}

type OwnQuery = (Topic, oneshot::Sender<Option<NodeReport>>);

impl Monitor {
    pub(crate) fn new() -> (Self, Queries) {
        let (cluster, own) = (mpsc::channel(MAX_QUERIES), mpsc::channel(MAX_QUERIES));
        (Self { cluster: cluster.0, own: own.0 }, Queries { cluster: cluster.1, own: own.1 })
    }

    /// `step` comes from [`crate::report::step_for`].
    pub(crate) async fn stats(&self, step: u32) -> Option<Arc<Stats>> {
        ask(&self.cluster, |reply| Query::Stats(step, reply)).await?
    }

    /// Includes the names of all keys.
    pub(crate) async fn hot_keys(&self) -> Option<Arc<HotKeys>> {
        ask(&self.cluster, Query::HotKeys).await?
    }

    pub(crate) async fn diagnostics(&self, only: Option<String>) -> Option<Arc<Diagnostics>> {
        ask(&self.cluster, |reply| Query::Diagnostics(only, reply)).await?
    }

    /// The members' reports on a topic, with all names in them.
    pub(crate) async fn gather<T>(
        &self,
        topic: Topic,
        take: fn(Content) -> Option<T>,
    ) -> Option<Gathered<Vec<T>>> {
        let gathered = ask(&self.cluster, |reply| Query::Reports(topic, reply)).await??;
        Some(
            Arc::unwrap_or_clone(gathered)
                .map(|reports| reports.into_iter().filter_map(take).collect()),
        )
    }

    pub(crate) async fn own_report(&self, topic: Topic) -> Option<NodeReport> {
        ask(&self.own, |reply| (topic, reply)).await?
    }
}

impl Queries {
    /// Samples this node and answers queries, until it is dropped.
    pub(crate) async fn serve(self, sources: Sources) {
        let local = Arc::new(Local::new(sources));
        let gatherer = Arc::new(Gatherer::new(Arc::clone(&local)));
        let cluster = answer_each(self.cluster, |query| {
            let gatherer = Arc::clone(&gatherer);
            async move {
                match query {
                    Query::Reports(topic, reply) => {
                        drop(reply.send(gatherer.reports(topic).await));
                    }
                    Query::Stats(step, reply) => drop(reply.send(gatherer.stats(step).await)),
                    Query::HotKeys(reply) => drop(reply.send(gatherer.hot_keys().await)),
                    Query::Diagnostics(only, reply) => {
                        drop(reply.send(gatherer.diagnostics(only).await));
                    }
                }
            }
        });
        let own = answer_each(self.own, |(topic, reply): OwnQuery| {
            let local = Arc::clone(&local);
            async move { drop(reply.send(local.report(topic).await)) }
        });
        tokio::join!(cluster, own, local.run(), gatherer.close_idle_connections());
    }
}

async fn answer_each<Q, F>(mut queries: mpsc::Receiver<Q>, answer: impl Fn(Q) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            Some(query) = queries.recv(), if running.len() < MAX_QUERIES => {
                running.spawn(answer(query));
            }
            Some(_) = running.join_next() => {}
            else => return,
        }
    }
}

/// Sends a query to another thread and waits for its response.
async fn ask<Q, T>(to: &mpsc::Sender<Q>, query: impl FnOnce(oneshot::Sender<T>) -> Q) -> Option<T> {
    let (reply, response) = oneshot::channel();
    to.send(query(reply)).await.ok()?;
    response.await.ok()
}
