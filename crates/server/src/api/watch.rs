//! Watches: the committed changes of a keyspace with journals. A watch holds cursors, and reads
//! more only once its client has taken the last batch, so a slow client only falls behind.

pub(crate) mod feed;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use kvorum_frontend::{ApiRequest, Feed, Refusal, Right};
use kvorum_journal::{Cursor, Event, Range};
use kvorum_node::strong::Outcome;
use kvorum_node::{ClientOperation, ClientResponse, FailureKind, KeyspaceId, RequestError, View};
use kvorum_ring::PartitionId;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout_at};

use super::data::refresh;
use super::data::{self, Unread};
use super::{Action, Principal};
use crate::api::request::action_of;
use feed::Subscription;

/// The most watches of a shard thread, and the most partitions that they follow in sum.
const MAX_WATCHES: usize = 4096;
const MAX_SUBSCRIPTIONS: usize = 1 << 17;
/// The number of partitions that a new watch asks at a time.
const OPENING_POLLS: usize = 16;
/// Without events, a batch comes this often, so that the client's cursor does not expire.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// How long a watch pauses if its connection has too much unread.
const UNREAD_PAUSE: Duration = Duration::from_millis(50);

thread_local! {
    static WATCHES: Cell<usize> = const { Cell::new(0) };
    static SUBSCRIPTIONS: Cell<usize> = const { Cell::new(0) };
}

pub(crate) struct WatchRequest {
    pub(crate) keyspace: String,
    pub(crate) keys: Keys,
    /// Without one, the watch starts now.
    pub(crate) from: Option<WatchCursor>,
    /// Whether to follow only the partitions that `from` names.
    pub(crate) is_partial: bool,
    pub(crate) keys_only: bool,
    /// Asks for roots, and for the pages with this prefix.
    pub(crate) pages: Option<Bytes>,
}

pub(crate) enum Keys {
    One(Bytes),
    Prefix(Bytes),
}

#[derive(Clone)]
pub(crate) struct WatchCursor {
    pub(crate) storage_id: KeyspaceId,
    pub(crate) positions: BTreeMap<PartitionId, Cursor>,
}

/// Changes of one partition, up to the end of a transaction.
pub(crate) struct Batch {
    pub(crate) events: Vec<(PartitionId, Event)>,
    /// Where to resume after them.
    pub(crate) cursor: WatchCursor,
    _unread: Unread,
}

#[derive(Clone, Debug)]
pub(crate) enum WatchError {
    /// The changes after the cursor are gone.
    Expired,
    Refused(Refusal),
    Failed(RequestError),
}

impl WatchError {
    fn new(kind: FailureKind, why: impl Into<String>) -> Self {
        Self::Failed(RequestError::new(kind, why))
    }
}

type Update = Result<Batch, WatchError>;

/// Starts a watch on this shard thread. Its first batch has no events, and an error ends it.
pub(crate) async fn start(
    mut principal: Principal,
    request: WatchRequest,
    mut stopped: watch::Receiver<bool>,
) -> Result<mpsc::Receiver<Update>, WatchError> {
    let now = refresh(&mut principal);
    let get = ClientOperation::Get { key: Bytes::new(), level: None, consistency: None };
    let mut admission = ApiRequest::new(request.keyspace.clone(), Duration::ZERO, get);
    admission.acts_as = Some(("watch", Right::Read));
    let observer = principal.admit(&admission, now).map_err(WatchError::Refused)?;
    let opened = tokio::select! {
        opened = Watch::open(principal, request) => opened,
        error = until_stopped(&mut stopped) => Err(error),
    };
    if let Some(observer) = observer {
        observer.on_reply(&match &opened {
            Ok(_) => Outcome::unapplied(None).into_value(),
            Err(_) => ClientResponse::Failed(RequestError::new(FailureKind::Rejected, "")),
        });
    }
    let watch = opened?;
    let (out, updates) = mpsc::channel(1);
    // The transport does not poll an unread stream, which must end nevertheless.
    tokio::spawn(async move {
        let principal = watch.principal.clone();
        let ended = until_ended(principal, action_of(&admission), watch.cursor.storage_id);
        let error = tokio::select! {
            biased;
            () = out.closed() => return,
            error = ended => error,
            error = until_stopped(&mut stopped) => error,
            Err(error) = watch.send_batches(&out) => error,
        };
        let _ = out.send(Err(error)).await;
    });
    Ok(updates)
}

