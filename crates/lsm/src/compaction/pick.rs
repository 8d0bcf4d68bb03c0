//! Picks the next compaction from a version: its input tables and its output level. Picking does no
//! I/O and changes no state.
//!
//! - The level that exceeds its target the most goes first. L0 is scored by table count, other
//!   levels by size.
//! - From L0, the oldest tables are compacted together into the base level, the highest level in
//!   use.
//! - From any other level, the table with the smallest overlap ratio (overlapping bytes in the next
//!   level over its own size) is compacted. This keeps write amplification low for random writes,
//!   because the other tables accumulate more data in the meantime.
//! - A table that overlaps no table in the next level, and not too much in the level after that, is
//!   moved by a manifest edit alone (a trivial move).
//! - L0 tables that are tiny compared with the base level are merged with each other instead.
//! - A compaction whose output may not fit on the disk is split into smaller ones.
//! - When no other compaction is due, tables with entries in a dropped range are rewritten in
//!   place, and small tables in the last level are joined.

use std::sync::Arc;

use super::busy::Busy;
use crate::options::{LAST_LEVEL, LEVELS, LevelTargets, Options, TABLES_PER_LEVEL};
use crate::version::{File, Version, hides};

/// The thresholds that trigger and size compactions.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// Number of L0 tables that triggers a compaction.
    pub(crate) flushed_tables: usize,
    /// Target size of each level.
    pub(crate) targets: LevelTargets,
    /// The least size that a target has.
    pub(crate) smallest_target: u64,
    /// The level that L0 is compacted into. All levels between the two are empty.
    pub(crate) base: usize,
    /// Target table size in each level.
    pub(crate) table_bytes: [u64; LEVELS],
    /// The disk space that a compaction may use.
    pub(crate) room: u64,
}

impl Limits {
    /// Derives the limits for `version` from the options.
    pub(crate) fn new(options: &Options, version: &Version) -> Self {
        let targets = options.level_targets(version.bytes(LAST_LEVEL));
        let used =
            (1..LEVELS).find(|level| !version.levels[*level].is_empty()).unwrap_or(LAST_LEVEL);
        let flushed_tables = options.l0_compact;
        let table_bytes = targets.bytes.map(|bytes| options.level_table_bytes(bytes));
        let base = targets.base.min(used);
        Self {
            flushed_tables,
            targets,
            smallest_target: options.level_base_bytes,
            base,
            table_bytes,
            room: u64::MAX,
        }
    }

    /// Maximum overlap of an output table with the grandparent level, which bounds the cost of
    /// compacting that table later.
    pub(crate) fn overlap(&self, output: usize) -> u64 {
        10 * self.table_bytes[LAST_LEVEL.min(output + 1)]
    }

    /// Maximum number of bytes in one L0 compaction.
    fn batch(&self) -> u64 {
        // Less would rewrite the base level repeatedly. Taking all of L0 could exhaust the free
        // disk space.
        64 * self.table_bytes[0]
    }
}

/// The kind of compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Merge the tables and write new ones.
    Merge,
    /// Reassign the tables to the next level without rewriting them (a trivial move).
    Move,
    /// Rewrite the tables within their level.
    Rewrite,
}

/// Tables to be compacted.
#[derive(Clone)]
pub(crate) struct Pick {
    pub(crate) action: Action,
    pub(crate) level: usize,
    /// The output level.
    pub(crate) output: usize,
    /// Tables of `level`.
    pub(crate) inputs: Vec<Arc<File>>,
    /// Tables of `output` that overlap `inputs`.
    pub(crate) next: Vec<Arc<File>>,
    /// Tables one level below `output` that overlap `inputs` or `next`, in key order.
    pub(crate) grandparents: Vec<Arc<File>>,
    /// Whether each output table may overlap only one of `grandparents`.
    pub(crate) splits_finely: bool,
    /// The output size at which the compaction is abandoned, if its worst case does not fit.
    pub(crate) budget: Option<u64>,
}

