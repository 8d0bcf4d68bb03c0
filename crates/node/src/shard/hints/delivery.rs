//! Hint delivery: when the target is reachable, its hints are read, sent, and erased once it has
//! them durably. If the target is leaving or no longer a replica, the hint goes to all current
//! replicas, because it may be the only remaining copy of the write.

use core::time::Duration;

use kvorum_cluster::{Replica, StoreError};
use kvorum_hints::{Input as HintInput, Kind, Seq};
use kvorum_record::{HINTS_KEYSPACE, KeyRange, NodeId, PeerShard, Record};
use kvorum_ring::PartitionId;

use super::format::{OrderRow, content_key, growth, order_key, parse_order_key, parse_order_row};
use super::{Env, Handoff, HintEvent};
use crate::shard::context::{Context, NoResponse};
use crate::shard::operation::InFlight;
use crate::shard::store::StoreEvent;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::{Merged, Missed, Waiter};
use crate::{Body, FailureKind, Lane, Op, Page, PeerMessage, ShardEffect, Work};

/// Timeout for delivering one hint.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Upper bound on the size of an order row in a page.
const ORDER_ROW: usize = 1024 + 64;

/// Reads the next page of a node's hints.
#[derive(Debug)]
pub(crate) struct HintPage {
    op: Op,
    target: NodeId,
    partition: PartitionId,
    after: Option<Seq>,
    limit: usize,
}

impl HintPage {
    pub(super) fn new(
        target: NodeId,
        partition: PartitionId,
        after: Option<Seq>,
        limit: usize,
    ) -> Self {
        Self { op: Op::UNNAMED, target, partition, after, limit }
    }

    fn scan(&self, cx: &mut Context) {
        let Self { op, target, partition, after, limit } = *self;
        let mut prefix = [0; 9];
        prefix[1..].copy_from_slice(&target.0.to_be_bytes());
        let after = after.map(|seq| order_key(target, partition, seq).key());
        let range = KeyRange::of_partition(HINTS_KEYSPACE, partition, &prefix, after.as_deref());
        let limit_bytes = u32::try_from(limit.saturating_mul(ORDER_ROW)).unwrap_or(u32::MAX);
        cx.emit(ShardEffect::Scan { op, range, limit_bytes, until: Duration::MAX });
    }
}

impl InFlight<Handoff> for HintPage {
    /// Waits for the WAL first: the scan would miss hints that are not yet durable, and they would
    /// be considered lost.
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        if env.store.all_is_durable(op) {
            self.scan(env.cx);
        }
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        let Self { target, partition, .. } = *self;
        match result {
            Ok(()) => self.scan(env.cx),
            Err(_) => {
                env.raise(HintEvent::Input(HintInput::PageFailed { target, partition }));
                env.cx.end();
            }
        }
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        let Self { target, partition, limit, .. } = *self;
        env.raise(HintEvent::Input(match page {
            Ok(Page { rows, more }) => {
                let more = more || rows.len() > limit;
                let rows = rows.iter().take(limit).filter_map(|(key, row)| {
                    let (_, seq) = parse_order_key(key)?;
                    // An unparsable row is treated as an empty hint, which delivery erases.
                    let named = parse_order_row(row);
                    let (bytes, kind) =
                        named.map_or((0, Kind::Spare), |named| (named.bytes, named.kind));
                    Some((seq, bytes, kind))
                });
                HintInput::Page { target, partition, rows: rows.collect(), more }
            }
            Err(_) => HintInput::PageFailed { target, partition },
        }));
        env.cx.end();
    }
}

/// Delivers or drops one hint.
#[derive(Debug)]
pub(crate) struct Delivery {
    op: Op,
    target: NodeId,
    partition: PartitionId,
    seq: Seq,
    /// Whether to erase the hint without sending it, because it is too old.
    drops: bool,
    /// The remaining recipients, after the current one.
    others: Vec<NodeId>,
    stage: Stage,
    deadline: Duration,
}

