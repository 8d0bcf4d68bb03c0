//! Merges received deltas into the local records.
//!
//! A member's records form a join semilattice. A higher incarnation replaces the whole record.
//! Within an incarnation, the higher heartbeat, the newer content of each slot, the newer address
//! and the `left` flag each win independently. The order, duplication and route of deltas therefore
//! do not matter. A delta that would leave a gap is not applied; the missing versions are requested
//! instead.

use alloc::sync::Arc;

use super::compose::Exchange;
use super::{Address, Gossip, Id};
use crate::io::{Effect, Event};
use crate::member::Incarnation;
use crate::message::{Delta, Digest};
use crate::record::Record;
use crate::roster::MAX_MEMBERS;

impl<I: Id, A: Address> Gossip<I, A> {
    /// Merges a delta into the local record.
    pub(super) fn merge(
        &mut self,
        now: u64,
        delta: Delta<I, A>,
        exchange: &mut Exchange<I>,
        out: &mut impl Extend<Effect<I, A>>,
    ) {
        let incarnation = delta.record.incarnation;
        if delta.id == self.me {
            return self.on_own_delta(now, &delta, out);
        }
        let Some(index) = self.roster.index_of(&delta.id) else {
            return self.on_unknown_member(now, &delta, exchange, out);
        };
        let held = &self.roster.slot(index).record;
        if incarnation < held.incarnation {
            return;
        }
        if incarnation > held.incarnation {
            match Record::begin(&delta) {
                Some(record) => self.restarted(index, record, delta.heartbeat, now, out),
                None => drop(exchange.wanted.insert(delta.id)),
            }
            return;
        }
        self.on_heartbeat(index, delta.heartbeat, false, now);
        let held = &self.roster.slot(index).record;
        if delta.after > held.version {
            exchange.wanted.insert(delta.id);
            return;
        }
        self.apply_delta(index, &delta, out);
    }

    fn on_own_delta(&mut self, now: u64, delta: &Delta<I, A>, out: &mut impl Extend<Effect<I, A>>) {
        let Record { incarnation, left, .. } = *delta.record;
        if self.is_foreign(incarnation, delta.heartbeat, delta.upto, left) {
            let (id, heartbeat, version) = (self.me.clone(), delta.heartbeat, delta.upto);
            let digest = Digest { id, incarnation, heartbeat, version };
            self.supersede(now, &digest, Some(Arc::clone(&delta.record)), out);
        }
    }

    /// Handles a delta about an unknown member.
    fn on_unknown_member(
        &mut self,
        now: u64,
        delta: &Delta<I, A>,
        exchange: &mut Exchange<I>,
        out: &mut impl Extend<Effect<I, A>>,
    ) {
        let (id, incarnation) = (&delta.id, delta.record.incarnation);
        if self.zombies.rejects(id, incarnation, now) {
            // A zombie's death certificate for this node still counts: after a long partition, each
            // half may have forgotten the other.
            let own = self.incarnation();
            let mut published = delta.record.suspicions();
            if published
                .any(|it| it.target == self.me && it.incarnation == own && it.heartbeat == u64::MAX)
            {
                self.certified_dead = Some(own);
            }
            return self.publish_certificate(id, incarnation, false);
        }
        if self.roster.len() >= MAX_MEMBERS {
            return;
        }
        let Some(record) = Record::begin(delta) else {
            exchange.wanted.insert(id.clone());
            return;
        };
        self.needs_judgement |= self.zombies.release(id);
        self.needs_judgement |=
            self.accusations.replace(id, [].iter(), record.suspicions()) || record.left;
        self.needs_judgement |= !self.accusations.against(id).is_empty();
        self.to_reevaluate.extend(record.left.then(|| id.clone()));
        self.roster.insert(id.clone(), record, delta.heartbeat, now);
        self.rumours.add(id, 0);
        out.extend([Effect::Event(Event::Joined { id: id.clone() })]);
    }

    /// Handles gossip about a forgotten member by publishing its death certificate. If the member
    /// sent the gossip itself, it must learn why it is ignored. Otherwise, two witnesses are enough
    /// to convince the sender.
    pub(super) fn publish_certificate(
        &mut self,
        id: &I,
        incarnation: Incarnation,
        first_hand: bool,
    ) {
        let accusations = self.accusations.against(id).iter();
        let witnesses = accusations
            .filter(|it| it.heartbeat == u64::MAX && it.incarnation >= incarnation)
            .count();
        if first_hand || witnesses < 2 {
            self.needs_judgement |= self.zombies.accuse(id);
        }
    }

    /// Replaces a member's record with a higher incarnation, which voids all suspicions of the
    /// previous one.
    fn restarted(
        &mut self,
        index: usize,
        record: Arc<Record<I, A>>,
        heartbeat: u64,
        now: u64,
        out: &mut impl Extend<Effect<I, A>>,
    ) {
        let id = self.roster.id(index).clone();
        let before = Arc::clone(&self.roster.slot(index).record);
        self.accusations.replace(&id, before.suspicions(), record.suspicions());
        self.roster.change(index, |slot| {
            (slot.record, slot.stalled, slot.is_down) = (record, false, false);
        });
        self.roster.beat(index, heartbeat, now);
        if let Some(watch) = self.watches.get_mut(&id) {
            watch.on_new_incarnation(heartbeat, now);
        }
        self.to_reevaluate.insert(id.clone());
        self.needs_judgement = true;
        self.rumours.add(&id, 0);
        out.extend([Effect::Event(Event::Restarted { id })]);
    }

    /// Applies a newer delta of the current incarnation.
    fn apply_delta(
        &mut self,
        index: usize,
        delta: &Delta<I, A>,
        out: &mut impl Extend<Effect<I, A>>,
    ) {
        let held = &self.roster.slot(index).record;
        let is_new = delta.upto > held.version
            || delta.record.left && !held.left
            || delta.record.address_version > held.address_version;
        if !is_new {
            return;
        }
        let id = self.roster.id(index).clone();
        let before = Arc::clone(held);
        let changes = self.roster.change(index, |slot| {
            let changes = slot.record.join(delta);
            slot.stalled &= !slot.record.left;
            changes
        });
        let after = Arc::clone(&self.roster.slot(index).record);
        self.needs_judgement |=
            self.accusations.replace(&id, before.suspicions(), after.suspicions());
        if changes.left {
            self.to_reevaluate.insert(id.clone());
            self.needs_judgement = true;
        }
        self.rumours.add(&id, before.version);
        if changes.address {
            out.extend([Effect::Event(Event::AddressChanged { id: id.clone() })]);
        }
        if !changes.keys.is_empty() {
            out.extend([Effect::Event(Event::MetaChanged { id, keys: changes.keys })]);
        }
    }
}
