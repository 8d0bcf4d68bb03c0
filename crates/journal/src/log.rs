//! Reads the log: assembles commits from entries, and keeps the latest commits in memory.

mod decoder;
pub(crate) mod slice;

use std::collections::VecDeque;

use bytes::Bytes;

use self::slice::{Bulky, Slice};
use crate::format::{Commit, Entry, Kind, Mark, decode, entry_key};
use crate::range::successor;
use crate::{Config, Corrupt, Found, Io, Mutant, Range};

pub(crate) use decoder::Decoder;

/// The estimated memory of a decoded change with its receipt.
const CHANGE_BYTES: u64 = 256;
/// The estimated memory of a delete in [`Deletions`], without the bytes of its key.
const DELETION_BYTES: u64 = 48;
/// Replaying a change takes as long as reading this many bytes of entries.
const REPLAY_BYTES_PER_CHANGE: u64 = 128;

/// A commit, with the positions of its first and last entry, and its encoded size.
#[derive(Debug, Default)]
pub(crate) struct Logged {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) bytes: u64,
    pub(crate) commit: Bulky<Commit>,
    pub(crate) deletions: Deletions,
    /// An upper bound for the rows that the commit adds to a table, with those of the expiry index.
    pub(crate) most_rows: usize,
}

/// The keys that one commit deletes. They share a buffer, so that they are freed in constant time.
#[derive(Debug, Default)]
pub(crate) struct Deletions {
    keys: Vec<u8>,
    /// For each delete, the place of its key in `keys`, and its version.
    deletes: Vec<(core::ops::Range<usize>, u64)>,
}

impl Deletions {
    fn push(&mut self, key: &[u8], version: u64) {
        let start = self.keys.len();
        self.keys.extend_from_slice(key);
        self.deletes.push((start..self.keys.len(), version));
    }

    fn since(&self, version: u64) -> impl DoubleEndedIterator<Item = (&[u8], u64)> {
        let later = self.deletes.iter().filter(move |(_, deleted_at)| *deleted_at > version);
        later.map(|(place, deleted_at)| (&self.keys[place.clone()], *deleted_at))
    }

    fn memory(&self) -> u64 {
        DELETION_BYTES * self.deletes.len() as u64 + self.keys.len() as u64
    }
}

impl Logged {
    /// The work of replaying this commit, expressed as a number of bytes to read.
    pub(crate) fn replay_cost(&self) -> u64 {
        self.bytes + REPLAY_BYTES_PER_CHANGE * self.commit.changes.len() as u64
    }

    fn memory(&self) -> u64 {
        self.bytes
            + CHANGE_BYTES
                * self
                    .commit
                    .changes
                    .len()
                    .max(self.commit.receipts.len())
                    .max(self.commit.notices.len())
                    .max(1) as u64
    }
}

/// Reads consecutive entries from the registers.
#[derive(Debug)]
pub(crate) struct Reader {
    /// The position to read next.
    pub(crate) next: u64,
    /// The register and the value of the last entry that was read. Recovery proposes it again.
    pub(crate) previous: Option<(Bytes, Bytes)>,
    /// The last position to read. Later entries may be uncommitted, or not readable yet.
    pub(crate) last: u64,
    parts: Vec<Bytes>,
    /// The commits of the last scan that are not decoded yet.
    undecoded: VecDeque<Decoder>,
    /// Those that are; `None` if that scan has not found the entry at `next`.
    commits: Option<Vec<Logged>>,
}

impl Reader {
    pub(crate) fn new(next: u64, last: u64) -> Self {
        Self {
            next,
            last,
            previous: None,
            parts: Vec::new(),
            undecoded: VecDeque::new(),
            commits: None,
        }
    }

    pub(crate) fn scan(&self, config: &Config) -> Io {
        Io::Scan(self.range(config))
    }

    pub(crate) fn range(&self, config: &Config) -> Range {
        Range {
            end: Some(successor(&entry_key(self.next, config.slots))),
            reverse: true,
            ..Range::default().registers(Kind::Entry)
        }
    }

    /// Consumes the result of a scan, and returns the commits whose last entry it has. Returns
    /// `None` if the entry at `next` is absent.
    pub(crate) fn read(
        &mut self,
        found: Found,
        config: &Config,
    ) -> Result<Option<Vec<Logged>>, Corrupt> {
        self.read_slice(found, config, &mut Slice::unlimited())?;
        Ok(self.take_commits())
    }

    /// Like [`Self::read`], in slices. Returns whether the commits are ready for
    /// [`Self::take_commits`]. If not, the next call continues, and ignores its `found`.
    pub(crate) fn read_slice(
        &mut self,
        found: Found,
        config: &Config,
        slice: &mut Slice,
    ) -> Result<bool, Corrupt> {
        if self.undecoded.is_empty() {
            self.assemble(found, config)?;
        }
        while let Some(decoder) = self.undecoded.front_mut() {
            let Some(logged) = decoder.advance(slice, config)? else { return Ok(false) };
            self.undecoded.pop_front();
            self.commits.get_or_insert_default().push(logged);
        }
        Ok(true)
    }

