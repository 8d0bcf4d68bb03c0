//! Picks the value tables to rewrite, from the estimates of their garbage. It does no I/O.
//!
//! Rewriting a table of which a share `d` is dead writes `(1 - d) / d` bytes for each byte that it
//! frees. Under random overwrites, 40% costs 1.5 writes, and the tables take 1.3 times their live
//! values.

use std::sync::Arc;

use super::busy::Busy;
use super::pick::{Pick, join, small_runs};
use super::reclaim::census::Census;
use super::reclaim::policy::Mode;
use crate::version::values::{SHORT_LIVED, VALUE_LEVELS};
use crate::version::{File, Version};

/// The dead share from which a table is rewritten while the database takes writes. Short-lived
/// values are given more time to die.
const BUSY_SHARE: f64 = 0.4;
const BUSY_SHARE_SHORT_LIVED: f64 = 0.6;
const IDLE_SHARE: f64 = 0.25;
/// The share if space is short, and for the values of dropped ranges, which nothing will replace.
const URGENT_SHARE: f64 = 1.0 / 16.0;
/// A neighbour joins a rewrite if this share of it is dead, or if it has this share of the target
/// size. Without that, tables would only ever shrink.
const JOINED_SHARE: f64 = 0.25;
/// A rewrite has a block of each input in memory.
const MAX_JOINED: usize = 32;

/// A value table that is worth a rewrite.
pub(crate) struct Due {
    pub(crate) level: usize,
    /// Its position in the level.
    pub(crate) position: usize,
    dead_share: f64,
}

/// Returns the tables that are worth a rewrite, the best first. With `sweeps`, any garbage is.
pub(crate) fn due(version: &Version, census: &Census, mode: Mode, sweeps: bool) -> Vec<Due> {
    let mut tables = Vec::new();
    for level in VALUE_LEVELS {
        let least = match mode {
            _ if sweeps => f64::MIN_POSITIVE,
            Mode::Busy if level == SHORT_LIVED => BUSY_SHARE_SHORT_LIVED,
            Mode::Busy => BUSY_SHARE,
            Mode::Idle => IDLE_SHARE,
            Mode::ShortOfSpace => URGENT_SHARE,
        };
        for (position, file) in version.level(level).iter().enumerate() {
            let dead_share = census.dead_share(file);
            if dead_share >= least || census.dropped_share(file) >= URGENT_SHARE {
                tables.push(Due { level, position, dead_share });
            }
        }
    }
    tables.sort_by(|a, b| b.dead_share.total_cmp(&a.dead_share));
    tables
}

/// Builds the rewrite of a table that is due, with the neighbours that are worth joining to it.
pub(crate) fn with_neighbours(
    version: &Version,
    census: &Census,
    busy: &Busy,
    due: &Due,
    table_bytes: u64,
) -> Pick {
    let files = version.level(due.level);
    let live_bytes = |file: &File| file.meta.size - census.dead_bytes(file);
    let mut bytes = live_bytes(&files[due.position]);
    let mut count = 1;
    // A table that leaves nothing behind has no need for company.
    let is_joinable = bytes > 0 && due.level != SHORT_LIVED;
    let mut joins = |file: &&Arc<File>| {
        let is_worthwhile = census.dead_share(file) >= JOINED_SHARE
            || file.meta.size as f64 <= JOINED_SHARE * table_bytes as f64;
        let fits = count < MAX_JOINED && bytes + live_bytes(file) <= table_bytes;
        let joins = is_joinable && is_worthwhile && fits && !busy.blocks(due.level, file);
        if joins {
            bytes += live_bytes(file);
            count += 1;
        }
        joins
    };
    let before = files[..due.position].iter().rev().take_while(&mut joins).count();
    let after = files[due.position + 1..].iter().take_while(&mut joins).count();
    join(due.level, &files[due.position - before..=due.position + after])
}

/// Picks small tables to join, although they may have no garbage.
pub(crate) fn pick_small(
    version: &Version,
    busy: &Busy,
    table_bytes: u64,
    room: u64,
) -> Option<Pick> {
    VALUE_LEVELS.into_iter().find_map(|level| {
        let runs = small_runs(version.level(level), table_bytes).into_iter();
        runs.map(|run| join(level, &run[..run.len().min(MAX_JOINED)])).find(|pick| {
            pick.scratch() <= room && !pick.inputs.iter().any(|file| busy.blocks(level, file))
        })
    })
}
