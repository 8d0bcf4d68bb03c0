//! Indeterminate writes that are retried by write ID take effect at most once. Stripping the IDs is
//! detected.

use kvorum_node::Mode;
use kvorum_sim::{Sabotage, Scenario, SimConfig, Stats, run};

use crate::common::{assert_clean, assert_reaches, is_found_out, lie};

fn retried(mode: Mode) -> impl Fn(SimConfig) -> SimConfig {
    move |config| SimConfig {
        ticks: 5000,
        ..config.with_mode(mode).with_scenario(Scenario::RetriedWrites)
    }
}

#[test]
fn retries_that_begin_where_nothing_is_found_are_found_out() {
    for mode in [Mode::Lww, Mode::Causal] {
        let begins = |config| lie(Sabotage::RetriesBegun)(retried(mode)(config));
        is_found_out(100, &["repetition"], begins);
    }
}

#[test]
fn names_that_are_forgotten_are_found_out() {
    let forgets = |mode| move |config| lie(Sabotage::AttemptsForgotten)(retried(mode)(config));
    is_found_out(100, &["repetition"], forgets(Mode::Lww));
    // The write becomes its own sibling, or a superseded value reappears.
    is_found_out(100, &["causality", "repetition"], forgets(Mode::Causal));
}

fn copied(config: SimConfig) -> SimConfig {
    config.with_scenario(Scenario::Copies)
}

#[test]
fn writers_behind_a_read_that_ends_a_check_wait_for_the_next() {
    // Regression: a writer proceeded during another load of the stored record, and the node
    // panicked.
    let config =
        SimConfig::from_seed(94).with_mode(Mode::Causal).with_scenario(Scenario::RetriedWrites);
    assert_reaches(config, |it| it.chained_loads);
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_write_that_is_asked_for_again_takes_effect_once() {
        for mode in [Mode::Lww, Mode::Causal] {
            let mut total = Stats::default();
            for seed in 0..60 {
                let report = run(retried(mode)(SimConfig::from_seed(seed)));
                assert_clean(&report);
                total.add(&report.stats);
            }
            // Retries must also resolve some writes.
            assert!(
                total.asked_again > 3000 && total.confirmed > 500 && total.acknowledged > 10_000,
                "{total}"
            );
        }
    }

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_copy_that_is_written_again_through_any_node_stands_there_once() {
        let mut total = Stats::default();
        for seed in 0..60 {
            let report = run(copied(SimConfig::from_seed(seed)));
            assert_clean(&report);
            total.add(&report.stats);
        }
        assert!(total.asked_again > 500 && total.acknowledged > 5_000, "{total}");
        // If nodes ignore the copy marker, the attempts become siblings of each other.
        is_found_out(100, &["repetition"], |config| {
            lie(Sabotage::AttemptsForgotten)(copied(config))
        });
    }
}
