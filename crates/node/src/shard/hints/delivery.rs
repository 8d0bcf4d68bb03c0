//! Delivering hints: when their target can be reached they are read, sent, and erased when it holds
//! them durably. A hint for a node that has no place in the partition any more, or is about to go,
//! is written to all replicas there are: it may be all that is left of a write.

use core::time::Duration;

use kvorum_hints::{Input as HintInput, Kind, Seq};
use kvorum_ring::PartitionId;

use super::format::{Named, content_key, growth, order_key, parse_order_key, parse_order_row};
use super::{HINTS_KEYSPACE, Missed};
use crate::shard::common::{Common, Next, NoAnswer};
use crate::shard::in_flight::InFlight;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::{Merged, Waiter};
use crate::shard::{Effect, Page, StoreError};
use crate::{FailureKind, KeyRange, Lane, Message, NodeId, Op, PeerShard, Record, Replica};

/// How long the answer to a delivery is waited for.
const PATIENCE: Duration = Duration::from_secs(5);
/// What one order row takes of a page, at most.
const ORDER_ROW: usize = 1024 + 64;

/// The next hints for a node are being looked up.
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
    /// What was taken and is not durable yet would not be found, and taken for lost.
    fn begin(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        if common.all_is_durable(op) {
            self.scan(common);
        }
    }

    fn stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        let Self { target, partition, .. } = *self;
        match result {
            Ok(()) => self.scan(common),
            Err(_) => {
                common.then(Next::Hints(HintInput::PageFailed { target, partition }));
                common.end();
            }
        }
    }

    fn scanned(&mut self, common: &mut Common, page: Result<Page, StoreError>) {
        let Self { target, partition, limit, .. } = *self;
        common.then(Next::Hints(match page {
            Ok(Page { rows, more }) => {
                let more = more || rows.len() > limit;
                let rows = rows.iter().take(limit).filter_map(|(key, row)| {
                    let (_, seq) = parse_order_key(key)?;
                    // What cannot be understood is met again as a hint of nothing, and erased.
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

/// A hint is sent, or dropped.
#[derive(Debug)]
pub(in crate::shard) struct Delivery {
    op: Op,
    target: NodeId,
    partition: PartitionId,
    seq: Seq,
    /// Erased without being sent: it is too old.
    drops: bool,
    /// Who is to hold it besides the one that it is sent to.
    others: Vec<NodeId>,
    stage: Stage,
    deadline: Duration,
}

#[derive(Debug)]
enum Stage {
    /// The order row is being read.
    Naming,
    /// The content is being read.
    Reading(Named),
    /// It is on its way to this node.
    Sent(NodeId, Named, Record),
    /// It is being erased, if it still is what was sent.
    Erasing(Named, Option<Record>),
}

impl Delivery {
    pub(super) fn new(
        common: &Common,
        (target, partition, seq): (NodeId, PartitionId, Seq),
        drops: bool,
    ) -> Self {
        let deadline = common.now.elapsed.saturating_add(PATIENCE);
        let (op, stage, others) = (Op::UNNAMED, Stage::Naming, Vec::new());
        Self { op, target, partition, seq, drops, others, stage, deadline }
    }

    /// The order row was read: it says what the hint is about.
    fn named(&mut self, common: &mut Common, named: Option<Named>) {
        let Some(named) = named else {
            // It is gone already, or says nothing.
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

    /// The content is known: it goes to the target, unless there is nothing to send.
    fn send(&mut self, common: &mut Common, named: Named, record: Option<Record>) {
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
            return self.fail(common); // Others are to come in the places of those that are lost.
        }
        self.send_to_next(common, named, record);
    }

    /// Sends it to one after the other; then it is erased.
    fn send_to_next(&mut self, common: &mut Common, named: Named, record: Record) {
        let Some(node) = self.others.pop() else { return self.erase(common, named, Some(record)) };
        let (op, key, minted, stand_in_for) = (self.op, named.key.clone(), None, None);
        let kind = named.kind;
        self.stage = Stage::Sent(node, named, record.clone());
        let message = Message::Write { op, key, record, minted, stand_in_for, relay: Vec::new() };
        let row = common.view.row_version(self.partition);
        if node != self.target && !common.view.is_up(node) {
            // It is kept for that one, so that it holds up nobody.
            let Message::Write { key, record, .. } = message else { return };
            let (target, then) = (node, Merged::Tell(self.op));
            return common.then(Next::KeepHint(Missed { target, key, record, kind, then }));
        }
        if node == common.me.node {
            return common.ask(node, row, Duration::MAX, message);
        }
        let to = PeerShard { node, shard: common.me.shard };
        let (lane, until) = (Lane::Bulk, Duration::MAX);
        common.emit(Effect::Send { to, lane, row, until, message });
    }

    /// Erases a hint that was delivered or is dropped, unless a newer write has merged into it
    /// meanwhile.
    fn erase(&mut self, common: &mut Common, named: Named, sent: Option<Record>) {
        if common.log.failure().is_some() {
            return self.fail(common);
        }
        let content = content_key(self.target, named.kind, &named.key);
        self.stage = Stage::Erasing(named, sent);
        let waiter = || Waiter::Operation(self.op);
        if let Some((kept, _)) = common.newest_or_wait(&content, waiter, true) {
            self.found(common, Ok(kept));
        }
    }

    fn erase_order_row(&self, common: &mut Common, grown: i64) {
        let Self { target, partition, seq, .. } = *self;
        let then = AfterDurable::HintGone { target, partition, seq, grown };
        common.erase(&order_key(target, partition, seq), then);
    }

    /// It could not be delivered now.
    fn fail(&mut self, common: &mut Common) {
        let Self { target, partition, seq, .. } = *self;
        common.then(Next::Hints(HintInput::Failed { target, partition, seq }));
        common.end();
    }
}

impl InFlight for Delivery {
    fn begin(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        common.deadlines.add(common.now.elapsed, self.deadline, op);
        let key = order_key(self.target, self.partition, self.seq);
        common.emit(Effect::Load { op, key, until: self.deadline });
    }

    fn waits_for(&self, node: NodeId) -> bool {
        matches!(self.stage, Stage::Sent(to, ..) if to == node)
    }

    fn loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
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

    /// Who it was sent to holds it durably.
    fn answered(&mut self, common: &mut Common, from: NodeId, answer: Message) {
        if let (Message::WriteReply { .. }, Stage::Sent(to, named, record)) = (answer, &self.stage)
            && from == *to
        {
            self.send_to_next(common, named.clone(), record.clone());
        }
    }

    /// It is kept for who could not be reached.
    fn stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        match (result, &self.stage) {
            (Ok(()), Stage::Sent(_, named, record)) => {
                self.send_to_next(common, named.clone(), record.clone());
            }
            _ => self.fail(common),
        }
    }

    fn unanswered(&mut self, common: &mut Common, _: NodeId, why: NoAnswer) {
        match (why, &self.stage) {
            // Its keyspace was dropped, or the target has it in another mode. Nobody will ever want
            // it.
            (NoAnswer::Refused(failure), Stage::Sent(_, named, record))
                if failure.kind == FailureKind::Invalid =>
            {
                self.erase(common, named.clone(), Some(record.clone()));
            }
            _ => self.fail(common),
        }
    }

    /// What is kept now is known: it is erased, if it is what the target has.
    fn found(&mut self, common: &mut Common, stored: Result<Option<Record>, StoreError>) {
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

    fn is_due(&mut self, common: &mut Common) {
        if common.now.elapsed < self.deadline {
            return common.deadlines.add(common.now.elapsed, self.deadline, self.op);
        }
        if let Stage::Sent(node, ..) = &self.stage {
            common.report_failed(*node);
        }
        self.fail(common);
    }
}
