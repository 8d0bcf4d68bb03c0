//! The simulated I/O for garbage collection: reports to the control plane, and range deletes. It
//! also shows the changes of records to the checker.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{GcReport, KeyspaceChange};
use kvorum_control::{ClusterChange, ControlInput};
use kvorum_node::{RangeDelete, ShardInput};
use kvorum_record::{HINTS_KEYSPACE, KeyspaceId, Record, StoredKey};

use super::Process;
use crate::disk::Disk;
use crate::environment::Environment;
use crate::environment::event::Local;
use crate::environment::packet::{Content, Part};
use crate::gc::watch::{Change, Role};

impl Process {
    /// Submits a shard's report and range delete after a turn.
    pub(super) fn submit_gc_effects(&mut self, shard: usize, env: &mut Environment) {
        if let Some(report) = self.gc_report.take() {
            env.local(self.host, self.hop, Local::GcReport(report));
        }
        if let Some(delete) = self.range_delete.take() {
            let delay = env.disk_random.millis(1, 200);
            env.local(self.host, delay, Local::RangeDelete { shard, delete });
        }
    }

    pub(super) fn delete_ranges(
        &mut self,
        shard: usize,
        delete: &RangeDelete,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        env.trace.record(env.now, format_args!("n{}.{shard} -> {delete:?}", self.host));
        env.coverage.range_deletes += 1;
        let result = delete.ranges.iter().try_for_each(|range| disk.drop_range(range));
        self.turn(shard, ShardInput::RangesDeleted { op: delete.op, result }, disk, env);
        // This also detects an engine failure.
        self.schedule_engine_work(disk, env);
    }

    pub(super) fn gc_reported(&mut self, report: GcReport, disk: &mut Disk, env: &mut Environment) {
        env.trace.record(env.now, format_args!("n{} <- {report:?}", self.host));
        let mut effects = Vec::new();
        self.control.handle(self.now(env), ControlInput::GcReport(report), &mut effects);
        self.perform_control(effects, disk, env);
        self.set_timer(0, env);
    }

    /// Submits an operator's truncation to this node.
    pub(crate) fn truncate(
        &mut self,
        ticket: u64,
        keyspace: KeyspaceId,
        timeout: Duration,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        let names = self.view().keyspace(keyspace).iter().map(|it| Arc::clone(&it.name)).collect();
        let change = ClusterChange::Keyspace(KeyspaceChange::Truncate { names });
        self.propose(ticket, change, timeout, disk, env);
    }

    /// Counts the writes that arrive after the checkpoint that covers them has started.
    pub(super) fn observe_late_copy(&self, part: &Part, disk: &mut Disk, env: &mut Environment) {
        if let Content::Write { minted: Some(time), is_fallback: true } = part.content
            && let Some(times) = self.view().gc()
        {
            let straddles_fence = (time.millis()..part.time_ms()).contains(&times.fence_ms);
            env.coverage.late_imports_beside_siblings += u64::from(straddles_fence);
        }
        if let Content::Write { is_fallback: false, .. } = part.content
            && let Some(partition) = part.partition
            && env.gc.is_some()
        {
            let time_ms = part.time_ms();
            let marks = disk.marks(partition);
            if time_ms <= marks.floor {
                env.coverage.writes_below_floor += 1;
            } else if time_ms <= marks.closed {
                env.coverage.writes_in_closed_period += 1;
            }
        }
    }

    /// Checks an append, or an erasure if `after` is `None`, before it is queued.
    pub(super) fn observe_change(
        &self,
        shard: usize,
        key: &StoredKey,
        after: Option<&Record>,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        if env.gc.is_some() && key.keyspace() != HINTS_KEYSPACE {
            let view = self.shards[shard].view();
            let role = match view.catalog.by_storage_id(key.keyspace()) {
                // Checkpoints go on without it, and it is resynced before it counts again.
                Some(_) if after.is_some() && env.watch.removed_nodes.is_unaware(view) => {
                    Role::None
                }
                Some(_) => Role::of(view, disk, key.partition()),
                None => Role::None,
            };
            let change = Change { host: self.host, role, key, before: disk.newest(key), after };
            env.watch.change(env.now, change, &mut env.coverage);
        }
    }
}
