//! Records: the stored state of a key, in a single encoding used for replication, storage and
//! digests.
//!
//! In an `lww` keyspace a record is one version, chosen by (hybrid timestamp, actor), and needs no
//! version vector. In a `causal` keyspace it is a dotted version vector set: the siblings, and for
//! each actor the time up to which its versions have been replaced (`record/causal.rs`).
//!
//! ```text
//! kind 1 (lww): 1 | flags | timestamp (8, BE) | actor (8, BE) | [expires_at ms (8, BE)] | value
//! kind 2 (causal): 2 | siblings, as `kvorum-vclock` encodes them; the bytes of each are a cell:
//!         flags | [expires_at ms (8, BE)] | value
//! flags: 1 tombstone (no value follows), 2 expires_at present
//! kind 4: retryable write attempts, followed by a record of kind 1 or 2 (`record/attempts.rs`)
//! kind 5 (strong): a ballot and more, followed by a record of kind 1 (`record/strong.rs`)
//! ```

mod attempts;
mod causal;
mod cell;
mod garbage;
mod outline;
mod receipts;
mod strong;
#[cfg(test)]
mod tests;

use core::cmp::Ordering;
use core::fmt;

use bytes::{Buf, BufMut, Bytes};
use kvorum_vclock::{Context, Dot, Timestamp};

use crate::{ActorId, Digest};
use cell::{Cell, EXPIRES};

pub use attempts::Attempted;
pub use causal::{CONTEXT_ENTRIES, MAX_SIBLINGS, Unwritable};
pub use outline::Outline;
pub use receipts::{Receipt, Receipts, UNPURGED_RECEIPTS_MS};
pub use strong::History;

const LWW: u8 = 1;
const CAUSAL: u8 = 2;
const HEADER: usize = 2 + 8 + 8;

/// The most bytes an `lww` record adds to its value.
pub const RECORD_OVERHEAD: usize = HEADER + 8;

/// An immutable, encoded record.
#[derive(Clone, PartialEq, Eq)]
pub struct Record(Bytes);

/// Why bytes are not a valid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRecord {
    /// The record ends inside its header.
    #[error("the record ends after {len} bytes, inside its header")]
    Truncated {
        /// The length in bytes.
        len: usize,
    },
    /// The record was written by a newer version, or is corrupt.
    #[error("the record has unknown kind {kind}")]
    UnknownKind {
        /// The record's first byte.
        kind: u8,
    },
    /// The record has an unknown flag, or is a tombstone with a value.
    #[error("the record's flags {flags:#04x} do not match its content")]
    BadFlags {
        /// The flags.
        flags: u8,
    },
    /// A causal record whose siblings cannot be read.
    #[error("cannot decode the record's siblings: {0}")]
    Siblings(kvorum_vclock::Error),
}

/// One version in a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The timestamp and actor of the write.
    pub dot: Dot<ActorId>,
    /// The value; `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The expiry time, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
}

impl Version {
    /// Whether a reader at that wall-clock time sees a value.
    #[must_use]
    #[inline]
    pub fn is_live(&self, unix_ms: u64) -> bool {
        self.value.is_some() && !self.is_expired(unix_ms)
    }

    /// Whether the version has expired. An expired value acts as a tombstone.
    #[must_use]
    #[inline]
    pub fn is_expired(&self, unix_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|at| at <= unix_ms)
    }
}

impl Record {
    /// Creates a last-writer-wins record; a `None` value is a tombstone. Copies the value, since
    /// the encoded record outlives the request.
    #[must_use]
    pub fn lww(dot: Dot<ActorId>, value: Option<&[u8]>, expires_at_ms: Option<u64>) -> Self {
        // With spare capacity, `Bytes` would allocate a second time.
        let mut bytes = Vec::with_capacity(HEADER - 1 + Cell { value, expires_at_ms }.len());
        put_lww(&mut bytes, dot, value, expires_at_ms);
        Self(bytes.into())
    }

