//! The messages of strong keyspaces and of checkpoints, as peer protocols below 14 carry them.
//!
//! A request is a write to the key that it concerns. If it concerns a partition, it is a write to
//! the internal keyspace: key 3 for checkpoints, and key 4 for leadership. A proposal is the
//! written record itself. All other content is the value of an `lww` record, in requests as in
//! responses.

use kvorum_checkpoint as checkpoint;
use kvorum_register::{self as register, Ballot, Term};
use kvorum_vclock::Timestamp;

use super::command;
use crate::message::strong::{KeyRequest, Leadership, Reply, Vote};
use crate::strong::command::dot_of;
use crate::{
    Body, Catalog, ClientOperation, ClientResponse, HINTS_KEYSPACE, Op, Record, StoredKey,
};

const CHECKPOINT_KEY: &[u8] = &[3];
const LEADERSHIP_KEY: &[u8] = &[4];

/// Expresses a message in what older peers understand.
pub(crate) fn encode(body: Body) -> Body {
    match body {
        Body::Checkpoint { partition, message } => {
            let key = StoredKey::new(HINTS_KEYSPACE, partition, CHECKPOINT_KEY);
            Body::repeated_write(Op::UNNAMED, key, record_of(&message.to_bytes()))
        }
        Body::Leadership { op, partition, request } => {
            let record = match request {
                Leadership::Register(message) => wrap(0, |out| message.encode(out)),
                Leadership::Campaign(term) => wrap(1, |out| term.encode(out)),
                Leadership::LeaderIsAlive(term) => wrap(2, |out| term.encode(out)),
                Leadership::Collect => wrap(3, |_| {}),
                Leadership::Probe => wrap(4, |_| {}),
                // These are never sent to older peers, which would reject this.
                Leadership::Standings { .. } | Leadership::TakeOver => wrap(u8::MAX, |_| {}),
            };
            let key = StoredKey::new(HINTS_KEYSPACE, partition, LEADERSHIP_KEY);
            Body::repeated_write(op, key, record)
        }
        Body::StrongKey { op, key, request } => {
            let record = match request {
                KeyRequest::Prepare(term) => wrap(5, |out| term.encode(out)),
                KeyRequest::Vote => wrap(6, |_| {}),
                KeyRequest::Accept(record) => record,
                // It is never sent to older peers, which would reject this.
                KeyRequest::Confirm(_) | KeyRequest::Journal(_) => wrap(u8::MAX, |_| {}),
            };
            Body::repeated_write(op, key, record)
        }
        Body::StrongReply { op, reply } => {
            let record = match reply {
                Reply::Standing { is_working_leader } => wrap(is_working_leader.into(), |_| {}),
                Reply::Vote(Vote::For(ballot)) => wrap(2, |out| ballot.encode(out)),
                Reply::Vote(Vote::Abstain) => wrap(3, |_| {}),
                Reply::Refused(term) => wrap(4, |out| term.encode(out)),
                Reply::Busy { .. } => wrap(1, |_| {}),
                Reply::Standings(_) => wrap(u8::MAX, |_| {}),
                Reply::Record(record) => return Body::ReadReply { op, record },
            };
            Body::ReadReply { op, record: Some(record) }
        }
        Body::Forward { op, mut request } => {
            if let ClientOperation::Command(typed) = &request.operation {
                request.operation = command::encode(typed);
            }
            Body::Forward { op, request }
        }
        Body::ForwardReply { op, response: ClientResponse::Outcome(outcome) } => {
            Body::ForwardReply { op, response: command::encode_outcome(outcome) }
        }
        mut body => {
            if let Body::Refused { failure, .. }
            | Body::ForwardReply { response: ClientResponse::Failed(failure), .. } = &mut body
            {
                failure.cause = None;
            }
            body
        }
    }
}

/// Decodes a request in place, and returns false if it is malformed. Only the catalog tells a write
/// from a strong request, so it must know the request's keyspace.
pub(crate) fn decode_request(body: &mut Body, catalog: &Catalog) -> bool {
    match body {
        Body::Write { op, key, record, .. }
            if key.keyspace() == HINTS_KEYSPACE || catalog.is_strong(key.keyspace()) =>
        {
            let Some(typed) = decode_write(*op, key, record) else { return false };
            *body = typed;
        }
        Body::Forward { request, .. } if catalog.is_strong(request.keyspace) => {
            command::decode(&mut request.operation);
        }
        _ => {}
    }
    true
}

fn decode_write(op: Op, key: &StoredKey, record: &Record) -> Option<Body> {
    let partition = key.partition();
    let is_internal = key.keyspace() == HINTS_KEYSPACE;
    let on_key =
        |request| (!is_internal).then(|| Body::StrongKey { op, key: key.clone(), request });
    let on_partition = |request| is_internal.then_some(Body::Leadership { op, partition, request });
    if record.is_strong() {
        return on_key(KeyRequest::Accept(record.clone()));
    }
    if is_internal && key.key() == CHECKPOINT_KEY {
        let message = checkpoint::Message::from_bytes(&record.versions().next()?.value?)?;
        return Some(Body::Checkpoint { partition, message });
    }
    unwrap(record, |kind, content| match kind {
        0 => on_partition(Leadership::Register(register::Message::decode(content)?)),
        1 => on_partition(Leadership::Campaign(Term::decode(content)?)),
        2 => on_partition(Leadership::LeaderIsAlive(Term::decode(content)?)),
        3 => on_partition(Leadership::Collect),
        4 => on_partition(Leadership::Probe),
        5 => on_key(KeyRequest::Prepare(Term::decode(content)?)),
        6 => on_key(KeyRequest::Vote),
        _ => None,
    })
}

/// The response to a strong request, in either encoding. Only the operation that awaits it knows
/// that it is one.
pub(crate) fn strong_reply(body: Body) -> Option<Reply> {
    match body {
        Body::StrongReply { reply, .. } => Some(reply),
        Body::ReadReply { record: Some(record), .. } if !record.is_strong() => {
            unwrap(&record, |kind, content| {
                Some(match kind {
                    0 | 1 => Reply::Standing { is_working_leader: kind == 1 },
                    2 => Reply::Vote(Vote::For(Ballot::decode(content)?)),
                    3 => Reply::Vote(Vote::Abstain),
                    4 => Reply::Refused(Term::decode(content)?),
                    _ => return None,
                })
            })
        }
        Body::ReadReply { record, .. } => Some(Reply::Record(record)),
        _ => None,
    }
}

fn record_of(value: &[u8]) -> Record {
    Record::lww(dot_of(Timestamp::MIN), Some(value), None)
}

fn wrap(kind: u8, content: impl FnOnce(&mut Vec<u8>)) -> Record {
    let mut value = Vec::with_capacity(32);
    value.push(kind);
    content(&mut value);
    record_of(&value)
}

fn unwrap<T>(record: &Record, parse: impl FnOnce(u8, &mut &[u8]) -> Option<T>) -> Option<T> {
    let value = record.versions().next()?.value?;
    let (kind, mut content) = value.split_first()?;
    parse(*kind, &mut content)
}
