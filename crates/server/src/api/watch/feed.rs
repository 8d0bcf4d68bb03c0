//! The changes of one journal. The subscribers on a shard thread share one long poll for all keys,
//! and a buffer of its latest results. One whose cursor is before that buffer polls for itself.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::memory::{Charge, Share};
use kvorum_frontend::watch::Keys;
use kvorum_frontend::{Feed, lock};
use kvorum_journal::{Changes, Cursor, Event, Range, Watch};
use kvorum_node::{ClientOperation, FailureKind};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::sleepers::Sleepers;
use super::{HEARTBEAT, WatchError};
use crate::api::data;

/// How long a shared poll waits for changes. The leader then checks that it still leads.
pub(crate) const WAIT_MS: u32 = 2000;
const POLL_TIMEOUT: Duration = Duration::from_secs(4);
/// A poll is repeated for this long, which covers an election.
const RETRY_TIME: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The most polls of a thread that are not shared.
const MAX_OWN_POLLS: usize = 32;
/// A result ends only with a transaction. While large ones are about, a poll counts once more for
/// each of these sizes in them.
const BYTES_PER_POLL: usize = 512 << 10;
/// What one buffer keeps besides the latest result, and what all of a thread keep.
const BUFFER_BYTES: usize = 1 << 20;
const THREAD_BYTES: usize = 16 << 20;
/// A read from a buffer ends with the transaction that reaches this size.
const READ_BYTES: usize = 64 << 10;

thread_local! {
    static SHARED: RefCell<BTreeMap<Feed, Weak<Mutex<Buffer>>>> =
        const { RefCell::new(BTreeMap::new()) };
    /// The size of the largest recent result.
    static RECENT_BYTES: Cell<usize> = const { Cell::new(0) };
    static OWN_POLLS: Arc<Semaphore> = Arc::new(Semaphore::new(MAX_OWN_POLLS));
}

/// Follows the changes after a cursor, which the leader checks first, or else from now on.
/// `check` is the request for that, without a cursor or keys.
pub(super) async fn subscribe(
    feed: Feed,
    from: Option<Cursor>,
    mut check: Watch,
) -> Result<Subscription, WatchError> {
    check.from = from;
    // An empty range has no events, and no move ends its feed.
    check.keys.end = Some(Bytes::new());
    let checked = send(feed, check).await?;
    Ok(join(feed, from.unwrap_or(checked.next)))
}

/// Follows the changes after a cursor that came from the journal itself.
pub(super) fn join(feed: Feed, cursor: Cursor) -> Subscription {
    let buffer = SHARED.with_borrow_mut(|shared| {
        shared.get(&feed).and_then(Weak::upgrade).unwrap_or_else(|| {
            let buffer = Arc::default();
            shared.insert(feed, Arc::downgrade(&buffer));
            tokio::spawn(fill(feed, Arc::clone(&buffer)));
            buffer
        })
    });
    Subscription { feed, cursor, buffer }
}

/// Runs the shared poll. It is never abandoned, so short watches cannot pile polls up.
async fn fill(feed: Feed, buffer: Arc<Mutex<Buffer>>) {
    let allowance = data::allowance();
    let mut charge = Charge::new(&allowance, 0);
    let mut from = None;
    let mut swept_at = Instant::now();
    while Arc::strong_count(&buffer) > 1 {
        let polled = poll(feed, from, &Range::default(), WAIT_MS, false).await;
        let buffer = &mut *lock(&buffer);
        match polled {
            Ok(changes) => {
                if from.replace(changes.next).is_none() {
                    buffer.restart(changes.next);
                }
                // Older results only save polls, so they give way to the clients' messages.
                let mut limit = BUFFER_BYTES.min(THREAD_BYTES / SHARED.with_borrow(BTreeMap::len));
                if !allowance.has_room(0, Share::Quarter) {
                    limit = 0;
                }
                buffer.push(changes, limit);
                charge.set(buffer.bytes);
                if swept_at.elapsed() >= HEARTBEAT {
                    buffer.sweep();
                    swept_at = Instant::now();
                }
            }
            // Any move ends this feed. Each subscriber finds out whether its own keys have moved,
            // or its own cursor has expired too.
            Err(WatchError::Expired) if from.is_some() => from = None,
            Err(error) => {
                buffer.error = Some(error);
                buffer.sleepers.wake_all(buffer.end);
                break;
            }
        }
    }
    SHARED.with_borrow_mut(|shared| shared.remove(&feed));
}

