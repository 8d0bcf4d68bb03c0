//! Manual compaction of a key range or the whole database, on the caller's thread.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::engine::{Engine, lock};
use crate::compaction::busy::Busy;
use crate::compaction::pick::{Conflict, Pick, pick_range, rewrite};
use crate::compaction::reclaim::neighbors::Neighbors;
use crate::error::{Error, Result};
use crate::iter::{EdgeKind, Edges};
use crate::options::LEVELS;
use crate::version::{File, FileMeta, Version, hides};

/// Later passes of `compact_all` cover the tables that did not fit before, and the outputs of
/// concurrent compactions.
const PASSES: usize = 3;

impl Engine {
    /// Rewrites every table that may shrink, one at a time and within its level. Lower levels go
    /// first, so that the tombstones above them have nothing left to shadow.
    pub(crate) fn compact_all(&self) -> Result<()> {
        let last = if self.can_flush() { self.flush_and_trim()? } else { self.snapshots.visible() };
        let mut done = BTreeSet::new();
        for _ in 0..PASSES {
            let version = self.views.load().version.clone();
            let old = version.files().filter(|(_, file)| file.meta.oldest <= last);
            let numbers: Vec<u64> = old.map(|(_, file)| file.meta.number).collect();
            drop(version);
            for number in numbers.into_iter().rev() {
                if !done.contains(&number) {
                    done.extend(self.shrink(number)?);
                }
            }
        }
        self.shrink_values(|meta| meta.oldest <= last)?;
        self.clean().inspect_err(|error| self.poison(error))?;
        if self.can_flush() { self.renew_manifest() } else { Ok(()) }
    }

    /// Rewrites the selected value tables that have a dead value.
    fn shrink_values(&self, selects: impl Fn(&FileMeta) -> bool) -> Result<()> {
        let mut done = BTreeSet::new();
        for _ in 0..PASSES {
            let version = self.views.load().version.clone();
            let selected = version.value_files().filter(|(_, file)| selects(&file.meta));
            // A strong reference would keep each replaced file on the disk until the end.
            let files: Vec<_> = selected.map(|(_, file)| Arc::downgrade(file)).collect();
            drop(version);
            for file in files.iter().filter_map(Weak::upgrade) {
                let number = file.meta.number;
                if done.contains(&number) {
                    continue;
                }
                let has_dead_value = self.has_dead_value(&file)?;
                drop(file);
                done.extend(if has_dead_value { self.shrink(number)? } else { vec![number] });
            }
        }
        Ok(())
    }

    /// Rewrites a table if it may shrink and there is room. Returns the numbers of the new tables.
    pub(super) fn shrink(&self, number: u64) -> Result<Vec<u64>> {
        self.clean().inspect_err(|error| self.poison(error))?;
        let compacted = self.compact_when_free(|version, busy| {
            let (level, file) = version.all_files().find(|(_, file)| file.meta.number == number)?;
            if busy.blocks(level, file) {
                return Some(Err(Conflict));
            }
            if level < LEVELS && !self.may_shrink(version, level, file) {
                return None;
            }
            match self.fit(rewrite(level, file.clone()), u64::MAX, self.room(busy)) {
                None if !busy.is_empty() => Some(Err(Conflict)),
                pick => pick.map(Ok),
            }
        });
        match compacted {
            Err(error) if error.is_disk_full() => self.health.check().map(|()| Vec::new()),
            compacted => compacted.map(Option::unwrap_or_default),
        }
    }

    fn may_shrink(&self, version: &Version, level: usize, file: &Arc<File>) -> bool {
        let has_expired = || {
            let (now, policy) = (self.filter_time(), lock(&self.reclaimer.policy));
            policy.profiles.get(&file.meta.number).is_none_or(|it| it.own_garbage(now) > 0)
        };
        file.meta.tombstones > 0
            || version.dropped.iter().any(|range| hides(range, &file.meta))
            || !Neighbors::of(version, level, std::slice::from_ref(file)).newer.is_empty()
            || self.filter.is_some() && has_expired()
    }

    /// Compacts the tables that overlap a range, level by level, then rewrites those that could
    /// still shrink.
    pub(crate) fn compact_range(&self, edges: &Edges) -> Result<()> {
        self.flush_all()?;
        let (first, last) = bounds(edges);
        // Skip tables from this number on: they are outputs of this compaction.
        let newest = self.next_file.load(Ordering::Relaxed);
        for level in 0..LEVELS - 1 {
            self.compact_when_free(|version, busy| {
                pick_range(version, &self.limits(version), busy, level, first, last)
            })?;
        }
        let shrinks = |version: &Version, file: &File| {
            let hidden = version.dropped.iter().any(|range| hides(range, &file.meta));
            hidden || file.meta.tombstones > 0 || self.filter.is_some()
        };
        let overlaps =
            |meta: &FileMeta| meta.last() >= first && last.is_none_or(|last| meta.first() <= last);
        let rewrite_one = |version: &Version, busy: &Busy| {
            let wanted = |file: &File| {
                file.meta.number < newest && overlaps(&file.meta) && shrinks(version, file)
            };
            let (level, file) = version.files().find(|(_, file)| wanted(file))?;
            let conflicts = busy.conflicts([level; 2], file.meta.first(), file.meta.last());
            Some(if conflicts { Err(Conflict) } else { Ok(rewrite(level, Arc::clone(file))) })
        };
        while self.compact_when_free(rewrite_one)?.is_some() {}
        let flushed = self.views.load().version.flushed;
        self.shrink_values(|meta| meta.oldest <= flushed && overlaps(meta))
    }

    /// Runs one compaction, first waiting for conflicting ones. Returns the numbers of its new
    /// tables, or `None` if there was none to run.
    fn compact_when_free(
        &self,
        choose: impl Fn(&Version, &Busy) -> Option<Result<Pick, Conflict>>,
    ) -> Result<Option<Vec<u64>>> {
        loop {
            self.health.check()?;
            let mut state = self.jobs.state();
            let finished = state.finished();
            match choose(&self.views.load().version, &state.busy) {
                None => return Ok(None),
                Some(Ok(pick)) => {
                    let reservation = state.busy.reserve(&pick);
                    drop(state);
                    let tables = self.compact(&pick, reservation).inspect_err(|error| {
                        if !self.jobs.is_closing() && !error.is_disk_full() {
                            self.poison(error);
                        }
                    })?;
                    return Ok(Some(tables));
                }
                Some(Err(Conflict)) => {
                    drop(state);
                    self.jobs.wait_for_more(finished);
                    if self.jobs.is_closing() {
                        return Err(Error::Invalid("the database is closed"));
                    }
                }
            }
        }
    }
}

/// Returns the bounds of a range as inclusive keys. Treating exclusive bounds as inclusive compacts
/// slightly more than requested.
pub(super) fn bounds(edges: &Edges) -> (&[u8], Option<&[u8]>) {
    let last = (edges.upper.kind != EdgeKind::Open).then_some(edges.upper.key.as_slice());
    (&edges.lower.key, last)
}
