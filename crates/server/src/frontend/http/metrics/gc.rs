//! The metrics of garbage collection.

use std::collections::BTreeMap;

use kvorum_cluster::GcStatus;
use kvorum_engine::{Figure, Unit};

pub(super) fn figures(status: &GcStatus, now_ms: u64) -> Vec<Figure> {
    let counts = status.counts;
    let holdups: BTreeMap<String, u64> =
        status.lasting_holdups().map(|holdup| (holdup.node.clone(), 1)).collect();
    let mut figures = vec![
        Figure::gauge(
            "kvorum_tombstones",
            "Approximate number of stored entries with the tombstone of a delete",
            counts.tombstones,
        ),
        Figure::gauge(
            "kvorum_expiring_entries",
            "Approximate number of other stored entries with an expiry time, expired or not",
            counts.expiring,
        ),
        Figure::counter(
            "kvorum_gc_purged_entries",
            "Deleted and expired entries that garbage collection has purged",
            counts.purged,
        ),
        Figure::counter(
            "kvorum_gc_reclaimed",
            "Size of the keys and versions that garbage collection has purged",
            counts.purged_bytes,
        )
        .with_unit(Unit::Bytes),
        Figure::counter(
            "kvorum_gc_checkpoints",
            "Checkpoints that this node has coordinated",
            counts.checkpoints,
        ),
    ];
    if let Some(horizon_ms) = status.horizon_ms {
        let help = "Age of the horizon; only older tombstones and expired values can be purged";
        let age = now_ms.saturating_sub(horizon_ms) / 1000;
        figures.push(Figure::gauge("kvorum_gc_horizon_age", help, age).with_unit(Unit::Seconds));
    }
    if !holdups.is_empty() {
        let help = "1 for each node that is holding garbage collection back";
        figures.push(Figure::gauge("kvorum_gc_held_back", help, 0).with_label("node", holdups));
    }
    figures
}
