//! `Maintenance.Trace` in protobuf.

use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::ApiRequest;
use kvorum_node::{ClientOperation, ClientResponse, TraceEvent, TraceStep};
use kvorum_wire::v1;

use super::timeout;
use crate::api::admin::{Admin, AdminError};
use crate::codec;
use crate::frontend::grpc::call_time::CallTime;
use crate::runtime::mailbox::Traced;

pub(super) async fn trace(
    admin: &Admin,
    request: v1::TraceRequest,
    time: CallTime,
) -> Result<v1::TraceResponse, AdminError> {
    let view = admin.view();
    let v1::TraceRequest { keyspace, key, value, timeout_ms } = request;
    let operation = match value {
        None => ClientOperation::Get { key, level: None, consistency: None },
        Some(value) => ClientOperation::Put {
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
    let request = ApiRequest::new(keyspace, time.remaining(timeout(timeout_ms)), operation);
    let Traced { response, steps } = admin.trace(request).await?;
    let start = steps.first().map_or(Duration::ZERO, |step| step.at);
    let steps = steps.into_iter().map(|TraceStep { at, event, node }| v1::TraceStep {
        at_us: u64::try_from((at - start).as_micros()).unwrap_or(u64::MAX),
        event: event_to_wire(event).into(),
        node: view.name_of(node),
    });
    let error = match response {
        ClientResponse::Failed(failure) => Some(codec::client::error_to_wire(failure)),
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
