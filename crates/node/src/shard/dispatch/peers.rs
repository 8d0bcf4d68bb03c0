//! Passes peers' messages to the layers, under the right replica set version.
//!
//! A replica may acknowledge a write, lose its disk, and resync before the other replicas have that
//! write. Only the last replica to acknowledge would then hold it. The cluster therefore agrees on
//! a new replica set version, and acknowledgements from different versions are never counted
//! together:
//!
//! - A request carries its sender's version. A receiver with a newer version ignores the request
//!   and responds with `ReplicaSetChanged`. A receiver with an older one parks it until it learns
//!   of the change.
//! - A write that has waited for its base record is checked again before it is stored.
//! - A coordinator that learns of a change restarts the count with the same record.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::SAFE_DEFAULTS_PROTOCOL;
use kvorum_record::{HINTS_KEYSPACE, NodeId, PeerShard, RowVersion};
use kvorum_ring::PartitionId;

use super::operations::{Parts, Pending};
use crate::message::strong::Leadership;
use crate::message::{batch, response};
use crate::shard::context::errors::shorten_timeout;
use crate::shard::context::{Context, NoResponse, Origin, Requester};
use crate::shard::leader::election::on_leadership;
use crate::shard::leader::probe::suspect;
use crate::shard::leader::relay;
use crate::shard::operation::InFlight;
use crate::shard::repair::compare::answer_comparison;
use crate::shard::replica::acceptor::{Needs, can_serve, on_key_request};
use crate::shard::replica::{PageRequest, ReplicaRead, ReplicaScan, Serving};
use crate::shard::{hints, repair, replica};
use crate::strong::StrongMutant;
use crate::{Body, FailureKind, Op, PlacementMutant, RequestError, Shard};

/// Limits on parked requests: their number, total size and waiting time.
const MAX_PARKED: usize = 1024;
const MAX_PARKED_BYTES: usize = 8 << 20;
const PARK_TIMEOUT: Duration = Duration::from_secs(5);
/// A request parked because its sender has a newer replica set version.
#[derive(Debug)]
pub(crate) struct Parked {
    from: PeerShard,
    /// The recipient of the response.
    coordinator: PeerShard,
    row: RowVersion,
    until: Duration,
    message: Body,
}

impl Shard {
    /// Handles a message from another node's shard. For a request, `until` is the deadline.
    pub(super) fn peer(
        &mut self,
        from: PeerShard,
        row: RowVersion,
        until: Duration,
        message: Body,
    ) {
        if let Body::StrongRelay { leader, to, request } = message {
            relay::pass_on(&mut self.parts.cx, leader, row, &to, &request);
            return self.peer(leader, row, until, *request);
        }
        if message.is_load() {
            self.parts.cx.count_request();
        }
        let coordinator = match message {
            Body::Batch { op, requests } => return self.receive_batch(from, op, &requests, until),
            // It needs neither the store nor a replica set.
            Body::Broadcast { .. } => return self.receive(from, until, message),
            Body::Relayed { coordinator, .. } => coordinator,
            _ if message.is_request() => from,
            Body::Refused { ref failure, .. } if failure.kind == FailureKind::Rejected => {
                self.parts.cx.note_refusal(from.node);
                return self.receive_response(from.node, message);
            }
            _ => {
                self.parts.cx.note_answer(from.node);
                return self.receive_response(from.node, message);
            }
        };
        if let Err(failure) = self.admit_peer(&message) {
            if failure.kind == FailureKind::Overloaded {
                self.parts.cx.note_overload();
            }
            return self.parts.cx.send(coordinator, Body::Refused { op: message.op(), failure });
        }
        if let Some(message) =
            self.check_replica_set_version((from, coordinator), row, until, message)
        {
            self.receive(from, until, message);
        }
    }

