//! The inputs and effects exchanged with the caller.
//!
//! They carry no payload: values, versions and error details stay with the caller.

/// An event for one replica slot of an operation, from the replica itself or from its fallback
/// node.
///
/// A position that is not one of the operation's replicas is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Input {
    /// The replica succeeded. Counts once, however often it is reported. A late success also
    /// overrides an earlier [`Input::Error`].
    Answer {
        /// Position of the replica.
        replica: usize,
    },
    /// The replica rejected the request, was unreachable, or is now known to be down. Ignored if it
    /// has already succeeded.
    Error {
        /// Position of the replica.
        replica: usize,
    },
    /// A fallback succeeded on behalf of the replica. Ignored if no fallback was requested for this
    /// slot.
    StoodIn {
        /// Position of the replica.
        replica: usize,
    },
    /// The fallback failed, and no other is available for this slot. Ignored if no fallback was
    /// requested, or if one has already succeeded.
    ///
    /// The caller reports this only after trying every node that it would use for the slot. The
    /// fallback is consumed, leaving one fewer for the rest of the operation.
    NoStandIn {
        /// Position of the replica.
        replica: usize,
    },
}

/// An action for the caller. Execute effects in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Effect {
    /// Send the request to this replica.
    Send {
        /// Position of the replica.
        replica: usize,
    },
    /// Send the request to a fallback node on behalf of this replica (a sloppy quorum; Dynamo,
    /// section 4.6). Emitted at most once per slot. For a write, the fallback stores the hint.
    StandIn {
        /// Position of the replica.
        replica: usize,
    },
    /// Store a hint for this replica, which has missed the write or is not known to have it.
    /// Emitted only by a [`Write`](crate::Write), at most once per replica.
    Hint {
        /// Position of the replica.
        replica: usize,
    },
    /// Send the merged record to this replica. Emitted only by a [`Repair`](crate::Repair).
    Repair {
        /// Position of the replica.
        replica: usize,
    },
    /// The operation has ended. Emitted exactly once. Afterwards, a write may still emit
    /// [`Effect::Hint`], a repair that ended at its start still emits its [`Effect::Repair`]s, and
    /// a read emits nothing.
    Done(Outcome),
}

/// How an operation ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// Enough replicas or fallbacks have succeeded in every set of the requirement.
    Reached,
    /// Too many replicas and fallbacks have failed for the requirement to be met. A write may still
    /// have been applied on some, unless it was never sent: see
    /// [`Write::is_unsent`](crate::Write::is_unsent).
    Impossible,
    /// The deadline passed. As with [`Outcome::Impossible`], a write may have been applied.
    TimedOut,
}
