//! Tells the control plane which copies concern an operator, and which replicas must stream again.

use core::time::Duration;

use kvorum_cluster::{CopyState, HistoryReport, JournalCopy};

use super::Env;
use crate::ShardEffect;
use crate::shard::context::journals::Name;
use crate::shard::store::histories::format::Phase;
use crate::shard::store::histories::stamps::stored_stamp;

/// A leader that lacks entries usually pulls them within this time, or finds that it is deposed.
const TORN_AFTER: Duration = Duration::from_secs(10);

pub(super) fn send_if_changed(env: &mut Env<'_>) {
    let histories = &env.store.histories;
    let mut report = HistoryReport { shard: env.cx.me().shard, ..HistoryReport::default() };
    for (name, dispute) in &histories.disputes {
        let state = if dispute.is_split { CopyState::Split } else { CopyState::Diverged };
        report.copies.extend(in_place(env, *name, state));
    }
    for (name, torn) in &histories.torn {
        if env.cx.now().elapsed >= torn.since + TORN_AFTER {
            report.copies.extend(in_place(env, *name, CopyState::Torn));
        }
    }
    for name in &histories.incomplete {
        report.copies.extend(in_place(env, *name, CopyState::Incomplete));
    }
    for copy in histories.abandoned().values() {
        let (partition, storage_id) = copy.name();
        if copy.phase() == Phase::Moved {
            report.resyncs.push((partition, env.cx.view().row_version(partition)));
        }
        let state = match copy.phase() {
            // Even a dropped copy holds its replica up until it is gone.
            Phase::Moving => CopyState::Foreign,
            _ if copy.is_dropped => continue,
            Phase::Moved | Phase::Offering | Phase::Kept => CopyState::Abandoned,
            Phase::Adopted => CopyState::Adopted,
        };
        report.copies.push(JournalCopy {
            state,
            id: copy.id,
            keyspace: copy.keyspace.clone(),
            storage_id,
            partition,
            stamp: copy.stamp.clone(),
            slots: copy.slots,
            bytes: copy.bytes,
        });
    }
    if report != env.state.reported {
        env.state.reported.clone_from(&report);
        env.cx.emit(ShardEffect::HistoryReport(report));
    }
}

fn in_place(env: &Env<'_>, name: Name, state: CopyState) -> Option<JournalCopy> {
    let (partition, storage_id) = name;
    let keyspace = env.cx.view().catalog.by_storage_id(storage_id)?.name.to_string();
    let stamp = stored_stamp(env.store, name)?.clone();
    Some(JournalCopy { state, id: 0, keyspace, storage_id, partition, stamp, slots: 0, bytes: 0 })
}
