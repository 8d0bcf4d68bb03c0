//! The tests that keep a CPU busy for too long for CI: those in modules named `long`, and the
//! longest simulations.

use anyhow::Result;

use super::Context;
use crate::{cargo, ci};

/// Each of these takes over 20 seconds of CPU time.
const SIMULATIONS: &[&str] = &[
    "causality::a_thousand_restarts_lose_nothing_and_contexts_stay_within_their_bound",
    "causality::an_actor_that_outlives_its_process_loses_a_write",
    "consistency::reads_are_stale_exactly_when_quorums_need_not_intersect",
    "defaults::the_defaults_are_right_in_two_centres_whose_clocks_differ",
    "gray::a_node_that_has_lost_its_log_tail_recovers_before_it_votes",
    "growth::cleanup_after_a_partition_moves_back_is_detected",
    "growth::ignoring_replica_set_versions_is_detected",
    "handoff::hints_survive_a_crash_during_handoff",
    "journal::ranges::broken_rules_of_moves_that_need_whole_nodes_are_detected",
    "journal::redis::broken_rules_of_the_lookahead_and_of_splices_are_detected",
    "recovery::blind_writes_follow_real_time_while_a_replica_recovers",
    "recovery::outages::a_node_that_is_down_holds_up_only_what_needs_it_in_two_centres",
    "recovery::outages::no_backlog_stays_behind_when_a_partition_moves_away",
    "recovery::siblings_survive_disks_that_are_lost_one_after_the_other",
    "recovery::writes_after_a_blackout_are_checked",
    "repair::the_same_seeds_fail_without_anti_entropy",
    "retries::a_retried_write_takes_effect_once",
    "simulation::a_disk_that_syncs_no_log_is_detected",
    "simulation::a_hundred_nodes_bootstrap_and_serve",
    "simulation::clocks_at_the_skew_bound_cause_no_violations",
    "simulation::ignored_limits_are_detected",
    "simulation::seeds_250_to_400_have_no_violations_without_garbage_collection",
];
const MODULE: &str = "long::";

/// The arguments with which a test binary leaves these tests out.
pub(crate) fn skips() -> impl Iterator<Item = String> {
    SIMULATIONS.iter().chain([&MODULE]).map(|name| format!("--skip={name}"))
}

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let threads = ci::one_thread_per_cpu();
    cargo::run(ci::ignored_tests(context.root, &[])?.args([MODULE, &threads]))?;
    cargo::run(ci::simulations(context.root, &[]).args(SIMULATIONS).arg(threads))
}