async fn until_stopped(stopped: &mut watch::Receiver<bool>) -> WatchError {
    let _ = stopped.wait_for(|stopped| *stopped).await;
    WatchError::new(FailureKind::Rejected, "this node is stopping; resume on another node")
}

async fn until_ended(principal: Principal, action: Action<'_>, id: KeyspaceId) -> WatchError {
    let mut snapshot = principal.gate().snapshot.clone();
    let retired = async { snapshot.wait_for(|now| now.view.catalog.is_retired(id)).await.is_ok() };
    tokio::select! {
        refusal = principal.until_refused(action) => WatchError::Refused(refusal),
        true = retired => WatchError::Expired,
    }
}

impl WatchRequest {
    /// The journals to follow, at least one, each with the cursor to start from.
    fn feeds(&self, view: &View) -> Result<Vec<(Feed, Option<Cursor>)>, WatchError> {
        let Some(layout) = &view.layout else {
            let why = format!("not ready: {}", view.not_ready_because());
            return Err(WatchError::new(FailureKind::Rejected, why));
        };
        let catalog = &view.catalog;
        let keyspace = data::keyspace(view, &self.keyspace).map_err(WatchError::Failed)?.id;
        let current = catalog.storage_id(keyspace).unwrap_or(keyspace);
        let storage_id = self.from.as_ref().map_or(current, |from| from.storage_id);
        if catalog.is_retired(storage_id) {
            return Err(WatchError::Expired);
        }
        if catalog.by_storage_id(storage_id).is_some_and(|owner| owner.id != keyspace) {
            let why = "the cursor is from another keyspace; watch that one, or omit the cursor";
            return Err(WatchError::new(FailureKind::Invalid, why));
        }
        let staged = catalog.conversion().map(|running| running.storage_id);
        if storage_id != current && staged == Some(storage_id) {
            let why = "this node has yet to learn of the keyspace's new placement; retry";
            return Err(WatchError::new(FailureKind::Rejected, why));
        }
        catalog
            .require_journals(keyspace)
            .map_err(|why| WatchError::new(FailureKind::Precondition, why))?;
        let placement = catalog.placement(keyspace);
        let all = layout.partitions();
        let only = match &self.keys {
            Keys::One(key) => Some(placement.partition_of(all, key)),
            Keys::Prefix(prefix) => placement.partition_of_range(all, prefix, &[], None),
        };
        let partitions = only.map_or_else(|| all.iter().collect(), |only| vec![only]);
        let with_cursor = |partition| {
            let from = self.from.as_ref().and_then(|from| from.positions.get(&partition));
            (Feed { keyspace, storage_id, partition }, from.copied())
        };
        let mut feeds: Vec<_> = partitions.into_iter().map(with_cursor).collect();
        feeds.retain(|(_, from)| from.is_some() || !self.is_partial);
        if feeds.is_empty() || self.from.is_some() && feeds.iter().any(|(_, from)| from.is_none()) {
            let why = "the cursor does not cover the watched keys; watch a prefix with the {tag} \
                       that it came from, or pass the cursor of a scan of all these keys";
            return Err(WatchError::new(FailureKind::Invalid, why));
        }
        Ok(feeds)
    }
}

struct Watch {
    principal: Principal,
    keys: Range,
    keys_only: bool,
    pages: Option<Bytes>,
    cursor: WatchCursor,
    /// Yields the subscriptions that have changes after the cursor, in turns.
    waiting: FuturesUnordered<BoxFuture<'static, Subscription>>,
    /// Its part of [`SUBSCRIPTIONS`].
    partitions: usize,
}

