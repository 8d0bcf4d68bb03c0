//! What a node sends to a journal's leader, and gets back. A journal stores the output for retries.

use bytes::Bytes;
use kvorum_frontend::{Operation, random};
use kvorum_journal::{Extent, Row};
use kvorum_node::strong::{InterpreterId, Invocation};
use kvorum_node::{Attempt, ClientOperation, ClientResponse, FailureKind, RequestError};
use prost::{Enumeration, Message};

/// memcached's usual port.
pub(crate) const INTERPRETER: InterpreterId = InterpreterId::new(11211);
/// Runs the calls that [read a large value whole](Call::reads_whole), for which it has a higher
/// limit. Leaders have it from peer protocol 16 on.
pub(crate) const WHOLE_READ_INTERPRETER: InterpreterId = InterpreterId::new(11212);
/// A larger time is a Unix time.
pub(crate) const MAX_RELATIVE_SECONDS: i64 = 30 * 24 * 60 * 60;
/// `append` and `prepend` rewrite the whole value in one commit.
pub(crate) const MAX_JOINED_BYTES: usize = 4 << 20;
/// The memory of a command or an outcome, besides its key and value.
pub(crate) const OVERHEAD_BYTES: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum Verb {
    Get = 0,
    Set = 1,
    Add = 2,
    Replace = 3,
    Append = 4,
    Prepend = 5,
    Delete = 6,
    Increment = 7,
    Decrement = 8,
}

/// A command on one key, in any protocol. Times are as clients give them: 0 is never, up to 30 days
/// is relative, and more is a Unix time.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Command {
    #[prost(enumeration = "Verb", tag = "1")]
    pub(crate) verb: i32,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) value: Bytes,
    /// The pages and the length of a value that is not in the command.
    #[prost(message, optional, tag = "4")]
    pub(crate) staged: Option<Extent>,
    #[prost(uint32, tag = "5")]
    pub(crate) staged_bytes: u32,
    #[prost(uint32, tag = "6")]
    pub(crate) flags: u32,
    #[prost(sint64, optional, tag = "7")]
    pub(crate) expiry: Option<i64>,
    /// A missing item is created, with this expiry.
    #[prost(sint64, optional, tag = "8")]
    pub(crate) vivify: Option<i64>,
    /// A reader wins the right to compute an item again if it expires before this time.
    #[prost(sint64, optional, tag = "9")]
    pub(crate) recache: Option<i64>,
    #[prost(uint64, optional, tag = "10")]
    pub(crate) expected_cas: Option<u64>,
    #[prost(uint64, optional, tag = "11")]
    pub(crate) new_cas: Option<u64>,
    /// The amount of an increment or decrement, and the number that it creates.
    #[prost(uint64, tag = "12")]
    pub(crate) delta: u64,
    #[prost(uint64, tag = "13")]
    pub(crate) initial: u64,
    #[prost(bool, tag = "14")]
    pub(crate) wants_value: bool,
    /// Whether the reader understands that it has won.
    #[prost(bool, tag = "15")]
    pub(crate) may_win: bool,
    /// Whether a delete, or a write with an old cas value, marks the item as stale.
    #[prost(bool, tag = "16")]
    pub(crate) invalidates: bool,
    /// Whether a delete removes only the value.
    #[prost(bool, tag = "17")]
    pub(crate) keeps_item: bool,
    /// Whether a read neither delays the item's eviction, nor counts as a hit.
    #[prost(bool, tag = "18")]
    pub(crate) is_no_use: bool,
    #[prost(bool, tag = "19")]
    pub(crate) wants_last_use: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(crate) enum Status {
    Done = 0,
    NotFound = 1,
    NotStored = 2,
    /// The item has another cas value.
    Exists = 3,
    NotANumber = 4,
    TooLarge = 5,
    /// The pages of the value are gone.
    Lost = 6,
}

/// How a command has ended, and its item afterwards.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Outcome {
    #[prost(enumeration = "Status", tag = "1")]
    pub(crate) status: i32,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
    /// In place of a large value. The sender reads its pages.
    #[prost(message, optional, boxed, tag = "3")]
    pub(crate) root: Option<Box<Row>>,
    #[prost(uint32, tag = "4")]
    pub(crate) length: u32,
    #[prost(uint32, tag = "5")]
    pub(crate) flags: u32,
    #[prost(fixed64, tag = "6")]
    pub(crate) cas: u64,
    /// The seconds until it expires, and the same before the command.
    #[prost(uint64, optional, tag = "7")]
    pub(crate) ttl: Option<u64>,
    #[prost(uint64, optional, tag = "8")]
    pub(crate) old_ttl: Option<u64>,
    #[prost(bool, tag = "9")]
    pub(crate) is_stale: bool,
    #[prost(bool, tag = "10")]
    pub(crate) has_won: bool,
    /// Whether another reader has won.
    #[prost(bool, tag = "11")]
    pub(crate) has_lost: bool,
    #[prost(bool, tag = "12")]
    pub(crate) was_used: bool,
    #[prost(uint64, tag = "13")]
    pub(crate) idle_seconds: u64,
    /// Whether the item was missing, and a read, an increment or a decrement has created it.
    #[prost(bool, tag = "14")]
    pub(crate) is_created: bool,
}

