//! Consensus: operators change keyspaces while proposers and voters crash, are partitioned and lose
//! their directories. Each version must have one value, and no acknowledged change may be lost.

use kvorum_sim::{Sabotage, Scenario, SimConfig, Stats};

use crate::common::{assert_detected, assert_reaches, inject, run_clean};

fn agreement(config: SimConfig) -> SimConfig {
    config.with_scenario(Scenario::Agreement)
}

#[test]
fn consensus_survives_proposer_and_voter_faults() {
    let mut total = Stats::default();
    for seed in 0..80 {
        let report = run_clean(agreement(SimConfig::from_seed(seed)));
        total.add(&report.stats);
    }
    assert!(total.changes > 200 && total.lost_disks > 10, "{total}");
}

#[test]
fn votes_that_are_forgotten_are_detected() {
    for sabotage in [Sabotage::VotesForgotten, Sabotage::VotesUnsaved] {
        assert_detected(400, &["agreement"], |config| inject(sabotage)(agreement(config)));
    }
}

/// A very slow disk delays the bootstrap until the founder is due to lose that disk.
#[test]
fn the_only_copy_of_the_cluster_state_is_not_destroyed() {
    assert_reaches(SimConfig::from_seed(9_870_212), |reached| {
        reached.losses_skipped_for_only_state
    });
}
