//! Watches on keys. A task receives the responses, at most one ahead of the caller, so a cancelled
//! call loses neither events nor the progress of a failover.

pub(crate) mod cursor;
mod feed;

use std::collections::VecDeque;

use bytes::Bytes;
use kvorum_wire::v1;
use kvorum_wire::v1::watch_event::Type;
use kvorum_wire::v1::watch_request::Keys;
use tokio::sync::mpsc;

use crate::{Client, Error, ValueType, Version, WatchCursor};

/// Options of [`Client::watch`].
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct WatchOptions(v1::WatchRequest);

/// The committed changes of some keys: each once, and in order within its group. It has its own
/// connection, and moves to another node if that fails or stops sending heartbeats.
#[derive(Debug)]
pub struct Watch {
    responses: mpsc::Receiver<Result<v1::WatchResponse, WatchError>>,
    /// The rest of the last response.
    events: VecDeque<v1::WatchEvent>,
    /// The cursor after those events.
    end: Option<v1::WatchCursor>,
    cursor: WatchCursor,
}

/// A change of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchEvent {
    /// The kind of change.
    pub kind: WatchEventKind,
    /// The key.
    pub key: Bytes,
    /// The same for all changes of a transaction, which come in key order.
    pub version: u64,
    /// The new value of a put. Without [`WatchOptions::pages`], it is empty for a collection
    /// with pages, and a [root](ValueType::is_root) for such a string.
    pub value: Option<Version>,
    /// The type of `value`.
    pub value_type: ValueType,
    /// Whether a delete has made room in a keyspace with a size limit.
    pub is_eviction: bool,
}

/// The kind of a [`WatchEvent`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum WatchEventKind {
    /// The key was written.
    Put,
    /// The key existed, and was deleted.
    Delete,
    /// The key's TTL ended.
    Expire,
    /// A page was written; see [`WatchOptions::pages`].
    Page,
}

/// The reason why a watch failed.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum WatchError {
    /// The changes after the cursor are gone. Read the keys again, and watch from that snapshot.
    #[error("{message}")]
    #[non_exhaustive]
    Expired {
        /// The node's message.
        message: String,
    },
    /// The watch was refused, or no node could serve it.
    #[error(transparent)]
    Failed(#[from] Error),
}

impl WatchError {
    /// Whether the nodes are only unreachable or busy, so that the watch may continue later.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, WatchError::Failed(error) if super::lock::may_pass(error))
    }
}

impl WatchOptions {
    /// Watches all keys, from now.
    pub fn new() -> WatchOptions {
        WatchOptions::default()
    }

    /// Watches one key, instead of a prefix.
    pub fn key(mut self, key: impl Into<Bytes>) -> WatchOptions {
        self.0.keys = Some(Keys::Key(key.into()));
        self
    }

    /// Watches the keys with this prefix.
    pub fn prefix(mut self, prefix: impl Into<Bytes>) -> WatchOptions {
        self.0.keys = Some(Keys::Prefix(prefix.into()));
        self
    }

    /// Starts at a [`Watch::cursor`], or at the snapshot of a page or a transaction. It must have a
    /// position in each partition that can hold the keys.
    pub fn from(mut self, cursor: impl Into<Option<WatchCursor>>) -> WatchOptions {
        self.0.cursor = cursor.into().map(WatchCursor::into_wire);
        self
    }

    /// Without a cursor: starts at one instant of all partitions of a keyspace with placement
    /// `range`, so that no transaction is on both sides. Writes wait for a few round trips.
    pub fn at_cut(mut self) -> WatchOptions {
        self.0.from_cut = true;
        self
    }

    /// Returns no events after this cursor, at which [`Watch::cursor`] stops. Heartbeats go on.
    /// Nodes that predate placement `range` ignore it.
    pub fn until(mut self, cursor: impl Into<Option<WatchCursor>>) -> WatchOptions {
        self.0.until = cursor.into().map(WatchCursor::into_wire);
        self
    }

    /// Follows only the partitions in which the cursor has a position, and expires when some of the
    /// keys move to or from those.
    pub fn partial(mut self) -> WatchOptions {
        self.0.partial = true;
        self
    }

    /// Returns a collection with pages as its [`Root`](crate::Root), and adds the writes of the
    /// pages with this prefix. They are consistent only after a whole [batch](Watch::next_batch).
    pub fn pages(mut self, prefix: impl Into<Bytes>) -> WatchOptions {
        self.0.pages = Some(prefix.into());
        self
    }

    /// With [`pages`](Self::pages): goes on when a range moves, instead of expiring. Its pages then
    /// get new ids without an event, so identify them by their [lineage](crate::Root::lineage_of).
    pub fn by_lineage(mut self) -> WatchOptions {
        self.0.by_lineage = true;
        self
    }

