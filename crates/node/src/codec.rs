//! Converts the messages of shards to and from the frames of the peer protocol. No other module
//! knows a protobuf type. For Kvorum's own crates: not a stable interface.

pub mod client;
mod command;
pub mod error_text;
mod forward;
mod journal;
mod repair;
mod strong;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use kvorum_merkle::{BadListing, Listing};
use kvorum_record::{
    ActorId, BadRecord, BadStoredKey, Digest, HINTS_KEYSPACE, KeyRange, NodeId, Outline, PeerShard,
    Record, RowVersion, ShardIndex, StoredKey,
};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};
use kvorum_wire::v1;
use v1::frame::Message as Wire;

use crate::message::repair::{Details, Since, WindowPage};
use crate::message::{RangeOrder, batch};
use crate::{Body, ClientResponse, KeptHint, Op, PeerMessage, RequestError, Rows};
use client::{error_from_wire, error_to_wire};

/// A frame that cannot be decoded, because it is corrupt or comes from a newer peer.
#[derive(Debug, thiserror::Error)]
#[error("cannot decode a frame from a peer: {0}")]
pub struct BadFrame(String);

macro_rules! bad_frame_from {
    ($($error:ty),*) => {$(
        impl From<$error> for BadFrame {
            fn from(error: $error) -> Self {
                Self(error.to_string())
            }
        }
    )*};
}
bad_frame_from!(BadListing, BadRecord, BadStoredKey, RequestError);

impl PeerMessage {
    /// Encodes the message. For a response, `to` is the requesting shard. The timeout is filled in
    /// when the frame is sent.
    #[doc(hidden)]
    #[must_use]
    pub fn into_frame(self, to: PeerShard, row: RowVersion) -> v1::Frame {
        encode(self.into_body(), to.shard, row)
    }

    /// Decodes a frame.
    ///
    /// # Errors
    /// The frame is malformed, or has no message that this version knows.
    #[doc(hidden)]
    pub fn from_frame(frame: v1::Frame) -> Result<Self, BadFrame> {
        decode(frame).map(Self::new)
    }
}

/// For a response or a relayed write, the requesting shard.
pub fn shard_of(frame: &v1::Frame) -> Result<ShardIndex, BadFrame> {
    narrow(frame.shard, "shard").map(ShardIndex)
}

/// Whether a frame is a request; see [`PeerMessage::is_request`].
pub fn is_request(frame: &v1::Frame) -> bool {
    if let Some(Wire::StrongRelay(relay)) = &frame.message {
        return !relay.to.is_empty();
    }
    matches!(
        frame.message,
        Some(
            Wire::Write(_)
                | Wire::Read(_)
                | Wire::ReadHints(_)
                | Wire::Scan(_)
                | Wire::Targets(_)
                | Wire::Compare(_)
                | Wire::Fetch(_)
                | Wire::Forward(_)
                | Wire::Leadership(_)
                | Wire::StrongKey(_)
                | Wire::Checkpoint(_)
                | Wire::Command(_)
                | Wire::Batch(_)
                | Wire::Broadcast(_)
        )
    )
}

/// The stored keys whose records the receiver of a frame is likely to read.
pub fn keys_to_load(frame: &v1::Frame) -> impl Iterator<Item = &[u8]> {
    let key = match &frame.message {
        Some(Wire::Write(write)) => Some(&write.stored_key[..]),
        Some(Wire::Read(read)) => Some(&read.stored_key[..]),
        _ => None,
    };
    let packed = if let Some(Wire::Batch(packed)) = &frame.message { &packed[..] } else { &[] };
    key.into_iter().chain(batch::entries(packed).map(|entry| entry.key))
}

