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
    let mut search = Search { kind, tries, smallest: report };
    search.fewer_ticks();
    search.fewer_faults();
    search.fewer_ticks();
    search.smallest
}

struct Search {
    kind: &'static str,
    tries: u32,
    smallest: Report,
}

impl Search {
    /// Runs `config`, and keeps it as the smallest so far if it has the same kind of violation.
    fn reproduces(&mut self, config: SimConfig) -> bool {
        if self.tries == 0 {
            return false;
        }
        self.tries -= 1;
        // A panic is a failure too, but of a different kind.
        let Ok(report) = catch_unwind(|| run(config)) else { return false };
        let reproduces = report.violations.iter().any(|violation| violation.kind() == self.kind);
        if reproduces {
            self.smallest = report;
        }
        reproduces
    }

    fn fewer_ticks(&mut self) {
        let mut step = self.smallest.config.ticks / 2;
        while step >= SHORTEST_TICKS {
            let config = self.smallest.config.clone();
            let ticks = config.ticks.saturating_sub(step);
            if ticks < SHORTEST_TICKS || !self.reproduces(SimConfig { ticks, ..config }) {
                step /= 2;
            }
        }
    }

    /// Removes halves of the faults, then quarters, and so on (after Zeller's ddmin).
    fn fewer_faults(&mut self) {
        let mut chunk = self.smallest.schedule.len().div_ceil(2);
        while chunk > 0 {
            let mut from = 0;
            while from < self.smallest.schedule.len() {
                let ids = self.smallest.schedule.iter().map(|trouble| trouble.id);
                let only = ids.clone().take(from).chain(ids.skip(from + chunk)).collect();
                let config = SimConfig { only_faults: Some(only), ..self.smallest.config.clone() };
                if !self.reproduces(config) {
                    from += chunk;
                }
            }
            chunk /= 2;
        }
    }
}
