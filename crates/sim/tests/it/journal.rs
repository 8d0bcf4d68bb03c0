//! Strong keyspaces with journals: transactions, feeds, backups and conversions.

mod ranges;
mod redis;

use kvorum_journal::Mutant;
use kvorum_node::broadcast::BroadcastMutant;
use kvorum_node::{PlacementMutant, Situation};
use kvorum_sim::{FaultRates, Sabotage, SimConfig, StrongScenario, StrongScript};

use crate::common::{
    assert_exposed, assert_situation, clean_outcome, with_placement_mutant, with_sabotage,
};
use crate::seeds;

fn standard(seed: u64) -> SimConfig {
    SimConfig::from_seed(seed).standard()
}

#[test]
fn transactions_feeds_and_backups_survive_faults() {
    let runs: Vec<_> = (0..10)
        .map(|seed| standard(seed).with_strong_scenario(StrongScenario::Any).with_journal())
        .map(|simulation| clean_outcome(simulation).coverage)
        .collect();
    assert!(runs.iter().any(|run| run.transfers.min(run.transfers_watched).min(run.backups) > 0));
    assert!(runs.iter().any(|run| run.expired_feeds > 0));
    assert!(runs.iter().any(|run| run.expiries_watched.min(run.messages) > 0));
}

#[test]
fn a_strong_keyspace_converts_under_faults() {
    let runs = (0..3).map(|seed| standard(seed).with_strong_scenario(StrongScenario::Conversions));
    assert!(runs.map(|run| clean_outcome(run).coverage.strong_conversions).sum::<u64>() > 0);
}

#[test]
fn a_write_in_flight_when_a_conversion_begins_gets_its_result() {
    assert_situation(Situation::ReceiptInFrozenJournal, |seed| {
        standard(seed).with_strong_scenario(StrongScenario::Conversions).with_journal()
    });
}

/// A read that starts again at the switch must not look in the key's old partition.
#[test]
fn a_read_across_the_switch_to_a_journal_misses_no_key() {
    let run = standard(9_900_095).with_strong_scenario(StrongScenario::Conversions);
    assert!(clean_outcome(run.with_journal()).coverage.strong_conversions > 0);
}

#[test]
fn writes_after_a_rollback_stay() {
    let runs = (0..16).map(|seed| standard(seed).with_strong_scenario(StrongScenario::Rollbacks));
    let runs: Vec<_> = runs.map(|run| clean_outcome(run).coverage).collect();
    assert!(runs.iter().any(|run| run.abandoned_copies > run.adopted_copies));
    assert!(runs.iter().any(|run| run.adopted_copies > 0));
    assert_eq!(runs[1].abandoned_copies, 1, "the replica that has lost a row is outvoted");
}

#[test]
fn a_random_search_finds_merged_histories_and_a_flush_that_waits_for_one_disk() {
    for (scenario, mutant, checker) in [
        (StrongScenario::Rollbacks, Mutant::MergeHistories, "histories"),
        (StrongScenario::SlowLeaderDisk, Mutant::StepsAwaitOwnDisk, "progress"),
    ] {
        let run = |seed| standard(seed).with_strong_scenario(scenario);
        assert_exposed(30, run, SimConfig::with_journal_sabotage, mutant, &[checker]);
    }
}

#[test]
fn writes_survive_relays_and_leaders_that_move_between_centres() {
    let runs = (0..3).map(|seed| standard(seed).with_strong_scenario(StrongScenario::Centres));
    let runs = runs.flat_map(|run| [run.clone(), run.with_journal()]);
    let outcomes: Vec<_> = runs.map(clean_outcome).collect();
    assert!(outcomes.iter().any(|run| run.coverage.relayed > 0 && run.report.stats.changes > 1));
}

#[test]
fn a_random_search_finds_a_relay_that_votes_for_others_and_an_order_without_a_version() {
    // No data is lost, so only the moves of leaders change the versions.
    let centres = |seed| {
        let faults = FaultRates { crash: 30, cut: 60, ..FaultRates::NONE };
        let config = SimConfig { faults, syncs_late: false, ..SimConfig::from_seed(seed) };
        config.standard().with_strong_scenario(StrongScenario::Centres).with_journal()
    };
    for sabotage in [Sabotage::RelayVouches, Sabotage::OrderUnversioned] {
        assert_exposed(30, centres, with_sabotage, sabotage, &["transactions", "rows"]);
    }
}

#[test]
fn a_random_search_finds_messages_that_an_outdated_filter_has_left_out() {
    for mutant in [BroadcastMutant::SubscribeAtOnce, BroadcastMutant::StaleFilterIgnored] {
        let centres =
            |seed| standard(seed).with_strong_scenario(StrongScenario::Centres).with_journal();
        assert_exposed(60, centres, SimConfig::with_broadcast_sabotage, mutant, &["messages"]);
    }
}

