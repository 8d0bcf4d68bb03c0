//! What data directories hold, and how that has changed. `monitor.proto` describes the fields.

use std::collections::BTreeMap;

use serde::Serialize;

use super::MAX_STEPS;

/// The least time between the points of a history.
pub(crate) const DISK_STEP_MS: u64 = 5000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct DiskParts {
    pub(crate) live: u64,
    pub(crate) garbage: u64,
    pub(crate) journal: u64,
    pub(crate) log: u64,
    pub(crate) hints: u64,
    pub(crate) reserve: u64,
    pub(crate) other: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct NodeDisk {
    pub(crate) node: String,
    pub(crate) parts: DiskParts,
    pub(crate) keyspaces: BTreeMap<String, DiskParts>,
    pub(crate) free_bytes: Option<u64>,
    pub(crate) kept_free_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct DiskPoint {
    pub(crate) age_ms: u64,
    pub(crate) parts: DiskParts,
}

/// The report of one member.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DiskReport {
    pub(crate) current: Option<NodeDisk>,
    /// The oldest first. The last point is the current one.
    pub(crate) history: Vec<DiskPoint>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct ClusterDisk {
    pub(crate) nodes: Vec<NodeDisk>,
    pub(crate) total: DiskParts,
    pub(crate) history: Vec<DiskPoint>,
    pub(crate) freed_by: BTreeMap<&'static str, String>,
}

impl DiskParts {
    pub(crate) fn by_name(self) -> [(&'static str, u64); 7] {
        [
            ("live", self.live),
            ("garbage", self.garbage),
            ("journal", self.journal),
            ("log", self.log),
            ("hints", self.hints),
            ("reserve", self.reserve),
            ("other", self.other),
        ]
    }

    pub(crate) fn total(self) -> u64 {
        self.by_name().iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add)
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            live: self.live.saturating_add(other.live),
            garbage: self.garbage.saturating_add(other.garbage),
            journal: self.journal.saturating_add(other.journal),
            log: self.log.saturating_add(other.log),
            hints: self.hints.saturating_add(other.hints),
            reserve: self.reserve.saturating_add(other.reserve),
            other: self.other.saturating_add(other.other),
        }
    }
}

impl ClusterDisk {
    /// Sums the history of all members, or of those named `only`. It reaches back only as far as
    /// all of them do, because a missing member would look like growth.
    pub(crate) fn merge(reports: Vec<DiskReport>, only: Option<&str>) -> Self {
        let mut nodes = Vec::new();
        let mut histories = Vec::new();
        for DiskReport { current, history } in reports {
            let Some(current) = current else { continue };
            if only.is_none_or(|name| name == current.node) {
                histories.push(history);
            }
            nodes.push(current);
        }
        let sum_at = |age_ms| {
            let points = histories
                .iter()
                .filter_map(|history| history.iter().rfind(|point| point.age_ms >= age_ms));
            points.map(|point| point.parts).fold(DiskParts::default(), DiskParts::plus)
        };
        let span_ms = histories.iter().filter_map(|history| Some(history.first()?.age_ms)).min();
        let span_ms = span_ms.unwrap_or(0);
        let steps = span_ms.div_ceil(DISK_STEP_MS).min(MAX_STEPS as u64 - 1);
        let ages = (0..=steps).rev().map(|step| span_ms.saturating_mul(step) / steps.max(1));
        let history = ages.map(|age_ms| DiskPoint { age_ms, parts: sum_at(age_ms) }).collect();
        Self { nodes, total: sum_at(0), history, freed_by: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(node: &str, points: &[(u64, u64)]) -> DiskReport {
        let history = points.iter().map(|&(age_ms, live)| DiskPoint {
            age_ms,
            parts: DiskParts { live, ..DiskParts::default() },
        });
        let current = Some(NodeDisk { node: node.into(), ..NodeDisk::default() });
        DiskReport { current, history: history.collect() }
    }

    #[test]
    fn a_restarted_member_does_not_look_like_growth() {
        let reports = vec![
            report("n1", &[(20_000, 1), (7000, 2), (0, 3)]),
            report("n2", &[(10_000, 100), (0, 100)]),
        ];
        let live = |only| {
            let history = ClusterDisk::merge(reports.clone(), only).history;
            history.iter().map(|point| point.parts.live).collect::<Vec<_>>()
        };
        assert_eq!(live(None), [101, 102, 103]);
        assert_eq!(live(Some("n1")), [1, 1, 1, 2, 3]);
    }
}
