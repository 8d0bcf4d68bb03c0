//! Shared assertions: that a run is clean, and that an injected bug is detected.

use core::ops::Range;

use kvorum_sim::{Coverage, Report, Sabotage, Scenario, SimConfig, Stats, World, run};

pub(crate) fn assert_clean(report: &Report) {
    assert!(report.violations.is_empty(), "{}", report.complaint());
}

/// Asserts that a pinned run is clean and still reaches the situation that `count` selects.
pub(crate) fn assert_reaches(config: SimConfig, count: fn(Coverage) -> u64) {
    let (report, coverage) = World::new(config, None).run_with_coverage();
    assert_clean(&report);
    let seed = report.config.seed;
    assert!(count(coverage) > 0, "seed {seed} misses its scenario; pin another: {coverage:?}");
}

/// Runs a scenario with each seed, asserts that all runs are clean, and returns the summed
/// counters.
pub(crate) fn clean_runs(seeds: Range<u64>, scenario: Scenario) -> Stats {
    let mut total = Stats::default();
    for seed in seeds {
        let report = run(SimConfig::from_seed(seed).with_scenario(scenario));
        assert_clean(&report);
        total.add(&report.stats);
    }
    total
}

/// Asserts that one of the checkers in `by` detects an injected bug within `seeds` seeds, and
/// returns the failing report.
pub(crate) fn assert_detected(
    seeds: u64,
    by: &[&str],
    break_it: impl Fn(SimConfig) -> SimConfig,
) -> Report {
    let found = (0..seeds)
        .map(|seed| run(break_it(SimConfig::from_seed(seed))))
        .find(|report| report.violations.iter().any(|violation| by.contains(&violation.kind())));
    found.unwrap_or_else(|| panic!("{seeds} seeds did not expose the injected bug"))
}

pub(crate) fn inject(sabotage: Sabotage) -> impl Fn(SimConfig) -> SimConfig {
    move |config| SimConfig { sabotage: Some(sabotage), ..config }
}
