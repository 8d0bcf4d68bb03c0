//! Client requests and their responses.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{Consistency, StoreError, View};
use kvorum_quorum::Level;
use kvorum_record::{ActorId, KeyRange, KeyspaceId, NodeId, Outline, Record, StoredKey};
use kvorum_ring::{PartitionId, Placement};
use kvorum_vclock::Dot;

use crate::broadcast::Broadcast;
use crate::strong::anchor::Anchor;
use crate::strong::command::Command;
use crate::strong::journal::range_after;
use crate::strong::{KeyCommand, Outcome, Update};

/// A decoded request with its keyspace resolved. Its limits have not been checked yet.
#[derive(Clone, Debug, PartialEq)]
pub struct ClientRequest {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// How long the client waits, from the moment the request is handled.
    pub timeout: Duration,
    /// The operation to execute.
    pub operation: ClientOperation,
    /// Whether the request is background work, which waits for capacity that others leave free.
    pub is_bulk: bool,
    /// For a retry outside strong keyspaces: the origin of its id, if a node has issued that.
    pub issue: Option<Box<Issue>>,
    pub(crate) anchor: Option<Anchor>,
}

impl ClientRequest {
    /// Creates a request.
    #[must_use]
    pub fn new(keyspace: KeyspaceId, timeout: Duration, operation: ClientOperation) -> Self {
        Self { keyspace, timeout, operation, is_bulk: false, issue: None, anchor: None }
    }

    /// The request's partition; `None` without a layout, or for a range that crosses groups.
    #[must_use]
    pub fn partition(&self, view: &View) -> Option<PartitionId> {
        let placement = || view.catalog.placement(self.keyspace);
        // Scans number the partitions of every pool from 0, so that any client reads all keys.
        let in_pool = |partition| match placement() {
            Placement::Key | Placement::Tag => view.catalog.in_pool(self.keyspace, partition),
            _ => partition,
        };
        match &self.operation {
            ClientOperation::Scan(_) | ClientOperation::Range(_)
                if let Placement::Range(_) = placement()
                    && let Some(keys) = self.operation.keys_to_read() =>
            {
                view.catalog.owner_of_page(self.keyspace, &keys)
            }
            ClientOperation::Scan(_) if let Placement::Single(only) = placement() => Some(only),
            ClientOperation::Scan(scan) => Some(in_pool(scan.partition)),
            ClientOperation::Command(KeyCommand { journal: Some(chosen), .. }) => Some(*chosen),
            ClientOperation::Command(KeyCommand {
                command: Command::Partition(command), ..
            }) => command.partition.try_into().ok().map(PartitionId),
            ClientOperation::Range(range) => {
                let RangeRead { prefix, start, end, partition, .. } = &**range;
                let named = partition.map(|(_, id)| id).or_else(|| {
                    let hash_space = view.layout.as_ref()?.hash_space();
                    placement().partition_of_range(hash_space, prefix, start, end.as_deref())
                });
                named.map(in_pool)
            }
            ClientOperation::Broadcast(Broadcast::Subscribe(_)) => Some(PartitionId(0)),
            operation => view.partition_in(self.keyspace, operation.key()?),
        }
    }
}

/// One attempt at a write that the client may retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    /// Identifies the write across all its attempts. The client picks it at random.
    pub id: u64,
    /// Milliseconds since the first attempt started; `None` if this is the first attempt, or if all
    /// earlier ones were definitely not applied.
    pub retried_after_ms: Option<u64>,
    /// The [`actor`](crate::ShardConfig::actor) of the process that received all earlier attempts,
    /// if there was only one. If that process never started the write, no node did.
    pub first_asked: Option<ActorId>,
}

/// The origin of an [`Attempt::id`] that a node has issued before any request had it. Only the
/// issuing process starts such a write, and other nodes take the request there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Issue {
    /// The [`actor`](crate::ShardConfig::actor) of that process.
    pub process: ActorId,
    /// When it issued the id, in milliseconds on its own monotonic clock.
    pub at_ms: u64,
}

