//! A shard's part in each phase of a conversion. `docs/internals/placement.md` has the rules.

use core::time::Duration;

use super::coordinator::Env;
use super::coordinator::copier::Copier;
use super::io::Progress;
use crate::{Conversion, ConversionPhase, ConversionReport, LogSeq, PlacementMutant, ShardEffect};

const REPORT_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct Converter {
    running: Option<Conversion>,
    /// The last append before this phase.
    appended: LogSeq,
    next: Duration,
}

impl Converter {
    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        self.running.map(|_| self.next)
    }

    /// Follows the view, and reports. `owes_hints` is whether the shard may hold a counted hint.
    pub(crate) fn advance(&mut self, env: &mut Env<'_>, owes_hints: bool) {
        let before =
            core::mem::replace(&mut self.running, env.cx.view().catalog.conversion().copied());
        let Some(running) = self.running else { return };
        if before != self.running && running.phase != ConversionPhase::Switching {
            self.appended = env.store.log().appended();
            env.state.converted = Progress::default();
            if running.phase == ConversionPhase::Copying {
                env.spawn(Copier::new(env.cx, running));
            }
        }
        env.state.converted.is_done |= match running.phase {
            ConversionPhase::Draining => {
                env.store.log().durable() >= self.appended
                    && (!owes_hints || env.cx.omits_placement(PlacementMutant::HintsNotDrained))
            }
            ConversionPhase::Copying => false,
            ConversionPhase::Switching => true,
        };
        self.next = env.cx.now().elapsed.saturating_add(REPORT_INTERVAL);
        // A node that may have lost data, or may be a duplicate, cannot vouch for anything.
        if env.cx.view().fitness().bar.is_none() {
            let report = ConversionReport {
                shard: env.cx.me().shard,
                of: running,
                progress: env.state.converted,
            };
            env.cx.emit(ShardEffect::ConversionReport(report));
        }
    }
}
