//! Reads this node's counters for the sampler, without waiting for any other thread.

use kvorum_cluster::View;
use kvorum_frontend::Operation;
use kvorum_ring::PartitionId;

use super::Sources;
use super::sampler::{Reading, Series};
use crate::host::cpu::cpu_time;
use crate::runtime::control_loop::Snapshot;

pub(super) fn read(sources: &Sources) -> Reading {
    let Snapshot { view, figures, in_step, .. } = sources.snapshot.borrow().clone();
    let totals = sources.usage.totals();
    let mut reading = Reading {
        at: sources.clock.elapsed(),
        bytes_in: totals.bytes_in,
        bytes_out: totals.bytes_out,
        cpu: cpu_time(),
        repair_keys: figures.repair.rows,
        repair_bytes: figures.repair.bytes,
        hints: figures.hints,
        streaming: streaming(&view).count() as u64,
        out_of_sync: out_of_sync(&in_step).count() as u64,
        ..Reading::default()
    };
    for (operation, latency) in Operation::ALL.into_iter().zip(&totals.latency) {
        match operation.is_read() {
            true => reading.read_latency.merge(latency),
            false => reading.write_latency.merge(latency),
        }
    }
    for (keyspace, counts) in &totals.requests {
        for (operation, outcome, count) in counts.iter().filter(|(_, _, count)| *count > 0) {
            let series = Series {
                keyspace: keyspace.clone(),
                operation: operation.name(),
                outcome: outcome.name(),
                is_read: operation.is_read(),
                is_error: outcome.is_error(),
            };
            reading.requests.insert(series, count);
        }
    }
    // A keyspace without a label of its own must not appear with rates of 0.
    for name in view.catalog.keyspaces().iter().map(|keyspace| &*keyspace.name) {
        let bytes = totals.keyspace_bytes.as_ref().and_then(|sizes| sizes.get(name));
        let sum = reading.keyspaces.entry(totals.label_of(name).to_owned()).or_default();
        *sum = sum.iter().chain(bytes).copied().reduce(u64::saturating_add);
    }
    reading
}

/// The partitions that this node has yet to stream, in ascending order.
pub(super) fn streaming(view: &View) -> impl Iterator<Item = u32> {
    let to_fill = view.layout.iter().flat_map(|layout| layout.to_fill(view.me));
    to_fill.map(|(partition, _)| partition.0.into())
}

/// The partitions that are not known to be in sync, in ascending order.
pub(super) fn out_of_sync(in_step: &[(PartitionId, Option<u64>)]) -> impl Iterator<Item = u32> {
    in_step.iter().filter(|(_, since)| since.is_none()).map(|(partition, _)| partition.0.into())
}
