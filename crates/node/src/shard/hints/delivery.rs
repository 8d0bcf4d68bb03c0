//! Hint delivery: when the target is reachable, its hints are read, sent, and erased once it has
//! them durably. If the target is leaving or no longer a replica, the hint goes to all current
//! replicas, because it may be the only remaining copy of the write.

use core::time::Duration;

use kvorum_hints::{Input as HintInput, Kind, Seq};
use kvorum_ring::PartitionId;

use super::format::{OrderRow, content_key, growth, order_key, parse_order_key, parse_order_row};
use super::{HINTS_KEYSPACE, Missed};
use crate::shard::common::{Common, Next, NoResponse};
use crate::shard::in_flight::InFlight;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::{Merged, Waiter};
use crate::shard::{Effect, Page, StoreError};
use crate::{FailureKind, KeyRange, Lane, Message, NodeId, Op, PeerShard, Record, Replica};

/// Timeout for delivering one hint.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Upper bound on the size of an order row in a page.
const ORDER_ROW: usize = 1024 + 64;

/// Reads the next page of a node's hints.
#[derive(Debug)]
pub(in crate::shard) struct HintPage {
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

    fn scan(&self, common: &mut Common) {
        let Self { op, target, partition, after, limit } = *self;
        let mut prefix = [0; 9];
        prefix[1..].copy_from_slice(&target.0.to_be_bytes());
        let after = after.map(|seq| order_key(target, partition, seq).key());
        let range = KeyRange::of_partition(HINTS_KEYSPACE, partition, &prefix, after.as_deref());
        let limit_bytes = u32::try_from(limit.saturating_mul(ORDER_ROW)).unwrap_or(u32::MAX);
        common.emit(Effect::Scan { op, range, limit_bytes, until: Duration::MAX });
    }
}

