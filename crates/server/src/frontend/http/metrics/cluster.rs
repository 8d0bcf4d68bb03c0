//! The metrics of the cluster's health, of rebalancing and of backups, as this node sees them.

use std::collections::{BTreeMap, BTreeSet};

use crate::runtime::control_loop::Snapshot;
use kvorum_cluster::{Layout, View};
use kvorum_control::ProblemKind;
use kvorum_engine::{Figure, Unit};

/// These have a series even while there is no such problem.
const PROBLEMS: [ProblemKind; 24] = [
    ProblemKind::NodeDown,
    ProblemKind::StoreFailed,
    ProblemKind::Recovering,
    ProblemKind::DiskFull,
    ProblemKind::ClockWrong,
    ProblemKind::DuplicateName,
    ProblemKind::DuplicateAddress,
    ProblemKind::NotReady,
    ProblemKind::UnderReplicated,
    ProblemKind::UnusedNode,
    ProblemKind::NotAdmitted,
    ProblemKind::RebalanceStuck,
    ProblemKind::DiskStalled,
    ProblemKind::ClocksDisagree,
    ProblemKind::NoQuorum,
    ProblemKind::Diverged,
    ProblemKind::JournalBlocked,
    ProblemKind::DataLost,
    ProblemKind::Corrupt,
    ProblemKind::Behind,
    ProblemKind::CentreDown,
    ProblemKind::RackDown,
    ProblemKind::NoMetadataQuorum,
    ProblemKind::LinkCut,
];

pub(super) fn ready(is_ready: bool) -> Figure {
    Figure::gauge("kvorum_ready", "Whether this node serves data", is_ready.into())
}

pub(super) fn figures(
    Snapshot { view, ready, problems, journal_copies, .. }: &Snapshot,
) -> Vec<Figure> {
    let mut by_kind = BTreeMap::from(PROBLEMS.map(|kind| (kind.name().to_owned(), 0)));
    for kind in problems.iter() {
        *by_kind.entry(kind.name().to_owned()).or_default() += 1;
    }
    let layout = view.layout.as_deref();
    vec![
        self::ready(*ready),
        Figure::gauge(
            "kvorum_disk_stalled",
            "Whether this node's disk has recently made no progress for a second",
            view.is_disk_stalled(view.me).into(),
        ),
        Figure::gauge(
            "kvorum_abandoned_copies",
            "Number of copies of journals that this node has set aside",
            journal_copies.iter().filter(|copy| copy.id != 0).count() as u64,
        ),
        Figure::gauge("kvorum_health_problems", "Number of problems that `kvctl health` lists", 0)
            .with_label("kind", by_kind),
        Figure::gauge(
            "kvorum_layout_epoch",
            "The epoch of the layout that this node uses; 0 without one",
            layout.map_or(0, Layout::epoch),
        ),
        Figure::gauge(
            "kvorum_partitions",
            "Number of partitions of the cluster",
            layout.map_or(0, |it| it.partition_count().into()),
        ),
        Figure::gauge(
            "kvorum_partitions_without_quorum",
            "Number of partitions in which requests at their keyspace's levels have no quorum",
            view.lost_quorums(&BTreeSet::new()).partitions() as u64,
        ),
        Figure::gauge(
            "kvorum_rebalance_moves",
            "Number of replicas in the cluster that have yet to move",
            layout.map_or(0, |it| it.moves().count() as u64),
        ),
    ]
}

/// `None` until a backup has been recorded.
pub(super) fn backup_age(view: &View, now_ms: u64) -> Option<Figure> {
    let age = view.catalog.last_backup()?.age_ms(now_ms) / 1000;
    let help = "Time since the end of the cluster's last successful backup";
    Some(Figure::gauge("kvorum_backup_age", help, age).with_unit(Unit::Seconds))
}
