//! The packed form of many requests to one peer, and of their responses.
//!
//! ```text
//! requests:  kind (1) | latest deadline (8) | entry ...
//! entry:     key length (2) | content length (2) | replica set version (8) | deadline (8) |
//!            stored key | content
//! responses: (position (1) | form (1) | content length (2) | content) ...
//! ```
//!
//! Integers are big-endian. Deadlines are nanoseconds on the sender's clock, so only their
//! differences mean anything to the receiver.

mod call;

use core::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use kvorum_record::{ActorId, Digest, Record, RowVersion, StoredKey};
use kvorum_register::{Ballot, Term};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use super::strong::{KeyRequest, Reply, Vote};
use crate::{Body, ClientResponse, Op};

/// A response has one bit for each request.
pub(crate) const MAX_REQUESTS: u8 = u64::BITS as u8;
/// Packing is a copy. A heavier message gets its own frame, which shares the record's bytes.
const MAX_WEIGHT: usize = 4 << 10;
const HEADER_BYTES: usize = 1 + 8;

/// The newest version that a replica reports if it has none above the written one.
pub(crate) const NONE_NEWER: Dot<ActorId> = Dot { time: Timestamp::MIN, actor: ActorId(0) };

/// The kind of all requests in a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Write = 0,
    Accept = 1,
    Read = 2,
    Vote = 3,
    Confirm = 4,
    Call = 5,
}

impl Kind {
    const ALL: [Self; 6] =
        [Self::Write, Self::Accept, Self::Read, Self::Vote, Self::Confirm, Self::Call];

    /// `None` if the request has to travel alone.
    pub(crate) fn of(request: &Body) -> Option<Self> {
        let kind = match request {
            Body::Write { fallback_for: None, relay, .. } if relay.is_empty() => Self::Write,
            Body::Read { fallback_for: None, .. } => Self::Read,
            Body::StrongKey { request: KeyRequest::Accept(_), .. } => Self::Accept,
            Body::StrongKey { request: KeyRequest::Vote, .. } => Self::Vote,
            Body::StrongKey { request: KeyRequest::Confirm(_), .. } => Self::Confirm,
            Body::Forward { request, .. } if call::PackedCall::of(request).is_some() => Self::Call,
            _ => return None,
        };
        (request.weight() <= MAX_WEIGHT).then_some(kind)
    }

    /// The response that takes only a bit.
    pub(crate) fn acknowledgement(self, op: Op) -> Body {
        if let Self::Write | Self::Accept = self {
            Body::WriteReply { op, newest: NONE_NEWER }
        } else {
            Body::ReadSame { op }
        }
    }
}

/// Requests that are being packed.
#[derive(Debug)]
pub(crate) struct Requests {
    bytes: Vec<u8>,
    len: u8,
    until: Duration,
}

impl Requests {
    pub(crate) fn new(kind: Kind) -> Self {
        let mut bytes = Vec::with_capacity(1 << 10);
        bytes.put_u8(kind as u8);
        bytes.put_u64(0);
        Self { bytes, len: 0, until: Duration::ZERO }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.len == MAX_REQUESTS
    }

    /// Adds a request of this batch's kind, and returns its position, which confirmations share.
    pub(crate) fn push(
        &mut self,
        partition: PartitionId,
        row: RowVersion,
        until: Duration,
        request: &Body,
    ) -> u8 {
        let out = &mut self.bytes;
        let start = out.len();
        out.put_u32(0);
        out.put_u64(row.0);
        out.put_u64(nanos(until));
        let key_start = out.len();
        let key_bytes = put_request(out, partition, request);
        let lengths = key_bytes << 16 | (out.len() - key_start - key_bytes);
        out[start..start + 4].copy_from_slice(&(lengths as u32).to_be_bytes());
        // Reads share a confirmation only within a batch, which leaves after they have all begun.
        // An earlier one would be a lease: a successor may have committed a write since.
        if let Body::StrongKey { request: KeyRequest::Confirm(_), .. } = request
            && let Some(new) = Entry::take(&mut &out[start..])
            && let Some(equal) = { entries(&out[..start]).position(|entry| entry == new) }
        {
            out.truncate(start);
            return equal as u8;
        }
        self.until = self.until.max(until);
        self.len += 1;
        self.len - 1
    }