fn encode(body: Body, mut shard: ShardIndex, row: RowVersion) -> v1::Frame {
    let op = body.op().to_bits();
    let message = match body {
        Body::Write { key, record, minted, fallback_for, relay, .. } => {
            Wire::Write(Box::new(v1::Write {
                stored_key: key.as_bytes().clone(),
                record: record.as_bytes().clone(),
                minted: minted.map(Timestamp::to_bits),
                stand_in_for: fallback_for.map(|node| node.0),
                relay: relay.into_iter().map(|node| node.0).collect(),
            }))
        }
        Body::Relayed { coordinator, key, record, minted, .. } => {
            shard = coordinator.shard;
            Wire::Relayed(v1::RelayedWrite {
                coordinator: coordinator.node.0,
                stored_key: key.as_bytes().clone(),
                record: record.as_bytes().clone(),
                minted: minted.map(Timestamp::to_bits),
            })
        }
        Body::WriteReply { newest, .. } => Wire::WriteReply(v1::WriteReply {
            timestamp: newest.time.to_bits(),
            actor: newest.actor.0,
        }),
        Body::Read { key, known, fallback_for, .. } => Wire::Read(v1::Read {
            stored_key: key.as_bytes().clone(),
            known: digest_to_wire(known),
            stand_in_for: fallback_for.map(|node| node.0),
        }),
        Body::ReadSame { .. } => Wire::ReadSame(v1::ReadSame {}),
        Body::ReadReply { record, .. } => Wire::ReadReply(v1::ReadReply {
            record: record.map(|record| record.as_bytes().clone()),
        }),
        Body::ReadHints { key, .. } => {
            Wire::ReadHints(v1::ReadHints { stored_key: key.as_bytes().clone() })
        }
        Body::HintsReply { hints, .. } => Wire::HintsReply(v1::HintsReply {
            hints: hints.into_iter().map(hint_to_wire).collect(),
        }),
        Body::Scan {
            range: KeyRange { start, after_start, end },
            limit_bytes,
            is_streaming,
            order,
            skips_as_of_ms,
            ..
        } => Wire::Scan(v1::Scan {
            start,
            after_start,
            end,
            limit_bytes,
            fetches: is_streaming,
            limit_rows: order.map(|order| order.limit_rows),
            reverse: order.is_some_and(|order| order.reverse),
            skips_as_of_ms,
        }),
        Body::ScanReply { rows, more, digest, has_skipped, .. } => {
            Wire::ScanReply(Box::new(v1::ScanReply {
                has_skipped,
                rows: rows_to_wire(rows),
                more,
                digest: digest_to_wire(digest),
                standing: bytes::Bytes::new(),
            }))
        }
        Body::Stamped { standing, page, .. } => {
            let mut frame = encode(*page, shard, row);
            let field = standing_in(&mut frame).expect("only pages are stamped");
            *field = prost::Message::encode_to_vec(&standing).into();
            return frame;
        }
        Body::Compare { partition, questions, .. } => Wire::Compare(v1::Compare {
            partition: partition.0.into(),
            questions: questions.iter().map(repair::question_to_wire).collect(),
        }),
        Body::CompareReply { answers, details, .. } => {
            Wire::CompareReply(Box::new(repair::answers_to_wire(&answers, details)))
        }
        Body::Targets { cursors, need, .. } => {
            Wire::Targets(repair::cursors_to_wire(cursors, need))
        }
        Body::TargetsReply { targets, .. } => Wire::TargetsReply(repair::targets_to_wire(targets)),
        Body::Fetch { range, parts, held, since, limit_bytes, .. } => {
            let KeyRange { start, after_start, end } = range;
            let (salt, held) = held.to_bytes();
            Wire::Fetch(Box::new(v1::Fetch {
                start,
                after_start,
                end,
                parts: parts.into_iter().map(repair::part_to_wire).collect(),
                salt,
                held: held.into(),
                limit_bytes,
                since: since.as_ref().map(|since| since.sequence),
                window_bytes: since.as_ref().map_or(0, |since| since.window_bytes),
                target: since.and_then(|since| since.target).map(repair::seq_to_wire),
            }))
        }
        Body::FetchReply { rows, up_to, digest, sum, window, .. } => {
            Wire::FetchReply(Box::new(v1::FetchReply {
                rows: rows_to_wire(rows),
                up_to: up_to.map(|key| key.as_bytes().clone()),
                digest: digest_to_wire(Some(digest)),
                sum,
                window: window.map(|page| v1::WindowPage {
                    start: page.start,
                    is_last: page.is_last,
                    // Lateness is judged for 100 ms at a time.
                    delay_micros: if page.is_source_late { 100_000 } else { 0 },
                }),
                standing: bytes::Bytes::new(),
            }))
        }
        Body::Forward { request, .. } => forward::request_to_wire(*request),
        Body::ForwardReply { response, .. } => forward::response_to_wire(response),
        Body::Refused { failure, .. } => Wire::Refused(error_to_wire(failure)),
        Body::ReplicaSetChanged { .. } => Wire::RowChanged(v1::Nothing {}),
        Body::Leadership { partition, request, .. } => Wire::Leadership(v1::Leadership {
            partition: partition.0.into(),
            request: Some(strong::leadership_to_wire(request)),
        }),
        Body::StrongKey { key, request, .. } => Wire::StrongKey(v1::StrongKey {
            stored_key: key.as_bytes().clone(),
            request: Some(strong::key_request_to_wire(request)),
        }),
        Body::StrongRelay { leader, to, request } => {
            shard = leader.shard;
            let Some(Wire::StrongKey(request)) = encode(*request, shard, row).message else {
                unreachable!("only requests about strong keys are relayed")
            };
            Wire::StrongRelay(Box::new(v1::StrongRelay {
                leader: leader.node.0,
                to: to.into_iter().map(|node| node.0).collect(),
                request: Some(request),
            }))
        }
        Body::StrongReply { reply, .. } => Wire::StrongReply(strong::reply_to_wire(reply)),
        Body::Broadcast { packed } => Wire::Broadcast(packed),
        Body::BroadcastReply { packed, .. } => Wire::BroadcastReply(packed),
        Body::Batch { requests, .. } => Wire::Batch(requests),
        Body::BatchReply { acknowledged, others, .. } => {
            Wire::BatchReply(v1::BatchReply { acknowledged, others })
        }
        Body::Checkpoint { partition, message } => Wire::Checkpoint(v1::Checkpoint {
            partition: partition.0.into(),
            message: message.to_bytes().into(),
        }),
    };
    v1::Frame { op, row: row.0, shard: shard.0.into(), timeout_ms: None, message: Some(message) }
}

