//! Background work finishes under overload, and a scheduler that starves any kind is detected.

use kvorum_node::{Situation, Work};
use kvorum_sim::{Outcome, PlacementScenario, Sabotage, Scenario, SimConfig, Violation};

use crate::common::{assert_covers, clean_outcome};
use crate::seeds::search;

/// A saturated run in which the faults usually leave work of this kind.
fn run_with(work: Work, seed: u64) -> SimConfig {
    let drawn = SimConfig { shards: 1, ticks: 4000, ..SimConfig::from_seed(seed) };
    let config = match work {
        // Without garbage collection, no checkpoint delivers the missed writes.
        Work::Repair | Work::Verification => drawn.with_scenario(Scenario::Repair),
        Work::Stream => drawn.with_scenario(Scenario::LostDisk),
        Work::Hints => drawn.with_scenario(Scenario::HintedHandoff),
        Work::Purge => drawn.standard(),
        Work::Flush => drawn.standard().with_journal(),
        Work::Move => drawn.standard().with_moves(),
        Work::Conversion => {
            let config = drawn.standard().with_placement_scenario(PlacementScenario::Conversions);
            SimConfig { ticks: 4000, ..config }
        }
        Work::Bulk | Work::ForwardedBulk => drawn.with_replication(3, 4),
        Work::Source => unreachable!("it is the other side of repair and streams"),
    };
    config.with_saturation()
}

/// The checkers demand saturation only after the faults, because a node that cannot serve at all
/// rejects nothing as overload.
fn assert_mostly_saturated(outcome: &Outcome) {
    let coverage = outcome.coverage;
    assert!(coverage.saturating_waves * 4 > coverage.waves * 3, "{coverage:?}");
}

/// Finds a run in which `work` does not finish if it is starved, and is clean otherwise.
fn assert_finishes_unless_starved(work: Work) {
    let exposing = search(50, &format!("starves {work:?}"), |seed| {
        let outcome = SimConfig { starved: Some(work), ..run_with(work, seed) }.run(None);
        let is_starved = |found: &Violation| matches!(found, Violation::Starved(of) if *of == work);
        outcome.report.violations.iter().any(is_starved).then_some(seed)
    });
    assert_mostly_saturated(&clean_outcome(run_with(work, exposing)));
}

#[test]
fn anti_entropy_finishes_unless_it_is_starved() {
    assert_finishes_unless_starved(Work::Repair);
}

#[test]
fn streams_finish_unless_they_are_starved() {
    assert_finishes_unless_starved(Work::Stream);
}

#[test]
fn verification_finishes_unless_it_is_starved() {
    assert_finishes_unless_starved(Work::Verification);
}

#[test]
fn hints_are_delivered_unless_they_are_starved() {
    assert_finishes_unless_starved(Work::Hints);
}

#[test]
fn garbage_is_purged_unless_that_is_starved() {
    assert_finishes_unless_starved(Work::Purge);
}

#[test]
fn ranges_move_unless_that_is_starved() {
    assert_finishes_unless_starved(Work::Move);
}

#[test]
fn conversions_finish_unless_they_are_starved() {
    assert_finishes_unless_starved(Work::Conversion);
}

#[test]
fn bulk_requests_succeed_unless_they_are_starved() {
    assert_finishes_unless_starved(Work::Bulk);
}

#[test]
fn forwarded_bulk_requests_succeed_unless_they_are_starved() {
    assert_finishes_unless_starved(Work::ForwardedBulk);
}

#[test]
fn journals_are_flushed_under_overload() {
    let outcome = search(50, "commits under overload", |seed| {
        let outcome = clean_outcome(run_with(Work::Flush, seed));
        Some(outcome).filter(|outcome| outcome.coverage.transfers > 0)
    });
    assert_mostly_saturated(&outcome);
}

#[test]
fn saturated_seeds_0_to_10_have_no_violations() {
    for seed in 0..10 {
        clean_outcome(SimConfig::from_seed(seed).standard().with_saturation());
    }
}

#[test]
fn a_flood_that_overloads_no_shard_is_detected() {
    let mut config = run_with(Work::Bulk, 0);
    // The nodes then have the default limits, far above those that the flood fills.
    config.sabotage = Some(Sabotage::Unlimited);
    let outcome = config.run(None);
    assert!(outcome.violation_kinds().any(|kind| kind == "saturation"), "{}", outcome.complaint());
}

#[test]
fn random_runs_have_bulk_writes_that_are_forwarded_and_others_that_give_up() {
    assert_covers(
        |seed| SimConfig::from_seed(seed).standard(),
        |coverage| {
            coverage.forwarded_bulk_writes > 0
                && coverage.situations.contains(Situation::BulkWriteGaveUp)
        },
    );
}
