//! The *feed*: a journal's committed changes in order, as a watcher reads them (change data
//! capture).

mod follower;
pub(crate) mod moves;

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use prost::Message;

use crate::extent::id_of_page;
use crate::format::{Commit, Kind};
use crate::log::Logged;
use crate::table::weight;
use crate::{Config, Mutant, Range, RangeMap, Row};
use moves::Moves;

pub use follower::{Follower, Plan};

/// A position in the feed, between two changes. Later positions compare greater. One position can
/// have several cursors, such as the end of one entry and the start of the next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
#[non_exhaustive]
pub struct Cursor {
    /// The position of an entry, from 1.
    #[prost(uint64, tag = "1")]
    pub position: u64,
    /// The number of that entry's changes that come before the cursor.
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
    /// Where to start. With `None`, the reply has no events, and only tells the current cursor.
    #[prost(message, optional, tag = "1")]
    pub from: Option<Cursor>,
    /// The keys of interest. The range's direction and limit are ignored.
    #[prost(message, required, tag = "2")]
    pub keys: Range,
    /// For how long to wait if there are no changes.
    #[prost(uint32, tag = "3")]
    pub wait_ms: u32,
    /// Whether to leave the values out of the events' rows.
    #[prost(bool, tag = "4")]
    pub keys_only: bool,
    /// If set, the feed also has the writes of all pages whose keys start with this prefix. It
    /// never has the deletes of pages.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub pages: Option<Bytes>,
    /// Whether the watcher is the target of a range's move. It then gets only the pages of values
    /// that belong to `keys`.
    #[prost(bool, tag = "6")]
    pub(crate) is_for_move: bool,
    /// For [`Self::require_coverage`]: all keys that the watcher follows, in any journal.
    #[prost(message, optional, tag = "7")]
    pub(crate) all_keys: Option<Range>,
    /// The journals that the watcher follows for those keys.
    #[prost(uint32, repeated, tag = "8")]
    pub(crate) all_journals: Vec<u32>,
    /// For the target of a move: the epoch of the only leader that may respond.
    #[prost(uint64, optional, tag = "9")]
    pub(crate) epoch: Option<u64>,
    /// Whether the feed [stops](Changes::is_at_move) at a move of some of the keys, for a
    /// [`Follower`]. Otherwise the cursor expires there.
    #[prost(bool, tag = "25")]
    pub stops_at_moves: bool,
    /// Without `from`: whether the reply has the journal's recent moves of the keys.
    #[prost(bool, tag = "26")]
    pub(crate) wants_moves: bool,
}

impl Watch {
    /// For a watcher that follows `keys` in several `journals`: makes the cursor expire if this
    /// journal knows that some of the keys belong to a journal that is not listed.
    ///
    /// Once each listed journal has accepted such a watch, the watcher cannot miss a change
    /// unnoticed, because a later move ends the feeds of its range.
    pub fn require_coverage(&mut self, keys: Range, journals: Vec<u32>) {
        self.all_keys = Some(keys);
        self.all_journals = journals;
    }

    pub(crate) fn is_covered(&self, ranges: &RangeMap) -> bool {
        let owners = self.all_keys.iter().flat_map(|keys| ranges.journals_of(keys));
        owners.into_iter().all(|owner| self.all_journals.contains(&owner))
    }

    /// For the target of a move: the ids of the extents that the watched keys own in this commit.
    /// `None` for other watchers, which do not filter pages by their owner.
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
    /// The changes of the watched keys. This can be empty although later changes exist, because one
    /// reply examines only a limited part of the log.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<Event>,
    /// The cursor for the next request.
    #[prost(message, required, tag = "2")]
    pub next: Cursor,
    /// Whether some of the watched keys move to or from the journal just after `next`. Only a
    /// [`Follower`] can tell when and where to go on.
    #[prost(bool, tag = "19")]
    pub is_at_move: bool,
    #[prost(message, optional, boxed, tag = "20")]
    pub(crate) moves: Option<Box<Moves>>,
}

/// One transaction's change of one key. The events of a transaction are in key order.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Event {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The new row; `None` if the key was deleted, evicted or has expired.
    #[prost(message, optional, tag = "2")]
    pub row: Option<Row>,
    /// The version of the new row, or of the delete. It is the transaction's version, unless the
    /// row was copied with a version of its own.
    #[prost(fixed64, tag = "3")]
    pub version: u64,
    /// Whether the key has expired.
    #[prost(bool, tag = "4")]
    pub is_expiry: bool,
    /// The position just after this change.
    #[prost(message, required, tag = "5")]
    pub cursor: Cursor,
    /// Whether this is the write of a page. A transaction's pages come after its rows.
    #[prost(bool, tag = "6")]
    pub is_page: bool,
    /// Whether the key was deleted to make room.
    #[prost(bool, tag = "7")]
    pub is_eviction: bool,
}

/// Changes as they are in the log, where a page may be only a [splice](crate::splice).
#[derive(Debug)]
pub(crate) struct Collected {
    pub(crate) changes: Changes,
    /// The indexes of the events that hold a splice. Their whole pages must be rebuilt before the
    /// reply is sent.
    pub(crate) spliced: VecDeque<usize>,
}

impl Collected {
    /// Collects the watched changes after `from`, and stops once it has examined about
    /// [`Config::entry_bytes`]. Returns `None` if some watched keys have moved to or from this
    /// journal, unless the watch stops at moves.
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
                // A watched range has moved here or away. Its changes on the other side of the move
                // are in another journal's feed, so continuing here would silently miss them.
                if change.moved.as_ref().is_some_and(|moved| moved.overlaps(keys))
                    && !config.omits(Mutant::FeedSurvivesMove)
                {
                    let next = Cursor::new(*first, offset - 1);
                    let changes = Changes { events, next, is_at_move: true, moves: None };
                    return watch.stops_at_moves.then_some(Self { changes, spliced });
                }
                let cursor = Cursor::new(*first, offset);
                let key = change.key.get(1..).unwrap_or_default();
                let is_page = Kind::Page.holds(&change.key);
                let is_wanted = if is_page {
                    change.row.is_some()
                        && !change.is_stray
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
                    return Some(Self {
                        changes: Changes { events, next: cursor, ..Changes::default() },
                        spliced,
                    });
                }
            }
            next = Cursor::new(last + 1, 0);
            if bytes >= limit_bytes {
                break;
            }
        }
        Some(Self { changes: Changes { events, next, ..Changes::default() }, spliced })
    }
}
