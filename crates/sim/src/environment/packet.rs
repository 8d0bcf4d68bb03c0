//! A shard's message in transit: its encoded frame, and what faults and counters select it by.

use core::time::Duration;

use bytes::Bytes;
use kvorum_checkpoint as checkpoint;
use kvorum_cluster::View;
use kvorum_node::PeerMessage;
use kvorum_record::{PeerShard, Record, RowVersion};
use kvorum_register as register;
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;
use kvorum_wire::v1;
use prost::Message as _;
use v1::frame::Message as Wire;

#[derive(Clone, Debug)]
pub(crate) struct Packet {
    frame: Bytes,
    /// The requests or packed responses of a batch, or else the message itself. Never empty.
    pub(crate) parts: Vec<Part>,
    /// What the frame rounds off a forwarded request's timeout. Simulated timeouts are exact.
    pub(crate) timeout_fraction: Duration,
}

/// One request or response.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) content: Content,
    /// `None` for a response.
    pub(crate) partition: Option<PartitionId>,
    /// The sender's version of that partition's replica set when the packet left.
    row: Option<RowVersion>,
    /// The record that it writes or proposes.
    pub(crate) record: Option<Record>,
}

/// The kind of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Content {
    /// A write, a hint, a read repair, or a request about a strong key.
    Write {
        minted: Option<Timestamp>,
        is_fallback: bool,
    },
    /// A write that another replica has passed on.
    Relayed,
    /// A request about a partition's leader, and its message for the register, if any.
    Leadership(Option<register::Message>),
    /// A leader's request to confirm its term for reads.
    TermConfirmation,
    Checkpoint(checkpoint::Message),
    /// A request of anti-entropy or streaming.
    Pull,
    /// A forwarded request or command.
    Forward,
    ForwardReply,
    Broadcast,
    /// The response to a request that was not executed. It is never part of a batch.
    Rejection,
    Other,
}

impl Packet {
    /// Encodes a message.
    pub(crate) fn encode(
        mut message: PeerMessage,
        to: PeerShard,
        row: RowVersion,
        view: &View,
    ) -> Self {
        let nanos = message.forwarded_mut().map_or(0, |request| request.timeout.subsec_nanos());
        let mut parts = Vec::new();
        for inner in message.unbatched() {
            let partition = inner.partition(view);
            parts.push(Part::of(&inner.into_frame(to, row), partition, view));
        }
        let partition = message.partition(view);
        let frame = message.into_frame(to, row);
        if parts.is_empty() {
            parts.push(Part::of(&frame, partition, view));
        }
        Self {
            frame: frame.encode_to_vec().into(),
            parts,
            timeout_fraction: Duration::new(0, nanos % 1_000_000),
        }
    }

    pub(crate) fn decode(&self) -> v1::Frame {
        v1::Frame::decode(self.frame.clone()).expect("an encoded frame must decode")
    }

    /// The part by which faults select the packet, since a batch holds one kind.
    pub(crate) fn first(&self) -> &Part {
        &self.parts[0]
    }

    pub(crate) fn has_several_requests(&self) -> bool {
        self.parts.len() > 1 && self.first().partition.is_some()
    }
}

impl Part {
    fn of(frame: &v1::Frame, partition: Option<PartitionId>, view: &View) -> Self {
        let body = frame.message.as_ref().expect("a shard's frame has a message");
        if let Wire::StrongRelay(relay) = body {
            let message = relay.request.clone().map(Wire::StrongKey);
            let part = Self::of(&v1::Frame { message, ..*frame }, partition, view);
            return Self { content: Content::Relayed, ..part };
        }
        let record = record_in(body);
        Self {
            content: content_of(body).expect("a shard's frame is well-formed"),
            partition,
            row: partition.map(|partition| view.row_version(partition)),
            record,
        }
    }

    /// Whether a receiver with this view has another version of the replica set than the sender.
    pub(crate) fn crosses_layouts(&self, view: &View) -> bool {
        view.layout.is_some()
            && self.row != self.partition.map(|partition| view.row_version(partition))
    }

    /// Whether it may change a replica's records, promises or marks in this partition.
    pub(crate) fn writes_to(&self, partition: PartitionId) -> bool {
        self.partition == Some(partition)
            && matches!(
                self.content,
                Content::Write { .. }
                    | Content::Relayed
                    | Content::Leadership(_)
                    | Content::Checkpoint(_)
            )
    }

    /// The time of its record, or 0.
    pub(crate) fn time_ms(&self) -> u64 {
        self.record.as_ref().map_or(0, |record| record.time().millis())
    }
}

pub(crate) fn message_in(frame: v1::Frame) -> PeerMessage {
    PeerMessage::from_frame(frame).expect("the network corrupts no frame")
}

fn record_in(body: &Wire) -> Option<Record> {
    let bytes = match body {
        Wire::Write(write) => &write.record,
        Wire::Relayed(write) => &write.record,
        Wire::StrongKey(strong) => match &strong.request {
            Some(v1::strong_key::Request::Accept(record)) => record,
            Some(v1::strong_key::Request::Journal(access)) => &access.accept.first()?.record,
            _ => return None,
        },
        _ => return None,
    };
    Record::parse(bytes.clone()).ok()
}

fn content_of(body: &Wire) -> Option<Content> {
    Some(match body {
        Wire::Write(write) => {
            let minted = write.minted.map(Timestamp::from_bits);
            Content::Write { minted, is_fallback: write.stand_in_for.is_some() }
        }
        Wire::StrongKey(strong)
            if matches!(strong.request, Some(v1::strong_key::Request::Confirm(_))) =>
        {
            Content::TermConfirmation
        }
        Wire::StrongKey(_) => Content::Write { minted: None, is_fallback: false },
        Wire::Relayed(_) => Content::Relayed,
        Wire::Leadership(v1::Leadership {
            request: Some(v1::leadership::Request::Standings(_)),
            ..
        }) => Content::Pull,
        Wire::Leadership(leadership) => Content::Leadership(match &leadership.request {
            Some(v1::leadership::Request::Register(bytes)) => {
                register::Message::decode(&mut &bytes[..])
            }
            _ => None,
        }),
        Wire::Checkpoint(step) => {
            Content::Checkpoint(checkpoint::Message::from_bytes(&step.message)?)
        }
        Wire::Targets(_) | Wire::Compare(_) | Wire::Fetch(_) => Content::Pull,
        Wire::Scan(scan) if scan.fetches => Content::Pull,
        Wire::Forward(_) | Wire::Command(_) => Content::Forward,
        Wire::ForwardReply(_) | Wire::Outcome(_) => Content::ForwardReply,
        Wire::Broadcast(_) => Content::Broadcast,
        Wire::Refused(_) | Wire::RowChanged(_) => Content::Rejection,
        _ => Content::Other,
    })
}
