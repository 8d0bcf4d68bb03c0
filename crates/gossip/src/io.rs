//! The inputs and effects of a [`Gossip`](crate::Gossip). The message types are in `message.rs`.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::member::{Incarnation, State};
use crate::message::Message;
use crate::record::Record;

/// A node's identity and initial contacts.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Setup<I, A> {
    /// The node's id.
    pub id: I,
    /// The node's gossip address.
    pub address: A,
    /// Must be higher than any previous incarnation of this id. Otherwise, the other members keep
    /// the old record until [`Event::Superseded`] corrects the incarnation.
    pub incarnation: Incarnation,
    /// Addresses through which the node discovers the cluster. Its own address is ignored.
    pub seeds: Vec<A>,
    /// Members and addresses saved by a previous run. They are contacted like seeds.
    pub known: Vec<(I, A)>,
    /// Seeds all random choices. Give each node a different value.
    pub random_seed: u64,
}

impl<I, A> Setup<I, A> {
    /// Creates a setup with incarnation 1, no contacts, and a random seed of 0.
    pub fn new(id: I, address: A) -> Self {
        Self {
            id,
            address,
            incarnation: Incarnation(1),
            seeds: Vec::new(),
            known: Vec::new(),
            random_seed: 0,
        }
    }
}

/// An input to the state machine.
#[derive(Clone, Debug, PartialEq)]
pub enum Input<I, A> {
    /// A message arrived. Messages may be lost, duplicated, reordered or delayed.
    Message(Message<I, A>),
    /// The caller observed a member's health directly, outside gossip. Evidence about an unknown
    /// member or this node is ignored.
    Evidence {
        /// The observed member.
        id: I,
        /// The observation.
        evidence: Evidence,
    },
    /// Opens an exchange with this address immediately.
    Contact(A),
    /// Leaves the cluster permanently. The node marks itself [`State::Left`] and immediately
    /// notifies `3 * fan_out` members. Rounds continue without heartbeats, so that the announcement
    /// survives the loss of these messages: keep running them for about a second before stopping. A
    /// second `Leave` has no effect.
    Leave,
}

/// An observation of a member on the data path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// A connection broke, a request timed out or a probe failed. This node contacts the member
    /// immediately, watches it temporarily, and suspects it unless it shows a sign of life within a
    /// quarter of the usual timeout. Only the first failure since the last sign of life counts.
    Failed,
    /// A request succeeded, which cancels earlier failures. This does not replace a heartbeat.
    Answered,
}

/// An output of the state machine.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect<I, A> {
    /// Send a message, best effort and without retries.
    Send {
        /// The destination address.
        to: A,
        /// The message to send.
        message: Message<I, A>,
    },
    /// A membership event.
    Event(Event<I, A>),
}

/// A change in this node's view of the cluster.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
#[cfg_attr(feature = "serde", serde(bound = "I: serde::Serialize, A: serde::Serialize"))]
pub enum Event<I, A> {
    /// A member was discovered, or rediscovered after it was forgotten. It is `up` unless a
    /// [`StateChanged`](Event::StateChanged) follows, possibly in the same batch. Part of a large
    /// record may arrive later, as [`MetaChanged`](Event::MetaChanged).
    Joined {
        /// The member.
        id: I,
    },
    /// A member's state changed. This node's own state changes only when it leaves.
    StateChanged {
        /// The member.
        id: I,
        /// The previous state.
        from: State,
        /// The new state.
        to: State,
    },
    /// A member has set or removed metadata entries.
    MetaChanged {
        /// The member.
        id: I,
        /// The changed keys, sorted and deduplicated.
        #[cfg_attr(feature = "serde", serde(serialize_with = "crate::serialization::keys"))]
        keys: Vec<Arc<str>>,
    },
    /// A member's gossip address changed.
    AddressChanged {
        /// The member.
        id: I,
    },
    /// A known member has a higher incarnation: it restarted, or refuted its own death. The two
    /// cases are indistinguishable, so treat it as a new process. Its metadata is replaced
    /// entirely.
    Restarted {
        /// The member.
        id: I,
    },
    /// A member was removed from the list after being down or left for `forget_after`.
    Forgotten {
        /// The member.
        id: I,
    },
    /// Other members considered this node permanently dead, and it raised its incarnation to refute
    /// that. An ordinary false suspicion is refuted by a heartbeat jump and causes no event.
    Refuted {
        /// The new incarnation. Persist it, because the node must restart with a higher one.
        incarnation: Incarnation,
    },
    /// This node saw a record with its id that it never issued. Either another live process has the
    /// same id, or other members remember a later incarnation than the one this node started with.
    /// This node has raised its incarnation above that record's; see
    /// [`Gossip::incarnation`](crate::Gossip::incarnation).
    ///
    /// To distinguish the cases, start with, or [raise](crate::Gossip::raise) to, an unguessable
    /// incarnation. Only a live process that has seen it can supersede it with the next higher one.
    Superseded {
        /// The incarnation of the conflicting record.
        incarnation: Incarnation,
        /// The conflicting record, if available. It is limited to the part that fits in one
        /// message.
        #[cfg_attr(feature = "serde", serde(serialize_with = "crate::serialization::record"))]
        record: Option<Arc<Record<I, A>>>,
    },
}