    /// Handles a message that this shard sent to itself as a replica. After a WAL failure, local
    /// writes are rejected just like those from peers.
    pub(super) fn deliver_local(&mut self, until: Duration, mut message: Body) {
        let Parts { cx, store, .. } = &self.parts;
        if let Some(error) = store.log().failure().filter(|_| message.needs_log()) {
            let failure = cx.own(RequestError::new(FailureKind::Rejected, error.to_string()));
            message = Body::Refused { op: message.op(), failure };
        }
        self.receive(cx.me(), until, message);
    }

    fn receive(&mut self, from: PeerShard, until: Duration, message: Body) {
        let env = &mut self.parts.replica();
        let view = env.cx.view();
        let row = message.partition(view).map_or_default(|id| view.row_version(id));
        let shard =
            if let Body::Relayed { coordinator, .. } = message { coordinator } else { from };
        let requester = Requester { shard, op: message.op(), row };
        // A node of 0.3.0 that has missed the switch to peer protocol 14 sends elections and
        // checkpoints as plain writes. Merging one would corrupt a register.
        if let Body::Write { key, .. } | Body::Relayed { key, .. } = &message
            && (key.keyspace() == HINTS_KEYSPACE || view.catalog.is_strong(key.keyspace()))
        {
            return env.cx.reject_request(requester, FailureKind::Invalid, replica::OTHER_MODE);
        }
        match message {
            // The write is not relayed either. The coordinator treats the relay as failed.
            Body::Write { ref record, .. } | Body::Relayed { ref record, .. }
                if let Some(error) = env.store.space().shortage_for_record(record) =>
            {
                env.cx.refuse(requester, error);
            }
            Body::Write { key, record, minted, fallback_for, relay, .. } => {
                let write = replica::Write { key, record, minted };
                if !relay.is_empty() {
                    replica::relay(env.cx, requester, &write, &relay);
                }
                replica::write_replica(env, requester, write, fallback_for);
            }
            Body::Relayed { key, record, minted, .. } => {
                let write = replica::Write { key, record, minted };
                replica::write_replica(env, requester, write, None);
            }
            Body::Read { key, fallback_for: Some(_), .. } => {
                self.serve(hints::FallbackRead::new(&self.parts.cx, requester, &key, until));
            }
            Body::Read { op, key, known: Some(known), .. }
                if replica::has_same_version(env, &key, known) =>
            {
                env.cx.send(from, Body::ReadSame { op });
            }
            Body::Read { key, known, .. } => {
                let settled_at = env.store.settled_at(&key);
                self.serve(ReplicaRead { requester, key, known, until, settled_at });
            }
            Body::ReadHints { key, .. } => {
                self.serve(hints::HintLookup::new(&self.parts.cx, requester, &key, until));
            }
            Body::Scan { range, limit_bytes, is_streaming, order, skips_as_of_ms, .. } => {
                let asked = PageRequest { range, limit_bytes, is_streaming, order, skips_as_of_ms };
                self.serve(ReplicaScan::new(requester, asked, until));
            }
            Body::Compare { partition, questions, .. } => {
                let env = &mut self.parts.repair();
                let is_pulling = self.repair.is_pulling(env, partition, from.node);
                answer_comparison(env, requester, partition, &questions, is_pulling);
            }
            Body::Targets { cursors, need, .. } => {
                self.serve(repair::ReplicaTargets::new(requester, cursors, need));
            }
            Body::Fetch { range, parts, held, since, limit_bytes, .. } => {
                let wanted = (parts.into(), *held, *since.unwrap_or_default());
                self.serve(repair::ReplicaFetch::new(requester, range, wanted, limit_bytes, until));
            }
            Body::Forward { mut request, .. } => {
                let left = until.saturating_sub(env.cx.now().elapsed);
                request.timeout = request.timeout.min(shorten_timeout(left));
                self.request(Origin::Peer(requester), *request);
            }
            Body::StrongKey { key, request, .. } => {
                on_key_request(env, requester, key, request, until);
            }
            Body::Leadership { partition, request: Leadership::Standings { is_alarm }, .. } => {
                if can_serve(env, requester, partition, Needs::Register) {
                    replica::standings::answer(env, requester, partition, is_alarm);
                }
            }
            Body::Leadership { partition, request, .. } => {
                let needs =
                    if request == Leadership::Probe { Needs::Register } else { Needs::Vote };
                if can_serve(env, requester, partition, needs) {
                    on_leadership(&mut self.parts.leader(), requester, partition, request);
                }
            }
            Body::Checkpoint { partition, message } => {
                env.store.on_checkpoint_message(env.cx, from.node, partition, message);
            }
            Body::Broadcast { packed } => self.receiver.receive(env.cx, from, packed),
            Body::Batch { .. } | Body::StrongRelay { .. } => {
                unreachable!("a request is unpacked before its checks")
            }
            response!() => self.receive_response(from.node, message),
        }
    }

