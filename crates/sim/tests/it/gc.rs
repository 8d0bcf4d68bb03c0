//! Garbage collection: no deleted value returns, all garbage is purged, and each rule is needed.

use kvorum_cluster::{GcMutant, Mode};
use kvorum_sim::{
    AnyViolation, Coverage, GcScenario, GcViolationKind, Mix, Outcome, Scenario, SimConfig,
};

use crate::common::{assert_covers, assert_exposed, clean_outcome, find_variation};
use crate::seeds::search;

/// The most seeds that a search tries.
const SEEDS: u64 = 20;

fn simulation(seed: u64, mode: Mode, scenario: GcScenario) -> SimConfig {
    SimConfig::from_seed(seed).with_mode(mode).standard().with_gc_scenario(scenario)
}

/// Asserts that runs are clean, up to the first that purges garbage and reaches the situation.
fn assert_reaches(mode: Mode, scenario: GcScenario, reaches: fn(Coverage) -> bool) {
    let run = |seed| simulation(seed, mode, scenario);
    assert_covers(run, |coverage| coverage.versions_purged > 0 && reaches(*coverage));
}

/// Asserts that one of the checkers in `by` detects a sabotage, and that the same run is clean
/// without it. Returns the coverage of the clean run.
fn assert_detected(
    sabotage: GcMutant,
    (mode, scenario): (Mode, GcScenario),
    by: &[&str],
) -> Coverage {
    let run = |seed| simulation(seed, mode, scenario);
    let coverage = assert_exposed(SEEDS, run, SimConfig::with_gc_sabotage, sabotage, by).coverage;
    assert!(coverage.versions_purged > 0, "{coverage:?}");
    coverage
}

#[test]
fn a_write_during_the_checkpoint_that_covers_it_must_be_refused() {
    let run = (Mode::Lww, GcScenario::LateWrites);
    assert!(assert_detected(GcMutant::NotClosed, run, &["floor"]).writes_in_closed_period > 0);
}

#[test]
fn a_write_below_the_floor_must_be_refused() {
    let run = (Mode::Lww, GcScenario::LateWrites);
    assert!(assert_detected(GcMutant::LateCopies, run, &["resurrection"]).writes_below_floor > 0);
}

#[test]
fn a_counted_hint_must_hold_the_horizon_back() {
    let run = (Mode::Lww, GcScenario::LateHints);
    assert_detected(GcMutant::OwedHintsIgnored, run, &["durability"]);
}

#[test]
fn a_fallback_must_refuse_writes_below_its_fence() {
    let run = (Mode::Causal, GcScenario::LateFallbacks);
    assert_detected(GcMutant::FallbackNotFenced, run, &["causality"]);
}

/// A fallback compared its fence with the newest sibling, and so acknowledged an older import that
/// the replicas then ignored.
#[test]
fn an_import_beside_a_newer_sibling_is_not_lost() {
    assert_reaches(Mode::Causal, GcScenario::LateFallbacks, |coverage| {
        coverage.late_imports_beside_siblings > 0
    });
}

#[test]
fn a_checkpoint_must_gather_from_all_replicas() {
    let run = (Mode::Lww, GcScenario::MissedWrites);
    assert_detected(GcMutant::GatherMajority, run, &["floor"]);
}

#[test]
fn all_replicas_must_confirm_a_checkpoint() {
    let run = (Mode::Lww, GcScenario::MissedWrites);
    assert_detected(GcMutant::ConfirmMajority, run, &["floor"]);
}

#[test]
fn an_old_directory_must_mirror_the_complete_replicas() {
    let run = (Mode::Lww, GcScenario::OldDirectory);
    assert!(assert_detected(GcMutant::NoMirror, run, &["floor"]).values_mirrored_away > 0);
}

#[test]
fn anti_entropy_must_not_trust_a_recovering_replica() {
    let run = (Mode::Lww, GcScenario::StaleSource);
    assert_detected(GcMutant::RepairFromRecovering, run, &["floor"]);
}

#[test]
fn no_deleted_value_returns_in_an_lww_keyspace() {
    assert_reaches(Mode::Lww, GcScenario::Mixed, |it| it.writes_below_floor > 0);
}

#[test]
fn no_deleted_value_returns_in_a_causal_keyspace() {
    assert_reaches(Mode::Causal, GcScenario::Mixed, |it| it.writes_below_floor > 0);
}

#[test]
fn no_deleted_value_returns_while_partitions_move() {
    assert_reaches(Mode::Lww, GcScenario::Moves, |it| it.range_deletes > 0);
}

#[test]
fn no_deleted_value_returns_through_a_backfill() {
    assert_reaches(Mode::Lww, GcScenario::Moves, |run| {
        run.backfilled.min(run.left_out_of_backfills).min(run.versions_purged).min(run.replayed) > 0
    });
}

/// Seeds that are multiples of four wait for ten minutes after the faults.
#[test]
fn garbage_with_retry_ids_stays_for_ten_minutes() {
    let run = |seed| {
        let config = SimConfig { ticks: 1000, ..SimConfig::from_seed(seed) };
        let config = config.with_nodes(3).with_scenario(Scenario::RetriedWrites);
        let mix = Mix { delete: 60, ..config.mix };
        clean_outcome(SimConfig { mix, ..config }.standard()).coverage
    };
    let early = run(1);
    assert!(early.garbage_kept_for_retries > 0 && early.retry_ids_purged == 0, "{early:?}");
    // An id whose timestamp comes from a clock that is ahead outlasts the wait.
    search(SEEDS, "purges all garbage with retry ids", |step| {
        let late = run(4 * (step + 1));
        (late.garbage_kept_for_retries == 0 && late.retry_ids_purged > 0).then_some(())
    });
}

/// The horizon waited for the clock high-water mark, which a restarted sole member never raises.
#[test]
fn a_single_node_collects_garbage_after_a_restart() {
    let config = SimConfig::from_seed(43);
    assert_eq!(config.nodes, 1);
    find_variation(&config, |run| run.report.stats.crashes > 0 && run.coverage.versions_purged > 0);
}

#[test]
fn other_scenarios_run_with_garbage_collection() {
    let purged = [Scenario::HintedHandoff, Scenario::LostDisk].map(|scenario| {
        let config = SimConfig::from_seed(0).with_scenario(scenario);
        clean_outcome(config.standard()).coverage.versions_purged
    });
    assert!(purged.iter().any(|purged| *purged > 0));
}

#[test]
fn a_failure_shrinks_and_replays() {
    let mut simulation =
        simulation(0, Mode::Lww, GcScenario::LateWrites).with_gc_sabotage(GcMutant::LateCopies);
    simulation.ticks = 80_000;
    let smallest = simulation.run(None).shrink(1);
    let command = "--seed 0 --mode lww --ticks 40000 --gc-scenario late-writes --gc-sabotage \
                   LateCopies --trace";
    assert!(smallest.complaint().contains(command), "{}", smallest.complaint());
    let found = |outcome: &Outcome| -> Vec<_> {
        let found = outcome.violations().filter_map(|violation| match violation {
            AnyViolation::Gc(found) => Some((found.kind, found.at, found.version)),
            _ => None,
        });
        found.collect()
    };
    assert!(found(&smallest).iter().any(|(kind, ..)| *kind == GcViolationKind::Resurrected));
    assert_eq!(found(&smallest.report.config.clone().run(None)), found(&smallest));
}
