//! Determines the garbage collection horizon: the time up to which no acknowledged write is still
//! on its way to a replica as a counted hint.
//!
//! 1. In periodic steps, each node picks a *candidate* time, one grace period back.
//! 2. It publishes a *fence* at or above the candidate. Its shards then act as fallbacks for no
//!    write up to the fence, and report the fence as cleared once they hold no counted hint.
//! 3. The node *announces* by gossip how much of the candidate all its shards have cleared.
//! 4. The *horizon* is the lowest announcement, so one fast clock cannot raise it. A member
//!    that is down holds it back, unless the cluster agrees to go on without it (`absence`).
//!
//! The steps save nothing. The candidate stays below the durable clock high-water mark, from
//! which the next process derives a fence at or above all that this one has announced.

pub(crate) mod absence;
mod delays;

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::{ClockFault, Fitness, GcCounts, GcReport, GcTimes, Layout, MAX_DRIFT, millis};
use kvorum_record::{NodeId, ShardIndex};
use kvorum_vclock::Timestamp;

use super::agreed::AgreedState;
use super::context::{Context, due};
use super::membership::Membership;
use super::membership::gc::Obstacles;
use delays::Delays;

/// How far the candidate stays below the clock high-water mark, which is up to ten seconds ahead
/// of the wall clock. The fence of a restarted process is thus in the past.
const BELOW_MARK_MS: u64 = 15_000;
const MAX_STEP: Duration = Duration::from_secs(30);
const OBSERVE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Horizon {
    /// `None` switches garbage collection off.
    grace: Option<Duration>,
    shard_count: usize,
    shards: BTreeMap<ShardIndex, ShardState>,
    /// An upper bound of the announcements of this node's earlier processes.
    inherited_ms: u64,
    candidate_ms: u64,
    announced_ms: u64,
    announced_version: u64,
    /// The times for the view; `None` until all members support garbage collection.
    times: Option<GcTimes>,
    advanced_at: Option<Duration>,
    computed_at: Option<Duration>,
    /// The layout epoch for which `times` was computed.
    epoch: Option<u64>,
    delays: Delays,
    observed_at: Option<Duration>,
}

#[derive(Debug, Default)]
struct ShardState {
    report: GcReport,
    /// The reported time, but never above a fence that was published since.
    cleared_ms: u64,
}

impl Horizon {
    /// `mark` is the clock high-water mark found on disk.
    pub(super) fn new(grace: Option<Duration>, shard_count: usize, mark: Timestamp) -> Self {
        Self {
            grace,
            shard_count,
            shards: BTreeMap::new(),
            inherited_ms: mark.millis().saturating_sub(BELOW_MARK_MS),
            candidate_ms: 0,
            announced_ms: 0,
            announced_version: 0,
            times: None,
            advanced_at: None,
            computed_at: None,
            epoch: None,
            delays: Delays::default(),
            observed_at: None,
        }
    }

    pub(super) fn times(&self) -> Option<GcTimes> {
        self.times
    }

    pub(super) fn grace(&self) -> Option<Duration> {
        self.grace
    }

    pub(super) fn candidate_ms(&self) -> u64 {
        self.candidate_ms
    }

    pub(super) fn delays(&self) -> &Delays {
        &self.delays
    }

    pub(super) fn counts(&self) -> GcCounts {
        let sum = |count: fn(&GcReport) -> u64| {
            self.shards.values().map(|shard| count(&shard.report)).sum()
        };
        GcCounts {
            tombstones: sum(|it| it.tombstones),
            expiring: sum(|it| it.expiring),
            purged: sum(|it| it.purged),
            purged_bytes: sum(|it| it.purged_bytes),
            checkpoints: sum(|it| it.checkpoints),
        }
    }

    pub(super) fn record(&mut self, report: GcReport) {
        let fence_ms = self.times.map_or(0, |times| times.fence_ms);
        let shard = self.shards.entry(report.shard).or_default();
        // A fence from a wrong clock is withdrawn, and reports that still name it prove nothing.
        if report.cleared_ms != shard.report.cleared_ms && report.cleared_ms <= fence_ms {
            shard.cleared_ms = report.cleared_ms;
        }
        shard.report = report;
    }

    /// Takes a step if one is due, and updates this node's announcement.
    pub(super) fn settle(
        &mut self,
        members: &mut Membership,
        state: &AgreedState,
        fitness: Fitness,
        is_alone: bool,
        cx: &mut Context,
    ) {
        let has_state = state.current().is_some_and(|current| !current.is_outdated());
        let times = self
            .grace
            .filter(|_| has_state)
            .map(|grace| self.step(grace, members, state, fitness, is_alone, cx));
        if times != self.times {
            self.times = times;
            cx.invalidate_view();
        }
        let cleared = self.shards.values().map(|shard| shard.cleared_ms).min();
        let cleared = cleared.filter(|_| self.shards.len() >= self.shard_count).unwrap_or(0);
        let announcement = cleared.min(self.candidate_ms);
        let versions = self.shards.values().map(|shard| shard.report.cleared_version);
        let version = versions.min().filter(|_| cleared > 0).unwrap_or(0);
        // A higher version waits for the next time, so that decisions cause no extra gossip.
        if announcement != self.announced_ms || version < self.announced_version {
            self.announced_ms = announcement;
            self.announced_version = version;
            members.announce_gc(announcement, version);
        }
    }

