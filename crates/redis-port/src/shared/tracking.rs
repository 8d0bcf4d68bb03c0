//! Client tracking. This node remembers which keys its clients may have cached, and follows the
//! feeds of their journals. Leaders keep nothing. `docs/internals/cache.md` has the rules.

mod follow;
mod listener;
mod table;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kvorum_frontend::{Feed, Host, lock};
use kvorum_record::KeyspaceId;
use kvorum_redis::Error;
use kvorum_redis_leader::Database;
use kvorum_redis_leader::footprint::Footprint;
use kvorum_ring::PartitionId;
use tokio::time::Instant;

use listener::Listener;
pub(crate) use listener::{Invalidation, Recipient};
pub(crate) use table::Totals;
use table::{ListenerId, Table};

/// Registrations take at most this part of the pool.
const POOL_DIVISOR: usize = 4;

pub(crate) struct Tracker {
    host: Arc<dyn Host>,
    table: Mutex<Table>,
    /// Whether any client tracks keys. Every write asks, so this needs no lock.
    is_active: AtomicBool,
    /// When the voters have last confirmed this node's list of databases.
    catalog_checked_at: Mutex<Option<Instant>>,
}

/// One connection's tracking. It ends when this is dropped.
pub(crate) struct Tracking {
    tracker: Arc<Tracker>,
    id: ListenerId,
}

/// A write of a connection with `NOLOOP`. Its invalidations wait until this is dropped, because
/// the feed may show the write before its reply does.
pub(crate) struct OwnWrite(Arc<Tracking>);

impl Tracker {
    pub(crate) fn new(host: Arc<dyn Host>) -> Arc<Self> {
        let allowance = &host.facts().allowance;
        let table =
            Table::new(allowance.limits.pool / POOL_DIVISOR, Arc::clone(&allowance.subscribed));
        Arc::new(Self {
            host,
            table: Mutex::new(table),
            is_active: AtomicBool::new(false),
            catalog_checked_at: Mutex::default(),
        })
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    pub(crate) fn clients(&self) -> usize {
        lock(&self.table).listeners.len()
    }

    pub(crate) fn totals(&self) -> Totals {
        lock(&self.table).totals()
    }

    pub(crate) fn start(self: &Arc<Self>, recipient: Box<dyn Recipient>) -> Arc<Tracking> {
        let mut table = lock(&self.table);
        self.is_active.store(true, Ordering::Relaxed);
        let id = table.add_listener(Listener::new(recipient));
        Arc::new(Tracking { tracker: Arc::clone(self), id })
    }

    /// Invalidates what a client of this node has written, without waiting for the feed.
    pub(crate) fn on_write(&self, database: Database, write: &Footprint, own: Option<OwnWrite>) {
        if let Some(feed) = self.feed_of(database, write) {
            let writer = own.as_ref().map(|own| own.0.id);
            lock(&self.table).on_write(feed, write, writer);
        }
    }

    fn feed_of(&self, database: Database, footprint: &Footprint) -> Option<Feed> {
        let keyspace =
            self.host.with_view(|view| Some(view.catalog.by_name(database.keyspace())?.id))?;
        let partition = PartitionId(footprint.partition as u16);
        Some(Feed { keyspace, storage_id: KeyspaceId(footprint.storage_id), partition })
    }
}

impl Tracking {
    pub(crate) fn set_recipient(&self, recipient: Box<dyn Recipient>) {
        lock(&self.tracker.table).listener(self.id).recipient = recipient;
    }

    /// Registers the reads of a call. Their replies must be queued already, because an invalidation
    /// may follow at once.
    pub(crate) fn register(&self, database: Database, footprint: &Footprint) {
        self.invalidate(&footprint.outdated);
        self.invalidate(&footprint.overwritten);
        self.invalidate(&footprint.elsewhere);
        if footprint.reads.is_empty() {
            return;
        }
        let Some(feed) = self.tracker.feed_of(database, footprint) else {
            return self.invalidate(&footprint.reads);
        };
        let mut table = lock(&self.tracker.table);
        follow::start(&self.tracker, &mut table, database, feed, footprint.cursor);
        table.register(self.id, feed, footprint);
    }

    /// For keys whose changes cannot be followed.
    pub(crate) fn invalidate(&self, keys: &[Bytes]) {
        for key in keys {
            lock(&self.tracker.table).listener(self.id).send_key(key);
        }
    }

    pub(crate) fn begin_write(self: &Arc<Self>) -> OwnWrite {
        lock(&self.tracker.table).listener(self.id).writes += 1;
        OwnWrite(Arc::clone(self))
    }

    pub(crate) fn add_prefixes(&self, prefixes: &[Bytes]) -> Result<(), Error> {
        lock(&self.tracker.table).add_prefixes(self.id, prefixes)
    }

    pub(crate) fn prefixes(&self) -> Vec<Bytes> {
        lock(&self.tracker.table).listener(self.id).prefixes.iter().cloned().collect()
    }

    /// Has the prefixes cover all databases, including those that do not exist yet. The future ends
    /// once no later change can be missed, or once the client is sure to be told that some were.
    pub(crate) fn cover_all(&self) -> impl Future<Output = ()> + use<> {
        let mut table = lock(&self.tracker.table);
        let cover = |database| follow::cover(&self.tracker, &mut table, database, self.id);
        let databases: Vec<_> = Database::all().map(cover).collect();
        async move {
            for mut is_ready in databases {
                drop(is_ready.wait_for(|is_ready| *is_ready).await);
            }
        }
    }
}

impl Drop for Tracking {
    fn drop(&mut self) {
        let mut table = lock(&self.tracker.table);
        table.remove_listener(self.id);
        self.tracker.is_active.store(!table.listeners.is_empty(), Ordering::Relaxed);
    }
}

impl Drop for OwnWrite {
    fn drop(&mut self) {
        lock(&self.0.tracker.table).listener(self.0.id).end_write();
    }
}
