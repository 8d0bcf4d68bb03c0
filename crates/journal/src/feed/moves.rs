//! What a journal tells a [`Follower`](super::Follower) about its ranges, now and in the past.

use prost::Message;

use crate::{Cursor, Range};

/// A journal's ranges at one position of its feed, and the recent moves that have led to them.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Moves {
    #[prost(message, required, tag = "1")]
    pub(crate) end: Cursor,
    #[prost(message, repeated, tag = "2")]
    pub(crate) owned: Vec<Owned>,
    /// Oldest first.
    #[prost(message, repeated, tag = "3")]
    pub(crate) recent: Vec<Move>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Owned {
    #[prost(message, required, tag = "1")]
    pub(crate) range: Range,
    /// At least the version of the move that brought the range, and below that of its next one.
    #[prost(uint64, tag = "2")]
    pub(crate) version: u64,
}

/// One journal's side of a move: the *arrival* of a range, or its *departure*.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Move {
    #[prost(message, required, tag = "1")]
    pub(crate) range: Range,
    /// The version of the handover, which is the same on both sides.
    #[prost(uint64, tag = "2")]
    pub(crate) version: u64,
    /// The position at which the feed stops for this move.
    #[prost(message, required, tag = "3")]
    pub(crate) marker: Cursor,
    /// For an arrival, the range's changes in this journal all come after this position. For a
    /// departure, they all come before it.
    #[prost(message, required, tag = "4")]
    pub(crate) boundary: Cursor,
    /// The new owner, if this is a departure.
    #[prost(uint32, optional, tag = "5")]
    pub(crate) target: Option<u32>,
    #[prost(uint64, tag = "6")]
    pub(crate) unix_ms: u64,
}

impl Move {
    pub(crate) fn arrival(range: Range, version: u64, marker: Cursor) -> Self {
        Self { range, version, marker, boundary: marker, target: None, unix_ms: 0 }
    }

    /// A departure counts from the lock for its handover on, and not only from its marker. Two
    /// journals that swap ranges can each have the arrival before the marker of the departure. A
    /// follower would wait at each arrival for the other journal's marker.
    pub(crate) fn departure(
        range: Range,
        version: u64,
        marker: Cursor,
        locked_at: Cursor,
        target: u32,
    ) -> Self {
        Self { range, version, marker, boundary: locked_at, target: Some(target), unix_ms: 0 }
    }

    pub(crate) fn is_arrival(&self) -> bool {
        self.target.is_none()
    }

    pub(crate) fn is_before(&self, position: Cursor) -> bool {
        self.boundary < position
    }
}
