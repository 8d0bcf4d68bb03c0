//! Starts client requests, and rejects those of clients and peers that this node cannot serve.

use kvorum_cluster::Bar;

use super::operations::{Parts, Pending};
use crate::broadcast::Broadcast;
use crate::shard::context::Origin;
use crate::shard::coordinator::{runs_anywhere, scan, start_request};
use crate::shard::leader::{admit_mode, start_strong};
use crate::strong::KeyCommand;
use crate::{
    Body, ClientOperation, ClientRequest, ClientResponse, FailureKind, RequestError, Shard,
    TraceEvent,
};

/// Requests from other coordinators are served up to this multiple of the limit on operations.
const REPLICA_FACTOR: usize = 2;
/// What journals' leaders may start here beyond that.
const JOURNAL_OPERATIONS: usize = 16;

impl Shard {
    /// Handles a client request, received directly or forwarded by a peer.
    pub(super) fn request(&mut self, origin: Origin, request: ClientRequest) {
        let cx = &mut self.parts.cx;
        cx.count_request();
        cx.trace(Some(origin), TraceEvent::Begun, cx.me().node);
        if request.is_bulk && !waits_by_nature(&request) {
            return self.queue_bulk(origin, request);
        }
        self.start_or_reject(origin, request);
    }

    pub(super) fn start_or_reject(&mut self, origin: Origin, request: ClientRequest) {
        if let Err(failure) = self.start(origin, request) {
            if failure.kind == FailureKind::Overloaded {
                self.parts.cx.note_overload();
            }
            self.parts.cx.respond(origin, ClientResponse::Failed(failure));
        }
    }

    fn start(&mut self, origin: Origin, request: ClientRequest) -> Result<(), RequestError> {
        if let ClientOperation::Broadcast(broadcast) = request.operation {
            if let Broadcast::Subscribe(topics) = broadcast {
                self.receiver.subscribe(&mut self.parts.cx, origin, &topics);
                return Ok(());
            }
            return self.sender.start(&mut self.parts.cx, origin, broadcast);
        }
        self.admit(&request)?;
        if !request.is_bulk && request.operation.key().is_some() && !waits_by_nature(&request) {
            let operations = self.operations();
            if !self.parts.cx.can_finish(request.timeout, operations) {
                let why = "this node has more requests in flight than it can finish within this \
                           one's timeout; slow down and retry";
                return Err(RequestError::new(FailureKind::Overloaded, why));
            }
            self.parts.cx.time_request(origin, request.timeout, operations);
        }
        let cx = &self.parts.cx;
        let deadline = cx.now().elapsed.saturating_add(request.timeout.min(cx.limits().timeout));
        let partition = request.partition(cx.view()).expect("admission requires a partition");
        // A write would be acknowledged on top of nothing: a counter would start again at 1.
        if let Some(layout) = &cx.view().layout
            && layout.is_lost(partition)
            && !matches!(request.operation, ClientOperation::Why { .. })
        {
            let account = layout.describe_loss(&[partition]);
            let message = format!("partition {partition} has lost its data: {account}");
            return Err(RequestError::new(FailureKind::Rejected, message));
        }
        let catalog = &cx.view().catalog;
        let is_page =
            || request.operation.key().is_none() && catalog.has_journals(request.keyspace);
        if catalog.is_strong(request.keyspace) && (!runs_anywhere(&request.operation) || is_page())
        {
            return start_strong(&mut self.parts.leader(), origin, request, partition, deadline);
        }
        let operation = start_request(
            &mut self.parts.coordinator(),
            origin,
            request,
            partition,
            deadline,
            self.ops.len(),
        )?;
        self.spawn(Pending::Coordinator(operation));
        Ok(())
    }

    /// The operations in flight, and the replica writes and responses that wait for the disk.
    fn load(&self) -> usize {
        let (waiting_writes, _) = self.parts.store.overlay().waiting();
        self.operations() + waiting_writes + self.parts.store.log().answers()
    }

    /// Whether the operation limit is reached.
    fn is_busy(&self) -> bool {
        self.load() >= self.parts.cx.limits().operations
    }

