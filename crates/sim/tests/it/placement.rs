//! Ranges show the acknowledged writes, conversions keep them, and each rule is needed.

mod pools;

use kvorum_cluster::Mode;
use kvorum_node::{PlacementMutant, Situation};
use kvorum_sim::{Coverage, PlacementScenario, SimConfig};

use crate::common::{assert_exposed, assert_situation, clean_outcome, with_placement_mutant};

/// The most seeds that a search tries.
const SEEDS: u64 = 40;

fn simulation(seed: u64, mode: Mode, scenario: PlacementScenario) -> SimConfig {
    let config = SimConfig::from_seed(seed).with_mode(mode);
    config.standard().with_placement_scenario(scenario)
}

/// Asserts that runs are clean, until this many in each mode have reached a situation.
fn assert_reaches(scenario: PlacementScenario, runs: usize, count: fn(Coverage) -> u64) {
    for (mode, first) in [(Mode::Lww, 0), (Mode::Causal, SEEDS)] {
        let seeds = first..first + SEEDS;
        let outcomes = seeds.map(|seed| clean_outcome(simulation(seed, mode, scenario)));
        let reached = outcomes.filter(|outcome| count(outcome.coverage) > 0).take(runs).count();
        assert_eq!(reached, runs, "too few {mode} runs reach the situation");
    }
}

/// Asserts that a checker detects a mutant, in a run that is clean without it.
fn assert_detected(mutant: PlacementMutant, scenario: PlacementScenario, by: &str) {
    let run = |seed| simulation(seed, Mode::Lww, scenario);
    assert_exposed(SEEDS, run, with_placement_mutant, mutant, &[by]);
}

#[test]
fn ranges_show_acknowledged_writes_while_replicas_lag_and_move() {
    assert_reaches(PlacementScenario::Ranges, 4, |coverage| coverage.reverse_pages_resumed);
}

#[test]
fn conversions_keep_old_and_new_data_under_faults() {
    assert_reaches(PlacementScenario::Conversions, 2, |coverage| coverage.copies_below_floor);
}

#[test]
fn a_conversion_must_reject_writes() {
    assert_detected(PlacementMutant::WritesWhileFrozen, PlacementScenario::LateSwitch, "placement");
}

#[test]
fn the_copy_must_wait_for_counted_hints() {
    assert_detected(
        PlacementMutant::HintsNotDrained,
        PlacementScenario::MissedWrites,
        "durability",
    );
}

#[test]
fn the_copy_must_read_all_replicas() {
    assert_detected(PlacementMutant::ReadOneReplica, PlacementScenario::MissedWrites, "placement");
}

#[test]
fn the_copy_must_reach_all_replicas() {
    assert_detected(
        PlacementMutant::CopyToOneReplica,
        PlacementScenario::MissedWrites,
        "placement",
    );
}

#[test]
fn a_copy_below_the_floor_must_be_refused_after_the_switch() {
    assert_detected(PlacementMutant::LateCopies, PlacementScenario::LateCopies, "resurrection");
}

#[test]
fn writes_must_wait_until_all_members_have_switched() {
    assert_detected(PlacementMutant::ThawEarly, PlacementScenario::LateSwitch, "quorum");
}

#[test]
fn a_read_in_flight_must_be_routed_afresh() {
    assert_detected(PlacementMutant::KeepPartition, PlacementScenario::LateSwitch, "quorum");
}

#[test]
fn a_cursor_must_match_the_placement() {
    assert_detected(PlacementMutant::OldCursor, PlacementScenario::Ranges, "quorum");
}

#[test]
fn a_merged_page_must_end_with_the_shortest() {
    assert_detected(PlacementMutant::RangeIgnoresReach, PlacementScenario::Ranges, "quorum");
}

/// In these runs, scans skip every tombstone that they have seen before.
fn ranges_with_gaps(seed: u64) -> SimConfig {
    simulation(4 * seed + 2, Mode::Lww, PlacementScenario::Ranges)
}

#[test]
fn a_skipped_tombstone_must_still_hide_the_value_of_another_replica() {
    let mutant = PlacementMutant::SkippedTombstonesIgnored;
    assert_exposed(SEEDS, ranges_with_gaps, with_placement_mutant, mutant, &["quorum"]);
}

#[test]
fn a_write_must_split_its_gap() {
    let mutant = PlacementMutant::WritesLeaveGaps;
    assert_exposed(SEEDS, ranges_with_gaps, with_placement_mutant, mutant, &["quorum"]);
}

fn causal_conversions(seed: u64) -> SimConfig {
    simulation(seed, Mode::Causal, PlacementScenario::Conversions)
}

#[test]
fn a_sibling_that_only_the_peer_has_purged_is_no_divergence() {
    assert_situation(Situation::PeerMayHavePurgedSibling, causal_conversions);
}

#[test]
fn a_repeated_copy_does_not_bring_back_a_purged_sibling() {
    assert_situation(Situation::CopyWithPurgedGarbage, causal_conversions);
}