/// Makes a write idempotent across nodes: writes with the same value, expiry time and `Copied`
/// produce the same version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copied {
    /// Distinguishes equal values of a key.
    pub number: u32,
    /// The time of the first write by the client's clock, in milliseconds since the Unix epoch. A
    /// later copy replaces an earlier one.
    pub at_ms: u64,
}

/// An operation that a client can request.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientOperation {
    /// Read a key.
    Get {
        /// The key.
        key: Bytes,
        /// The consistency level (R); `None` uses the keyspace's default.
        level: Option<Level>,
        /// Sloppy or strict quorum; `None` uses the keyspace's default.
        consistency: Option<Consistency>,
    },
    /// Write a key.
    Put {
        /// The key.
        key: Bytes,
        /// The value.
        value: Bytes,
        /// The TTL in milliseconds. `None` uses the keyspace's default, and 0 means no expiry.
        ttl_ms: Option<u64>,
        /// The absolute expiry time, in milliseconds since the Unix epoch. Overrides the TTL.
        expires_at_ms: Option<u64>,
        /// The consistency level (W); `None` uses the keyspace's default.
        level: Option<Level>,
        /// Sloppy or strict quorum; `None` uses the keyspace's default.
        consistency: Option<Consistency>,
        /// Identifies the attempt, if the client may retry.
        attempt: Option<Attempt>,
        /// The causal [`context`](kvorum_record::context) from an earlier read; empty for a blind
        /// write.
        context: Bytes,
        /// In a `causal` keyspace, makes repeated writes of this value produce a single sibling.
        copy: Option<Copied>,
    },
    /// Delete a key: writes a tombstone.
    Delete {
        /// The key.
        key: Bytes,
        /// The consistency level (W); `None` uses the keyspace's default.
        level: Option<Level>,
        /// Sloppy or strict quorum; `None` uses the keyspace's default.
        consistency: Option<Consistency>,
        /// Identifies the attempt, if the client may retry.
        attempt: Option<Attempt>,
        /// The causal context from an earlier read. Required in a `causal` keyspace.
        context: Bytes,
    },
    /// Report each replica's record of a key and the hints pending for it, for diagnosis.
    Why {
        /// The key.
        key: Bytes,
    },
    /// One page of the keys whose hash is in one partition. [`Placement::Tag`] rejects it.
    Scan(Scan),
    /// A command in a strong keyspace.
    Command(KeyCommand),
    /// One page of the keys of one group, in either direction.
    Range(Box<RangeRead>),
    /// Messages or a question for all live nodes. Any shard can run it.
    Broadcast(Broadcast),
}

/// A page of the keys that start with `prefix`, and for which `start <= key < end`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RangeRead {
    /// Under [`Placement::Tag`] it needs a complete tag, unless both bounds start with one.
    pub prefix: Bytes,
    /// The inclusive lower bound.
    pub start: Bytes,
    /// The exclusive upper bound.
    pub end: Option<Bytes>,
    /// Whether the highest key comes first.
    pub reverse: bool,
    /// Only keys behind this one, in the direction of the range.
    pub after: Option<Bytes>,
    /// The page ends after this many keys, or at 256 KiB.
    pub limit_rows: Option<u32>,
    /// Omit values from the response.
    pub keys_only: bool,
    /// The consistency level (R); `None` uses the keyspace's default.
    pub level: Option<Level>,
    /// For a scan: reads all groups of this partition, if the keyspace still has this placement.
    pub partition: Option<(Placement, PartitionId)>,
    /// Whether a value with pages is returned as its [root](crate::strong::ROOT_TAG).
    pub with_roots: bool,
    /// Whether to read a journal's pages instead of its keys. With [`Placement::Range`], only
    /// such a read heeds the id in `partition`. The others go by key, one range at a time.
    pub of_pages: bool,
    /// With `of_pages`: a key whose owner has to serve the read, in case that it has moved.
    pub pages_of: Option<Bytes>,
}

