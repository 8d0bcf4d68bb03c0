//! Watches: the committed changes of a keyspace with journals. A watch holds cursors, and reads
//! more only once its client has taken the last batch, so a slow client only falls behind.
//!
//! A large batch needs a [loan](loans). If its client stalls while others wait for one, the watch
//! drops the batch, and reads it again when the client goes on.

pub(crate) mod feed;
mod loans;
mod moves;
pub(crate) mod positions;
pub(crate) mod removal;
mod sleepers;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use futures_util::stream::{FuturesUnordered, StreamExt};
use kvorum_cluster::{SAFE_DEFAULTS_PROTOCOL, View};
use kvorum_frontend::memory::ConnectionCharge;
use kvorum_frontend::watch::{
    Batch, Chunks, Encoder, Keys, Parts, WatchCursor, WatchError, WatchRequest,
};
use kvorum_frontend::{ApiRequest, Feed, Right};
use kvorum_journal::{Changes, Cursor, Event, Range};
use kvorum_node::strong::Outcome;
use kvorum_node::{ClientOperation, ClientResponse, FailureKind, RequestError};
use kvorum_record::KeyspaceId;
use kvorum_redis::Kind;
use kvorum_redis::paged::StringRoot;
use kvorum_ring::{PartitionId, Placement};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::data::{self, refresh};
use super::{Action, Principal};
use crate::api::request::action_of;
use feed::Subscription;
use loans::Loan;
use moves::Course;

/// The most watches of a shard thread, and the most partitions that they follow in sum.
const MAX_WATCHES: usize = 4096;
const MAX_SUBSCRIPTIONS: usize = 1 << 17;
/// The memory of an idle watch with its stream, and of each partition that it follows.
const WATCH_BYTES: usize = 16 << 10;
const SUBSCRIPTION_BYTES: usize = 512;
/// A thread may always have this many, so that other connections cannot lock its watches out.
const GUARANTEED_WATCHES: usize = 16;
/// The number of partitions that a new watch asks at a time.
const OPENING_POLLS: usize = 16;
/// Without events, a batch comes this often, so that the client's cursor does not expire.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// How long a client may first take for a chunk, while other watches wait for memory.
const PATIENCE: Duration = Duration::from_millis(250);
/// For how long a new watch waits for this node to learn of a move.
const MAP_LAG: Duration = Duration::from_secs(3);
/// A stream is handed to its transport in parts of this size.
pub(crate) const CHUNK_BYTES: usize = 16 << 10;

thread_local! {
    static WATCHES: Cell<usize> = const { Cell::new(0) };
    static SUBSCRIPTIONS: Cell<usize> = const { Cell::new(0) };
}

type Update = Result<Bytes, WatchError>;
/// The journals to follow, each with the cursor to start from.
type Starts = Vec<(Feed, Option<Cursor>)>;

