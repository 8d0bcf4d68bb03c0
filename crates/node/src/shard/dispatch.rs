//! The top layer: passes each input, and the work that it causes, to the layer that it concerns.

// First, because the other modules use its macros.
#[macro_use]
pub(crate) mod operations;
pub(crate) mod bulk;
mod durability;
pub(crate) mod peers;
mod requests;

use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{Catalog, Now, StoreError, View};
use kvorum_record::RowVersion;

use crate::shard::context::queue::Ticket;
use crate::shard::context::{Local, NoResponse, Origin};
use crate::shard::coordinator::{
    Coordinator, CoordinatorEvent, coordinate, leave_converted_keys, leave_partitions,
};
use crate::shard::gc::Expired;
use crate::shard::gc::marks_load::MarksLoad;
use crate::shard::gc::purge::postpone_purge;
use crate::shard::hints::HintEvent;
use crate::shard::leader::journals;
use crate::shard::leader::partitions::{adopt_strong_view, note_new_leader, open_partition};
use crate::shard::leader::probe::suspect;
use crate::shard::operation::Task;
use crate::shard::store::StoreEvent;
use crate::shard::{conversion, histories, leader, repair};
use crate::strong::history::HistoryChoice;
use crate::{
    ClientResponse, Lane, Op, PeerMessage, PlacementMutant, Shard, ShardEffect, ShardInput,
};
use operations::{BaseLoad, Parts, Pending};

/// A flush evaluates no further batch of a journal once its replies have this size.
const FLUSH_REPLY_BYTES: usize = 4 << 20;

impl Shard {
    /// Handles one input and appends the resulting effects to `out`.
    pub fn step(&mut self, now: Now, input: ShardInput, out: &mut impl Extend<ShardEffect>) {
        self.parts.cx.set_time(now);
        self.on_input(input);
        self.run_all_queued();
        out.extend(self.parts.cx.effects());
    }

    /// Whether messages or commands wait for [`Self::flush`].
    #[must_use]
    pub fn needs_flush(&self) -> bool {
        self.parts.cx.batches().needs_flush() || self.parts.leader.state().has_scheduled()
    }

    /// Sends the [batches](crate::ShardConfig::batches) that have been collected. Call it whenever
    /// no further input is ready, and the shard [needs](Self::needs_flush) it. After large replies,
    /// that can be again at once.
    pub fn flush(&mut self, out: &mut impl Extend<ShardEffect>) {
        // A sole replica confirms its own term at once. Without a limit, this loop would build the
        // replies to all queued reads before the caller could count or send any of them.
        let mut bytes = 0;
        while self.parts.leader.state().has_scheduled() && bytes < FLUSH_REPLY_BYTES {
            journals::run_scheduled(&mut self.parts.leader());
            self.run_all_queued();
            out.extend(self.parts.cx.effects().inspect(|effect| bytes += reply_bytes(effect)));
        }
        let batches = self.parts.cx.batches_mut();
        batches.sweep(|op| self.ops.get(op).is_some());
        batches.flush(|to, until, message| {
            let row = RowVersion::default();
            let message = PeerMessage::new(message);
            out.extend([ShardEffect::Send { to, lane: Lane::Requests, row, until, message }]);
        });
    }

    fn run_all_queued(&mut self) {
        while let Some(ticket) = self.parts.cx.tickets().call() {
            self.run_queued(ticket);
        }
    }