impl InFlight for HintPage {
    /// Waits for the WAL first: the scan would miss hints that are not yet durable, and they would
    /// be considered lost.
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        if common.all_is_durable(op) {
            self.scan(common);
        }
    }

    fn on_stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        let Self { target, partition, .. } = *self;
        match result {
            Ok(()) => self.scan(common),
            Err(_) => {
                common.then(Next::Hints(HintInput::PageFailed { target, partition }));
                common.end();
            }
        }
    }

    fn on_scanned(&mut self, common: &mut Common, page: Result<Page, StoreError>) {
        let Self { target, partition, limit, .. } = *self;
        common.then(Next::Hints(match page {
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
        common.end();
    }
}

/// Delivers or drops one hint.
#[derive(Debug)]
pub(in crate::shard) struct Delivery {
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
        common: &Common,
        (target, partition, seq): (NodeId, PartitionId, Seq),
        drops: bool,
    ) -> Self {
        let deadline = common.now.elapsed.saturating_add(DELIVERY_TIMEOUT);
        let (op, stage, others) = (Op::UNNAMED, Stage::Naming, Vec::new());
        Self { op, target, partition, seq, drops, others, stage, deadline }
    }

    /// Handles the order row, which identifies the hinted key.
    fn named(&mut self, common: &mut Common, named: Option<OrderRow>) {
        let Some(named) = named else {
            // The row is already gone, or is unparsable.
            self.erase_order_row(common, 0);
            return common.end();
        };
        if self.drops {
            return self.erase(common, named, None);
        }
        let content = content_key(self.target, named.kind, &named.key);
        match common.overlay.newest(&content).map(|(record, _)| record.cloned()) {
            Some(record) => self.send(common, named, record),
            None => {
                self.stage = Stage::Reading(named);
                let (op, until) = (self.op, self.deadline);
                common.emit(Effect::Load { op, key: content, until });
            }
        }
    }

    /// Sends the content to its recipients, or erases the hint if there is nothing to send.
    fn send(&mut self, common: &mut Common, named: OrderRow, record: Option<Record>) {
        let admitted = common.admit_keyspace(named.key.keyspace());
        let is_dropped = admitted.is_err_and(|failure| failure.kind == FailureKind::Invalid);
        let Some(record) = record else { return self.erase(common, named, None) };
        if is_dropped {
            return self.erase(common, named, Some(record));
        }
        let replicas = common.view.replicas(self.partition);
        let stays = |it: Replica| it.id == self.target && !it.leaves && !it.removed;
        self.others = match replicas.clone().any(stays) {
            true => vec![self.target],
            false => replicas.clone().filter(|it| !it.removed).map(|it| it.id).collect(),
        };
        drop(replicas);
        if self.others.is_empty() {
            return self.fail(common); // The removed replicas have not been replaced yet.
        }
        self.send_to_next(common, named, record);
    }

    /// Sends the hint to each recipient in turn, then erases it.
    fn send_to_next(&mut self, common: &mut Common, named: OrderRow, record: Record) {
        let Some(node) = self.others.pop() else { return self.erase(common, named, Some(record)) };
        let (op, key, minted, stand_in_for) = (self.op, named.key.clone(), None, None);
        let kind = named.kind;
        self.stage = Stage::Sent(node, named, record.clone());
        let message = Message::Write { op, key, record, minted, stand_in_for, relay: Vec::new() };
        let row = common.view.row_version(self.partition);
        if node != self.target && !common.view.is_up(node) {
            // Store a hint for this recipient, so that it does not block the others.
            let Message::Write { key, record, .. } = message else { return };
            let (target, then) = (node, Merged::Notify(self.op));
            let missed = Missed { target, key, record, minted: None, kind, then };
            return common.then(Next::KeepHint(missed));
        }
        if node == common.me.node {
            return common.ask(node, row, Duration::MAX, message);
        }
        let to = PeerShard { node, shard: common.me.shard };
        let (lane, until) = (Lane::Bulk, Duration::MAX);
        common.emit(Effect::Send { to, lane, row, until, message });
    }

    /// Erases a delivered or dropped hint, unless a newer write has been merged into it.
    fn erase(&mut self, common: &mut Common, named: OrderRow, sent: Option<Record>) {
        if common.log.failure().is_some() {
            return self.fail(common);
        }
        let content = content_key(self.target, named.kind, &named.key);
        self.stage = Stage::Erasing(named, sent);
        let waiter = || Waiter::Operation(self.op);
        if let Some((kept, _)) = common.newest_or_wait(&content, waiter, true) {
            self.on_base_record(common, Ok(kept));
        }
    }

    fn erase_order_row(&self, common: &mut Common, grown: i64) {
        let Self { target, partition, seq, .. } = *self;
        let then = AfterDurable::HintGone { target, partition, seq, grown };
        common.erase(&order_key(target, partition, seq), then);
    }

    /// Reports that the hint could not be delivered this time.
    fn fail(&mut self, common: &mut Common) {
        let Self { target, partition, seq, .. } = *self;
        common.then(Next::Hints(HintInput::Failed { target, partition, seq }));
        common.end();
    }
}

impl InFlight for Delivery {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        common.deadlines.add(common.now.elapsed, self.deadline, op);
        let key = order_key(self.target, self.partition, self.seq);
        common.emit(Effect::Load { op, key, until: self.deadline });
    }

    fn waits_for(&self, node: NodeId) -> bool {
        matches!(self.stage, Stage::Sent(to, ..) if to == node)
    }

    fn on_loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        let row = match found {
            Ok(row) if common.log.failure().is_none() => row,
            _ => return self.fail(common),
        };
        match &self.stage {
            Stage::Naming => self.named(common, row.as_ref().and_then(parse_order_row)),
            Stage::Reading(named) => self.send(common, named.clone(), row),
            Stage::Sent(..) | Stage::Erasing(..) => {}
        }
    }

    /// Handles the current recipient's acknowledgement.
    fn on_response(&mut self, common: &mut Common, from: NodeId, answer: Message) {
        if let (Message::WriteReply { .. }, Stage::Sent(to, named, record)) = (answer, &self.stage)
            && from == *to
        {
            self.send_to_next(common, named.clone(), record.clone());
        }
    }

    /// Handles the result of storing a hint for an unreachable recipient.
    fn on_stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        match (result, &self.stage) {
            (Ok(()), Stage::Sent(_, named, record)) => {
                self.send_to_next(common, named.clone(), record.clone());
            }
            _ => self.fail(common),
        }
    }

    fn on_no_response(&mut self, common: &mut Common, _: NodeId, why: NoResponse) {
        match (why, &self.stage) {
            // The keyspace was dropped, or has a different mode on the target, so the hint is
            // undeliverable.
            (NoResponse::Rejected(failure), Stage::Sent(_, named, record))
                if failure.kind == FailureKind::Invalid =>
            {
                self.erase(common, named.clone(), Some(record.clone()));
            }
            _ => self.fail(common),
        }
    }

    /// Erases the hint if its current content is still the content that was delivered.
    fn on_base_record(&mut self, common: &mut Common, stored: Result<Option<Record>, StoreError>) {
        let (Ok(kept), Stage::Erasing(named, sent)) = (stored, &self.stage) else {
            return self.fail(common);
        };
        let Self { target, partition, seq, .. } = *self;
        if !self.drops && kept.is_some() && kept != *sent {
            common.then(Next::Hints(HintInput::Changed { target, partition, seq }));
            return common.end();
        }
        let mut grown = 0;
        if let Some(kept) = &kept {
            let content = content_key(target, named.kind, &named.key);
            grown = growth(&content, kept, named.bytes);
            common.erase(&content, AfterDurable::Nothing);
        }
        self.erase_order_row(common, grown);
        common.end();
    }

    fn on_timeout(&mut self, common: &mut Common) {
        if common.now.elapsed < self.deadline {
            return common.deadlines.add(common.now.elapsed, self.deadline, self.op);
        }
        if let Stage::Sent(node, ..) = &self.stage {
            common.report_failed(*node);
        }
        self.fail(common);
    }
}
