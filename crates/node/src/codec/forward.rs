//! Converts forwarded requests and their responses to and from protobuf.

use core::time::Duration;

use kvorum_record::{ActorId, KeyspaceId, Record};
use kvorum_vclock::{Dot, Timestamp};
use kvorum_wire::v1::{self, frame};

use super::client::{
    attempt_to_wire, consistency_to_wire, delete_from_wire, error_from_wire, error_to_wire,
    get_from_wire, level_to_wire, put_from_wire, replicas_from_wire, replicas_to_wire,
};
use super::{BadFrame, command, required};
use crate::{ClientOperation, ClientRequest, ClientResponse, Copied, Issue};

pub(super) fn request_to_wire(request: ClientRequest) -> frame::Message {
    use v1::request::Operation as Wire;
    let keyspace = request.keyspace.0;
    let timeout_ms = u32::try_from(request.timeout.as_millis()).unwrap_or(u32::MAX);
    let is_bulk = request.is_bulk;
    let issue = request.issue.map(|it| v1::IdIssue { process: it.process.0, at_ms: it.at_ms });
    let level = |level: Option<kvorum_quorum::Level>| level.map(level_to_wire);
    let operation = match request.operation {
        ClientOperation::Get { key, level: r, consistency } => {
            let consistency = consistency_to_wire(consistency);
            Wire::Get(v1::GetRequest { key, level: level(r), consistency, ..Default::default() })
        }
        ClientOperation::Put {
            key,
            value,
            ttl_ms,
            expires_at_ms,
            level: w,
            consistency,
            attempt,
            context,
            copy,
        } => Wire::Put(v1::PutRequest {
            key,
            value,
            ttl_ms,
            expires_at: expires_at_ms,
            level: level(w),
            consistency: consistency_to_wire(consistency),
            attempt: attempt.map(attempt_to_wire),
            context,
            copy: copy.map(|Copied { number, at_ms: at }| v1::Copied { number, at }),
            ..Default::default()
        }),
        ClientOperation::Delete { key, level: w, consistency, attempt, context } => {
            Wire::Delete(v1::DeleteRequest {
                key,
                level: level(w),
                consistency: consistency_to_wire(consistency),
                attempt: attempt.map(attempt_to_wire),
                context,
                ..Default::default()
            })
        }
        ClientOperation::Command(typed) => {
            let command = v1::Command { is_bulk, ..command::to_wire(typed, keyspace, timeout_ms) };
            return frame::Message::Command(Box::new(command));
        }
        ClientOperation::Scan(_)
        | ClientOperation::Range(_)
        | ClientOperation::Why { .. }
        | ClientOperation::Broadcast(_) => {
            unreachable!("any node can coordinate these, so they are never forwarded")
        }
    };
    let request = Some(v1::Request { id: 0, operation: Some(operation) });
    frame::Message::Forward(Box::new(v1::Forward { keyspace, timeout_ms, request, is_bulk, issue }))
}

pub(super) fn request_from_wire(forward: v1::Forward) -> Result<ClientRequest, BadFrame> {
    use v1::request::Operation as Wire;
    let operation = forward.request.and_then(|request| request.operation);
    let operation = match required(operation, "operation")? {
        Wire::Get(get) => get_from_wire(get)?,
        Wire::Put(put) => put_from_wire(put)?,
        Wire::Delete(delete) => delete_from_wire(delete)?,
        Wire::Scan(_) | Wire::Range(_) => return Err(BadFrame("it forwards a scan".to_owned())),
        Wire::CompareAndSet(_) | Wire::Increment(_) | Wire::Transact(_) => {
            return Err(BadFrame("it forwards an update in a client's form".to_owned()));
        }
    };
    let timeout = Duration::from_millis(forward.timeout_ms.into());
    let request = ClientRequest::new(KeyspaceId(forward.keyspace), timeout, operation);
    let issue =
        forward.issue.map(|it| Box::new(Issue { process: ActorId(it.process), at_ms: it.at_ms }));
    Ok(ClientRequest { is_bulk: forward.is_bulk, issue, ..request })
}

/// Unlike a response to a client, this one carries the record in its stored form.
pub(super) fn response_to_wire(response: ClientResponse) -> frame::Message {
    use v1::forward_reply::Outcome;
    let outcome = match response {
        ClientResponse::Value { record, context, as_of_ms, replicas } => {
            Outcome::Value(v1::ForwardedValue {
                record: record.map(|record| record.as_bytes().clone()),
                context,
                as_of_ms,
                replicas: Some(replicas_to_wire(replicas)),
            })
        }
        ClientResponse::Written { dot, expires_at_ms, replicas } => {
            Outcome::Written(v1::ForwardedWrite {
                actor: dot.actor.0,
                timestamp: dot.time.to_bits(),
                replicas: Some(replicas_to_wire(replicas)),
                expires_at: expires_at_ms,
            })
        }
        ClientResponse::Failed(failure) => Outcome::Failed(error_to_wire(failure)),
        ClientResponse::Outcome(outcome) => {
            return frame::Message::Outcome(Box::new(command::outcome_to_wire(outcome)));
        }
        ClientResponse::Page { .. } | ClientResponse::Why(_) | ClientResponse::Broadcast { .. } => {
            unreachable!("their requests are never forwarded")
        }
    };
    frame::Message::ForwardReply(v1::ForwardReply { outcome: Some(outcome) })
}

pub(super) fn response_from_wire(reply: v1::ForwardReply) -> Result<ClientResponse, BadFrame> {
    use v1::forward_reply::Outcome;
    Ok(match required(reply.outcome, "outcome")? {
        Outcome::Value(value) => ClientResponse::Value {
            record: value.record.map(Record::parse).transpose()?,
            context: value.context,
            as_of_ms: value.as_of_ms,
            replicas: replicas_from_wire(value.replicas),
        },
        Outcome::Written(written) => {
            let dot = Dot {
                time: Timestamp::from_bits(written.timestamp),
                actor: ActorId(written.actor),
            };
            let expires_at_ms = written.expires_at;
            ClientResponse::Written {
                dot,
                expires_at_ms,
                replicas: replicas_from_wire(written.replicas),
            }
        }
        Outcome::Failed(error) => ClientResponse::Failed(error_from_wire(error)),
    })
}
