//! Failure detection. A node watches the members assigned by the rings, members that others
//! suspect, and members to which requests have failed. `watch.rs` computes the timeouts.

use alloc::vec::Vec;

use super::{Address, Gossip, Id, micros};
use crate::io::{Effect, Evidence};
use crate::message::MessageKind;
use crate::watch::{Timeouts, Watch};

use super::compose::{Detail, Exchange};

/// Maximum number of members watched in addition to those assigned by the rings.
const MAX_TEMPORARY_WATCHES: usize = 64;
/// Rounds for which a temporary watch continues after the member has responded.
const LINGER_ROUNDS: u64 = 4;
/// Each interval has a weight of 1/64 in the moving average over all members.
const MEAN_INTERVAL_WEIGHT: u64 = 64;

impl<I: Id, A: Address> Gossip<I, A> {
    pub(super) fn timeouts(&self) -> Timeouts {
        let health = if self.config.lifeguard { self.health.factor() } else { 1 };
        Timeouts::new(&self.config, self.mean_interval, health)
    }

    fn is_overdue(&self, id: &I, due: u64, now: u64) -> bool {
        now >= due.saturating_add(self.round_trips.get(id).copied().unwrap_or(0))
    }

    /// Updates the watches to match the rings.
    pub(super) fn renew_watches(&mut self, now: u64) {
        if let Some(indices) = self.roster.renew_rings(&self.me, self.config.watchers) {
            self.watches.values_mut().for_each(|watch| watch.ring = false);
            for index in indices {
                let (id, slot) = (self.roster.id(index as usize), self.roster.slot(index as usize));
                let watch = self
                    .watches
                    .entry(id.clone())
                    .or_insert_with(|| Watch::new(slot.heartbeat, now));
                watch.ring = true;
            }
        }
        let roster = &self.roster;
        // A suspected member stays watched until it shows a sign of life.
        self.watches.retain(|id, watch| {
            let slot = roster.get(id).filter(|slot| !slot.record.left);
            slot.is_some_and(|slot| watch.ring || watch.until > now || slot.stalled)
        });
    }

    /// Suspects every watched member whose timeout has expired.
    pub(super) fn notice_stalls(&mut self, now: u64) {
        let timeouts = self.timeouts();
        let mut changed = Vec::new();
        for (id, watch) in &self.watches {
            let Some(index) = self.roster.index_of(id) else { continue };
            // Only a sign of life ends a suspicion; a timeout that has grown since does not.
            if !self.roster.slot(index).stalled && self.is_overdue(id, watch.due(&timeouts), now) {
                changed.push(index);
            }
        }
        self.needs_judgement |= !changed.is_empty();
        for index in changed {
            self.roster.change(index, |slot| slot.stalled = true);
        }
        // Ignore local health here: a node that hears from no member cannot judge any of them.
        let timeout =
            Timeouts::new(&self.config, self.mean_interval, 1).timeout(self.mean_interval);
        let isolated = self.roster.present() > 1 && now.saturating_sub(self.last_heard) >= timeout;
        if isolated && self.config.lifeguard && !self.isolated {
            self.isolated = true;
            self.needs_judgement = true;
        }
    }

    /// Records that a member was heard. If this node was isolated, clears the suspicions from that
    /// period.
    pub(super) fn rejoin(&mut self, now: u64) {
        self.last_heard = now;
        if !core::mem::take(&mut self.isolated) {
            return;
        }
        self.needs_judgement = true;
        self.watches.values_mut().for_each(|watch| watch.extend_timeout(u64::MAX, now));
        let stalled = self.watches.keys().filter_map(|id| self.roster.index_of(id));
        for index in stalled.collect::<Vec<_>>() {
            self.roster.change(index, |slot| slot.stalled = false);
        }
        self.jump_heartbeat(now);
    }

    /// Detects that this node was paused, and extends all timeouts by the length of the pause.
    pub(super) fn wake(&mut self, now: u64) {
        let interval = micros(self.config.round_interval);
        let late = now.saturating_sub(self.next_round.max(self.extended_until));
        if late <= interval || !self.config.lifeguard {
            return;
        }
        self.extended_until = now;
        self.last_heard = now.min(self.last_heard.saturating_add(late));
        self.watches.values_mut().for_each(|watch| watch.extend_timeout(late, now));
        if late >= micros(self.config.suspect_after_min) / 2 {
            // Other nodes may have started to suspect this one.
            self.jump_heartbeat(now);
        }
    }