impl RangeRead {
    /// The stored keys of a partition that this read has yet to cover.
    pub(crate) fn key_range(&self, keyspace: KeyspaceId, partition: PartitionId) -> KeyRange {
        let stored = |key: &Bytes| StoredKey::new(keyspace, partition, key);
        let after = self.after.as_deref().filter(|_| !self.reverse);
        let before = self.after.iter().filter(|_| self.reverse);
        let end = self.end.iter().chain(before).min().map(stored);
        KeyRange::of_partition(keyspace, partition, &self.prefix, after)
            .narrowed(stored(&self.start), end)
    }

    pub(crate) fn bounds(&self) -> kvorum_journal::Range {
        let mut range = range_after(&self.prefix, self.after.as_ref(), self.reverse);
        range.start = range.start.max(self.start.clone());
        range.end = range.end.into_iter().chain(self.end.clone()).min();
        range
    }
}

/// A page of keys, in key order within one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Scan {
    /// The partition whose keys are read.
    pub partition: PartitionId,
    /// Only keys that start with this prefix.
    pub prefix: Bytes,
    /// Only keys after this one.
    pub after: Option<Bytes>,
    /// The page ends when its keys and values reach this many bytes.
    pub limit_bytes: u32,
    /// The page ends after this many keys; unlimited if `None`.
    pub limit_rows: Option<u32>,
    /// Omit values from the response.
    pub keys_only: bool,
    /// The consistency level (R); `None` uses the keyspace's default.
    pub level: Option<Level>,
}

impl ClientOperation {
    /// The operation that runs an update on `key`. With an `attempt`, a retry applies it at most
    /// once, and returns the first result.
    #[must_use]
    pub fn update(key: Bytes, update: Update, attempt: Option<Attempt>) -> Self {
        Self::Command(KeyCommand::new(key, Command::Update(update), attempt))
    }

    /// Whether the operation may change its key.
    #[must_use]
    pub fn is_write(&self) -> bool {
        match self {
            Self::Command(KeyCommand { command, .. }) => !matches!(
                command,
                Command::Inspect(_) | Command::ReadOnlyProcedure(_) | Command::Partition(_)
            ),
            _ => matches!(self, Self::Put { .. } | Self::Delete { .. }),
        }
    }

    /// The keys that a scan or a range read has yet to cover. `None` for a read of pages.
    pub(crate) fn keys_to_read(&self) -> Option<kvorum_journal::Range> {
        match self {
            Self::Scan(scan) => Some(range_after(&scan.prefix, scan.after.as_ref(), false)),
            Self::Range(read) if !read.of_pages => Some(read.bounds()),
            _ => None,
        }
    }

    /// Whether it asks for no other quorum than that of strong keyspaces.
    pub(crate) fn allows_strict_quorum(&self) -> bool {
        let is_quorum = |level: &Option<Level>| level.is_none_or(|level| level == Level::Quorum);
        match self {
            Self::Get { level, consistency, .. }
            | Self::Put { level, consistency, .. }
            | Self::Delete { level, consistency, .. } => {
                is_quorum(level) && *consistency != Some(Consistency::Sloppy)
            }
            Self::Scan(scan) => is_quorum(&scan.level),
            Self::Range(range) => is_quorum(&range.level),
            Self::Why { .. } | Self::Broadcast(_) | Self::Command(_) => true,
        }
    }

    /// The attempt, if this is a write that the client may retry.
    pub(crate) fn attempt(&self) -> Option<Attempt> {
        match self {
            Self::Put { attempt, .. } | Self::Delete { attempt, .. } => *attempt,
            Self::Command(command) => command.attempt,
            Self::Get { .. }
            | Self::Scan(_)
            | Self::Range(_)
            | Self::Why { .. }
            | Self::Broadcast(_) => None,
        }
    }

