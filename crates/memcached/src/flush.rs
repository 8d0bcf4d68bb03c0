//! What a node and a journal's leader exchange for a `flush_all`.
//!
//! A truncation would also delete what other nodes have stored while the flush was waiting. So the
//! node first asks the leaders for the *cutoff* of each range of keys: the version that the range
//! had when the flush arrived. Then it has them delete the rows up to that, page by page.

use bytes::Bytes;
use kvorum_node::strong::InterpreterId;
use kvorum_ring::Token;
use prost::{Message, Oneof};

/// Leaders have it from peer protocol 16 on.
pub(crate) const FLUSH_INTERPRETER: InterpreterId = InterpreterId::new(11213);

#[derive(Clone, Message)]
pub(crate) struct Step {
    /// The storage id for which the flush has planned its steps.
    #[prost(uint32, tag = "1")]
    pub(crate) storage_id: u32,
    /// The first key that the step concerns.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) start: Bytes,
    #[prost(oneof = "Action", tags = "3, 4")]
    pub(crate) action: Option<Action>,
}

#[derive(Clone, Oneof)]
pub(crate) enum Action {
    #[prost(message, tag = "3")]
    FindCutoff(Arrival),
    #[prost(message, tag = "4")]
    Delete(Deletion),
}

/// When a flush has arrived.
#[derive(Clone, Copy, Message)]
pub(crate) struct Arrival {
    /// Identifies the process whose monotonic clock the next two fields refer to.
    #[prost(fixed64, tag = "1")]
    pub(crate) process: u64,
    /// That clock was between these values. They are negative if the process is younger.
    #[prost(sint64, tag = "2")]
    pub(crate) earliest_ns: i64,
    #[prost(sint64, tag = "3")]
    pub(crate) latest_ns: i64,
    /// A Unix time that the wall clocks of all members had reached.
    #[prost(uint64, tag = "4")]
    pub(crate) slowest_clock_ms: u64,
}

/// The output of [`Action::FindCutoff`].
#[derive(Message)]
pub(crate) struct Finding {
    /// The leader's process, and a reading of its monotonic clock.
    #[prost(fixed64, tag = "1")]
    pub(crate) process: u64,
    #[prost(sint64, tag = "2")]
    pub(crate) now_ns: i64,
    /// `None` if the arrival was given for another process's clock.
    #[prost(message, optional, tag = "3")]
    pub(crate) cutoff: Option<Cutoff>,
    /// Whether a narrower [`Arrival`] would give the same cutoff.
    #[prost(bool, tag = "4")]
    pub(crate) is_final: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Cutoff {
    /// The first key after the range, unless that is the last one.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub(crate) end: Option<Bytes>,
    /// The rows up to this version were written before the flush arrived.
    #[prost(fixed64, tag = "2")]
    pub(crate) version: u64,
    /// Higher versions up to this one are from an earlier leader, and their time is unknown.
    #[prost(fixed64, tag = "3")]
    pub(crate) doubtful_version: u64,
}

#[derive(Clone, Message)]
pub(crate) struct Deletion {
    #[prost(message, required, tag = "1")]
    pub(crate) cutoff: Cutoff,
    /// The sorted [fingerprints](fingerprint) of the writes that precede the flush on its own
    /// connection. These go too, even if they ran after the flush had arrived.
    #[prost(fixed64, repeated, tag = "2")]
    pub(crate) own_writes: Vec<u64>,
    /// For a delayed flush: the rows stay, but expire by this Unix time.
    #[prost(uint64, optional, tag = "3")]
    pub(crate) expiry_ms: Option<u64>,
}

/// The output of [`Action::Delete`].
#[derive(Message)]
pub(crate) struct Progress {
    /// The last key that the step has covered, unless it has reached the end of the range.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub(crate) resume_after: Option<Bytes>,
    /// The number of rows that stay because their time is unknown.
    #[prost(uint64, tag = "2")]
    pub(crate) doubtful_rows: u64,
}

/// The output of any step.
#[derive(Oneof)]
pub(crate) enum Report {
    #[prost(message, tag = "1")]
    Found(Finding),
    #[prost(message, tag = "2")]
    Deleted(Progress),
    /// The keyspace has been truncated or converted, so the cutoffs no longer apply.
    #[prost(message, tag = "3")]
    Outdated(()),
}

#[derive(Message)]
pub(crate) struct StepOutput {
    #[prost(oneof = "Report", tags = "1, 2, 3")]
    pub(crate) report: Option<Report>,
}

/// Identifies one write of an item, in the same way on all nodes.
pub(crate) fn fingerprint(key: &[u8], cas: u64) -> u64 {
    Token::of_whole(key).0 ^ cas
}
