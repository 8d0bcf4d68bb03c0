//! Request tracing, which shows operators where a request spends its time. Operations record their
//! events here. An untraced request pays only for checking an empty list.

use core::time::Duration;

use kvorum_record::NodeId;

use super::{Context, Origin};
use crate::ClientRef;

/// An event in a request's trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TraceEvent {
    /// The node accepted the request.
    Begun,
    /// The node is not a replica and forwarded the request to the given node.
    HandedOn,
    /// The node has read its local record.
    Read,
    /// The record was sent to all replicas.
    Sent,
    /// The given replica acknowledged the write or responded to the read.
    Answered,
    /// The response was sent to the client.
    Done,
}

/// One step of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceStep {
    /// The time, on this node's monotonic clock.
    pub at: Duration,
    /// The event.
    pub event: TraceEvent,
    /// The node that the event concerns.
    pub node: NodeId,
}

/// The traces in progress, which are few, if any.
#[derive(Debug, Default)]
pub(crate) struct Traces(Vec<(ClientRef, Vec<TraceStep>)>);

impl Context {
    pub(crate) fn follow(&mut self, client: ClientRef) {
        self.traces.0.push((client, Vec::new()));
    }

    pub(crate) fn followed(&mut self, client: ClientRef) -> Option<Vec<TraceStep>> {
        let traces = &mut self.traces.0;
        let index = traces.iter().position(|(followed, _)| *followed == client)?;
        Some(traces.swap_remove(index).1)
    }

    /// Records an event if the request is being traced.
    pub(crate) fn trace(&mut self, origin: Option<Origin>, event: TraceEvent, node: NodeId) {
        if self.traces.0.is_empty() {
            return;
        }
        let Some(Origin::Client(client)) = origin else { return };
        let trace = self.traces.0.iter_mut().find(|(followed, _)| *followed == client);
        if let Some((_, steps)) = trace {
            steps.push(TraceStep { at: self.now.elapsed, event, node });
        }
    }
}
