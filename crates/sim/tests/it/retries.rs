//! Indeterminate writes that are retried by write id take effect at most once. Stripping the ids is
//! detected.

use kvorum_cluster::Mode;
use kvorum_sim::{Sabotage, Scenario, SimConfig, Stats};

use crate::common::{assert_detected, assert_reaches, inject, run_clean};

fn retried(mode: Mode) -> impl Fn(SimConfig) -> SimConfig {
    move |config| SimConfig {
        ticks: 5000,
        ..config.with_mode(mode).with_scenario(Scenario::RetriedWrites)
    }
}

#[test]
fn retries_that_restart_the_write_are_detected() {
    for mode in [Mode::Lww, Mode::Causal] {
        let begins = |config| inject(Sabotage::RetriesBegun)(retried(mode)(config));
        assert_detected(100, &["repetition"], begins);
    }
}

#[test]
fn stripped_write_ids_are_detected() {
    let forgets = |mode| move |config| inject(Sabotage::AttemptsForgotten)(retried(mode)(config));
    assert_detected(100, &["repetition"], forgets(Mode::Lww));
    // The write becomes its own sibling, or a superseded value reappears.
    assert_detected(100, &["causality", "repetition"], forgets(Mode::Causal));
}

#[test]
fn a_write_with_an_issued_id_takes_effect_once_through_any_node() {
    for mode in [Mode::Lww, Mode::Causal] {
        let issued = |config: SimConfig| SimConfig {
            ticks: 5000,
            ..config.with_mode(mode).with_scenario(Scenario::IssuedIds)
        };
        let mut total = Stats::default();
        for seed in 0..12 {
            total.add(&run_clean(issued(SimConfig::from_seed(seed))).stats);
        }
        assert!(total.asked_again > 300 && total.acknowledged > 1000, "{total}");
        let faked = |config| inject(Sabotage::IssuersFaked)(issued(config));
        assert_detected(100, &["repetition"], faked);
    }
}

#[test]
fn a_write_that_may_have_reached_its_issuer_is_never_rejected() {
    // Regression: the issuer's response was lost, and the search for the version was rejected.
    let config = SimConfig::from_seed(8_000_214).with_scenario(Scenario::IssuedIds);
    run_clean(SimConfig { ticks: 5000, ..config });
}

fn copied(config: SimConfig) -> SimConfig {
    config.with_scenario(Scenario::Copies)
}

#[test]
fn queued_writers_wait_for_a_chained_load() {
    // Regression: a writer proceeded during another load of the stored record, and the node
    // panicked.
    let config =
        SimConfig::from_seed(94).with_mode(Mode::Causal).with_scenario(Scenario::RetriedWrites);
    assert_reaches(config, |it| it.chained_loads);
}

#[test]
fn a_retried_write_takes_effect_once() {
    for mode in [Mode::Lww, Mode::Causal] {
        let mut total = Stats::default();
        for seed in 0..26 {
            let report = run_clean(retried(mode)(SimConfig::from_seed(seed)));
            total.add(&report.stats);
        }
        // Retries must also resolve some writes.
        assert!(
            total.asked_again > 1000 && total.confirmed > 167 && total.acknowledged > 3333,
            "{total}"
        );
    }
}

#[test]
fn a_copy_retried_through_any_node_is_stored_once() {
    let mut total = Stats::default();
    for seed in 0..20 {
        let report = run_clean(copied(SimConfig::from_seed(seed)));
        total.add(&report.stats);
    }
    assert!(total.asked_again > 167 && total.acknowledged > 1667, "{total}");
    // If nodes ignore the copy marker, the attempts become siblings of each other.
    assert_detected(100, &["repetition"], |config| {
        inject(Sabotage::AttemptsForgotten)(copied(config))
    });
}
