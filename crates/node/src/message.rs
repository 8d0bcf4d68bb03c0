//! Messages between nodes. The server encodes them as protobuf frames; the simulation passes them
//! unencoded.

use bytes::Bytes;
use kvorum_gossip as gossip;
use kvorum_merkle::{Answer, Listing, Mine, Part, Question};
use kvorum_paxos::Ballot;
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};
use std::sync::Arc;

use crate::control::Remembered;
use crate::{
    ActorId, Address, Candidate, Cluster, ClusterId, ClusterVersion, DirectoryId, Failure,
    KeptHint, KeyRange, KeyspaceId, NodeId, Op, Outline, PeerShard, Record, Request, Response,
    StoredKey,
};

/// A message between data shards. `op` identifies the sender's operation, and the response echoes
/// it.
#[derive(Clone, Debug, PartialEq)]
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

/// A 128-bit digest of a record or a page of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub [u8; 16]);

impl Digest {
    /// Hashes byte strings together with their lengths.
    pub(crate) fn of<'a>(parts: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut hasher = blake3::Hasher::new();
        for part in parts {
            hasher.update(&(part.len() as u64).to_be_bytes());
            hasher.update(part);
        }
        let mut digest = [0; 16];
        digest.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
        Self(digest)
    }

    /// The digest of a page of entries.
    #[must_use]
    pub fn of_rows(rows: &Rows) -> Self {
        Self::of(
            rows.iter()
                .flat_map(|(key, record)| [key.as_bytes().as_ref(), record.as_bytes().as_ref()]),
        )
    }
}

/// Stored keys with their records, in key order.
pub type Rows = Vec<(StoredKey, Record)>;

/// The class of peer connection that carries a message. Each class has its own connection, so that
/// a scan page never delays a write, and a write never delays a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Membership and layout.
    Control,
    /// Reads and writes.
    Requests,
    /// Scans, anti-entropy and streaming.
    Bulk,
}

impl Message {
    /// The class of connection that carries this message.
    #[must_use]
    pub fn lane(&self) -> Lane {
        match self {
            Self::Scan { .. }
            | Self::ScanReply { .. }
            | Self::Compare { .. }
            | Self::CompareReply { .. }
            | Self::Fetch { .. }
            | Self::FetchReply { .. } => Lane::Bulk,
            _ => Lane::Requests,
        }
    }

    /// The operation that this message requests or responds to.
    #[must_use]
    pub fn op(&self) -> Op {
        match self {
            Self::Write { op, .. }
            | Self::Relayed { op, .. }
            | Self::ReadSame { op }
            | Self::WriteReply { op, .. }
            | Self::Read { op, .. }
            | Self::ReadReply { op, .. }
            | Self::ReadHints { op, .. }
            | Self::HintsReply { op, .. }
            | Self::Scan { op, .. }
            | Self::ScanReply { op, .. }
            | Self::Compare { op, .. }
            | Self::CompareReply { op, .. }
            | Self::Fetch { op, .. }
            | Self::FetchReply { op, .. }
            | Self::Forward { op, .. }
            | Self::ForwardReply { op, .. }
            | Self::Refused { op, .. }
            | Self::RowChanged { op } => *op,
        }
    }

    /// Whether this is a request. Its `op` is then the sender's, and fails if the message is lost.
    #[must_use]
    pub fn is_request(&self) -> bool {
        use Message::{Compare, Fetch, Forward, Read, ReadHints, Scan, Write};
        matches!(
            self,
            Write { .. }
                | Read { .. }
                | ReadHints { .. }
                | Scan { .. }
                | Compare { .. }
                | Fetch { .. }
                | Forward { .. }
        )
    }

    /// Detaches the message from its receive buffer, if it is of a kind that may be kept for a
    /// while.
    pub(crate) fn detached(mut self) -> Self {
        match &mut self {
            Self::Write { key, record, .. } | Self::Relayed { key, record, .. } => {
                (*key, *record) = (key.detached(), record.detached());
            }
            Self::Read { key, .. } | Self::ReadHints { key, .. } => *key = key.detached(),
            _ => {}
        }
        self
    }

