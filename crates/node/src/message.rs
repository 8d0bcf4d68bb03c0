//! Messages between the shards of different nodes.

pub(crate) mod batch;
pub(crate) mod history;
pub(crate) mod repair;
pub(crate) mod strong;

use bytes::Bytes;
use kvorum_cluster::View;
use kvorum_merkle::{Answer, Listing, Mine, Part, Question};
use kvorum_record::{
    ActorId, Digest, KeyRange, KeyspaceId, NodeId, Outline, PeerShard, Record, ShardIndex,
    StoreSeq, StoredKey,
};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use crate::message::repair::{Details, Since, Targets, TreeNeed};
use crate::strong::Outcome;
use crate::{ClientRequest, ClientResponse, KeptHint, Op, RequestError};
use strong::{KeyRequest, Leadership, Reply};

/// A message between shards. Only they know its content.
#[derive(Clone, Debug, PartialEq)]
pub struct PeerMessage(pub(crate) Box<Body>);

// Larger values are moved by calls to `memcpy`.
const _: () = assert!(size_of::<Body>() <= 128);

impl PeerMessage {
    pub(crate) fn new(body: Body) -> Self {
        Self(Box::new(body))
    }

    pub(crate) fn into_body(self) -> Body {
        *self.0
    }

    /// The response that tells the requester of `op` that nothing was executed.
    #[must_use]
    pub fn refusal(op: Op, error: RequestError) -> Self {
        Self::new(Body::Refused { op, failure: error })
    }

    /// The operation that this message requests or responds to.
    #[must_use]
    pub fn op(&self) -> Op {
        self.0.op()
    }

    /// Whether this is a request. Its `op` is then the sender's, and fails if the message is lost.
    #[must_use]
    pub fn is_request(&self) -> bool {
        self.0.is_request()
    }

    /// Whether this asks a replica for a read or a write of its own. The time until the response
    /// then depends on that node alone, unlike that of a forwarded request.
    #[must_use]
    pub fn asks_replica(&self) -> bool {
        match &*self.0 {
            Body::Write { .. } | Body::Read { .. } | Body::StrongKey { .. } => true,
            Body::Batch { requests, .. } => requests.first() != Some(&(batch::Kind::Call as u8)),
            _ => false,
        }
    }

    /// Whether this responds to the request `op`, or to a part of the batch `op`.
    #[must_use]
    pub fn responds_to(&self, op: Op) -> bool {
        let batch_of = |op: Op| op.in_batch().map_or(op, |(key, _)| key.to_batch());
        !self.is_request() && batch_of(self.op()) == batch_of(op)
    }

    /// The approximate memory held while the message is queued, in bytes. Used to bound queues.
    #[must_use]
    pub fn weight(&self) -> usize {
        // The caller of a procedure has reserved its memory, so a queue need not drop it.
        if self.0.is_large_procedure() { 1 << 20 } else { self.0.weight() }
    }

    /// The partition whose shard must receive the message; `None` for responses, which name their
    /// shard, and for [batches](Self::batch_shards).
    #[must_use]
    pub fn partition(&self, view: &View) -> Option<PartitionId> {
        self.0.partition(view)
    }

    /// For a batch of requests, which of a node's `shards` must each receive a copy. Empty for all
    /// other messages.
    #[must_use]
    pub fn batch_shards(&self, shards: usize) -> Vec<ShardIndex> {
        let Body::Batch { requests, .. } = &*self.0 else { return Vec::new() };
        let mut owners = Vec::new();
        for entry in batch::entries(requests) {
            let owner = ShardIndex((usize::from(entry.partition.0) % shards) as u16);
            if !owners.contains(&owner) {
                owners.push(owner);
            }
        }
        owners
    }