    /// Measures delays, and gossips what is in this node's way. Only operators use this.
    pub(super) fn watch(
        &mut self,
        now: Duration,
        members: &mut Membership,
        layout: Option<&Layout>,
        holds_counted_hints: bool,
    ) {
        let Some((times, layout)) = self.times.zip(layout) else { return };
        if !due(&mut self.observed_at, now, OBSERVE_INTERVAL) {
            return;
        }
        let awaited = self.shards.values().flat_map(|shard| &shard.report.waiting_for);
        self.delays.observe(now, announcements(members, layout), awaited.copied());
        let replicas = self.delays.lasting_replicas(now, patience(times.grace));
        members.announce_gc_obstacles(&Obstacles { holds_counted_hints, replicas });
    }

    /// The times for the view. Between steps they change only with the layout or a wrong clock.
    fn step(
        &mut self,
        grace: Duration,
        members: &Membership,
        state: &AgreedState,
        fitness: Fitness,
        is_alone: bool,
        cx: &Context,
    ) -> GcTimes {
        let layout = state.layout();
        let (now, interval) = (cx.now(), step_interval(grace));
        let limit_ms = latest_plausible_ms(now.unix_ms, fitness.clock);
        let plausible = |time_ms: &u64| *time_ms <= limit_ms;

        // A mark in the past is about to be raised; a step now would be wasted. A restarted sole
        // member never raises its mark, and no other node relies on its announcements.
        let mark_ms = if is_alone { u64::MAX } else { members.own().ceiling.millis() };
        let is_clock_good = layout.is_some() && fitness.is_clock_judged && fitness.clock.is_none();
        let advances = is_clock_good
            && mark_ms >= now.unix_ms
            && due(&mut self.advanced_at, now.elapsed, interval);
        self.candidate_ms = Some(self.candidate_ms).filter(plausible).unwrap_or(0);
        if advances {
            let aged = now.unix_ms.saturating_sub(millis(grace));
            let candidate = aged.min(mark_ms.saturating_sub(BELOW_MARK_MS));
            self.candidate_ms = self.candidate_ms.max(candidate);
        }

        let epoch = layout.map(Layout::epoch);
        let is_due =
            advances || epoch != self.epoch || due(&mut self.computed_at, now.elapsed, interval);
        let inherited_ms = Some(self.inherited_ms).filter(plausible).unwrap_or(0);
        // The view that has an agreed horizon also has a fence above it. A member that was absent
        // then accepts no closed write, even if it may be the only holder again.
        let agreed_ms = state.current().map(|current| current.catalog.absence().horizon_ms);
        let agreed_ms = agreed_ms.filter(plausible).unwrap_or(0);
        let least_ms = inherited_ms.max(agreed_ms);
        let is_valid = |it: &GcTimes| (least_ms..=limit_ms).contains(&it.fence_ms);
        if let Some(times) = self.times.filter(|it| !is_due && is_valid(it)) {
            return times;
        }
        (self.computed_at, self.epoch) = (Some(now.elapsed), epoch);

        let counted = || layout.into_iter().flat_map(|layout| announcements(members, layout));
        let others = counted().filter(|(id, time_ms)| *id != members.me() && *time_ms > 0);
        let terms = [
            self.times.map(|times| times.fence_ms),
            Some(self.candidate_ms),
            Some(least_ms),
            others.map(|(_, time_ms)| time_ms).min(),
        ];
        let fence_ms = terms.into_iter().flatten().filter(plausible).max().unwrap_or(0);
        for shard in self.shards.values_mut() {
            shard.cleared_ms = shard.cleared_ms.min(fence_ms);
        }
        let lowest_ms = counted().map(|(_, time_ms)| time_ms).min().unwrap_or(0);
        GcTimes::new(grace, fence_ms, lowest_ms.max(agreed_ms.min(self.candidate_ms)))
    }
}

/// The members that determine the horizon, each with its announcement or 0.
pub(super) fn announcements<'a>(
    members: &'a Membership,
    layout: &'a Layout,
) -> impl Iterator<Item = (NodeId, u64)> + 'a {
    let is_required = |id: &NodeId| layout.index_of(*id).is_some() && !layout.is_removed(*id);
    let required = layout.members().iter().map(|member| member.id).filter(is_required);
    let others = members.iter().map(|(member, _)| *member.id());
    let others = others.filter(move |id| !is_required(id) && members.is_live(*id));
    required
        .map(|id| (id, members.gc_announcement(id).unwrap_or(0)))
        .chain(others.filter_map(|id| Some((id, members.gc_announcement(id)?))))
}

/// How often the candidate advances.
fn step_interval(grace: Duration) -> Duration {
    (grace / 4).min(MAX_STEP)
}

/// How long a member may delay collection before it is reported: two steps and a restart.
pub(super) fn patience(grace: Duration) -> Duration {
    2 * step_interval(grace) + Duration::from_secs(10)
}

/// A later time comes from a wrong clock. If this node's own clock is known to be behind, its
/// peers' clocks count, so that the fence stays where it was.
fn latest_plausible_ms(wall_ms: u64, fault: Option<ClockFault>) -> u64 {
    let behind_ms = match fault {
        Some(ClockFault::Off { by_ms }) => by_ms.min(0).unsigned_abs(),
        _ => 0,
    };
    wall_ms.saturating_add(behind_ms).saturating_add(millis(MAX_DRIFT))
}