    /// Omits the values.
    pub fn keys_only(mut self) -> WatchOptions {
        self.0.keys_only = true;
        self
    }
}

impl Client {
    /// Starts a watch, which sees every change that commits after this call returns. The keyspace
    /// must be `strong`, with placement `tag`, `single` or `range`. With `range`, the order holds
    /// for each key, also when it moves, and the parts of a transaction can come in different
    /// batches.
    ///
    /// ```no_run
    /// # use kvorum_client::{Client, WatchError, WatchOptions};
    /// # async fn example(client: Client) -> Result<(), WatchError> {
    /// let mut watch = client.watch(WatchOptions::new().prefix("config/")).await?;
    /// loop {
    ///     let event = watch.next_event().await?;
    ///     println!("{:?} {:?}; resume from {}", event.kind, event.key, watch.cursor());
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`WatchError::Expired`], those of [`Client::get`], and [`Error::Precondition`] in any other
    /// keyspace.
    pub async fn watch(&self, options: WatchOptions) -> Result<Watch, WatchError> {
        let request = v1::WatchRequest { keyspace: self.keyspace(), ..options.0 };
        let (sender, responses) = mpsc::channel(1);
        let cursor = feed::start(self.clone(), request, sender).await?;
        Ok(Watch { responses, events: VecDeque::new(), end: None, cursor })
    }
}

impl Watch {
    /// Waits for the next events, which end with a whole transaction. A heartbeat has none, and can
    /// still advance the cursor. It is safe to cancel.
    ///
    /// # Errors
    /// As [`Client::watch`]. A [transient](WatchError::is_transient) error means that no node has
    /// served the watch for 30 s; the next call continues without a gap.
    pub async fn next_batch(&mut self) -> Result<Vec<WatchEvent>, WatchError> {
        self.fill().await?;
        Ok(core::iter::from_fn(|| self.pop()).collect())
    }

    /// Waits for the next event. It is safe to cancel.
    ///
    /// # Errors
    /// As [`Watch::next_batch`].
    pub async fn next_event(&mut self) -> Result<WatchEvent, WatchError> {
        loop {
            self.fill().await?;
            if let Some(event) = self.pop() {
                return Ok(event);
            }
        }
    }

    /// The position after the events that were returned, for [`WatchOptions::from`].
    #[must_use]
    pub fn cursor(&self) -> &WatchCursor {
        &self.cursor
    }

    async fn fill(&mut self) -> Result<(), WatchError> {
        if self.events.is_empty() {
            let Some(response) = self.responses.recv().await else {
                return Err(Error::Config("the runtime of the watch has shut down".into()).into());
            };
            let response = response?;
            self.events = response.events.into();
            self.end = response.cursor;
        }
        Ok(())
    }

    fn pop(&mut self) -> Option<WatchEvent> {
        let event = self.events.pop_front();
        if let Some(end) = self.end.take_if(|_| self.events.is_empty()) {
            self.cursor = WatchCursor::from_wire(end);
        } else if let Some(position) = event.as_ref().and_then(|event| event.position) {
            self.cursor.advance(position);
        }
        event.map(|event| WatchEvent {
            kind: match event.r#type() {
                Type::Unspecified if event.value.is_none() => WatchEventKind::Delete,
                Type::Put | Type::Unspecified => WatchEventKind::Put,
                Type::Delete => WatchEventKind::Delete,
                Type::Expire => WatchEventKind::Expire,
                Type::Page => WatchEventKind::Page,
            },
            key: event.key,
            version: event.version,
            is_eviction: event.evicted,
            value_type: ValueType::of(event.value.as_slice()),
            value: event.value.map(Version::from),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_cursor_follows_the_returned_events_and_heartbeats() {
        let at = |text: &str| text.parse::<WatchCursor>().unwrap();
        let event = |offset| v1::WatchEvent {
            position: Some(v1::WatchPosition { partition: 1, entry: 5, offset }),
            ..Default::default()
        };
        let (sender, responses) = mpsc::channel(2);
        for (events, end) in [(vec![event(1), event(2)], "7_3_6"), (Vec::new(), "7_9_6")] {
            let cursor = Some(at(end).into_wire());
            sender.try_send(Ok(v1::WatchResponse { events, cursor })).unwrap();
        }
        let mut watch =
            Watch { responses, events: VecDeque::new(), end: None, cursor: at("7_3_4") };
        watch.next_event().await.unwrap();
        assert_eq!(watch.cursor(), &at("7_3_5.1"));
        for (count, end) in [(1, "7_3_6"), (0, "7_9_6")] {
            assert_eq!(watch.next_batch().await.unwrap().len(), count);
            assert_eq!(watch.cursor(), &at(end));
        }
    }
}
