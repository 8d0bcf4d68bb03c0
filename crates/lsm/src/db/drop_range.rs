//! Range deletion. The memtables are flushed first, and then one manifest edit hides the range in
//! all tables. The same edit removes tables that lie entirely within the range.

use super::engine::Engine;
use crate::compaction::pick::rewrite;
use crate::error::Result;
use crate::iter::{EdgeKind, Edges};
use crate::version::Dropped;

impl Engine {
    /// Deletes all keys that are currently in the range.
    pub(crate) fn drop_range(&self, edges: &Edges) -> Result<()> {
        // Holding the WAL lock blocks writes, so all dropped entries are in tables and later writes
        // get higher sequence numbers.
        let mut log = self.lock_log();
        self.check()?;
        self.seal(&mut log).inspect_err(|error| self.poison(error))?;
        let upto = log.writer.last_sequence();
        self.flush_upto(upto)?;
        let Some(range) = dropped(edges, self.new_number(), upto) else { return Ok(()) };

        // Skip tables under compaction. Their outputs will be compacted again.
        let mut state = self.jobs.state();
        let mut picks = Vec::new();
        for (level, file) in self.views.load().version.files() {
            let (first, last) = (file.meta.first(), file.meta.last());
            if range.contains(first)
                && range.contains(last)
                && !state.busy.conflicts([level; 2], first, last)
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
                let mut dropped = version.dropped.to_vec();
                // Ranges contained in the new one are redundant.
                dropped.retain(|old| !range.includes(old));
                dropped.push(range);
                edit.dropped = Some(dropped);
            },
            None,
        );
        self.jobs.finish(|state| {
            reservations.iter().for_each(|reservation| state.busy.release(*reservation))
        });
        installed
    }
}

/// Converts `edges` to the stored, half-open form. Returns `None` if the range is empty.
fn dropped(edges: &Edges, id: u64, upto: u64) -> Option<Dropped> {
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
    (!empty).then(|| Dropped { id, start: start.into(), end, upto })
}
