//! What the jobs of one connection share. They run in one task, so no lock is ever contended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use kvorum_frontend::memory::{Account, Reservation};
use kvorum_frontend::pipeline_collector::Combiner;
use kvorum_frontend::pipeline_collector::stride::Stride;
use kvorum_frontend::remote::Remote;
use kvorum_frontend::{Feed, Link, Principal, Session, lock};
use kvorum_redis::{Error, Reply};
use kvorum_redis_leader::Database;
use kvorum_redis_leader::call::{Sender, Stamp};
use kvorum_ring::PartitionId;
use tokio::sync::{Notify, oneshot};

use super::caching::Caching;
use super::caller::RedisCaller;
use super::hot_keys::HotKeys;
use crate::discovery::Discovery;
use crate::shared::Shared;
use crate::usage::RedisCounters;

pub(crate) struct ClientState {
    pub(crate) shared: Arc<Shared>,
    remote: Remote,
    pub(crate) principal: Arc<dyn Principal>,
    pub(crate) account: Account,
    pub(crate) link: Arc<Link>,
    pub(crate) session: Mutex<Box<dyn Session>>,
    /// Set on the Cluster port, whose clients add up the replies of all nodes.
    pub(crate) cluster: Option<Arc<Discovery>>,
    /// Held by a program that may need a worker, and all the memory of a command.
    pub(crate) slow_program: tokio::sync::Mutex<()>,
    pub(crate) group_watch: Mutex<Option<GroupWatch>>,
    pub(crate) key_watch: Mutex<Option<KeyWatch>>,
    pub(crate) caching: Mutex<Caching>,
    /// The journals that may not have delivered this connection's messages yet.
    pub(crate) unannounced: Mutex<BTreeSet<Feed>>,
    pub(crate) stride: Stride,
    /// Wakes a blocked command.
    pub(crate) wake: Arc<Notify>,
    /// The reply to a blocked command, once the connection is ending.
    pub(crate) ending: OnceLock<Error>,
    /// The error in whose place the connection is closed.
    pub(crate) hang_up: OnceLock<Error>,
    /// Its job waits until the sender is dropped.
    piece: Mutex<Option<(Piece, oneshot::Sender<()>)>>,
    shard: usize,
}

/// A part of an array that is sent while its job runs. The job's reply is the last element.
pub(crate) struct Piece {
    /// In the first piece, the length of the array.
    pub(crate) header: Option<usize>,
    pub(crate) elements: Vec<Reply>,
}

/// The watched keys in a database with journals.
pub(crate) struct GroupWatch {
    pub(crate) database: Database,
    pub(crate) stamps: BTreeMap<Bytes, Stamp>,
    /// Why the transaction must fail: its client may not have waited for the reply to a `WATCH`.
    /// Repeating that with the same keys helps.
    pub(crate) failure: Option<(Error, Vec<Bytes>)>,
    pub(crate) memory: Reservation,
}

/// The watched key in a database without journals.
pub(crate) struct KeyWatch {
    pub(crate) database: Database,
    pub(crate) key: Bytes,
    pub(crate) version: u64,
    /// Why the transaction must fail, if the client may believe that more is watched.
    pub(crate) flaw: Option<Flaw>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Flaw {
    Failed,
    SecondKey,
}

impl ClientState {
    pub(crate) fn open(
        shared: Arc<Shared>,
        shard: usize,
        remote: Remote,
        principal: Arc<dyn Principal>,
        account: Account,
        cluster: Option<Arc<Discovery>>,
    ) -> Self {
        let (link, session) = Link::open(&*principal, account.clone());
        Self {
            shared,
            remote,
            principal,
            account,
            link,
            session: Mutex::new(session),
            cluster,
            slow_program: tokio::sync::Mutex::default(),
            group_watch: Mutex::default(),
            key_watch: Mutex::default(),
            caching: Mutex::default(),
            unannounced: Mutex::default(),
            stride: Stride::default(),
            wake: Arc::default(),
            ending: OnceLock::new(),
            hang_up: OnceLock::new(),
            piece: Mutex::default(),
            shard,
        }
    }

    pub(crate) fn sender(&self) -> Box<Sender> {
        let labels = self.remote.labels();
        Box::new(Sender {
            node: self.shared.host.facts().name.clone(),
            address: self.remote.address().map_or_default(|address| address.to_string()),
            user: labels.user.as_deref().unwrap_or_default().to_owned(),
            name: labels.name.clone(),
        })
    }

    /// Whether messages of its commands may still be on their way from another partition.
    pub(crate) fn has_unannounced_outside(&self, partition: PartitionId) -> bool {
        lock(&self.unannounced).iter().any(|feed| feed.partition != partition)
    }

    /// Notes a write with messages. After a move, another journal than `feed` may have run it.
    pub(crate) fn note_messages(&self, feed: Feed, journal: Option<u32>) {
        let partition = journal.map_or(feed.partition, |journal| PartitionId(journal as u16));
        lock(&self.unannounced).insert(Feed { partition, ..feed });
    }

    pub(crate) fn counters(&self) -> &RedisCounters {
        self.shared.usage.of_shard(self.shard)
    }

    pub(crate) fn combiner(&self) -> &Arc<Combiner<RedisCaller>> {
        &self.shared.combiners[self.shard]
    }

    pub(crate) fn hot_keys(&self) -> &Mutex<HotKeys> {
        &self.shared.hot_keys[self.shard]
    }

    /// Waits until the connection has taken a part of a reply.
    pub(crate) async fn send_piece(&self, piece: Piece) {
        let (sender, taken) = oneshot::channel();
        *lock(&self.piece) = Some((piece, sender));
        let _ = taken.await;
    }

    pub(crate) fn take_piece(&self) -> Option<Piece> {
        lock(&self.piece).take().map(|(piece, _)| piece)
    }
}
