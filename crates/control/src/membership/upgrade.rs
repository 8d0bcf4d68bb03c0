//! This node's consent to a newer peer protocol, and the operator's hold on it.
//!
//! The hold cannot be part of the cluster state, because older voters would drop it. Instead a
//! switch needs the consent of every member, and an upgraded node starts without giving it. So a
//! hold is in force as soon as one node has it, however late the others hear of it.

use kvorum_gossip::Reader;
use kvorum_record::NodeId;

use super::{Membership, meta};
use crate::context::Context;

/// The key of the gossip entry, which is absent until the first hold.
const KEY: &str = "hold";

/// The operator's latest decision to hold or finish an upgrade. The greater one wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UpgradeHold(u64);

impl UpgradeHold {
    /// Reads the result of [`Self::to_bits`].
    #[must_use]
    pub fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// The number to store, which is odd for a hold.
    #[must_use]
    pub fn to_bits(self) -> u64 {
        self.0
    }

    pub(crate) fn is_held(self) -> bool {
        self.0 % 2 == 1
    }

    /// The time orders it after decisions that this node has not heard of.
    pub(crate) fn next(self, is_held: bool, unix_ms: u64) -> Self {
        Self((self.0 / 2 + 1).max(unix_ms).saturating_mul(2) & !1 | u64::from(is_held))
    }
}

impl Membership {
    pub(crate) fn hold(&self) -> UpgradeHold {
        self.hold
    }

    /// Adopts and announces a decision, unless a later one is known.
    pub(crate) fn merge_hold(&mut self, hold: UpgradeHold) {
        if hold > self.hold {
            self.hold = hold;
            self.announce_numbers(KEY, [hold.0]);
        }
    }

    pub(super) fn merge_hold_of(&mut self, id: NodeId) {
        let member = self.gossip.member(&id);
        let bits = member.and_then(|member| Reader::new(member.record().get(KEY)?).number().ok());
        self.merge_hold(UpgradeHold(bits.unwrap_or(0)));
    }

    /// The newest protocol that a member consents to; 0 if that is not known yet.
    pub(crate) fn consent_of(&self, id: NodeId) -> u32 {
        self.gossip.member(&id).and_then(|member| meta::consent(member.record())).unwrap_or(0)
    }

    /// `supported` is the newest protocol of all members, or 0 if that is not known.
    pub(crate) fn settle_consent(&mut self, in_use: u32, supported: u32, cx: &mut Context) {
        let consent = match supported {
            _ if self.hold.is_held() => in_use,
            0 => in_use.max(self.consent),
            _ => in_use.max(supported),
        };
        if self.consent != consent {
            self.consent = consent;
            self.announce(cx);
        }
    }
}
