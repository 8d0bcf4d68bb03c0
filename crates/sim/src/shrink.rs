//! Shrinking: finds the shortest run with the fewest faults that still has a violation of the same
//! kind. Runs are deterministic, so this simply reruns reduced configurations.

use std::panic::catch_unwind;

use crate::config::SimConfig;
use crate::report::Report;
use crate::run;

/// The shortest fault phase to try.
const SHORTEST_TICKS: u64 = 50;

/// Shrinks a failing run to fewer ticks and fewer faults, using at most `tries` runs. Returns the
/// report of the smallest failing run found, which may be `report` itself.
#[must_use]
pub fn shrink(report: Report, tries: u32) -> Report {
    let Some(kind) = report.violations.first().map(crate::Violation::kind) else { return report };
    let mut search = Search { kind, tries, least: report };
    search.fewer_ticks();
    search.fewer_faults();
    search.fewer_ticks();
    search.least
}

struct Search {
    kind: &'static str,
    tries: u32,
    least: Report,
}

impl Search {
    /// Runs `config`, and keeps it as the smallest so far if it has the same kind of violation.
    fn shows(&mut self, config: SimConfig) -> bool {
        if self.tries == 0 {
            return false;
        }
        self.tries -= 1;
        // A panic is a failure too, but of a different kind.
        let Ok(report) = catch_unwind(|| run(config)) else { return false };
        let shows = report.violations.iter().any(|violation| violation.kind() == self.kind);
        if shows {
            self.least = report;
        }
        shows
    }

    fn fewer_ticks(&mut self) {
        let mut step = self.least.config.ticks / 2;
        while step >= SHORTEST_TICKS {
            let config = self.least.config.clone();
            let ticks = config.ticks.saturating_sub(step);
            if ticks < SHORTEST_TICKS || !self.shows(SimConfig { ticks, ..config }) {
                step /= 2;
            }
        }
    }

    /// Removes halves of the faults, then quarters, and so on (after Zeller's ddmin).
    fn fewer_faults(&mut self) {
        let mut chunk = self.least.schedule.len().div_ceil(2);
        while chunk > 0 {
            let mut from = 0;
            while from < self.least.schedule.len() {
                let ids = self.least.schedule.iter().map(|trouble| trouble.id);
                let only = ids.clone().take(from).chain(ids.skip(from + chunk)).collect();
                let config = SimConfig { only_faults: Some(only), ..self.least.config.clone() };
                if !self.shows(config) {
                    from += chunk;
                }
            }
            chunk /= 2;
        }
    }
}
