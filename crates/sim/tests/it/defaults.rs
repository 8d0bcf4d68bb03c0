//! Requests that name no option get the right answer or an error, whatever fails.

use kvorum_node::Mode;
use kvorum_sim::{Sabotage, Scenario, SimConfig, Violation, run};

use crate::common::{assert_detected, clean_runs, inject};

/// Asserts that a weaker choice than the defaults gives both a stale read and a lost later write.
fn assert_both_anomalies(scenario: Scenario, choice: Sabotage) {
    let mut has_stale_read = false;
    let mut has_lost_write = false;
    for seed in (0..60).step_by(2) {
        let config = SimConfig::from_seed(seed).with_mode(Mode::Lww).with_scenario(scenario);
        for violation in run(inject(choice)(config)).violations {
            has_stale_read |= matches!(violation, Violation::Stale(_));
            has_lost_write |= matches!(violation, Violation::Lost(_));
        }
        if has_stale_read && has_lost_write {
            return;
        }
    }
    panic!("{choice:?}: a stale read: {has_stale_read}; a lost write: {has_lost_write}");
}

#[test]
fn the_defaults_are_right_although_fallbacks_are_available() {
    let total = clean_runs(0..8, Scenario::Defaults);
    assert!(total.rejected > 100, "{total}");
}

#[test]
fn sloppy_quorums_give_stale_reads_and_lose_later_writes() {
    assert_both_anomalies(Scenario::Defaults, Sabotage::StrictIgnored);
}

#[test]
fn the_defaults_are_right_in_two_centres_whose_clocks_differ() {
    let total = clean_runs(0..6, Scenario::DefaultsInTwoCentres);
    assert!(total.rejected > 100, "{total}");
}

#[test]
fn local_levels_give_stale_reads_and_lose_later_writes() {
    assert_both_anomalies(Scenario::DefaultsInTwoCentres, Sabotage::LevelsLocal);
}

#[test]
fn partitions_without_any_copy_wait_for_a_disk() {
    let total = clean_runs(0..8, Scenario::LostPartitions);
    assert_eq!((total.lost_disks, total.restored_disks), (3 * 8, 8), "{total}");
}

#[test]
fn partitions_that_restart_empty_are_detected() {
    assert_detected(4, &["quorum", "causality"], |config| {
        inject(Sabotage::BlankHidden)(config.with_scenario(Scenario::LostPartitions))
    });
}
