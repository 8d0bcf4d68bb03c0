//! Asks replicas for the standings of a partition's journals, and answers that question.

use core::time::Duration;

use kvorum_record::{KeyspaceId, NodeId, RowVersion};
use kvorum_ring::PartitionId;

use super::Env;
use crate::message::history::{Standing, Standings};
use crate::message::strong::{Leadership, Reply};
use crate::shard::context::journals::stamped_in;
use crate::shard::context::{Context, Requester};
use crate::shard::store::histories::stamps::standing;
use crate::shard::store::registers::STARTING;
use crate::{Body, FailureKind, Op};

const TIMEOUT: Duration = Duration::from_secs(3);

/// Responds once the partition's register is loaded.
pub(crate) fn answer(
    env: &mut Env<'_>,
    requester: Requester,
    partition: PartitionId,
    is_alarm: bool,
) {
    if !env.store.histories.is_loaded {
        return env.cx.reject_request(requester, FailureKind::Rejected, STARTING);
    }
    if is_alarm {
        env.store.histories.doubt(partition, false);
    }
    let names = stamped_in(env.cx, partition).into_iter();
    let journals = names.map(|name| standing(env.cx, env.store, name)).collect();
    env.cx.reply(requester, Reply::Standings(Standings { journals }));
}

/// The part of an operation that collects the answers.
#[derive(Debug)]
pub(crate) struct Poll {
    op: Op,
    pub(crate) partition: PartitionId,
    row: RowVersion,
    deadline: Duration,
    asked: usize,
    waiting: Vec<NodeId>,
    answers: Vec<(NodeId, Standings)>,
}

impl Poll {
    pub(crate) fn new(cx: &Context, partition: PartitionId, nodes: Vec<NodeId>) -> Self {
        Self {
            op: Op::UNNAMED,
            partition,
            row: cx.view().row_version(partition),
            deadline: cx.now().elapsed.saturating_add(TIMEOUT),
            asked: nodes.len(),
            waiting: nodes,
            answers: Vec::new(),
        }
    }

    pub(crate) fn start(&mut self, cx: &mut Context, op: Op, is_alarm: bool) {
        self.op = op;
        for node in &self.waiting {
            let request = Leadership::Standings { is_alarm };
            let message = Body::Leadership { op, partition: self.partition, request };
            cx.ask(*node, self.row, self.deadline, message);
        }
    }

    pub(crate) fn waits_for(&self, node: NodeId) -> bool {
        self.waiting.contains(&node)
    }

    /// Takes a node's response, or the lack of one.
    pub(crate) fn record(&mut self, from: NodeId, response: Option<Body>) {
        if let Some(Body::StrongReply { reply: Reply::Standings(standings), .. }) = response
            && self.waits_for(from)
        {
            self.answers.push((from, standings));
        }
        self.waiting.retain(|node| *node != from);
    }

    /// Whether no more answers will come. If they may, it sets the operation's timer.
    pub(crate) fn is_over(&self, cx: &mut Context) -> bool {
        let is_over = self.waiting.is_empty() || cx.now().elapsed >= self.deadline;
        if !is_over {
            cx.wake_at(self.deadline, self.op);
        }
        is_over
    }

    /// Whether the answers still hold. Every move and every loss changes the replica set version.
    pub(crate) fn is_current(&self, cx: &Context) -> bool {
        cx.view().row_version(self.partition) == self.row && cx.holds(self.partition)
    }

    pub(crate) fn has_all(&self) -> bool {
        self.answers.len() == self.asked
    }

    /// The answers about one journal. A node whose catalog lacks it gives none.
    pub(crate) fn about(&self, storage_id: KeyspaceId) -> Vec<(NodeId, &Standing)> {
        let mut found = Vec::new();
        for (node, standings) in &self.answers {
            let mut all = standings.journals.iter();
            if let Some(standing) = all.find(|standing| standing.storage_id == storage_id.0) {
                found.push((*node, standing));
            }
        }
        found
    }
}
