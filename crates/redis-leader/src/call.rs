//! The protobuf messages between a client's node and the leader that runs its Redis commands.
//!
//! A *group* is a set of keys that one command or transaction may use together: a whole database,
//! or the keys with one hash tag. A *call* takes commands of one group to the leader of the group's
//! journal (its replicated log). The journal stores the call's [`Output`], and returns it to a
//! retry.

use bytes::Bytes;
use kvorum_journal::Row;
use kvorum_node::strong::ProcedureInput;
use kvorum_redis::{Outcome, Reply};
use kvorum_ring::Placement;
use prost::{Enumeration, Message, Oneof};

use crate::footprint::Footprint;

/// Redis commands for the leader of one group.
#[derive(Clone, Message)]
pub struct GroupCall {
    #[prost(uint32, tag = "1")]
    pub database: u32,
    /// Any key of the group. It routes the call, and with placement `tag` it determines the slot.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    #[prost(enumeration = "Mode", tag = "3")]
    pub mode: i32,
    #[prost(message, repeated, tag = "4")]
    pub commands: Vec<Words>,
    #[prost(message, repeated, tag = "5")]
    pub watched: Vec<Stamp>,
    /// The source code of the scripts, sent only after [`Verdict::UnknownScript`]. The commands
    /// name their scripts by digest.
    #[prost(bytes = "bytes", repeated, tag = "6")]
    pub sources: Vec<Bytes>,
    /// The memory that the caller has reserved for the replies. A unit whose replies would exceed
    /// it has no effect, because the reply to a committed write, such as a pop, must not be lost.
    #[prost(uint64, tag = "7")]
    pub reply_bytes: u64,
    /// Whether the call's timeout is too short for a worker thread. A unit that needs one then
    /// returns [`Verdict::NeedsTime`], and the caller sends it again with a longer timeout.
    #[prost(bool, tag = "8")]
    pub has_short_timeout: bool,
    /// Whether to load each key only when a command reads it. Set if the declared keys are too many
    /// or too large to be loaded together before the call runs.
    #[prost(bool, tag = "9")]
    pub loads_on_demand: bool,
    /// Set while disks are full. The call is then admitted like a delete, and a unit that would add
    /// data has no effect and returns [`Verdict::NeedsSpace`].
    #[prost(bool, tag = "10")]
    pub lacks_space: bool,
    /// Whether to start on a worker at once, because an earlier call has shown that the first unit
    /// is too slow for a shard thread.
    #[prost(bool, tag = "11")]
    pub starts_on_worker: bool,
    /// With [`Mode::Combined`], divides the commands into consecutive pipelines.
    #[prost(message, repeated, tag = "12")]
    pub parts: Vec<Part>,
    /// For a write of a large string whose pages were uploaded beforehand: the string's root row.
    /// The call's only command has an empty string in place of the value. From peer protocol 16 on,
    /// callers use `uploaded` instead.
    #[prost(message, optional, boxed, tag = "13")]
    pub staged: Option<Box<Row>>,
    /// Whether the caller can read the pages of a large string itself. A `GET` of one then returns
    /// [`Verdict::LargeString`] instead of the value. From peer protocol 16 on, callers use
    /// `downloads` instead.
    #[prost(bool, tag = "14")]
    pub reads_pages: bool,
    /// Whether the output should have a [`Footprint`], for client-side caching.
    #[prost(bool, tag = "15")]
    pub wants_footprint: bool,
    /// Whether the footprint should also list the keys that were read.
    #[prost(bool, tag = "16")]
    pub wants_reads: bool,
    /// Whether reads do not count as uses of their keys for eviction (`CLIENT NO-TOUCH`).
    #[prost(bool, tag = "17")]
    pub is_no_use: bool,
    /// Whether a pipeline's commands are for several journals of a keyspace with placement `range`.
    /// The leader then runs as many as it can lock the keys of, in one transaction.
    #[prost(bool, tag = "27")]
    pub crosses_journals: bool,
    /// The client, for the slow log. Set if a unit may run on a worker, and so delay all other
    /// commands of its journal.
    #[prost(message, optional, boxed, tag = "18")]
    pub sender: Option<Box<Sender>>,
    /// The keys whose changes have woken the call's blocked clients, for [`Output::contested`].
    #[prost(bytes = "bytes", repeated, tag = "31")]
    pub awaited: Vec<Bytes>,
    /// With `awaited`, the id of the node on which those clients wait.
    #[prost(fixed64, tag = "32")]
    pub node: u64,
    /// The large strings that the first unit stores, and whose pages were uploaded beforehand. Its
    /// commands have the tokens in place of the values.
    #[prost(message, repeated, tag = "33")]
    pub uploaded: Vec<StandIn>,
    /// Whether the caller reads the pages of the large strings that any unit would return. Such a
    /// unit ends with [`Verdict::Unread`], unless `downloaded` has all of its strings.
    #[prost(bool, tag = "34")]
    pub downloads: bool,
    /// The large strings whose pages the caller has read. While a key has the same root, replies
    /// have the token in place of its value.
    #[prost(message, repeated, tag = "35")]
    pub downloaded: Vec<StandIn>,
    /// For a large call, a random number with which its caller has asked for [`Mode::Admission`].
    #[prost(fixed64, optional, tag = "40")]
    pub ticket: Option<u64>,
}