    /// The approximate memory held while the message is queued, in bytes. Used to bound queues.
    #[must_use]
    pub fn weight(&self) -> usize {
        const FRAME: usize = 48;
        let content = match self {
            Self::Write { key, record, .. } | Self::Relayed { key, record, .. } => {
                key.as_bytes().len() + record.as_bytes().len()
            }
            Self::Read { key, .. } | Self::ReadHints { key, .. } => key.as_bytes().len(),
            Self::ReadReply { record, .. } => {
                record.as_ref().map_or(0, |record| record.as_bytes().len())
            }
            Self::HintsReply { hints, .. } => {
                hints.iter().map(|hint| 16 + hint.versions.len() * size_of::<Outline>()).sum()
            }
            Self::Compare { questions, .. } => questions.iter().map(question_weight).sum(),
            Self::CompareReply { answers, .. } => answers.iter().map(answer_weight).sum(),
            Self::Fetch { range, parts, held, .. } => {
                range.start.len() + parts.len() * size_of::<Part>() + held.len() * 16
            }
            Self::ScanReply { rows, .. } | Self::FetchReply { rows, .. } => {
                rows.iter().map(|(key, record)| row_weight(key, record)).sum()
            }
            Self::Scan { range, .. } => range.start.len(),
            Self::Forward { request, .. } => {
                use crate::Operation::{Delete, Get, Put, Scan, Why};
                match &request.operation {
                    Put { key, value, context, .. } => key.len() + value.len() + context.len(),
                    Delete { key, context, .. } => key.len() + context.len(),
                    Get { key, .. } | Why { key } => key.len(),
                    Scan(scan) => scan.prefix.len() + scan.after.as_ref().map_or(0, Bytes::len),
                }
            }
            Self::ForwardReply { response, .. } => match response {
                Response::Value { record, context, .. } => {
                    record.as_ref().map_or(0, |record| record.as_bytes().len()) + context.len()
                }
                Response::Written { .. } | Response::Why(_) => 0,
                Response::Page { rows, .. } => {
                    rows.iter().map(|(key, record)| key.len() + record.as_bytes().len() + 16).sum()
                }
                Response::Failed(failure) => failure.message.len(),
            },
            Self::WriteReply { .. } | Self::ReadSame { .. } | Self::RowChanged { .. } => 0,
            Self::Refused { failure, .. } => failure.message.len(),
        };
        FRAME + content
    }
}

/// The approximate size of an answer, in bytes.
pub(crate) fn answer_weight(answer: &Answer) -> usize {
    if let Answer::Checks(checks) = answer { 2 + 2 * checks.len() } else { 2 }
}

/// The approximate size of a question, in bytes.
pub(crate) fn question_weight(question: &Question<KeyspaceId>) -> usize {
    const NAME: usize = 8;
    match &question.mine {
        Mine::Sum(_) => NAME + 8,
        Mine::Checks(checks) => NAME + 2 * checks.len(),
    }
}

/// The bytes that one entry counts against a page's size limit.
#[must_use]
pub fn row_weight(key: &StoredKey, record: &Record) -> usize {
    key.as_bytes().len() + record.as_bytes().len() + 16
}

/// A message between the control planes of two nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct ControlMessage {
    /// The sender's cluster; `None` until it has joined one.
    pub cluster: Option<ClusterId>,
    /// The sender.
    pub from: NodeId,
    /// The address for responses.
    pub reply_to: Address,
    /// The sender's wall clock at the time of sending, in milliseconds since the Unix epoch.
    pub clock_ms: u64,
    /// The content.
    pub body: ControlBody,
}

/// The content of a [`ControlMessage`].
#[derive(Clone, Debug, PartialEq)]
pub enum ControlBody {
    /// A gossip message.
    Gossip(gossip::Message<NodeId, Address>),
    /// Sent to a seed by a node without a cluster. Marks the seed as an initial member, and asks it
    /// to identify itself.
    Greet {
        /// The address by which the sender knows the receiver.
        at: Address,
    },
    /// The response to [`ControlBody::Greet`].
    Greeted {
        /// The address from the greeting.
        at: Address,
        /// The sender.
        founder: Candidate,
        /// The sender's seeds, which are initial members too.
        seeds: Vec<Address>,
    },
    /// Requests the last known address of the member with this name. The requester may be that
    /// member, after losing its data directory.
    Locate {
        /// The member's name.
        name: Arc<str>,
    },
    /// The response to [`ControlBody::Locate`].
    Located {
        /// The requested name; empty if the address is known only as a seed.
        name: Arc<str>,
        /// The peer address.
        address: Address,
    },
    /// Requests the cluster state if it is newer than the requester's.
    FetchCluster {
        /// The requester's version.
        have: ClusterVersion,
    },
    /// A decided cluster state.
    Cluster(Arc<Cluster>),
    /// A Paxos prepare or accept request.
    AskVote {
        /// The version being decided.
        version: ClusterVersion,
        /// The voter's data directory. A node running on a different one does not vote.
        directory: DirectoryId,
        /// The request.
        request: VoteRequest,
    },
    /// The response to [`ControlBody::AskVote`].
    Vote {
        /// The version being decided.
        version: ClusterVersion,
        /// The voter's response.
        answer: VoteAnswer,
    },
    /// Requests the receiver's record of the earlier processes of the sender's node.
    Recall {
        /// The actor id of the requesting process.
        actor: ActorId,
    },
    /// The response to [`ControlBody::Recall`].
    Recalled(Remembered),
}

/// A Paxos request to a voter.
pub type VoteRequest = kvorum_paxos::Request<Ballot<ActorId>, Arc<Cluster>>;
/// A voter's response.
pub type VoteAnswer = kvorum_paxos::Answer<Ballot<ActorId>, Arc<Cluster>>;

impl ControlBody {
    /// Whether this message is exchanged between nodes that have no cluster yet.
    pub(crate) fn is_bootstrap_message(&self) -> bool {
        matches!(
            self,
            Self::Greet { .. } | Self::Greeted { .. } | Self::AskVote { .. } | Self::Vote { .. }
        )
    }
}