impl Pick {
    /// Returns the most disk space that the compaction uses before it can delete its inputs.
    pub(crate) fn scratch(&self) -> u64 {
        let bytes = size(self.files());
        // Filters and compression differ between levels.
        let worst = if self.action == Action::Move { 0 } else { bytes + bytes / 16 };
        self.budget.unwrap_or(worst)
    }

    /// Returns all input tables.
    pub(crate) fn files(&self) -> impl Iterator<Item = &Arc<File>> {
        self.inputs.iter().chain(&self.next)
    }

    /// Returns the smallest and largest user key of the inputs.
    pub(crate) fn key_range(&self) -> (&[u8], &[u8]) {
        key_range(self.files()).expect("a compaction has tables")
    }
}

fn size<'a>(files: impl IntoIterator<Item = &'a Arc<File>>) -> u64 {
    files.into_iter().map(|file| file.meta.size).sum()
}

/// Returns the smallest and largest user key of `files`.
fn key_range<'a>(files: impl Iterator<Item = &'a Arc<File>>) -> Option<(&'a [u8], &'a [u8])> {
    files
        .map(|file| (file.meta.first(), file.meta.last()))
        .reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

/// Picks the next compaction. Returns `None` if none is due, or if all candidates conflict with
/// running compactions or need too much space.
pub(crate) fn pick(version: &Version, limits: &Limits, busy: &Busy) -> Option<Pick> {
    let mut levels: Vec<(f64, usize)> =
        (0..LEVELS - 1).map(|level| (score(version, limits, level), level)).collect();
    levels.retain(|(score, _)| *score >= 1.0);
    levels.sort_by(|a, b| b.0.total_cmp(&a.0));
    let chosen = levels.iter().find_map(|(_, level)| match level {
        0 => pick_tiny(version, limits, busy).or_else(|| pick_flushed(version, limits, busy)),
        level => pick_cheapest(version, limits, busy, *level),
    });
    let chosen =
        chosen.or_else(|| hidden(version, busy).find(|pick| pick.scratch() <= limits.room));
    chosen.or_else(|| pick_small(version, limits, busy))
}

/// Returns the compaction score of a level. A score of 1 or more means that a compaction is due.
pub(crate) fn score(version: &Version, limits: &Limits, level: usize) -> f64 {
    match level {
        0 => version.levels[0].len() as f64 / limits.flushed_tables as f64,
        _ if version.levels[level].is_empty() => 0.0,
        // A level without a target is left over from when the database was larger, and is always
        // due. L0 goes into it until it is empty, so its priority has to grow with its size.
        _ if level < limits.targets.base => {
            (version.bytes(level) as f64 / limits.smallest_target as f64).max(1.0)
        }
        _ => version.bytes(level) as f64 / limits.targets.bytes[level] as f64,
    }
}

/// Returns the compaction debt: the total number of bytes by which the levels exceed their targets.
pub(crate) fn debt(version: &Version, limits: &Limits) -> u64 {
    let flushed = version.levels[0].len().saturating_sub(limits.flushed_tables);
    let above: u64 = (1..LEVELS - 1)
        .map(|level| version.bytes(level).saturating_sub(limits.targets.bytes[level]))
        .sum();
    above + version.levels[0].iter().take(flushed).map(|file| file.meta.size).sum::<u64>()
}

/// Picks the oldest L0 tables. Newer ones can stay in L0, because they shadow older data in any
/// level.
fn pick_flushed(version: &Version, limits: &Limits, busy: &Busy) -> Option<Pick> {
    let mut bytes = 0;
    let oldest = version.levels[0].iter().rev().take_while(|file| {
        let fits = bytes == 0 || bytes + file.meta.size <= limits.batch();
        bytes += file.meta.size;
        fits
    });
    let mut inputs: Vec<_> = oldest.cloned().collect();
    let whole = downward(version, limits, busy, 0, limits.base, inputs.clone())?;
    if whole.scratch() <= limits.room {
        return Some(whole);
    }
    // Use the empty level above the base level as a staging area, from which the data moves down
    // one table at a time.
    let output = (limits.base - 1).max(1);
    while let Some(pick) = downward(version, limits, busy, 0, output, inputs.clone()) {
        if pick.scratch() <= limits.room {
            return Some(Pick { splits_finely: true, ..pick });
        }
        inputs.pop();
    }
    None
}

/// Merges all of L0 within L0, if it is too small to justify a rewrite of the base level. Early
/// flushes of an idle database produce such tables.
fn pick_tiny(version: &Version, limits: &Limits, busy: &Busy) -> Option<Pick> {
    let files = &version.levels[0];
    let ((first, last), bytes) = (key_range(files.iter())?, size(files.iter()));
    let is_tiny = bytes < limits.table_bytes[0] / 4
        && bytes < size(version.overlapping(limits.base, first, last)) / 16;
    let pick = Pick { inputs: files.to_vec(), ..rewrite(0, files[0].clone()) };
    let may_run = pick.scratch() <= limits.room && !busy.conflicts([0; 2], first, last);
    (is_tiny && files.len() > 1 && may_run).then_some(pick)
}

/// Joins small neighbours in the last level. Sequential writes and backfills put tables there that
/// no other compaction reads.
fn pick_small(version: &Version, limits: &Limits, busy: &Busy) -> Option<Pick> {
    let runs = small_runs(&version.levels[LAST_LEVEL], limits.table_bytes[LAST_LEVEL]);
    runs.into_iter().map(|run| join(LAST_LEVEL, run)).find(|pick| {
        let (first, last) = pick.key_range();
        pick.scratch() <= limits.room && !busy.conflicts([LAST_LEVEL; 2], first, last)
    })
}

/// Returns the runs of neighbours that are worth joining, because their level has many more tables
/// than its size needs.
pub(super) fn small_runs(files: &[Arc<File>], table_bytes: u64) -> Vec<&[Arc<File>]> {
    const MIN_JOINED: usize = 4;
    /// A table is tiny if this many fit into one. A level may have as many of them.
    const TINY: u64 = 64;
    let needed = TABLES_PER_LEVEL.max(size(files) / table_bytes);
    let tiny_bytes = table_bytes / TINY;
    // Joining only the tiny ones keeps a growing table from being rewritten for every few of them.
    let largest = if files.len() as u64 > 4 * needed {
        table_bytes
    } else if files.iter().filter(|file| file.meta.size <= tiny_bytes).count() as u64 > TINY {
        tiny_bytes
    } else {
        return Vec::new();
    };
    let mut bytes = 0;
    let runs = files.chunk_by(|file, next| {
        bytes += file.meta.size;
        let fits =
            file.meta.size.max(next.meta.size) <= largest && bytes + next.meta.size <= table_bytes;
        if !fits {
            bytes = 0;
        }
        fits
    });
    runs.filter(|run| run.len() >= MIN_JOINED).collect()
}

/// Builds a compaction that rewrites neighbours together, within their level.
pub(super) fn join(level: usize, files: &[Arc<File>]) -> Pick {
    Pick { inputs: files.to_vec(), ..rewrite(level, files[0].clone()) }
}

/// Picks the table with the smallest overlap ratio.
fn pick_cheapest(version: &Version, limits: &Limits, busy: &Busy, level: usize) -> Option<Pick> {
    let cost = |file: &Arc<File>| {
        let below = version.overlapping(level + 1, file.meta.first(), file.meta.last());
        below.map(|file| file.meta.size).sum::<u64>() as f64 / file.meta.size.max(1) as f64
    };
    let mut files: Vec<(f64, &Arc<File>)> =
        version.levels[level].iter().map(|file| (cost(file), file)).collect();
    files.sort_by(|a, b| a.0.total_cmp(&b.0));
    let picks = || {
        let pick = |file: &Arc<File>| {
            downward(version, limits, busy, level, level + 1, vec![file.clone()])
        };
        files.iter().filter_map(move |(_, file)| pick(file))
    };
    let fits = |pick: &Pick| pick.scratch() <= limits.room;
    picks().find(fits).or_else(|| {
        // Cut a table into pieces that each overlap one table of the next level.
        let cut = |pick: Pick| Pick {
            splits_finely: true,
            grandparents: pick.next,
            ..rewrite(level, pick.inputs[0].clone())
        };
        picks().filter(|pick| pick.next.len() > 1).map(cut).find(fits)
    })
}

/// Builds a compaction of `inputs` into a lower level, unless it conflicts with a running one.
fn downward(
    version: &Version,
    limits: &Limits,
    busy: &Busy,
    level: usize,
    output: usize,
    inputs: Vec<Arc<File>>,
) -> Option<Pick> {
    let (first, last) = key_range(inputs.iter())?;
    let next: Vec<_> = version.overlapping(output, first, last).cloned().collect();
    let (first, last) = key_range(inputs.iter().chain(&next)).expect("there are inputs");
    if busy.conflicts([level, output], first, last) {
        return None;
    }
    let grandparents: Vec<_> = match output + 1 {
        LEVELS => Vec::new(),
        below => version.overlapping(below, first, last).cloned().collect(),
    };
    let overlap: u64 = grandparents.iter().map(|file| file.meta.size).sum();
    let hidden =
        inputs.iter().any(|file| version.dropped.iter().any(|range| hides(range, &file.meta)));
    let moves =
        next.is_empty() && inputs.len() == 1 && overlap <= limits.overlap(output) && !hidden;
    let action = if moves { Action::Move } else { Action::Merge };
    let plain = rewrite(level, inputs[0].clone());
    Some(Pick { action, output, inputs, next, grandparents, ..plain })
}

/// Yields a rewrite for each table that has entries in a dropped range and is not being compacted.
pub(crate) fn hidden(version: &Version, busy: &Busy) -> impl Iterator<Item = Pick> {
    let wanted = |(level, file): &(usize, &Arc<File>)| {
        version.dropped.iter().any(|range| hides(range, &file.meta))
            && !busy.conflicts([*level; 2], file.meta.first(), file.meta.last())
    };
    version.files().filter(wanted).map(|(level, file)| rewrite(level, file.clone()))
}

/// Builds a compaction that rewrites one table within its level.
pub(crate) fn rewrite(level: usize, file: Arc<File>) -> Pick {
    let (action, inputs, next, grandparents) = (Action::Rewrite, vec![file], vec![], vec![]);
    Pick {
        action,
        level,
        output: level,
        inputs,
        next,
        grandparents,
        splits_finely: false,
        budget: None,
    }
}

/// Builds a compaction of all tables in `level` that overlap a user key range, into the next level
/// in use. Returns `None` if there are no such tables, and `Err` on a conflict with a running
/// compaction.
pub(crate) fn pick_range(
    version: &Version,
    limits: &Limits,
    busy: &Busy,
    level: usize,
    first: &[u8],
    last: Option<&[u8]>,
) -> Option<Result<Pick, Conflict>> {
    let wanted = |file: &&Arc<File>| {
        file.meta.last() >= first && last.is_none_or(|last| file.meta.first() <= last)
    };
    let mut inputs: Vec<_> = version.levels[level].iter().filter(wanted).cloned().collect();
    if inputs.is_empty() {
        return None;
    }
    if level == 0 {
        inputs = version.levels[0].to_vec();
    }
    let output = (level + 1).max(limits.base);
    let pick = downward(version, limits, busy, level, output, inputs);
    Some(pick.ok_or(Conflict))
}

/// The compaction conflicts with a running one.
#[derive(Debug)]
pub(crate) struct Conflict;
