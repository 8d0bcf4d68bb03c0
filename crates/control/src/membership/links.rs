//! Measures the round trip to each peer, and reads its wall clock.
//!
//! A probe is a [`ControlBody::Recall`] for a single-use actor id, which is derived from the time
//! of sending. Every version responds at once, changes no state, and returns the id. So a response
//! counts however late it is.

use core::time::Duration;

use kvorum_cluster::{Address, Conditions, MAX_ROUND_TRIP, Now, millis};
use kvorum_record::{ActorId, NodeId};

use super::Membership;
use crate::ControlBody;
use crate::context::Context;

/// The minimum interval between probes of one peer: every second gossip round.
const PROBE_INTERVAL: Duration = Duration::from_millis(350);
/// The probes per round of links that are steady, and of those that are new or changing.
const STEADY_PROBES: usize = 4;
const URGENT_PROBES: usize = 32;
/// Round trips up to this count as zero, because the fixed timeouts allow for them.
const LAN: Duration = Duration::from_millis(25);
/// How long slow responses must keep arriving. Those that a pause has held up arrive together.
const RISE_AFTER: Duration = Duration::from_millis(300);
/// How long quick responses must keep arriving, so that jitter causes few views.
const FALL_AFTER: Duration = Duration::from_secs(2);
/// The change in a peer's clock that is worth a new view.
const CLOCK_STEP_MS: u64 = 1000;

/// The measurements of one peer.
#[derive(Debug, Default)]
pub(super) struct Link {
    probed_at: Option<Duration>,
    /// `None` before the first response.
    round_trip: Option<Duration>,
    trend: Option<Trend>,
    /// The peer's wall clock at this node's monotonic time 0.
    clock_at_zero_ms: Option<i64>,
}

/// A run of samples that are all above the estimate, or all far below it.
#[derive(Clone, Copy, Debug)]
struct Trend {
    is_rise: bool,
    since: Duration,
    /// The sample that is nearest to the estimate.
    nearest: Duration,
}

impl Link {
    fn is_steady(&self) -> bool {
        self.round_trip.is_some() && self.trend.is_none()
    }

    fn record_round_trip(&mut self, sample: Duration, now: Duration) {
        let sample = sample.min(MAX_ROUND_TRIP);
        let trend = self.trend.take();
        // Delays only add, so one very quick response proves that the link is fast.
        let Some(estimate) = self.round_trip.filter(|_| sample >= LAN / 2) else {
            return self.adopt(sample);
        };
        let is_rise = sample > estimate.max(LAN);
        if !is_rise && sample >= estimate / 2 {
            return;
        }
        let fresh = Trend { is_rise, since: now, nearest: sample };
        let mut trend = trend.filter(|trend| trend.is_rise == is_rise).unwrap_or(fresh);
        trend.nearest = if is_rise { trend.nearest.min(sample) } else { trend.nearest.max(sample) };
        if now >= trend.since + if is_rise { RISE_AFTER } else { FALL_AFTER } {
            self.adopt(trend.nearest);
        } else {
            self.trend = Some(trend);
        }
    }

    /// Sets the estimate, with a margin for jitter.
    fn adopt(&mut self, sample: Duration) {
        let estimate = if sample > LAN { sample + sample / 4 } else { Duration::ZERO };
        self.round_trip = Some(estimate.min(MAX_ROUND_TRIP));
    }

    /// The peer read `unix_ms` before `now`, and after `asked_at` if it responded to a probe. The
    /// estimate moves only if it contradicts that, so no delay makes the peer look behind.
    fn record_clock(&mut self, unix_ms: u64, asked_at: Option<Duration>, now: Duration) {
        let at_zero_ms = |elapsed| Now { elapsed, unix_ms }.wall_at_zero_ms();
        let estimate = self.clock_at_zero_ms.get_or_insert(at_zero_ms(now));
        let possible = (*estimate).max(at_zero_ms(now)).min(asked_at.map_or(i64::MAX, at_zero_ms));
        if possible.abs_diff(*estimate) >= CLOCK_STEP_MS {
            *estimate = possible;
        }
    }
}