    /// Validates encoded bytes from a peer or an engine.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid record of a known kind.
    pub fn parse(bytes: Bytes) -> Result<Self, BadRecord> {
        let start = match bytes.first() {
            Some(&attempts::ATTEMPTED) => attempts::check(&bytes)?,
            Some(&strong::STRONG) => strong::check(&bytes)?,
            _ => 0,
        };
        let record = &bytes[start..];
        match record.first() {
            None => return Err(BadRecord::Truncated { len: 0 }),
            Some(&LWW) if record.len() < HEADER => {
                return Err(BadRecord::Truncated { len: record.len() });
            }
            Some(&LWW) => drop(Cell::parse(record[1], &record[HEADER..])?),
            Some(&CAUSAL) => causal::check(&record[1..])?,
            Some(&kind) => return Err(BadRecord::UnknownKind { kind }),
        }
        Ok(Self(bytes))
    }

    /// The encoding without the list of attempts, or the header of a strong record.
    #[inline]
    fn body(&self) -> &[u8] {
        let bytes = &self.0[..];
        &bytes[if self.is_strong() { strong::body(bytes) } else { attempts::body(bytes) }..]
    }

    /// Whether this is a record of a `causal` keyspace.
    #[must_use]
    #[inline]
    pub fn is_causal(&self) -> bool {
        self.body()[0] == CAUSAL
    }

    /// The expiry time of a strong value, or of an `lww` value without attempts. The outer `None`
    /// is for tombstones and all other records.
    #[inline]
    pub fn single_value_expiry(&self) -> Option<Option<u64>> {
        let record = if self.is_strong() { self.body() } else { &self.0 };
        let [LWW, flags @ (0 | EXPIRES), ..] = *record else { return None };
        Some((flags == EXPIRES).then(|| self.u64_at(HEADER)))
    }

    #[inline]
    fn u64_at(&self, at: usize) -> u64 {
        let mut word = [0; 8];
        word.copy_from_slice(&self.body()[at..at + 8]);
        u64::from_be_bytes(word)
    }

    /// The newest dot that the record has seen. For an `lww` record, the dot of its only version.
    #[must_use]
    pub fn dot(&self) -> Dot<ActorId> {
        let Some([LWW, _, dot @ ..]) = self.body().first_chunk::<HEADER>() else {
            return causal::newest(self);
        };
        let dot = u128::from_be_bytes(*dot);
        Dot { time: Timestamp::from_bits((dot >> 64) as u64), actor: ActorId(dot as u64) }
    }

    /// The time of its newest dot.
    #[must_use]
    #[inline]
    pub fn time(&self) -> Timestamp {
        self.dot().time
    }

    /// Calls `take` with the encoded dots of the versions. Replicas with the same versions yield
    /// the same bytes, even if their attempts or contexts differ. A strong record yields its
    /// ballot.
    pub fn with_dots<T>(&self, take: impl FnOnce(&[u8]) -> T) -> T {
        if let Some(ballot) = self.ballot_bytes() {
            return take(ballot);
        }
        if !self.is_causal() {
            return take(&self.body()[2..HEADER]);
        }
        let dots = causal::versions(self).into_iter().flat_map(|Version { dot, .. }| {
            [dot.time.to_bits().to_be_bytes(), dot.actor.0.to_be_bytes()].concat()
        });
        take(&dots.collect::<Vec<u8>>())
    }

    /// A number that increases with each winning `lww` version; 0 for other records.
    #[inline]
    pub fn rank(&self) -> u64 {
        if self.is_causal() || self.is_strong() { 0 } else { self.time().to_bits() }
    }

    /// All versions, newest first, including tombstones and expired ones. An `lww` record has one.
    pub fn versions(&self) -> impl Iterator<Item = Version> + use<> {
        let (one, several) = if self.is_causal() {
            (None, causal::versions(self))
        } else {
            let body = self.body();
            let cell = Cell::parse(body[1], &body[HEADER..])
                .expect("validated when the record was created");
            (Some(cell.version(self.dot(), &self.0)), Vec::new())
        };
        one.into_iter().chain(several)
    }

