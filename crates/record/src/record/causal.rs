//! Records of `causal` keyspaces. Concurrent versions are kept as siblings until a write whose
//! context covers them replaces them (see `kvorum_vclock::Siblings`).
//!
//! The context entries for replaced versions are bounded: on every write and merge, the oldest
//! beyond [`CONTEXT_ENTRIES`] are pruned. (Pruning only on writes would let them grow without bound
//! on replicas that never coordinate.) As a result, a replica that still holds a version
//! overwritten long ago can resurrect it as a sibling. Pruning never loses a write.

use core::cmp::Reverse;
use core::convert::Infallible;

use bytes::{BufMut, Bytes};
use kvorum_vclock::{Context, Dot, Siblings, SiblingsView, Timestamp};

use super::cell::{Cell, EXPIRES, TOMBSTONE};
use super::{BadRecord, CAUSAL, Pruned, Record, Version};
use crate::ActorId;

/// Maximum number of siblings that a write may leave, not counting those whose expired value has
/// been removed. Merging replicas can exceed it.
pub const MAX_SIBLINGS: usize = 100;
/// Maximum number of context entries for replaced versions in a record. A record's context has at
/// most this many entries, plus one for each sibling.
pub const CONTEXT_ENTRIES: usize = 32;

/// Why no version can be added to a causal record. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unwritable {
    /// The write would exceed the limit on the number or total size of siblings.
    #[error(
        "the key has {count} siblings ({bytes} bytes) and accepts no more without a context: read \
         the key, and write with the context of that read to replace them"
    )]
    TooManySiblings {
        /// The current number of siblings.
        count: usize,
        /// The current size of the record, in bytes.
        bytes: usize,
    },
    /// The dot is not newer than its actor's entry in the record or the context. One of them is
    /// forged, because an actor's clock never goes back.
    #[error("the key's record cannot be written to: {0}")]
    Dot(#[from] kvorum_vclock::Error),
}

/// The siblings of a record, each with the bytes of its cell.
pub(super) fn siblings(record: &Record) -> Siblings<u64, &[u8]> {
    Siblings::decode(&record.body()[1..]).expect("validated when the record was created")
}

pub(super) fn check(encoded: &[u8]) -> Result<(), BadRecord> {
    let siblings = SiblingsView::parse(encoded).map_err(BadRecord::Siblings)?;
    siblings.values().try_for_each(|(_, cell)| parse_cell(cell).map(drop))
}

fn parse_cell(bytes: &[u8]) -> Result<Cell<'_>, BadRecord> {
    let (flags, content) = bytes.split_first().ok_or(BadRecord::Truncated { len: 0 })?;
    Cell::parse(*flags, content)
}

fn cell(bytes: &[u8]) -> Cell<'_> {
    parse_cell(bytes).expect("validated when the record was created")
}

/// Whether the cell is that of an expired value which has been removed.
fn is_stripped(cell: &[u8]) -> bool {
    cell[0] == TOMBSTONE | EXPIRES
}

/// The number of siblings that count towards [`MAX_SIBLINGS`].
fn counted(siblings: &Siblings<u64, &[u8]>) -> usize {
    siblings.values().filter(|(_, cell)| !is_stripped(cell)).count()
}

fn encode_cell(cell: Cell<'_>) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(cell.len());
    bytes.put_u8(cell.flags());
    cell.put_content(&mut bytes);
    bytes
}

pub(super) fn encode<V: AsRef<[u8]>>(siblings: &Siblings<u64, V>, capacity: usize) -> Record {
    let mut bytes = Vec::with_capacity(capacity);
    bytes.push(CAUSAL);
    siblings.encode(&mut bytes);
    Record(Bytes::from(bytes))
}

pub(super) fn newest(record: &Record) -> Dot<ActorId> {
    let siblings = siblings(record);
    let live = siblings.values().map(|(dot, _)| dot);
    let discarded = siblings.discards().map(|(actor, time)| Dot { time, actor: *actor });
    let Dot { time, actor } =
        live.chain(discarded).max().unwrap_or(Dot { time: Timestamp::MIN, actor: 0 });
    Dot { time, actor: ActorId(actor) }
}

pub(super) fn versions(record: &Record) -> Vec<Version> {
    let siblings = siblings(record);
    let version = |(Dot { time, actor }, bytes): (Dot<u64>, &&[u8])| {
        cell(bytes).version(Dot { time, actor: ActorId(actor) }, &record.0)
    };
    let mut versions: Vec<Version> = siblings.values().map(version).collect();
    versions.sort_unstable_by_key(|version| Reverse(version.dot));
    versions
}

/// Drops the oldest context entries beyond [`CONTEXT_ENTRIES`], and returns them.
fn prune<V>(siblings: &mut Siblings<u64, V>) -> Pruned {
    let excess = siblings.discards().count().saturating_sub(CONTEXT_ENTRIES);
    if excess == 0 {
        return Pruned::new();
    }
    let discard = |(actor, time): (&u64, Timestamp)| Dot { time, actor: ActorId(*actor) };
    let mut pruned: Pruned = siblings.discards().map(discard).collect();
    pruned.sort_unstable();
    pruned.truncate(excess);
    siblings.prune(CONTEXT_ENTRIES);
    pruned
}

