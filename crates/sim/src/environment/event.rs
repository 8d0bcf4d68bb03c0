//! The event queue of a run. Events with the same time are delivered in insertion order.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

use kvorum_cluster::GcReport;
use kvorum_control::{ControlInput, ControlMessage};
use kvorum_node::strong::ClientAnchor;
use kvorum_node::{
    ClientRef, ClientRequest, ClientResponse, Lane, Op, RangeDelete, ScanSince, ShardInput,
};
use kvorum_record::{KeyRange, PeerShard, StoredKey};

use crate::environment::packet::Packet;
use crate::faults::Trouble;
use crate::gc::faults::GcTrouble;
use crate::gray::GrayTrouble;

/// The index of a host in the cluster.
pub(crate) type HostIndex = usize;

/// A host's generation: odd while a process runs, even while none does. Events of earlier
/// generations are discarded.
pub(crate) type Generation = u64;

#[derive(Debug)]
pub(crate) enum Event {
    /// A message from a shard arrives.
    Peer {
        route: Route,
        from: PeerShard,
        lane: Lane,
        /// The send time and timeout.
        sent: Sent,
        packet: Packet,
    },
    /// A message from a control plane arrives.
    Control { route: Route, message: ControlMessage },
    /// A host notices that its connection to another broke.
    Broken { at: HostIndex, generation: Generation, of: HostIndex },
    /// A client request arrives. Its timeout counts from `at`, when it was sent.
    Request {
        host: HostIndex,
        from: ClientRef,
        at: Duration,
        request: ClientRequest,
        anchor: Option<ClientAnchor>,
    },
    /// A response reaches a client.
    Response { to: ClientRef, response: ClientResponse },
    /// A client's connection breaks: its node died, or the request or response was lost.
    Disconnected { to: ClientRef },
    /// A client's timeout expires.
    GiveUp { to: ClientRef },
    /// A client's think time ends.
    Think { session: usize },
    /// An event inside one process.
    Local { host: HostIndex, generation: Generation, local: Local },
    /// An operator issues the next keyspace or layout change.
    Operator,
    /// A host is the first to learn a consensus decision.
    Decided { host: HostIndex },
    /// A fault starts.
    Begins(Trouble),
    /// A fault ends.
    Ends(Trouble),
    /// A gray fault starts.
    GrayBegins(GrayTrouble),
    /// An operator restarts a node with the newest version.
    Upgrade { host: HostIndex },
    /// A fault of a garbage collection scenario starts.
    GcBegins(GcTrouble),
    /// The one with this id ends.
    GcEnds(u32),
    /// An event that such a fault held back happens, regardless of the other active ones.
    Released(Box<Event>),
    /// The replicas are compared below their floors.
    Audit,
    /// The repair cursors are checked.
    CheckCursors,
    /// An operator asks for another placement.
    Convert,
    /// An operator aborts the conversion.
    AbortConversion,
    /// The operator of a run with pools takes a turn.
    PoolOperator,
    /// An operator truncates the strong keyspace.
    Truncate,
    /// An operator names the data centre that should lead.
    MoveLeaders,
    /// The node that was asked checks whether the truncation with this ticket is complete.
    Truncating { host: HostIndex, ticket: u64 },
    /// An operator raises the version floor of the strong keyspace.
    RaiseFloor,
    /// An operator changes the size limit or the eviction policy.
    ChangeLimit,
    /// An operator moves a range.
    MoveRange,
    /// The node that was asked checks whether the raise with this ticket is complete.
    RaisingFloor { host: HostIndex, ticket: u64 },
}

/// A message's send time, and its timeout from then.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub(crate) at: Duration,
    pub(crate) timeout: Duration,
}

/// A message's source and destination hosts, with their generations.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route {
    pub(crate) from: (HostIndex, Generation),
    pub(crate) to: (HostIndex, Generation),
}

