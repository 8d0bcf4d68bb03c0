//! Starts client requests, and rejects those of clients and peers that this node cannot serve.

use super::operations::{Parts, Pending};
use crate::shard::context::{Context, Origin};
use crate::shard::coordinator::{runs_anywhere, scan, start_request};
use crate::shard::leader::{admit_mode, start_strong};
use crate::{
    Bar, ClientOperation, ClientRequest, ClientResponse, FailureKind, KeyspaceId, RequestError,
    Shard, TraceEvent,
};

impl Shard {
    /// Handles a client request, received directly or forwarded by a peer.
    pub(super) fn request(&mut self, origin: Origin, request: ClientRequest) {
        let cx = &mut self.parts.cx;
        cx.count_request();
        cx.trace(Some(origin), TraceEvent::Begun, cx.me().node);
        if let Err(failure) = self.start(origin, request) {
            self.parts.cx.respond(origin, ClientResponse::Failed(failure));
        }
    }

    fn start(&mut self, origin: Origin, request: ClientRequest) -> Result<(), RequestError> {
        self.admit(&request)?;
        let cx = &self.parts.cx;
        let deadline = cx.now().elapsed.saturating_add(request.timeout.min(cx.limits().timeout));
        let partition = request.partition(cx.view()).expect("admission requires a partition");
        if cx.view().catalog.is_strong(request.keyspace) && !runs_anywhere(&request.operation) {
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

    /// Whether the operation limit is reached. Besides operations in flight, this counts replica
    /// writes and responses that are waiting for the disk.
    fn is_busy(&self) -> bool {
        let (waiting_writes, _) = self.parts.store.overlay().waiting();
        let others = waiting_writes + self.parts.store.log().answers();
        self.operations() + others >= self.parts.cx.limits().operations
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
            check_entry_size(cx, request.keyspace, key.len(), &request.operation)?;
        } else {
            scan::admit(cx, layout.partitions(), request)?;
        }
        if request.operation.is_write() {
            cx.admit_write(request.keyspace)?;
        }
        if request.timeout.is_zero() {
            let message = "the request's deadline passed before this node received it".to_owned();
            return reject(FailureKind::Rejected, message);
        }
        if cx.view().conditions.stalled_disks.contains(&cx.me().node)
            && (self.is_busy() || request.operation.is_write() && store.is_full(cx))
            && cx.view().catalog.is_strong(request.keyspace)
        {
            // Clients would back off after `Overloaded`, and return to this node.
            let message = format!("{}'s disk is stalled; use another node", cx.my_name());
            return reject(FailureKind::Rejected, message);
        }
        if self.is_busy() {
            let message = format!(
                "this node is at its limit of {} operations in flight; slow down and retry",
                cx.limits().operations
            );
            return reject(FailureKind::Overloaded, message);
        }
        self.ops.admit(cx, request.operation.entry_bytes())?;
        if request.operation.is_write() && store.is_full(cx) {
            let message = "this node's disk cannot keep up with writes; slow down and retry";
            return reject(FailureKind::Overloaded, message.to_owned());
        }
        Ok(())
    }

    /// Admission control for requests from other coordinators.
    pub(super) fn admit_peer(&self) -> Result<(), RequestError> {
        let Parts { cx, store, .. } = &self.parts;
        let (kind, why) = if let Some(error) = store.log().failure() {
            (FailureKind::Rejected, format!(": {error}"))
        } else if let Some(bar) = cx.view().fitness().bar {
            (FailureKind::Rejected, format!(" is not ready: {bar}"))
        } else if self.is_busy() || store.is_full(cx) {
            (FailureKind::Overloaded, " is overloaded".to_owned())
        } else {
            return Ok(());
        };
        Err(RequestError::new(kind, format!("{}{why}", cx.my_name())))
    }
}

/// The size limit applies to puts only, so entries stay readable after it has been lowered.
fn check_entry_size(
    cx: &Context,
    keyspace: KeyspaceId,
    key: usize,
    operation: &ClientOperation,
) -> Result<(), RequestError> {
    let key_limit = cx.limits().key_bytes;
    let entry = operation.entry_bytes();
    let message = if key == 0 {
        "the key is empty; a key must have at least one byte".to_owned()
    } else if key > key_limit {
        format!("the key has {key} bytes; at most {key_limit} are allowed")
    } else if matches!(operation, ClientOperation::Put { .. } | ClientOperation::Command(_))
        && entry > cx.pair_bytes(keyspace)
    {
        let limit = cx.pair_bytes(keyspace);
        let name = cx.view().keyspace(keyspace).map_or("NAME", |keyspace| &keyspace.name);
        let remedy = if entry <= *crate::PAIR_BYTES_RANGE.end() as usize {
            format!("raise the limit with `kvctl keyspace alter {name} --max-pair`")
        } else {
            "split the value, because `--max-pair` cannot exceed 1 MiB".to_owned()
        };
        format!("key and value together have {entry} bytes; at most {limit} are allowed; {remedy}")
    } else {
        return Ok(());
    };
    Err(RequestError::new(FailureKind::Invalid, message))
}