/// The merged record, and the context entries that were pruned.
pub(super) fn merge(a: &Record, b: &Record) -> (Record, Pruned) {
    if a == b {
        return (a.clone(), Pruned::new());
    }
    let theirs = siblings(b);
    let mut merged = siblings(a);
    merged.merge(&theirs);
    // One replica may already have dropped an expired value. The tombstone wins, as in `lww`
    // records, so that the result does not depend on the merge order.
    if theirs.values().any(|(_, bytes)| is_stripped(bytes)) {
        let choose = |dot: Dot<u64>, mine: &&[u8]| {
            let found = theirs.get(&dot).filter(|bytes| is_stripped(bytes));
            Ok::<_, Infallible>(found.map_or(*mine, |bytes| (*bytes).max(mine)).to_vec())
        };
        let Ok(mut chosen) = merged.try_map(choose);
        let pruned = prune(&mut chosen);
        return (encode(&chosen, a.0.len() + b.0.len()), pruned);
    }
    let pruned = prune(&mut merged);
    (encode(&merged, a.0.len() + b.0.len()), pruned)
}

pub(super) fn map_cells<'a>(
    record: &'a Record,
    mut change: impl FnMut(Cell<'a>) -> Cell<'a>,
) -> Record {
    let Ok(changed) =
        siblings(record).try_map(|_, bytes| Ok::<_, Infallible>(encode_cell(change(cell(bytes)))));
    encode(&changed, record.0.len())
}

impl Record {
    /// Applies a write to a causal record. The new version, a tombstone if `value` is `None`,
    /// replaces the versions that `context` covers; the others remain as siblings. Also returns the
    /// pruned context entries.
    ///
    /// `dot` must be newer than every entry of its actor in the stored record and the context. This
    /// holds if the caller's clock never goes back and no other process uses its actor id.
    ///
    /// # Errors
    /// [`Unwritable::TooManySiblings`] if the write adds a sibling and the result exceeds
    /// [`MAX_SIBLINGS`] versions or `max_bytes`; [`Unwritable::Dot`] if the dot is not newer.
    pub fn causal(
        stored: Option<&Record>,
        context: &Context<u64>,
        dot: Dot<ActorId>,
        value: Option<&[u8]>,
        expires_at_ms: Option<u64>,
        max_bytes: usize,
    ) -> Result<(Self, Pruned), Unwritable> {
        let mut after =
            stored.filter(|stored| stored.is_causal()).map_or_else(Siblings::new, siblings);
        let (count, bytes) = (counted(&after), stored.map_or(0, |stored| stored.0.len()));
        let cell = encode_cell(Cell { value, expires_at_ms });
        let dot = Dot { time: dot.time, actor: dot.actor.0 };
        after.put(context, dot, &cell[..])?;
        let pruned = prune(&mut after);
        let record = encode(&after, bytes + cell.len() + 32);
        let count_after = counted(&after);
        let exceeds_limits = count_after > MAX_SIBLINGS || record.0.len() > max_bytes;
        if exceeds_limits && count_after > count {
            return Err(Unwritable::TooManySiblings { count, bytes });
        }
        Ok((record, pruned))
    }

    /// The largest context of this record's versions that covers no value which is live at
    /// `unix_ms`. An entry covers all earlier versions of its actor, so each ends before the
    /// actor's first live value.
    #[must_use]
    pub fn hidden_context(&self, unix_ms: u64) -> Context<u64> {
        let mut versions: Vec<Version> = self.versions().collect();
        versions.sort_unstable_by_key(|version| (version.dot.actor, version.dot.time));
        let mut context = Context::new();
        for of_actor in versions.chunk_by(|one, next| one.dot.actor == next.dot.actor) {
            let hidden = of_actor.iter().take_while(|version| !version.is_live(unix_ms));
            context.extend(hidden.map(|version| (version.dot.actor.0, version.dot.time)));
        }
        context
    }

    /// Puts back those `pruned` entries of the write `dot` that replace a version of `stored`. The
    /// other replicas have that version too, and would keep it.
    pub fn replacing(self, stored: &Self, dot: Dot<ActorId>, pruned: &Pruned) -> Self {
        let replaces = |entry: &&Dot<ActorId>| {
            stored.versions().any(|old| old.dot.actor == entry.actor && old.dot.time <= entry.time)
        };
        let context: Context<u64> =
            pruned.iter().filter(replaces).map(|entry| (entry.actor.0, entry.time)).collect();
        let mut entries = Siblings::new();
        let dot = Dot { time: dot.time, actor: dot.actor.0 };
        if context.is_empty() || entries.put(&context, dot, &[][..]).is_err() {
            return self;
        }
        entries.retain(|_, _| false);
        entries.merge(&siblings(&self));
        encode(&entries, self.0.len())
    }

    /// The record as it is stored, with at most [`CONTEXT_ENTRIES`].
    pub fn pruned(self) -> Self {
        if self.is_causal() {
            let mut siblings = siblings(&self);
            if !prune(&mut siblings).is_empty() {
                return encode(&siblings, self.0.len()).remembering(self.attempts());
            }
        }
        self
    }

    /// The time up to which context entries may have been pruned, if the record is at the limit.
    pub fn pruned_up_to(&self) -> Option<Timestamp> {
        let siblings = self.is_causal().then(|| siblings(self))?;
        let times = siblings.discards().map(|(_, time)| time);
        times.clone().min().filter(|_| times.count() >= CONTEXT_ENTRIES)
    }
}
