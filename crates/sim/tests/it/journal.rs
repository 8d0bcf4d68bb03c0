//! Strong keyspaces with journals: transactions, feeds, backups and conversions.

use kvorum_journal::Mutant;
use kvorum_node::PlacementMutant;
use kvorum_sim::{SimConfig, Simulation, StrongScenario, StrongScript};

use crate::common::clean_outcome;

fn standard(seed: u64) -> Simulation {
    Simulation::standard(SimConfig::from_seed(seed))
}

#[test]
fn transactions_feeds_and_backups_survive_faults() {
    let runs: Vec<_> = (0..10)
        .map(|seed| standard(seed).with_strong_scenario(StrongScenario::Any).with_journal())
        .map(|simulation| clean_outcome(simulation).coverage)
        .collect();
    assert!(runs.iter().any(|run| run.transfers.min(run.transfers_watched).min(run.backups) > 0));
    assert!(runs.iter().any(|run| run.expired_feeds > 0));
}

#[test]
fn a_strong_keyspace_converts_under_faults() {
    let runs = (0..3).map(|seed| standard(seed).with_strong_scenario(StrongScenario::Conversions));
    assert!(runs.map(|run| clean_outcome(run).coverage.strong_conversions).sum::<u64>() > 0);
}

#[derive(Clone, Copy, Debug)]
enum Bug {
    Journal(Mutant),
    Conversion(PlacementMutant),
}

/// The model in `kvorum-journal` covers the other mutants.
#[test]
fn each_mutant_is_detected_in_a_run_that_is_clean_without_it() {
    use Bug::{Conversion, Journal};
    use StrongScript::*;

    let mut unnoticed = vec![
        (Journal(Mutant::NoReplay), None, "transactions"),
        (Journal(Mutant::BypassJournal), None, "transactions"),
        (Journal(Mutant::FeedSkipsGap), None, "transactions"),
        (Journal(Mutant::NoTermCheck), Some(DeposedReader), "linearizability"),
        (Journal(Mutant::ForwardWrite), Some(InterruptedFlush), "linearizability"),
        (Journal(Mutant::ReadBeforeCatchUp), Some(LaggingReplica), "linearizability"),
        (Journal(Mutant::NoReserve), Some(FullDisks), "progress"),
        (Journal(Mutant::NoElectionUnasked), Some(UnattendedExpiry), "rows"),
        (
            Conversion(PlacementMutant::ProposalsNotSettled),
            Some(UnsettledProposal),
            "linearizability",
        ),
        (Conversion(PlacementMutant::NoHandover), Some(VersionAhead), "linearizability"),
    ];
    unnoticed.retain(|&(bug, script, checker)| {
        let mut runs = (0..12).map(standard).map(|run| match script {
            Some(script) => run.with_strong_script(script).with_journal(),
            None => run.with_journal(),
        });
        let exposing = runs.find(|run| {
            let mut run = run.clone();
            match bug {
                Journal(mutant) => run = run.with_journal_sabotage(mutant),
                Conversion(mutant) => run.placement_sabotage = Some(mutant),
            }
            run.run(None).violation_kinds().any(|kind| kind == checker)
        });
        exposing.map(clean_outcome).is_none()
    });
    assert!(unnoticed.is_empty(), "no seed exposes {unnoticed:?}");
}