    fn on_input(&mut self, input: ShardInput) {
        let cx = &mut self.parts.cx;
        match input {
            ShardInput::Client { from, request } => self.request(Origin::Client(from), request),
            // The request has expired.
            ShardInput::Peer { until, .. } if until <= cx.now().elapsed => {}
            ShardInput::Peer { from, row, until, message } => {
                self.peer(from, row, until, message.into_body());
            }
            ShardInput::Loaded { op, result } => match self.ops.get(op) {
                Some(Pending::BaseLoad(_)) => self.base_loaded(op, result),
                _ => dispatch!(self, op, on_loaded(result)),
            },
            ShardInput::Started => {
                self.is_started = true;
                self.sender.adopt_view(cx);
                histories::start(&mut self.parts.histories());
                self.adopt_in_background();
            }
            ShardInput::Loading { op } => dispatch!(self, op, on_slow_read()),
            ShardInput::LoadingSnapshot { op } => {
                dispatch!(self, op, on_slow_read());
                self.overwrite_unread(op);
            }
            ShardInput::Scanned { op, result } => dispatch!(self, op, on_scanned(result)),
            ShardInput::ScannedSince { op, result } => dispatch!(self, op, on_page(result)),
            ShardInput::Sequence { op, sequence } => {
                self.parts.store.changes_mut().set_sequence(sequence);
                dispatch!(self, op, on_sequence());
            }
            ShardInput::RangesDeleted { op, result } => {
                dispatch!(self, op, on_ranges_deleted(result));
            }
            ShardInput::ScannedChanges { op, result } => dispatch!(self, op, on_changes(result)),
            ShardInput::Backfilled { left_out } => self.backfilled(left_out),
            ShardInput::VerifyRate(rate) => {
                if cx.config().verify_rate > 0 {
                    cx.config_mut().verify_rate = rate.get();
                }
            }
            ShardInput::Durable(seq) => self.durable(seq),
            ShardInput::LogFailed(error) => self.log_failed(&error),
            ShardInput::Timeout => self.on_timeout(),
            ShardInput::Resume => {
                self.sender.resume(cx);
                journals::resume(&mut self.parts.leader());
            }
            ShardInput::DiskSpace(space) => self.parts.store.set_space(space),
            ShardInput::Unsent { to, op } => {
                cx.report_failed(to);
                suspect(&mut self.parts.leader(), to);
                match op.in_batch() {
                    Some((batch, _)) => self.for_waiters(batch, u64::MAX, |shard, _, op| {
                        dispatch!(shard, op, on_no_response(to, NoResponse::Unsent));
                    }),
                    None => dispatch!(self, op, on_no_response(to, NoResponse::Unsent)),
                }
            }
            ShardInput::PeerLost(node) => self.peer_lost(node),
            ShardInput::Repair { run } => self.repair.everything(&mut self.parts.repair(), run),
            ShardInput::RepairRate(rate) => {
                cx.config_mut().limits.repair_rate = rate;
                self.repair.advance(&mut self.parts.repair());
            }
            ShardInput::TransferRate(rate) => {
                cx.config_mut().limits.transfer_rate = rate;
                self.repair.advance(&mut self.parts.repair());
            }
            ShardInput::View(view) => self.adopt(&view),
            ShardInput::History(HistoryChoice::AcceptLoss) => {
                journals::accept_losses(&mut self.parts.leader());
            }
            ShardInput::History(choice) => {
                histories::choose(&mut self.parts.histories(), choice);
                if let HistoryChoice::Drop(id) = choice
                    && let Some(name) = self.parts.leader.state().adopter_of(id)
                {
                    histories::end_adoption(&mut self.parts.histories(), name, id);
                }
            }
        }
    }

