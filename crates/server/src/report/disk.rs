//! What data directories hold, and how that has changed.

use std::time::Duration;

use kvorum_monitor::{DiskParts, DiskPoint, DiskUsage, NodeDisk, whole_millis};

use super::MAX_STEPS;

/// The least time between the points of a history.
pub(crate) const DISK_STEP_MS: u64 = 5000;

/// The report of one member.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DiskReport {
    pub(crate) current: Option<NodeDisk>,
    /// The oldest first. The last point is the current one.
    pub(crate) history: Vec<DiskPoint>,
}

pub(crate) fn sum_parts(mut sum: DiskParts, parts: DiskParts) -> DiskParts {
    sum.live = sum.live.saturating_add(parts.live);
    sum.garbage = sum.garbage.saturating_add(parts.garbage);
    sum.journal = sum.journal.saturating_add(parts.journal);
    sum.log = sum.log.saturating_add(parts.log);
    sum.hints = sum.hints.saturating_add(parts.hints);
    sum.reserve = sum.reserve.saturating_add(parts.reserve);
    sum.other = sum.other.saturating_add(parts.other);
    sum
}

pub(crate) fn disk_point(age: Duration, parts: DiskParts) -> DiskPoint {
    let mut point = DiskPoint::default();
    point.age = age;
    point.parts = parts;
    point
}

/// Sums the history of all members, or of those named `only`. It reaches back only as far as all
/// of them do, because a missing member would look like growth. If none of them has reported,
/// the history is empty, and the total means nothing.
pub(crate) fn merge_disks(reports: Vec<DiskReport>, only: Option<&str>) -> DiskUsage {
    let mut usage = DiskUsage::default();
    let mut histories = Vec::new();
    for DiskReport { current, history } in reports {
        let Some(current) = current else { continue };
        if only.is_none_or(|name| name == current.node) {
            histories.push(history);
        }
        usage.nodes.push(current);
    }
    if histories.is_empty() {
        return usage;
    }
    let sum_at = |age| {
        let points =
            histories.iter().filter_map(|history| history.iter().rfind(|point| point.age >= age));
        points.map(|point| point.parts).fold(DiskParts::default(), sum_parts)
    };
    let span = histories.iter().filter_map(|history| Some(history.first()?.age)).min();
    let span_ms = span.map_or(0, whole_millis);
    let steps = span_ms.div_ceil(DISK_STEP_MS).min(MAX_STEPS as u64 - 1);
    for step in (0..=steps).rev() {
        let age = Duration::from_millis(span_ms.saturating_mul(step) / steps.max(1));
        usage.history.push(disk_point(age, sum_at(age)));
    }
    usage.total = sum_at(Duration::ZERO);
    usage
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(node: &str, points: &[(u64, u64)]) -> DiskReport {
        let history = points.iter().map(|&(age_ms, live)| {
            let mut parts = DiskParts::default();
            parts.live = live;
            disk_point(Duration::from_millis(age_ms), parts)
        });
        let mut current = NodeDisk::default();
        current.node = node.into();
        DiskReport { current: Some(current), history: history.collect() }
    }

    #[test]
    fn a_restarted_member_does_not_look_like_growth() {
        let reports = vec![
            report("n1", &[(20_000, 1), (7000, 2), (0, 3)]),
            report("n2", &[(10_000, 100), (0, 100)]),
        ];
        let live = |only| {
            let history = merge_disks(reports.clone(), only).history;
            history.iter().map(|point| point.parts.live).collect::<Vec<_>>()
        };
        assert_eq!(live(None), [101, 102, 103]);
        assert_eq!(live(Some("n1")), [1, 1, 1, 2, 3]);
        assert_eq!(live(Some("n3")), [0; 0], "a silent member has no history, not one of zeros");
    }
}
