//! The inputs and effects exchanged with the caller.
//!
//! They carry no payload: keys and records stay with the caller.

use alloc::vec::Vec;

use crate::Seq;

/// Whether a hint counted towards the write quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Kind {
    /// A counted hint. It counted towards W in a sloppy quorum, so an acknowledged write depends on
    /// it. It is never dropped.
    Owed,
    /// A best-effort hint. W replicas already have the write, and the hint only saves the target an
    /// anti-entropy repair. It is dropped when it expires.
    Spare,
}

/// The result of [`Hints::take`](crate::Hints::take).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Taken {
    /// Store the hint under this sequence number.
    New(Seq),
    /// The hint is rejected, usually because the size limit is reached.
    Refused,
}

/// An event reported by the caller.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum Input<T, P> {
    /// Reports a hint stored by a previous process, at startup. Report each hint once; a duplicate
    /// inflates the counters until its partition has been read to the end.
    Recovered {
        /// The hint's target.
        target: T,
        /// The partition of the hint's key.
        partition: P,
        /// The hint's sequence number.
        seq: Seq,
        /// The hint's size.
        bytes: u32,
        /// The hint's kind.
        kind: Kind,
    },
    /// The target is reachable. Targets are down until this is reported.
    Up(T),
    /// The target is unreachable. Hints in flight still get a response, either [`Input::Failed`] or
    /// a late delivery.
    Down(T),
    /// The target was removed permanently. Its hints are no longer counted, and responses about
    /// them are ignored. The caller must deal with the stored hints, and hand off the counted ones.
    Forgotten(T),
    /// The response to [`Effect::Read`]: index entries in ascending order. Entries may become
    /// visible to reads late, but only in sequence order. A visible entry must remain until its
    /// hint is delivered or dropped.
    Page {
        /// As in the effect.
        target: T,
        /// As in the effect.
        partition: P,
        /// At most the requested number of entries, each with the hint's size and kind.
        rows: Vec<(Seq, u32, Kind)>,
        /// Whether more entries follow the last one.
        more: bool,
    },
    /// An [`Effect::Read`] failed.
    PageFailed {
        /// As in the effect.
        target: T,
        /// As in the effect.
        partition: P,
    },
    /// After [`Effect::Send`]: the hint is durable on the target. After [`Effect::Drop`]: the hint
    /// was dropped. In both cases the caller deletes its entries. This is also the response if the
    /// hint does not exist.
    Delivered {
        /// As in the effect.
        target: T,
        /// As in the effect.
        partition: P,
        /// As in the effect.
        seq: Seq,
    },
    /// After [`Effect::Send`]: the hint was delivered, but a newer write merged into it meanwhile,
    /// so it must be sent again. After [`Effect::Drop`]: the hint has become a counted hint
    /// meanwhile, and is kept.
    Changed {
        /// As in the effect.
        target: T,
        /// As in the effect.
        partition: P,
        /// As in the effect.
        seq: Seq,
    },
    /// An [`Effect::Send`] or [`Effect::Drop`] failed, or is not known to have succeeded.
    Failed {
        /// As in the effect.
        target: T,
        /// As in the effect.
        partition: P,
        /// As in the effect.
        seq: Seq,
    },
}

/// An action for the caller. Execute effects in order.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum Effect<T, P> {
    /// Read a partition's index entries. Respond with [`Input::Page`] or [`Input::PageFailed`].
    Read {
        /// The target whose hints are read.
        target: T,
        /// The partition to read.
        partition: P,
        /// Read entries after this sequence number, or from the start if `None`.
        after: Option<Seq>,
        /// Maximum number of entries.
        limit: usize,
    },
    /// Send a hint to its target. Respond with [`Input::Delivered`], [`Input::Changed`] or
    /// [`Input::Failed`].
    Send {
        /// The target that gets the hint.
        target: T,
        /// The partition of the hint's key.
        partition: P,
        /// The hint's sequence number.
        seq: Seq,
    },
    /// Delete an expired best-effort hint without delivering it. (target, partition) is now dirty.
    /// Respond as for [`Effect::Send`]. If the hint has become a counted hint since its entry was
    /// read, keep it and respond with [`Input::Changed`].
    Drop {
        /// The target whose hint is dropped.
        target: T,
        /// The partition of the hint's key.
        partition: P,
        /// The hint's sequence number.
        seq: Seq,
    },
}

/// Statistics of one target's hints.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Summary<T> {
    /// The target that these hints are for.
    pub target: T,
    /// Number of hints.
    pub count: u64,
    /// Total size of the hints.
    pub bytes: u64,
    /// Number of counted hints ([`Kind::Owed`]).
    pub owed: u64,
    /// The oldest hint's sequence number, or `None` if there are no hints. During replay it may be
    /// a lower bound, between the last hint sent and the next unread one.
    pub oldest: Option<Seq>,
}