    /// Fires all due timers, which time out or hedge operations.
    fn on_timeout(&mut self) {
        let now = self.parts.cx.now().elapsed;
        self.hints.on_timeout(&mut self.parts.hints());
        self.expire_parked_requests();
        if self.bulk.next_timeout().is_some_and(|at| at <= now) {
            self.expire_bulk();
        }
        if self.repair.next_timeout().is_some_and(|at| at <= now) {
            self.repair.advance(&mut self.parts.repair());
        }
        if self.collector.next_timeout().is_some_and(|at| at <= now) {
            let Parts { cx, store, leader, gc, .. } = &mut self.parts;
            self.collector.advance(&mut gc.env(cx, store), leader, self.hints.may_owe());
        }
        if self.converter.next_timeout().is_some_and(|at| at <= now) {
            self.advance_conversion();
        }
        if self.parts.histories.state().next_timeout(&self.parts.store).is_some_and(|at| at <= now)
        {
            self.advance_histories();
        }
        if self.sender.next_timeout().is_some_and(|at| at <= now) {
            self.sender.advance(&mut self.parts.cx);
        }
        if self.receiver.next_timeout().is_some_and(|at| at <= now) {
            self.receiver.advance(&mut self.parts.cx);
        }
        for op in self.parts.cx.take_woken() {
            dispatch!(self, op, on_timeout());
        }
        // Last, so that a command whose time is up has seen what its journal was waiting for.
        if self.parts.leader.state().next_timeout().is_some_and(|at| at <= now) {
            journals::tick(&mut self.parts.leader());
        }
    }

    fn advance_histories(&mut self) {
        let mut loading = BTreeSet::new();
        for op in self.ops.select(|_| true) {
            if let Some(Pending::BaseLoad(load)) = self.ops.get(op) {
                loading.insert((load.key.partition(), load.key.keyspace()));
            }
        }
        let backfill = self.parts.store.backfill_place();
        loading.extend(backfill.map(|(keyspace, partition)| (partition, keyspace)));
        histories::advance(&mut self.parts.histories(), &loading);
    }

    fn advance_conversion(&mut self) {
        let is_drained = conversion::is_drained(&mut self.parts.leader(), self.hints.may_owe());
        let view = self.parts.cx.view();
        let leftovers =
            conversion::Leftovers::of(view, self.repair.leftovers(), self.hints.partitions());
        self.converter.advance(&mut self.parts.coordinator(), is_drained, leftovers);
    }

    fn run_queued(&mut self, ticket: Ticket) {
        let parts = &mut self.parts;
        if let Some(event) = parts.store.take_event(ticket) {
            self.on_store_event(event);
        } else if let Some(task) = parts.leader.take_task(ticket) {
            match task {
                Task::Spawn(operation) => self.spawn(Pending::Leader(operation)),
                Task::Notify(op, result) => self.notify_leader(op, result),
            }
        } else if let Some(Task::Spawn(operation)) = parts.replica.take_task(ticket) {
            self.spawn(Pending::Replica(operation));
        } else if let Some(local) = parts.cx.take_local(ticket) {
            self.on_local(local);
        } else if let Some(task) = parts.coordinator.take_task(ticket) {
            self.on_coordinator_task(task);
        } else if let Some(task) = parts.hints.take_task(ticket) {
            match task {
                Task::Spawn(operation) => self.spawn(Pending::Hints(operation)),
                Task::Event(HintEvent::Input(input)) => {
                    self.hints.handle(&mut parts.hints(), input);
                }
                Task::Event(HintEvent::Recovered(page)) => {
                    self.hints.recovered(&mut parts.hints(), page);
                }
            }
        } else if let Some(task) = parts.repair.take_task(ticket) {
            match task {
                Task::Spawn(operation) => self.spawn(Pending::Repair(operation)),
                Task::Event(event) => self.repair.handle(&mut parts.repair(), event),
            }
        } else if let Some(Task::Spawn(operation)) = parts.histories.take_task(ticket) {
            self.spawn(Pending::Histories(operation));
        } else {
            match parts.gc.take_task(ticket).expect("every ticket is in a queue") {
                Task::Spawn(operation) => self.spawn(Pending::Gc(operation)),
                Task::Notify(op, expired) => self.notify_purge(op, expired),
                Task::Event(purged) => self.collector.on_purged(&mut parts.gc(), purged),
            }
        }
    }

