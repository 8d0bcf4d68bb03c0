//! Assembles commits from entries, and keeps the latest ones in memory.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::format::{Commit, Entry, Kind, Mark, decode, entry_key};
use crate::range::successor;
use crate::{Config, Corrupt, Found, Io, Mutant, Range};

/// The memory of a decoded change with its receipt, and that of a deleted key besides its bytes.
const CHANGE_BYTES: u64 = 256;
const DELETION_BYTES: u64 = 48;
/// Replaying a change takes as long as reading this many bytes of entries.
const REPLAY_BYTES_PER_CHANGE: u64 = 128;

/// A commit, with the positions of its entries.
#[derive(Debug)]
pub(crate) struct Logged {
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) bytes: u64,
    pub(crate) commit: Commit,
}

impl Logged {
    pub(crate) fn decode(first: u64, last: u64, encoded: Bytes) -> Result<Self, Corrupt> {
        Ok(Self { first, last, bytes: encoded.len() as u64, commit: decode(encoded)? })
    }

    /// The work of replaying it, in bytes.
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
    /// The register and the value of the entry before it.
    pub(crate) previous: Option<(Bytes, Bytes)>,
    /// Later entries may be uncommitted, or not readable yet.
    pub(crate) last: u64,
    parts: Vec<Bytes>,
}

impl Reader {
    pub(crate) fn new(next: u64, last: u64) -> Self {
        Self { next, last, previous: None, parts: Vec::new() }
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

    /// The commits that a scan completes; `None` if the next entry is absent.
    pub(crate) fn read(
        &mut self,
        found: Found,
        config: &Config,
    ) -> Result<Option<Vec<Logged>>, Corrupt> {
        let start = self.next;
        let mut commits = Vec::new();
        for (key, value) in found.records {
            let entry: Entry = decode(value.clone())?;
            if entry.position != self.next || self.next > self.last {
                break;
            }
            // A new commit discards the parts of an unfinished one. The leader that began those was
            // deposed, and has acknowledged none of their writes.
            if entry.part == 0 && !config.omits(Mutant::KeepOrphanParts) {
                self.parts.clear();
            }
            if entry.part > self.parts.len() as u64 {
                break;
            }
            self.parts.push(entry.bytes);
            if !entry.has_more {
                let encoded = core::mem::take(&mut self.parts).concat().into();
                commits.push(Logged::decode(self.next - entry.part, self.next, encoded)?);
            }
            self.previous = Some((key, value));
            self.next += 1;
        }
        Ok((self.next > start).then_some(commits))
    }
}

/// The commits after a position: those that are *pinned*, and the earlier ones that memory allows.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    pub(crate) after: u64,
    commits: VecDeque<Logged>,
    /// The number of commits that are not pinned, and their memory.
    released: usize,
    pub(crate) released_bytes: u64,
    pub(crate) pinned_bytes: u64,
    /// The deletes of the commits that were dropped before their flush, oldest first.
    deletions: VecDeque<Deletion>,
    pub(crate) deletion_bytes: u64,
    flushed: Mark,
}

#[derive(Debug)]
struct Deletion {
    key: Box<[u8]>,
    version: u64,
    /// The highest version of its commit. Its own may be lower than earlier ones, if another
    /// journal has chosen it.
    commit_version: u64,
}

impl Tail {
    pub(crate) fn push(&mut self, logged: Logged) {
        self.pinned_bytes += logged.memory();
        self.commits.push_back(logged);
    }

    /// The commits from a position on, if they are all here.
    pub(crate) fn since(&self, position: u64) -> Option<impl Iterator<Item = &Logged>> {
        if position <= self.after {
            return None;
        }
        let start = self.commits.partition_point(|logged| logged.last < position);
        Some(self.commits.range(start..))
    }

    /// The keys that were deleted after a version, and when.
    pub(crate) fn deleted_since(&self, version: u64) -> impl Iterator<Item = (&[u8], u64)> {
        let commits = self.commits.iter().rev().map(|logged| &logged.commit);
        let commits = commits.take_while(move |commit| commit.state.version > version);
        let dropped = (self.deletions.iter().rev())
            .take_while(move |deletion| deletion.commit_version > version)
            .filter(move |deletion| deletion.version > version);
        commits
            .flat_map(move |commit| commit.deleted_since(version))
            .chain(dropped.map(|deletion| (&*deletion.key, deletion.version)))
    }

    pub(crate) fn set_flushed(&mut self, flushed: Mark) {
        self.flushed = flushed;
        self.release_while(|logged| logged.last <= flushed.position);
        while let Some(deletion) =
            self.deletions.pop_front_if(|deletion| deletion.commit_version <= flushed.state.version)
        {
            self.deletion_bytes -= DELETION_BYTES + deletion.key.len() as u64;
        }
        self.deletions.shrink_to(2 * self.deletions.len());
    }

    /// Lets the oldest pinned commits leave memory.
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
            // Nothing else shows that a key, which is absent as before, has existed meanwhile.
            if logged.last > self.flushed.position && !config.omits(Mutant::ForgetDeletions) {
                let commit_version = logged.commit.state.version;
                for (key, version) in logged.commit.deleted_since(0) {
                    self.deletion_bytes += DELETION_BYTES + key.len() as u64;
                    self.deletions.push_back(Deletion { key: key.into(), version, commit_version });
                }
            }
        }
    }
}
