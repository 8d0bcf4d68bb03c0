//! The Redis leader that real nodes run: transactions, watches, scripts, trees and slow units.

use kvorum_redis_leader::Mutant;
use kvorum_sim::{SimConfig, StrongScenario};

use crate::common::{assert_exposed, clean_outcome};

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
        assert_exposed(60, scenario, SimConfig::with_redis_sabotage, mutant, &["transactions"]);
    }
}

#[test]
fn a_worker_that_misses_unflushed_rows_is_detected() {
    let mutant = kvorum_journal::Mutant::SnapshotLacksCommits;
    assert_exposed(60, redis, SimConfig::with_journal_sabotage, mutant, &["transactions"]);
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
        assert_exposed(100, redis, SimConfig::with_journal_sabotage, mutant, &[]);
    }
}
