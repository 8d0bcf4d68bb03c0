//! A shard: the data plane of a node. Shard `i` of K owns the partitions `p` with `p mod K = i` and
//! shares no state. It receives every event as an [`Input`] and returns the I/O to perform as
//! [`Effect`]s.
//!
//! This file dispatches the inputs. Each kind of operation has its own type (`in_flight`):
//! `coordinator` runs client requests, `replica` serves other coordinators, `store` merges and
//! persists records, `hints` and `repair` restore missed writes, `gc` purges tombstones, and
//! `strong` runs strong keyspaces. They share `common`. The shard performs no I/O and reads no
//! clock.

mod admission;
mod clock;
mod common;
mod coordinator;
mod deadlines;
mod disk_space;
mod gc;
mod hints;
mod in_flight;
mod io;
mod peers;
mod repair;
mod replica;
mod replica_sets;
mod store;
mod strong;
#[cfg(test)]
mod tests;
mod trace;
mod truncation;

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_ring::PartitionId;

use crate::op::Slab;
use crate::{
    Failure, FailureKind, Lane, Message, NodeId, Now, Op, Operation, PeerShard, Phases, Request,
    Response, RowVersion, StoredKey, View,
};

pub use disk_space::DISK_LOW;
pub use hints::{HINTS_KEYSPACE, HintQueue};
pub use io::{ClientRef, Effect, Input, Limits, LogSeq, Page, Report, ShardConfig, StoreError};
pub use repair::{Agreement, PullProgress, RangeDelete, RepairProgress};
pub use trace::{TraceEvent, TraceStep};

use common::{Common, Coordinated, Disposition, Next, NoResponse, Origin, Requester};
use coordinator::preference::Preference;
use coordinator::{forward, get, put, scan, why};
use in_flight::{InFlight, Pending};
use replica::{ReplicaRead, ReplicaScan};

/// Advice appended to the error of an indeterminate write.
const READ_FIRST: &str = "Read the key before you write it again";

/// The data plane of a node: a state machine that turns [`Input`]s into [`Effect`]s.
#[derive(Debug)]
pub struct Shard {
    common: Common,
    ops: Slab<Pending>,
    /// Number of background operations in `ops`, such as hint delivery and resync.
    background: usize,
    /// The sum of [`InFlight::held_bytes`] over `ops`.
    held_bytes: usize,
    /// Whether [`Input::Started`] has signalled that the store is open.
    is_started: bool,
    hints: hints::HintStore,
    repair: repair::Repair,
    collector: gc::Collector,
    /// Peer requests parked until this node learns of their newer replica set version.
    parked: Vec<replica_sets::Parked>,
}

impl Shard {
    /// Creates a shard. It rejects requests until it has a view with a layout.
    #[must_use]
    pub fn new(config: ShardConfig, view: Arc<View>) -> Self {
        Self {
            common: Common::new(&config, view),
            ops: Slab::new((config.seed >> 32) as u32),
            background: 0,
            held_bytes: 0,
            is_started: false,
            hints: hints::HintStore::new(config.limits.hints, config.clock_floor),
            repair: repair::Repair::new(),
            collector: gc::Collector::default(),
            parked: Vec::new(),
        }
    }

    /// The shard's current view of the cluster.
    #[must_use]
    pub fn view(&self) -> &Arc<View> {
        &self.common.view
    }

