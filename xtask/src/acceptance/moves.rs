//! Runs the tests of placement `single` on `range`, while ranges move all the time.

use anyhow::Result;

use super::Context;
use crate::{cargo, ci};

const TESTS: [&str; 4] = ["redis::", "journal::", "cache::", "ranges::backup::"];
const DIFFERENTIAL_TEST: &str = "redis::differential::long::a_single_database";
const TOO_SLOW: [&str; 4] = ["acceptance::", "speed::", "::measure_", "long::"];
/// These check what differs with `range`.
const DIFFERENT: [&str; 19] = [
    // It can only be converted to `single`, which the mover undoes.
    "a_full_keyspace_refuses_growth",
    "backups_exports_and_imports_carry_large_values",
    "a_redis_scan_misses_no_key_across_a_conversion",
    "conversions_keep_versions",
    "the_shares_of_a_spread_database",
    "a_refusal_names_the_conversion",
    // It chooses the boundaries itself.
    "ranges_keep_their_hot_keys_and_their_counters",
    // `why` shows stored rows, so it may not find a key that has just moved.
    "a_redis_database_is_copied_and_survives_an_export",
    // It has several journals, and they never rest.
    "ports_get_placement_single",
    "journal::histories::",
    "a_stop_ends_a_wait",
    "clients_find_the_leader_and_then_its_successor",
    // A move expires cursors, and blocked clients then try again in any order.
    "journal::watch::",
    "stalled_watches_hold_up_no_other",
    "kvbench_verifies_and_measures_transactions_and_watches",
    "are_served_in_the_order_in_which_they_blocked",
    // `NOLOOP` has no effect, and a move invalidates all keys.
    "tracking::a_read_key_is_invalidated_once",
    "tracking::options_choose_the_keys",
    // It counts all requests, and the mover scans for keys.
    "a_command_counts_once_whatever_its_keys_and_retries",
];

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let programs = context.optimised_programs()?;
    let tests = || -> Result<_> {
        let mut command = ci::process_tests(context.root)?;
        command.env("TESTS_PROGRAMS", programs.directory()).env("TESTS_RANDOM_MOVES", "1");
        Ok(command)
    };
    let skips = TOO_SLOW.iter().chain(&DIFFERENT).map(|name| format!("--skip={name}"));
    cargo::run(tests()?.args(TESTS).args(skips))?;
    cargo::run(tests()?.arg(DIFFERENTIAL_TEST))
}