/// Only a shared poll may wait for changes.
pub(crate) async fn poll(
    feed: Feed,
    from: Option<Cursor>,
    keys: &Range,
    wait_ms: u32,
    keys_only: bool,
) -> Result<Changes, WatchError> {
    let mut request = Watch::default();
    request.from = from;
    request.keys = keys.clone();
    request.wait_ms = wait_ms;
    request.keys_only = keys_only;
    send(feed, request).await
}

/// The next changes of some keys, and of the pages with a prefix.
pub(crate) async fn poll_pages(
    feed: Feed,
    from: Cursor,
    keys: &Range,
    prefix: &Bytes,
) -> Result<Changes, WatchError> {
    let mut request = Watch::default();
    request.from = Some(from);
    request.keys = keys.clone();
    request.pages = Some(prefix.clone());
    send(feed, request).await
}

pub(super) async fn send(feed: Feed, request: Watch) -> Result<Changes, WatchError> {
    let own_polls = OWN_POLLS.with(Arc::clone);
    let give_up = Instant::now() + RETRY_TIME;
    loop {
        let mut permit = None;
        if request.wait_ms == 0 {
            let count = MAX_OWN_POLLS.min(1 + RECENT_BYTES.get() / BYTES_PER_POLL);
            permit = own_polls.acquire_many(count as u32).await.ok();
        }
        let operation = ClientOperation::watch(feed.storage_id, feed.partition, request.clone());
        let response = data::call_internal(feed.keyspace, POLL_TIMEOUT, operation).await;
        drop(permit);
        match response.into_changes() {
            Ok(None) => return Err(WatchError::Expired),
            Ok(Some(changes)) => {
                // Only own polls lower it, because slow watches meet a transaction much later.
                let fading = if request.wait_ms == 0 { RECENT_BYTES.get() / 64 } else { 0 };
                let bytes: usize = changes.events.iter().map(weight).sum();
                RECENT_BYTES.set(bytes.max(RECENT_BYTES.get() - fading));
                return Ok(detach(changes));
            }
            Err(failure) if Instant::now() >= give_up => {
                let why = format!("cannot read the changes: {}", failure.message);
                return Err(WatchError::new(FailureKind::Rejected, why));
            }
            Err(_) => sleep(RETRY_PAUSE).await,
        }
    }
}

pub(super) struct Subscription {
    pub(super) feed: Feed,
    pub(super) cursor: Cursor,
    buffer: Arc<Mutex<Buffer>>,
}

impl Subscription {
    /// Waits until the journal has passed the cursor, or cannot be read. With `keys`, it waits
    /// until they change, for up to a few seconds, and moves the cursor past the other changes.
    pub(super) async fn ready(mut self, keys: Option<Keys>) -> Self {
        let woken = {
            let mut buffer = lock(&self.buffer);
            let is_ready = buffer.end > self.cursor || buffer.error.is_some();
            (!is_ready).then(|| buffer.sleepers.add(keys.as_ref()))
        };
        // The sleep began with the buffer at or before the cursor, and ends before the first events
        // for these keys are added. So none of them lies between the two cursors.
        if let Some(woken) = woken
            && let Ok(quiet_until) = woken.await
        {
            self.cursor = self.cursor.max(quiet_until);
        }
        self
    }

    /// The next changes that `wanted` selects.
    pub(super) async fn read(&self, from: Cursor, wanted: &Watch) -> Result<Changes, WatchError> {
        let buffered = lock(&self.buffer).read(from, &wanted.keys)?;
        // The buffer has no pages.
        if let Some((events, next)) = buffered.filter(|_| wanted.pages.is_none()) {
            let mut changes = Changes::default();
            changes.events = events;
            changes.next = next;
            return Ok(changes);
        }
        let mut request = wanted.clone();
        request.from = Some(from);
        send(self.feed, request).await
    }
}

