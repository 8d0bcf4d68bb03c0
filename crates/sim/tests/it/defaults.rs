//! Requests that name no option get the right answer or an error, whatever fails.

use kvorum_cluster::Mode;
use kvorum_sim::{Sabotage, Scenario, SimConfig, Violation, run};

use crate::common::{assert_detected, clean_runs, inject};
use crate::seeds::search;

/// Asserts that a weaker choice than the defaults gives both a stale read and a lost later write.
fn assert_both_anomalies(scenario: Scenario, choice: Sabotage) {
    let violations = |step: u64| {
        let config = SimConfig::from_seed(2 * step).with_mode(Mode::Lww).with_scenario(scenario);
        run(inject(choice)(config)).violations.into_iter()
    };
    search(30, "gives a stale read", |step| {
        violations(step).find(|violation| matches!(violation, Violation::Stale(_)))
    });
    search(30, "loses a write", |step| {
        violations(step).find(|violation| matches!(violation, Violation::Lost(_)))
    });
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
fn a_disk_that_is_restored_while_all_nodes_are_down_serves_no_old_value() {
    let total = clean_runs(0..4, Scenario::RestoredWhileDown);
    assert_eq!(total.restored_disks, 4, "{total}");
}

#[test]
fn nodes_that_forget_the_marks_of_their_peers_are_detected() {
    assert_detected(4, &["quorum", "causality"], |config| {
        inject(Sabotage::PeerMarksForgotten)(config.with_scenario(Scenario::RestoredWhileDown))
    });
}

#[test]
fn partitions_that_restart_empty_are_detected() {
    assert_detected(4, &["quorum", "causality"], |config| {
        inject(Sabotage::BlankHidden)(config.with_scenario(Scenario::LostPartitions))
    });
}
