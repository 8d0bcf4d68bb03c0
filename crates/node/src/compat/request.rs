//! The released requests, responses and failures.

use core::time::Duration;

use bytes::Bytes;
use kvorum_quorum::Level;
use kvorum_ring::PartitionId;
use kvorum_vclock::Dot;

use super::{cause_in, command, convert};
use crate::request::Scan;
use crate::strong::{Update, Updated};
use crate::{
    ActorId, Attempt, ClientOperation, ClientRequest, ClientResponse, Consistency, Copied,
    Explanation, FailureKind, KeyspaceId, Record, Replicas, RequestError, View,
};

/// A decoded request with its keyspace resolved. Its limits have not been checked yet.
#[derive(Clone, Debug, PartialEq)]
#[deprecated(note = "use `ClientRequest`")]
pub struct Request {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// How long the client waits, from the moment the request is handled.
    pub timeout: Duration,
    /// The operation to execute.
    pub operation: Operation,
}

/// An operation that a client can request.
#[derive(Clone, Debug, PartialEq)]
#[deprecated(note = "use `ClientOperation`")]
pub enum Operation {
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
        /// The causal [`context`](crate::context) from an earlier read; empty for a blind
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
    /// One page of the keys of one partition.
    Scan(Scan),
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq)]
#[deprecated(note = "use `ClientResponse`")]
pub enum Response {
    /// The result of a get. An absent key is not an error.
    Value {
        /// The record, if any of its versions is live. The caller must filter out tombstones and
        /// expired versions.
        record: Option<Record>,
        /// The causal [`context`](crate::context) of this read.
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
        /// The records that have a live version, in key order.
        rows: Vec<(Bytes, Record)>,
        /// The wall-clock time at which expiry is evaluated, in milliseconds since the Unix epoch.
        as_of_ms: u64,
        /// The key after which to continue; `None` at the end of the partition.
        next: Option<Bytes>,
        /// The quorum that served the page.
        replicas: Replicas,
    },
    /// The result of [`Operation::Why`].
    Why(Explanation),
    /// The request failed, or its outcome is indeterminate.
    Failed(Failure),
}

/// Why a request failed, and whether it may have been applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[deprecated(note = "use `RequestError`")]
pub struct Failure {
    /// The category, which determines whether a retry is safe.
    pub kind: FailureKind,
    /// A human-readable description of the failure and its remedy.
    pub message: String,
}

/// The partition of a request, or `None` if that needs a layout and there is none yet.
#[must_use]
#[deprecated(note = "use `ClientRequest::partition`")]
pub fn partition_of_request(request: &Request, view: &View) -> Option<PartitionId> {
    match &request.operation {
        Operation::Scan(scan) => Some(scan.partition),
        operation => view.partition_in(request.keyspace, operation.key()?),
    }
}

/// Whether an operation comes from [`Update::into_operation`].
#[deprecated(note = "match on `ClientOperation::Command`")]
#[must_use]
pub fn is_update(operation: &Operation) -> bool {
    matches!(operation, Operation::Put { context, .. } if command::is_command(context))
}

impl Update {
    /// The operation that runs this update on `key`. With an `attempt`, a retry applies it at most
    /// once, and returns the first result.
    #[deprecated(note = "use `ClientOperation::update`")]
    #[must_use]
    pub fn into_operation(self, key: Bytes, attempt: Option<Attempt>) -> Operation {
        Operation::from_typed(ClientOperation::update(key, self, attempt))
    }
}

impl Updated {
    /// Interprets the response to an update.
    ///
    /// # Errors
    /// The update failed, or its outcome is indeterminate.
    #[deprecated(note = "use `ClientResponse::into_updated`")]
    pub fn from_response(response: Response) -> Result<Self, Failure> {
        command::decode_outcome(response.into_typed()).into_updated().map_err(Failure::from_typed)
    }
}

/// Converts the variants that are alike in both types.
macro_rules! convert_operation {
    ($value:expr, $from:ident => $to:ident, $($others:tt)*) => {
        convert!($value, $from => $to, [
            Get { key, level, consistency }
            Put { key, value, ttl_ms, expires_at_ms, level, consistency, attempt, context, copy }
            Delete { key, level, consistency, attempt, context }
            Why { key }
            Scan(scan)
        ] $($others)*)
    };
}

macro_rules! convert_response {
    ($value:expr, $from:ident => $to:ident, $($others:tt)*) => {
        convert!($value, $from => $to, [
            Value { record, context, as_of_ms, replicas }
            Written { dot, expires_at_ms, replicas }
            Why(explanation)
        ] $($others)*)
    };
}

impl Request {
    /// A command stays encoded.
    pub(super) fn into_typed(self) -> ClientRequest {
        let operation = convert_operation!(self.operation, Operation => ClientOperation,);
        ClientRequest::new(self.keyspace, self.timeout, operation)
    }

    pub(super) fn from_typed(request: ClientRequest) -> Self {
        let ClientRequest { keyspace, timeout, operation, .. } = request;
        Self { keyspace, timeout, operation: Operation::from_typed(operation) }
    }
}

impl Operation {
    /// Whether the operation is a put or a delete.
    #[must_use]
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Put { .. } | Self::Delete { .. })
    }

    /// The operation's key; `None` for a scan.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Get { key, .. }
            | Self::Put { key, .. }
            | Self::Delete { key, .. }
            | Self::Why { key } => Some(key),
            Self::Scan(_) => None,
        }
    }

    fn from_typed(operation: ClientOperation) -> Self {
        convert_operation!(operation, ClientOperation => Operation,
            ClientOperation::Command(typed) => Self::from_typed(command::encode(&typed)),
            ClientOperation::Broadcast(_) => unreachable!("a broadcast is never forwarded"),
            ClientOperation::Range(_) => unreachable!("a range read is never forwarded"),
        )
    }
}

impl Response {
    /// An outcome stays encoded.
    pub(super) fn into_typed(self) -> ClientResponse {
        convert_response!(self, Response => ClientResponse,
            Self::Page { partition, rows, as_of_ms, next, replicas } => {
                ClientResponse::Page { partition, rows, as_of_ms, next, replicas, position: None }
            }
            Self::Failed(failure) => ClientResponse::Failed(failure.into_typed()),
        )
    }

    pub(super) fn from_typed(response: ClientResponse) -> Self {
        convert_response!(response, ClientResponse => Response,
            ClientResponse::Page { partition, rows, as_of_ms, next, replicas, .. } => {
                Self::Page { partition, rows, as_of_ms, next, replicas }
            }
            ClientResponse::Outcome(outcome) => Self::from_typed(command::encode_outcome(outcome)),
            ClientResponse::Broadcast { .. } => unreachable!("a broadcast needs `Shard::step`"),
            ClientResponse::Failed(error) => Self::Failed(Failure::from_typed(error)),
        )
    }
}

impl Failure {
    /// Creates a failure.
    pub fn new(kind: FailureKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(super) fn into_typed(self) -> RequestError {
        let Self { kind, message } = self;
        RequestError { kind, cause: cause_in(kind, &message), message }
    }

    pub(super) fn from_typed(error: RequestError) -> Self {
        Self::new(error.kind, error.message)
    }
}
