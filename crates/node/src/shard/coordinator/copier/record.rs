//! Writes one record until all replicas have it. Repair would not spread it below their floor.

use core::time::Duration;

use kvorum_cluster::Conversion;
use kvorum_record::{NodeId, Record, RowVersion, StoredKey};

use super::{RETRY_DELAY, TIMEOUT, is_current};
use crate::shard::context::{Context, NoResponse};
use crate::shard::coordinator::{ChildResult, Coordinator, Env};
use crate::shard::operation::InFlight;
use crate::{Body, Op, PlacementMutant};

#[derive(Debug)]
pub(super) struct RecordCopy {
    op: Op,
    parent: Op,
    conversion: Conversion,
    key: StoredKey,
    record: Record,
    waiting: Vec<NodeId>,
    resend_at: Duration,
}

impl RecordCopy {
    pub(super) fn new(
        cx: &Context,
        parent: Op,
        conversion: Conversion,
        key: StoredKey,
        record: Record,
    ) -> Self {
        let copies =
            if cx.omits_placement(PlacementMutant::CopyToOneReplica) { 1 } else { usize::MAX };
        let waiting =
            cx.view().replicas(key.partition()).map(|replica| replica.id).take(copies).collect();
        Self {
            op: Op::UNNAMED,
            parent,
            conversion,
            key,
            record,
            waiting,
            resend_at: Duration::ZERO,
        }
    }

    fn end(&self, env: &mut Env<'_>) {
        env.notify(self.parent, ChildResult::Copied);
        env.cx.end();
    }
}

impl InFlight<Coordinator> for RecordCopy {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.on_timeout(env);
    }

    fn is_background(&self) -> bool {
        true
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.waiting.contains(&node)
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, response: Body) {
        self.waiting.retain(|node| *node != from || !matches!(response, Body::WriteReply { .. }));
        if self.waiting.is_empty() {
            self.end(env);
        }
    }

    fn on_no_response(&mut self, _: &mut Env<'_>, _: NodeId, _: NoResponse) {
        self.resend_at = Duration::ZERO;
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let now = env.cx.now().elapsed;
        let partition = self.key.partition();
        let row = RowVersion(self.conversion.since);
        if !is_current(env.cx, &self.conversion) || env.cx.view().row_version(partition) != row {
            return self.end(env);
        }
        if self.resend_at <= now && self.waiting.iter().all(|node| env.cx.view().is_up(*node)) {
            self.resend_at = now.saturating_add(TIMEOUT);
            for node in &self.waiting {
                let write = Body::repeated_write(self.op, self.key.clone(), self.record.clone());
                env.cx.ask_batched((*node, row), partition, Duration::MAX, write);
            }
        }
        env.cx.wake_at(now.saturating_add(RETRY_DELAY), self.op);
    }
}
