//! The released messages between shards.

use kvorum_merkle::{Answer, Listing, Part, Question};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use super::{Failure, Request, Response, convert, peer};
use crate::{
    ActorId, Body, Digest, KeptHint, KeyRange, KeyspaceId, Lane, NodeId, Op, PeerShard, Record,
    Rows, StoredKey, View,
};

/// A message between data shards. `op` identifies the sender's operation, and the response echoes
/// it.
#[derive(Clone, Debug, PartialEq)]
#[deprecated(note = "use `PeerMessage`")]
pub enum Message {
    /// Asks the receiver to merge a record, and to respond once it is durable.
    Write {
        /// The coordinator's operation.
        op: Op,
        /// The key to write.
        key: StoredKey,
        /// The record to merge.
        record: Record,
        /// The timestamp issued for this write, which must not be too far ahead of the receiver's
        /// clock; `None` if the record only repeats an earlier write.
        minted: Option<Timestamp>,
        /// If the receiver is a fallback node: the replica for which it stores the record as a
        /// hint.
        stand_in_for: Option<NodeId>,
        /// Replicas in the receiver's data centre to which it forwards the write.
        relay: Vec<NodeId>,
    },
    /// A [`Message::Write`] forwarded by another replica. The response goes to the coordinator.
    Relayed {
        /// The coordinator of the write.
        coordinator: PeerShard,
        /// The coordinator's operation.
        op: Op,
        /// The key to write.
        key: StoredKey,
        /// The record to merge.
        record: Record,
        /// As in [`Message::Write`].
        minted: Option<Timestamp>,
    },
    /// Acknowledges that the record, or a newer one, is durable on the sender.
    WriteReply {
        /// The coordinator's operation.
        op: Op,
        /// The newest dot that the replica holds for the key. If it exceeds the record's dot, the
        /// write had no effect there, and the coordinator retries above it. (The timestamp alone
        /// would miss a winning version of another actor with an equal timestamp.)
        newest: Dot<ActorId>,
    },
    /// Requests a replica's record of a key.
    Read {
        /// The coordinator's operation.
        op: Op,
        /// The key to read.
        key: StoredKey,
        /// The digest of the requester's own record. A replica with the same record responds with
        /// [`Message::ReadSame`].
        known: Option<Digest>,
        /// If the receiver is a fallback node: the replica that it substitutes for. It then
        /// responds from the counted hints that it holds for any of the key's replicas.
        stand_in_for: Option<NodeId>,
    },
    /// The replica's durable record equals the requester's.
    ReadSame {
        /// The coordinator's operation.
        op: Op,
    },
    /// The replica's durable record.
    ReadReply {
        /// The coordinator's operation.
        op: Op,
        /// Includes tombstones and expired cells, which the coordinator filters after merging.
        record: Option<Record>,
    },
    /// Requests the receiver's hints for a key, for any of the key's replicas.
    ReadHints {
        /// The requester's operation.
        op: Op,
        /// The key to look up.
        key: StoredKey,
    },
    /// The sender's durable hints for the key.
    HintsReply {
        /// The requester's operation.
        op: Op,
        /// Empty if there are none.
        hints: Vec<KeptHint>,
    },
    /// Requests a page of the records in a range.
    Scan {
        /// The coordinator's operation.
        op: Op,
        /// The range, which lies within one partition.
        range: KeyRange,
        /// The page ends when its keys and records reach this many bytes.
        limit_bytes: u32,
        /// Whether the requester is streaming the whole range, and wants a digest of each page. A
        /// recovering replica serves only scans of this kind.
        fetches: bool,
    },
    /// A page of the replica's durable records.
    ScanReply {
        /// The coordinator's operation.
        op: Op,
        /// The entries, in key order.
        rows: Rows,
        /// Whether the range continues after the last entry.
        more: bool,
        /// The digest of the entries, if the requester is streaming.
        digest: Option<Digest>,
    },
    /// Asks the receiver to compare parts of its Merkle trees with the requester's.
    Compare {
        /// The requester's operation.
        op: Op,
        /// The partition to compare.
        partition: PartitionId,
        /// The parts to compare, by keyspace.
        questions: Vec<Question<KeyspaceId>>,
    },
    /// The answers to as many of the questions as the replica handles in one response.
    CompareReply {
        /// The requester's operation.
        op: Op,
        /// In the order of the questions.
        answers: Vec<Answer>,
    },
    /// Requests the records in a range that the requester is missing.
    Fetch {
        /// The requester's operation.
        op: Op,
        /// The range, which lies within one partition.
        range: KeyRange,
        /// Restricts the request to keys in these parts of the Merkle tree.
        parts: Vec<Part>,
        /// A listing of the requester's records in those parts.
        held: Listing,
        /// The response ends when its keys and records reach this many bytes.
        limit_bytes: u32,
    },
    /// The records that the requester is missing, up to the key that the replica has reached.
    FetchReply {
        /// The requester's operation.
        op: Op,
        /// The entries, in key order.
        rows: Rows,
        /// The last key examined; `None` if the whole range was.
        up_to: Option<StoredKey>,
        /// The digest of the entries.
        digest: Digest,
        /// The hash of the keyspace's Merkle tree. A requester with the same hash is now in sync.
        sum: Option<u64>,
    },
    /// Asks the receiver to coordinate a request for a node that is not a replica. A request is
    /// forwarded at most once.
    Forward {
        /// The forwarder's operation.
        op: Op,
        /// The client's request, with its remaining timeout.
        request: Request,
    },
    /// The outcome of a forwarded request.
    ForwardReply {
        /// The forwarder's operation.
        op: Op,
        /// The response for the client.
        response: Response,
    },
    /// The sender rejected a request without executing it.
    Refused {
        /// The requester's operation.
        op: Op,
        /// The failure to return to the client if no other node can serve the request.
        failure: Failure,
    },
    /// The request was not executed, because the requester's replica set version is out of date.
    /// This does not count towards a quorum. The requester retries once it has learned of the
    /// change.
    RowChanged {
        /// The requester's operation.
        op: Op,
    },
}

