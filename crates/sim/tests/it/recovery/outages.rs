//! Two faults at once: a node that stays down holds up only what needs it. And two data centres,
//! of which one returns, or has wrong clocks.

use core::ops::Range;

use kvorum_sim::{Sabotage, Scenario, SecondFault, SimConfig};

use crate::seeds::search;

/// One seed for each second fault.
const EACH_FAULT: Range<u64> = 0..SecondFault::ALL.len() as u64;

fn simulation(seed: u64, scenario: Scenario) -> SimConfig {
    SimConfig::from_seed(seed).with_scenario(scenario).standard()
}

fn assert_clean(seeds: impl Iterator<Item = u64>, scenario: Scenario) {
    let mut complaints = Vec::new();
    for seed in seeds {
        let outcome = simulation(seed, scenario).run(None);
        if !outcome.is_clean() {
            complaints.push(outcome.complaint());
        }
    }
    assert!(complaints.is_empty(), "{}", complaints.join("\n\n"));
}

/// Asserts that all of `checkers` detect a sabotage, with a seed that the other tests find clean.
fn assert_detected(sabotage: Sabotage, scenario: Scenario, checkers: &[&str]) {
    search(4, "exposes the injected bug", |seed| {
        let config = SimConfig { sabotage: Some(sabotage), ..simulation(seed, scenario) };
        let kinds: Vec<_> = config.run(None).violation_kinds().collect();
        checkers.iter().all(|checker| kinds.contains(checker)).then_some(())
    });
}

#[test]
fn a_node_that_is_down_holds_up_only_what_needs_it() {
    assert_clean(EACH_FAULT, Scenario::Outage);
}

#[test]
fn a_node_that_is_down_holds_up_only_what_needs_it_in_two_centres() {
    assert_clean(EACH_FAULT, Scenario::OutageInTwoCentres);
}

#[test]
fn no_backlog_stays_behind_when_a_partition_moves_away() {
    let faults = SecondFault::ALL.into_iter().cycle();
    let seeds = (0..).zip(faults).skip(SecondFault::ALL.len());
    let moving =
        seeds.filter(|(_, fault)| matches!(fault, SecondFault::Growth | SecondFault::Decommission));
    assert_clean(moving.map(|(seed, _)| seed).take(8), Scenario::Outage);
}

#[test]
fn a_healthy_quorum_must_serve_requests() {
    assert_detected(Sabotage::AllReplicasAwaited, Scenario::Outage, &["availability"]);
}

#[test]
fn unrelated_moves_and_purges_must_finish() {
    assert_detected(Sabotage::ViewsWithheld, Scenario::Outage, &["moves", "purges"]);
}

#[test]
fn health_must_wait_for_a_replica_that_is_behind() {
    assert_detected(Sabotage::BehindIgnored, Scenario::OutageInTwoCentres, &["health"]);
}

#[test]
fn one_centre_writes_on_when_the_clocks_of_two_disagree() {
    assert_clean(0..4, Scenario::CentreClocks);
}

#[test]
fn only_one_centre_may_write_while_the_clocks_disagree() {
    assert_detected(Sabotage::ClockUnchecked, Scenario::CentreClocks, &["clock-tie"]);
}

#[test]
fn a_later_write_must_win_whatever_the_clocks_say() {
    assert_detected(Sabotage::StampedByWallClock, Scenario::CentreClocks, &["write-order"]);
}

#[test]
fn a_returning_centre_reads_its_missed_writes_and_fetches_them_once() {
    assert_clean(0..6, Scenario::ReturningCentre);
}

#[test]
fn reads_must_not_rely_on_a_centre_that_is_behind() {
    assert_detected(Sabotage::ReadsIgnoreBacklog, Scenario::ReturningCentre, &["freshness"]);
}

#[test]
fn missed_writes_must_cross_once() {
    assert_detected(Sabotage::EachReplicaCrosses, Scenario::ReturningCentre, &["crossings"]);
}
