//! Request tracing.

use core::time::Duration;

use kvorum_wire::v1;

use crate::Error;

/// The timeline of one request.
#[derive(Debug, Clone)]
pub struct Trace {
    /// The name of the node that received the request. All times are from its clock.
    pub node: String,
    /// The events, in order.
    pub steps: Vec<TraceStep>,
    /// The request's error, if it failed.
    pub error: Option<Error>,
}

/// One event in a [`Trace`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceStep {
    /// The time since the node received the request.
    pub at: Duration,
    /// The kind of event.
    pub event: TraceEvent,
    /// The name of the node that the event concerns.
    pub node: String,
}

/// The kind of a [`TraceStep`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TraceEvent {
    /// The node started the request.
    Begun,
    /// The node is not a replica, and forwarded the request to the step's node.
    HandedOn,
    /// The node read its local record of the key.
    Read,
    /// The record was sent to all replicas.
    Sent,
    /// The step's node stored the record durably, or responded to the read.
    Answered,
    /// Enough replicas responded, and the node replied to the client.
    Done,
    /// An event that this version of the library does not know.
    Other,
}

impl Trace {
    pub(crate) fn new(response: v1::TraceResponse, meaning: impl Fn(v1::Error) -> Error) -> Trace {
        let v1::TraceResponse { node, steps, error } = response;
        let step = |step: v1::TraceStep| TraceStep {
            at: Duration::from_micros(step.at_us),
            event: match step.event() {
                v1::TraceEvent::Begun => TraceEvent::Begun,
                v1::TraceEvent::HandedOn => TraceEvent::HandedOn,
                v1::TraceEvent::Read => TraceEvent::Read,
                v1::TraceEvent::Sent => TraceEvent::Sent,
                v1::TraceEvent::Answered => TraceEvent::Answered,
                v1::TraceEvent::Done => TraceEvent::Done,
                v1::TraceEvent::Unspecified => TraceEvent::Other,
            },
            node: step.node,
        };
        let error = error.map(meaning);
        Trace { node, steps: steps.into_iter().map(step).collect(), error }
    }
}