/// The partition of a message, which the I/O layer uses to route it to the owning shard. Returns
/// `None` for responses, which name their shard.
#[must_use]
#[deprecated(note = "use `PeerMessage::partition`")]
pub fn partition_of_message(message: &Message, view: &View) -> Option<PartitionId> {
    message.clone().into_typed().partition(view)
}

/// Converts the variants that are alike in both types.
macro_rules! convert_message {
    ($value:expr, $from:ident => $to:ident, $($others:tt)*) => {
        convert!($value, $from => $to, [
            Relayed { coordinator, op, key, record, minted }
            WriteReply { op, newest }
            ReadSame { op }
            ReadReply { op, record }
            ReadHints { op, key }
            HintsReply { op, hints }
            ScanReply { op, rows, more, digest }
            Compare { op, partition, questions }
        ] $($others)*)
    };
}

impl Message {
    /// The class of connection that carries this message.
    #[must_use]
    pub fn lane(&self) -> Lane {
        self.clone().into_typed().lane()
    }

    /// The operation that this message requests or responds to.
    #[must_use]
    pub fn op(&self) -> Op {
        self.clone().into_typed().op()
    }

    /// Whether this is a request. Its `op` is then the sender's, and fails if the message is lost.
    #[must_use]
    pub fn is_request(&self) -> bool {
        self.clone().into_typed().is_request()
    }

    /// The approximate memory held while the message is queued, in bytes. Used to bound queues.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.clone().into_typed().weight()
    }

    /// The message as an older peer's frame would deliver it.
    pub(super) fn into_typed(self) -> Body {
        convert_message!(self, Message => Body,
            Self::FetchReply { op, rows, up_to, digest, sum } => {
                Body::FetchReply { op, rows, up_to, digest, sum, window: None }
            }
            Self::Write { op, key, record, minted, stand_in_for, relay } => {
                Body::Write { op, key, record, minted, fallback_for: stand_in_for, relay }
            }
            Self::Read { op, key, known, stand_in_for } => {
                Body::Read { op, key, known, fallback_for: stand_in_for }
            }
            Self::Scan { op, range, limit_bytes, fetches } => {
                Body::Scan { op, range, limit_bytes, is_streaming: fetches, order: None }
            }
            Self::Fetch { op, range, parts, held, limit_bytes } => {
                let parts = parts.into();
                Body::Fetch { op, range, parts, held: Box::new(held), since: None, limit_bytes }
            }
            Self::CompareReply { op, answers } => Body::CompareReply { op, answers, details: None },
            Self::Forward { op, request } => {
                Body::Forward { op, request: Box::new(request.into_typed()) }
            }
            Self::ForwardReply { op, response } => {
                Body::ForwardReply { op, response: response.into_typed() }
            }
            Self::Refused { op, failure } => Body::Refused { op, failure: failure.into_typed() },
            Self::RowChanged { op } => Body::ReplicaSetChanged { op },
        )
    }

    pub(super) fn from_typed(body: Body) -> Self {
        convert_message!(body, Body => Message,
            Body::FetchReply { op, rows, up_to, digest, sum, .. } => {
                Message::FetchReply { op, rows, up_to, digest, sum }
            }
            Body::Write { op, key, record, minted, fallback_for, relay } => {
                Self::Write { op, key, record, minted, stand_in_for: fallback_for, relay }
            }
            Body::Read { op, key, known, fallback_for } => {
                Self::Read { op, key, known, stand_in_for: fallback_for }
            }
            Body::Scan { op, range, limit_bytes, is_streaming, .. } => {
                Self::Scan { op, range, limit_bytes, fetches: is_streaming }
            }
            Body::CompareReply { op, answers, .. } => Self::CompareReply { op, answers },
            Body::Fetch { op, range, parts, held, limit_bytes, .. } => {
                Self::Fetch { op, range, parts: parts.into(), held: *held, limit_bytes }
            }
            Body::Forward { op, request } => {
                Self::Forward { op, request: Request::from_typed(*request) }
            }
            Body::ForwardReply { op, response } => {
                Self::ForwardReply { op, response: Response::from_typed(response) }
            }
            Body::Refused { op, failure } => {
                Self::Refused { op, failure: Failure::from_typed(failure) }
            }
            Body::ReplicaSetChanged { op } => Self::RowChanged { op },
            typed @ (Body::Leadership { .. }
            | Body::StrongKey { .. }
            | Body::StrongReply { .. }
            | Body::Checkpoint { .. }) => Self::from_typed(peer::encode(typed)),
            Body::Batch { .. } | Body::BatchReply { .. } => {
                unreachable!("only `Shard::flush` sends batches")
            }
            Body::Broadcast { .. } | Body::BroadcastReply { .. } => {
                unreachable!("`ShardOptions::audience` needs `Shard::step`")
            }
            Body::StrongRelay { .. } => unreachable!("`ShardOptions::batches` needs `Shard::step`"),
            Body::Stamped { .. } => unreachable!("`ShardOptions::histories` needs `Shard::step`"),
            Body::Targets { .. } | Body::TargetsReply { .. } => {
                unreachable!("`ShardOptions::openings` needs `Shard::step`")
            }
        )
    }
}
