//! Anti-entropy makes replicas converge after any faults. Without it, they stay divergent.

use kvorum_cluster::Mode;
use kvorum_sim::{Coverage, FaultRates, Mix, Sabotage, Scenario, SimConfig, Stats, run};

use crate::common::{
    assert_clean, assert_detected, assert_io_detected, clean_outcome, inject, run_clean,
};

fn config(seed: u64) -> SimConfig {
    SimConfig { ticks: 5000, ..SimConfig::from_seed(seed).with_scenario(Scenario::Repair) }
}

#[test]
fn anti_entropy_alone_makes_replicas_converge() {
    let mut total = Stats::default();
    for seed in 0..20 {
        let report = run_clean(config(seed));
        total.add(&report.stats);
    }
    assert!(total.crashes > 10 && total.acknowledged > 2500, "{total}");
}

#[test]
fn runs_use_cursors_saved_state_and_verification() {
    let configs = (0..12).map(|seed| SimConfig {
        faults: FaultRates::ORDINARY,
        ticks: 10_000,
        ..config(seed)
    });
    let reached: Vec<Coverage> =
        configs.map(|config| clean_outcome(config.standard()).coverage).collect();
    assert!(reached.iter().all(|coverage| coverage.cursors_checked > 0));
    assert!(reached.iter().any(|coverage| coverage.scans_since > 0));
    assert!(reached.iter().any(|coverage| coverage.bytes_examined > 0));
    assert!(reached.iter().any(|coverage| coverage.saved_states_loaded > 0));
    assert!(reached.iter().any(|coverage| coverage.verifications > 0));
}

#[test]
fn a_cursor_that_passes_a_missing_record_is_detected() {
    assert_io_detected(Sabotage::ChangesHidden, &["cursor"], |seed| SimConfig {
        faults: FaultRates::ORDINARY,
        keys: 200,
        ..config(seed)
    });
}

#[test]
fn saved_trees_that_lack_the_changes_before_a_crash_are_detected() {
    assert_io_detected(Sabotage::ReplaySkipped, &["trees"], |seed| SimConfig {
        faults: FaultRates::ORDINARY,
        ticks: 15_000,
        ..config(5 * seed)
    });
}

/// The Merkle trees include the dropped records, so floors pass them until a verification.
#[test]
fn verification_reports_records_that_were_dropped_below_the_floor() {
    let mut outcomes = (0..20).map(|seed| {
        let config = SimConfig {
            faults: FaultRates::NONE,
            keys: 400,
            clients: 2,
            mix: Mix { get: 0, scan: 0, ..Mix::ORDINARY },
            ticks: 60_000,
            sabotage: Some(Sabotage::ForgottenRecords),
            ..config(seed).with_mode(Mode::Lww)
        };
        config.standard().run(None)
    });
    assert!(outcomes.any(|outcome| outcome.violation_kinds().any(|kind| kind == "verification")));
}

#[test]
fn a_comparison_that_is_faked_is_detected() {
    assert_detected(20, &["handoff", "convergence"], |config| {
        inject(Sabotage::ComparisonFaked)(config.with_scenario(Scenario::Repair))
    });
}

/// The read takes the new version out of the Merkle tree, which then equals that of a replica that
/// has missed the write. A restart would rebuild the tree, and a second write would change it.
#[test]
fn a_snapshot_read_that_shows_a_later_write_is_detected() {
    assert_io_detected(Sabotage::SnapshotsFaked, &["handoff", "convergence"], |seed| SimConfig {
        faults: FaultRates { mean_gap: FaultRates::ORDINARY.mean_gap, cut: 1, ..FaultRates::NONE },
        partitions: 64,
        keys: 400,
        clients: 2,
        ticks: 2000,
        slow_disks: false,
        ..config(seed).with_mode(Mode::Lww)
    });
}

#[test]
fn the_same_seeds_fail_without_anti_entropy() {
    let (mut missing, seeds) = (0, 40);
    for seed in 0..seeds {
        assert_clean(&run(config(seed)));
        let report = run(SimConfig { repairs: false, ..config(seed) });
        missing += u64::from(!report.violations.is_empty());
    }
    assert!(missing > seeds / 2, "only {missing} of {seeds} seeds failed without anti-entropy");
}