    /// The packed requests, and the latest of their deadlines.
    pub(crate) fn finish(mut self) -> (Bytes, Duration) {
        self.bytes[1..HEADER_BYTES].copy_from_slice(&nanos(self.until).to_be_bytes());
        (self.bytes.into(), self.until)
    }
}

/// Encodes a request's key and content, and returns the length of the key.
fn put_request(out: &mut Vec<u8>, partition: PartitionId, request: &Body) -> usize {
    let key = match request {
        Body::Write { key, .. } | Body::Read { key, .. } | Body::StrongKey { key, .. } => key,
        Body::Forward { request, .. } if let Some(call) = call::PackedCall::of(request) => {
            return call.put(out, partition);
        }
        _ => unreachable!("only requests with a kind are packed"),
    };
    out.put_slice(key.as_bytes());
    match request {
        Body::Write { record, minted, .. } => {
            put_optional(out, minted.map(Timestamp::to_bits));
            out.put_slice(record.as_bytes());
        }
        Body::Read { known: Some(digest), .. } => out.put_slice(&digest.0),
        Body::StrongKey { request: KeyRequest::Accept(record), .. } => {
            out.put_slice(record.as_bytes());
        }
        Body::StrongKey { request: KeyRequest::Confirm(term), .. } => term.encode(out),
        _ => {}
    }
    key.as_bytes().len()
}

/// A request that is still packed.
#[derive(Debug, PartialEq)]
pub(crate) struct Entry<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) partition: PartitionId,
    pub(crate) row: RowVersion,
    deadline: u64,
    content: &'a [u8],
}

/// The entries of a batch, up to the first one that is cut short.
pub(crate) fn entries(packed: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    let mut rest = packed.get(HEADER_BYTES..).unwrap_or_default();
    core::iter::from_fn(move || Entry::take(&mut rest)).take(MAX_REQUESTS.into())
}

impl<'a> Entry<'a> {
    fn take(rest: &mut &'a [u8]) -> Option<Self> {
        let key_bytes = rest.try_get_u16().ok()?;
        let content_bytes = rest.try_get_u16().ok()?;
        let row = RowVersion(rest.try_get_u64().ok()?);
        let deadline = rest.try_get_u64().ok()?;
        let key = rest.split_off(..usize::from(key_bytes))?;
        let partition = PartitionId(key.get(4..)?.try_get_u16().ok()?);
        let content = rest.split_off(..usize::from(content_bytes))?;
        Some(Self { key, partition, row, deadline, content })
    }

    /// The request's deadline, given that of its batch.
    pub(crate) fn until(&self, packed: &[u8], latest: Duration) -> Duration {
        let earlier = (&packed[1..]).get_u64().saturating_sub(self.deadline);
        latest.saturating_sub(Duration::from_nanos(earlier))
    }

    /// The request, which shares the memory of its batch; `None` if it is malformed.
    pub(crate) fn unpack(&self, packed: &Bytes, op: Op) -> Option<Body> {
        let key = StoredKey::parse(packed.slice_ref(self.key)).ok()?;
        let record = |bytes| Record::parse(packed.slice_ref(bytes)).ok();
        let mut content = self.content;
        let request = match Kind::ALL.get(usize::from(packed[0]))? {
            Kind::Write => {
                let minted = take_optional(&mut content).ok()?.map(Timestamp::from_bits);
                let record = record(content)?;
                let relay = Vec::new();
                return Some(Body::Write { op, key, record, minted, fallback_for: None, relay });
            }
            Kind::Read => {
                let known = content.try_into().ok().map(Digest);
                return Some(Body::Read { op, key, known, fallback_for: None });
            }
            Kind::Call => {
                let request = Box::new(call::take_request(packed, &key, content).ok()?);
                return Some(Body::Forward { op, request });
            }
            Kind::Accept => KeyRequest::Accept(record(content).filter(Record::is_strong)?),
            Kind::Vote => KeyRequest::Vote,
            Kind::Confirm => KeyRequest::Confirm(Term::decode(&mut content)?),
        };
        Some(Body::StrongKey { op, key, request })
    }
}

