//! The first step of streaming a partition: takes over the checkpoint marks of all complete
//! replicas. Each of them responds under the current replica set version, so it has abandoned any
//! checkpoint that could still raise the floor.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_record::{NodeId, Record, RowVersion};
use kvorum_register::Ballot;
use kvorum_ring::PartitionId;

use super::steps::{Subject, finish};
use super::{Env, Outcome, Steps};
use crate::shard::context::{Context, NoResponse};
use crate::shard::operation::InFlight;
use crate::shard::store::marks::format::{StoredMarks, marks_key, parse_marks};
use crate::{Body, Op, ShardEffect};

/// Timeout for the responses.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct SourceMarks {
    op: Op,
    partition: PartitionId,
    row: RowVersion,
    /// The sources that have not responded.
    waiting: Vec<NodeId>,
    /// The merged marks of the others.
    found: Option<StoredMarks>,
    floors: Vec<(NodeId, Ballot)>,
    deadline: Duration,
}

impl SourceMarks {
    /// `None` if a complete replica is down.
    pub(super) fn new(cx: &Context, partition: PartitionId) -> Option<Self> {
        let replicas = cx.view().replicas(partition);
        let sources = replicas.filter(|peer| peer.id != cx.me().node && peer.is_complete());
        let waiting = sources.map(|it| it.up.then_some(it.id)).collect::<Option<_>>()?;
        let row = cx.view().row_version(partition);
        let deadline = cx.now().elapsed.saturating_add(TIMEOUT);
        Some(Self {
            op: Op::UNNAMED,
            partition,
            row,
            waiting,
            found: None,
            floors: Vec::new(),
            deadline,
        })
    }

    pub(super) fn sources(&self) -> Vec<NodeId> {
        self.waiting.clone()
    }

    fn ask(&self, env: &mut Env<'_>) {
        env.cx.wake_at(self.deadline, self.op);
        for node in &self.waiting {
            let key = marks_key(self.partition);
            let message = Body::Read { op: self.op, key, known: None, fallback_for: None };
            env.cx.ask(*node, self.row, self.deadline, message);
        }
        self.finish_if_complete(env);
    }

    /// Stores the marks. Mirroring waits for the log, because it must see all versions that were
    /// accepted under the old marks.
    fn finish_if_complete(&self, env: &mut Env<'_>) {
        if !self.waiting.is_empty() {
            return;
        }
        if env.cx.view().row_version(self.partition) != self.row
            || env.store.log().failure().is_some()
        {
            return self.end(env, false);
        }
        env.store.take_marks(env.cx, self.partition, self.found);
        if !env.store.rules(env.cx, self.partition).has_floor() || env.store.all_is_durable(self.op)
        {
            self.end(env, true);
        }
    }

    fn end(&self, env: &mut Env<'_>, is_taken: bool) {
        let highest = self.found.unwrap_or_default().strong.floor;
        let behind = self.floors.iter().filter(|(_, floor)| *floor < highest);
        let behind = behind.map(|(node, _)| *node).collect();
        let outcome = Outcome::MarksTaken(if is_taken { Some(behind) } else { None });
        finish(env, Subject::Partition(self.partition), outcome);
    }
}

impl InFlight<Steps> for SourceMarks {
    fn partition(&self) -> Option<PartitionId> {
        Some(self.partition)
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        if env.store.needs_marks(env.cx, self.partition) {
            env.cx.emit(ShardEffect::Load {
                op,
                key: marks_key(self.partition),
                until: Duration::MAX,
            });
        } else {
            self.ask(env);
        }
    }

    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        let Ok(record) = found else { return self.end(env, false) };
        env.store.on_marks_loaded(env.cx, self.partition, record.as_ref());
        self.ask(env);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.waiting.contains(&node)
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, response: Body) {
        if let Body::ReadReply { record, .. } = response
            && self.waits_for(from)
        {
            let theirs = record.as_ref().and_then(parse_marks).unwrap_or_default();
            let found = self.found.get_or_insert_default();
            (found.marks, found.strong) =
                (found.marks.merge(theirs.marks), found.strong.merge(theirs.strong));
            self.floors.push((from, theirs.strong.floor));
            self.waiting.retain(|node| *node != from);
            self.finish_if_complete(env);
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, _: NoResponse) {
        self.end(env, false);
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        self.end(env, result.is_ok());
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if env.cx.now().elapsed < self.deadline {
            env.cx.wake_at(self.deadline, self.op);
        } else if !self.waiting.is_empty() {
            self.end(env, false);
        }
    }
}
