//! Loads the cursors of partitions, before any other step of repair.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_record::Record;
use kvorum_ring::PartitionId;

use super::steps::{Subject, finish};
use super::{Env, Outcome, Steps};
use crate::shard::operation::InFlight;
use crate::shard::store::cursors;
use crate::{Op, ShardEffect};

#[derive(Debug)]
pub(super) struct CursorsLoad {
    op: Op,
    left: Vec<PartitionId>,
}

impl CursorsLoad {
    /// `None` if all are loaded.
    pub(super) fn new(env: &Env<'_>) -> Option<Self> {
        let is_missing = |id: &PartitionId| env.store.cursors().get(*id).is_none();
        let left: Vec<PartitionId> = env.cx.held().filter(is_missing).collect();
        (!left.is_empty()).then_some(Self { op: Op::UNNAMED, left })
    }
}

impl InFlight<Steps> for CursorsLoad {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        let Some(key) = self.left.last().copied().map(cursors::key) else {
            return finish(env, Subject::Shard, Outcome::CursorsLoaded);
        };
        env.cx.emit(ShardEffect::Load { op, key, until: Duration::MAX });
    }

    /// A record that cannot be read counts as absent.
    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        let Some(partition) = self.left.pop() else { return };
        let is_new = found == Ok(None);
        env.store.cursors_mut().on_loaded(env.cx, partition, found.unwrap_or_default().as_ref());
        if is_new {
            // Otherwise each restart would postpone the first verification.
            env.store.save_cursors(env.cx, partition);
        }
        self.on_start(env, self.op);
    }
}
