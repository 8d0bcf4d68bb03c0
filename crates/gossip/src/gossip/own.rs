//! This node's own record: updates, incarnations and the refutation of suspicions.

use alloc::sync::Arc;

use super::{Address, Gossip, Id};
use crate::io::{Effect, Event};
use crate::member::Incarnation;
use crate::message::Digest;
use crate::record::Record;
use crate::watch::SLACK;

impl<I: Id, A: Address> Gossip<I, A> {
    pub(super) fn own_index(&self) -> usize {
        let Some(index) = self.roster.index_of(&self.me) else {
            unreachable!("a node is a member of its own list");
        };
        index
    }

    pub(super) fn own_record(&self) -> &Arc<Record<I, A>> {
        &self.roster.slot(self.own_index()).record
    }

    pub(super) fn has_left(&self) -> bool {
        self.own_record().left
    }

    /// Updates this node's record and starts a rumour about the update.
    pub(super) fn update_own_record(&mut self, change: impl FnOnce(&mut Record<I, A>)) {
        let after = self.own_record().version;
        self.roster.change(self.own_index(), |slot| change(Arc::make_mut(&mut slot.record)));
        self.rumours.add(&self.me, after);
    }

    /// Increases this node's heartbeat by `by`.
    pub(super) fn beat(&mut self, by: u64, now: u64) {
        let index = self.own_index();
        let heartbeat = self.roster.slot(index).heartbeat.saturating_add(by);
        self.roster.beat(index, heartbeat, now);
    }

    /// Advances the heartbeat far enough to refute every current suspicion of this node.
    pub(super) fn jump_heartbeat(&mut self, now: u64) {
        if !self.has_left() {
            self.beat(SLACK + 1, now);
        }
    }

    /// Switches to a higher incarnation, and gossips the whole record again.
    pub(super) fn start_incarnation(&mut self, incarnation: Incarnation) {
        self.update_own_record(|record| {
            record.incarnation = incarnation;
            record.version = record.version.saturating_add(1);
        });
        self.rumours.add(&self.me, 0);
    }

    /// Refutes accusations against this node. A heartbeat jump refutes a suspicion. A death
    /// certificate needs a new incarnation (SWIM, section 4.2), which happens at most once per
    /// round, so that two nodes that disagree do not escalate at network speed.
    pub(super) fn refute_accusations(&mut self, now: u64, out: &mut impl Extend<Effect<I, A>>) {
        let (incarnation, heartbeat) =
            (self.incarnation(), self.roster.slot(self.own_index()).heartbeat);
        let accusations = self
            .accusations
            .against(&self.me)
            .iter()
            .filter(|accusation| accusation.holds(incarnation, heartbeat));
        let (mut suspected, mut certified_dead) = (false, self.certified_dead == Some(incarnation));
        for accusation in accusations {
            // A heartbeat that this node never reached can only come from a death certificate.
            certified_dead |= accusation.heartbeat > heartbeat;
            suspected = true;
        }
        if self.has_left() || !suspected && !certified_dead {
            return;
        }
        if suspected {
            self.jump_heartbeat(now);
            self.health.accused();
        }
        if certified_dead
            && !self.refuted
            && let Some(higher) = incarnation.0.checked_add(1)
        {
            self.refuted = true;
            self.start_incarnation(Incarnation(higher));
            out.extend([Effect::Event(Event::Refuted { incarnation: Incarnation(higher) })]);
        }
    }

    /// Handles a digest with this node's id. Returns true if the conflicting record should be
    /// requested.
    pub(super) fn on_own_digest(
        &mut self,
        now: u64,
        digest: &Digest<I>,
        out: &mut impl Extend<Effect<I, A>>,
    ) -> bool {
        let Digest { incarnation, heartbeat, version, .. } = *digest;
        let is_foreign = self.is_foreign(incarnation, heartbeat, version, false);
        if is_foreign && version == 0 {
            self.supersede(now, digest, None, out);
        }
        is_foreign && version > 0
    }

    /// Whether a record with this node's id is one that this node never issued. Always false once
    /// the node has left, so that it does not contradict its successor.
    pub(super) fn is_foreign(
        &self,
        incarnation: Incarnation,
        heartbeat: u64,
        version: u64,
        left: bool,
    ) -> bool {
        let own = self.roster.slot(self.own_index());
        let unheard_of = heartbeat > own.heartbeat || version > own.record.version || left;
        !own.record.left
            && (incarnation > own.record.incarnation
                || incarnation == own.record.incarnation && unheard_of)
    }

    /// Supersedes a conflicting record with this node's id. Only this node is authoritative for its
    /// record.
    pub(super) fn supersede(
        &mut self,
        now: u64,
        foreign: &Digest<I>,
        record: Option<Arc<Record<I, A>>>,
        out: &mut impl Extend<Effect<I, A>>,
    ) {
        let incarnation = foreign.incarnation;
        self.start_incarnation(Incarnation(incarnation.0.saturating_add(1)));
        // The maximum incarnation cannot be exceeded, but a higher version and heartbeat still show
        // liveness.
        if incarnation.0 == u64::MAX {
            let version = foreign.version;
            self.update_own_record(|own| own.version = own.version.max(version).saturating_add(1));
            let own = self.roster.slot(self.own_index()).heartbeat;
            self.beat(foreign.heartbeat.saturating_sub(own), now);
        }
        out.extend([Effect::Event(Event::Superseded { incarnation, record })]);
    }
}
