//! The clocks of one of two equal data centres go wrong, so that neither has a majority. Exactly
//! one must go on writing, and a write must win over those that have reached its data centre.

use core::time::Duration;
use std::collections::BTreeSet;

use kvorum_history::{Outcome, Version};

use crate::client::knows;
use crate::config::outage::CLOCK_ERROR_MS;
use crate::environment::event::HostIndex;
use crate::world::World;
use crate::world::heal::TIMEOUT;

/// The id of the fault.
const FAULT: u32 = 0;
/// The pause after each node has tried a write.
const PAUSE: Duration = Duration::from_millis(500);
/// How far a drifting clock moves in each pause. It is less than the pause, so no clock runs back.
const DRIFT_STEP_MS: i64 = 400;
const PRELUDE: Duration = Duration::from_secs(5);
/// The time in which the nodes notice the error.
const DETECTION: Duration = Duration::from_secs(8);
/// How long exactly one data centre is checked to write. Verdicts that flap would show.
const TIE: Duration = Duration::from_secs(40);
/// The time after the correction, in which the clocks pass all wrong timestamps.
const AFTERMATH: Duration = Duration::from_secs(35);

impl World {
    /// The three lowest bits of the seed choose the direction, a drift, and the data centre.
    pub(in crate::world) fn run_centre_clocks(&mut self) {
        let seed = self.config.seed;
        let sign = if seed & 1 == 0 { 1 } else { -1 };
        let step_ms = if seed & 2 == 0 { CLOCK_ERROR_MS } else { DRIFT_STEP_MS };
        let centre = usize::from(seed & 4 != 0);
        let mut spread = None;
        self.write_for(PRELUDE, &mut spread);
        for step in 1..=CLOCK_ERROR_MS / step_ms {
            self.set_clocks(centre, sign * step * step_ms);
            self.write_through_all(&mut spread);
        }
        self.write_for(DETECTION, &mut spread);

        let writers = self.write_for(TIE, &mut spread);
        let is_only_writer = |centre| writers == BTreeSet::from([self.hosts_in(centre)]);
        if !is_only_writer(0) && !is_only_writer(1) {
            self.fail_stage("clock-tie", &format!("the nodes that write are {writers:?}"));
        }

        self.set_clocks(centre, 0);
        self.write_for(AFTERMATH, &mut spread);
    }

    pub(super) fn hosts_in(&self, centre: usize) -> Vec<HostIndex> {
        (centre..self.hosts.len()).step_by(self.config.centres).collect()
    }

    fn set_clocks(&mut self, centre: usize, error_ms: i64) {
        self.env.stats.clock_jumps += 1;
        for host in self.hosts_in(centre) {
            self.env.clock(host).undo(FAULT);
            self.env.clock(host).jump(FAULT, error_ms);
        }
    }

    /// Returns the different results of [`Self::write_through_all`] within a span of time.
    fn write_for(
        &mut self,
        span: Duration,
        spread: &mut Option<Version>,
    ) -> BTreeSet<Vec<HostIndex>> {
        let until = self.env.now + span;
        let mut writers = BTreeSet::new();
        while self.env.now < until {
            writers.insert(self.write_through_all(spread));
        }
        writers
    }

    /// Writes one key through each node in turn, and returns the nodes that acknowledge it.
    /// `spread` is the newest acknowledged version that all replicas have.
    fn write_through_all(&mut self, spread: &mut Option<Version>) -> Vec<HostIndex> {
        let mut writers = Vec::new();
        for host in 0..self.hosts.len() {
            let level = self.config.levels.write;
            let write = self.clients.write_once(host, 0, level, TIMEOUT, &mut self.env);
            self.run_until(2 * TIMEOUT, |world| *world.clients.outcome(write) != Outcome::Pending);
            let Outcome::Written { version: Some(version) } = *self.clients.outcome(write) else {
                continue;
            };
            writers.push(host);
            if Some(version) <= *spread {
                let what = format!("{write:?} through n{host} loses to the earlier {spread:?}");
                self.fail_stage("write-order", &what);
            }
            let has_spread = self.run_until(TIMEOUT, |world| {
                let mut records = world.copies().into_iter().map(|(.., record)| record);
                records.all(|record| record.is_some_and(|record| knows(&record, version)))
            });
            if has_spread {
                *spread = Some(version).max(*spread);
            }
        }
        self.run_to(self.env.now + PAUSE);
        writers
    }
}
