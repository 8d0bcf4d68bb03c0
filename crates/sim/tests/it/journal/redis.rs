//! The Redis leader that real nodes run: transactions, watches, scripts, trees and slow units.

use kvorum_redis_leader::Mutant;
use kvorum_sim::{SimConfig, StrongScenario};

use crate::common::clean_outcome;

fn redis(seed: u64) -> SimConfig {
    SimConfig::from_seed(seed).standard().with_strong_scenario(StrongScenario::Redis)
}

/// The runs of scenario `cache` that have Redis clients.
fn evicting_redis(index: u64) -> SimConfig {
    let config = SimConfig::from_seed(5 * index + 4);
    config.standard().with_strong_scenario(StrongScenario::Cache)
}

#[test]
fn redis_writes_keep_their_order_while_they_wait_for_eviction() {
    let runs: Vec<_> = (0..4).map(|index| clean_outcome(evicting_redis(index)).coverage).collect();
    assert!(runs.iter().any(|run| run.redis_writes > 100 && run.evictions > 50));
}

#[test]
fn redis_writes_have_one_order_through_elections_and_retries() {
    let runs: Vec<_> = (0..6).map(|seed| clean_outcome(redis(seed)).coverage).collect();
    // So many writes make the log a tree.
    assert!(runs.iter().any(|run| run.redis_writes > 100 && run.broken_watches > 0));
}

#[test]
fn a_run_with_scripts_is_determined_by_its_seed() {
    let [first, second] = [redis(2), redis(2)].map(clean_outcome);
    assert_eq!(first.report.stats, second.report.stats);
}

#[test]
fn each_broken_rule_of_the_leader_is_detected() {
    use Mutant::*;

    for mutant in [SkipWatchCheck, KeepProgress, SkipStoppedCommand, KeepStoppedWrites] {
        let scenario = if mutant == KeepProgress { evicting_redis } else { redis };
        let exposing = (0..60).map(scenario).find(|run| {
            let outcome = run.clone().with_redis_sabotage(mutant).run(None);
            outcome.violation_kinds().any(|kind| kind == "transactions")
        });
        clean_outcome(exposing.unwrap_or_else(|| panic!("no seed exposes {mutant:?}")));
    }
}

#[test]
fn a_worker_that_misses_unflushed_rows_is_detected() {
    let exposing = (0..60).map(redis).find(|run| {
        let sabotaged =
            run.clone().with_journal_sabotage(kvorum_journal::Mutant::SnapshotLacksCommits);
        sabotaged.run(None).violation_kinds().any(|kind| kind == "transactions")
    });
    clean_outcome(exposing.expect("no seed exposes the mutant"));
}

#[test]
fn broken_rules_of_the_lookahead_and_of_splices_are_detected() {
    use kvorum_journal::Mutant::*;

    for mutant in [
        IgnoreSentRows,
        LoadSentRows,
        ReplyWithEarlierEntry,
        AnswerUnsentBatch,
        SpliceFlushedPage,
        FlushDuringSplices,
    ] {
        let exposing = (0..100).map(redis).find(|run| {
            run.clone().with_journal_sabotage(mutant).run(None).violation_kinds().next().is_some()
        });
        clean_outcome(exposing.unwrap_or_else(|| panic!("no seed exposes {mutant:?}")));
    }
}
