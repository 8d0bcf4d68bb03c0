//! Shared assertions: that a run is clean, and that an injected bug is detected.

use core::ops::Range;

use kvorum_node::Situation;
use kvorum_sim::{Coverage, Outcome, Report, Sabotage, Scenario, SimConfig, Stats, run};

pub(crate) fn assert_clean(report: &Report) {
    assert!(report.violations.is_empty(), "{}", report.complaint());
}

pub(crate) fn clean_outcome(simulation: SimConfig) -> Outcome {
    let outcome = simulation.run(None);
    assert!(outcome.is_clean(), "{}", outcome.complaint());
    outcome
}

/// Asserts that the standard run of a configuration is clean.
pub(crate) fn run_clean(config: SimConfig) -> Report {
    clean_outcome(config.standard()).report
}

/// The command that repeats a run of [`run_clean`].
pub(crate) fn replay(report: &Report) -> String {
    report.config.clone().standard().replay()
}

/// A pinned run, and then the same cluster, workload and fault rates with other seeds. Any change
/// to the nodes can send the first down another path.
pub(crate) fn variations(config: SimConfig) -> impl Iterator<Item = SimConfig> {
    // The seed modulo 4 selects some features.
    (config.seed..).step_by(4).take(200).map(move |seed| SimConfig { seed, ..config.clone() })
}

/// Asserts that the variations of a run are clean, up to the first that reaches the situation that
/// `count` selects.
pub(crate) fn assert_reaches(config: SimConfig, count: fn(Coverage) -> u64) {
    let mut outcomes = variations(config).map(SimConfig::standard).map(clean_outcome);
    assert!(outcomes.any(|outcome| count(outcome.coverage) > 0), "no run reaches the situation");
}

/// Runs a scenario with each seed, asserts that all runs are clean, and returns the summed
/// counters.
pub(crate) fn clean_runs(seeds: Range<u64>, scenario: Scenario) -> Stats {
    let mut total = Stats::default();
    for seed in seeds {
        let report = run_clean(SimConfig::from_seed(seed).with_scenario(scenario));
        total.add(&report.stats);
    }
    total
}

/// Asserts that one of the checkers in `by` detects an injected bug within `seeds` seeds, and
/// returns the failing report. Garbage collection is off, because its checkpoints would repair the
/// damage of many bugs before the final reads.
pub(crate) fn assert_detected(
    seeds: u64,
    by: &[&str],
    break_it: impl Fn(SimConfig) -> SimConfig,
) -> Report {
    assert_detected_from(0, seeds, by, break_it)
}

/// Like [`assert_detected`], for a bug that few seeds expose. `first_seed` is one that does.
pub(crate) fn assert_detected_from(
    first_seed: u64,
    seeds: u64,
    by: &[&str],
    break_it: impl Fn(SimConfig) -> SimConfig,
) -> Report {
    let found = (first_seed..first_seed + seeds)
        .map(|seed| run(break_it(SimConfig::from_seed(seed))))
        .find(|report| report.violations.iter().any(|violation| by.contains(&violation.kind())));
    let report = found.unwrap_or_else(|| panic!("{seeds} seeds did not expose the injected bug"));
    println!("seed {} exposes the injected bug", report.config.seed);
    report
}

/// Asserts that one of the checkers in `by` detects a sabotage, in a run that is clean without it.
pub(crate) fn assert_io_detected(sabotage: Sabotage, by: &[&str], config: fn(u64) -> SimConfig) {
    let found = (0..100).map(config).find(|simulation| {
        let mut sabotaged = simulation.clone();
        sabotaged.sabotage = Some(sabotage);
        sabotaged.run(None).violation_kinds().any(|kind| by.contains(&kind))
    });
    clean_outcome(found.unwrap_or_else(|| panic!("no seed exposes {sabotage:?}")));
}

pub(crate) fn inject(sabotage: Sabotage) -> impl Fn(SimConfig) -> SimConfig {
    move |config| SimConfig { sabotage: Some(sabotage), ..config }
}

/// Like [`assert_reaches`], for a situation within a shard. The later runs have later seeds.
pub(crate) fn assert_situation(situation: Situation, seed: u64, run: impl Fn(u64) -> SimConfig) {
    let reaches = |seed: &u64| clean_outcome(run(*seed)).coverage.situations.contains(situation);
    let found = (seed..).step_by(4).take(200).find(reaches);
    println!("seed {found:?} reaches {situation:?}");
    assert!(found.is_some(), "no run reaches {situation:?}");
}
