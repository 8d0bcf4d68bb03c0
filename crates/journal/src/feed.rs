//! The changes of a journal, as its watchers see them.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use prost::Message;

use crate::extent::id_of_page;
use crate::format::{Commit, Kind};
use crate::log::Logged;
use crate::table::weight;
use crate::{Config, Mutant, Range, RangeMap, Row};

/// A place between two changes. Later places are greater, but one place can have several cursors.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
#[non_exhaustive]
pub struct Cursor {
    /// The position of an entry, from 1.
    #[prost(uint64, tag = "1")]
    pub position: u64,
    /// The number of its changes that come before the place.
    #[prost(uint32, tag = "2")]
    pub offset: u32,
}

impl Cursor {
    /// A cursor from its stored parts.
    #[must_use]
    pub fn new(position: u64, offset: u32) -> Self {
        Self { position, offset }
    }
}

/// A request for the next changes.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Watch {
    /// Without a cursor, the reply has only the current one.
    #[prost(message, optional, tag = "1")]
    pub from: Option<Cursor>,
    /// The keys of interest. Only the bounds count.
    #[prost(message, required, tag = "2")]
    pub keys: Range,
    /// For how long to wait if there are no changes.
    #[prost(uint32, tag = "3")]
    pub wait_ms: u32,
    /// Whether the rows of the events have empty values.
    #[prost(bool, tag = "4")]
    pub keys_only: bool,
    /// Also the changes of the pages whose keys have this prefix, except for their deletion.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub pages: Option<Bytes>,
    /// Whether it is from the target of a move, which needs only the pages of these keys.
    #[prost(bool, tag = "6")]
    pub(crate) is_for_move: bool,
    /// The keys that the watcher follows in several journals, and those journals.
    #[prost(message, optional, tag = "7")]
    pub(crate) all_keys: Option<Range>,
    #[prost(uint32, repeated, tag = "8")]
    pub(crate) all_journals: Vec<u32>,
}

impl Watch {
    /// Makes the cursor expire if the journal knows that others than these own some of the keys.
    /// If each of them accepts that once, the watcher misses no change: a later move ends the feeds
    /// of its range.
    pub fn require_coverage(&mut self, keys: Range, journals: Vec<u32>) {
        self.all_keys = Some(keys);
        self.all_journals = journals;
    }

    pub(crate) fn is_covered(&self, ranges: &RangeMap) -> bool {
        let owners = self.all_keys.iter().flat_map(|keys| ranges.journals_of(keys));
        owners.into_iter().all(|owner| self.all_journals.contains(&owner))
    }

    /// The extents that the watched keys have in a commit, if other pages are of no interest.
    fn wanted_extents(&self, commit: &Commit) -> Option<BTreeSet<u128>> {
        if !self.is_for_move {
            return None;
        }
        let events = commit.changes.iter().filter(|change| change.is_event());
        let watched = events.filter(|change| self.keys.contains(&change.key[1..]));
        Some(watched.filter_map(|change| Some(change.row.as_ref()?.extent?.id())).collect())
    }
}

/// Committed changes in order, up to the end of a transaction.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Changes {
    /// There may be none, even if the watcher is behind.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<Event>,
    /// Where to continue.
    #[prost(message, required, tag = "2")]
    pub next: Cursor,
}

/// What a transaction has made of one key. Those of one transaction are in key order.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Event {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// `None` if it was deleted or has expired.
    #[prost(message, optional, tag = "2")]
    pub row: Option<Row>,
    /// The transaction's version.
    #[prost(fixed64, tag = "3")]
    pub version: u64,
    /// Whether the key has expired.
    #[prost(bool, tag = "4")]
    pub is_expiry: bool,
    /// The place after this change.
    #[prost(message, required, tag = "5")]
    pub cursor: Cursor,
    /// Whether it concerns a page. Those come after the rows of their transaction.
    #[prost(bool, tag = "6")]
    pub is_page: bool,
    /// Whether the key was deleted to make room.
    #[prost(bool, tag = "7")]
    pub is_eviction: bool,
}

/// Changes as the entries have them.
#[derive(Debug)]
pub(crate) struct Collected {
    pub(crate) changes: Changes,
    /// The indexes of the events that have only a part of their page.
    pub(crate) spliced: VecDeque<usize>,
}

impl Collected {
    /// Takes the changes after a cursor, until it has examined an entry's worth of them. Returns
    /// `None` if some of the keys have moved.
    pub(crate) fn new<'a>(
        commits: impl Iterator<Item = &'a Logged>,
        from: Cursor,
        watch: &Watch,
        config: &Config,
    ) -> Option<Self> {
        let Watch { keys, keys_only, pages, .. } = watch;
        let limit_bytes = config.entry_bytes;
        let mut events = Vec::new();
        let mut spliced = VecDeque::new();
        let mut next = from;
        let mut bytes = 0;
        for Logged { first, last, commit, .. } in commits {
            let skipped = if *first == from.position { from.offset as usize } else { 0 };
            let extents = watch.wanted_extents(commit);
            for (change, offset) in commit.changes.iter().zip(1..).skip(skipped) {
                // The other changes of those keys are in another feed, in no order with this one.
                if change.moved.as_ref().is_some_and(|moved| moved.overlaps(keys))
                    && !config.omits(Mutant::FeedSurvivesMove)
                {
                    return None;
                }
                let cursor = Cursor::new(*first, offset);
                let key = change.key.get(1..).unwrap_or_default();
                let is_page = Kind::Page.holds(&change.key);
                let is_wanted = if is_page {
                    change.row.is_some()
                        && pages.as_ref().is_some_and(|prefix| key.starts_with(prefix))
                        && extents.as_ref().is_none_or(|extents| {
                            id_of_page(&change.key).is_some_and(|id| extents.contains(&id))
                        })
                } else {
                    change.is_event() && keys.contains(key)
                };
                bytes +=
                    weight(&change.key, change.row.as_deref().filter(|_| is_wanted && !keys_only));
                if let Some(splice) = &change.splice
                    && is_wanted
                    && !keys_only
                {
                    bytes += splice.kept_bytes();
                    spliced.push_back(events.len());
                }
                events.extend(is_wanted.then(|| Event {
                    key: change.key.slice(1..),
                    is_page,
                    row: change.row.as_deref().cloned().map(|row| {
                        if *keys_only { Row { value: Bytes::new(), ..row } } else { row }
                    }),
                    version: change.row.as_deref().map_or(change.version, |row| row.version),
                    is_expiry: change.is_expiry,
                    is_eviction: change.is_eviction,
                    cursor,
                }));
                if bytes >= limit_bytes && !change.has_more && pages.is_none() {
                    return Some(Self { changes: Changes { events, next: cursor }, spliced });
                }
            }
            next = Cursor::new(last + 1, 0);
            if bytes >= limit_bytes {
                break;
            }
        }
        Some(Self { changes: Changes { events, next }, spliced })
    }
}
