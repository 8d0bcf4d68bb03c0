//! Failure detection. A node watches the members assigned by the rings, members that others
//! suspect, and members to which requests have failed. `watch.rs` computes the timeouts.

use alloc::vec::Vec;

use super::{Address, Gossip, Id, micros};
use crate::io::{Effect, Evidence};
use crate::message::MessageKind;
use crate::watch::{Patience, Watch};

use super::compose::{Detail, Exchange};

/// Maximum number of members watched in addition to those assigned by the rings.
const MAX_CALLED: usize = 64;
/// Rounds for which a temporary watch continues after the member has responded.
const AFTERCARE: u64 = 4;
/// Each interval has a weight of 1/64 in the moving average over all members.
const PACE_WEIGHT: u64 = 64;

impl<I: Id, A: Address> Gossip<I, A> {
    pub(super) fn patience(&self) -> Patience {
        let health = if self.config.lifeguard { self.health.factor() } else { 1 };
        Patience::new(&self.config, self.pace, health)
    }

    /// Updates the watches to match the rings.
    pub(super) fn renew_watches(&mut self, now: u64) {
        if let Some(places) = self.roster.renew_rings(&self.me, self.config.watchers) {
            self.watches.values_mut().for_each(|watch| watch.ring = false);
            for place in places {
                let (id, slot) = (self.roster.id(place as usize), self.roster.slot(place as usize));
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
        let patience = self.patience();
        let mut changed = Vec::new();
        for (id, watch) in &self.watches {
            let Some(place) = self.roster.place(id) else { continue };
            // Only a sign of life ends a suspicion; a timeout that has grown since does not.
            if !self.roster.slot(place).stalled && now >= watch.due(&patience) {
                changed.push(place);
            }
        }
        self.unsettled |= !changed.is_empty();
        for place in changed {
            self.roster.change(place, |slot| slot.stalled = true);
        }
        // Ignore local health here: a node that hears from no member cannot judge any of them.
        let wait = Patience::new(&self.config, self.pace, 1).wait(self.pace);
        let isolated = self.roster.present() > 1 && now.saturating_sub(self.last_heard) >= wait;
        if isolated && self.config.lifeguard && !self.isolated {
            self.isolated = true;
            self.unsettled = true;
        }
    }

    /// Records that a member was heard. If this node was isolated, clears the suspicions from that
    /// period.
    pub(super) fn rejoin(&mut self, now: u64) {
        self.last_heard = now;
        if !core::mem::take(&mut self.isolated) {
            return;
        }
        self.unsettled = true;
        self.watches.values_mut().for_each(|watch| watch.excuse(u64::MAX, now));
        let stalled = self.watches.keys().filter_map(|id| self.roster.place(id));
        for place in stalled.collect::<Vec<_>>() {
            self.roster.change(place, |slot| slot.stalled = false);
        }
        self.leap(now);
    }

    /// Detects that this node was paused, and extends all timeouts by the length of the pause.
    pub(super) fn wake(&mut self, now: u64) {
        let interval = micros(self.config.round_interval);
        let late = now.saturating_sub(self.next_round.max(self.excused));
        if late <= interval || !self.config.lifeguard {
            return;
        }
        self.excused = now;
        self.last_heard = now.min(self.last_heard.saturating_add(late));
        self.watches.values_mut().for_each(|watch| watch.excuse(late, now));
        if late >= micros(self.config.suspect_after_min) / 2 {
            // Other nodes may have started to suspect this one.
            self.leap(now);
        }
    }

    /// Handles a member's heartbeat, received directly or through other members.
    pub(super) fn sign_of_life(
        &mut self,
        place: usize,
        heartbeat: u64,
        first_hand: bool,
        now: u64,
    ) {
        let slot = self.roster.slot(place);
        if heartbeat > slot.heartbeat {
            let id = self.roster.id(place);
            self.unsettled |= self.unwell.contains(id) || !self.charges.against(id).is_empty();
            self.roster.beat(place, heartbeat, now);
            let slot = self.roster.slot(place);
            if slot.has_fallen && heartbeat > slot.fallen_at.saturating_add(crate::watch::SLACK) {
                self.unwell.insert(self.roster.id(place).clone());
                self.roster.change(place, |slot| slot.has_fallen = false);
                self.unsettled = true;
            }
        }
        let (patience, slot) = (self.patience(), self.roster.slot(place));
        let Some(watch) = self.watches.get_mut(self.roster.id(place)) else { return };
        let lives = if first_hand {
            let rises = heartbeat > watch.counter();
            if let Some(interval) = watch.hear(heartbeat, &patience, now) {
                let (low, high) =
                    (micros(self.config.round_interval), micros(self.config.suspect_after_max));
                let interval = interval.min(self.pace.saturating_mul(8));
                let pace = (self.pace * (PACE_WEIGHT - 1) + interval) / PACE_WEIGHT;
                self.pace = pace.clamp(low, high.max(low));
            }
            if rises && !watch.ring {
                let interval = micros(self.config.round_interval);
                watch.until = watch.until.min(now.saturating_add(AFTERCARE * interval));
            }
            rises
        } else {
            watch.hear_say(heartbeat, slot.stalled, now)
        };
        if lives && slot.stalled {
            self.roster.change(place, |slot| slot.stalled = false);
            self.unsettled = true;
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
            .charges
            .against(id)
            .iter()
            .filter(|it| it.holds(slot.record.incarnation, slot.heartbeat));
        let counter = holding
            .map(|it| it.heartbeat)
            .filter(|it| *it < u64::MAX)
            .fold(slot.heartbeat, u64::max);
        if let Some(watch) = self.watch_for_a_while(id, now) {
            watch.call(counter, now);
        }
    }

    fn watch_for_a_while(&mut self, id: &I, now: u64) -> Option<&mut Watch> {
        let slot = self.roster.get(id).filter(|slot| !slot.record.left)?;
        let has_room = self.watches.values().filter(|watch| !watch.ring).count() < MAX_CALLED;
        if !self.watches.contains_key(id) && (!has_room || *id == self.me) {
            return None;
        }
        let wait = self.patience().wait(self.pace);
        let watch =
            self.watches.entry(id.clone()).or_insert_with(|| Watch::new(slot.heartbeat, now));
        watch.until = watch.until.max(now.saturating_add(wait.saturating_mul(2)));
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
                    self.watch_for_a_while(id, now).is_some_and(|watch| watch.failed(now));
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
                let patience = self.patience();
                let Some(watch) = self.watches.get_mut(id) else { return };
                watch.answered();
                let Some(place) = self.roster.place(id) else { return };
                if self.roster.slot(place).stalled && now < watch.due(&patience) {
                    self.roster.change(place, |slot| slot.stalled = false);
                    self.unsettled = true;
                }
            }
        }
        self.settle(now, out);
    }
}
