//! The tasks that poll the feeds. They run on the shard thread that has started them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kvorum_frontend::{Feed, Host, lock};
use kvorum_journal::{Changes, Cursor, Watch};
use kvorum_node::ClientOperation;
use kvorum_redis_leader::Database;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::Tracker;
use super::table::{ListenerId, Table};

/// Even an empty poll confirms the leader's term. After this long without one, clients are told to
/// empty their caches, since this node may be cut off.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// How often the voters are asked while a database is missing, which some nearly always are. That
/// only bounds how long a node can be cut off unawares: a new database is followed from its start.
const CATALOG_INTERVAL: Duration = Duration::from_millis(1500);
const POLL_WAIT_MS: u32 = 1500;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How often a task checks whether anyone still needs its feed.
const RELEASE_INTERVAL: Duration = Duration::from_secs(10);
const CONCURRENT_JOURNALS: usize = 32;

/// Follows a journal from a place on, unless it is followed already. Returns whether it was not.
pub(super) fn start(
    tracker: &Arc<Tracker>,
    table: &mut Table,
    database: Database,
    feed: Feed,
    mut from: Cursor,
) -> bool {
    let Some(number) = table.follow(database, feed, from) else { return false };
    let tracker = Arc::clone(tracker);
    tokio::spawn(async move {
        let mut release_at = Instant::now() + RELEASE_INTERVAL;
        loop {
            let changes = poll(&*tracker.host, feed, Some(from)).await;
            let mut table = lock(&tracker.table);
            if !table.is_followed_by(feed, number) {
                return;
            }
            let Some(Changes { events, next, .. }) = changes else {
                return table.on_loss(database);
            };
            table.on_events(feed, events);
            from = next;
            if Instant::now() >= release_at {
                release_at = Instant::now() + RELEASE_INTERVAL;
                table.release_if_unused(feed);
            }
        }
    });
    true
}

/// Adds a listener to a database's broadcast. The result becomes true once that covers it.
pub(super) fn cover(
    tracker: &Arc<Tracker>,
    table: &mut Table,
    database: Database,
    listener: ListenerId,
) -> watch::Receiver<bool> {
    let broadcast = table.broadcasts.entry(database).or_insert_with(|| {
        tokio::spawn(keep_covered(Arc::clone(tracker), database));
        Default::default()
    });
    broadcast.listeners.insert(listener);
    broadcast.is_ready.subscribe()
}

/// Has all journals of a database followed, for as long as its broadcast has listeners.
async fn keep_covered(tracker: Arc<Tracker>, database: Database) {
    // The journals when they were last covered.
    let mut known: Option<Vec<Feed>> = None;
    loop {
        let feeds = tracker.host.with_view(|view| Feed::all_of(view, database.keyspace()));
        let mut is_complete = false;
        let mut is_covered = true;
        if feeds.is_empty() {
            is_covered = is_catalog_current(&tracker).await;
        } else if known.as_ref().is_some_and(|known| *known != feeds) {
            // The database is new or was flushed, so its journals still have all their changes.
            let table = &mut *lock(&tracker.table);
            let beginning = Cursor::new(1, 0);
            is_complete =
                feeds.iter().all(|feed| start(&tracker, table, database, *feed, beginning));
            is_covered = is_complete;
        } else {
            is_covered &= follow_from_now(&tracker, database, &feeds).await;
        }
        {
            let table = &mut *lock(&tracker.table);
            is_covered &= feeds.iter().all(|feed| table.is_followed(*feed));
            let broadcast = table.broadcasts.get_mut(&database).expect("only this task ends it");
            if broadcast.listeners.is_empty() {
                table.broadcasts.remove(&database);
                return;
            }
            broadcast.is_ready.send_replace(true);
            // What clients have read during a gap may have changed within it.
            let had_gap = std::mem::replace(&mut broadcast.has_gap, !is_covered);
            if !is_covered || had_gap && !is_complete {
                let readers = table.readers_by_prefix(database);
                table.invalidate_all(&readers);
            }
        }
        known = Some(feeds);
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns false if some journal has not responded.
async fn follow_from_now(tracker: &Arc<Tracker>, database: Database, feeds: &[Feed]) -> bool {
    let mut missing = feeds.to_vec();
    missing.retain(|feed| !lock(&tracker.table).is_followed(*feed));
    let follow = |feed| async move {
        let Some(now) = poll(&*tracker.host, feed, None).await else { return false };
        start(tracker, &mut lock(&tracker.table), database, feed, now.next);
        true
    };
    let results = stream::iter(missing).map(follow).buffer_unordered(CONCURRENT_JOURNALS);
    results.all(std::future::ready).await
}

/// A node that is cut off would not notice that a missing database has been created.
async fn is_catalog_current(tracker: &Tracker) -> bool {
    if lock(&tracker.catalog_checked_at).is_some_and(|at| at.elapsed() < CATALOG_INTERVAL) {
        return true;
    }
    let deadline = Instant::now() + MAX_SILENCE;
    let is_current = tracker.host.current_catalog(deadline).await.is_ok();
    if is_current {
        *lock(&tracker.catalog_checked_at) = Some(Instant::now());
    }
    is_current
}

/// The next changes, from whichever node leads by now. `None` if they are lost or overdue.
async fn poll(host: &dyn Host, feed: Feed, from: Option<Cursor>) -> Option<Changes> {
    let mut watch = Watch::default();
    watch.from = from;
    watch.keys_only = true;
    watch.wait_ms = POLL_WAIT_MS;
    let attempts = async {
        loop {
            let operation = ClientOperation::watch(feed.storage_id, feed.partition, watch.clone());
            match host.call_internal(feed.keyspace, MAX_SILENCE, operation).await.into_changes() {
                Ok(changes) => return changes,
                Err(_) if host.with_view(|view| view.catalog.by_id(feed.keyspace).is_none()) => {
                    return None;
                }
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    };
    timeout(MAX_SILENCE, attempts).await.ok()?
}