#[derive(Debug)]
enum Stage {
    /// The order row is being read.
    Naming,
    /// The content is being read.
    Reading(OrderRow),
    /// The hint has been sent to the given node.
    Sent(NodeId, OrderRow, Record),
    /// The hint is being erased, unless it has changed since it was sent.
    Erasing(OrderRow, Option<Record>),
}

impl Delivery {
    pub(super) fn new(
        cx: &Context,
        (target, partition, seq): (NodeId, PartitionId, Seq),
        drops: bool,
    ) -> Self {
        let deadline = cx.now().elapsed.saturating_add(DELIVERY_TIMEOUT);
        let (op, stage, others) = (Op::UNNAMED, Stage::Naming, Vec::new());
        Self { op, target, partition, seq, drops, others, stage, deadline }
    }

    /// Handles the order row, which identifies the hinted key.
    fn named(&mut self, env: &mut Env<'_>, named: Option<OrderRow>) {
        let Some(named) = named else {
            // The row is already gone, or is unparsable.
            self.erase_order_row(env, 0);
            return env.cx.end();
        };
        if self.drops {
            return self.erase(env, named, None);
        }
        let content = content_key(self.target, named.kind, &named.key);
        match env.store.overlay().newest(&content).map(|(record, _)| record.cloned()) {
            Some(record) => self.send(env, named, record),
            None => {
                self.stage = Stage::Reading(named);
                let (op, until) = (self.op, self.deadline);
                env.cx.emit(ShardEffect::Load { op, key: content, until });
            }
        }
    }

    /// Sends the content to its recipients, or erases the hint if there is nothing to send.
    fn send(&mut self, env: &mut Env<'_>, named: OrderRow, record: Option<Record>) {
        let admitted = env.cx.admit_keyspace(named.key.keyspace());
        let is_dropped = admitted.is_err_and(|failure| failure.kind == FailureKind::Invalid);
        let Some(record) = record else { return self.erase(env, named, None) };
        if is_dropped {
            return self.erase(env, named, Some(record));
        }
        let replicas = env.cx.view().replicas(self.partition);
        let stays = |it: Replica| it.id == self.target && !it.leaves && !it.removed;
        self.others = match replicas.clone().any(stays) {
            true => vec![self.target],
            false => replicas.clone().filter(|it| !it.removed).map(|it| it.id).collect(),
        };
        drop(replicas);
        if self.others.is_empty() {
            return self.fail(env); // The removed replicas have not been replaced yet.
        }
        env.cx.charge(Work::Hints, named.bytes.into());
        self.send_to_next(env, named, record);
    }

    /// Sends the hint to each recipient in turn, then erases it.
    fn send_to_next(&mut self, env: &mut Env<'_>, named: OrderRow, record: Record) {
        // A conversion does not wait for a best-effort hint, which must not change what it copies.
        let is_frozen = env.cx.view().catalog.conversion_of(named.key.keyspace()).is_some();
        if is_frozen && named.kind == Kind::Spare {
            self.others.clear();
        }
        let Some(node) = self.others.pop() else { return self.erase(env, named, Some(record)) };
        let key = named.key.clone();
        let kind = named.kind;
        self.stage = Stage::Sent(node, named, record.clone());
        let row = env.cx.view().row_version(self.partition);
        if node != self.target && !env.cx.view().is_up(node) {
            // Store a hint for this recipient, so that it does not block the others.

            let (target, then) = (node, Merged::Notify(self.op));
            let missed = Missed { target, key, record, minted: None, kind, then };
            return env.store.raise(env.cx, StoreEvent::Missed(missed));
        }
        let message = Body::repeated_write(self.op, key, record);
        if node == env.cx.me().node {
            return env.cx.ask(node, row, Duration::MAX, message);
        }
        let to = PeerShard { node, shard: env.cx.me().shard };
        let message = PeerMessage::new(message);
        env.cx.emit(ShardEffect::Send { to, lane: Lane::Bulk, row, until: Duration::MAX, message });
    }