#[test]
fn a_cache_keeps_its_count_and_its_permanent_keys_through_failovers() {
    let cache = |seed| standard(seed).with_strong_scenario(StrongScenario::Cache);
    let evictions = |seed| clean_outcome(cache(seed)).coverage.evictions;
    assert!((0..3).map(evictions).sum::<u64>() > 0);
    seeds::search(30, "evicts over 100 keys", |seed| (evictions(seed) > 100).then_some(()));
    for mutant in [Mutant::UncountedExpiry, Mutant::EvictByOldItem, Mutant::CensusQueuesNothing] {
        assert_exposed(30, cache, SimConfig::with_journal_sabotage, mutant, &["rows"]);
    }
}

#[test]
fn a_cache_keeps_its_hot_keys_under_a_new_leader() {
    let cache = |seed| standard(seed).with_strong_scenario(StrongScenario::Cache);
    assert_exposed(30, cache, SimConfig::with_journal_sabotage, Mutant::ForgetUses, &["rows"]);
}

#[derive(Clone, Copy, Debug)]
enum Bug {
    Journal(Mutant),
    Broadcast(BroadcastMutant),
    Conversion(PlacementMutant),
}

/// An acceptance test searches for the other mutants.
#[test]
fn each_mutant_is_detected_in_a_run_that_is_clean_without_it() {
    use Bug::{Broadcast, Conversion, Journal};
    use StrongScript::*;

    let bugs = [
        (Journal(Mutant::NoReplay), None, "transactions"),
        (Journal(Mutant::BypassJournal), None, "transactions"),
        (Journal(Mutant::FeedSkipsGap), None, "transactions"),
        (Journal(Mutant::LeakPages), None, "rows"),
        (Journal(Mutant::FreeOwnedPages), None, "rows"),
        (Journal(Mutant::NoTermCheck), Some(DeposedReader), "linearizability"),
        (Journal(Mutant::ForwardWrite), Some(InterruptedFlush), "linearizability"),
        (Journal(Mutant::NoReserve), Some(FullDisks), "progress"),
        (Journal(Mutant::NoElectionUnasked), Some(UnattendedExpiry), "rows"),
        (Journal(Mutant::FlushUnannounced), Some(UnsentMessage), "messages"),
        (Journal(Mutant::ForgetNotices), Some(UnsentMessage), "messages"),
        (Broadcast(BroadcastMutant::NoResend), None, "messages"),
        (Broadcast(BroadcastMutant::NoDedupe), None, "messages"),
        (Broadcast(BroadcastMutant::GapIgnored), None, "messages"),
        (
            Conversion(PlacementMutant::ProposalsNotSettled),
            Some(UnsettledProposal),
            "linearizability",
        ),
        (Conversion(PlacementMutant::NoHandover), Some(VersionAhead), "linearizability"),
    ];
    let inject = |run: SimConfig, bug| match bug {
        Journal(mutant) => run.with_journal_sabotage(mutant),
        Broadcast(mutant) => run.with_broadcast_sabotage(mutant),
        Conversion(mutant) => with_placement_mutant(run, mutant),
    };
    for (bug, script, checker) in bugs {
        let run = |seed| match script {
            Some(script) => standard(seed).with_strong_script(script).with_journal(),
            None => standard(seed).with_journal(),
        };
        assert_exposed(30, run, inject, bug, &[checker]);
    }
}

mod acceptance {
    use std::panic::catch_unwind;

    use super::*;

    const SEEDS: u64 = 400;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn random_faults_expose_the_other_mutants() {
        use Mutant::*;
        use StrongScenario::{Any, Delays, Elections};

        let scripted = [
            NoTermCheck,
            ForwardWrite,
            ReadBeforeCatchUp,
            NoReserve,
            NoElectionUnasked,
            FlushUnannounced,
            ForgetNotices,
        ];
        // These need the tiny caches, or the late messages, of the model in `kvorum-journal`.
        let modelled = [KeepTurn, UnloggedRetry, NoOpeningEntry, FlushDuringReplay, TrimBeforeHead];
        let mut unnoticed = Mutant::ALL.to_vec();
        unnoticed.retain(|mutant| !scripted.contains(mutant) && !modelled.contains(mutant));
        unnoticed.retain(|&mutant| {
            !(0..SEEDS).zip([Elections, Any, Delays].into_iter().cycle()).any(|(seed, scenario)| {
                let run = || standard(seed).with_strong_scenario(scenario).with_journal();
                // A node's own assertion may be the first to notice.
                let found = catch_unwind(|| {
                    run().with_journal_sabotage(mutant).run(None).violation_kinds().next()
                });
                let Some(checker) = found.unwrap_or(Some("panic")) else { return false };
                clean_outcome(run());
                println!("{mutant:?}: seed {seed} of {scenario:?}, {checker}");
                true
            })
        });
        assert!(unnoticed.is_empty(), "{SEEDS} seeds do not expose {unnoticed:?}");
    }
}
