//! The simulated I/O that only runs with pools have: the deletion of retired storage ids, and the
//! checks of what a node stores and answers.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{ConversionPhase, Layout, PoolId, View};
use kvorum_node::Op;
use kvorum_record::{KeyRange, NodeId, Record, StoredKey};

use super::Process;
use crate::disk::Disk;
use crate::environment::Environment;
use crate::environment::event::Local;
use crate::verdict::Violation;
use crate::verdict::agreement::Agreement;

/// The session of the writes to other keyspaces than the clients'.
pub(crate) const NEIGHBOUR: u64 = u64::MAX - 4;
/// As in the server, a second pass deletes the writes that were in flight during the first.
const SECOND_PASS_DELAY: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Process {
    /// Schedules the deletion of the data under the storage ids that the published view retires.
    pub(super) fn follow_retired_ids(&mut self, env: &mut Environment) {
        let catalog = &self.published.catalog;
        // A shard may still serve reads from a conversion's old id, until all have switched.
        let phase = catalog.conversion().map(|running| running.phase);
        if env.residency.is_none() || phase == Some(ConversionPhase::Switching) {
            return;
        }
        let retired_ids = catalog.retired_ids();
        if retired_ids == self.retired_ids {
            return;
        }
        self.retired_ids = retired_ids;
        // Some deletions take longer than the gossip that would end a relocation too early.
        let longest_ms = if env.disk_random.permille(300) { 3000 } else { 100 };
        let delay = env.disk_random.millis(10, longest_ms);
        for delay in [delay, delay + SECOND_PASS_DELAY] {
            env.local(self.host, delay, Local::DeleteRetired(self.retired_ids.clone()));
        }
    }

    pub(super) fn delete_retired(
        &mut self,
        retired_ids: Vec<RangeInclusive<u32>>,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        env.trace.record(env.now, format_args!("n{} deletes ids {retired_ids:?}", self.host));
        let prefix = |id: u32| Bytes::copy_from_slice(&id.to_be_bytes());
        let result = retired_ids.iter().try_for_each(|ids| {
            let end = ids.end().checked_add(1).map(prefix);
            disk.drop_range(&KeyRange { start: prefix(*ids.start()), after_start: false, end })
        });
        if result.is_err() {
            env.local(self.host, RETRY_DELAY, Local::DeleteRetired(retired_ids));
        }
        // This also detects an engine failure.
        self.schedule_engine_work(disk, env);
    }

    /// Checks that this node may store a record that it is about to write.
    pub(super) fn check_residency(&self, key: &StoredKey, record: &Record, env: &mut Environment) {
        if let Some(residency) = &mut env.residency
            && residency.forbids(self.host, key, record)
        {
            residency.report(env.now, self.host, "writes", key);
        }
    }

    /// Checks that a response is not for the current request, if this node does not know that
    /// request's partition. The request must wait until the node has heard of the new pool.
    pub(super) fn check_parking(&self, to: NodeId, op: Op, env: &mut Environment) {
        if self.request_for_unknown_partition == Some((to, op))
            && let Some(residency) = &mut env.residency
        {
            let what = format!(
                "at {:.6} s, n{} answers {op:?}, whose partition it does not know",
                env.now.as_secs_f64(),
                self.host
            );
            residency.violations.push(Violation::Stage { checker: "parking", what });
        }
    }
}

/// Returns a copy of the view in which each reused pool still has the replicas that it had while it
/// was free.
pub(super) fn with_replicas_of_free_pools(view: &View, agreement: &Agreement) -> Arc<View> {
    let mut view = view.clone();
    let Some(layout) = &view.layout else { return Arc::new(view) };
    let when_free = |pool: PoolId| {
        let decided = agreement.steps().filter_map(|(before, _)| before.layout.as_ref());
        decided
            .filter(|old| old.pools().ids().any(|id| id == pool))
            .filter(|old| !old.pools().in_use().any(|id| id == pool))
            .last()
    };
    let mut replicas = Vec::new();
    let mut fallbacks = Vec::new();
    for partition in layout.all_partitions() {
        let table = when_free(layout.pool_of(partition)).unwrap_or(layout).table();
        replicas.push(table.replicas(partition).to_vec());
        fallbacks.push(table.fallbacks(partition).to_vec());
    }
    let changed = Layout::from_parts(
        layout.epoch(),
        layout.pools().clone(),
        layout.members().to_vec(),
        layout.hash_space(),
        replicas,
        fallbacks,
    );
    let rows = layout.all_partitions().map(|partition| layout.row(partition));
    view.layout = Some(Arc::new(changed.expect("derived from valid layouts").with_rows(rows)));
    Arc::new(view)
}
