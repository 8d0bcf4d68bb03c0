//! Loads the marks of partitions ahead of their first use.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_record::Record;
use kvorum_ring::PartitionId;

use super::{Env, Purging};
use crate::shard::operation::InFlight;
use crate::shard::store::StoreEvent;
use crate::shard::store::marks::format::marks_key;
use crate::{Op, ShardEffect};

/// Loads the marks of several partitions.
#[derive(Debug)]
pub(crate) struct MarksLoad {
    op: Op,
    left: Vec<PartitionId>,
}

impl MarksLoad {
    pub(crate) fn new(left: Vec<PartitionId>) -> Self {
        Self { op: Op::UNNAMED, left }
    }
}

impl InFlight<Purging> for MarksLoad {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        match self.left.last() {
            Some(partition) => {
                let key = marks_key(*partition);
                env.cx.emit(ShardEffect::Load { op, key, until: Duration::MAX });
            }
            None => {
                env.store.on_all_marks_loaded();
                env.cx.end();
            }
        }
    }

    /// A partition whose marks cannot be read is tried again at the next tick.
    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        if let (Some(partition), Ok(record)) = (self.left.pop(), found) {
            env.store.on_marks_loaded(env.cx, partition, record.as_ref());
            env.store.raise(env.cx, StoreEvent::MarksChanged);
        }
        self.on_start(env, self.op);
    }
}