/// A short string that takes the place of a large one in commands and replies.
#[derive(Clone, Message)]
pub struct StandIn {
    /// Random, so that no stored value equals it.
    #[prost(bytes = "bytes", tag = "1")]
    pub token: Bytes,
    #[prost(message, required, tag = "2")]
    pub string: LargeString,
}

/// A string in pages.
#[derive(Clone, Message)]
pub struct LargeString {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(message, required, tag = "2")]
    pub root: Row,
}

#[derive(Clone, Message)]
pub struct LargeStrings {
    #[prost(message, repeated, tag = "1")]
    pub all: Vec<LargeString>,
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
    /// Like [`GroupCall::reply_bytes`], for this pipeline alone.
    #[prost(uint64, tag = "2")]
    pub reply_bytes: u64,
    /// Like [`Mode::Resumed`], for this pipeline alone.
    #[prost(bool, tag = "3")]
    pub is_resumed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Mode {
    /// The commands are independent, and run in order. The leader may stop after any of them, and
    /// the caller then sends the rest again.
    Pipeline = 0,
    /// All commands run or none, and only if the watched keys are unchanged.
    Transaction = 1,
    /// A further attempt of a blocking command, such as `BLPOP`, that has been waiting.
    Resumed = 2,
    /// `WATCH`: runs no command, and returns the current [`Stamp`] of each watched key.
    Watch = 3,
    /// The pipelines of several connections. Each runs until one of its commands would delay the
    /// other pipelines.
    Combined = 4,
    /// Runs no command, and asks whether the large call with the same ticket may be sent now.
    Admission = 5,
}

#[derive(Clone, Message)]
pub struct Words {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub args: Vec<Bytes>,
}

/// The state of a key at the time of `WATCH`. `EXEC` sends it back, and the leader compares it with
/// the key's current state.
#[derive(Clone, Message)]
pub struct Stamp {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bool, tag = "2")]
    pub exists: bool,
    /// The key's version if the key exists. Otherwise the journal's highest version at that time,
    /// so that a later delete of the key can be recognised.
    #[prost(fixed64, tag = "3")]
    pub version: u64,
    /// The storage id of the database at that time, which a flush replaces. `None` if the database
    /// did not exist, or if the stamp has passed through a node of an earlier release.
    #[prost(uint32, optional, tag = "4")]
    pub storage_id: Option<u32>,
    /// Whether the database did not exist at that time.
    #[prost(bool, tag = "5")]
    pub precedes_database: bool,
}

impl Stamp {
    /// Whether the database is known to have existed when the stamp was taken.
    #[must_use]
    pub fn has_seen_database(&self) -> bool {
        self.exists || self.storage_id.is_some()
    }
}

#[derive(Clone, Message)]
pub struct Output {
    /// `None` if nothing has run because the replies need more memory than the caller has reserved.
    #[prost(oneof = "Verdict", tags = "1, 2, 3, 4, 5, 6, 11, 12, 14, 32, 40")]
    pub verdict: Option<Verdict>,
    /// The memory that the replies need, including any that exceeded the caller's reservation.
    #[prost(uint64, tag = "7")]
    pub reply_bytes: u64,
    #[prost(bool, tag = "8")]
    pub has_messages: bool,
    /// With placement `range`, the partition whose journal has run the call. The caller's range map
    /// may be stale, and name another.
    #[prost(uint32, optional, tag = "16")]
    pub journal: Option<u32>,
    #[prost(message, repeated, tag = "9")]
    pub stamps: Vec<Stamp>,
    /// The arguments for later attempts of a blocking command, if they differ from the original
    /// ones. For example, `XREAD` replaces `$` with the stream's last id.
    #[prost(bytes = "bytes", repeated, tag = "10")]
    pub resolved: Vec<Bytes>,
    /// For each [`Part`] of a combined call, the number of its commands that have run.
    #[prost(uint32, repeated, tag = "13")]
    pub answered: Vec<u32>,
    #[prost(message, optional, boxed, tag = "15")]
    pub footprint: Option<Box<Footprint>>,
    /// Those of [`GroupCall::awaited`] for whose elements another node's clients compete.
    #[prost(bytes = "bytes", repeated, tag = "31")]
    pub contested: Vec<Bytes>,
}

/// How a call has ended. Only with [`Verdict::Replies`] has it had any effect. Replies are encoded
/// as a [`kvorum_redis::Outcome`].
#[derive(Clone, Oneof)]
pub enum Verdict {
    #[prost(bytes = "bytes", tag = "1")]
    Replies(Bytes),
    /// A single error reply, for the whole transaction or for the pipeline's first command.
    #[prost(bytes = "bytes", tag = "2")]
    Refused(Bytes),
    #[prost(message, tag = "3")]
    WatchBroken(()),
    #[prost(message, tag = "4")]
    UnknownScript(()),
    /// A command or script has accessed this key, which belongs to another group than the call.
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
    /// The first unit would return these strings. The caller reads their pages, and calls again.
    #[prost(message, tag = "32")]
    Unread(LargeStrings),
    /// The large calls of other tickets come first.
    #[prost(message, tag = "40")]
    NotAdmitted(()),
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

/// The value of [`Output::journal`]: the partition, if the keyspace has placement `range`.
pub(crate) fn journal_of(input: &ProcedureInput) -> Option<u32> {
    match input.placement {
        Placement::Range(_) => Some(input.partition.0.into()),
        _ => None,
    }
}