impl Watch {
    async fn open(principal: Principal, request: WatchRequest) -> Result<Self, WatchError> {
        let feeds = data::with_view(|view| request.feeds(view))?;
        if WATCHES.get() >= MAX_WATCHES || SUBSCRIPTIONS.get() + feeds.len() > MAX_SUBSCRIPTIONS {
            let why = "too many watches on this node; close some, or use another node";
            return Err(WatchError::new(FailureKind::Overloaded, why));
        }
        WATCHES.set(WATCHES.get() + 1);
        SUBSCRIPTIONS.set(SUBSCRIPTIONS.get() + feeds.len());
        principal.gate().watches.fetch_add(1, Ordering::Relaxed);
        let mut watch = Self {
            principal,
            keys: match request.keys {
                Keys::One(key) => Range::of_key(key),
                Keys::Prefix(prefix) => Range::of_prefix(prefix),
            },
            keys_only: request.keys_only,
            pages: request.pages,
            cursor: WatchCursor { storage_id: feeds[0].0.storage_id, positions: BTreeMap::new() },
            waiting: FuturesUnordered::new(),
            partitions: feeds.len(),
        };
        for wave in feeds.chunks(OPENING_POLLS) {
            let polls: Vec<_> =
                wave.iter().map(|(feed, from)| feed::subscribe(*feed, *from)).collect();
            for subscription in try_join_all(polls).await? {
                watch.follow(subscription);
            }
        }
        Ok(watch)
    }

    fn follow(&mut self, subscription: Subscription) {
        self.cursor.positions.insert(subscription.feed.partition, subscription.cursor);
        self.waiting.push(Box::pin(subscription.ready()));
    }

    async fn send_batches(mut self, out: &mpsc::Sender<Update>) -> Result<(), WatchError> {
        let mut heartbeat = Instant::now();
        while let Ok(permit) = out.reserve().await {
            let events = self.next_events(heartbeat).await?;
            let bytes: usize = events.iter().map(|(_, event)| feed::data_bytes(event)).sum();
            let weight = bytes + events.len() * size_of::<Event>();
            let unread = Unread::new(self.principal.address(), weight);
            loop {
                let now = refresh(&mut self.principal);
                let Some(wait) = self.principal.pace(bytes, now) else { break };
                sleep(wait).await;
            }
            permit.send(Ok(Batch { events, cursor: self.cursor.clone(), _unread: unread }));
            heartbeat = Instant::now() + HEARTBEAT;
        }
        Ok(())
    }

    /// Returns no events if there are none by `until`.
    async fn next_events(
        &mut self,
        until: Instant,
    ) -> Result<Vec<(PartitionId, Event)>, WatchError> {
        let address = self.principal.address();
        while Instant::now() < until {
            let Ok(Some(mut subscription)) = timeout_at(until, self.waiting.next()).await else {
                break;
            };
            let partition = subscription.feed.partition;
            while !Unread::has_room(address) {
                sleep(UNREAD_PAUSE).await;
            }
            let (mut events, next) = subscription.read(&self.keys, self.pages.as_ref()).await?;
            // Other watches of the connection may have used up the room during a poll.
            let has_room = Unread::has_room(address);
            if has_room {
                subscription.cursor = next;
            }
            self.follow(subscription);
            if has_room && !events.is_empty() {
                for row in events.iter_mut().filter_map(|event| event.row.as_mut()) {
                    if self.keys_only || (row.extent.is_some() && self.pages.is_none()) {
                        row.value = Bytes::new();
                        row.extent = None;
                    }
                }
                return Ok(events.into_iter().map(|event| (partition, event)).collect());
            }
        }
        Ok(Vec::new())
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        WATCHES.set(WATCHES.get() - 1);
        SUBSCRIPTIONS.set(SUBSCRIPTIONS.get() - self.partitions);
        self.principal.gate().watches.fetch_sub(1, Ordering::Relaxed);
    }
}
