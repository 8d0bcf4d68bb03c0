//! Strict and sloppy quorums: reads are stale exactly when quorums need not intersect, and a
//! network partition leaves one side or both available.

use core::ops::Range;
use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{Consistency, Mode};
use kvorum_history::quorum::stale_reads;
use kvorum_history::{Action, Operation, Outcome};
use kvorum_quorum::Level;
use kvorum_sim::{Fault, Levels, Report, Sabotage, Scenario, SimConfig, Stats, run};

use crate::common::{assert_detected, inject, run_clean};

/// Every consistency level for three replicas.
const THREE: [Level; 3] = [Level::One, Level::Two, Level::All];

/// Counts the stale reads in runs with these consistency levels.
fn stale_reads_with(read: Level, write: Level, seeds: Range<u64>) -> usize {
    let config = |seed| {
        SimConfig::from_seed(seed).with_mode(Mode::Lww).with_consistency(Consistency::Strict)
    };
    let config = |seed| config(seed).with_replication(3, 3).with_levels(Levels { read, write });
    seeds.map(|seed| stale_reads(&run(config(seed)).history, |_| true).len()).sum()
}

#[test]
fn ignoring_strict_quorums_is_detected() {
    assert_detected(200, &["quorum", "durability", "causality"], inject(Sabotage::StrictIgnored));
}

/// Operations that succeeded through the minority side (nodes 3 and 4) during the network
/// partition, by whether that side holds a majority, one or none of the key's replicas.
#[derive(Debug, Default)]
struct Minority {
    majority: usize,
    one: usize,
    none: usize,
    /// Those of `one` that read a key for which no fallback on this side can have a hint.
    without_hint: usize,
}

impl Minority {
    fn count(&mut self, report: &Report) {
        let is_cut = |fault: &Fault| matches!(fault, Fault::Cut(_));
        let cut = report
            .schedule
            .iter()
            .find(|trouble| is_cut(&trouble.fault))
            .expect("the scenario has a network partition");
        let lasts = cut.at..cut.at + cut.lasts;
        let is_served = |operation: &&Operation<Arc<str>>| {
            let started = Duration::from_nanos(operation.invoked.0);
            let ended = operation.completed.map(|completed| Duration::from_nanos(completed.0));
            let succeeded = matches!(operation.outcome, Outcome::Written { .. } | Outcome::Read(_));
            succeeded
                && lasts.contains(&started)
                && ended.is_some_and(|ended| lasts.contains(&ended))
        };
        for operation in report.history.operations().iter().filter(is_served) {
            if report.asked[operation.id.0] >= 3 {
                let here =
                    report.replicas[&operation.key].iter().filter(|host| **host >= 3).count();
                let count = [&mut self.none, &mut self.one, &mut self.majority];
                *count.into_iter().nth(here).expect("two nodes hold at most two replicas") += 1;
                let may_leave_hint = |write: &Operation<Arc<str>>| {
                    write.action != Action::Get
                        && write.key == operation.key
                        && report.asked[write.id.0] >= 3
                        && Some(write.invoked) <= operation.completed
                        && write.completed.is_none_or(|end| Duration::from_nanos(end.0) >= cut.at)
                };
                self.without_hint += usize::from(
                    here == 1 && !report.history.operations().iter().any(may_leave_hint),
                );
            }
        }
    }
}

/// Runs the `Bank` scenario, asserts that it is clean, and counts the operations served by the
/// minority side.
fn bank(consistency: Consistency) -> (Minority, Stats) {
    let (mut minority, mut total) = (Minority::default(), Stats::default());
    for seed in 0..10 {
        // This includes that all replicas are equal, with every acknowledged write, once hints are
        // delivered.
        let report = run_clean(
            SimConfig::from_seed(seed).with_consistency(consistency).with_scenario(Scenario::Bank),
        );
        minority.count(&report);
        total.add(&report.stats);
    }
    (minority, total)
}

#[test]
fn reads_are_stale_exactly_when_quorums_need_not_intersect() {
    for (r, read) in (1..).zip(THREE) {
        for (w, write) in (1..).zip(THREE) {
            let found = stale_reads_with(read, write, 0..12);
            match (r + w > 3, w + w > 3) {
                (true, true) => {
                    assert_eq!(found, 0, "R = {read}, W = {write} must not allow stale reads");
                }
                (false, _) => {
                    assert!(found > 0, "R = {read}, W = {write} should allow stale reads");
                }
                // Reads see every write, but clocks order blind writes.
                (true, false) => {}
            }
        }
    }
}

#[test]
fn skipped_read_repair_is_detected() {
    assert_detected(300, &["convergence"], |config| {
        // Nothing else may repair the replicas.
        let mut config = config.with_consistency(Consistency::Strict);
        config.limits.hints.bytes = 0;
        inject(Sabotage::RepairSkipped)(SimConfig { repairs: false, ticks: 3000, ..config })
    });
}

#[test]
fn strict_quorums_are_available_only_with_a_majority_of_replicas() {
    let (minority, total) = bank(Consistency::Strict);
    assert_eq!((minority.one, minority.none), (0, 0), "{minority:?}");
    assert!(minority.majority > 150 && total.rejected > 150, "{minority:?} {total}");
}

#[test]
fn sloppy_quorums_are_available_on_both_sides_and_lose_no_write() {
    let (minority, total) = bank(Consistency::Sloppy);
    assert!(
        minority.majority > 150 && minority.one > 150 && minority.none > 150,
        "{minority:?} {total}"
    );
}

/// Strict quorums are the sabotage: they refuse these reads.
#[test]
fn sloppy_reads_need_only_one_replica_and_a_fallback() {
    let served = |consistency| {
        let config = SimConfig::from_seed(0).with_consistency(consistency);
        let config = SimConfig { keys: 400, ..config.with_scenario(Scenario::Bank) };
        let mut minority = Minority::default();
        minority.count(&run_clean(config));
        minority.without_hint
    };
    assert!(served(Consistency::Sloppy) > 5);
    assert_eq!(served(Consistency::Strict), 0);
}
