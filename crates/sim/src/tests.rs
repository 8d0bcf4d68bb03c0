//! A sample of whole runs, short enough without optimisation. `tests/it` has the scenarios.

use crate::{Sabotage, SimConfig};

fn short(seed: u64) -> SimConfig {
    SimConfig { ticks: 2000, ..SimConfig::from_seed(seed) }
}

fn assert_clean(simulation: impl Fn(SimConfig) -> SimConfig) {
    let mut total = crate::Stats::default();
    for seed in 1..=4 {
        let outcome = simulation(short(seed)).run(None);
        assert!(outcome.is_clean(), "{}", outcome.complaint());
        total.add(&outcome.report.stats);
    }
    assert!(total.acknowledged > 0 && total.reads > 0 && total.crashes > 0, "{total}");
}

#[test]
fn ordinary_keyspaces_survive_faults() {
    assert_clean(SimConfig::standard);
}

#[test]
fn strong_keyspaces_survive_faults() {
    assert_clean(|config| config.standard().with_strong());
}

#[test]
fn runs_this_short_detect_an_early_acknowledgement() {
    let sabotaged = |seed| SimConfig { sabotage: Some(Sabotage::AckAfterOne), ..short(seed) };
    assert!((1..20).any(|seed| !crate::run(sabotaged(seed)).violations.is_empty()));
}
