//! Placement `range`: transactions, procedures and cuts across journals, and moves between them.

use kvorum_journal::Mutant;
use kvorum_node::PlacementMutant;
use kvorum_node::broadcast::BroadcastMutant;
use kvorum_sim::{SimConfig, StrongScenario};

use crate::common::clean_outcome;

fn with_ranges(scenario: StrongScenario, seed: u64) -> SimConfig {
    SimConfig::from_seed(seed).standard().with_strong_scenario(scenario).with_ranges()
}

/// Asserts that each mutant fails in a run that passes without it.
fn assert_detected(run: SimConfig, mutants: &[Mutant]) {
    for mutant in mutants {
        let outcome = run.clone().with_journal_sabotage(*mutant).run(None);
        assert!(outcome.violation_kinds().next().is_some(), "{mutant:?} passes {}", run.replay());
    }
    clean_outcome(run);
}

#[test]
fn transfers_and_redis_writes_across_journals_add_up_at_every_cut() {
    let runs = [(StrongScenario::Pairs, 2), (StrongScenario::Redis, 13)]
        .map(|(scenario, seed)| clean_outcome(with_ranges(scenario, seed)).coverage);
    assert!(runs.iter().all(|run| run.commits_across_journals > 100 && run.cuts > 0));
    assert!(runs.iter().all(|run| run.lock_waits > 0 && run.transaction_restarts > 0));
    assert!(runs.iter().any(|run| run.redis_writes > 0));
}

#[test]
fn ranges_move_beside_transactions_scripts_and_eviction() {
    for scenario in [StrongScenario::Pairs, StrongScenario::Redis, StrongScenario::Cache] {
        let coverage = clean_outcome(with_ranges(scenario, 0).with_moves()).coverage;
        assert!(coverage.range_moves > 3 && coverage.commits_across_journals > 20, "{scenario:?}");
    }
}

/// The only voter accepted a truncation, died, and never made or gave up that change.
#[test]
fn a_truncation_that_a_crash_interrupts_is_finished() {
    clean_outcome(with_ranges(StrongScenario::Any, 3197));
}

/// Two replicas in one site outbid each other for as long as the others were a second away.
#[test]
fn neighbours_elect_a_leader_although_the_majority_is_far_away() {
    clean_outcome(with_ranges(StrongScenario::Any, 3283));
}

#[test]
fn a_restarted_node_may_get_the_old_messages_of_only_one_journal() {
    clean_outcome(with_ranges(StrongScenario::Pairs, 2039));
}

/// One leader was cut off from a node, which meanwhile got later messages from another.
#[test]
fn a_node_that_gets_the_messages_of_ranges_out_of_order_learns_of_a_loss() {
    let run = with_ranges(StrongScenario::Pairs, 3599).with_moves();
    let silent = run.clone().with_broadcast_sabotage(BroadcastMutant::RangesOvertake);
    assert!(silent.run(None).violation_kinds().any(|kind| kind == "messages"));
    clean_outcome(run);
}

#[test]
fn versions_rise_across_a_truncation_that_follows_a_move() {
    let run = with_ranges(StrongScenario::Truncations, 4).with_moves();
    let mut without_floor = run.clone();
    without_floor.placement_sabotage = Some(PlacementMutant::NoHandover);
    assert!(without_floor.run(None).violation_kinds().any(|kind| kind == "linearizability"));
    assert!(clean_outcome(run).coverage.truncations > 0);
}

#[test]
fn a_run_with_ranges_is_determined_by_its_seed() {
    let run = with_ranges(StrongScenario::Elections, 1).with_moves();
    assert!(run.replay().contains("--moves"));
    let [first, second] = [run.clone(), run].map(clean_outcome);
    assert_eq!(first.report.stats, second.report.stats);
}

#[test]
fn broken_rules_of_transactions_across_journals_are_detected() {
    use Mutant::*;
    let pairs = |seed| with_ranges(StrongScenario::Pairs, seed);
    let runs: [(SimConfig, &[Mutant]); 8] = [
        (
            pairs(0),
            &[
                WritePastLock,
                ExpireLocked,
                DropOverdueIntent,
                ResolveAnyIntent,
                CommitBelowVotes,
                MoveOnlyRoot,
                CutWithoutLocks,
            ],
        ),
        (pairs(1), &[ReadPastLock, AlwaysWait]),
        (pairs(3), &[ResolveBeforeCommit, NoticesOvertake]),
        (pairs(7), &[OverWhileOpen]),
        (pairs(8), &[ForgetIntents, ForgetDecisions]),
        (pairs(11), &[ScanPastLock]),
        (pairs(52), &[ReplyWithoutConfirming]),
        (with_ranges(StrongScenario::Elections, 7), &[ForgetUnconfirmed]),
    ];
    let tried: Vec<_> = runs.iter().flat_map(|(_, mutants)| *mutants).collect();
    assert!(Mutant::OF_RANGES.iter().all(|mutant| tried.contains(&mutant)));
    for (run, mutants) in runs {
        assert_detected(run, mutants);
    }
}

/// The model in `kvorum-journal` also catches the mutants that whole clusters rarely expose.
#[test]
fn broken_rules_of_moves_are_detected() {
    use Mutant::*;
    let pairs = |seed| with_ranges(StrongScenario::Pairs, seed).with_moves();
    assert_detected(
        pairs(0),
        &[
            KeepGivenRange,
            KeepLeftovers,
            SkipLastChanges,
            ForgetTotals,
            ForgetOwnership,
            FeedSurvivesMove,
        ],
    );
    assert_detected(pairs(4), &[KeepPageIds]);
    assert_detected(pairs(5), &[SkipRenamedPages]);
    assert_detected(pairs(11), &[AnchorSurvivesMove]);
    assert_detected(pairs(10), &[RunAwayFromHome]);
    assert_detected(with_ranges(StrongScenario::Cache, 8).with_moves(), &[ExpireStaged]);
}