/// Consecutive commands of one connection, in one group of keys.
#[derive(Clone, Message)]
pub(crate) struct Pipeline {
    #[prost(message, repeated, tag = "1")]
    pub(crate) commands: Vec<Command>,
    /// The memory that the connection has for the values that it reads.
    #[prost(uint64, tag = "2")]
    pub(crate) reply_bytes: u64,
}

#[derive(Message)]
pub(crate) struct Call {
    #[prost(message, repeated, tag = "1")]
    pub(crate) pipelines: Vec<Pipeline>,
    #[prost(bool, tag = "2")]
    pub(crate) may_write: bool,
    /// Whether the keys of its only pipeline are in several journals of a keyspace with placement
    /// `range`. The leader then runs as many commands as it can lock the keys of.
    #[prost(bool, tag = "11")]
    pub(crate) crosses_journals: bool,
    /// Whether a large value is returned in place of its root.
    #[prost(bool, tag = "12")]
    pub(crate) reads_whole: bool,
}

/// The outcomes of a pipeline's first commands. The others have had no effect.
#[derive(Clone, Message)]
pub(crate) struct Answers {
    #[prost(message, repeated, tag = "1")]
    pub(crate) outcomes: Vec<Outcome>,
    /// The size of their values, and of one that did not fit.
    #[prost(uint64, tag = "2")]
    pub(crate) reply_bytes: u64,
    /// Whether the next command is a read that has to mark its item.
    #[prost(bool, tag = "3")]
    pub(crate) needs_write: bool,
}

#[derive(Message)]
pub(crate) struct Output {
    #[prost(message, repeated, tag = "1")]
    pub(crate) pipelines: Vec<Answers>,
}

impl Command {
    pub(crate) fn new(verb: Verb, key: Bytes) -> Self {
        Self { verb: verb.into(), key, ..Self::default() }
    }

    /// Whether it usually writes.
    pub(crate) fn is_write(&self) -> bool {
        self.verb() != Verb::Get || self.expiry.is_some() || self.vivify.is_some()
    }

    pub(crate) fn adds_data(&self) -> bool {
        !matches!(self.verb(), Verb::Get | Verb::Delete) || self.vivify.is_some()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }

    /// Its category in the request metrics.
    pub(crate) fn operation(&self) -> Operation {
        match self.verb() {
            Verb::Get if !self.is_write() => Operation::Get,
            Verb::Set if self.expected_cas.is_some() => Operation::Cas,
            Verb::Set | Verb::Add | Verb::Replace => Operation::Put,
            Verb::Delete => Operation::Delete,
            Verb::Increment | Verb::Decrement => Operation::Increment,
            Verb::Get | Verb::Append | Verb::Prepend => Operation::Update,
        }
    }
}

impl From<Status> for Outcome {
    fn from(status: Status) -> Self {
        Self { status: status.into(), ..Self::default() }
    }
}

impl Call {
    pub(crate) fn commands(&self) -> impl Iterator<Item = &Command> {
        self.pipelines.iter().flat_map(|pipeline| &pipeline.commands)
    }

    pub(crate) fn operation(&self) -> ClientOperation {
        let interpreter = if self.reads_whole { WHOLE_READ_INTERPRETER } else { INTERPRETER };
        let mut invocation = Invocation::new(interpreter, self.encode_to_vec().into());
        invocation.needs_space = self.commands().any(Command::adds_data);
        // The node repeats the call under this id if the leader changes.
        let attempt = Attempt { id: random(), retried_after_ms: None, first_asked: None };
        let key = self.commands().next().expect("a call has a command").key.clone();
        ClientOperation::procedure(key, invocation, self.may_write.then_some(attempt))
    }

    /// The answers for each pipeline. They are empty if the items were too large together.
    pub(crate) fn answers(&self, response: ClientResponse) -> Result<Vec<Answers>, RequestError> {
        let updated = response.into_updated()?;
        if updated.is_too_large {
            return Ok(vec![Answers::default(); self.pipelines.len()]);
        }
        let all = Output::decode(updated.output).unwrap_or_default().pipelines;
        // An outcome that went to the wrong connection would show one client's data to another.
        let mut pairs = all.iter().zip(&self.pipelines);
        if all.len() != self.pipelines.len()
            || pairs.any(|(answers, pipeline)| answers.outcomes.len() > pipeline.commands.len())
        {
            let why = "the result from the key's leader is malformed";
            return Err(RequestError::new(FailureKind::Indeterminate, why));
        }
        Ok(all)
    }
}