    /// The requests of a batch, or its packed responses. Only for simulations.
    #[doc(hidden)]
    #[must_use]
    pub fn unbatched(&self) -> Vec<Self> {
        match &*self.0 {
            Body::Batch { op, requests } => (0..)
                .zip(batch::entries(requests))
                .filter_map(|(position, entry)| entry.unpack(requests, op.request_at(position)))
                .map(Self::new)
                .collect(),
            Body::BatchReply { op, others, .. } => {
                batch::responses(*op, others).map(Self::new).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The client request that this message forwards. Only for simulations.
    #[doc(hidden)]
    pub fn forwarded_mut(&mut self) -> Option<&mut ClientRequest> {
        if let Body::Forward { request, .. } = &mut *self.0 { Some(request) } else { None }
    }

    /// Whether this is a response that a [refusal](Self::refusal), which means "not applied", may
    /// replace.
    #[must_use]
    pub fn has_changed_nothing(&self) -> bool {
        match &*self.0 {
            Body::ReadReply { .. } | Body::ScanReply { .. } | Body::StrongReply { .. } => true,
            Body::ForwardReply { response, .. } => response.record().is_some(),
            _ => false,
        }
    }
}

/// The content of a [`PeerMessage`]. `op` identifies the requester's operation, and the response
/// echoes it. The methods match without a wildcard, so that a new variant gets every check.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Body {
    /// Asks the receiver to merge a record, and to respond once it is durable.
    Write {
        op: Op,
        key: StoredKey,
        record: Record,
        /// The timestamp issued for this write, which must not be too far ahead of the receiver's
        /// clock; `None` if the record only repeats an earlier write.
        minted: Option<Timestamp>,
        /// If the receiver is a fallback node: the replica for which it stores the record as a
        /// hint.
        fallback_for: Option<NodeId>,
        /// Replicas in the receiver's data centre to which it forwards the write.
        relay: Vec<NodeId>,
    },
    /// A [`Body::Write`] forwarded by another replica. The response goes to the coordinator.
    Relayed {
        coordinator: PeerShard,
        op: Op,
        key: StoredKey,
        record: Record,
        minted: Option<Timestamp>,
    },
    /// Acknowledges that the record, or a newer one, is durable on the sender.
    WriteReply {
        op: Op,
        /// The newest dot that the replica holds for the key. If it exceeds the record's dot, the
        /// write had no effect there, and the coordinator retries above it. (The timestamp alone
        /// would miss a winning version of another actor with an equal timestamp.)
        newest: Dot<ActorId>,
    },
    /// Requests a replica's record of a key.
    Read {
        op: Op,
        key: StoredKey,
        /// The digest of the requester's own record. A replica with the same record responds with
        /// [`Body::ReadSame`].
        known: Option<Digest>,
        /// If the receiver is a fallback node: the replica that it substitutes for. It then
        /// responds from the counted hints that it holds for any of the key's replicas.
        fallback_for: Option<NodeId>,
    },
    /// The replica's durable record equals the requester's.
    ReadSame { op: Op },
    /// The replica's durable record.
    ReadReply {
        op: Op,
        /// Includes tombstones and expired cells, which the coordinator filters after merging.
        record: Option<Record>,
    },
    /// Requests the receiver's hints for a key, for any of the key's replicas.
    ReadHints { op: Op, key: StoredKey },
    /// The sender's durable hints for the key.
    HintsReply { op: Op, hints: Vec<KeptHint> },
    /// Requests a page of the records in a range.
    Scan {
        op: Op,
        /// The range, which lies within one partition.
        range: KeyRange,
        /// The page ends when its keys and records reach this many bytes.
        limit_bytes: u32,
        /// Whether the requester is streaming the whole range, and wants a digest of each page. A
        /// recovering replica serves only scans of this kind.
        is_streaming: bool,
        /// Set for a keyspace with a placement.
        order: Option<RangeOrder>,
        /// If set, the page may leave out records that have no live value at this time.
        skips_as_of_ms: Option<u64>,
    },
    /// A page of the replica's durable records.
    ScanReply {
        op: Op,
        rows: Rows,
        /// Whether the range continues after the last entry.
        more: bool,
        /// The digest of the entries, if the requester is streaming.
        digest: Option<Digest>,
        /// Whether records without a live value may have been left out.
        has_skipped: bool,
    },
    /// Starts pulls. The shard of the first partition answers for those that it owns.
    Targets { op: Op, cursors: Vec<(PartitionId, Option<StoreSeq>)>, need: TreeNeed },
    /// The sender's last sequence number, and the state of those partitions.
    TargetsReply { op: Op, targets: Targets },
    /// Asks the receiver to compare parts of its Merkle trees with the requester's.
    Compare {
        op: Op,
        partition: PartitionId,
        /// The parts to compare, by keyspace.
        questions: Vec<Question<KeyspaceId>>,
    },
    /// The answers to as many of the questions as the replica handles in one response.
    CompareReply {
        op: Op,
        /// In the order of the questions.
        answers: Vec<Answer>,
        details: Option<Details>,
    },
    /// Requests the records in a range that the requester is missing.
    Fetch {
        op: Op,
        /// The range, which lies within one partition.
        range: KeyRange,
        /// Restricts the request to keys in these parts of the Merkle tree.
        parts: Box<[Part]>,
        /// A listing of the requester's records in those parts.
        held: Box<Listing>,
        /// Set by a pull with cursors, whose listing is wide.
        since: Option<Box<Since>>,
        /// The response ends when its keys and records reach this many bytes.
        limit_bytes: u32,
    },
    /// The records that the requester is missing, up to the key that the replica has reached.
    FetchReply {
        op: Op,
        rows: Rows,
        /// The last key examined; `None` if the whole range was.
        up_to: Option<StoredKey>,
        digest: Digest,
        /// The hash of the keyspace's Merkle tree. A requester with the same hash is now in sync.
        sum: Option<u64>,
        window: Option<Box<repair::WindowPage>>,
    },
    /// Asks the receiver to coordinate a request for a node that is not a replica. A request is
    /// forwarded at most once.
    Forward {
        op: Op,
        /// The client's request, with its remaining timeout.
        request: Box<ClientRequest>,
    },
    /// The outcome of a forwarded request.
    ForwardReply { op: Op, response: ClientResponse },
    /// The sender rejected a request without executing it.
    Refused {
        op: Op,
        /// The failure to return to the client if no other node can serve the request.
        failure: RequestError,
    },
    /// The request was not executed, because the requester's replica set version is out of date.
    /// This does not count towards a quorum. The requester retries once it has learned of the
    /// change.
    ReplicaSetChanged { op: Op },
    /// A request about the leader of a partition's strong keys.
    Leadership { op: Op, partition: PartitionId, request: Leadership },
    /// A request of a leader or a reader about a strong key.
    StrongKey { op: Op, key: StoredKey, request: KeyRequest },
    /// The response to one of those two.
    StrongReply { op: Op, reply: Reply },
    /// A leader's `StrongKey`, which the receiver also passes on `to` others in its data centre.
    /// For those, `to` is empty. All respond to the leader.
    StrongRelay { leader: PeerShard, to: Vec<NodeId>, request: Box<Body> },
    /// A `ScanReply` or a `FetchReply` with registers of a journal, and their history.
    Stamped { op: Op, standing: Box<history::Standing>, page: Box<Body> },
    /// A step of a garbage collection checkpoint. No operation awaits a response.
    Checkpoint { partition: PartitionId, message: kvorum_checkpoint::Message },
    /// Numbered items for a node's first shard. No operation awaits the response.
    Broadcast { packed: Bytes },
    /// Acknowledges them.
    BroadcastReply { op: Op, packed: Bytes },
    /// Requests of one kind. Each is checked and answered as if it had come alone.
    Batch { op: Op, requests: Bytes },
    /// The responses to a batch that have become ready together.
    BatchReply {
        op: Op,
        /// The positions of the requests that need no more than an acknowledgement, as bits.
        acknowledged: u64,
        others: Bytes,
    },
}

/// How a replica reads its page of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RangeOrder {
    pub(crate) reverse: bool,
    /// The page ends after this many live records.
    pub(crate) limit_rows: u32,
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

/// The pattern of all responses, which may bind their `op`.
macro_rules! response {
    ($($op:pat)?) => {
        Body::WriteReply { $(op: $op,)? .. }
            | Body::ReadSame { $(op: $op,)? .. }
            | Body::ReadReply { $(op: $op,)? .. }
            | Body::HintsReply { $(op: $op,)? .. }
            | Body::ScanReply { $(op: $op,)? .. }
            | Body::TargetsReply { $(op: $op,)? .. }
            | Body::CompareReply { $(op: $op,)? .. }
            | Body::FetchReply { $(op: $op,)? .. }
            | Body::ForwardReply { $(op: $op,)? .. }
            | Body::StrongReply { $(op: $op,)? .. }
            | Body::Stamped { $(op: $op,)? .. }
            | Body::BatchReply { $(op: $op,)? .. }
            | Body::BroadcastReply { $(op: $op,)? .. }
            | Body::Refused { $(op: $op,)? .. }
            | Body::ReplicaSetChanged { $(op: $op,)? .. }
    };
}
pub(crate) use response;

/// The data that a message is about, which decides its shard and its checks.
enum Subject<'a> {
    Key(&'a StoredKey),
    Range(&'a KeyRange),
    Partition(PartitionId),
    Request(&'a ClientRequest),
    /// A response, or a batch.
    Nothing,
}

impl Body {
    /// A write of a record that has been issued before, to one of its replicas.
    pub(crate) fn repeated_write(op: Op, key: StoredKey, record: Record) -> Self {
        Self::Write { op, key, record, minted: None, fallback_for: None, relay: Vec::new() }
    }

    /// The response to a request about a strong key or a leader, if this is one.
    pub(crate) fn into_strong_reply(self) -> Option<strong::Reply> {
        match self {
            Self::StrongReply { reply, .. } => Some(reply),
            _ => None,
        }
    }

    /// The class of connection that carries this message.
    pub(crate) fn lane(&self) -> Lane {
        use Body::{Compare, CompareReply, Fetch, FetchReply, Scan, ScanReply};
        if let Self::StrongRelay { request, .. } = self {
            return request.lane();
        }
        let is_bulk = matches!(self, Scan { .. } | Compare { .. } | Fetch { .. })
            || matches!(self, ScanReply { .. } | CompareReply { .. } | FetchReply { .. })
            || matches!(self, Self::Targets { .. } | Self::TargetsReply { .. })
            || matches!(self, Self::Stamped { .. })
            || matches!(self, Self::Broadcast { packed } if packed.len() > 1 << 20)
            // Probes must not queue behind the parts of a large commit.
            || matches!(self, Self::StrongKey { request: KeyRequest::Journal(request), .. }
                if request.weight() > 1 << 20);
        if is_bulk || self.is_large_procedure() { Lane::Bulk } else { Lane::Requests }
    }

    /// Nothing else that is forwarded can be this large.
    fn is_large_procedure(&self) -> bool {
        matches!(
            self,
            Self::Forward { .. } | Self::ForwardReply { response: ClientResponse::Outcome(_), .. }
        ) && self.weight() > 4 << 20
    }

    pub(crate) fn op(&self) -> Op {
        match self {
            Self::Write { op, .. }
            | Self::Relayed { op, .. }
            | Self::Read { op, .. }
            | Self::ReadHints { op, .. }
            | Self::Scan { op, .. }
            | Self::Targets { op, .. }
            | Self::Compare { op, .. }
            | Self::Fetch { op, .. }
            | Self::Forward { op, .. }
            | Self::Leadership { op, .. }
            | Self::StrongKey { op, .. }
            | Self::Batch { op, .. }
            | response!(op) => *op,
            Self::StrongRelay { request, .. } => request.op(),
            Self::Broadcast { .. } | Self::Checkpoint { .. } => Op::UNNAMED,
        }
    }

    pub(crate) fn is_request(&self) -> bool {
        match self {
            Self::StrongRelay { to, .. } => !to.is_empty(),
            _ => !matches!(self, response!() | Self::Relayed { .. }),
        }
    }

    /// Whether handling this message may append to the log.
    pub(crate) fn needs_log(&self) -> bool {
        match self {
            Self::Write { .. }
            | Self::Relayed { .. }
            | Self::Leadership { .. }
            | Self::StrongKey { .. }
            | Self::StrongRelay { .. }
            | Self::Checkpoint { .. }
            | Self::Batch { .. }
            | Self::Forward { .. } => true,
            Self::Read { .. }
            | Self::ReadHints { .. }
            | Self::Scan { .. }
            | Self::Targets { .. }
            | Self::Compare { .. }
            | Self::Fetch { .. }
            | Self::Broadcast { .. }
            | response!() => false,
        }
    }

    fn subject(&self) -> Subject<'_> {
        match self {
            Self::Write { key, .. }
            | Self::Relayed { key, .. }
            | Self::Read { key, .. }
            | Self::ReadHints { key, .. }
            | Self::StrongKey { key, .. } => Subject::Key(key),
            Self::Scan { range, .. } | Self::Fetch { range, .. } => Subject::Range(range),
            Self::Compare { partition, .. }
            | Self::Leadership { partition, .. }
            | Self::Checkpoint { partition, .. } => Subject::Partition(*partition),
            Self::Targets { cursors, .. } => {
                cursors.first().map_or(Subject::Nothing, |(first, _)| Subject::Partition(*first))
            }
            Self::Broadcast { .. } => Subject::Partition(PartitionId(0)),
            Self::StrongRelay { request, .. } => request.subject(),
            Self::Forward { request, .. } => Subject::Request(request),
            Self::Batch { .. } | response!() => Subject::Nothing,
        }
    }

    pub(crate) fn partition(&self, view: &View) -> Option<PartitionId> {
        match self.subject() {
            Subject::Key(key) => Some(key.partition()),
            Subject::Range(range) => range.place().map(|(_, partition)| partition),
            Subject::Partition(partition) => Some(partition),
            Subject::Request(request) => request.partition(view),
            Subject::Nothing => None,
        }
    }

    /// The storage id that must be current on the receiver. Repair and hints may have any.
    pub(crate) fn storage_id(&self) -> Option<KeyspaceId> {
        if let Self::ReadHints { .. } | Self::Fetch { .. } | Self::Scan { is_streaming: true, .. } =
            self
        {
            return None;
        }
        match self.subject() {
            Subject::Key(key) => Some(key.keyspace()),
            Subject::Range(range) => range.place().map(|(id, _)| id),
            Subject::Partition(_) | Subject::Request(_) | Subject::Nothing => None,
        }
    }

    /// Whether this is a request on behalf of a client, to which background work yields.
    pub(crate) fn is_load(&self) -> bool {
        match self.subject() {
            Subject::Key(key) => {
                self.is_request() && key.keyspace() != kvorum_record::HINTS_KEYSPACE
            }
            Subject::Request(_) => true,
            Subject::Range(_) | Subject::Partition(_) | Subject::Nothing => false,
        }
    }

    /// Detaches a request from its receive buffer, so that it can be kept for a while.
    pub(crate) fn detach(&mut self) {
        match self {
            Self::Write { key, record, .. }
            | Self::Relayed { key, record, .. }
            | Self::StrongKey { key, request: KeyRequest::Accept(record), .. } => {
                *key = key.detached();
                *record = record.detached();
            }
            Self::Read { key, .. } | Self::ReadHints { key, .. } | Self::StrongKey { key, .. } => {
                *key = key.detached();
            }
            Self::StrongRelay { request, .. } => request.detach(),
            Self::Scan { .. }
            | Self::Targets { .. }
            | Self::Compare { .. }
            | Self::Fetch { .. }
            | Self::Forward { .. }
            | Self::Leadership { .. }
            | Self::Checkpoint { .. }
            | Self::Batch { .. }
            | Self::Broadcast { .. }
            | response!() => {}
        }
    }

    pub(crate) fn weight(&self) -> usize {
        const FRAME: usize = 48;
        let content = match self {
            Self::StrongKey { request: KeyRequest::Journal(request), .. } => request.weight(),
            Self::Write { key, record, .. }
            | Self::Relayed { key, record, .. }
            | Self::StrongKey { key, request: KeyRequest::Accept(record), .. } => {
                key.as_bytes().len() + record.as_bytes().len()
            }
            Self::Read { key, .. } | Self::ReadHints { key, .. } | Self::StrongKey { key, .. } => {
                key.as_bytes().len()
            }
            Self::ReadReply { record, .. }
            | Self::StrongReply { reply: Reply::Record(record), .. } => {
                record.as_ref().map_or(0, |record| record.as_bytes().len())
            }
            Self::HintsReply { hints, .. } => {
                hints.iter().map(|hint| 16 + hint.versions.len() * size_of::<Outline>()).sum()
            }
            Self::StrongRelay { request, .. } => request.weight(),
            Self::Stamped { standing, page, .. } => {
                prost::Message::encoded_len(standing) + page.weight()
            }
            Self::StrongReply { reply: Reply::Standings(standings), .. } => {
                prost::Message::encoded_len(standings)
            }
            Self::Targets { cursors, .. } => size_of_val(&cursors[..]),
            Self::TargetsReply { targets, .. } => {
                targets.partitions.iter().map(|summary| 64 + 4 * summary.changed.len()).sum()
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
            Self::Batch { requests: packed, .. }
            | Self::BatchReply { others: packed, .. }
            | Self::Broadcast { packed }
            | Self::BroadcastReply { packed, .. } => packed.len(),
            Self::Forward { request, .. } => {
                use crate::ClientOperation::{
                    Broadcast, Command, Delete, Get, Put, Range, Scan, Why,
                };
                match &request.operation {
                    Put { key, value, context, .. } => key.len() + value.len() + context.len(),
                    Delete { key, context, .. } => key.len() + context.len(),
                    Get { key, .. } | Why { key } => key.len(),
                    Command(command) => command.key.len() + command.command.bytes(),
                    Range(range) => range.prefix.len(),
                    Broadcast(_) => 0,
                    Scan(scan) => scan.prefix.len() + scan.after.as_ref().map_or(0, Bytes::len),
                }
            }
            Self::ForwardReply { response, .. } => match response {
                ClientResponse::Value { record, context, .. }
                | ClientResponse::Outcome(Outcome { found: record, output: context, .. }) => {
                    record.as_ref().map_or(0, |record| record.as_bytes().len()) + context.len()
                }
                ClientResponse::Written { .. }
                | ClientResponse::Why(_)
                | ClientResponse::Broadcast { .. } => 0,
                ClientResponse::Page { rows, .. } => {
                    rows.iter().map(|(key, record)| key.len() + record.as_bytes().len() + 16).sum()
                }
                ClientResponse::Failed(failure) => failure.message.len(),
            },
            Self::WriteReply { .. }
            | Self::ReadSame { .. }
            | Self::ReplicaSetChanged { .. }
            | Self::StrongReply { .. }
            | Self::Leadership { .. }
            | Self::Checkpoint { .. } => 0,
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

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_record::Status;

    #[test]
    fn the_outcome_of_an_applied_update_never_becomes_a_refusal() {
        let found = Record::lww(Dot { time: Timestamp::MIN, actor: ActorId(0) }, Some(b"v"), None);
        let applied = Outcome { status: Status::Applied, ..Outcome::unapplied(None) };
        for (outcome, may_refuse) in [(Outcome::unapplied(Some(found)), true), (applied, false)] {
            for response in [outcome.clone().into_value(), ClientResponse::Outcome(outcome)] {
                let reply = PeerMessage::new(Body::ForwardReply { op: Op::from_bits(1), response });
                assert_eq!(reply.has_changed_nothing(), may_refuse);
            }
        }
    }
}
