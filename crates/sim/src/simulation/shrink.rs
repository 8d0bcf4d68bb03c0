//! Shrinking: finds the shortest run with the fewest faults that still has a violation of the same
//! kind. Runs are deterministic, so this simply reruns reduced configurations.

use std::panic::catch_unwind;

use crate::config::SimConfig;
use crate::simulation::Outcome;

/// The shortest fault phase to try.
const SHORTEST_TICKS: u64 = 50;

impl Outcome {
    /// Shrinks a failing run to fewer ticks and fewer faults, using at most `tries` runs. Returns
    /// the smallest failing run found, which may be this one.
    #[must_use]
    pub fn shrink(self, tries: u32) -> Self {
        let Some(kind) = self.violation_kinds().next() else { return self };
        let mut search = Search { kind, tries, smallest: self };
        search.fewer_ticks();
        search.fewer_faults();
        search.fewer_ticks();
        search.smallest
    }
}

struct Search {
    kind: &'static str,
    tries: u32,
    smallest: Outcome,
}

impl Search {
    /// Runs `config`, and keeps it as the smallest so far if it has the same kind of violation.
    fn reproduces(&mut self, config: SimConfig) -> bool {
        if self.tries == 0 {
            return false;
        }
        self.tries -= 1;
        let Ok(outcome) = catch_unwind(|| config.run(None)) else { return false };
        let reproduces = outcome.violation_kinds().any(|kind| kind == self.kind);
        if reproduces {
            self.smallest = outcome;
        }
        reproduces
    }

    fn fewer_ticks(&mut self) {
        let mut step = self.smallest.report.config.ticks / 2;
        // In long runs, small steps would use up the tries.
        let min_step = SHORTEST_TICKS.max(step / 100);
        while step >= min_step {
            let config = self.smallest.report.config.clone();
            let ticks = config.ticks.saturating_sub(step);
            if ticks < SHORTEST_TICKS || !self.reproduces(SimConfig { ticks, ..config }) {
                step /= 2;
            }
        }
    }

    /// Removes halves of the faults, then quarters, and so on (after Zeller's ddmin).
    fn fewer_faults(&mut self) {
        let mut chunk = self.smallest.fault_ids().len().div_ceil(2);
        while chunk > 0 {
            let mut from = 0;
            while from < self.smallest.fault_ids().len() {
                let ids = self.smallest.fault_ids().into_iter();
                let only = ids.clone().take(from).chain(ids.skip(from + chunk)).collect();
                let config =
                    SimConfig { only_faults: Some(only), ..self.smallest.report.config.clone() };
                if !self.reproduces(config) {
                    from += chunk;
                }
            }
            chunk /= 2;
        }
    }
}
