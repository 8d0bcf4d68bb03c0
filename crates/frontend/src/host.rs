//! A node as a protocol sees it. The requests of a [`Principal`] pass the node's authorisation,
//! rate limits and audit log. A protocol is trusted to make all requests of its clients that way.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use kvorum_cluster::{Address, CacheSettings, Now, View};
use kvorum_engine::Durability;
use kvorum_journal::{Changes, Cursor};
use kvorum_node::{ClientOperation, ClientRequest, ClientResponse, RequestError};
use kvorum_record::{ActorId, KeyspaceId, NodeId};
use kvorum_ring::{PartitionId, Placement};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::memory::Allowance;
use crate::remote::Remote;
use crate::watch::{Chunks, WatchError, WatchRequest};
use crate::{
    ApiRequest, Bearer, Failure, Operation, Outcome, Refusal, Reply, ReplySink, RequestKind, Right,
    SlowCommand, SlowCommands, Target,
};

/// The node. Its methods before [`visit_view`](Self::visit_view) work on any thread. The
/// others, and those of a [`Principal`], need the shard thread that runs a connection.
pub trait Host: Send + Sync {
    fn facts(&self) -> &NodeFacts;

    fn now(&self) -> Now;

    /// Only [`Now::elapsed`], which is cheaper.
    fn elapsed(&self) -> Duration;

    /// Becomes true when the node begins to stop.
    fn stopped(&self) -> watch::Receiver<bool>;

    /// The present standing, and then the latest one after each change.
    fn standings(&self) -> BoxStream<'static, Standing>;

    /// Gossips a text about this node, which others read with [`View::label`].
    fn announce_label(&self, name: &'static str, text: String) -> BoxFuture<'_, ()>;

    /// The placement that [`Principal::create`] gives a numbered database.
    fn new_database_placement(&self) -> Placement;

    /// A catalog version with every created keyspace to which a write has completed. A keyspace
    /// that a view of that version lacks may be read as empty.
    fn current_catalog(&self, deadline: Instant) -> BoxFuture<'_, Result<u64, Failure>>;

    fn resources(&self) -> Resources;

    /// An estimate of the space that a keyspace takes in this node's store, some seconds old.
    /// `None` if the keyspace is new or missing, or if the engine cannot tell.
    fn stored_bytes(&self, _keyspace: &str) -> Option<u64> {
        None
    }

    /// The number of connections that the protocol's ports have rejected.
    fn rejected_connections(&self) -> u64;

    /// The latest slow commands of all members that answer, the newest first. The members first
    /// forget those of the keyspaces in `forget`. It checks no rights.
    fn slow_commands(&self, forget: Vec<String>) -> BoxFuture<'static, Vec<SlowCommand>>;

    /// Logs a connection in. If the client names its `user`, the token must be that user's.
    fn authenticate(
        &self,
        remote: &Remote,
        token: Bearer<'_>,
        user: Option<&[u8]>,
    ) -> Result<Arc<dyn Principal>, Refusal>;

    /// Whether a connection could log in without a token. Nothing is recorded.
    fn accepts_without_token(&self, remote: &Remote) -> bool;

    /// Whether the cluster refuses unencrypted clients.
    fn requires_tls(&self) -> bool;

    /// Lends out the newest view of this thread's shard. `visit` must not use the shard.
    fn visit_view(&self, visit: &mut dyn FnMut(&View));

    /// Whether this thread's shard rejects new requests, because the node is stopping.
    fn is_draining(&self) -> bool;

    /// Runs a request of the node's own, which is not authorised, charged or counted.
    fn call_internal(
        &self,
        keyspace: KeyspaceId,
        timeout: Duration,
        operation: ClientOperation,
    ) -> BoxFuture<'static, ClientResponse>;

    /// Runs one request for several clients, which have all been [admitted](Session::admit_part).
    fn call_combined(&self, request: ClientRequest) -> BoxFuture<'static, ClientResponse>;

    /// Waits some seconds for the changes of a journal, without their values. Returns `None` if
    /// they cannot be read, or the cursor has expired. It checks no rights.
    fn poll_keys(&self, feed: Feed, from: Option<Cursor>) -> BoxFuture<'static, Option<Changes>>;

    /// Counts a command that gets its reply without being run.
    fn count_unstarted(&self, operation: Operation, keyspace: &str, outcome: Outcome);
}

impl dyn Host + '_ {
    /// [`Host::visit_view`] with a result.
    pub fn with_view<T>(&self, mut read: impl FnMut(&View) -> T) -> T {
        let mut result = None;
        self.visit_view(&mut |view| result = Some(read(view)));
        result.expect("a host visits its view")
    }
}

