//! The content of broadcast frames.

use bytes::Bytes;
use prost::Message;

/// A frame, and a part of an announcement, ends once it has this size. All leaders must divide an
/// announcement in the same way.
pub(super) const FRAME_BYTES: usize = 256 << 10;

/// Consecutive items of a shard, from one process to another.
#[derive(Message)]
pub(super) struct Frame {
    #[prost(fixed64, tag = "1")]
    pub(super) sender: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) receiver: u64,
    /// The number of the first item. The sender no longer has earlier ones.
    #[prost(uint64, tag = "3")]
    pub(super) first: u64,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(super) items: Vec<Bytes>,
    /// The age of the newest message that was dropped without an acknowledgement.
    #[prost(uint64, optional, tag = "5")]
    pub(super) dropped_ago_us: Option<u64>,
    #[prost(message, optional, tag = "6")]
    pub(super) filter: Option<FilterState>,
}

/// What a sender does with the receiver's filter.
#[derive(Clone, Copy, Message)]
pub(super) struct FilterState {
    /// The version of the last update that it has taken.
    #[prost(uint64, tag = "1")]
    pub(super) version: u64,
    #[prost(bool, tag = "2")]
    pub(super) is_in_use: bool,
    /// The age of the newest message that it has left out.
    #[prost(uint64, optional, tag = "3")]
    pub(super) skipped_ago_us: Option<u64>,
}

/// All changes to a filter that its sender has not confirmed.
#[derive(Message)]
pub(super) struct FilterUpdate {
    #[prost(uint64, tag = "1")]
    pub(super) version: u64,
    /// Whether the topics replace the earlier ones.
    #[prost(bool, tag = "2")]
    pub(super) is_whole: bool,
    #[prost(uint32, repeated, tag = "3")]
    pub(super) topics: Vec<u32>,
}

#[derive(Message)]
pub(super) struct Item {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) messages: Vec<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(super) question: Option<Bytes>,
    #[prost(message, optional, tag = "3")]
    pub(super) part: Option<Part>,
}

/// An item's place among the announcements of a journal.
#[derive(Clone, Copy, Message)]
pub(super) struct Part {
    #[prost(uint32, tag = "1")]
    pub(super) storage_id: u32,
    #[prost(uint32, tag = "2")]
    pub(super) partition: u32,
    #[prost(uint64, tag = "3")]
    pub(super) number: u64,
    #[prost(uint32, tag = "4")]
    pub(super) index: u32,
    #[prost(bool, tag = "5")]
    pub(super) is_last: bool,
}

/// The response to a frame, which names the same processes. It is repeated to update a filter.
#[derive(Message)]
pub(super) struct Acknowledgement {
    #[prost(fixed64, tag = "1")]
    pub(super) sender: u64,
    #[prost(fixed64, tag = "2")]
    pub(super) receiver: u64,
    /// The number that the receiver expects.
    #[prost(uint64, tag = "3")]
    pub(super) next: u64,
    #[prost(message, repeated, tag = "4")]
    pub(super) results: Vec<ItemResult>,
    #[prost(message, optional, tag = "5")]
    pub(super) filter: Option<FilterUpdate>,
}

#[derive(Message)]
pub(super) struct ItemResult {
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
    #[prost(uint64, repeated, tag = "2")]
    pub(super) counts: Vec<u64>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub(super) answer: Option<Bytes>,
}
