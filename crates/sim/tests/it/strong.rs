//! Strong keyspaces: every key is linearizable under all faults, and the checkers can fail.

mod mutants;

use core::ops::Range;

use kvorum_node::Situation;
use kvorum_node::strong::StrongMutant;
use kvorum_sim::{
    Clocks, FaultRates, GcScenario, Mix, Outcome, Retries, Sabotage, Scenario, SimConfig, Stats,
    StrongScenario,
};

use crate::common::{assert_covers, assert_exposed, assert_situation};
use crate::seeds::search;

fn simulation(seed: u64) -> SimConfig {
    SimConfig::from_seed(seed).standard()
}

fn run_clean(simulation: SimConfig) -> Outcome {
    crate::common::clean_outcome(simulation.with_strong())
}

/// Asserts that all runs are clean, and returns their summed counters.
fn clean_runs(seeds: Range<u64>, simulation: impl Fn(u64) -> SimConfig) -> Stats {
    let mut total = Stats::default();
    seeds.for_each(|seed| total.add(&run_clean(simulation(seed)).report.stats));
    assert!(total.acknowledged > 0 && total.reads > 0, "{total}");
    total
}

fn with(scenario: StrongScenario) -> impl Fn(u64) -> SimConfig {
    move |seed| simulation(seed).with_strong_scenario(scenario)
}

/// Three replicas without faults or tight limits, and every kind of operation.
fn calm(seed: u64) -> SimConfig {
    SimConfig {
        faults: FaultRates::NONE,
        limits: Default::default(),
        mix: Mix { expiring_put: 15, ..Mix::ORDINARY },
        clocks: Clocks { max_skew_ms: 0, max_jump_ms: 0 },
        slow_disks: false,
        ticks: 4000,
        ..SimConfig::from_seed(seed).with_replication(3, 3)
    }
}

/// Asserts that the checker `by` reports one of a few runs, and returns that run's outcome.
fn assert_detected(by: &str, config: impl Fn(u64) -> SimConfig) -> Outcome {
    search(20, &format!("has a violation of {by}"), |seed| {
        let outcome = config(seed).standard().with_strong().run(None);
        let is_detected = outcome.violation_kinds().any(|kind| kind == by);
        is_detected.then_some(outcome)
    })
}

#[test]
fn a_run_has_every_operation_purges_its_garbage_and_replays() {
    let run = || run_clean(SimConfig { traced: true, ..calm(1) }.standard());
    let Outcome { report, coverage, .. } = run();
    let counts = [
        coverage.increments,
        coverage.conditions_met,
        coverage.conditions_unmet,
        coverage.keys_scanned,
        coverage.term_confirmations,
        coverage.versions_purged + coverage.garbage_kept_for_retries,
    ];
    assert!(!counts.contains(&0), "{coverage:?}");
    assert_eq!(run().report.digest, report.digest);
}

#[test]
fn keys_are_linearizable_with_1_2_3_and_5_replicas() {
    for (replication, nodes) in [(1, 1), (2, 2), (3, 4), (5, 5)] {
        let config = |seed| SimConfig::from_seed(seed).with_replication(replication, nodes);
        assert!(clean_runs(1..5, |seed| config(seed).standard()).crashes > 0);
    }
}

#[test]
fn keys_are_linearizable_while_leaders_change() {
    let total = clean_runs(1..9, with(StrongScenario::Elections));
    assert!(total.indeterminate > 0 && total.confirmed > 0 && total.lost_disks > 0, "{total}");
}

#[test]
fn retries_on_a_hot_key_apply_at_most_once() {
    assert!(clean_runs(1..3, with(StrongScenario::HotKey)).confirmed > 0);
}

#[test]
fn calls_apply_at_most_once_although_nodes_repeat_them() {
    assert!(clean_runs(1..7, with(StrongScenario::Calls)).crashes > 0);
    let mutant = StrongMutant::NoIds;
    assert_exposed(30, with(StrongScenario::Calls), SimConfig::with_strong_sabotage, mutant, &[]);
}

#[test]
fn keys_are_linearizable_while_a_cluster_grows_from_one_node() {
    assert!(clean_runs(1..4, with(StrongScenario::FromOneNode)).layouts > 0);
}