    /// Erases a delivered or dropped hint, unless a newer write has been merged into it.
    fn erase(&mut self, env: &mut Env<'_>, named: OrderRow, sent: Option<Record>) {
        if env.store.log().failure().is_some() {
            return self.fail(env);
        }
        let content = content_key(self.target, named.kind, &named.key);
        self.stage = Stage::Erasing(named, sent);
        let waiter = || Waiter::Operation(self.op);
        if let Some((kept, _)) = env.store.newest_or_wait(env.cx, &content, waiter, true) {
            self.on_base_record(env, Ok(kept));
        }
    }

    fn erase_order_row(&self, env: &mut Env<'_>, grown: i64) {
        let Self { target, partition, seq, .. } = *self;
        let then = AfterDurable::HintGone { target, partition, seq, grown };
        env.store.erase(env.cx, &order_key(target, partition, seq), then);
    }

    /// Reports that the hint could not be delivered this time.
    fn fail(&mut self, env: &mut Env<'_>) {
        let Self { target, partition, seq, .. } = *self;
        env.raise(HintEvent::Input(HintInput::Failed { target, partition, seq }));
        env.cx.end();
    }
}

impl InFlight<Handoff> for Delivery {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        env.cx.wake_at(self.deadline, op);
        let key = order_key(self.target, self.partition, self.seq);
        env.cx.emit(ShardEffect::Load { op, key, until: self.deadline });
    }

    fn waits_for(&self, node: NodeId) -> bool {
        matches!(self.stage, Stage::Sent(to, ..) if to == node)
    }

    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        let row = match found {
            Ok(row) if env.store.log().failure().is_none() => row,
            _ => return self.fail(env),
        };
        match &self.stage {
            Stage::Naming => self.named(env, row.as_ref().and_then(parse_order_row)),
            Stage::Reading(named) => self.send(env, named.clone(), row),
            Stage::Sent(..) | Stage::Erasing(..) => {}
        }
    }

    /// Handles the current recipient's acknowledgement.
    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        if let (Body::WriteReply { .. }, Stage::Sent(to, named, record)) = (answer, &self.stage)
            && from == *to
        {
            self.send_to_next(env, named.clone(), record.clone());
        }
    }

    /// Handles the result of storing a hint for an unreachable recipient.
    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        match (result, &self.stage) {
            (Ok(()), Stage::Sent(_, named, record)) => {
                self.send_to_next(env, named.clone(), record.clone());
            }
            _ => self.fail(env),
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, why: NoResponse) {
        match (why, &self.stage) {
            // The keyspace was dropped, or has a different mode on the target, so the hint is
            // undeliverable.
            (NoResponse::Rejected(failure), Stage::Sent(_, named, record))
                if failure.kind == FailureKind::Invalid =>
            {
                self.erase(env, named.clone(), Some(record.clone()));
            }
            _ => self.fail(env),
        }
    }

    /// Erases the hint if its current content is still the content that was delivered.
    fn on_base_record(&mut self, env: &mut Env<'_>, stored: Result<Option<Record>, StoreError>) {
        let (Ok(kept), Stage::Erasing(named, sent)) = (stored, &self.stage) else {
            return self.fail(env);
        };
        let Self { target, partition, seq, .. } = *self;
        if !self.drops && kept.is_some() && kept != *sent {
            env.raise(HintEvent::Input(HintInput::Changed { target, partition, seq }));
            return env.cx.end();
        }
        let mut grown = 0;
        if let Some(kept) = &kept {
            let content = content_key(target, named.kind, &named.key);
            grown = growth(&content, kept, named.bytes);
            env.store.erase(env.cx, &content, AfterDurable::Nothing);
        }
        self.erase_order_row(env, grown);
        env.cx.end();
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if env.cx.now().elapsed < self.deadline {
            return env.cx.wake_at(self.deadline, self.op);
        }
        if let Stage::Sent(node, ..) = &self.stage {
            env.cx.report_failed(*node);
        }
        self.fail(env);
    }
}
