//! One request whose way is told, for operators who want to know where it spends its time.

use std::time::Duration;

use bytes::Bytes;
use kvorum_node::{
    Failure, FailureKind, Operation, Request, Response, TraceEvent, TraceStep, View,
};
use kvorum_wire::v1;
use tonic::Status;

use crate::codec;
use crate::frontend::grpc::admin::why::{refused, waits};
use crate::frontend::grpc::call_time::CallTime;
use crate::runtime::shard_loop;

/// What came of a request that was followed, and on which way.
#[derive(Debug)]
pub(crate) struct Followed {
    pub(crate) response: Response,
    pub(crate) steps: Vec<TraceStep>,
}

/// Reads or writes a key, and tells what happened; to be called on a shard thread.
pub(crate) async fn trace(
    view: &View,
    request: v1::TraceRequest,
    time: CallTime,
) -> Result<v1::TraceResponse, Status> {
    let v1::TraceRequest { keyspace, key, value, timeout_ms } = request;
    let keyspace = codec::client::keyspace(view, &keyspace).map_err(refused)?;
    let operation = match value {
        None => Operation::Get { key, level: None, consistency: None },
        Some(value) => Operation::Put {
            key,
            value,
            ttl_ms: None,
            expires_at_ms: None,
            level: None,
            consistency: None,
            attempt: None,
            context: Bytes::new(),
            copy: None,
        },
    };
    let is_write = operation.is_write();
    let request =
        Request { keyspace: keyspace.id, timeout: time.remaining(waits(timeout_ms)), operation };
    let followed = shard_loop::with(|shard_loop| shard_loop.follow(request)).await;
    let Followed { response, steps } = followed.unwrap_or_else(|_| {
        let kind = if is_write { FailureKind::Indeterminate } else { FailureKind::Rejected };
        let response = Response::Failed(Failure::new(kind, "the node has stopped"));
        Followed { response, steps: Vec::new() }
    });
    let begin = steps.first().map_or(Duration::ZERO, |step| step.at);
    let steps = steps.into_iter().map(|TraceStep { at, event, node }| v1::TraceStep {
        at_us: u64::try_from((at - begin).as_micros()).unwrap_or(u64::MAX),
        event: event_to_wire(event).into(),
        node: view.name_of(node),
    });
    let error = match response {
        Response::Failed(failure) => Some(codec::client::error_to_wire(failure)),
        _ => None,
    };
    Ok(v1::TraceResponse { node: view.name_of(view.me), steps: steps.collect(), error })
}

fn event_to_wire(event: TraceEvent) -> v1::TraceEvent {
    match event {
        TraceEvent::Begun => v1::TraceEvent::Begun,
        TraceEvent::HandedOn => v1::TraceEvent::HandedOn,
        TraceEvent::Read => v1::TraceEvent::Read,
        TraceEvent::Sent => v1::TraceEvent::Sent,
        TraceEvent::Answered => v1::TraceEvent::Answered,
        TraceEvent::Done => v1::TraceEvent::Done,
    }
}