/// All events between two cursors.
#[derive(Default)]
struct Buffer {
    start: Cursor,
    end: Cursor,
    events: VecDeque<Event>,
    bytes: usize,
    /// Why the shared poll has ended.
    error: Option<WatchError>,
    sleepers: Sleepers,
    /// The end at the last sweep.
    swept: Cursor,
}

impl Buffer {
    /// Begins anew at `start`. The changes before it are unknown, so they may concern anybody.
    fn restart(&mut self, start: Cursor) {
        self.sleepers.wake_all(self.end);
        *self = Self { start, end: start, ..Self::default() };
    }

    /// Lets the sleepers advance their cursors, so that those in their heartbeats do not expire.
    fn sweep(&mut self) {
        if std::mem::replace(&mut self.swept, self.end) < self.end {
            self.sleepers.wake_all(self.end);
        } else {
            self.sleepers.forget_ended();
        }
    }

    fn push(&mut self, changes: Changes, limit_bytes: usize) {
        if changes.next != self.end {
            self.sleepers.wake_for(&changes.events, self.end);
        }
        while self.bytes > limit_bytes
            && let Some(oldest) = self.events.pop_front()
        {
            self.bytes -= weight(&oldest);
            self.start = oldest.cursor;
        }
        self.bytes += changes.events.iter().map(weight).sum::<usize>();
        self.events.extend(changes.events);
        self.end = changes.next;
    }

    /// Returns `None` if the cursor is before the buffer.
    fn read(&self, from: Cursor, keys: &Range) -> Result<Option<(Vec<Event>, Cursor)>, WatchError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        if from < self.start {
            return Ok(None);
        }
        let first = self.events.partition_point(|event| event.cursor <= from);
        let mut events: Vec<Event> = Vec::new();
        let mut bytes = 0;
        for event in self.events.range(first..).filter(|event| keys.contains(&event.key)) {
            if let Some(&Event { version, cursor, .. }) = events.last()
                && bytes >= READ_BYTES
                && version != event.version
            {
                return Ok(Some((events, cursor)));
            }
            bytes += weight(event);
            events.push(event.clone());
        }
        Ok(Some((events, self.end.max(from))))
    }
}

/// Copies the events, each of which would otherwise keep its whole message in memory.
fn detach(mut changes: Changes) -> Changes {
    for event in &mut changes.events {
        event.key = Bytes::copy_from_slice(&event.key);
        if let Some(row) = &mut event.row {
            row.value = Bytes::copy_from_slice(&row.value);
        }
    }
    changes
}

/// The size of an event's key and value.
pub(super) fn data_bytes(event: &Event) -> usize {
    event.key.len() + event.row.as_ref().map_or(0, |row| row.value.len())
}

fn weight(event: &Event) -> usize {
    size_of::<Event>() + data_bytes(event)
}

#[cfg(test)]
mod tests {
    use kvorum_journal::Row;

    use super::*;

    /// An entry with one transaction, which writes large values to `a` and `b`.
    fn entry(position: u64) -> Changes {
        let mut changes = Changes::default();
        for (key, offset) in [("a", 1), ("b", 2)] {
            let mut event = Event::default();
            event.key = key.into();
            event.row = Some(Row::new(vec![0; READ_BYTES]));
            event.version = position;
            event.cursor = Cursor::new(position, offset);
            changes.events.push(event);
        }
        changes.next = Cursor::new(position + 1, 0);
        changes
    }

    #[test]
    fn a_buffer_serves_whole_transactions_and_never_skips_an_evicted_event() {
        let mut buffer = Buffer::default();
        (1..=3).for_each(|position| buffer.push(entry(position), 3 * READ_BYTES));
        let at = Cursor::new;
        let read = |from, prefix: &'static str| {
            let found = buffer.read(from, &Range::of_prefix(prefix.into())).unwrap();
            found.map(|(events, next)| (events.len(), next))
        };
        assert_eq!(read(at(1, 1), ""), None);
        assert_eq!(read(at(1, 2), ""), Some((2, at(2, 2))));
        assert_eq!(read(at(2, 0), ""), Some((2, at(2, 2))));
        assert_eq!(read(at(3, 1), ""), Some((1, at(4, 0))));
        assert_eq!(read(at(2, 0), "c"), Some((0, at(4, 0))));
        assert_eq!(read(at(5, 0), ""), Some((0, at(5, 0))));
    }
}