/// A client that has logged in. Each method applies its present rights.
pub trait Principal: Send + Sync {
    /// `None` if its credentials match no user.
    fn user_name(&self) -> Option<Arc<str>>;

    fn is_anonymous(&self) -> bool;

    /// Runs one request, and counts it in the request metrics.
    fn call(
        &self,
        kind: RequestKind,
        request: ApiRequest,
    ) -> BoxFuture<'static, Result<ClientResponse, Failure>> {
        let exchange = self.exchange(kind, request, std::time::Instant::now());
        Box::pin(async move {
            let reply = exchange.await?;
            match reply.response {
                ClientResponse::Failed(error) => Err(Failure::of_reply(error, reply.refusal)),
                response => Ok(response),
            }
        })
    }

    /// Like [`call`](Self::call), with the whole reply, and a timeout that counts from `arrived`.
    /// It fails only if the node stops.
    fn exchange(
        &self,
        kind: RequestKind,
        request: ApiRequest,
        arrived: std::time::Instant,
    ) -> BoxFuture<'static, Result<Reply, RequestError>>;

    fn watch(&self, request: WatchRequest) -> BoxFuture<'static, Result<Chunks, WatchError>>;

    /// The limit of a key with its value. For a keyspace that the client may not see, it is the
    /// cluster's.
    fn max_pair_bytes(&self, keyspace: &str) -> usize;

    /// Opens a stream of requests, which needs no task or channel for each.
    fn open(&self, sink: Box<dyn ReplySink>) -> Box<dyn Session>;

    /// Checks [`Right::Read`] or [`Right::Write`] before a command of several requests starts, so
    /// that it is refused as a whole.
    fn authorize(&self, target: Target, right: Right) -> Result<(), Refusal>;

    /// Authorises, charges and audits a request that is answered without the shards: a read of a
    /// keyspace that does not exist, or with [`Right::Write`], a script that touches no key.
    fn admit(&self, target: Target, right: Right) -> Result<(), Refusal>;

    /// Fails if the credentials are no longer accepted.
    fn rights(&self) -> Result<Arc<dyn Rights>, Refusal>;

    /// Creates a strong keyspace unless it exists, and waits until it may be written. This and the
    /// next three need only [`Right::Write`].
    fn create(
        &self,
        target: Target,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<KeyspaceId, Failure>>;

    /// The same for a cache: a keyspace with placement `single` and these settings.
    fn create_cache(
        &self,
        target: Target,
        settings: CacheSettings,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<KeyspaceId, Failure>>;

    /// Removes all keys of keyspaces that exist.
    fn truncate(
        &self,
        targets: Vec<Target>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>>;

    /// Authorises and audits a truncation that the protocol carries out itself, key by key. It
    /// fails if the keyspace is protected.
    fn admit_flush(&self, target: Target) -> BoxFuture<'_, Result<(), Failure>>;

    /// Sets the notification bits of a keyspace that exists, and waits for the live members. They
    /// also apply to those of `others` that the client may write, which need not exist yet.
    fn set_notifications(
        &self,
        target: Target,
        others: Vec<Target>,
        bits: u32,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>>;

    /// The same for cache settings, which need the right to alter a keyspace. Fails without effect
    /// if one of `others` that the client may write or alter would keep a different setting.
    fn set_cache(
        &self,
        target: Target,
        others: Vec<Target>,
        settings: CacheSettings,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>>;
}

/// What a client may learn about the node, and do to its other connections, as of one moment.
pub trait Rights: Send + Sync {
    /// The present rights, if the users may have changed.
    fn refreshed(&self) -> Option<Arc<dyn Rights>>;

    fn may_read(&self, keyspace: &str) -> bool;

    fn may_write(&self, keyspace: &str) -> bool;

    /// Whether the client may see figures that describe the activity of others.
    fn may_monitor(&self) -> bool;

    /// Whether the client may see and close a connection of `user`, which is `None` before a login.
    fn controls(&self, user: Option<&str>) -> bool;

    /// Closes a connection of `user` if the client may, and returns whether it did. Closing that of
    /// another user is audited.
    fn close(&self, user: Option<&str>, close: &dyn Fn()) -> bool;
}

/// A stream of requests from one client. Dropping it discards the outstanding replies.
pub trait Session: Send {
    /// Takes a batch of requests. Each gets exactly one reply, perhaps before this returns.
    fn submit(&mut self, batch: &mut Vec<Submission>);

    /// Whether the client may have this part in a [combined request](Host::call_combined). If it
    /// lacks the right, or has a rate limit, or is audited, it needs a request of its own.
    fn admit_part(&mut self, part: Part<'_>) -> bool;

    /// Releases replies of this total [`weight`](crate::Reply::weight).
    fn mark_sent(&self, weight: usize);

    /// Why the session must end, once the client's credentials are no longer accepted. The sink is
    /// woken when that happens.
    fn refusal(&self) -> Option<&Refusal>;

    /// Notes commands that have run since `since`. A session does not count its requests, because
    /// one command may take several.
    fn count(
        &self,
        keyspace: &str,
        since: Duration,
        commands: &mut dyn Iterator<Item = (Operation, Outcome)>,
    );

    /// Publishes what [`count`](Self::count) has noted.
    fn flush_counts(&self);

    /// Notes that the commands of the next [`count`](Self::count) may have waited this long in
    /// their socket, because the thread did not run.
    fn count_delay(&self, _delay: Duration) {}

    /// Declares that the protocol calls [`sample_key`](Self::sample_key) and
    /// [`audit_write`](Self::audit_write) itself. Otherwise the node takes the keys from the
    /// requests, and sees only the first of a procedure.
    fn take_over_keys(&mut self) {}

    /// Counts an access towards the hot keys.
    fn sample_key(&self, _sample: crate::KeySample<'_>) {}

    /// Whether writes to a keyspace that start now need [`audit_write`](Self::audit_write).
    fn audits_writes(&self, _keyspace: &str) -> bool {
        false
    }

    /// Records a write that has ended, or whose client has gone.
    fn audit_write(&self, _write: crate::KeyWrite<'_>) {}
}

/// One client's share of a combined request.
#[derive(Clone, Copy)]
pub struct Part<'a> {
    pub target: Target,
    pub keyspace: KeyspaceId,
    /// [`Right::Read`] or [`Right::Write`].
    pub right: Right,
    /// Its first key and its size, for the statistics of partitions and hot keys.
    pub key: &'a Bytes,
    pub bytes: usize,
}

pub struct Submission {
    /// The reply carries it.
    pub id: u64,
    pub kind: RequestKind,
    /// The size of what it writes.
    pub bytes: usize,
    pub request: ApiRequest,
}

/// What does not change while a node runs.
#[derive(Clone)]
pub struct NodeFacts {
    pub name: String,
    pub id: NodeId,
    /// Identifies this run of the node.
    pub process: ActorId,
    /// The version of Kvorum.
    pub release: &'static str,
    pub shards: usize,
    /// The part of `--memory` that the connections of all protocols share.
    pub allowance: Arc<Allowance>,
    pub slow_commands: Arc<SlowCommands>,
    /// `None` if the engine keeps nothing on disk.
    pub durability: Option<Durability>,
}

/// What the node's process uses. A figure that the system does not report is 0.
#[derive(Clone, Copy, Debug, Default)]
pub struct Resources {
    pub resident_bytes: u64,
    pub peak_resident_bytes: u64,
    /// The memory of the machine, or of the container.
    pub system_bytes: u64,
    pub user_time: Duration,
    pub system_time: Duration,
}

/// The node's place in its cluster.
#[derive(Clone)]
pub struct Standing {
    pub view: Arc<View>,
    /// Whether it serves data.
    pub is_ready: bool,
    /// The peers whose control connection is down, which shows a crash before gossip does.
    pub disconnected: BTreeSet<Address>,
}

/// Names a journal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Feed {
    pub keyspace: KeyspaceId,
    pub storage_id: KeyspaceId,
    pub partition: PartitionId,
}

impl Feed {
    /// The journals of a keyspace. It has none if it is missing, or has placement `key`.
    pub fn all_of(view: &View, name: &str) -> Vec<Self> {
        let catalog = &view.catalog;
        if let Some(keyspace) = catalog.by_name(name).map(|keyspace| keyspace.id)
            && let Some(storage_id) =
                catalog.storage_id(keyspace).filter(|id| catalog.has_journals(*id))
            && let Some(layout) = &view.layout
        {
            let feed = |partition| Self { keyspace, storage_id, partition };
            if let Some(ranges) = catalog.ranges(keyspace) {
                let journals = ranges.journals().into_iter();
                return journals.map(|journal| feed(PartitionId(journal as u16))).collect();
            }
            return match catalog.placement(keyspace) {
                Placement::Single(partition) => vec![feed(partition)],
                _ => layout.partitions_of(catalog.pool(keyspace)).map(feed).collect(),
            };
        }
        Vec::new()
    }
}
