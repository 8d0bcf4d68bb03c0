//! Recovery from data loss: no acknowledged write is lost while other replicas have it, and
//! recovery ends after a resync. Bugs in this protocol are detected.

mod outages;

use core::time::Duration;

use kvorum_cluster::{Consistency, Mode};
use kvorum_quorum::Level;
use kvorum_sim::{FaultRates, Levels, LosableDisks, Mix, Sabotage, Scenario, SimConfig, Stats};

use crate::common::{assert_detected, clean_runs, inject, run_clean};

/// Three replicas, writes at `all` and reads at `one`. Two disks can be lost at a time, provided
/// that their nodes serve no reads.
fn two_disks_of_three_are_lost(config: SimConfig) -> SimConfig {
    let levels = Levels { read: Level::One, write: Level::All };
    let config =
        config.with_mode(Mode::Lww).with_consistency(Consistency::Strict).with_replication(3, 3);
    let config = config.with_levels(levels);
    let losable_disks = LosableDisks { known: 2, unknown: 0 };
    SimConfig {
        ticks: 4000,
        faults: FaultRates { lost_disk: 20, losable_disks, ..FaultRates::NONE },
        ..config
    }
}

#[test]
fn a_recovering_node_that_serves_reads_is_detected() {
    assert_detected(100, &["durability", "quorum"], |config| {
        inject(Sabotage::DoubtIgnored)(two_disks_of_three_are_lost(config))
    });
}

#[test]
fn recovering_nodes_lose_no_acknowledged_write() {
    let mut total = Stats::default();
    for seed in 0..25 {
        let report = run_clean(two_disks_of_three_are_lost(SimConfig::from_seed(seed)));
        total.add(&report.stats);
    }
    assert!(total.lost_disks > 30 && total.pulled > 30, "{total}");
}

#[test]
fn the_cluster_resumes_automatically_after_a_blackout() {
    let total = clean_runs(0..20, Scenario::Blackout);
    assert!(total.power_losses >= 40 && total.pulled > 20, "{total}");
}

#[test]
fn writes_after_a_blackout_are_checked() {
    assert_detected(100, &["durability"], |config| {
        inject(Sabotage::ForgottenRecords)(config.with_scenario(Scenario::Blackout))
    });
}

/// One of three disks is lost, leaving a quorum write on a single replica, while clocks are at the
/// skew bound.
fn one_disk_of_three_is_lost(config: SimConfig) -> SimConfig {
    let config = config.with_scenario(Scenario::ClocksAtTheBound).with_replication(3, 3);
    let losable_disks = LosableDisks { known: 1, unknown: 0 };
    let (cut, mean_gap) = (60, Duration::from_millis(200));
    let faults = FaultRates { cut, mean_gap, lost_disk: 60, losable_disks, ..FaultRates::NONE };
    let mix = Mix { get: 20, put: 60, ..Mix::ORDINARY };
    SimConfig { faults, mix, keys: 12, clients: 6, ..config }
}

#[test]
fn a_skipped_resync_is_detected() {
    assert_detected(20, &["quorum", "causality"], |config| {
        inject(Sabotage::PullSkipped)(config.with_scenario(Scenario::LostDisk))
    });
}

/// The recovering node accepts writes but cannot report the newest version to their coordinators,
/// so clocks decide the order.
#[test]
fn recovery_hidden_from_peers_is_detected() {
    assert_detected(200, &["quorum"], |config| {
        inject(Sabotage::DoubtHidden)(config.with_scenario(Scenario::LostWitness))
    });
}

#[test]
fn a_write_is_resent_when_an_acknowledging_replica_loses_its_disk() {
    let total = clean_runs(0..10, Scenario::LostVote);
    assert!(total.lost_disks >= 10 && total.sent_again > 10, "{total}");
}

#[test]
fn with_two_disks_of_five_lost_reads_need_all_three_others() {
    let total = clean_runs(0..10, Scenario::TwoLostDisks);
    assert_eq!((total.lost_disks, total.pulled), (20, 20), "{total}");
    assert!(total.failed_reads > 100, "{total}");
}

#[test]
fn a_majority_of_the_survivors_is_detected() {
    assert_detected(10, &["quorum", "causality"], |config| {
        inject(Sabotage::SurvivorsCounted)(config.with_scenario(Scenario::TwoLostDisks))
    });
}

#[test]
fn a_resync_from_too_few_sources_is_detected() {
    assert_detected(10, &["durability", "quorum", "causality"], |config| {
        inject(Sabotage::SourcesSkipped)(config.with_scenario(Scenario::TwoLostDisks))
    });
}

#[test]
fn a_skipped_resync_is_detected_under_random_faults() {
    assert_detected(300, &["durability", "quorum", "causality"], inject(Sabotage::PullSkipped));
}

#[test]
fn a_lost_disk_and_a_restored_backup_recover_without_losing_writes() {
    let mut five = 0;
    for seed in 0..40 {
        // This checks throughout the run that no single-replica read misses an acknowledged
        // write.
        let report = run_clean(SimConfig::from_seed(seed).with_scenario(Scenario::LostDisk));
        let Stats { lost_disks, restored_disks, doubts, pulled, acknowledged, .. } = report.stats;
        assert_eq!(
            (lost_disks, restored_disks, doubts, pulled),
            (1, 1, 2, 2),
            "{}",
            crate::common::replay(&report)
        );
        assert!(acknowledged > 100, "{}", report.stats);
        five += usize::from(report.config.nodes == 5);
    }
    assert!((5..35).contains(&five), "{five} runs of five nodes");
}

#[test]
fn siblings_survive_disks_that_are_lost_one_after_the_other() {
    let mut total = Stats::default();
    for seed in 0..48 {
        let config = SimConfig::from_seed(seed)
            .with_mode(Mode::Causal)
            .with_consistency(Consistency::Strict);
        let config = config.with_replication(3, 3).with_levels(Levels::QUORUM);
        let losable_disks = LosableDisks { known: 1, unknown: 0 };
        let faults = FaultRates {
            mean_gap: Duration::from_millis(500),
            lost_disk: 60,
            crash: 20,
            losable_disks,
            ..FaultRates::NONE
        };
        let report = run_clean(SimConfig { faults, ticks: 6000, ..config });
        total.add(&report.stats);
    }
    assert!(total.lost_disks > 80 && total.pulled > 50, "{total}");
}

#[test]
fn blind_writes_follow_real_time_while_a_replica_recovers() {
    let mut total = Stats::default();
    for seed in 0..30 {
        let config = SimConfig::from_seed(seed);
        for config in
            [one_disk_of_three_is_lost(config.clone()), config.with_scenario(Scenario::LostWitness)]
        {
            let report = run_clean(config);
            total.add(&report.stats);
        }
    }
    assert!(total.lost_disks > 30 && total.pulled > 15, "{total}");
}