    fn on_store_event(&mut self, event: StoreEvent) {
        let parts = &mut self.parts;
        match event {
            StoreEvent::Load { key, in_background } => {
                self.load_base(BaseLoad { key, in_background, reads_marks: false });
            }
            StoreEvent::LoadMarks(left) => self.spawn(Pending::Gc(Box::new(MarksLoad::new(left)))),
            StoreEvent::MarksLoaded(partition) => open_partition(&mut parts.leader(), partition),
            StoreEvent::MarksChanged => self.collector.wake(&parts.cx),
            StoreEvent::Due(then) => self.run_after_durable(then),
            StoreEvent::NotStored(op) => dispatch!(self, op, on_stored(Err(StoreError::TooLate))),
            StoreEvent::NotPurged { purge, key, record } => {
                if let Some(expired) = postpone_purge(&mut parts.leader(), key, &record) {
                    self.notify_purge(purge, expired);
                }
            }
            StoreEvent::Missed(missed) => self.hints.keep(&mut parts.hints(), missed),
            StoreEvent::Differs(node, partition) => {
                self.repair.handle(&mut parts.repair(), repair::Event::Wanted(node, partition));
            }
            StoreEvent::Pull(partition, source) => {
                self.repair.handle(&mut parts.repair(), repair::Event::Pull(partition, source));
            }
            StoreEvent::LeaderChanged(partition) => {
                for op in note_new_leader(&mut parts.leader(), partition) {
                    self.notify_leader(op, leader::ChildResult::LeaderChanged);
                }
            }
        }
    }

    fn on_local(&mut self, local: Local) {
        match local {
            Local::Message { until, message } => self.deliver_local(until, message.into_body()),
            Local::Settle { parent, key, deadline, is_background } => {
                let read = leader::settle(&self.parts.cx, parent, &key, deadline, is_background);
                self.spawn(Pending::Leader(read));
            }
            Local::Announce(announcement) => self.sender.announce(&mut self.parts.cx, announcement),
            Local::BulkEnded => self.start_bulk(),
            Local::Announced(parent) => dispatch!(self, parent, on_announced()),
            Local::Settled { parent, key, found } => {
                dispatch!(self, parent, on_settled(key, found));
            }
        }
    }

    fn on_coordinator_task(&mut self, task: Task<Coordinator>) {
        match task {
            Task::Spawn(operation) => self.spawn(Pending::Coordinator(operation)),
            Task::Notify(op, result) => self.ops.run(&mut self.parts, op, |pending, parts| {
                if let Pending::Coordinator(parent) = pending {
                    parent.on_child_result(&mut parts.coordinator(), result);
                }
            }),
            Task::Event(CoordinatorEvent::Coordinate(request)) => {
                let origin = request.origin;
                match coordinate(&mut self.parts.coordinator(), *request) {
                    Ok(operation) => self.spawn(Pending::Coordinator(operation)),
                    Err(failure) => self.parts.cx.respond(origin, ClientResponse::Failed(failure)),
                }
            }
            Task::Event(CoordinatorEvent::Reroute(origin, request)) => {
                self.request(origin, *request);
            }
            Task::Event(CoordinatorEvent::Settle(mut page)) => {
                let room = self.parts.cx.limits().operations.saturating_sub(self.operations());
                page.fit(&mut self.parts.cx, room);
                self.spawn(Pending::Coordinator(page));
            }
        }
    }

    fn spawn(&mut self, pending: Pending) {
        self.ops.spawn(&mut self.parts, pending);
    }

    fn notify_leader(&mut self, op: Op, result: leader::ChildResult) {
        self.ops.run(&mut self.parts, op, |pending, parts| {
            if let Pending::Leader(operation) = pending {
                operation.on_child_result(&mut parts.leader(), result);
            }
        });
    }

    fn notify_purge(&mut self, op: Op, expired: Expired) {
        self.ops.run(&mut self.parts, op, |pending, parts| {
            if let Pending::Gc(purge) = pending {
                purge.on_child_result(&mut parts.gc(), expired);
            }
        });
    }

