//! Owns what an operator is told of the way of one request.

use core::time::Duration;

use kvorum_wire::v1;

use crate::Error;

/// What happened to one request.
#[derive(Debug, Clone)]
pub struct Trace {
    /// The name of the node that was asked. All times are its own.
    pub node: String,
    /// What happened, in its order.
    pub steps: Vec<TraceStep>,
    /// Why the request failed, if it did.
    pub error: Option<Error>,
}

/// One thing that happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceStep {
    /// How long after the node had taken the request up.
    pub at: Duration,
    /// What.
    pub event: TraceEvent,
    /// The name of the node where it happened.
    pub node: String,
}

/// What can happen to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TraceEvent {
    /// The node took it up.
    Begun,
    /// The node holds no replica, and handed it on to this one.
    HandedOn,
    /// The node knows what it holds of the key itself.
    Read,
    /// The record is on its way to all replicas.
    Sent,
    /// This replica has stored the record durably, or told what it holds.
    Answered,
    /// Enough replicas had answered, and so was the client.
    Done,
    /// Something that this version of the library does not know.
    Other,
}

impl Trace {
    pub(crate) fn new(told: v1::TraceResponse, meaning: impl Fn(v1::Error) -> Error) -> Trace {
        let v1::TraceResponse { node, steps, error } = told;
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
