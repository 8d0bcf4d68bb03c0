//! The first step of streaming a partition: takes over the checkpoint marks of all complete
//! replicas. Each of them responds under the current replica set version, so it has abandoned any
//! checkpoint that could still raise the floor.

use core::time::Duration;

use kvorum_ring::PartitionId;

use super::Outcome;
use crate::shard::common::{Common, Next, NoResponse};
use crate::shard::gc::{StoredMarks, marks_key, parse_marks};
use crate::shard::in_flight::InFlight;
use crate::shard::{Effect, StoreError};
use crate::{Message, NodeId, Op, Record, RowVersion};

/// Timeout for the responses.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(in crate::shard) struct SourceMarks {
    op: Op,
    partition: PartitionId,
    row: RowVersion,
    /// The sources that have not responded.
    waiting: Vec<NodeId>,
    /// The merged marks of the others.
    found: Option<StoredMarks>,
    deadline: Duration,
}

impl SourceMarks {
    /// `None` if a complete replica is down.
    pub(super) fn new(common: &Common, partition: PartitionId) -> Option<Self> {
        let replicas = common.view.replicas(partition);
        let sources = replicas.filter(|it| it.id != common.me.node && it.is_complete());
        let waiting = sources.map(|it| it.up.then_some(it.id)).collect::<Option<_>>()?;
        let row = common.view.row_version(partition);
        let deadline = common.now.elapsed.saturating_add(TIMEOUT);
        Some(Self { op: Op::UNNAMED, partition, row, waiting, found: None, deadline })
    }

    fn ask(&self, common: &mut Common) {
        common.deadlines.add(common.now.elapsed, self.deadline, self.op);
        for node in &self.waiting {
            let key = marks_key(self.partition);
            let message = Message::Read { op: self.op, key, known: None, stand_in_for: None };
            common.ask(*node, self.row, self.deadline, message);
        }
        self.finish_if_complete(common);
    }

    /// Stores the marks. Mirroring waits for the log, because it must see all versions that were
    /// accepted under the old marks.
    fn finish_if_complete(&self, common: &mut Common) {
        if !self.waiting.is_empty() {
            return;
        }
        if common.view.row_version(self.partition) != self.row || common.log.failure().is_some() {
            return end(common, false);
        }
        common.take_marks(self.partition, self.found);
        if !common.rules(self.partition).has_floor() || common.all_is_durable(self.op) {
            end(common, true);
        }
    }
}

fn end(common: &mut Common, is_taken: bool) {
    common.then(Next::Repair(Outcome::MarksTaken(is_taken)));
    common.end();
}

impl InFlight for SourceMarks {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        if common.needs_marks(self.partition) {
            common.emit(Effect::Load { op, key: marks_key(self.partition), until: Duration::MAX });
        } else {
            self.ask(common);
        }
    }

    fn on_loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        let Ok(record) = found else { return end(common, false) };
        common.on_marks_loaded(self.partition, record.as_ref());
        self.ask(common);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.waiting.contains(&node)
    }

    fn on_response(&mut self, common: &mut Common, from: NodeId, response: Message) {
        if let (Message::ReadReply { record, .. }, true) = (response, self.waits_for(from)) {
            let theirs = record.as_ref().and_then(parse_marks).unwrap_or_default();
            let found = self.found.get_or_insert_default();
            (found.marks, found.strong) =
                (found.marks.merge(theirs.marks), found.strong.merge(theirs.strong));
            self.waiting.retain(|node| *node != from);
            self.finish_if_complete(common);
        }
    }

    fn on_no_response(&mut self, common: &mut Common, _: NodeId, _: NoResponse) {
        end(common, false);
    }

    fn on_stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        end(common, result.is_ok());
    }

    fn on_timeout(&mut self, common: &mut Common) {
        if common.now.elapsed < self.deadline {
            common.deadlines.add(common.now.elapsed, self.deadline, self.op);
        } else if !self.waiting.is_empty() {
            end(common, false);
        }
    }
}
