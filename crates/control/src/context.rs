//! The environment shared by all control plane components: the time of the current input, random
//! numbers, and a queue of effects.

use core::time::Duration;

use kvorum_cluster::{Address, Now};
use kvorum_record::{ClusterId, NodeId};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use super::{ControlEffect, Note};
use crate::{ControlBody, ControlMessage};

/// Interval between requests for a newer state, and between logs of a persistent problem.
pub(super) const REPEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The environment of the components. Effects keep the order in which they were requested.
#[derive(Debug)]
pub(super) struct Context {
    me: NodeId,
    peer: Address,
    /// The cluster that messages are sent for. It is known before the cluster's state is.
    cluster: Option<ClusterId>,
    /// Set when this process is fenced: it sends no more messages.
    is_muted: bool,
    now: Now,
    random: SplitMix64,
    effects: Vec<ControlEffect>,
    /// Building a view is linear in the members, and most inputs change nothing that it shows.
    view_is_stale: bool,
    saves: Saves,
}

/// Progress of writing the [`SavedState`](crate::SavedState), one version at a time.
#[derive(Debug, Default)]
struct Saves {
    version: u64,
    is_requested: bool,
    is_in_flight: bool,
}

impl Context {
    pub(super) fn new(
        me: NodeId,
        peer: Address,
        cluster: Option<ClusterId>,
        seed: u64,
        now: Now,
    ) -> Self {
        Self {
            me,
            peer,
            cluster,
            is_muted: false,
            now,
            random: SplitMix64::seed_from_u64(seed),
            effects: Vec::new(),
            view_is_stale: true,
            saves: Saves::default(),
        }
    }

    /// The time of the current input.
    pub(super) fn now(&self) -> Now {
        self.now
    }

    /// The monotonic part of [`Self::now`].
    pub(super) fn elapsed(&self) -> Duration {
        self.now.elapsed
    }

    pub(super) fn set_now(&mut self, now: Now) {
        self.now = now;
    }

    pub(super) fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    pub(super) fn set_cluster(&mut self, cluster: ClusterId) {
        self.cluster = Some(cluster);
    }

    /// The next pseudo-random number.
    pub(super) fn random_u64(&mut self) -> u64 {
        self.random.next_u64()
    }

    pub(super) fn emit(&mut self, effect: ControlEffect) {
        self.effects.push(effect);
    }

    pub(super) fn note(&mut self, note: Note) {
        self.emit(ControlEffect::Note(note));
    }

    pub(super) fn send(&mut self, to: Address, body: ControlBody) {
        self.send_as(self.cluster, to, body);
    }

    /// Sends a message as a member of `cluster`.
    pub(super) fn send_as(&mut self, cluster: Option<ClusterId>, to: Address, body: ControlBody) {
        if self.is_muted {
            return;
        }
        let (reply_to, clock_ms) = (Address::clone(&self.peer), self.now.unix_ms);
        let message = ControlMessage { cluster, from: self.me, reply_to, clock_ms, body };
        self.emit(ControlEffect::Send { to, message });
    }

    /// Discards all further messages.
    pub(super) fn mute(&mut self) {
        self.is_muted = true;
    }

    /// Moves the requested effects to `out`.
    pub(super) fn flush(&mut self, out: &mut impl Extend<ControlEffect>) {
        out.extend(self.effects.drain(..));
    }

    /// Marks the published view as out of date.
    pub(super) fn invalidate_view(&mut self) {
        self.view_is_stale = true;
    }

    /// Whether the view was invalidated since the last call.
    pub(super) fn take_view_is_stale(&mut self) -> bool {
        core::mem::take(&mut self.view_is_stale)
    }

    /// Requests a save, and returns the version that will contain the current state.
    pub(super) fn request_save(&mut self) -> u64 {
        self.saves.is_requested = true;
        self.saves.version + 1
    }

    /// The version to write now, if a save is requested and none is in flight.
    pub(super) fn start_save(&mut self) -> Option<u64> {
        if !self.saves.is_requested || self.saves.is_in_flight {
            return None;
        }
        self.saves =
            Saves { version: self.saves.version + 1, is_requested: false, is_in_flight: true };
        Some(self.saves.version)
    }

    /// The save in flight has succeeded or failed.
    pub(super) fn finish_save(&mut self) {
        self.saves.is_in_flight = false;
    }
}

/// Returns true, and updates `last`, if at least `every` has passed since `last`.
pub(super) fn due(last: &mut Option<Duration>, now: Duration, every: Duration) -> bool {
    let due = last.is_none_or(|last| now.saturating_sub(last) >= every);
    if due {
        *last = Some(now);
    }
    due
}
