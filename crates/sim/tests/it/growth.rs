//! Adding and removing nodes under faults: no write is lost, no read is stale, and every partition
//! reaches its target replicas. Sabotages show that each rule of the protocol is needed.

mod mistakes;

use std::time::Duration;

use kvorum_cluster::Consistency;
use kvorum_quorum::Level;
use kvorum_sim::{FaultRates, Levels, Mix, Sabotage, Scenario, SimConfig, Stats, run};

use crate::common::{
    assert_clean, assert_detected, assert_io_detected, assert_reaches, clean_outcome, clean_runs,
    inject,
};

fn config(seed: u64) -> SimConfig {
    SimConfig::from_seed(seed).with_scenario(Scenario::Growth)
}

#[test]
fn partitions_move_and_no_write_is_lost() {
    let mut total = Stats::default();
    let mut batches_across_layouts = 0;
    for outcome in (0..18).map(config).map(SimConfig::standard).map(clean_outcome) {
        total.add(&outcome.report.stats);
        batches_across_layouts += outcome.coverage.batches_across_layouts;
    }
    assert!(batches_across_layouts > 0);
    assert!(total.layouts > 100 && total.crashes > 100 && total.acknowledged > 5000, "{total}");
}

#[test]
fn a_backfill_that_replaces_a_concurrent_write_is_detected() {
    let checkers = ["trees", "cursor", "convergence"];
    assert_io_detected(Sabotage::BackfillOverwrites, &checkers, |seed| config(15 * seed));
}

/// In this run, all machines repeatedly lose power before nodes have raised their clock high-water
/// marks.
#[test]
fn hints_of_processes_that_end_early_are_delivered() {
    assert_reaches(config(40_000_105), |it| it.hints_under_reused_ceiling);
}

/// In this run, a node reads a key locally whose write its failed WAL never stored.
#[test]
fn a_node_with_a_failed_log_does_not_read_undurable_writes() {
    assert_reaches(config(60_000_387), |it| it.reads_of_failed_writes);
}

/// In this run, a node stops replicating partitions while its anti-entropy requests for them are
/// pending.
#[test]
fn a_node_does_not_repair_a_partition_that_it_handed_off() {
    assert_reaches(config(98_000_384), |it| it.partitions_lost_during_repair);
}

/// In this run, a node's removal is decided long after it was proposed. Meanwhile the other replica
/// must keep its disk.
#[test]
fn a_pending_removal_counts_as_a_lost_disk() {
    let mut config = SimConfig { retries: None, clients: 2, ticks: 20_000, ..config(110_400_084) };
    // Removals are pending only briefly, so a disk loss is drawn again and again.
    config.faults.lost_disk = 2000;
    config.faults.mean_gap = Duration::from_millis(30);
    assert_reaches(config, |reached| reached.losses_skipped_for_pending_removal);
}

/// In this run, nodes join and leave in both data centres at the same time.
#[test]
fn a_write_to_each_data_centre_leaves_none_out_while_partitions_move() {
    let config = SimConfig { keys: 23, clients: 14, ..config(97_000_336) };
    assert_eq!(config.levels.write, Level::EachQuorum);
    assert_reaches(config, |it| it.moves_in_several_centres);
}

#[test]
fn an_incomplete_pending_replica_is_detected() {
    // About one seed in 20 exposes it.
    assert_detected(200, &["durability", "quorum", "causality", "convergence"], |config| {
        inject(Sabotage::PullSkipped)(config.with_scenario(Scenario::Growth))
    });
}

#[test]
fn hidden_pending_replicas_are_detected() {
    assert_detected(20, &["durability", "quorum", "causality"], |config| {
        inject(Sabotage::NewcomersHidden)(config.with_scenario(Scenario::Growth))
    });
}

/// The runs are long enough for partitions to move away, be cleaned up, and move back.
#[test]
fn cleanup_after_a_partition_moves_back_is_detected() {
    let found = assert_detected(200, &["durability", "quorum", "causality"], |config| {
        let config = config.with_replication(1, 7).with_scenario(Scenario::Growth);
        let only_faults = Some(Vec::new());
        inject(Sabotage::RemovalLate)(SimConfig { ticks: 40_000, only_faults, ..config })
    });
    assert_clean(&run(SimConfig { sabotage: None, ..found.config }));
}

#[test]
fn stale_replica_sets_lose_no_write() {
    let total = clean_runs(0..10, Scenario::StaleRows);
    assert!(total.layouts > 20 && total.sent_again > 0, "{total}");
}

/// No other faults, and reads at `one`, so that a former replica could serve them alone.
fn stale_reads_of_one(config: SimConfig) -> SimConfig {
    let levels = Levels { read: Level::One, write: Level::All };
    let config = config.with_consistency(Consistency::Strict).with_levels(levels);
    let config = config.with_scenario(Scenario::StaleRows);
    SimConfig { faults: FaultRates::NONE, mix: Mix::ORDINARY, ..config }
}

#[test]
fn ignoring_replica_set_versions_is_detected() {
    let found = assert_detected(200, &["durability", "quorum", "causality"], |config| {
        inject(Sabotage::RowsIgnored)(stale_reads_of_one(config))
    });
    assert_clean(&run(SimConfig { sabotage: None, ..found.config }));
}