/// Starts a watch on this shard thread. Its first batch has no events, and an error ends it.
pub(crate) async fn start(
    mut principal: Principal,
    request: WatchRequest,
    mut stopped: watch::Receiver<bool>,
) -> Result<Chunks, WatchError> {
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

/// The journals that have the watched keys, as far as this node knows; at least one.
fn owners_of(request: &WatchRequest, view: &View) -> Result<Vec<Feed>, WatchError> {
    let Some(layout) = &view.layout else {
        let why = format!("not ready: {}", view.not_ready_because());
        return Err(WatchError::new(FailureKind::Rejected, why));
    };
    let catalog = &view.catalog;
    let keyspace = data::keyspace(view, &request.keyspace).map_err(WatchError::Failed)?.id;
    let current = catalog.storage_id(keyspace).unwrap_or(keyspace);
    let storage_id = request.from.as_ref().map_or(current, |from| from.storage_id);
    let ends_elsewhere = request.until.as_ref().is_some_and(|end| end.storage_id != storage_id);
    if catalog.is_retired(storage_id) || ends_elsewhere {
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
    let all = layout.hash_space();
    let mut positions = request.from.iter().flat_map(|from| from.positions.keys());
    if positions.any(|partition| !layout.has_partition(*partition)) {
        let why = "the cursor is not from this cluster; watch without it";
        return Err(WatchError::new(FailureKind::Invalid, why));
    }
    let only = match &request.keys {
        Keys::One(key) => Some(placement.partition_of(all, key)),
        Keys::Prefix(prefix) => placement.partition_of_range(all, prefix, &[], None),
    };
    let partitions: Vec<_> = match (catalog.ranges(keyspace), only) {
        (Some(ranges), _) => {
            let journals = ranges.journals_of(&range_of(&request.keys));
            journals.into_iter().map(|journal| PartitionId(journal as u16)).collect()
        }
        (None, Some(only)) => vec![catalog.in_pool(keyspace, only)],
        (None, None) => layout.partitions_of(catalog.pool(keyspace)).collect(),
    };
    Ok(partitions.into_iter().map(|partition| Feed { keyspace, storage_id, partition }).collect())
}

/// The cursor to start from in each of the `owners`, for a watch that needs no other journals.
fn starts_in(request: &WatchRequest, owners: &[Feed]) -> Result<Starts, WatchError> {
    let start = |feed: &Feed| {
        let from = request.from.as_ref().and_then(|from| from.positions.get(&feed.partition));
        (*feed, from.copied())
    };
    let mut feeds: Vec<_> = owners.iter().map(start).collect();
    feeds.retain(|(_, from)| from.is_some() || !request.is_partial);
    if feeds.is_empty() || request.from.is_some() && feeds.iter().any(|(_, from)| from.is_none()) {
        return Err(uncovered(owners[0].keyspace));
    }
    Ok(feeds)
}

/// The error for a cursor that lacks the journals of some of the keys.
fn uncovered(keyspace: KeyspaceId) -> WatchError {
    let why = match data::with_view(|view| view.catalog.ranges(keyspace).cloned()) {
        // The cursor may have covered the keys before they moved.
        Some(ranges) if ranges.versions().any(|version| version > 0) => return WatchError::Expired,
        Some(_) => {
            "the cursor does not cover the watched keys; watch only the ranges that it came from, \
             or pass the cursor of a scan of all these keys"
        }
        None => {
            "the cursor does not cover the watched keys; watch a prefix with the {tag} that it \
             came from, or pass the cursor of a scan of all these keys"
        }
    };
    WatchError::new(FailureKind::Invalid, why)
}

/// Whether a watch goes on when its keys move. Otherwise it expires then.
fn survives_moves(request: &WatchRequest) -> bool {
    data::with_view(View::protocol) >= SAFE_DEFAULTS_PROTOCOL
        && !request.is_partial
        && (request.pages.is_none() || request.by_lineage)
}

fn range_of(keys: &Keys) -> Range {
    match keys {
        Keys::One(key) => Range::of_key(key.clone()),
        Keys::Prefix(prefix) => Range::of_prefix(prefix.clone()),
    }
}

struct Watch {
    principal: Principal,
    /// The keys and pages, as a journal is asked for them.
    wanted: kvorum_journal::Watch,
    keys: Keys,
    keys_only: bool,
    /// Set if the watch follows its keys when they move.
    course: Option<Course>,
    encode: Encoder,
    cursor: WatchCursor,
    /// The positions at which partitions end.
    until: BTreeMap<PartitionId, Cursor>,
    /// Yields the subscriptions that have changes after the cursor, in turns.
    waiting: FuturesUnordered<BoxFuture<'static, Subscription>>,
    /// Its part of [`SUBSCRIPTIONS`].
    partitions: usize,
    _memory: ConnectionCharge,
}

impl Watch {
    async fn open(principal: Principal, request: WatchRequest) -> Result<Self, WatchError> {
        let give_up = Instant::now() + MAP_LAG;
        loop {
            match Self::try_open(principal.clone(), request.clone()).await {
                // It has no cursor that could expire, so this node has yet to learn of a move.
                Err(WatchError::Expired)
                    if request.from.is_none()
                        && request.until.is_none()
                        && Instant::now() < give_up =>
                {
                    sleep(MAP_LAG / 100).await;
                }
                opened => return opened,
            }
        }
    }

    async fn try_open(principal: Principal, mut request: WatchRequest) -> Result<Self, WatchError> {
        let mut owners = data::with_view(|view| owners_of(&request, view))?;
        let first = owners[0];
        let placement = data::with_view(|view| view.catalog.placement(first.keyspace));
        let has_ranges = matches!(placement, Placement::Range(_));
        if request.from_cut && request.from.is_none() && has_ranges {
            request.from = Some(positions::cut(first).await?);
            owners = data::with_view(|view| owners_of(&request, view))?;
        }
        let keys = range_of(&request.keys);
        let survives_moves = survives_moves(&request) && placement.first_partition().is_some();
        let mut course = None;
        let feeds: Starts = if has_ranges && survives_moves {
            let course = course.insert(Course::new(keys.clone(), &owners, request.from.as_ref()));
            if !course.plan().await? {
                return Err(uncovered(first.keyspace));
            }
            course.feeds().into_iter().map(|(feed, at)| (feed, Some(at))).collect()
        } else {
            starts_in(&request, &owners)?
        };
        if WATCHES.get() >= MAX_WATCHES || SUBSCRIPTIONS.get() + feeds.len() > MAX_SUBSCRIPTIONS {
            let why = "too many watches on this node; close some, or use another node";
            return Err(WatchError::new(FailureKind::Overloaded, why));
        }
        let bytes = WATCH_BYTES + feeds.len() * SUBSCRIPTION_BYTES;
        let memory = ConnectionCharge::new(&data::allowance(), bytes);
        if WATCHES.get() >= GUARANTEED_WATCHES && !memory.fits() {
            let why = "too many watches and connections for this node's --memory; close some, use \
                       another node, or raise it";
            return Err(WatchError::new(FailureKind::Overloaded, why));
        }
        WATCHES.set(WATCHES.get() + 1);
        SUBSCRIPTIONS.set(SUBSCRIPTIONS.get() + feeds.len());
        principal.gate().watches.fetch_add(1, Ordering::Relaxed);
        let mut check = kvorum_journal::Watch::default();
        if has_ranges && !request.is_partial && !survives_moves {
            let journals = feeds.iter().map(|(feed, _)| feed.partition.0.into()).collect();
            check.require_coverage(keys.clone(), journals);
        }
        let mut wanted = kvorum_journal::Watch::default();
        wanted.keys = keys.clone();
        wanted.pages = request.pages;
        wanted.stops_at_moves = survives_moves;
        let mut watch = Self {
            principal,
            wanted,
            keys: request.keys,
            keys_only: request.keys_only,
            course,
            encode: request.encode,
            cursor: WatchCursor { storage_id: feeds[0].0.storage_id, positions: BTreeMap::new() },
            until: request.until.map_or_default(|end| end.positions),
            waiting: FuturesUnordered::new(),
            partitions: feeds.len(),
            _memory: memory,
        };
        for wave in feeds.chunks(OPENING_POLLS) {
            let polls: Vec<_> = wave
                .iter()
                .map(|(feed, from)| feed::subscribe(*feed, *from, check.clone()))
                .collect();
            for subscription in try_join_all(polls).await? {
                watch.follow(subscription, true);
            }
        }
        if survives_moves && !has_ranges {
            // A keyspace with placement `single` can be converted and split during the watch.
            watch.course = Some(Course::new(keys, &owners, Some(&watch.cursor)));
        }
        Ok(watch)
    }

    /// Changes the subscriptions after a move. Returns whether the cursor has changed.
    async fn replan(&mut self) -> Result<bool, WatchError> {
        let Some(course) = &mut self.course else { return Ok(false) };
        if !course.plan().await? {
            return Err(WatchError::Expired);
        }
        let feeds = course.feeds();
        SUBSCRIPTIONS.set(SUBSCRIPTIONS.get() - self.partitions + feeds.len());
        self.partitions = feeds.len();
        let earlier = std::mem::take(&mut self.cursor.positions);
        self.waiting.clear();
        for (feed, cursor) in feeds {
            self.follow(feed::join(feed, cursor), true);
        }
        Ok(self.cursor.positions != earlier)
    }

    /// The cursor for a batch without events.
    fn idle_cursor(&self) -> WatchCursor {
        let mut cursor = self.cursor.clone();
        let has_ended = |(id, at)| self.until.get(id).is_some_and(|end| at >= end);
        // A cut can name journals that had none of the keys, and so were never followed.
        if self.course.is_some() && self.cursor.positions.iter().all(has_ended) {
            for (partition, end) in &self.until {
                cursor.positions.entry(*partition).or_insert(*end);
            }
        }
        cursor
    }

    fn follow(&mut self, subscription: Subscription, has_advanced: bool) {
        let partition = subscription.feed.partition;
        let is_stopped = self.course.as_ref().is_some_and(|course| course.is_stopped(partition));
        self.cursor.positions.insert(partition, subscription.cursor);
        // An end, a change of pages and the release of a moved range come without an event.
        let needs_only_events = self.until.is_empty()
            && self.wanted.pages.is_none()
            && self.course.as_ref().is_none_or(|course| course.due.is_none());
        let keys = needs_only_events.then(|| self.keys.clone());
        self.waiting.push(match self.until.get(&partition) {
            _ if is_stopped => Box::pin(future::pending()),
            Some(end) if subscription.cursor >= *end => Box::pin(future::pending()),
            // The shared poll takes seconds to report entries without events. An end in the future
            // must wait for it nevertheless, or this would be a busy loop.
            Some(_) if has_advanced => Box::pin(future::ready(subscription)),
            _ => Box::pin(subscription.ready(keys)),
        });
    }

    async fn send_batches(mut self, out: &mpsc::Sender<Update>) -> Result<(), WatchError> {
        let mut heartbeat = Instant::now();
        while out.reserve().await.is_ok() {
            let plan_due = self.course.as_ref().and_then(|course| course.due);
            if Instant::now() >= heartbeat {
                let cursor = self.idle_cursor();
                for part in (self.encode)(Batch { events: Vec::new(), cursor }) {
                    let _ = out.send(Ok(part.into())).await;
                }
                heartbeat = Instant::now() + HEARTBEAT;
            } else if plan_due.is_some_and(|due| Instant::now() >= due) {
                // A client resumes from its last cursor with the position of its last event. So it
                // needs the new cursor before any event of a journal that was not in the old one.
                if self.replan().await? {
                    heartbeat = Instant::now();
                }
            } else if let Ok(Some(mut subscription)) =
                timeout_at(heartbeat.min(plan_due.unwrap_or(heartbeat)), self.waiting.next()).await
            {
                let Changes { mut events, mut next, mut is_at_move, .. } =
                    subscription.read(subscription.cursor, &self.wanted).await?;
                if let Some(&end) = self.until.get(&subscription.feed.partition)
                    && next >= end
                {
                    events.retain(|event| event.cursor <= end);
                    next = end;
                    is_at_move = false;
                    heartbeat = Instant::now();
                }
                self.cursor.positions.insert(subscription.feed.partition, next);
                if let Some(course) = &mut self.course {
                    course.advance(subscription.feed.partition, next, is_at_move);
                }
                if !events.is_empty() {
                    self.send(&subscription, events, out).await?;
                    heartbeat = Instant::now() + HEARTBEAT;
                }
                let has_advanced = next > subscription.cursor;
                subscription.cursor = next;
                self.follow(subscription, has_advanced);
            }
        }
        Ok(())
    }

    /// Sends the events that follow the subscription's cursor. Whenever it waits for long, it holds
    /// either a loan or none of them.
    async fn send(
        &mut self,
        subscription: &Subscription,
        mut events: Vec<Event>,
        out: &mpsc::Sender<Update>,
    ) -> Result<(), WatchError> {
        self.omit_values(&mut events);
        let count = events.len();
        let data_bytes: usize = events.iter().map(feed::data_bytes).sum();
        let weight = data_bytes + count * size_of::<Event>();
        loop {
            let now = refresh(&mut self.principal);
            let Some(wait) = self.principal.pace(data_bytes, now) else { break };
            events = Vec::new();
            sleep(wait).await;
        }
        let mut sent = 0;
        let mut patience = PATIENCE;
        loop {
            let loan = match Loan::try_take(weight) {
                Some(loan) => loan,
                None => {
                    events = Vec::new();
                    Loan::take(weight).await
                }
            };
            if events.is_empty() {
                events = self.read_again(subscription, count).await?;
            }
            let partition = subscription.feed.partition;
            let batch = std::mem::take(&mut events).into_iter().map(|event| (partition, event));
            let parts =
                (self.encode)(Batch { events: batch.collect(), cursor: self.cursor.clone() });
            match send_chunks(parts, sent, loan, patience, out).await {
                Sent::All => return Ok(()),
                Sent::Until(offset) => sent = offset,
            }
            if out.reserve().await.is_err() {
                return Ok(());
            }
            // A client on a slow link must not cause a read for each chunk.
            patience = patience.saturating_mul(2);
        }
    }

    /// The first `count` events after the subscription's cursor, which has had that many before.
    async fn read_again(
        &mut self,
        subscription: &Subscription,
        count: usize,
    ) -> Result<Vec<Event>, WatchError> {
        let end = self.cursor.positions[&subscription.feed.partition];
        let mut events = Vec::new();
        let mut from = subscription.cursor;
        while events.len() < count {
            let Changes { events: more, next, .. } = subscription.read(from, &self.wanted).await?;
            if from >= end || next == from {
                let why = "the changes could not be read a second time; resume the watch";
                return Err(WatchError::new(FailureKind::Rejected, why));
            }
            events.extend(more);
            from = next;
        }
        events.truncate(count);
        self.omit_values(&mut events);
        Ok(events)
    }

    fn omit_values(&self, events: &mut [Event]) {
        for row in events.iter_mut().filter_map(|event| event.row.as_mut()) {
            if self.keys_only {
                row.value = Bytes::new();
                row.extent = None;
            } else if let Some(extent) = row.extent.filter(|_| self.wanted.pages.is_none()) {
                let mut shown = Some(Bytes::new());
                if row.tag == u32::from(Kind::String.tag()) {
                    // A string with pages stays a root, because an empty value would be valid.
                    let root = StringRoot::decode(row.value.clone(), extent.count);
                    shown = root.and_then(|root| root.value().cloned());
                }
                if let Some(value) = shown {
                    row.value = value;
                    row.extent = None;
                }
            }
        }
    }
}

enum Sent {
    All,
    /// After this many bytes the client has left, or has stalled with a wanted loan.
    Until(usize),
}

/// Sends an encoded batch, except for the bytes that have been `sent` before.
async fn send_chunks(
    parts: Parts,
    mut sent: usize,
    loan: Loan,
    patience: Duration,
    out: &mpsc::Sender<Update>,
) -> Sent {
    let mut part_start = 0;
    for part in parts {
        while sent < part_start + part.len() {
            let rest = &part[sent - part_start..];
            let chunk = &rest[..rest.len().min(CHUNK_BYTES)];
            match timeout(patience, out.reserve()).await {
                Ok(Ok(slot)) => {
                    // A slice would keep the whole part in memory.
                    slot.send(Ok(Bytes::copy_from_slice(chunk)));
                    sent += chunk.len();
                }
                Err(_) if !loan.is_wanted() => {}
                _ => return Sent::Until(sent),
            }
        }
        part_start += part.len();
    }
    Sent::All
}

impl Drop for Watch {
    fn drop(&mut self) {
        WATCHES.set(WATCHES.get() - 1);
        SUBSCRIPTIONS.set(SUBSCRIPTIONS.get() - self.partitions);
        self.principal.gate().watches.fetch_sub(1, Ordering::Relaxed);
    }
}
