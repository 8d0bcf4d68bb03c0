//! Shared assertions: that a run is clean, and that an injected bug is detected.

use core::fmt::Debug;
use core::ops::Range;

use kvorum_node::{PlacementMutant, Situation};
use kvorum_sim::{Coverage, Outcome, Report, Sabotage, Scenario, SimConfig, Stats, run};

use crate::seeds::search;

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

/// The most seeds that a search for a rare situation tries.
const RARE: u64 = 2000;

/// Finds a run with the cluster, workload and fault rates of `config` that `is_reached` accepts,
/// and asserts that all runs up to it are clean.
pub(crate) fn find_variation(config: &SimConfig, is_reached: impl Fn(&Outcome) -> bool) {
    search(RARE, "reaches the situation", |step| {
        // The seed modulo 4 selects some features.
        let seed = config.seed + 4 * step;
        Some(clean_outcome(SimConfig { seed, ..config.clone() }.standard())).filter(&is_reached)
    });
}

/// Like [`find_variation`], for the situation that `count` selects.
pub(crate) fn assert_reaches(config: SimConfig, count: fn(Coverage) -> u64) {
    find_variation(&config, |outcome| count(outcome.coverage) > 0);
}

/// Finds a run whose coverage `is_reached` accepts, and asserts that all runs up to it are clean.
pub(crate) fn assert_covers(
    run: impl Fn(u64) -> SimConfig,
    is_reached: impl Fn(&Coverage) -> bool,
) {
    search(RARE, "reaches the situation", |seed| {
        Some(clean_outcome(run(seed)).coverage).filter(&is_reached)
    });
}

/// Like [`assert_covers`], for a situation within a shard.
pub(crate) fn assert_situation(situation: Situation, run: impl Fn(u64) -> SimConfig) {
    assert_covers(run, |coverage| coverage.situations.contains(situation));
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
    search(seeds, "exposes the injected bug", |seed| {
        let report = run(break_it(SimConfig::from_seed(seed)));
        let is_detected = report.violations.iter().any(|violation| by.contains(&violation.kind()));
        is_detected.then_some(report)
    })
}

/// Finds a run in which one of the checkers in `by` detects `bug`, which `inject` adds, and asserts
/// that the run is clean without it. Any checker will do if `by` is empty. Returns the clean run.
pub(crate) fn assert_exposed<Bug: Copy + Debug>(
    seeds: u64,
    run: impl Fn(u64) -> SimConfig,
    inject: impl Fn(SimConfig, Bug) -> SimConfig,
    bug: Bug,
    by: &[&str],
) -> Outcome {
    let exposing = search(seeds, &format!("exposes {bug:?}"), |seed| {
        let outcome = inject(run(seed), bug).run(None);
        let is_detected = outcome.violation_kinds().any(|kind| by.is_empty() || by.contains(&kind));
        is_detected.then_some(seed)
    });
    clean_outcome(run(exposing))
}

pub(crate) fn with_sabotage(config: SimConfig, sabotage: Sabotage) -> SimConfig {
    SimConfig { sabotage: Some(sabotage), ..config }
}

pub(crate) fn with_placement_mutant(config: SimConfig, mutant: PlacementMutant) -> SimConfig {
    SimConfig { placement_sabotage: Some(mutant), ..config }
}

/// Asserts that one of the checkers in `by` detects a sabotage, in a run that is clean without it.
pub(crate) fn assert_io_detected(sabotage: Sabotage, by: &[&str], config: fn(u64) -> SimConfig) {
    assert_exposed(100, config, with_sabotage, sabotage, by);
}

pub(crate) fn inject(sabotage: Sabotage) -> impl Fn(SimConfig) -> SimConfig {
    move |config| with_sabotage(config, sabotage)
}