    /// Number of operations in flight, excluding background operations and writes that have already
    /// responded.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.ops.len() - self.common.settling - self.background
    }

    /// Number of requests received from clients and other coordinators since startup.
    #[must_use]
    pub fn served(&self) -> u64 {
        self.common.served
    }

    /// Latencies of the request phases. The I/O layer adds its own measurements.
    pub fn phases(&mut self) -> &mut Phases {
        &mut self.common.phases
    }

    /// Number of writes that have responded and still wait to learn which replicas need a hint.
    #[must_use]
    pub fn settling(&self) -> usize {
        self.common.settling
    }

    /// Number of keys whose newest record is not yet durable, or whose stored record is being read.
    #[must_use]
    pub fn overlaid_keys(&self) -> usize {
        self.common.overlay.len()
    }

    /// Bytes of keys and records that have been appended but are not yet durable.
    #[must_use]
    pub fn undurable_bytes(&self) -> usize {
        self.common.log.undurable_bytes()
    }

    /// Handles one input and appends the resulting effects to `out`.
    pub fn handle(&mut self, now: Now, input: Input, out: &mut impl Extend<Effect>) {
        self.common.now = now;
        match input {
            Input::Client { from, request } => self.request(Origin::Client(from), request),
            // The request has expired.
            Input::Peer { until, .. } if until <= now.elapsed => {}
            Input::Peer { from, row, until, message } => self.peer(from, row, until, message),
            Input::Loaded { op, result } => match self.ops.get_mut(op) {
                Some(Pending::BaseLoad(_)) => self.base_loaded(op, result),
                _ => self.dispatch(op, |it, common| it.on_loaded(common, result)),
            },
            Input::Started => {
                self.is_started = true;
                self.adopt_in_background();
            }
            Input::Loading { op } => self.dispatch(op, |it, common| it.on_slow_read(common)),
            Input::Scanned { op, result } => {
                self.dispatch(op, |it, common| it.on_scanned(common, result));
            }
            Input::Durable(seq) => self.durable(seq),
            Input::LogFailed(error) => self.log_failed(&error),
            Input::DiskLow(is_low) => self.common.disk_is_low = is_low,
            Input::Unsent { to, op } => {
                self.common.report_failed(to);
                self.common.suspect(to);
                self.dispatch(op, |it, common| it.on_no_response(common, to, NoResponse::Unsent));
            }
            Input::PeerLost(node) => self.peer_lost(node),
            Input::Repair { run } => self.repair.everything(&mut self.common, run),
            Input::RepairRate(rate) => {
                self.common.limits.repair_rate = rate;
                self.repair.on_rate_change(&mut self.common);
            }
            Input::TransferRate(rate) => {
                self.common.limits.transfer_rate = rate;
                self.repair.on_rate_change(&mut self.common);
            }
            Input::View(view) => self.adopt(view),
        }
        self.drain_tasks(out);
    }

    /// When [`Shard::handle_timeout`] must be called next.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Duration> {
        let all = self.common.deadlines.next().into_iter().chain(self.hints.next_timeout());
        let all = all.chain(self.repair.next_timeout()).chain(self.collector.next_timeout());
        all.chain(self.next_parked_deadline()).min()
    }

    /// Fires all due timers, which time out or hedge operations.
    pub fn handle_timeout(&mut self, now: Now, out: &mut impl Extend<Effect>) {
        self.common.now = now;
        self.hints.on_timeout(&mut self.common);
        self.expire_parked_requests();
        if self.repair.next_timeout().is_some_and(|at| at <= now.elapsed) {
            self.repair.advance(&mut self.common);
        }
        if self.collector.next_timeout().is_some_and(|at| at <= now.elapsed) {
            self.collector.advance(&mut self.common, self.hints.may_owe());
        }
        for op in self.common.deadlines.due(now.elapsed) {
            self.dispatch(op, |it, common| it.on_timeout(common));
        }
        self.drain_tasks(out);
    }

    /// Runs queued tasks until none remain, then flushes the effects to `out`.
    fn drain_tasks(&mut self, out: &mut impl Extend<Effect>) {
        while let Some(next) = self.common.next() {
            match next {
                Next::Message { until, message } => self.deliver_local(until, *message),
                Next::Spawn(pending) => self.spawn(*pending),
                Next::Load(load) => self.load_base(load),
                Next::Coordinate(request) => self.coordinate(*request),
                Next::Notify(op, result) => {
                    self.dispatch(op, |it, common| it.on_child_result(common, result));
                }
                Next::Due(then) => self.run_after_durable(then),
                Next::KeepHint(missed) => self.hints.keep(&mut self.common, missed),
                Next::Hints(input) => self.hints.handle(&mut self.common, input),
                Next::HintsRecovered(page) => self.hints.recovered(&mut self.common, page),
                Next::NotStored(op) => {
                    self.dispatch(op, |it, common| it.on_stored(common, Err(StoreError::TooLate)));
                }
                Next::WakeCollector => self.collector.wake(&self.common),
                Next::Purged(purged) => self.collector.on_purged(&mut self.common, purged),
                Next::Repair(outcome) => self.repair.done(&mut self.common, outcome),
            }
        }
        out.extend(self.common.effects());
    }

    /// Handles a message that this shard sent to itself as a replica. After a WAL failure, local
    /// writes are rejected just like those from peers.
    fn deliver_local(&mut self, until: Duration, message: Message) {
        let is_write = matches!(message, Message::Write { .. });
        let message = match self.common.log.failure().filter(|_| is_write) {
            Some(error) => {
                let why = format!("{}: {error}", self.common.my_name());
                let failure = Failure::new(FailureKind::Rejected, why);
                Message::Refused { op: message.op(), failure }
            }
            None => message,
        };
        self.receive(self.common.me, until, message);
    }

    fn spawn(&mut self, mut pending: Pending) {
        if let Pending::SettlePage(page) = &mut pending {
            page.fit(self.common.limits.operations.saturating_sub(self.operations()));
        }
        self.held_bytes += pending.operation().held_bytes();
        self.background += usize::from(pending.is_background());
        let op = self.ops.insert(pending);
        self.dispatch(op, |it, common| it.on_start(common, op));
    }

    /// Delivers an event to `op`; ignored if it has finished.
    fn dispatch(&mut self, mut op: Op, event: impl FnOnce(&mut dyn InFlight, &mut Common)) {
        let Some(pending) = self.ops.get_mut(op) else { return };
        let operation = pending.operation();
        admission::metered(operation, &mut self.common, &mut self.held_bytes, event);
        loop {
            match self.common.take_disposition() {
                Disposition::Continue => return,
                Disposition::End => return self.end(op),
                Disposition::Restart => op = self.ops.rename(op),
            }
            let Some(pending) = self.ops.get_mut(op) else { return };
            let start = |it: &mut dyn InFlight, common: &mut Common| it.on_start(common, op);
            admission::metered(pending.operation(), &mut self.common, &mut self.held_bytes, start);
        }
    }

    fn end(&mut self, op: Op) {
        let Some(mut ended) = self.ops.remove(op) else { return };
        self.background -= usize::from(ended.is_background());
        self.held_bytes -= ended.operation().held_bytes();
    }

    /// Handles a client request, received directly or forwarded by a peer.
    fn request(&mut self, origin: Origin, mut request: Request) {
        self.common.served += 1;
        self.common.trace(Some(origin), TraceEvent::Begun, self.common.me.node);
        if let Err(failure) = self.admit(&request) {
            return self.common.respond(origin, Response::Failed(failure));
        }
        let common = &mut self.common;
        let now = common.now.elapsed;
        let deadline = now.saturating_add(request.timeout.min(common.limits.timeout));
        let partition = partition_of_request(&request, &common.view);
        let partition = partition.expect("a request is admitted only under a layout");
        let is_anywhere = matches!(request.operation, Operation::Scan(_) | Operation::Why { .. });
        if !is_anywhere && common.view.catalog.is_strong(request.keyspace) {
            if let Err(failure) = common.start_strong(origin, &request, partition, deadline) {
                common.respond(origin, Response::Failed(failure));
            }
            return;
        }
        if let Some(attempt) = request.operation.attempt_mut() {
            common.started_writes.recognise(attempt, common.actor, now);
        }
        let (view, spread) = (Arc::clone(&common.view), self.ops.len());
        let preference =
            Preference::new(view, partition, spread, |node| common.peers.slowness(node));
        if is_anywhere || preference.contains_me() {
            self.coordinate(Coordinated { origin, preference, request, deadline });
        } else {
            let forward = forward::Forward::new(origin, preference, request, deadline);
            self.spawn(Pending::Forward(Box::new(forward)));
        }
    }

    /// Coordinates a request on this node.
    fn coordinate(&mut self, Coordinated { origin, preference, request, deadline }: Coordinated) {
        let common = &mut self.common;
        let Request { keyspace, operation, .. } = request;
        // The keyspace may have been dropped since admission, during an attempt to forward.
        let keyspace = match common.storage_id(keyspace) {
            Ok(storage_id) => storage_id,
            Err(failure) => return common.respond(origin, Response::Failed(failure)),
        };
        if operation.is_write()
            && let Some(fault) = common.view.fitness().clock
        {
            common.report(Report::WriteRefused);
            let failure = Failure::new(FailureKind::Rejected, fault.account(&common.my_name()));
            return common.respond(origin, Response::Failed(failure));
        }
        if let Err(failure) = common.admit_to_disk(&operation) {
            return common.respond(origin, Response::Failed(failure));
        }
        let partition = preference.partition();
        let stored = |key: &Bytes| StoredKey::new(keyspace, partition, key);
        let created = match operation {
            Operation::Get { key, level, consistency } => {
                let (key, asked) = (stored(&key), (level, consistency));
                get::Get::new(common, origin, preference, key, asked, deadline)
                    .map(|get| Pending::Get(Box::new(get)))
            }
            Operation::Put {
                key,
                value,
                ttl_ms,
                expires_at_ms,
                level,
                consistency,
                attempt,
                context,
                copy,
            } => {
                let asked = put::Expiry::Asked(ttl_ms);
                let expiry = expires_at_ms.map_or(asked, put::Expiry::Until);
                let (key, value) = (stored(&key), Some(value));
                let wanted = put::NewValue {
                    key,
                    value,
                    expiry,
                    context,
                    level,
                    consistency,
                    attempt,
                    copy,
                };
                put::Put::new(common, origin, preference, wanted, deadline).map(Pending::Put)
            }
            Operation::Delete { key, level, consistency, attempt, context } => {
                let (key, value, expiry, copy) = (stored(&key), None, put::Expiry::None, None);
                let wanted = put::NewValue {
                    key,
                    value,
                    expiry,
                    context,
                    level,
                    consistency,
                    attempt,
                    copy,
                };
                put::Put::new(common, origin, preference, wanted, deadline).map(Pending::Put)
            }
            Operation::Scan(scan) => {
                scan::Scan::new(common, origin, preference, keyspace, &scan, deadline)
                    .map(|scan| Pending::Scan(Box::new(scan)))
            }
            Operation::Why { key } => {
                Ok(Pending::Why(why::Why::new(common, origin, preference, stored(&key), deadline)))
            }
        };
        match created {
            Ok(pending) => self.spawn(pending),
            Err(failure) => common.respond(origin, Response::Failed(failure)),
        }
    }

    /// Handles a message from another node's shard. For a request, `until` is the deadline.
    fn peer(&mut self, from: PeerShard, row: RowVersion, until: Duration, message: Message) {
        let is_upkeep = match &message {
            Message::Write { key, .. } | Message::Read { key, .. } => {
                gc::is_marks_key(key) || strong::is_partition_key(key)
            }
            _ => false,
        };
        let is_load = message.is_request() && message.lane() == Lane::Requests && !is_upkeep;
        self.common.served += u64::from(is_load);
        let coordinator = match &message {
            Message::Relayed { coordinator, .. } => Some(*coordinator),
            message => message.is_request().then_some(from),
        };
        let message = match coordinator.map(|coordinator| (coordinator, self.admit_peer())) {
            Some((coordinator, Err(failure))) => {
                let refused = Message::Refused { op: message.op(), failure };
                return self.common.send(coordinator, refused);
            }
            Some((coordinator, Ok(()))) => {
                self.check_replica_set_version((from, coordinator), row, until, message)
            }
            None => Some(message),
        };
        if let Some(message) = message {
            self.receive(from, until, message);
        }
    }

    fn receive(&mut self, from: PeerShard, until: Duration, message: Message) {
        let common = &mut self.common;
        let partition = partition_of_message(&message, &common.view);
        let row = partition.map_or(RowVersion::default(), |it| common.view.row_version(it));
        let requester = Requester { shard: from, op: message.op(), row };
        match message {
            Message::Write { key, record, .. } if gc::is_marks_key(&key) => {
                common.on_checkpoint_message(from.node, key.partition(), &record);
            }
            Message::Write { key, record, .. } if common.is_strong_request(&key) => {
                common.on_strong_request(requester, key, record, until);
            }
            // The write is not relayed either. The coordinator treats the relay as failed.
            Message::Write { ref record, .. }
                if let Some(why) = common.shortage_for_record(record) =>
            {
                common.reject_request(requester, FailureKind::Rejected, why);
            }
            Message::Relayed { coordinator, ref record, .. }
                if let Some(why) = common.shortage_for_record(record) =>
            {
                let requester = Requester { shard: coordinator, ..requester };
                common.reject_request(requester, FailureKind::Rejected, why);
            }
            Message::Write { key, record, minted, stand_in_for, relay, .. } => {
                let write = replica::Write { key, record, minted };
                if !relay.is_empty() {
                    common.relay(requester, &write, &relay);
                }
                common.write_replica(requester, write, stand_in_for);
            }
            Message::Relayed { coordinator, op, key, record, minted } => {
                let requester = Requester { shard: coordinator, op, row };
                common.write_replica(requester, replica::Write { key, record, minted }, None);
            }
            Message::Read { key, stand_in_for: Some(_), .. } => {
                let read = hints::FallbackRead::new(common, requester, &key, until);
                self.spawn(Pending::FallbackRead(read));
            }
            Message::Read { op, key, known: Some(known), .. }
                if common.has_same_version(&key, known) =>
            {
                common.send(from, Message::ReadSame { op });
            }
            Message::Read { key, known, .. } => {
                self.spawn(Pending::ReplicaRead(ReplicaRead { requester, key, known, until }));
            }
            Message::ReadHints { key, .. } => {
                let lookup = hints::HintLookup::new(common, requester, &key, until);
                self.spawn(Pending::HintLookup(lookup));
            }
            Message::Scan { range, limit_bytes, fetches, .. } => {
                let scan = ReplicaScan::new(requester, range, limit_bytes, fetches, until);
                self.spawn(Pending::ReplicaScan(scan));
            }
            Message::Compare { partition, questions, .. } => {
                common.compare(requester, partition, &questions);
            }
            Message::Fetch { range, parts, held, limit_bytes, .. } => {
                let wanted = (parts, held);
                let fetch = repair::ReplicaFetch::new(requester, range, wanted, limit_bytes, until);
                self.spawn(Pending::ReplicaFetch(Box::new(fetch)));
            }
            Message::Forward { mut request, .. } => {
                let left = until.saturating_sub(common.now.elapsed);
                request.timeout = request.timeout.min(forward::shorten_timeout(left));
                self.request(Origin::Peer(requester), request);
            }
            Message::Refused { op, failure } => self.dispatch(op, |it, common| {
                it.on_no_response(common, from.node, NoResponse::Rejected(failure));
            }),
            Message::RowChanged { op } => {
                common.report_newer_replica_set(from.node);
                self.dispatch(op, |it, common| it.on_newer_replica_set(common, from.node));
            }
            answer => {
                self.dispatch(requester.op, |it, common| it.on_response(common, from.node, answer));
            }
        }
    }

    /// Fails the outstanding requests to `node`. Operations that have not contacted it yet may
    /// still do so.
    fn peer_lost(&mut self, node: NodeId) {
        self.common.suspect(node);
        let waiting = self
            .ops
            .iter_mut()
            .filter_map(|(op, pending)| pending.operation().waits_for(node).then_some(op));
        for op in waiting.collect::<Vec<_>>() {
            self.dispatch(op, |it, common| it.on_no_response(common, node, NoResponse::Lost));
        }
    }
}

/// The partition of a message, which the I/O layer uses to route it to the owning shard. Returns
/// `None` for responses, which name their shard.
#[must_use]
pub fn partition_of_message(message: &Message, view: &View) -> Option<PartitionId> {
    match message {
        Message::Write { key, .. }
        | Message::Relayed { key, .. }
        | Message::Read { key, .. }
        | Message::ReadHints { key, .. } => Some(key.partition()),
        Message::Scan { range, .. } | Message::Fetch { range, .. } => {
            range.place().map(|(_, partition)| partition)
        }
        Message::Compare { partition, .. } => Some(*partition),
        Message::Forward { request, .. } => partition_of_request(request, view),
        _ => None,
    }
}

/// The partition of a request, or `None` if that needs a layout and there is none yet.
#[must_use]
pub fn partition_of_request(request: &Request, view: &View) -> Option<PartitionId> {
    match &request.operation {
        Operation::Scan(scan) => Some(scan.partition),
        operation => view.partition_of(operation.key()?),
    }
}