    /// Mutable access to the consistency level; `None` for operations that have none.
    pub(crate) fn level_mut(&mut self) -> Option<&mut Option<Level>> {
        match self {
            Self::Get { level, .. } | Self::Put { level, .. } | Self::Delete { level, .. } => {
                Some(level)
            }
            Self::Scan(scan) => Some(&mut scan.level),
            Self::Range(range) => Some(&mut range.level),
            Self::Why { .. } | Self::Broadcast(_) | Self::Command(_) => None,
        }
    }

    /// Mutable access to the attempt.
    pub(crate) fn attempt_mut(&mut self) -> Option<&mut Attempt> {
        match self {
            Self::Put { attempt, .. } | Self::Delete { attempt, .. } => attempt.as_mut(),
            Self::Command(command) => command.attempt.as_mut(),
            Self::Get { .. }
            | Self::Scan(_)
            | Self::Range(_)
            | Self::Why { .. }
            | Self::Broadcast(_) => None,
        }
    }

    /// The size of the key and the value that the request carries.
    #[doc(hidden)]
    #[must_use]
    pub fn entry_bytes(&self) -> usize {
        let value = match self {
            Self::Put { value, .. } => value.len(),
            Self::Command(command) => match command.update() {
                Some(Update::Set { value, .. } | Update::SetTyped { value, .. }) => value.len(),
                _ => 0,
            },
            _ => 0,
        };
        self.key().map_or(0, Bytes::len) + value
    }

    /// The operation's key; `None` for a scan.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Command(KeyCommand { command: Command::Partition(_), .. }) => None,
            Self::Get { key, .. }
            | Self::Put { key, .. }
            | Self::Delete { key, .. }
            | Self::Command(KeyCommand { key, .. })
            | Self::Why { key } => Some(key),
            Self::Scan(_) | Self::Range(_) | Self::Broadcast(_) => None,
        }
    }
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq)]
pub enum ClientResponse {
    /// The result of a get. An absent key is not an error.
    Value {
        /// The record, if any of its versions is live. The caller must filter out tombstones and
        /// expired versions.
        record: Option<Record>,
        /// The causal [`context`](kvorum_record::context) of this read.
        context: Bytes,
        /// The wall-clock time at which expiry is evaluated, in milliseconds since the Unix epoch.
        as_of_ms: u64,
        /// The quorum that served the read.
        replicas: Replicas,
    },
    /// The result of a put or delete: the write is durable on the required number of replicas.
    Written {
        /// The version that was written.
        dot: Dot<ActorId>,
        /// The value's expiry time, in milliseconds since the Unix epoch.
        expires_at_ms: Option<u64>,
        /// The quorum that stored the write.
        replicas: Replicas,
    },
    /// The result of a scan.
    Page {
        /// The partition whose keys are read.
        partition: PartitionId,
        /// The records that have a live version, in key order or its requested reverse.
        rows: Vec<(Bytes, Record)>,
        /// The wall-clock time at which expiry is evaluated, in milliseconds since the Unix epoch.
        as_of_ms: u64,
        /// The key after which to continue; `None` at the end of the partition.
        next: Option<Bytes>,
        /// The quorum that served the page.
        replicas: Replicas,
        /// In a keyspace with journals: the instant that the page shows.
        position: Option<Box<crate::strong::FeedPosition>>,
    },
    /// The result of [`ClientOperation::Why`].
    Why(Explanation),
    /// The result of a command; see [`ClientResponse::into_updated`].
    Outcome(Outcome),
    /// The result of a broadcast, from the nodes that have responded.
    Broadcast {
        /// The number of receivers of each message.
        counts: Vec<u64>,
        /// The answers to a question.
        answers: Vec<Bytes>,
    },
    /// The request failed, or its outcome is indeterminate.
    Failed(RequestError),
}

