//! Placement `range`: transactions, procedures and cuts across journals.

use kvorum_journal::Mutant;
use kvorum_sim::{SimConfig, Simulation, StrongScenario};

use crate::common::clean_outcome;

fn with_ranges(scenario: StrongScenario, seed: u64) -> Simulation {
    Simulation::standard(SimConfig::from_seed(seed)).with_strong_scenario(scenario).with_ranges()
}

#[test]
fn transfers_across_journals_add_up_at_every_cut() {
    let runs = (0..4).map(|seed| with_ranges(StrongScenario::Ranges, seed));
    let runs: Vec<_> = runs.map(|run| clean_outcome(run).coverage).collect();
    assert!(runs.iter().any(|run| run.commits_across_journals > 100));
    assert!(runs.iter().any(|run| run.lock_waits > 0 && run.transaction_restarts > 0));
    assert!(runs.iter().any(|run| run.cuts > 0 && run.transfers_watched > 0));
}

#[test]
fn redis_writes_across_journals_have_one_order() {
    let runs = (0..3).map(|seed| with_ranges(StrongScenario::Redis, seed));
    let runs: Vec<_> = runs.map(|run| clean_outcome(run).coverage).collect();
    assert!(runs.iter().any(|run| run.redis_writes > 50 && run.broken_watches > 0));
}

#[test]
fn a_run_with_ranges_is_determined_by_its_seed() {
    let run = with_ranges(StrongScenario::Elections, 1);
    assert!(run.replay().contains("--ranges"));
    let [first, second] = [run.clone(), run].map(clean_outcome);
    assert_eq!(first.report.stats, second.report.stats);
}

/// The model in `kvorum-journal` also catches the mutants that whole clusters rarely expose.
#[test]
fn broken_rules_of_transactions_across_journals_are_detected() {
    let mut unnoticed = Vec::new();
    for (mutant, checker) in [
        (Mutant::ReadPastLock, "transactions"),
        (Mutant::WritePastLock, "transactions"),
        (Mutant::ForgetIntents, "transactions"),
        (Mutant::ForgetDecisions, "transactions"),
        (Mutant::CutWithoutLocks, "transactions"),
        (Mutant::MoveOnlyRoot, "rows"),
    ] {
        let mut runs = (0..40).map(|seed| with_ranges(StrongScenario::Elections, seed));
        let exposing = runs.find(|run| {
            let outcome = run.clone().with_journal_sabotage(mutant).run(None);
            outcome.violation_kinds().any(|kind| kind == checker)
        });
        match exposing {
            Some(run) => drop(clean_outcome(run)),
            None => unnoticed.push(mutant),
        }
    }
    assert!(unnoticed.is_empty(), "no seed exposes {unnoticed:?}");
}
