//! The push-pull exchange: handles an incoming message and responds to it. `merge.rs` applies the
//! records in it.

use super::compose::{Detail, Exchange};
use super::{Address, Gossip, Id};
use crate::io::Effect;
use crate::message::{Digest, Message, MessageKind};
use crate::roster::MAX_MEMBERS;

/// Lists whose lengths differ by more than 1/16 are always compared.
const FAR_APART: u32 = 16;

impl<I: Id, A: Address> Gossip<I, A> {
    pub(super) fn on_message(
        &mut self,
        now: u64,
        message: Message<I, A>,
        out: &mut impl Extend<Effect<I, A>>,
    ) {
        let Message { kind, sender, address, members, list, deltas, digests, range, wanted } =
            message;
        if sender.id == self.me && address == self.own_record().address {
            return; // Our own message: a seed address is this node.
        }
        let mut exchange = Exchange::new();
        // A late or duplicate message is no evidence of liveness.
        let is_new = self.roster.get(&sender.id).is_none_or(|known| {
            (sender.incarnation, sender.heartbeat) > (known.record.incarnation, known.heartbeat)
        });
        if sender.id != self.me && is_new {
            self.rejoin(now);
        }
        if kind == MessageKind::Ack {
            self.health.answered();
        }
        let is_rejected = self.on_digest(now, &sender, true, &mut exchange, out);
        for delta in deltas {
            self.merge(now, delta, &mut exchange, out);
        }
        for digest in digests.iter().chain(&wanted) {
            self.on_digest(now, digest, false, &mut exchange, out);
        }
        if let Some(range) = &range {
            for digest in &range.digests {
                self.on_digest(now, digest, false, &mut exchange, out);
            }
            self.respond_to_range(range, &sender.id, self.is_far_from(members), &mut exchange);
        }
        // Do not request a record that this message has just delivered.
        let held =
            self.roster.get(&sender.id).map(|slot| (slot.record.incarnation, slot.record.version));
        if sender.id != self.me && held >= Some((sender.incarnation, sender.version)) {
            exchange.wanted.remove(&sender.id);
        }
        self.reevaluate(now, out);
        if is_rejected {
            // The sender must learn that it is considered dead.
            exchange.answer(self.me.clone(), 0);
        }
        let is_full = range.is_some() || !digests.is_empty();
        let differs = list != self.roster.sum();
        if kind == MessageKind::Syn {
            self.rumours.compared(!differs);
        }
        if is_full {
            self.differs = differs && self.may_compare(members);
        }
        let (kind, detail) = match kind {
            MessageKind::Syn => {
                (MessageKind::Ack, if is_full { Detail::Full } else { Detail::Brief })
            }
            // The response to an `Ack2` requests nothing, so the exchange terminates.
            MessageKind::Ack2 if exchange.responses.is_empty() => return,
            MessageKind::Ack2 => {
                exchange.wanted.clear();
                (MessageKind::Ack2, Detail::Answer)
            }
            MessageKind::Ack if exchange.is_empty() => return,
            MessageKind::Ack => (MessageKind::Ack2, Detail::Answer),
        };
        if address == self.own_record().address {
            return; // No other node can have this address.
        }
        exchange.compare = differs && is_full && self.may_compare(members);
        self.ranges = self.ranges.saturating_sub(u32::from(exchange.compare));
        let message = self.compose(kind, detail, &exchange);
        out.extend([Effect::Send { to: address, message }]);
    }

    /// Whether to compare lists with a peer that knows `members` members. While rumours are
    /// spreading, lists are expected to differ, so comparisons are rate-limited.
    fn may_compare(&self, members: u32) -> bool {
        self.rumours.is_empty() || self.ranges > 0 || self.is_far_from(members)
    }

    fn is_far_from(&self, members: u32) -> bool {
        let own = self.roster.counted();
        own.abs_diff(members) > own.max(members) / FAR_APART
    }

    /// Applies a digest's heartbeat, and records which deltas to request or send. Returns true if a
    /// death certificate rejected the digest.
    fn on_digest(
        &mut self,
        now: u64,
        digest: &Digest<I>,
        first_hand: bool,
        exchange: &mut Exchange<I>,
        out: &mut impl Extend<Effect<I, A>>,
    ) -> bool {
        let Digest { ref id, incarnation, heartbeat, version } = *digest;
        if *id == self.me && self.on_own_digest(now, digest, out) {
            exchange.wanted.insert(id.clone());
            return false;
        }
        let Some(index) = self.roster.index_of(id) else {
            if self.zombies.rejects(id, incarnation, now) {
                self.publish_certificate(id, incarnation, first_hand);
                return true;
            }
            if version > 0 && self.roster.len() < MAX_MEMBERS {
                exchange.wanted.insert(id.clone());
            }
            return false;
        };
        let held = &self.roster.slot(index).record;
        let (held_incarnation, held_version) = (held.incarnation, held.version);
        if incarnation == held_incarnation && *id != self.me {
            self.on_heartbeat(index, heartbeat, first_hand, now);
        }
        if (incarnation, version) > (held_incarnation, held_version) && *id != self.me {
            exchange.wanted.insert(id.clone());
        } else if (incarnation, version) < (held_incarnation, held_version) {
            exchange.answer(id.clone(), if incarnation == held_incarnation { version } else { 0 });
        }
        false
    }
}