#[derive(Debug)]
pub(crate) enum Local {
    /// An input for a shard.
    Shard { shard: usize, input: ShardInput },
    /// An input for the control plane.
    Control(ControlInput),
    /// A shard's garbage collection state reaches the control plane.
    GcReport(GcReport),
    /// A state machine's timer: 0 is the control plane, and `i + 1` is shard `i`.
    Timer { machine: usize, due: Duration },
    /// A shard sends the batches that it has collected.
    SendBatches { shard: usize },
    /// A deferred point read executes.
    Load { shard: usize, op: Op, key: StoredKey, until: Duration },
    /// A deferred range scan executes.
    Scan { shard: usize, op: Op, range: KeyRange, limit_bytes: u32, until: Duration },
    /// A deferred scan since a sequence number executes.
    ScanSince { shard: usize, op: Op, scan: Box<ScanSince>, until: Duration },
    /// A range delete executes.
    RangeDelete { shard: usize, delete: RangeDelete },
    /// The data under these retired storage ids is deleted.
    DeleteRetired(Vec<RangeInclusive<u32>>),
    /// A backfill executes.
    Backfill { shard: usize, rows: std::sync::Arc<kvorum_node::Rows> },
    /// A wave of the flood arrives.
    Flood,
    /// A WAL group commit completes.
    LogFlushed,
    /// The engine runs a step of background work.
    EngineWorks,
    /// The oldest pending state file is written, synced and renamed.
    FileWritten,
}

/// A priority queue of events. Events are large, so they stay in slots and the heap moves only
/// small keys.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    heap: BinaryHeap<Reverse<Moment>>,
    events: Vec<Option<Event>>,
    free: Vec<usize>,
    pushed: u64,
}

/// Due time, insertion number and slot.
type Moment = (Duration, u64, usize);

impl Event {
    /// The host whose pause would defer this event, if any.
    pub(crate) fn host(&self) -> Option<HostIndex> {
        match self {
            Self::Peer { route, .. } | Self::Control { route, .. } => Some(route.to.0),
            Self::Broken { at: host, .. }
            | Self::Request { host, .. }
            | Self::Truncating { host, .. }
            | Self::RaisingFloor { host, .. }
            | Self::Local { host, .. } => Some(*host),
            Self::Response { .. }
            | Self::Disconnected { .. }
            | Self::GiveUp { .. }
            | Self::Think { .. } => None,
            Self::Operator | Self::Decided { .. } | Self::Begins(_) | Self::Ends(_) => None,
            Self::GcBegins(_) | Self::GcEnds(_) | Self::Audit | Self::CheckCursors => None,
            Self::Truncate
            | Self::MoveLeaders
            | Self::RaiseFloor
            | Self::ChangeLimit
            | Self::MoveRange
            | Self::GrayBegins(_)
            | Self::Upgrade { .. } => None,
            Self::Convert | Self::AbortConversion | Self::PoolOperator => None,
            Self::Released(event) => event.host(),
        }
    }
}

impl Queue {
    pub(crate) fn push(&mut self, at: Duration, event: Event) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[slot] = Some(event);
        self.heap.push(Reverse((at, self.pushed, slot)));
        self.pushed += 1;
    }

    /// Pops the next event if it is due by `limit`.
    pub(crate) fn pop_by(&mut self, limit: Duration) -> Option<(Duration, Event)> {
        let Reverse((at, _, slot)) = *self.heap.peek().filter(|Reverse((at, ..))| *at <= limit)?;
        self.heap.pop();
        self.free.push(slot);
        Some((at, self.events[slot].take().expect("every heap entry has an event in its slot")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_in_order_of_time_and_then_of_arrival() {
        let mut queue = Queue::default();
        for (at, session) in [(2, 0), (1, 1), (2, 2), (9, 3)] {
            queue.push(Duration::from_millis(at), Event::Think { session });
        }
        let order: Vec<usize> = core::iter::from_fn(|| queue.pop_by(Duration::from_millis(5)))
            .map(
                |(_, event)| {
                    if let Event::Think { session } = event { session } else { unreachable!() }
                },
            )
            .collect();
        assert_eq!(order, [1, 0, 2], "later events stay queued");
    }
}