    pub(crate) fn take_commits(&mut self) -> Option<Vec<Logged>> {
        assert!(self.undecoded.is_empty(), "all commits of a scan are decoded first");
        self.commits.take()
    }

    fn assemble(&mut self, found: Found, config: &Config) -> Result<(), Corrupt> {
        let start = self.next;
        for (key, value) in found.records {
            let entry: Entry = decode(value.clone())?;
            if entry.position != self.next || self.next > self.last {
                break;
            }
            // An entry that starts a commit discards the parts of an unfinished one. The leader
            // that wrote those parts was deposed before the last, so it has acknowledged none of
            // their writes.
            if entry.part == 0 && !config.omits(Mutant::KeepOrphanParts) {
                self.parts.clear();
            }
            if entry.part > self.parts.len() as u64 {
                break;
            }
            self.parts.push(entry.bytes);
            if !entry.has_more {
                let parts = core::mem::take(&mut self.parts);
                let first = self.next - entry.part;
                self.undecoded.push_back(Decoder::of_parts(first, self.next, parts));
            }
            self.previous = Some((key, value));
            self.next += 1;
        }
        self.commits = (self.next > start).then(Vec::new);
        Ok(())
    }
}

/// The latest commits, in memory: all those after the position `after`.
///
/// A commit is *pinned* at first. Once it is *released*, at the latest when it is flushed, it is
/// only cached, and is dropped when memory is short or its retention period is over.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    pub(crate) after: u64,
    commits: VecDeque<Logged>,
    /// The number of released commits, which are at the front of `commits`.
    released: usize,
    pub(crate) released_bytes: u64,
    pub(crate) pinned_bytes: u64,
    /// The deletes of the unflushed commits that were dropped from memory, oldest first.
    dropped: VecDeque<Dropped>,
    pub(crate) deletion_bytes: u64,
    /// An upper bound for the versions of the deletes that are no longer in memory.
    pub(crate) forgotten_version: u64,
    flushed: Mark,
}

#[derive(Debug)]
struct Dropped {
    deletions: Deletions,
    /// The highest version of the commit. The list is sorted by this and not by the versions of the
    /// deletes, which can be out of order if another journal has coordinated the transaction.
    commit_version: u64,
}

impl Tail {
    pub(crate) fn push(&mut self, logged: Logged) {
        self.pinned_bytes += logged.memory();
        self.commits.push_back(logged);
    }

    /// The commits from a position on; `None` if some of them are no longer in memory.
    pub(crate) fn since(&self, position: u64) -> Option<impl Iterator<Item = &Logged>> {
        if position <= self.after {
            return None;
        }
        let start = self.commits.partition_point(|logged| logged.last < position);
        Some(self.commits.range(start..))
    }

    /// The keys that were deleted at a version above `version`, each with the version of its
    /// delete.
    pub(crate) fn deleted_since(&self, version: u64) -> impl Iterator<Item = (&[u8], u64)> {
        let kept = (self.commits.iter().rev())
            .take_while(move |logged| logged.commit.state.version > version)
            .flat_map(move |logged| logged.deletions.since(version));
        let dropped = (self.dropped.iter().rev())
            .take_while(move |dropped| dropped.commit_version > version)
            .flat_map(move |dropped| dropped.deletions.since(version).rev());
        kept.chain(dropped)
    }

    pub(crate) fn set_flushed(&mut self, flushed: Mark) {
        self.flushed = flushed;
        self.release_while(|logged| logged.last <= flushed.position);
        while let Some(dropped) =
            self.dropped.pop_front_if(|dropped| dropped.commit_version <= flushed.state.version)
        {
            self.deletion_bytes -= dropped.deletions.memory();
            self.forgotten_version = self.forgotten_version.max(dropped.commit_version);
        }
        self.dropped.shrink_to(2 * self.dropped.len());
    }

    /// Releases the oldest pinned commits, as long as `may_leave` accepts them.
    pub(crate) fn release_while(&mut self, may_leave: impl Fn(&Logged) -> bool) {
        while let Some(logged) = self.commits.get(self.released)
            && may_leave(logged)
        {
            self.pinned_bytes -= logged.memory();
            self.released_bytes += logged.memory();
            self.released += 1;
        }
    }

    pub(crate) fn shrink(&mut self, limit_bytes: u64, oldest_ms: u64, config: &Config) {
        while self.released > 0
            && let Some(logged) = self.commits.pop_front_if(|logged| {
                self.released_bytes > limit_bytes || logged.commit.state.unix_ms <= oldest_ms
            })
        {
            self.released_bytes -= logged.memory();
            self.released -= 1;
            self.after = logged.last;
            if logged.deletions.deletes.is_empty() || config.omits(Mutant::ForgetDeletions) {
                continue;
            }
            // Deletes are the only trace of a key that was created and deleted again, which a
            // client that watches the absent key must notice. Remember those of an unflushed
            // commit. For the others, note how far the gap reaches, so that an older watch fails.
            let commit_version = logged.commit.state.version;
            if logged.last > self.flushed.position {
                self.deletion_bytes += logged.deletions.memory();
                self.dropped.push_back(Dropped { deletions: logged.deletions, commit_version });
            } else {
                self.forgotten_version = self.forgotten_version.max(commit_version);
            }
        }
    }
}