    /// The value, unless this is a tombstone or has siblings.
    pub fn into_single_value(mut self) -> Option<Bytes> {
        let body = self.body();
        if body[0] == CAUSAL {
            return None;
        }
        let cell =
            Cell::parse(body[1], &body[HEADER..]).expect("validated when the record was created");
        // The value ends the record. Unlike a slice, this needs no reference count.
        let start = self.0.len() - cell.value?.len();
        self.0.advance(start);
        Some(self.0)
    }

    /// The versions visible at that wall-clock time, which excludes tombstones and expired values.
    #[inline]
    pub fn live_versions(&self, unix_ms: u64) -> impl Iterator<Item = Version> + use<> {
        self.versions().filter(move |version| version.is_live(unix_ms))
    }

    /// Whether a reader at that wall-clock time sees any value.
    #[must_use]
    #[inline]
    pub fn is_live(&self, unix_ms: u64) -> bool {
        match self.single_value_expiry() {
            Some(expiry) => expiry.is_none_or(|at| at > unix_ms),
            None => self.live_versions(unix_ms).next().is_some(),
        }
    }

    /// The causal context of a read of this record. A write with it replaces all these versions.
    #[must_use]
    pub fn context(&self) -> Context<u64> {
        if self.is_causal() {
            return causal::siblings(self).context();
        }
        let Dot { time, actor } = self.dot();
        Context::from_iter([(actor.0, time)])
    }

    /// A copy with empty values, for keys-only responses.
    #[must_use]
    pub fn without_values(&self) -> Self {
        if self.is_causal() {
            return causal::map_cells(self, |cell| Cell {
                value: cell.value.map(|_| &[][..]),
                ..cell
            });
        }
        let Some(Version { dot, value, expires_at_ms }) = self.versions().next() else {
            unreachable!("an lww record has one version")
        };
        match (self.ballot(), self.tag()) {
            (Some(ballot), tag @ 1..) => {
                let entry =
                    value.map(|_| crate::entry::Entry::new(Bytes::new(), tag, expires_at_ms));
                Self::strong(ballot, &History::default(), dot.time, entry.as_ref())
            }
            _ => Self::lww(dot, value.map(|_| &[][..]), expires_at_ms),
        }
    }

    /// A copy in which each value that has expired by `unix_ms` is a tombstone; `None` if there is
    /// no such value. Dots, expiry times and all other inputs to merging are kept. A strong
    /// value never expires this way: only its leader ends it.
    #[must_use]
    pub fn without_expired(&self, unix_ms: u64) -> Option<Self> {
        if self.is_strong() {
            return None;
        }
        let is_expired = |at: Option<u64>| at.is_some_and(|at| at <= unix_ms);
        let mut versions = self.versions();
        if !versions.any(|version| version.value.is_some() && is_expired(version.expires_at_ms)) {
            return None;
        }
        if self.is_causal() {
            let strip = |cell: Cell<'_>| is_expired(cell.expires_at_ms);
            let stripped = causal::map_cells(self, |cell| {
                if strip(cell) { Cell { value: None, ..cell } } else { cell }
            });
            return Some(stripped.remembering(self.attempts()));
        }
        let expires_at_ms = (self.body()[1] & EXPIRES != 0).then(|| self.u64_at(HEADER));
        Some(Self::lww(self.dot(), None, expires_at_ms).remembering(self.attempts()))
    }

    /// Distinguishes this record from others of the same key. The digest of an `lww` record without
    /// attempts is its dot; any other record is hashed in full.
    #[must_use]
    #[inline]
    pub fn digest(&self) -> Digest {
        if self.0[0] != LWW {
            return Digest::of([self.0.as_ref()].into_iter());
        }
        digest_of_dot(self.dot())
    }

    /// The encoding.
    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// Copies the record into its own allocation; see
    /// [`StoredKey::detached`](crate::StoredKey::detached).
    #[must_use]
    pub fn detached(&self) -> Self {
        Self(Bytes::copy_from_slice(&self.0))
    }