    /// Admission control for client requests.
    fn admit(&self, request: &ClientRequest) -> Result<(), RequestError> {
        let reject = |kind, message| Err(RequestError::new(kind, message));
        let Parts { cx, store, .. } = &self.parts;
        if let Some(error) = store.log().failure() {
            return reject(FailureKind::Rejected, format!("this node cannot serve: {error}"));
        }
        let Some(layout) = &cx.view().layout else {
            let why = cx.view().not_ready_because();
            return reject(FailureKind::Rejected, format!("not ready: {why}"));
        };
        let rejects = |bar: &Bar| request.operation.is_write() || bar.refuses_reads();
        if let Some(bar) = cx.view().fitness().bar.filter(rejects) {
            let message = format!("{} is not ready: {bar}", cx.my_name());
            return reject(FailureKind::Rejected, message);
        }
        cx.storage_id(request.keyspace)?;
        admit_mode(cx, request)?;
        if let Some(key) = request.operation.key() {
            let stores = matches!(
                request.operation,
                ClientOperation::Put { .. } | ClientOperation::Command(_)
            );
            cx.check_entry_size(
                request.keyspace,
                key.len(),
                stores.then(|| request.operation.entry_bytes()),
            )?;
        } else {
            scan::admit(cx, layout, request)?;
        }
        // A forwarded read of a strong key is a command too. `Route` tells them apart.
        let is_strong = cx.view().catalog.is_strong(request.keyspace);
        if request.operation.is_write() && !is_strong {
            cx.admit_write(request.keyspace)?;
        }
        if request.timeout.is_zero() {
            let message = "the request's deadline passed before this node received it".to_owned();
            return reject(FailureKind::Rejected, message);
        }
        if is_from_journal(request) {
            return Ok(());
        }
        if cx.view().conditions.stalled_disks.contains(&cx.me().node)
            && (self.is_busy() || request.operation.is_write() && store.is_full(cx))
            && is_strong
        {
            // Clients would back off after `Overloaded`, and return to this node.
            let message = format!("{}'s disk is stalled; use another node", cx.my_name());
            return reject(FailureKind::Rejected, message);
        }
        let is_watch = |sent: &KeyCommand| sent.command.is_watch();
        if self.is_busy()
            && !request.is_bulk
            && !matches!(&request.operation, ClientOperation::Command(sent) if is_watch(sent))
        {
            let message = format!(
                "this node is at its limit of {} operations in flight; slow down and retry",
                cx.limits().operations
            );
            return reject(FailureKind::Overloaded, message);
        }
        self.ops.admit(cx, request.operation.entry_bytes())?;
        // A leader goes on with its majority, so its slowest replica is often full. That one can
        // still forward, and `Route` holds a write back if the leader itself is full.
        if request.operation.is_write() && store.is_full(cx) && !is_strong {
            let message = "this node's disk cannot keep up with writes; slow down and retry";
            return reject(FailureKind::Overloaded, message.to_owned());
        }
        Ok(())
    }

    /// Admission control for requests from other coordinators.
    pub(super) fn admit_peer(&self, message: &Body) -> Result<(), RequestError> {
        let Parts { cx, store, .. } = &self.parts;
        // Another node has begun a request that asks this one as a replica. Rejecting it would
        // waste that work and cause a hint, so new requests are rejected first.
        let is_new = matches!(message, Body::Forward { .. });
        let limit = cx.limits().operations * if is_new { 1 } else { REPLICA_FACTOR };
        // The requests that keep this shard busy may all wait for it. But its repeats pile up on a
        // stalled disk.
        let has_headroom = || self.operations() < limit + JOURNAL_OPERATIONS;
        let is_of_journal = || match message {
            Body::StrongKey { key, .. } => cx.view().catalog.has_journals(key.keyspace()),
            _ => false,
        };
        let waits_for_disk = || match message {
            Body::Forward { request, .. } => cx.view().catalog.is_strong(request.keyspace),
            _ => false,
        };
        let has_own_limit = |request: &ClientRequest| request.is_bulk || is_from_journal(request);
        let (kind, why) = if let Some(error) = store.log().failure() {
            (FailureKind::Rejected, format!(": {error}"))
        } else if let Some(bar) = cx.view().fitness().bar {
            (FailureKind::Rejected, format!(" is not ready: {bar}"))
        } else if matches!(message, Body::Forward { request, .. } if has_own_limit(request)) {
            return Ok(());
        } else if self.load() >= limit && !(is_of_journal() && has_headroom())
            || store.is_full(cx) && !waits_for_disk()
        {
            (FailureKind::Overloaded, " is overloaded".to_owned())
        } else {
            return Ok(());
        };
        Err(RequestError::new(kind, format!("{}{why}", cx.my_name())))
    }
}

fn is_from_journal(request: &ClientRequest) -> bool {
    matches!(&request.operation, ClientOperation::Command(sent) if sent.command.is_from_journal())
}

/// Whether a request waits for changes, locks or subscribers. Its time says nothing about the load,
/// and it would hold slots for long.
fn waits_by_nature(request: &ClientRequest) -> bool {
    match &request.operation {
        ClientOperation::Command(sent) => sent.command.is_watch() || sent.command.is_from_journal(),
        ClientOperation::Broadcast(_) => true,
        _ => false,
    }
}