    /// Handles a member's heartbeat, received directly or through other members.
    pub(super) fn on_heartbeat(
        &mut self,
        index: usize,
        heartbeat: u64,
        first_hand: bool,
        now: u64,
    ) {
        let slot = self.roster.slot(index);
        if heartbeat > slot.heartbeat {
            let id = self.roster.id(index);
            self.needs_judgement |=
                self.to_reevaluate.contains(id) || !self.accusations.against(id).is_empty();
            self.roster.beat(index, heartbeat, now);
            let slot = self.roster.slot(index);
            if slot.is_down
                && heartbeat > slot.down_at_heartbeat.saturating_add(crate::watch::SLACK)
            {
                self.to_reevaluate.insert(self.roster.id(index).clone());
                self.roster.change(index, |slot| slot.is_down = false);
                self.needs_judgement = true;
            }
        }
        let (timeouts, slot) = (self.timeouts(), self.roster.slot(index));
        let Some(watch) = self.watches.get_mut(self.roster.id(index)) else { return };
        let lives = if first_hand {
            let rises = heartbeat > watch.counter();
            if let Some(interval) = watch.on_direct_heartbeat(heartbeat, &timeouts, now) {
                let (low, high) =
                    (micros(self.config.round_interval), micros(self.config.suspect_after_max));
                let interval = interval.min(self.mean_interval.saturating_mul(8));
                let mean_interval = (self.mean_interval * (MEAN_INTERVAL_WEIGHT - 1) + interval)
                    / MEAN_INTERVAL_WEIGHT;
                self.mean_interval = mean_interval.clamp(low, high.max(low));
            }
            if rises && !watch.ring {
                let interval = micros(self.config.round_interval);
                watch.until = watch.until.min(now.saturating_add(LINGER_ROUNDS * interval));
            }
            rises
        } else {
            watch.on_relayed_heartbeat(heartbeat, slot.stalled, now)
        };
        if lives && slot.stalled {
            self.roster.change(index, |slot| slot.stalled = false);
            self.needs_judgement = true;
        }
    }

    /// Decides at random whether to probe a member that another node suspects. Across the cluster,
    /// about `watchers` nodes volunteer, which soon yields a second witness or a refutation. The
    /// probability is divided by `odds`.
    pub(super) fn check_suspicion(&mut self, id: &I, odds: u64, now: u64) {
        let candidates = u64::from(self.roster.counted()).max(1);
        let wanted = self.config.watchers as u64 + 1;
        if *id == self.me
            || self.config.watchers == 0
            || self.random.below(candidates * odds) >= wanted
        {
            return;
        }
        let Some(slot) = self.roster.get(id) else { return };
        let holding = self
            .accusations
            .against(id)
            .iter()
            .filter(|it| it.holds(slot.record.incarnation, slot.heartbeat));
        let counter = holding
            .map(|it| it.heartbeat)
            .filter(|it| *it < u64::MAX)
            .fold(slot.heartbeat, u64::max);
        if let Some(watch) = self.watch_temporarily(id, now) {
            watch.start_probe(counter, now);
        }
    }

    fn watch_temporarily(&mut self, id: &I, now: u64) -> Option<&mut Watch> {
        let slot = self.roster.get(id).filter(|slot| !slot.record.left)?;
        let has_capacity =
            self.watches.values().filter(|watch| !watch.ring).count() < MAX_TEMPORARY_WATCHES;
        if !self.watches.contains_key(id) && (!has_capacity || *id == self.me) {
            return None;
        }
        let timeout = self.timeouts().timeout(self.mean_interval);
        let watch =
            self.watches.entry(id.clone()).or_insert_with(|| Watch::new(slot.heartbeat, now));
        watch.until = watch.until.max(now.saturating_add(timeout.saturating_mul(2)));
        Some(watch)
    }

    pub(super) fn on_evidence(
        &mut self,
        now: u64,
        id: &I,
        evidence: Evidence,
        out: &mut impl Extend<Effect<I, A>>,
    ) {
        match evidence {
            Evidence::Failed => {
                let is_first =
                    self.watch_temporarily(id, now).is_some_and(|watch| watch.failed(now));
                let to = self
                    .roster
                    .get(id)
                    .filter(|_| is_first)
                    .map(|slot| slot.record.address.clone());
                if let Some(to) = to.filter(|to| *to != self.own_record().address) {
                    let message = self.compose(MessageKind::Syn, Detail::Brief, &Exchange::new());
                    out.extend([Effect::Send { to, message }]);
                }
            }
            Evidence::Answered => {
                let timeouts = self.timeouts();
                let Some(watch) = self.watches.get_mut(id) else { return };
                watch.answered();
                let due = watch.due(&timeouts);
                let Some(index) = self.roster.index_of(id) else { return };
                if self.roster.slot(index).stalled && !self.is_overdue(id, due, now) {
                    self.roster.change(index, |slot| slot.stalled = false);
                    self.needs_judgement = true;
                }
            }
        }
        self.reevaluate(now, out);
    }
}