    /// Adopts a view for all new operations. Requests to nodes that are now down fail, and
    /// operations whose replica set has changed restart.
    fn adopt(&mut self, view: &Arc<View>) {
        let before = self.parts.cx.set_view(Arc::clone(view));
        self.parts.store.adopt_view(&mut self.parts.cx);
        self.sender.adopt_view(&mut self.parts.cx);
        self.receiver.adopt_view(&mut self.parts.cx);
        adopt_strong_view(&mut self.parts.leader(), &before);
        histories::adopt_view(&mut self.parts.histories(), &before);
        let has_new_ids = !before.catalog.storage_ids().eq(view.catalog.storage_ids());
        if has_new_ids {
            self.leave_retired_ids(&before.catalog);
        }
        for node in view.members.keys().filter(|id| before.is_up(**id) && !view.is_up(**id)) {
            self.peer_lost(*node);
        }
        if !before.has_same_layout(view) {
            leave_partitions(&mut self.parts.coordinator(), &before);
            for op in self.ops.select(|_| true) {
                dispatch!(self, op, on_layout_change());
            }
        }
        if self.is_started {
            self.adopt_in_background();
        }
        // Last, because it runs the queued work, which expects every layer to have the view.
        if has_new_ids || !before.has_same_layout(view) {
            self.resume_parked_requests();
        }
    }

    /// Restarts or fails the operations whose storage id has been retired since `before`.
    fn leave_retired_ids(&mut self, before: &Catalog) {
        let converted = self.parts.cx.view().catalog.converted_since(before);
        if !converted.is_empty() {
            leave_converted_keys(&mut self.parts.coordinator());
        }
        for op in self.ops.select(|_| true) {
            let id = self.ops.get(op).and_then(|pending| call!(pending, storage_id()));
            let Some(keyspace) = id.and_then(|id| before.by_storage_id(id)) else { continue };
            let successor = self.parts.cx.storage_id(keyspace.id);
            if successor.as_ref().ok() == id.as_ref() {
                continue;
            }
            if converted.contains(&keyspace.id)
                && !self.parts.cx.omits_placement(PlacementMutant::KeepPartition)
            {
                dispatch!(self, op, on_converted(keyspace.id));
            } else {
                dispatch!(self, op, on_retired(successor));
            }
        }
    }

    /// Applies the view to background work. Requires the store to be open.
    fn adopt_in_background(&mut self) {
        let parts = &mut self.parts;
        self.hints.recover(&mut parts.hints());
        self.hints.adopt_view(&mut parts.hints());
        // A relocation must not be confirmed before cleanup knows what this view leaves behind.
        self.repair.note_leftovers(&self.parts.cx);
        self.advance_conversion();
        let parts = &mut self.parts;
        journals::adopt_view(&mut parts.leader());
        self.collector.wake(&parts.cx);
        if parts.cx.view().catalog.has_strong() {
            parts.store.load_all_marks(&mut parts.cx);
        }
        for partition in self.repair.adopt(&mut parts.repair()) {
            let is_obsolete = |pending: &Pending| match pending {
                Pending::Repair(step) => step.partition() == Some(partition),
                _ => false,
            };
            // If there is no step, it has just failed and its outcome is queued.
            for step in self.ops.select(is_obsolete) {
                self.ops.remove(step);
                repair::abort_step(&mut parts.repair(), partition);
            }
        }
        self.repair.advance(&mut parts.repair());
    }
}

/// The size of the values in an effect, if it is a reply to a client.
fn reply_bytes(effect: &ShardEffect) -> usize {
    let ShardEffect::Reply { response, .. } = effect else { return 0 };
    let record_bytes = response.record().map_or(0, |record| record.as_bytes().len());
    match response {
        ClientResponse::Outcome(outcome) => record_bytes + outcome.output_bytes(),
        _ => record_bytes,
    }
}
