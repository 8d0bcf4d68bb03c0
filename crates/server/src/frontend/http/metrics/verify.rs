//! The metrics of this node's background verification.

use std::time::Duration;

use crate::runtime::control_loop::Snapshot;
use kvorum_engine::{Figure, Unit};

pub(super) fn figures(
    Snapshot { view, verification, .. }: &Snapshot,
    interval: Option<Duration>,
    now_ms: u64,
) -> Vec<Figure> {
    let own = verification.members.get(&view.me).copied().unwrap_or_default();
    vec![
        Figure::gauge(
            "kvorum_verify_partitions_due",
            "Number of this node's partitions that await background verification",
            own.due.into(),
        ),
        Figure::counter(
            "kvorum_verify_partitions",
            "Partitions that background verification has finished",
            verification.verified,
        ),
        Figure::counter(
            "kvorum_verify",
            "Size of the entries that background verification has read",
            verification.bytes,
        )
        .with_unit(Unit::Bytes),
        Figure::gauge(
            "kvorum_verify_oldest_age",
            "The longest time for which one of this node's partitions has not been verified",
            own.oldest.map_or(0, |(_, since_ms)| now_ms.saturating_sub(since_ms) / 1000),
        )
        .with_unit(Unit::Seconds),
        Figure::gauge(
            "kvorum_verify_interval",
            "The time after which a partition is due for verification; 0 if verification is off",
            interval.unwrap_or_default().as_secs(),
        )
        .with_unit(Unit::Seconds),
        Figure::gauge(
            "kvorum_verify_diverged_keys",
            "Number of keys for which other replicas have values that repair may not copy",
            own.diverged_keys,
        ),
    ]
}
