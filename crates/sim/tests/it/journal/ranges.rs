//! Placement `range`: transactions, procedures and cuts across journals.

use kvorum_journal::Mutant;
use kvorum_sim::{SimConfig, Simulation, StrongScenario};

use crate::common::clean_outcome;

fn with_ranges(scenario: StrongScenario, seed: u64) -> Simulation {
    Simulation::standard(SimConfig::from_seed(seed)).with_strong_scenario(scenario).with_ranges()
}

/// Few transactions cross journals under so many faults, so these seeds are chosen.
#[test]
fn transfers_and_redis_writes_across_journals_add_up_at_every_cut() {
    let runs = [4, 13].map(|seed| clean_outcome(with_ranges(StrongScenario::Redis, seed)).coverage);
    assert!(runs.iter().all(|run| run.commits_across_journals > 100 && run.cuts > 0));
    assert!(runs.iter().all(|run| run.lock_waits > 0 && run.transaction_restarts > 0));
    assert!(runs.iter().any(|run| run.redis_writes > 0));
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
    for (mutant, scenario, seed) in [
        (Mutant::ScanPastLock, StrongScenario::Elections, 0),
        (Mutant::CommitBelowVotes, StrongScenario::Elections, 0),
        (Mutant::ReadPastLock, StrongScenario::Redis, 15),
        (Mutant::WritePastLock, StrongScenario::Redis, 15),
        (Mutant::CutWithoutLocks, StrongScenario::Redis, 15),
        (Mutant::DropOverdueIntent, StrongScenario::Redis, 9),
        (Mutant::ForgetIntents, StrongScenario::Redis, 13),
        (Mutant::ForgetDecisions, StrongScenario::Redis, 5),
    ] {
        let run = with_ranges(scenario, seed);
        let outcome = run.clone().with_journal_sabotage(mutant).run(None);
        let is_noticed = outcome.violation_kinds().any(|kind| kind == "transactions");
        assert!(is_noticed, "seed {seed} does not expose {mutant:?}");
        clean_outcome(run);
    }
}
