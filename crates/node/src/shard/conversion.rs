//! A shard's part in each phase of a conversion. `docs/internals/placement.md` has the rules.
//! Its reports also carry the highest version, for the truncation of a keyspace with ranges,
//! and the pools that it has cleared for a relocation.

mod relocation;

use core::time::Duration;

use kvorum_cluster::{Conversion, ConversionPhase, ConversionReport, HighestVersion, Progress};

use super::coordinator::Env;
use super::coordinator::copier::Copier;
use crate::shard::leader;
use crate::shard::leader::partitions::has_settled;
use crate::shard::replica::clocks::is_clock_confirmed;
use crate::{LogSeq, PlacementMutant, ShardEffect};

pub(crate) use relocation::Leftovers;

const REPORT_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct Converter {
    running: Option<Conversion>,
    /// The last append before this phase.
    appended: LogSeq,
    next_report: Option<Duration>,
}

impl Converter {
    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        self.next_report
    }

    /// Follows the view, and reports.
    pub(crate) fn advance(
        &mut self,
        env: &mut Env<'_>,
        is_drained: bool,
        leftovers: Option<Leftovers>,
    ) {
        self.advance_phase(env, is_drained);
        let cleared = relocation::cleared_pools(env, leftovers.as_ref());
        if self.running.is_none()
            && cleared.is_none()
            && env.cx.view().catalog.last_pending_truncation().is_none()
        {
            self.next_report = None;
            return;
        }
        self.next_report = Some(env.cx.now().elapsed.saturating_add(REPORT_INTERVAL));
        // A node that may have lost data, or may be a duplicate, cannot vouch for anything.
        if env.cx.view().fitness().bar.is_none() {
            let report = ConversionReport {
                shard: env.cx.me().shard,
                of: self.running,
                progress: env.state.converted,
                highest: highest_version(env),
                cleared,
            };
            env.cx.emit(ShardEffect::ConversionReport(report));
        }
    }

    fn advance_phase(&mut self, env: &mut Env<'_>, is_drained: bool) {
        let before =
            core::mem::replace(&mut self.running, env.cx.view().catalog.conversion().copied());
        let Some(running) = self.running else { return };
        if before != self.running
            && matches!(running.phase, ConversionPhase::Draining | ConversionPhase::Copying)
        {
            self.appended = env.store.log().appended();
            env.state.converted = Progress::default();
            if running.phase == ConversionPhase::Copying {
                env.spawn(Copier::new(env.cx, running));
            }
        }
        let is_done = match running.phase {
            ConversionPhase::Draining => env.store.log().durable() >= self.appended && is_drained,
            ConversionPhase::Copying => false,
            ConversionPhase::Sealing => {
                env.state.converted.is_done &= before == self.running;
                env.state.converted.is_done || seal(env)
            }
            ConversionPhase::Switching => true,
        };
        env.state.converted.is_done |= is_done;
    }
}

/// Whether no earlier write can still change the keyspace that is being drained.
pub(crate) fn is_drained(env: &mut leader::Env<'_>, owes_hints: bool) -> bool {
    let catalog = &env.cx.view().catalog;
    let draining =
        catalog.conversion().filter(|running| running.phase == ConversionPhase::Draining);
    let Some(&Conversion { keyspace, since, .. }) = draining else { return false };
    if catalog.is_strong(keyspace) {
        // A journal's opening entry rules out late proposals.
        catalog.has_journals(keyspace)
            || env.cx.omits_placement(PlacementMutant::ProposalsNotSettled)
            || has_settled(env, since)
    } else {
        !owes_hints || env.cx.omits_placement(PlacementMutant::HintsNotDrained)
    }
}

/// Notes what the new placement continues from. Returns false while that is unknown.
fn seal(env: &mut Env<'_>) -> bool {
    for partition in env.cx.held().filter(|_| !env.cx.omits_placement(PlacementMutant::NoHandover))
    {
        let Some(register) = env.store.register(partition) else { return false };
        let progress = &mut env.state.converted;
        progress.version = progress.version.max(register.version());
        if is_clock_confirmed(env.cx, env.store, partition) {
            progress.expired_ms = env.cx.unix_ms();
        }
    }
    true
}

/// `None` if no truncation is pending, or while the versions of a partition are unknown.
fn highest_version(env: &mut Env<'_>) -> Option<HighestVersion> {
    let view = env.cx.view();
    let mut highest = HighestVersion::wanted(&view.catalog, view.layout.as_ref()?)?;
    env.store.load_all_marks(env.cx);
    for partition in env.cx.held().filter(|_| !env.cx.omits_placement(PlacementMutant::NoHandover))
    {
        let catalog = &env.cx.view().catalog;
        if !catalog.pending_truncations().any(|(id, _)| catalog.may_have_used(id, partition)) {
            continue;
        }
        // A recovering replica may have forgotten versions that it has acknowledged.
        if env.cx.view().is_silent(partition) {
            return None;
        }
        highest.version = highest.version.max(env.store.register(partition)?.version());
    }
    Some(highest)
}
