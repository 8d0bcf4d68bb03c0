//! The public view of a member. `judgement.rs` determines its state.

use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;

use crate::record::Record;
use crate::roster::Slot;

/// Orders the successive records of a node. A higher incarnation replaces a lower one.
///
/// A node must restart with a higher incarnation than any it has used. A counter on disk is
/// sufficient, if it is raised at every start and on every
/// [`Event::Refuted`](crate::Event::Refuted).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A member's health, as seen by one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum State {
    /// No credible witness suspects the member.
    Up,
    /// One witness suspects the member, and no other possible witness has confirmed it. Keep using
    /// the member.
    Suspect,
    /// The only possible witness, usually this node, suspects the member. Either the member has
    /// failed or this node is partitioned; there is no other node to ask.
    Unreachable,
    /// Enough witnesses suspected the member, and it has shown no sign of life since.
    Down,
    /// The member left gracefully.
    Left,
}

impl State {
    /// Whether the state is `Up` or `Suspect`.
    #[must_use]
    pub fn is_live(self) -> bool {
        matches!(self, Self::Up | Self::Suspect)
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Up => "up",
            Self::Suspect => "suspect",
            Self::Unreachable => "unreachable",
            Self::Down => "down",
            Self::Left => "left",
        })
    }
}

/// A node's view of one member.
#[derive(Debug)]
pub struct Member<'a, I, A> {
    pub(crate) id: &'a I,
    pub(crate) slot: &'a Slot<I, A>,
    /// Whether this member is the local node.
    pub(crate) is_me: bool,
}

impl<I, A> Clone for Member<'_, I, A> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<I, A> Copy for Member<'_, I, A> {}

impl<'a, I, A> Member<'a, I, A> {
    /// The member's node id.
    pub fn id(&self) -> &'a I {
        self.id
    }

    /// The member's record. Cheap to clone and to keep.
    pub fn record(&self) -> &'a Arc<Record<I, A>> {
        &self.slot.record
    }

    /// The member's highest known incarnation.
    pub fn incarnation(&self) -> Incarnation {
        self.slot.record.incarnation
    }

    /// The highest known heartbeat of that incarnation. It increases by one per round, and jumps
    /// when the member refutes a suspicion.
    pub fn heartbeat(&self) -> u64 {
        self.slot.heartbeat
    }

    /// The member's health, as seen by this node.
    pub fn state(&self) -> State {
        self.slot.state
    }

    /// The member's gossip address.
    pub fn address(&self) -> &'a A {
        &self.slot.record.address
    }

    /// Returns the value of one of the member's metadata entries.
    pub fn get(&self, key: &str) -> Option<&'a [u8]> {
        self.slot.record.get(key).map(|value| &**value)
    }

    /// Like [`get`](Self::get), as text. Also `None` if the value is not UTF-8.
    pub fn text(&self, key: &str) -> Option<&'a str> {
        str::from_utf8(self.get(key)?).ok()
    }

    /// Iterates over the member's metadata entries, in no particular order.
    pub fn metadata(&self) -> impl Iterator<Item = (&'a str, &'a [u8])> + use<'a, I, A> {
        self.slot.record.metadata().map(|(key, value)| (&**key, &**value))
    }

    /// Time since this node last saw the member's heartbeat increase, directly or indirectly. Zero
    /// for this node itself.
    ///
    /// A node sees the heartbeats of watched members in every round, but others only at random:
    /// about every ten rounds in a cluster of 1,000. A high age therefore does not imply a failure;
    /// use the state for that.
    pub fn heartbeat_age(&self, now: Duration) -> Duration {
        if self.is_me {
            return Duration::ZERO;
        }
        now.saturating_sub(Duration::from_micros(self.slot.last_rise))
    }
}