/// The forms of a packed response.
const NEWER: u8 = 0;
const RECORD: u8 = 1;
const NO_RECORD: u8 = 2;
const VOTE: u8 = 3;
const OUTCOME: u8 = 4;

/// Responses to one batch that are being packed.
#[derive(Debug, Default)]
pub(crate) struct Responses {
    acknowledged: u64,
    others: Vec<u8>,
}

impl Responses {
    /// Adds a response, and returns false if it has to travel alone.
    pub(crate) fn push(&mut self, position: u8, response: &Body) -> bool {
        match response {
            Body::WriteReply { newest: NONE_NEWER, .. } | Body::ReadSame { .. } => {
                self.acknowledged |= 1 << position;
            }
            _ if response.weight() > MAX_WEIGHT => return false,
            Body::WriteReply { newest, .. } => self.put(position, NEWER, |out| {
                out.put_u64(newest.time.to_bits());
                out.put_u64(newest.actor.0);
            }),
            Body::ReadReply { record: Some(record), .. } => {
                self.put(position, RECORD, |out| out.put_slice(record.as_bytes()));
            }
            Body::ReadReply { record: None, .. } => self.put(position, NO_RECORD, |_| {}),
            Body::StrongReply { reply: Reply::Vote(Vote::For(ballot)), .. } => {
                self.put(position, VOTE, |out| ballot.encode(out));
            }
            Body::ForwardReply { response: ClientResponse::Outcome(outcome), .. }
                if call::is_usual(outcome) =>
            {
                self.put(position, OUTCOME, |out| call::put_outcome(out, outcome));
            }
            _ => return false,
        }
        true
    }

    fn put(&mut self, position: u8, form: u8, content: impl FnOnce(&mut Vec<u8>)) {
        let out = &mut self.others;
        out.reserve(256);
        out.put_slice(&[position, form, 0, 0]);
        let start = out.len();
        content(out);
        let length = (out.len() - start) as u16;
        out[start - 2..start].copy_from_slice(&length.to_be_bytes());
    }

    /// The message for the batch `op`, unless all responses have travelled alone.
    pub(crate) fn finish(self, op: Op) -> Option<Body> {
        let Self { acknowledged, others } = self;
        let is_empty = acknowledged == 0 && others.is_empty();
        (!is_empty).then(|| Body::BatchReply { op, acknowledged, others: others.into() })
    }
}

/// The packed responses to `batch`, up to the first malformed one.
pub(crate) fn responses(batch: Op, packed: &Bytes) -> impl Iterator<Item = Body> {
    let mut rest = &packed[..];
    core::iter::from_fn(move || {
        let position = rest.try_get_u8().ok().filter(|position| *position < MAX_REQUESTS)?;
        let op = batch.request_at(position);
        let form = rest.try_get_u8().ok()?;
        let length = rest.try_get_u16().ok()?;
        let mut content = rest.split_off(..usize::from(length))?;
        Some(match form {
            NEWER => {
                let time = Timestamp::from_bits(content.try_get_u64().ok()?);
                let actor = ActorId(content.try_get_u64().ok()?);
                Body::WriteReply { op, newest: Dot { time, actor } }
            }
            RECORD => {
                Body::ReadReply { op, record: Some(Record::parse(packed.slice_ref(content)).ok()?) }
            }
            NO_RECORD => Body::ReadReply { op, record: None },
            VOTE => {
                let vote = Vote::For(Ballot::decode(&mut content)?);
                Body::StrongReply { op, reply: Reply::Vote(vote) }
            }
            OUTCOME => {
                let outcome = call::take_outcome(packed, content).ok()?;
                Body::ForwardReply { op, response: ClientResponse::Outcome(outcome) }
            }
            _ => return None,
        })
    })
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

fn put_optional(out: &mut Vec<u8>, number: Option<u64>) {
    out.put_u8(number.is_some().into());
    if let Some(number) = number {
        out.put_u64(number);
    }
}

fn take_optional(bytes: &mut &[u8]) -> Result<Option<u64>, bytes::TryGetError> {
    (bytes.try_get_u8()? != 0).then(|| bytes.try_get_u64()).transpose()
}