    /// Handles the requests of a batch that belong to this shard, and have not expired.
    fn receive_batch(&mut self, from: PeerShard, batch: Op, packed: &[u8], latest: Duration) {
        // Its records are kept until they are durable, and must not pin the receive buffer.
        let packed = &Bytes::copy_from_slice(packed);
        for (position, entry) in (0..).zip(batch::entries(packed)) {
            let cx = &mut self.parts.cx;
            let until = entry.until(packed, latest);
            if !cx.owns(entry.partition) || until <= cx.now().elapsed {
                continue;
            }
            let op = batch.request_at(position);
            if let Some(request) = entry.unpack(packed, op) {
                self.peer(from, entry.row, until, request);
                self.run_all_queued();
            } else {
                let requester = Requester { shard: from, op, row: entry.row };
                cx.reject_request(requester, FailureKind::Rejected, "cannot decode the request");
            }
        }
    }

    fn receive_response(&mut self, from: NodeId, response: Body) {
        let op = response.op();
        let Some((batch, position)) = op.in_batch() else {
            return self.deliver_response(op, from, response);
        };
        let Body::BatchReply { acknowledged, others, .. } = response else {
            return self.for_waiters(batch, 1 << position, |shard, _, op| {
                shard.deliver_response(op, from, response.clone());
            });
        };
        self.for_waiters(batch, acknowledged, |shard, kind, op| {
            shard.deliver_response(op, from, kind.acknowledgement(op));
        });
        for response in batch::responses(op, &others) {
            self.receive_response(from, response);
        }
    }

    /// Ends the wait of the operations at these positions of a batch, one after the other.
    pub(super) fn for_waiters(
        &mut self,
        batch: Op,
        positions: u64,
        notify: impl Fn(&mut Self, batch::Kind, Op),
    ) {
        while let Some((kind, op)) = self.parts.cx.batches_mut().take_waiter(batch, positions) {
            notify(self, kind, op);
            self.run_all_queued();
        }
    }

    fn deliver_response(&mut self, op: Op, from: NodeId, response: Body) {
        match response {
            Body::Refused { failure, .. } => {
                dispatch!(self, op, on_no_response(from, NoResponse::Rejected(failure)));
            }
            Body::BroadcastReply { packed, .. } => {
                self.sender.on_response(&mut self.parts.cx, from, packed);
            }
            Body::ReplicaSetChanged { .. } => {
                self.parts.cx.report_newer_replica_set(from);
                dispatch!(self, op, on_newer_replica_set(from));
            }
            _ => dispatch!(self, op, on_response(from, response)),
        }
    }

    fn serve(&mut self, operation: impl InFlight<Serving> + 'static) {
        self.spawn(Pending::Replica(Box::new(operation)));
    }

    /// Fails the outstanding requests to `node`. Operations that have not contacted it yet may
    /// still do so.
    pub(super) fn peer_lost(&mut self, node: NodeId) {
        suspect(&mut self.parts.leader(), node);
        for op in self.ops.select(|pending| call!(pending, waits_for(node))) {
            dispatch!(self, op, on_no_response(node, NoResponse::Lost));
        }
    }

