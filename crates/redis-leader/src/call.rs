//! What a node sends to a group's leader, and gets back. A journal stores the output for retries.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

#[derive(Clone, Message)]
pub(super) struct Call {
    #[prost(uint32, tag = "1")]
    pub(super) database: u32,
    /// A key of the group.
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) key: Bytes,
    #[prost(enumeration = "Mode", tag = "3")]
    pub(super) mode: i32,
    #[prost(message, repeated, tag = "4")]
    pub(super) commands: Vec<Words>,
    #[prost(message, repeated, tag = "5")]
    pub(super) watched: Vec<Stamp>,
    /// The scripts, if the leader has asked for them. A command has only the digest.
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub(super) sources: Vec<Bytes>,
    /// The replies of a write cannot be dropped, so it does not run if they would exceed this.
    #[prost(uint64, tag = "7")]
    pub(super) reply_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(super) enum Mode {
    /// The commands are independent, and at least the first one runs.
    Pipeline = 0,
    /// All commands run or none, and only if the watched keys are unchanged.
    Transaction = 1,
    /// A blocking command that has waited.
    Resumed = 2,
    /// Returns the stamps of the watched keys.
    Watch = 3,
}

#[derive(Clone, Message)]
pub(super) struct Words {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(super) args: Vec<Bytes>,
}

/// A key as `WATCH` has found it.
#[derive(Clone, Message)]
pub(super) struct Stamp {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) key: Bytes,
    #[prost(bool, tag = "2")]
    pub(super) exists: bool,
    /// That of the key if it exists, or else that of its journal.
    #[prost(fixed64, tag = "3")]
    pub(super) version: u64,
}

#[derive(Clone, Message)]
pub(super) struct Output {
    /// Without one, nothing has run, because the replies need more memory.
    #[prost(oneof = "Verdict", tags = "1, 2, 3, 4, 5, 6")]
    pub(super) verdict: Option<Verdict>,
    /// The memory of the replies, including one that did not fit.
    #[prost(uint64, tag = "7")]
    pub(super) reply_bytes: u64,
    #[prost(bool, tag = "8")]
    pub(super) has_messages: bool,
    #[prost(message, repeated, tag = "9")]
    pub(super) stamps: Vec<Stamp>,
    /// The arguments for the later attempts of a blocking command, if they differ.
    #[prost(bytes = "bytes", repeated, tag = "10")]
    pub(super) resolved: Vec<Bytes>,
}

/// Only the first comes with effects. Replies are encoded as a [`kvorum_redis::Outcome`].
#[derive(Clone, Oneof)]
pub(super) enum Verdict {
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
}

impl From<Verdict> for Output {
    fn from(verdict: Verdict) -> Self {
        Self { verdict: Some(verdict), ..Self::default() }
    }
}
