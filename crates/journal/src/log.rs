//! Assembles commits from entries, and keeps the latest ones in memory.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::format::{Commit, Entry, Kind, decode, entry_key};
use crate::range::successor;
use crate::{Config, Corrupt, Found, Io, Mutant, Range};

/// The memory of a decoded change, with its receipt and its place in a table.
const CHANGE_BYTES: u64 = 384;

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
    last: u64,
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

/// The commits after a position: all that are not flushed, and those that memory allows.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    pub(crate) after: u64,
    commits: VecDeque<Logged>,
    /// The number of flushed commits.
    flushed: usize,
    pub(crate) flushed_bytes: u64,
    pub(crate) unflushed_bytes: u64,
}

impl Tail {
    pub(crate) fn push(&mut self, logged: Logged) {
        self.unflushed_bytes += logged.memory();
        self.commits.push_back(logged);
    }

    /// The commits from a position on, if they are all here.
    pub(crate) fn since(&self, position: u64) -> Option<impl Iterator<Item = &Logged>> {
        let start = self.commits.partition_point(|logged| logged.last < position);
        (position > self.after).then(|| self.commits.range(start..))
    }

    pub(crate) fn newest_first(&self) -> impl Iterator<Item = &Commit> {
        self.commits.iter().rev().map(|logged| &logged.commit)
    }

    pub(crate) fn set_flushed(&mut self, position: u64) {
        while let Some(logged) =
            self.commits.get(self.flushed).filter(|logged| logged.last <= position)
        {
            self.unflushed_bytes -= logged.memory();
            self.flushed_bytes += logged.memory();
            self.flushed += 1;
        }
    }

    pub(crate) fn shrink(&mut self, limit_bytes: u64, oldest_ms: u64) {
        while self.flushed > 0
            && let Some(logged) = self.commits.pop_front_if(|logged| {
                self.flushed_bytes > limit_bytes || logged.commit.state.unix_ms <= oldest_ms
            })
        {
            self.flushed_bytes -= logged.memory();
            self.flushed -= 1;
            self.after = logged.last;
        }
    }
}