fn standing_in(frame: &mut v1::Frame) -> Option<&mut bytes::Bytes> {
    match &mut frame.message {
        Some(Wire::ScanReply(reply)) => Some(&mut reply.standing),
        Some(Wire::FetchReply(reply)) => Some(&mut reply.standing),
        _ => None,
    }
}

fn decode(mut frame: v1::Frame) -> Result<Body, BadFrame> {
    let op = Op::from_bits(frame.op);
    if let Some(field) = standing_in(&mut frame).filter(|field| !field.is_empty()) {
        let standing = strong::nested(core::mem::take(field))?;
        return Ok(Body::Stamped { op, standing, page: Box::new(decode(frame)?) });
    }
    let shard = shard_of(&frame)?;
    Ok(match required(frame.message, "message of a kind that this version supports")? {
        Wire::Write(write) => Body::Write {
            op,
            key: StoredKey::parse(write.stored_key)?,
            record: Record::parse(write.record)?,
            minted: write.minted.map(Timestamp::from_bits),
            fallback_for: write.stand_in_for.map(NodeId),
            relay: write.relay.into_iter().map(NodeId).collect(),
        },
        Wire::Relayed(write) => Body::Relayed {
            coordinator: PeerShard { node: NodeId(write.coordinator), shard },
            op,
            key: StoredKey::parse(write.stored_key)?,
            record: Record::parse(write.record)?,
            minted: write.minted.map(Timestamp::from_bits),
        },
        Wire::WriteReply(reply) => {
            let newest =
                Dot { time: Timestamp::from_bits(reply.timestamp), actor: ActorId(reply.actor) };
            Body::WriteReply { op, newest }
        }
        Wire::Read(read) => Body::Read {
            op,
            key: StoredKey::parse(read.stored_key)?,
            known: digest_from_wire(&read.known)?,
            fallback_for: read.stand_in_for.map(NodeId),
        },
        Wire::ReadSame(v1::ReadSame {}) => Body::ReadSame { op },
        Wire::ReadReply(reply) => {
            Body::ReadReply { op, record: reply.record.map(Record::parse).transpose()? }
        }
        Wire::ReadHints(read) => Body::ReadHints { op, key: StoredKey::parse(read.stored_key)? },
        Wire::HintsReply(reply) => {
            Body::HintsReply { op, hints: reply.hints.into_iter().map(hint_from_wire).collect() }
        }
        Wire::Scan(scan) => {
            let range =
                KeyRange { start: scan.start, after_start: scan.after_start, end: scan.end };
            let order =
                scan.limit_rows.map(|limit_rows| RangeOrder { reverse: scan.reverse, limit_rows });
            Body::Scan {
                op,
                range,
                limit_bytes: scan.limit_bytes,
                is_streaming: scan.fetches,
                order,
                skips_as_of_ms: scan.skips_as_of_ms,
            }
        }
        Wire::ScanReply(reply) => Body::ScanReply {
            op,
            rows: rows_from_wire(reply.rows)?,
            more: reply.more,
            digest: digest_from_wire(&reply.digest)?,
            has_skipped: reply.has_skipped,
        },
        Wire::Compare(compare) => {
            let questions = compare.questions.iter().map(repair::question_from_wire);
            Body::Compare {
                op,
                partition: PartitionId(narrow(compare.partition, "partition")?),
                questions: questions.collect::<Result<_, _>>()?,
            }
        }
        Wire::CompareReply(reply) => {
            let answers = repair::answers_from_wire(&reply)?;
            let v1::CompareReply { opening, sums, is_settling, .. } = *reply;
            let details = opening.map(|opening| Details { opening, sums, is_settling });
            Body::CompareReply { op, answers, details }
        }
        Wire::Targets(request) => repair::cursors_from_wire(op, request)?,
        Wire::TargetsReply(reply) => {
            Body::TargetsReply { op, targets: repair::targets_from_wire(reply)? }
        }
        Wire::Fetch(fetch) => Body::Fetch {
            op,
            range: KeyRange { start: fetch.start, after_start: fetch.after_start, end: fetch.end },
            parts: fetch.parts.into_iter().map(repair::part).collect::<Result<_, _>>()?,
            held: Box::new(match fetch.since {
                Some(_) => {
                    required(Listing::from_wide_bytes(fetch.salt, &fetch.held), "valid listing")?
                }
                None => Listing::from_bytes(fetch.salt, &fetch.held)?,
            }),
            since: fetch.since.map(|sequence| {
                let target = fetch.target.map(repair::seq_from_wire);
                Box::new(Since { sequence, target, window_bytes: fetch.window_bytes })
            }),
            limit_bytes: fetch.limit_bytes,
        },
        Wire::FetchReply(reply) => Body::FetchReply {
            op,
            rows: rows_from_wire(reply.rows)?,
            up_to: reply.up_to.map(StoredKey::parse).transpose()?,
            digest: required(digest_from_wire(&reply.digest)?, "digest")?,
            sum: reply.sum,
            window: reply.window.map(|page| {
                let v1::WindowPage { start, is_last, delay_micros } = page;
                Box::new(WindowPage { start, is_last, is_source_late: delay_micros > 0 })
            }),
        },
        Wire::Forward(request) => {
            Body::Forward { op, request: Box::new(forward::request_from_wire(*request)?) }
        }
        Wire::ForwardReply(reply) => {
            Body::ForwardReply { op, response: forward::response_from_wire(reply)? }
        }
        Wire::Refused(error) => Body::Refused { op, failure: error_from_wire(error) },
        Wire::RowChanged(v1::Nothing {}) => Body::ReplicaSetChanged { op },
        Wire::Leadership(leadership) => Body::Leadership {
            op,
            partition: PartitionId(narrow(leadership.partition, "partition")?),
            request: strong::leadership_from_wire(required(leadership.request, "request")?)?,
        },
        Wire::StrongRelay(relay) => {
            let message = relay.request.map(Wire::StrongKey);
            Body::StrongRelay {
                leader: PeerShard { node: NodeId(relay.leader), shard },
                to: relay.to.into_iter().map(NodeId).collect(),
                request: Box::new(decode(v1::Frame { message, ..frame })?),
            }
        }
        Wire::StrongKey(v1::StrongKey { stored_key, request }) => {
            let key = StoredKey::parse(stored_key)?;
            if key.keyspace() == HINTS_KEYSPACE {
                return Err(BadFrame("its strong key is in the internal keyspace".to_owned()));
            }
            let request = strong::key_request_from_wire(required(request, "request")?)?;
            Body::StrongKey { op, key, request }
        }
        Wire::StrongReply(reply) => {
            Body::StrongReply { op, reply: strong::reply_from_wire(reply)? }
        }
        Wire::Checkpoint(checkpoint) => {
            let partition = PartitionId(narrow(checkpoint.partition, "partition")?);
            let message = kvorum_checkpoint::Message::from_bytes(&checkpoint.message);
            Body::Checkpoint { partition, message: required(message, "valid checkpoint message")? }
        }
        Wire::Command(request) => {
            Body::Forward { op, request: Box::new(command::from_wire(*request)?) }
        }
        Wire::Outcome(outcome) => {
            let response = ClientResponse::Outcome(command::outcome_from_wire(*outcome)?);
            Body::ForwardReply { op, response }
        }
        Wire::Broadcast(packed) => Body::Broadcast { packed },
        Wire::BroadcastReply(packed) => Body::BroadcastReply { op, packed },
        Wire::Batch(requests) => Body::Batch { op, requests },
        Wire::BatchReply(v1::BatchReply { acknowledged, others }) => {
            Body::BatchReply { op, acknowledged, others }
        }
        Wire::LeftMs(_) => return Err(BadFrame("it has only a send time".to_owned())),
    })
}