#[test]
fn keys_are_linearizable_while_partitions_move() {
    let growth = |seed| SimConfig::from_seed(seed).with_scenario(Scenario::Growth).standard();
    assert!(clean_runs(1..4, growth).layouts > 0);
}

#[test]
fn truncations_are_linearizable_and_versions_rise_across_them() {
    let runs = (1..5).map(with(StrongScenario::Truncations)).map(run_clean);
    assert!(runs.map(|outcome| outcome.coverage.truncations).sum::<u64>() > 0);
}

#[test]
fn versions_stay_above_a_raised_version_floor() {
    let runs = (1..5).map(with(StrongScenario::VersionFloors)).map(run_clean);
    assert!(runs.map(|outcome| outcome.coverage.version_floors).sum::<u64>() > 0);
    let run = with(StrongScenario::VersionFloors);
    let mutant = StrongMutant::NoVersionFloor;
    assert_exposed(30, run, SimConfig::with_strong_sabotage, mutant, &["version-floor"]);
}

/// In this run, replicas serve the old keys after the truncation is agreed. It is complete only
/// once a quorum of every partition has applied it.
#[test]
fn a_truncation_waits_for_the_replicas() {
    assert_covers(|seed| simulation(seed).with_strong(), |run| run.truncation_wait_ms > 0);
}

/// An increment waited at a partitioned node while its retry succeeded elsewhere. It then ran again
/// after a truncation had removed the receipt.
#[test]
fn an_overtaken_first_attempt_does_not_cross_a_truncation() {
    assert_situation(Situation::FirstAttemptMeetsTruncation, with(StrongScenario::Truncations));
}

/// A deposed leader proposed a version after a truncation that its successor had issued before it.
#[test]
fn versions_rise_across_a_truncation_at_a_deposed_leader() {
    assert_situation(Situation::LeaderLacksOldVersions, with(StrongScenario::Calls));
}

/// Each replica took another for the leader, so none deleted an expired value.
#[test]
fn expired_values_are_purged_without_a_leader() {
    assert_situation(Situation::ExpiryWithoutLeading, with(StrongScenario::Calls));
}

/// The leader's clock stepped back while its purge loaded an expired value, which it then forgot.
#[test]
fn expired_values_are_purged_after_a_clock_steps_back() {
    assert_situation(Situation::PurgeNoLongerDue, with(StrongScenario::WrongClocks));
}

/// A scan started more reads through the leader than the limit on operations had room for.
#[test]
fn a_scan_keeps_to_the_limit_on_operations() {
    assert_situation(Situation::ScanLacksRoom, |seed| {
        let mut config = SimConfig::from_seed(seed).with_replication(3, 3);
        config.limits.operations = 2;
        config.mix = Mix { scan: 30, expiring_put: 30, ..Mix::ORDINARY };
        config.standard().with_strong()
    });
}

#[test]
fn an_update_that_is_applied_twice_is_detected() {
    let outcome = assert_detected("linearizability", |seed| SimConfig {
        sabotage: Some(Sabotage::AttemptsForgotten),
        retries: Some(Retries { most: 4, storms: false }),
        faults: FaultRates { lost_clients_permille: 30, ..FaultRates::NONE },
        ..calm(seed)
    });
    assert!(outcome.complaint().contains(" --strong "), "{}", outcome.complaint());
}

#[test]
fn a_late_expiry_is_detected() {
    assert_detected("expiry", |seed| SimConfig { skews: Some(vec![-3000; 3]), ..calm(seed) });
}

#[test]
fn seeds_0_to_20_are_linearizable_in_the_scenarios_that_they_choose() {
    clean_runs(0..20, with(StrongScenario::Any));
}

#[test]
fn keys_are_linearizable_across_purges() {
    let mut simulation = simulation(1).with_gc_scenario(GcScenario::Mixed).with_strong();
    // Receipts would keep the tombstones for ten minutes.
    simulation.retries = None;
    let outcome = run_clean(simulation);
    assert!(outcome.coverage.versions_purged > 0, "{:?}", outcome.coverage);
}

/// Slow tests: `cargo test` skips them, and `cargo xtask acceptance` runs them.
mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn seeds_20_to_200_are_linearizable_in_the_scenarios_that_they_choose() {
        clean_runs(20..200, with(StrongScenario::Any));
    }
}
