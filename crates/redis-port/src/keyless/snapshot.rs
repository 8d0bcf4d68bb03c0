//! Lists the keys that a database with placement `single` or `range` has at one instant, without
//! holding up its writes.
//!
//! The pages of a scan are from different instants. So the scan runs between two positions of the
//! journals, and the changes between those correct it. A key that has not changed meanwhile is the
//! same in every page, and for any other key its last change tells whether it exists at the end.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_frontend::Feed;
use kvorum_frontend::memory::Reservation;
use kvorum_journal::{Changes, Cursor, Range, Watch};
use kvorum_node::{ClientOperation, ClientResponse, RequestError};
use kvorum_redis::Reply;
use kvorum_redis_leader::tier::weight;
use kvorum_ring::Placement;

use crate::db::Db;
use crate::fault::Fault;
use crate::keyless::scan::{Pattern, TimeLimit, USE_SCAN};

/// The memory of a changed key, besides its bytes.
const BYTES_PER_CHANGE: usize = 96;

/// The position of each journal at one instant.
type Positions = BTreeMap<Feed, Cursor>;

struct Listing<'a> {
    db: Db<'a>,
    pattern: &'a Pattern,
    time: TimeLimit,
    memory: Reservation,
}

/// The matching keys. Returns `None` if the listing has to start again, because a range has moved,
/// the database was flushed or converted, or the changes are no longer retained.
pub(super) async fn keys(
    db: Db<'_>,
    pattern: &Pattern,
    time: TimeLimit,
) -> Result<Option<Vec<Reply>>, Fault> {
    time.check(USE_SCAN)?;
    let mut listing = Listing { db, pattern, time, memory: db.client.account.hold(0) };
    let first = db.page(0, &pattern.prefix, None, None).await?;
    if first.next.is_none() {
        // One page is from one instant.
        return listing.select(first.rows).await.map(Some);
    }
    drop(first);

    let Some(start) = listing.positions().await? else { return Ok(None) };
    let mut keys = listing.scan().await?;
    let Some(end) = listing.positions().await? else { return Ok(None) };
    if !start.keys().eq(end.keys()) {
        return Ok(None);
    }
    let mut changed = BTreeMap::new();
    for (feed, from) in start {
        if !listing.follow(feed, from, end[&feed], &mut changed).await? {
            return Ok(None);
        }
    }
    keys.retain(|key| !matches!(key, Reply::Bulk(key) if changed.contains_key(key)));
    for (key, exists) in changed {
        if exists {
            keys.push(Reply::Bulk(key));
        }
    }
    Ok(Some(keys))
}

impl Listing<'_> {
    async fn select(&mut self, rows: Vec<(Bytes, u8)>) -> Result<Vec<Reply>, Fault> {
        let selected = self.pattern.select(self.db, rows).await?;
        self.memory.grow(weight(&selected), USE_SCAN)?;
        Ok(selected)
    }

    async fn scan(&mut self) -> Result<Vec<Reply>, Fault> {
        let mut keys = Vec::new();
        let mut after = None;
        loop {
            self.time.check(USE_SCAN)?;
            let page = self.db.page(0, &self.pattern.prefix, after, None).await?;
            keys.extend(self.select(page.rows).await?);
            after = page.next;
            if after.is_none() {
                return Ok(keys);
            }
        }
    }

    fn feeds(&self) -> Vec<Feed> {
        self.db.with_view(|view| Feed::all_of(view, self.db.database.keyspace()))
    }

    /// Returns `None` if the database no longer has the journals that this node knows.
    async fn positions(&self) -> Result<Option<Positions>, Fault> {
        let Some(&any) = self.feeds().first() else { return Ok(None) };
        if self.db.scanning().placement != self.db.placement {
            return Ok(None);
        }
        if let Placement::Single(_) = self.db.placement {
            let now = self.poll(any, Watch::default()).await?;
            return Ok(now.map(|changes| [(any, changes.next)].into()));
        }
        // Positions that are read one by one could lie on both sides of a transaction.
        let cut = || ClientOperation::cut(any.storage_id, any.partition);
        let mut positions = Positions::new();
        for position in self.call(any, cut, ClientResponse::into_cut).await?.unwrap_or_default() {
            let feed =
                Feed { storage_id: position.storage_id, partition: position.partition, ..any };
            positions.insert(feed, position.cursor);
        }
        Ok(if positions.is_empty() { None } else { Some(positions) })
    }

    /// Notes for each matching key that changes between two positions whether it exists at the
    /// second. Returns whether the journal still has those changes.
    async fn follow(
        &mut self,
        feed: Feed,
        mut from: Cursor,
        end: Cursor,
        changed: &mut BTreeMap<Bytes, bool>,
    ) -> Result<bool, Fault> {
        while from < end {
            self.time.check(USE_SCAN)?;
            let mut watch = Watch::default();
            watch.from = Some(from);
            watch.keys = Range::of_prefix(self.pattern.prefix.clone());
            watch.keys_only = true;
            let Some(changes) = self.poll(feed, watch).await? else { return Ok(false) };
            let mut exists = BTreeMap::new();
            for event in changes.events.into_iter().take_while(|event| event.cursor <= end) {
                exists.insert(event.key, event.row.is_some());
            }
            let rows = exists.keys().map(|key| (key.clone(), 0)).collect();
            for selected in self.pattern.select(self.db, rows).await? {
                let Reply::Bulk(key) = selected else { unreachable!("a pattern selects keys") };
                // A key may share its buffer with the whole response.
                if changed.insert(Bytes::copy_from_slice(&key), exists[&key]).is_none() {
                    self.memory.grow(BYTES_PER_CHANGE + key.len(), USE_SCAN)?;
                }
            }
            from = changes.next;
        }
        Ok(true)
    }

    async fn poll(&self, feed: Feed, watch: Watch) -> Result<Option<Changes>, Fault> {
        let operation = || ClientOperation::watch(feed.storage_id, feed.partition, watch.clone());
        Ok(self.call(feed, operation, ClientResponse::into_changes).await?.flatten())
    }

    /// Runs a read of the node's own; the pages have checked the client's rights. Returns `None` if
    /// the journal is no longer one of the database.
    async fn call<T>(
        &self,
        feed: Feed,
        operation: impl Fn() -> ClientOperation,
        interpret: impl Fn(ClientResponse) -> Result<T, RequestError>,
    ) -> Result<Option<T>, Fault> {
        let mut retry = self.db.retry();
        loop {
            let response =
                self.db.host().call_internal(feed.keyspace, retry.timeout(), operation());
            match interpret(response.await) {
                Ok(result) => return Ok(Some(result)),
                Err(_) if !self.feeds().contains(&feed) => return Ok(None),
                Err(error) => retry.after(Fault::from(error).in_preparation()).await?,
            }
        }
    }
}
