//! Range deletion. The memtables are flushed first, and then one manifest edit hides the ranges in
//! all tables. The same edit removes tables that lie entirely within a range. Writes continue
//! meanwhile: they have higher sequence numbers, which the ranges do not cover.

use super::engine::{Engine, lock};
use crate::compaction::pick::rewrite;
use crate::error::Result;
use crate::iter::{EdgeKind, Edges};
use crate::key::Sequence;
use crate::version::{Dropped, hides};

/// Maximum number of dropped ranges that await compaction. Reads check each of them.
const MAX_DROPPED: usize = 512;

impl Engine {
    /// Deletes all keys that are currently in the ranges.
    pub(crate) fn drop_ranges(&self, ranges: &[Edges]) -> Result<()> {
        let upto = self.flush_and_trim()?;
        let ranges: Vec<_> = ranges.iter().filter_map(|edges| dropped(edges, upto)).collect();
        for ranges in ranges.chunks(MAX_DROPPED) {
            self.retire_dropped(MAX_DROPPED - ranges.len())?;
            self.hide(ranges, upto)?;
        }
        Ok(())
    }

    /// Rewrites tables until at most `keep` dropped ranges remain, as far as the disk has room.
    fn retire_dropped(&self, keep: usize) -> Result<()> {
        let mut tried = Vec::new();
        loop {
            let version = self.views.load().version.clone();
            let mut tables = version.files().map(|(_, file)| &file.meta);
            let next = tables.find(|meta| {
                version.dropped.len() > keep
                    && !tried.contains(&meta.number)
                    && version.dropped.iter().any(|range| hides(range, meta))
            });
            let Some(number) = next.map(|meta| meta.number) else { return Ok(()) };
            drop(tables);
            drop(version);
            tried.push(number);
            self.shrink(number)?;
        }
    }

    /// Installs dropped ranges. All entries up to `upto` must be in tables.
    fn hide(&self, ranges: &[Dropped], upto: Sequence) -> Result<()> {
        // Skip tables under compaction. Their outputs will be compacted again.
        let mut state = self.jobs.state();
        let mut picks = Vec::new();
        for (level, file) in self.views.load().version.all_files() {
            let (first, last) = (file.meta.first(), file.meta.last());
            if file.meta.newest <= upto
                && ranges.iter().any(|range| range.contains(first) && range.contains(last))
                && !state.busy.blocks(level, file)
            {
                picks.push(rewrite(level, file.clone()));
            }
        }
        // The picks may overlap within a level, so reserve them together.
        let reservations: Vec<u64> =
            picks.iter().map(|pick| state.busy.reserve_together(pick)).collect();
        drop(state);
        let installed = self.install(
            |version, edit| {
                edit.removed
                    .extend(picks.iter().map(|pick| (pick.level, pick.inputs[0].meta.number)));
                // Allocated under the manifest lock, so that ids are installed in ascending order.
                let id = self.new_number();
                let mut dropped = version.dropped.to_vec();
                // Ranges contained in a new one are redundant.
                dropped.retain(|old| !ranges.iter().any(|range| range.includes(old)));
                dropped.extend(ranges.iter().map(|range| Dropped { id, ..range.clone() }));
                edit.dropped = Some(dropped);
            },
            None,
        );
        if installed.is_ok() {
            let removed = picks.iter().map(|pick| pick.inputs[0].meta.size).sum();
            self.counters.reclaimed_bytes.add(removed);
            // The other value tables may each have a few values of the ranges.
            let value_bytes = self.views.load().version.value_bytes();
            lock(&self.reclaimer.policy).census.note_drop(ranges, value_bytes);
        }
        drop(picks);
        self.jobs.finish(|state| {
            reservations.iter().for_each(|reservation| state.busy.release(*reservation))
        });
        installed
    }
}

/// Converts `edges` to the stored, half-open form, without an id. Returns `None` if it is empty.
fn dropped(edges: &Edges, upto: Sequence) -> Option<Dropped> {
    let mut start = edges.lower.key.clone();
    if edges.lower.kind == EdgeKind::Excluded {
        start.push(0);
    }
    let mut end = edges.upper.key.clone();
    if edges.upper.kind == EdgeKind::Included {
        end.push(0);
    }
    let end = (edges.upper.kind != EdgeKind::Open).then(|| end.into_boxed_slice());
    let empty = end.as_deref().is_some_and(|end| end <= start.as_slice());
    (!empty).then(|| Dropped { id: 0, start: start.into(), end, upto })
}