impl Membership {
    /// Probes the live peers that have waited longest.
    pub(crate) fn probe(&mut self, cx: &mut Context) {
        if cx.cluster().is_none() {
            return;
        }
        let now = cx.elapsed();
        let is_starting = self.is_in_grace(now);
        let mut steady = Vec::new();
        let mut urgent = Vec::new();
        for (id, address) in &self.known {
            let is_live = self.is_live(*id) || is_starting;
            let link = self.links.entry(*id).or_default();
            if is_live && link.probed_at.is_none_or(|at| now >= at + PROBE_INTERVAL) {
                let queue = if link.is_steady() { &mut steady } else { &mut urgent };
                queue.push((link.probed_at, *id, address));
            }
        }
        let actor = ActorId(!self.own.actor.0 ^ millis(now));
        let mut probed = Vec::new();
        for (mut queue, limit) in [(urgent, URGENT_PROBES), (steady, STEADY_PROBES)] {
            queue.sort_unstable();
            for (_, id, address) in queue.into_iter().take(limit) {
                self.links.entry(id).or_default().probed_at = Some(now);
                cx.send(Address::clone(address), ControlBody::Recall { actor });
                probed.push(id);
            }
        }
        self.await_responses(&probed, cx);
    }

    /// Takes the measurements from a message that has just arrived.
    pub(crate) fn measure(
        &mut self,
        from: NodeId,
        clock_ms: u64,
        body: &ControlBody,
        cx: &mut Context,
    ) {
        if !self.known.contains_key(&from) {
            return;
        }
        let now = cx.elapsed();
        let asked_at = match body {
            // Any other actor id yields a time in the far future.
            ControlBody::Recalled(response) => {
                Some(Duration::from_millis(!self.own.actor.0 ^ response.by.0))
                    .filter(|at| *at <= now)
            }
            _ => None,
        };
        if asked_at.is_some() {
            self.record_response(from, cx);
        }
        let link = self.links.entry(from).or_default();
        let before = (link.round_trip, link.clock_at_zero_ms);
        link.record_clock(clock_ms, asked_at, now);
        if let Some(asked_at) = asked_at {
            link.record_round_trip(now.saturating_sub(asked_at), now);
            self.gossip.set_round_trip(&from, link.round_trip.unwrap_or_default());
        }
        if (link.round_trip, link.clock_at_zero_ms) != before {
            cx.invalidate_view();
        }
    }

    /// Whether a peer has responded to a probe of this process, so that each has reached the other.
    pub(crate) fn has_responded(&self, id: NodeId) -> bool {
        self.links.get(&id).is_some_and(|link| link.round_trip.is_some())
    }

    /// The longest round trip to a peer that is not known to be down; zero on a LAN.
    pub(crate) fn longest_round_trip(&self) -> Duration {
        let counts = |id: &NodeId| self.get(id).is_none_or(|member| member.state().is_live());
        let live = self.round_trips().filter(|(id, _)| counts(id));
        live.map(|(_, round_trip)| round_trip).max().unwrap_or_default()
    }

    /// A peer's wall clock at this node's monotonic time 0, to about a second.
    pub(crate) fn clock_at_zero_ms(&self, id: NodeId) -> Option<i64> {
        self.links.get(&id)?.clock_at_zero_ms
    }

    /// The measurements for a view.
    pub(crate) fn conditions(&self) -> Conditions {
        let clocks = self.links.iter().filter_map(|(id, link)| Some((*id, link.clock_at_zero_ms?)));
        let ids = || self.gossip.members().map(|member| *member.id());
        Conditions {
            round_trips: self.round_trips().collect(),
            behind: self.behind(),
            labels: self.labels(),
            clocks_at_zero_ms: Some(clocks.collect()),
            full_disks: self
                .iter()
                .filter(|(_, meta)| meta.disk_low)
                .map(|(member, _)| *member.id())
                .collect(),
            stalled_disks: ids().filter(|id| self.disk_stall(*id).is_some()).collect(),
            stopping: ids().filter(|id| self.is_stopping(*id)).collect(),
            delays: ids().filter_map(|id| Some((id, self.delay(id)?))).collect(),
        }
    }

    fn round_trips(&self) -> impl Iterator<Item = (NodeId, Duration)> {
        let measured = self.links.iter().filter_map(|(id, link)| Some((*id, link.round_trip?)));
        measured.filter(|(_, round_trip)| !round_trip.is_zero())
    }
}
