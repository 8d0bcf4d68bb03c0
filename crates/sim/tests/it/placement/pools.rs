//! Keyspaces keep their data, and keep it in their own data centres, while their replicas change.

use kvorum_node::PlacementMutant;
use kvorum_sim::{Coverage, PoolScenario, Sabotage, SimConfig};

use crate::common::{
    assert_covers, assert_exposed, clean_outcome, with_placement_mutant, with_sabotage,
};

/// The most seeds that a search tries.
const SEEDS: u64 = 40;

/// The kinds of keyspaces in [`PoolScenario::Alters`], by the seed modulo 5.
#[derive(Clone, Copy)]
enum Kind {
    Lww,
    Causal,
    Strong,
    Journals,
    Ranges,
}

fn simulation(seed: u64, scenario: PoolScenario) -> SimConfig {
    SimConfig::from_seed(seed).standard().with_pool_scenario(scenario)
}

fn alters(kind: Kind) -> impl Fn(u64) -> SimConfig {
    move |step| simulation(5 * step + kind as u64, PoolScenario::Alters)
}

fn centre_down(seed: u64) -> SimConfig {
    simulation(seed, PoolScenario::CentreDown)
}

fn dead_pool(seed: u64) -> SimConfig {
    simulation(seed, PoolScenario::DeadPool)
}

fn is_copied_and_moved(coverage: &Coverage) -> bool {
    coverage.alters_by_conversion > 0
        && coverage.alters_by_replica_moves > 0
        && coverage.alters_ended_under_faults > 0
}

#[test]
fn an_lww_keyspace_changes_its_replicas_under_faults() {
    assert_covers(alters(Kind::Lww), is_copied_and_moved);
}

#[test]
fn a_causal_keyspace_changes_its_replicas_under_faults() {
    assert_covers(alters(Kind::Causal), is_copied_and_moved);
}

#[test]
fn a_strong_keyspace_changes_its_replicas_under_faults_and_truncations() {
    assert_covers(alters(Kind::Strong), |coverage| {
        coverage.alters_by_replica_moves > 0 && coverage.truncations > 0
    });
}

#[test]
fn journals_change_their_replicas_under_faults() {
    assert_covers(alters(Kind::Journals), is_copied_and_moved);
}

/// Such a read once looked in its old partition under the new storage id, and found no key.
#[test]
fn a_strong_read_in_flight_survives_the_switch_into_a_pool() {
    assert_covers(alters(Kind::Journals), |coverage| coverage.alters_by_conversion > 0);
}

#[test]
fn ranges_leave_the_shared_pool_under_faults() {
    assert_covers(alters(Kind::Ranges), |coverage| {
        coverage.alters_by_range_moves > 0 && coverage.alters_by_replica_moves > 0
    });
}

#[test]
fn a_pool_without_a_quorum_blocks_no_other() {
    for seed in 0..3 {
        clean_outcome(dead_pool(seed));
    }
}

#[test]
fn a_node_outside_the_centres_must_store_no_hint() {
    let mutant = PlacementMutant::AnyCentreStores;
    assert_exposed(SEEDS, centre_down, with_placement_mutant, mutant, &["residency"]);
}

#[test]
fn an_alter_must_wait_until_the_old_copies_are_deleted() {
    let mutant = PlacementMutant::OldCopiesIgnored;
    assert_exposed(SEEDS, centre_down, with_placement_mutant, mutant, &["residency"]);
}

#[test]
fn an_alter_must_wait_until_the_rows_of_ranges_have_left_each_replica() {
    let mutant = PlacementMutant::OldCopiesIgnored;
    assert_exposed(SEEDS, alters(Kind::Ranges), with_placement_mutant, mutant, &["residency"]);
}

#[test]
fn a_truncation_must_wait_only_for_its_own_pools() {
    let sabotage = Sabotage::AllPoolsAwaited;
    assert_exposed(SEEDS, dead_pool, with_sabotage, sabotage, &["independence"]);
}

#[test]
fn a_request_for_an_unknown_partition_must_be_parked() {
    let mutant = PlacementMutant::UnknownPartitionUnchecked;
    assert_exposed(SEEDS, alters(Kind::Strong), with_placement_mutant, mutant, &["parking"]);
}

#[test]
fn a_reused_pool_must_not_keep_its_replicas() {
    let sabotage = Sabotage::PoolKeepsReplicas;
    assert_exposed(SEEDS, centre_down, with_sabotage, sabotage, &["residency"]);
}