impl ClientResponse {
    /// The record that a get or an unapplied update has found.
    #[doc(hidden)]
    #[must_use]
    pub fn record(&self) -> Option<&Record> {
        match self {
            Self::Value { record, .. } | Self::Outcome(Outcome { found: record, .. }) => {
                record.as_ref()
            }
            Self::Written { .. }
            | Self::Page { .. }
            | Self::Why(_)
            | Self::Broadcast { .. }
            | Self::Failed(_) => None,
        }
    }
}

/// The state of one key across the cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Explanation {
    /// The state of each replica, in order of preference.
    pub replicas: Vec<Holding>,
    /// The members that did not report their hints, because they are down, rejected the request or
    /// timed out. They may hold further hints.
    pub silent: Vec<NodeId>,
    /// The number of members that were not asked. A request asks at most 64, starting with those
    /// most likely to hold hints.
    pub unasked: usize,
}

/// One replica's durable record of a key, and the hints pending for it.
#[derive(Clone, Debug, PartialEq)]
pub struct Holding {
    /// The replica.
    pub node: NodeId,
    /// The replica's record, if it has one, or the reason why it could not be read.
    pub held: Result<Option<Record>, String>,
    /// The hints pending for the replica, each with the member that stores it.
    pub hints: Vec<(NodeId, KeptHint)>,
}

/// A durable hint for one key.
#[derive(Clone, Debug, PartialEq)]
pub struct KeptHint {
    /// The replica that the hint is for.
    pub target: NodeId,
    /// Whether the hint counted towards a write's W. Such hints are never dropped.
    pub owed: bool,
    /// The versions in the hint.
    pub versions: Vec<Outline>,
}

/// How a request's quorum was reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replicas {
    /// The number of responses that the consistency level required.
    pub wanted: u8,
    /// The number of responses received before the reply.
    pub answered: u8,
    /// How many of those held the returned version.
    pub agreed: u8,
    /// Whether a fallback node was part of the quorum.
    pub sloppy: bool,
}

/// Why a request failed, and whether it may have been applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RequestError {
    /// The category, which determines whether a retry is safe.
    pub kind: FailureKind,
    /// A human-readable description of the failure and its remedy.
    pub message: String,
    /// The reason, if it is one that callers treat in their own way.
    pub cause: Option<Cause>,
}

/// A reason for a [`RequestError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A node has too little disk space for the write.
    DiskFull,
    /// The request needs a keyspace of another mode.
    WrongMode,
    /// The value to increment is not a decimal 64-bit integer.
    NotAnInteger,
    /// The sum of an increment does not fit in 64 bits.
    Overflow,
    /// The keyspace has reached its size limit, and eviction cannot make room for the write.
    KeyspaceFull,
    /// The write needs the causal context of a recent read.
    NeedsContext,
}

/// The kinds of failure that clients handle differently. Each means that the request was not
/// applied, that it may have been applied, or that data is corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The request violates a limit or a rule, so a retry will not help. Nothing changed.
    Invalid,
    /// Definitely not applied. The request can be retried on any node.
    Rejected,
    /// This node is overloaded. Definitely not applied.
    Overloaded,
    /// A write that may or may not take effect.
    Indeterminate,
    /// Too few replicas responded to a read in time. Nothing changed.
    TimedOut,
    /// A replica found its stored data corrupt.
    DataLoss,
    /// The key's state or the keyspace's mode does not allow the request. Nothing changed.
    Precondition,
}

impl RequestError {
    /// Creates an error without a cause.
    pub fn new(kind: FailureKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), cause: None }
    }

    pub(crate) fn with_cause(self, cause: Cause) -> Self {
        Self { cause: Some(cause), ..self }
    }
}

impl From<&StoreError> for FailureKind {
    fn from(error: &StoreError) -> Self {
        match error {
            StoreError::Io(_) | StoreError::TooLate => Self::Rejected,
            StoreError::Corruption(_) => Self::DataLoss,
        }
    }
}
