//! Placement `range`: transactions, procedures and cuts across journals, and moves between them.

use kvorum_journal::Mutant;
use kvorum_node::broadcast::BroadcastMutant;
use kvorum_node::{PlacementMutant, Situation};
use kvorum_sim::{Coverage, SimConfig, StrongScenario};

use crate::common::{
    assert_covers, assert_exposed, assert_situation, clean_outcome, with_placement_mutant,
};

fn with_ranges(scenario: StrongScenario, seed: u64) -> SimConfig {
    SimConfig::from_seed(seed).standard().with_strong_scenario(scenario).with_ranges()
}

fn pairs(seed: u64) -> SimConfig {
    with_ranges(StrongScenario::Pairs, seed)
}

fn moving_pairs(seed: u64) -> SimConfig {
    pairs(seed).with_moves()
}

/// Asserts that each mutant fails in a run that passes without it.
fn assert_detected(run: fn(u64) -> SimConfig, mutants: &[Mutant]) {
    for mutant in mutants {
        assert_exposed(400, run, SimConfig::with_journal_sabotage, *mutant, &[]);
    }
}

#[test]
fn transfers_and_redis_writes_across_journals_add_up_at_every_cut() {
    for scenario in [StrongScenario::Pairs, StrongScenario::Redis] {
        let is_reached = |run: &Coverage| {
            run.commits_across_journals > 100
                && run.cuts > 0
                && run.lock_waits > 0
                && run.transaction_restarts > 0
                && (scenario != StrongScenario::Redis || run.redis_writes > 0)
        };
        assert_covers(|seed| with_ranges(scenario, seed), is_reached);
    }
}

#[test]
fn ranges_move_beside_transactions_scripts_and_eviction() {
    for scenario in [StrongScenario::Pairs, StrongScenario::Redis, StrongScenario::Cache] {
        let coverage = clean_outcome(with_ranges(scenario, 0).with_moves()).coverage;
        assert!(coverage.range_moves > 3 && coverage.commits_across_journals > 20, "{scenario:?}");
    }
}

fn splitting(seed: u64) -> SimConfig {
    with_ranges(StrongScenario::Elections, seed).with_splits()
}

#[test]
fn the_split_policy_divides_large_journals_while_nodes_fail() {
    assert_covers(splitting, |coverage| coverage.range_moves > 1);
}

#[test]
fn a_split_policy_that_leaves_a_journal_too_large_is_detected() {
    let mutant = kvorum_split::Mutant::PlannedCountsAsDone;
    assert_exposed(100, splitting, SimConfig::with_split_sabotage, mutant, &["splits"]);
}

fn rolling_back(seed: u64) -> SimConfig {
    with_ranges(StrongScenario::RangeRollbacks, seed)
}

#[test]
fn every_loss_after_the_rollback_of_single_journals_is_reported_or_recovered() {
    let runs: Vec<_> = (0..8).map(|seed| clean_outcome(rolling_back(seed)).coverage).collect();
    assert!(runs.iter().any(|run| run.reported_losses > 0));
    assert_covers(rolling_back, |run| run.recovered_losses > 0);
}

#[test]
fn a_missed_loss_and_a_false_alarm_are_detected() {
    let inject = SimConfig::with_journal_sabotage;
    for mutant in [Mutant::TrustMaps, Mutant::IgnoreStatements] {
        assert_exposed(200, rolling_back, inject, mutant, &["losses"]);
    }
    for mutant in Mutant::OF_FALSE_LOSSES {
        assert_exposed(100, pairs, inject, *mutant, &["histories"]);
    }
}

#[test]
fn the_split_policy_merges_small_ranges_and_comes_to_rest() {
    assert_covers(splitting, |coverage| coverage.journals_merged > 0);
}

#[test]
fn a_merge_policy_that_never_rests_ignores_pins_or_does_nothing_is_detected() {
    use kvorum_split::Mutant::{IgnorePins, MergeWithoutMargin, NeverMerge};
    // Only about one run in a hundred ends with two small neighbours that `NeverMerge` leaves.
    for mutant in [MergeWithoutMargin, IgnorePins, NeverMerge] {
        assert_exposed(1000, splitting, SimConfig::with_split_sabotage, mutant, &["splits"]);
    }
}

#[test]
fn moving_ranges_are_converted_to_one_journal_under_faults() {
    let run = |seed| with_ranges(StrongScenario::Conversions, seed).with_moves();
    assert_covers(run, |coverage| coverage.strong_conversions > 0 && coverage.range_moves > 0);
}

/// Two replicas in one site outbid each other for as long as the others were a second away.
#[test]
fn neighbours_elect_a_leader_although_the_majority_is_far_away() {
    assert_situation(Situation::CandidateOutbid, |seed| with_ranges(StrongScenario::Any, seed));
}

#[test]
fn a_restarted_node_may_get_the_old_messages_of_only_one_journal() {
    assert_covers(pairs, |coverage| coverage.outdated_messages_out_of_order > 0);
}

/// One leader was cut off from a node, which meanwhile got later messages from another.
#[test]
fn a_node_that_gets_the_messages_of_ranges_out_of_order_learns_of_a_loss() {
    let mutant = BroadcastMutant::RangesOvertake;
    assert_exposed(2000, moving_pairs, SimConfig::with_broadcast_sabotage, mutant, &["messages"]);
}

#[test]
fn versions_rise_across_a_truncation_that_follows_a_move() {
    let run = |seed| with_ranges(StrongScenario::Truncations, seed).with_moves();
    let mutant = PlacementMutant::NoHandover;
    let clean = assert_exposed(100, run, with_placement_mutant, mutant, &["linearizability"]);
    assert!(clean.coverage.truncations > 0);
}

#[test]
fn a_run_with_ranges_is_determined_by_its_seed() {
    let run = with_ranges(StrongScenario::Elections, 1).with_moves();
    assert!(run.replay().contains("--moves"));
    let [first, second] = [run.clone(), run].map(clean_outcome);
    assert_eq!(first.report.stats, second.report.stats);
}

/// The model in `kvorum-journal` catches all other mutants of ranges and moves.
#[test]
fn broken_rules_of_moves_that_need_whole_nodes_are_detected() {
    use Mutant::*;
    assert_detected(
        moving_pairs,
        &[ForgetOwnership, KeepPageIds, AnchorSurvivesMove, RunAwayFromHome],
    );
    assert_detected(|seed| with_ranges(StrongScenario::Cache, seed).with_moves(), &[ExpireStaged]);
}

mod acceptance {
    use Mutant::*;

    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn broken_rules_of_transactions_across_journals_are_detected() {
        let mut mutants = Mutant::OF_RANGES.to_vec();
        mutants.retain(|mutant| *mutant != ForgetUnconfirmed);
        assert_detected(pairs, &mutants);
        assert_detected(|seed| with_ranges(StrongScenario::Elections, seed), &[ForgetUnconfirmed]);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn other_broken_rules_of_moves_are_detected() {
        let mutants = [
            KeepGivenRange,
            KeepLeftovers,
            SkipLastChanges,
            ForgetTotals,
            FeedSurvivesMove,
            SkipRenamedPages,
        ];
        assert_detected(moving_pairs, &mutants);
    }
}
