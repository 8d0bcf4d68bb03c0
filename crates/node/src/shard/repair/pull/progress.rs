//! Records how far a pull has come. That is appended after the records, to the same log, so no
//! crash keeps it without them.

use super::{Gap, Pull, Stage};
use crate::RepairMutant;
use crate::message::repair::Since;
use crate::shard::repair::Env;
use crate::shard::store::cursors::{Cursor, Stream};

impl Pull {
    /// Continues a stream from its saved position, if there is one.
    pub(super) fn resume(&mut self, env: &Env<'_>) {
        let state = env.store.cursors().get(self.partition);
        match state.and_then(|state| state.streams.get(&self.node)) {
            None => {}
            Some(Stream::Finished) => self.stage = Stage::Confirm,
            Some(Stream::At { last, target, moves_cursor }) => {
                self.stage = Stage::Fetch;
                self.since = Since { sequence: 0, target: Some(*target), window_bytes: 0 };
                self.moves_cursor = *moves_cursor;
                self.retakes_target |= env.cx.omits_repair(RepairMutant::ResumeWithNewTarget);
                for id in env.cx.view().catalog.storage_ids().filter(|id| *id >= last.keyspace()) {
                    let after = (id == last.keyspace()).then(|| last.clone());
                    self.gaps.insert(id, Gap { after, ..Gap::whole(0) });
                }
            }
        }
    }

    pub(super) fn save_stream(&mut self, env: &mut Env<'_>, stream: Stream) {
        self.unsaved_bytes = 0;
        if self.is_current(env.cx)
            && env.store.log().failure().is_none()
            && let Some(state) = env.store.cursors_mut().get_mut(self.partition)
        {
            state.streams.insert(self.node, stream);
            // They keep the floors valid across a restart.
            env.store.save_changed_marks(env.cx, self.partition);
            env.store.save_cursors(env.cx, self.partition);
        }
    }

    /// Moves the cursor to the target. Every part has been equal or fetched since that was taken.
    pub(super) fn move_cursor(&mut self, env: &mut Env<'_>) {
        let is_idle = self.since.sequence > 0 && self.changed.is_empty();
        let may_move = self.moves_cursor
            && self.is_current(env.cx)
            && env.cx.is_complete(self.partition, self.node)
            && !(is_idle && env.cx.omits_repair(RepairMutant::IdleCursorsStale));
        let Some(merged) = self.since.target.filter(|_| may_move) else { return };
        let own = if self.since.sequence == 0 { env.store.sequence() } else { self.own };
        let Some(state) = env.store.cursors_mut().get_mut(self.partition) else { return };
        self.found.has_moved_cursor = true;
        let is_later = |known: &Cursor| {
            known.merged.opening == merged.opening && known.merged.sequence > merged.sequence
        };
        if self.since.sequence > 0 && state.cursors.get(&self.node).is_some_and(is_later) {
            return;
        }
        state.cursors.insert(self.node, Cursor { merged, own });
        // An idle partition shares tables with busy ones, so its stored cursor must not lag far
        // either. Saved cursors are writes too, but too few to keep each other going.
        let view = env.cx.view();
        let partitions = view.layout.as_ref().map_or(0, |layout| layout.partition_count());
        let max_lag = 2 * u64::from(partitions) * view.replicas(self.partition).count() as u64;
        let is_recent = state.stored.get(&self.node).is_some_and(|stored| {
            stored.merged.opening == merged.opening
                && stored.merged.sequence.abs_diff(merged.sequence) < max_lag
                && stored.own.abs_diff(own) < max_lag
        });
        if !(is_idle && is_recent) {
            env.store.save_cursors(env.cx, self.partition);
        }
    }
}
