//! Takes a shard's state for the next start: at a clean stop, and for savepoints.

use bytes::Bytes;
use tokio::sync::oneshot;

use super::ShardLoop;

/// A state whose last appends are on their way into the engine.
pub(super) struct Saving {
    state: Vec<u8>,
    reply: oneshot::Sender<(u64, Bytes)>,
}

impl ShardLoop {
    pub(crate) fn awaits_loads(&self) -> bool {
        self.shard.awaits_loads()
    }

    /// Submits the last appends, and returns the shard's state for the next start, if the engine
    /// has a sequence number to tie it to. No input may follow.
    pub(crate) fn save(&mut self) -> Option<Vec<u8>> {
        self.shared.engine.sequence()?;
        self.saving = None;
        self.submit();
        Some(self.shard.save())
    }

    pub(super) fn begin_savepoint(&mut self, reply: oneshot::Sender<(u64, Bytes)>) {
        if self.draining {
            return;
        }
        self.submit();
        self.saving = self.shard.try_save().map(|state| Saving { state, reply });
        self.finish_savepoint();
    }

    /// Takes the baseline once the engine has exactly the appends that the state has seen.
    pub(super) fn finish_savepoint(&mut self) {
        if self.next_batch.is_settled()
            && let Some(Saving { state, reply }) = self.saving.take()
            && let Some(baseline) = self.shared.engine.add_baseline()
        {
            drop(reply.send((baseline, state.into())));
        }
    }
}