    /// The last-writer-wins order of `lww` records. Equal dots identify the same write. If the
    /// bytes still differ (an expired value was dropped, or a bug), they break the tie, so that all
    /// replicas choose the same record.
    fn precedence(&self, other: &Self) -> Ordering {
        self.dot().cmp(&other.dot()).then_with(|| self.body().cmp(other.body()))
    }

    /// Whether merging `other` into this record would change nothing.
    #[must_use]
    #[inline]
    pub fn covers(&self, other: &Self) -> bool {
        self == other || merge_two(self, other).0 == *self
    }
}

/// The digest of an `lww` record without attempts.
pub fn digest_of_dot(Dot { time, actor }: Dot<ActorId>) -> Digest {
    Digest((u128::from(time.to_bits()) << 64 | u128::from(actor.0)).to_be_bytes())
}

fn put_lww(
    out: &mut impl BufMut,
    dot: Dot<ActorId>,
    value: Option<&[u8]>,
    expires_at_ms: Option<u64>,
) {
    let cell = Cell { value, expires_at_ms };
    out.put_u8(LWW);
    out.put_u8(cell.flags());
    out.put_u64(dot.time.to_bits());
    out.put_u64(dot.actor.0);
    cell.put_content(out);
}

/// Merges two replicas' records. Merging is commutative, associative and idempotent, apart from
/// pruned context entries (see [`CONTEXT_ENTRIES`]).
#[must_use]
pub fn merge(a: Option<Record>, b: Option<Record>) -> Option<Record> {
    merge_telling(a, b).0
}

/// Context entries pruned to keep a record small: for each actor, the time up to which its versions
/// had been replaced.
pub type Pruned = Vec<Dot<ActorId>>;

/// Like [`merge`], but also returns the pruned context entries.
#[must_use]
pub fn merge_telling(a: Option<Record>, b: Option<Record>) -> (Option<Record>, Pruned) {
    match (a, b) {
        (Some(a), Some(b)) => {
            let (merged, pruned) = merge_two(&a, &b);
            (Some(merged), pruned)
        }
        (a, b) => (a.or(b), Pruned::new()),
    }
}

/// Merges two records, and returns the entries that were pruned from the result's context too.
pub fn merge_two(a: &Record, b: &Record) -> (Record, Pruned) {
    if a.is_strong() || b.is_strong() {
        let newer = if (b.ballot(), &b.0) > (a.ballot(), &a.0) { b } else { a };
        return (newer.clone(), Pruned::new());
    }
    let (merged, pruned) = merge_bodies(a, b);
    if a.0[0] != attempts::ATTEMPTED && b.0[0] != attempts::ATTEMPTED {
        return (merged, pruned);
    }
    (merged.remembering(a.attempts().chain(b.attempts())), pruned)
}

/// Merges the versions only. The attempts in the result are unspecified.
fn merge_bodies(a: &Record, b: &Record) -> (Record, Pruned) {
    match (a.is_causal(), b.is_causal()) {
        (true, true) => causal::merge(a, b),
        (false, false) => {
            (if b.precedence(a) == Ordering::Greater { b } else { a }.clone(), Pruned::new())
        }
        // A keyspace's mode is fixed, so only undetected corruption gets here. Replicas still
        // converge.
        (true, false) => (a.clone(), Pruned::new()),
        (false, true) => (b.clone(), Pruned::new()),
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Record(")?;
        for Version { dot, value, expires_at_ms } in self.versions() {
            write!(f, "{}@{}", dot.time, dot.actor)?;
            match value {
                Some(value) => write!(f, " {} bytes", value.len())?,
                None => f.write_str(" tombstone")?,
            }
            if let Some(at) = expires_at_ms {
                write!(f, " expires {at}")?;
            }
            f.write_str(", ")?;
        }
        if self.is_causal() {
            for (actor, time) in causal::siblings(self).discards() {
                write!(f, "discarded {time}@{}, ", ActorId(*actor))?;
            }
        }
        match self.ballot() {
            Some(ballot) => write!(f, "ballot {ballot})"),
            None => write!(f, "{})", if self.is_causal() { "causal" } else { "lww" }),
        }
    }
}
