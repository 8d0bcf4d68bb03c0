//! Gray faults, simpler stores and upgrades: the nodes tolerate them, and the random search finds
//! each rule that this takes.

use kvorum_node::Situation;
use kvorum_node::strong::StrongMutant;
use kvorum_sim::{Outcome, Sabotage, Scenario, SimConfig, StrongScenario};

use crate::common::{
    assert_detected, assert_exposed, assert_situation, clean_outcome, clean_runs, inject,
};

/// The number of seeds that a search tries, so that it survives a change of their paths.
const SEEDS: u64 = 200;

fn standard(seed: u64) -> SimConfig {
    SimConfig::from_seed(seed).standard()
}

/// Asserts that the checker `by` detects a mutant, in a run that is clean without it. Returns the
/// clean run.
fn assert_found(scenario: StrongScenario, by: &str, mutant: StrongMutant) -> Outcome {
    let run = |seed| standard(seed).with_strong_scenario(scenario);
    assert_exposed(SEEDS, run, SimConfig::with_strong_sabotage, mutant, &[by])
}

#[test]
fn a_delayed_retry_does_not_run_twice() {
    let mutant = StrongMutant::RetryByAge;
    let coverage = assert_found(StrongScenario::Delays, "linearizability", mutant).coverage;
    assert!(coverage.delayed_messages > 0 && coverage.anchored_retries > 0, "{coverage:?}");
}

#[test]
fn a_lone_wrong_clock_expires_nothing() {
    let mutant = StrongMutant::UnconfirmedClock;
    let coverage = assert_found(StrongScenario::WrongClocks, "linearizability", mutant).coverage;
    assert!(coverage.wrong_clocks > 0, "{coverage:?}");
}

/// A clock that was an hour ahead for some seconds postponed the delete by that hour.
#[test]
fn expired_values_are_deleted_once_a_wrong_clock_is_right_again() {
    let run = |seed| standard(seed).with_strong_scenario(StrongScenario::WrongClocks);
    assert_situation(Situation::ExpiryByUnconfirmedClock, run);
}

#[test]
fn updates_resume_while_a_disk_hangs() {
    let mutant = StrongMutant::StalledDiskLeads;
    let coverage = assert_found(StrongScenario::HungDisk, "progress", mutant).coverage;
    assert!(coverage.stalled_io > 0, "{coverage:?}");
}

#[test]
fn updates_succeed_over_slow_links() {
    assert_found(StrongScenario::WideArea, "progress", StrongMutant::FixedTimeouts);
}

#[test]
fn a_node_that_has_lost_its_log_tail_recovers_before_it_votes() {
    let run = |seed| standard(seed).with_strong_scenario(StrongScenario::Elections);
    let ignore = |run, _| SimConfig { ignores_lost_log_tails: true, ..run };
    let coverage =
        assert_exposed(SEEDS, run, ignore, "an ignored loss", &["linearizability"]).coverage;
    assert!(coverage.lost_log_tails > 0, "{coverage:?}");
}

#[test]
fn stores_without_sequence_numbers_survive_faults() {
    for seed in 0..10 {
        let mut simulation = SimConfig { has_sequence_numbers: false, ..standard(seed) };
        // Without checkpoints, only the comparison of Merkle trees repairs what the hints miss.
        simulation.gc.take_if(|_| seed % 4 == 0);
        assert!(simulation.replay().contains(" --no-sequence-numbers "));
        clean_outcome(simulation);
    }
}

#[test]
fn a_cluster_switches_to_the_newest_protocol_under_faults() {
    let switches = |protocol, mut simulation: SimConfig| {
        simulation.protocol = protocol;
        simulation.upgrades = true;
        assert!(simulation.replay().contains(&format!(" --protocol {protocol} --upgrade ")));
        clean_outcome(simulation).coverage.protocol_switches
    };
    assert!((0..5).map(|seed| switches(15, standard(seed))).sum::<u64>() > 0);
    assert!((0..5).map(|seed| switches(15, standard(seed).with_strong())).sum::<u64>() > 0);
}

#[test]
fn reads_through_the_other_nodes_are_prompt_beside_a_sick_one() {
    let total = clean_runs(0..8, Scenario::SickNode);
    assert!(total.pauses > 20 && total.reads > 2000, "{total}");
}

#[test]
fn coordinators_that_wait_for_a_late_node_are_detected() {
    assert_detected(4, &["promptness"], |config| {
        inject(Sabotage::LateNodesAwaited)(config.with_scenario(Scenario::SickNode))
    });
}