    pub(super) fn resume_parked_requests(&mut self) {
        for Parked { from, row, until, message, .. } in core::mem::take(&mut self.parked) {
            if until > self.parts.cx.now().elapsed {
                self.peer(from, row, until, message);
                // The next one's admission must count the operations of this one.
                self.run_all_queued();
            }
        }
    }

    /// Returns the request if its replica set version and storage id match this node's. Otherwise
    /// parks it or notifies `coordinator`.
    fn check_replica_set_version(
        &mut self,
        (from, coordinator): (PeerShard, PeerShard),
        row: RowVersion,
        until: Duration,
        mut message: Body,
    ) -> Option<Body> {
        let cx = &mut self.parts.cx;
        let partition = match &message {
            // The coordinator of a forwarded request uses its own view.
            Body::Forward { .. } => None,
            message => message.partition(cx.view()),
        };
        // A partition that this node does not know is in a pool that it has yet to hear of. Its
        // version here is 0, so the message is parked like any other from a newer replica set.
        let is_checked = |id: &PartitionId| {
            !cx.omits_placement(PlacementMutant::UnknownPartitionUnchecked)
                || cx.view().layout.as_ref().is_none_or(|layout| layout.has_partition(*id))
        };
        let partition = partition.filter(|id| is_checked(id) && !cx.omits(StrongMutant::AnyRow));
        let mine = partition.map_or(row, |partition| cx.view().row_version(partition));
        let mut known = row;
        if let (Body::Write { fallback_for: Some(_), .. }, Some(partition)) = (&message, partition)
            && row >= mine
        {
            // `View::hint_version` has the reason.
            if row < cx.view().hint_version(partition) {
                let why = "a node has lost data since the write began; retry";
                let failure = cx.own(RequestError::new(FailureKind::Rejected, why));
                cx.send(coordinator, Body::Refused { op: message.op(), failure });
                return None;
            }
            // Its version need not be that of a replica set. Any state from then on will do.
            if cx.view().protocol() >= SAFE_DEFAULTS_PROTOCOL
                && row.0 <= cx.view().catalog.version()
            {
                known = mine;
            }
        }
        let order = known.cmp(&mine).then_with(|| cx.compare_storage_id(&message));
        if order.is_eq() {
            return Some(message);
        }
        if order.is_lt() {
            cx.send(coordinator, Body::ReplicaSetChanged { op: message.op() });
            return None;
        }
        cx.report_newer_replica_set(from.node);
        let bytes: usize = self.parked.iter().map(|parked| parked.message.weight()).sum();
        if self.parked.len() < MAX_PARKED && bytes + message.weight() <= MAX_PARKED_BYTES {
            let until = until.min(cx.now().elapsed.saturating_add(PARK_TIMEOUT));
            message.detach();
            self.parked.push(Parked { from, coordinator, row, until, message });
        } else {
            reject_parked(cx, coordinator, &message);
        }
        None
    }

    /// The earliest deadline of a parked request.
    pub(crate) fn next_parked_deadline(&self) -> Option<Duration> {
        self.parked.iter().map(|parked| parked.until).min()
    }

    /// Rejects the parked requests whose deadline has passed.
    pub(super) fn expire_parked_requests(&mut self) {
        let now = self.parts.cx.now().elapsed;
        let expired = self.parked.extract_if(.., |parked| parked.until <= now);
        for Parked { coordinator, message, .. } in expired {
            reject_parked(&mut self.parts.cx, coordinator, &message);
        }
    }
}

fn reject_parked(cx: &mut Context, coordinator: PeerShard, message: &Body) {
    let name = cx.my_name();
    let why = format!("{name} has not received the latest cluster state yet; retry");
    let failure = RequestError::new(FailureKind::Overloaded, why);
    cx.send(coordinator, Body::Refused { op: message.op(), failure });
}
