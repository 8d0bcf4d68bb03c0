//! One operation of a unary or batch call.

use std::time::Duration;

use kvorum_frontend::coverage::Coverage;
use kvorum_frontend::memory::Download;
use kvorum_node::{FailureKind, RequestError};
use kvorum_wire::{Priority, v1};
use tokio::sync::oneshot;

use super::call_time::CallTime;
use super::{convert, journal};
use crate::api::Principal;
use crate::api::data::{self, CallReply, Counted};
use crate::codec::client::error_to_wire;
use crate::net::transit::Transit;

pub(super) struct Call {
    reply: oneshot::Receiver<CallReply>,
    coverage: Option<Coverage>,
}

impl Call {
    pub(super) fn start(
        operation: v1::request::Operation,
        time: CallTime,
        principal: &mut Principal,
    ) -> Self {
        let counted = Counted::in_keyspace(convert::keyspace_of(&operation), time.arrived);
        let mut coverage = None;
        let reply = data::call(principal, convert::kind_of(&operation), counted, |turn| {
            // A single request has no earlier ones from which its transit time could be estimated.
            let mut transit = Transit::accepted(turn.now(), true);
            let arrived = turn.time_of(time.timeout_starts(&operation)).min(turn.now());
            let start = convert::timeout_start(&operation, &mut transit, arrived, turn.now());
            let mut request = convert::request_from_wire(operation)?;
            request.is_bulk = time.priority == Priority::Bulk;
            coverage = turn.attach_coverage(&mut request);
            let call_ends = time.ends.map_or(Duration::MAX, |ends| turn.time_of(ends));
            let deadline = start.saturating_add(request.timeout).min(call_ends);
            Ok((request, deadline))
        });
        Self { reply, coverage }
    }

    pub(super) async fn response(self) -> (v1::Response, Option<Download>) {
        if let Ok(CallReply { reply, unread }) = self.reply.await {
            let mut response = convert::reply_to_wire(reply);
            if let Some(coverage) = &self.coverage {
                journal::widen_snapshot(&mut response, coverage);
            }
            return (response, unread);
        }
        let error =
            error_to_wire(RequestError::new(FailureKind::Indeterminate, "the node is stopping"));
        let result = Some(v1::response::Result::Error(error));
        (v1::Response { id: 0, result }, None)
    }
}
