//! What a node sends to a group's leader, and gets back. A journal stores the output for retries.

use bytes::Bytes;
use kvorum_journal::Row;
use kvorum_node::strong::ProcedureInput;
use kvorum_redis::{Outcome, Reply};
use kvorum_ring::Placement;
use prost::{Enumeration, Message, Oneof};

use crate::footprint::Footprint;

#[derive(Clone, Message)]
pub struct GroupCall {
    #[prost(uint32, tag = "1")]
    pub database: u32,
    /// A key of the group.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    #[prost(enumeration = "Mode", tag = "3")]
    pub mode: i32,
    #[prost(message, repeated, tag = "4")]
    pub commands: Vec<Words>,
    #[prost(message, repeated, tag = "5")]
    pub watched: Vec<Stamp>,
    /// The scripts, if the leader has asked for them. A command has only the digest.
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub sources: Vec<Bytes>,
    /// The replies of a write cannot be dropped, so it does not run if they would exceed this.
    #[prost(uint64, tag = "7")]
    pub reply_bytes: u64,
    /// Whether the caller wants [`Verdict::NeedsTime`] instead of the start of a slow unit.
    #[prost(bool, tag = "8")]
    pub has_short_timeout: bool,
    /// Whether the keys are too many or too large to be loaded together beforehand.
    #[prost(bool, tag = "9")]
    pub loads_on_demand: bool,
    /// Whether the call is admitted like a delete, so that it must not add data.
    #[prost(bool, tag = "10")]
    pub lacks_space: bool,
    /// Whether the first unit has proved too slow for a shard thread already.
    #[prost(bool, tag = "11")]
    pub starts_on_worker: bool,
    /// With [`Mode::Combined`], divides the commands into consecutive pipelines.
    #[prost(message, repeated, tag = "12")]
    pub parts: Vec<Part>,
    /// The root of a string whose pages are staged. The only command has an empty one instead.
    #[prost(message, optional, boxed, tag = "13")]
    pub staged: Option<Box<Row>>,
    /// Whether the caller wants [`Verdict::LargeString`].
    #[prost(bool, tag = "14")]
    pub reads_pages: bool,
    /// Whether it wants a [`Footprint`], and also the reads in that.
    #[prost(bool, tag = "15")]
    pub wants_footprint: bool,
    #[prost(bool, tag = "16")]
    pub wants_reads: bool,
    /// For `CLIENT NO-TOUCH`.
    #[prost(bool, tag = "17")]
    pub is_no_use: bool,
    /// Set if a unit may run on a worker, and so hold its database up.
    #[prost(message, optional, boxed, tag = "18")]
    pub sender: Option<Box<Sender>>,
}

/// The client behind a call, for the slow log.
#[derive(Clone, Message)]
pub struct Sender {
    /// The node to which the client is connected.
    #[prost(string, tag = "1")]
    pub node: String,
    #[prost(string, tag = "2")]
    pub address: String,
    #[prost(string, tag = "3")]
    pub user: String,
    #[prost(string, tag = "4")]
    pub name: String,
}

/// The pipeline of one connection within a combined call.
#[derive(Clone, Copy, Message)]
pub struct Part {
    #[prost(uint32, tag = "1")]
    pub commands: u32,
    /// As for a whole call.
    #[prost(uint64, tag = "2")]
    pub reply_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Mode {
    /// The commands are independent, and at least the first one runs.
    Pipeline = 0,
    /// All commands run or none, and only if the watched keys are unchanged.
    Transaction = 1,
    /// A blocking command that has waited.
    Resumed = 2,
    /// Returns the stamps of the watched keys.
    Watch = 3,
    /// Several pipelines, each of which runs as far as it can without delaying the others.
    Combined = 4,
}

#[derive(Clone, Message)]
pub struct Words {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub args: Vec<Bytes>,
}

/// A key as `WATCH` has found it.
#[derive(Clone, Message)]
pub struct Stamp {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bool, tag = "2")]
    pub exists: bool,
    /// The version of the key if it exists, or else the last version of its journal.
    #[prost(fixed64, tag = "3")]
    pub version: u64,
}

#[derive(Clone, Message)]
pub struct Output {
    /// Without one, nothing has run, because the replies need more memory.
    #[prost(oneof = "Verdict", tags = "1, 2, 3, 4, 5, 6, 11, 12, 14")]
    pub verdict: Option<Verdict>,
    /// The memory of the replies, including one that did not fit.
    #[prost(uint64, tag = "7")]
    pub reply_bytes: u64,
    #[prost(bool, tag = "8")]
    pub has_messages: bool,
    /// With ranges, the partition that has run the call. The caller's map may name another.
    #[prost(uint32, optional, tag = "16")]
    pub journal: Option<u32>,
    #[prost(message, repeated, tag = "9")]
    pub stamps: Vec<Stamp>,
    /// The arguments for the later attempts of a blocking command, if they differ.
    #[prost(bytes = "bytes", repeated, tag = "10")]
    pub resolved: Vec<Bytes>,
    /// For each part, the number of its commands that have run, and have a reply.
    #[prost(uint32, repeated, tag = "13")]
    pub answered: Vec<u32>,
    #[prost(message, optional, boxed, tag = "15")]
    pub footprint: Option<Box<Footprint>>,
}

/// Only the first comes with effects. Replies are encoded as a [`kvorum_redis::Outcome`].
#[derive(Clone, Oneof)]
pub enum Verdict {
    #[prost(bytes = "bytes", tag = "1")]
    Replies(Bytes),
    /// One error, for the transaction or the first command.
    #[prost(bytes = "bytes", tag = "2")]
    Refused(Bytes),
    #[prost(message, tag = "3")]
    WatchBroken(()),
    #[prost(message, tag = "4")]
    UnknownScript(()),
    /// This key is in another group.
    #[prost(bytes = "bytes", tag = "5")]
    OtherGroup(Bytes),
    #[prost(message, tag = "6")]
    NoWorker(()),
    #[prost(message, tag = "11")]
    NeedsTime(()),
    #[prost(message, tag = "12")]
    NeedsSpace(()),
    /// The first command is a `GET` of the string with this root. The caller reads the pages.
    #[prost(message, tag = "14")]
    LargeString(Box<Row>),
}

impl From<Verdict> for Output {
    fn from(verdict: Verdict) -> Self {
        Self { verdict: Some(verdict), ..Self::default() }
    }
}

pub(crate) fn encode_replies(replies: Vec<Reply>) -> Bytes {
    Outcome::Replies(replies).encode_for(true, usize::MAX).unwrap_or_default()
}

/// The content of [`Verdict::Replies`] or [`Verdict::Refused`]; `None` if it is malformed.
pub fn decode_replies(encoded: &Bytes) -> Option<Vec<Reply>> {
    match Outcome::decode(encoded) {
        Ok(Outcome::Replies(replies)) => Some(replies),
        _ => None,
    }
}

/// For [`Output::journal`].
pub(crate) fn journal_of(input: &ProcedureInput) -> Option<u32> {
    match input.placement {
        Placement::Range(_) => Some(input.partition.0.into()),
        _ => None,
    }
}