fn required<T>(field: Option<T>, name: &str) -> Result<T, BadFrame> {
    field.ok_or_else(|| BadFrame(format!("it has no {name}")))
}

/// Protobuf has no integers below 32 bits.
fn narrow<T: TryFrom<u32>>(number: u32, name: &str) -> Result<T, BadFrame> {
    T::try_from(number).map_err(|_| BadFrame(format!("there is no {name} {number}")))
}

fn rows_to_wire(rows: Rows) -> Vec<v1::StoredRow> {
    let row = |(key, record): (StoredKey, Record)| v1::StoredRow {
        stored_key: key.as_bytes().clone(),
        record: record.as_bytes().clone(),
    };
    rows.into_iter().map(row).collect()
}

fn rows_from_wire(rows: Vec<v1::StoredRow>) -> Result<Rows, BadFrame> {
    let row =
        |row: v1::StoredRow| Ok((StoredKey::parse(row.stored_key)?, Record::parse(row.record)?));
    rows.into_iter().map(row).collect()
}

fn hint_to_wire(hint: KeptHint) -> v1::KeptHint {
    let version = |Outline { dot, bytes, expires_at_ms }: Outline| v1::KeptVersion {
        timestamp: dot.time.to_bits(),
        actor: dot.actor.0,
        bytes,
        expires_at: expires_at_ms,
    };
    let KeptHint { target, owed, versions } = hint;
    v1::KeptHint { target: target.0, owed, versions: versions.into_iter().map(version).collect() }
}

fn hint_from_wire(hint: v1::KeptHint) -> KeptHint {
    let version = |version: v1::KeptVersion| Outline {
        dot: Dot { time: Timestamp::from_bits(version.timestamp), actor: ActorId(version.actor) },
        bytes: version.bytes,
        expires_at_ms: version.expires_at,
    };
    let v1::KeptHint { target, owed, versions } = hint;
    KeptHint { target: NodeId(target), owed, versions: versions.into_iter().map(version).collect() }
}

fn digest_to_wire(digest: Option<Digest>) -> Bytes {
    digest.map_or_else(Bytes::new, |digest| Bytes::copy_from_slice(&digest.0))
}

fn digest_from_wire(digest: &[u8]) -> Result<Option<Digest>, BadFrame> {
    match <[u8; 16]>::try_from(digest) {
        _ if digest.is_empty() => Ok(None),
        Ok(digest) => Ok(Some(Digest(digest))),
        Err(_) => Err(BadFrame(format!("its digest has {} bytes, not 16", digest.len()))),
    }
}
