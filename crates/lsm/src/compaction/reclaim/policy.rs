//! Decides when garbage is worth a flush or a rewrite. It does no I/O, and time is an argument.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::census::Census;
use super::profile::Profile;
use crate::key::Sequence;
use crate::version::{File, Version};

/// A database is idle if it has taken less than `IDLE_BYTES` of writes in `IDLE_AFTER`.
const IDLE_AFTER: Duration = Duration::from_secs(2);
const IDLE_BYTES: u64 = 16 << 10;
/// The time since the last flush after which a memtable with garbage is flushed.
const FLUSH_AFTER_SHORT: Duration = Duration::from_secs(2);
const FLUSH_AFTER_IDLE: Duration = Duration::from_secs(8);
const FLUSH_AFTER_BUSY: Duration = Duration::from_secs(60);
/// An idle database of at most this size reclaims any amount of garbage, once per `SWEEP_INTERVAL`.
const SMALL_BYTES: u64 = 8 << 20;
const SWEEP_INTERVAL: Duration = Duration::from_secs(4);
/// Overwritten values count as garbage from this share of a table on. Less is normal in a tree,
/// and regular compactions remove it.
const OVERWRITTEN_SHARE: f64 = 0.4;

/// The situation of the database, which determines how much effort garbage is worth.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    #[default]
    Busy,
    Idle,
    ShortOfSpace,
}

/// What the database looks like at a tick.
pub(crate) struct Observed {
    pub(crate) now: Duration,
    pub(crate) user_bytes: u64,
    pub(crate) flushes: u64,
    pub(crate) is_short_of_space: bool,
    /// The next file number.
    pub(crate) next_file: u64,
}

/// What is known about the garbage in the active memtable.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Inspected {
    /// Entries up to this sequence number have been inspected.
    pub(crate) upto: Sequence,
    /// The earliest time of the filter's clock at which one of them is or creates garbage.
    pub(crate) garbage_at: Option<u64>,
    /// The estimated bytes of stored values that they replace.
    pub(crate) replaced_bytes: u64,
}

/// The state of space reclamation.
#[derive(Default)]
pub(crate) struct Policy {
    /// The profile of each table, by number.
    pub(crate) profiles: BTreeMap<u64, Profile>,
    pub(crate) inspected: Inspected,
    pub(crate) census: Census,
    pub(crate) mode: Mode,
    /// The start of the current idle period, and the bytes written before it.
    calm_since: (Duration, u64),
    /// The start of the window in which writes are counted.
    window: Duration,
    /// When the number of flushes last changed, and to what.
    flushed: (Duration, u64),
    /// When the last sweep of a small database started. It covers the tables below this number.
    sweep: (Duration, u64),
}

impl Policy {
    /// Updates the mode, and returns whether a memtable with garbage should be flushed now.
    pub(crate) fn tick(&mut self, observed: &Observed) -> bool {
        let Observed { now, user_bytes, flushes, is_short_of_space, next_file } = *observed;
        if user_bytes - self.calm_since.1 >= IDLE_BYTES {
            (self.calm_since, self.window) = ((now, user_bytes), now);
        } else if now >= self.window + IDLE_AFTER {
            (self.calm_since.1, self.window) = (user_bytes, now);
        }
        if flushes != self.flushed.1 {
            (self.flushed, self.inspected) = ((now, flushes), Inspected::default());
        }
        if now >= self.sweep.0 + SWEEP_INTERVAL {
            self.sweep = (now, next_file);
        }
        let flush_after;
        (self.mode, flush_after) = if is_short_of_space {
            (Mode::ShortOfSpace, FLUSH_AFTER_SHORT)
        } else if now >= self.calm_since.0 + IDLE_AFTER {
            (Mode::Idle, FLUSH_AFTER_IDLE)
        } else {
            (Mode::Busy, FLUSH_AFTER_BUSY)
        };
        now >= self.flushed.0 + flush_after
    }

    /// Estimates the garbage in each table that has any, at a time of the filter's clock. Tables
    /// with writes after `baseline` are left out, because what those have replaced must stay.
    pub(crate) fn garbage<'a>(
        &self,
        version: &'a Version,
        now: u64,
        baseline: Sequence,
    ) -> Vec<Garbage<'a>> {
        let mut shadowed = BTreeMap::<u64, u64>::new();
        let files = || version.files().filter(|(_, file)| file.meta.newest <= baseline);
        let profiles = files().filter_map(|(_, file)| self.profiles.get(&file.meta.number));
        for (number, bytes) in profiles.flat_map(|profile| &profile.shadowed) {
            *shadowed.entry(*number).or_default() += bytes;
        }
        let garbage = files().map(|(level, file)| {
            let number = &file.meta.number;
            let own = self.profiles.get(number).map_or(0, |profile| profile.own_garbage(now));
            let bytes = own.saturating_add(shadowed.get(number).copied().unwrap_or(0));
            let is_overwritten = self.census.dead_share(file) >= OVERWRITTEN_SHARE;
            let bytes =
                if is_overwritten { bytes.max(self.census.dead_bytes(file)) } else { bytes };
            Garbage { level, file, bytes: bytes.min(file.meta.size) }
        });
        garbage.filter(|garbage| garbage.bytes > 0).collect()
    }

    /// Returns whether any amount of garbage is worth a rewrite.
    pub(crate) fn sweeps(&self, version: &Version) -> bool {
        self.mode != Mode::Busy && version.total_bytes() <= SMALL_BYTES
    }

    /// Returns the tables of the tree that are worth rewriting, the best first.
    pub(crate) fn candidates<'a>(
        &self,
        version: &'a Version,
        now: u64,
        baseline: Sequence,
    ) -> Vec<Garbage<'a>> {
        // A rewrite reads at most this many bytes per byte that it reclaims.
        let effort = match self.mode {
            Mode::Busy => 2,
            Mode::Idle => 8,
            Mode::ShortOfSpace => 32,
        };
        let sweeps = self.sweeps(version);
        let mut tables = self.garbage(version, now, baseline);
        tables.retain(|Garbage { file, bytes, .. }| {
            bytes.saturating_mul(effort) >= file.meta.size
                || sweeps && file.meta.number < self.sweep.1
        });
        // Lower levels go first, so that one rewrite of the tombstones above them is enough.
        let share = |garbage: &Garbage<'_>| garbage.bytes as f64 / garbage.file.meta.size as f64;
        tables.sort_by(|a, b| b.level.cmp(&a.level).then(share(b).total_cmp(&share(a))));
        tables
    }
}

/// The estimated garbage in one table.
pub(crate) struct Garbage<'a> {
    pub(crate) level: usize,
    pub(crate) file: &'a Arc<File>,
    pub(crate) bytes: u64,
}
