//! Compares a partition's Merkle trees with a peer's, descending into ever smaller parts until the
//! differing ones are known.

use core::time::Duration;

use kvorum_merkle::{Answer, Comparison, Direction, Part, Question, Step};
use kvorum_ring::PartitionId;

use super::Outcome;
use crate::message::{answer_weight, question_weight};
use crate::shard::common::{Common, Next, NoResponse, Requester};
use crate::shard::in_flight::InFlight;
use crate::shard::replica::NO_REPLICA;
use crate::{FailureKind, KeyspaceId, Message, NodeId, Op};

/// Timeout for the peer's response.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of parts in one request.
const MAX_QUESTIONS: usize = 256;

#[derive(Debug)]
pub(in crate::shard) struct Compare {
    op: Op,
    node: NodeId,
    partition: PartitionId,
    comparison: Comparison<KeyspaceId>,
    deadline: Duration,
    found: Compared,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub(in crate::shard) struct Compared {
    /// The parts that differ.
    pub(super) differing: Vec<(KeyspaceId, Part)>,
    /// Whether the trees are identical.
    pub(super) is_same: bool,
    /// Keyspaces for which one side has no tree yet.
    pub(super) unknown: Vec<KeyspaceId>,
    /// Number of bytes exchanged.
    pub(super) bytes: u64,
}

impl Compare {
    pub(super) fn new(
        common: &Common,
        node: NodeId,
        partition: PartitionId,
        parts: &[(KeyspaceId, Part)],
    ) -> Self {
        let comparison = Comparison::new(Direction::Pull, parts.iter().copied());
        let deadline = common.now.elapsed.saturating_add(COMPARE_TIMEOUT);
        Self { op: Op::UNNAMED, node, partition, comparison, deadline, found: Compared::default() }
    }

    fn end(&self, common: &mut Common, compared: Option<Compared>) {
        common.then(Next::Repair(Outcome::Compared(compared)));
        common.end();
    }
}

impl InFlight for Compare {
    /// Sends the next request, or finishes.
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        // The operation id is the salt: it differs for each request, and the peer knows it.
        let (partition, trees, salt) = (self.partition, &common.trees, op.to_bits());
        loop {
            match self.comparison.next(|id| trees.tree((*id, partition)), MAX_QUESTIONS, salt) {
                Some(Step::Ask(questions)) => {
                    common.deadlines.add(common.now.elapsed, self.deadline, op);
                    self.found.bytes += questions.iter().map(question_weight).sum::<usize>() as u64;
                    let message = Message::Compare { op, partition, questions };
                    let row = common.view.row_version(partition);
                    return common.ask(self.node, row, self.deadline, message);
                }
                Some(Step::Pull(keyspace, part)) => self.found.differing.push((keyspace, part)),
                Some(Step::Unknown(keyspace)) => self.found.unknown.push(keyspace),
                Some(Step::Push(..)) => unreachable!("repair only pulls, and never pushes"),
                None => {
                    let mut found = core::mem::take(&mut self.found);
                    found.is_same = self.comparison.is_same();
                    return self.end(common, Some(found));
                }
            }
        }
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.node == node
    }

    fn on_response(&mut self, common: &mut Common, from: NodeId, answer: Message) {
        let Message::CompareReply { answers, .. } = answer else { return };
        if from != self.node {
            return;
        }
        if answers.is_empty() {
            return self.end(common, None); // The same request would repeat forever.
        }
        self.found.bytes += answers.iter().map(answer_weight).sum::<usize>() as u64;
        let partition = self.partition;
        self.comparison.answered(&answers, |id| common.trees.tree((*id, partition)));
        self.deadline = common.now.elapsed.saturating_add(COMPARE_TIMEOUT);
        common.restart();
    }

    fn on_no_response(&mut self, common: &mut Common, _: NodeId, _: NoResponse) {
        self.end(common, None);
    }

    fn on_timeout(&mut self, common: &mut Common) {
        if common.now.elapsed < self.deadline {
            return common.deadlines.add(common.now.elapsed, self.deadline, self.op);
        }
        common.report_failed(self.node);
        self.end(common, None);
    }
}

impl Common {
    /// Responds to a peer's tree comparison request, up to `MAX_QUESTIONS` parts.
    pub(in crate::shard) fn compare(
        &mut self,
        requester: Requester,
        partition: PartitionId,
        questions: &[Question<KeyspaceId>],
    ) {
        if !self.holds(partition) {
            return self.reject_request(requester, FailureKind::Rejected, NO_REPLICA);
        }
        let questions = &questions[..questions.len().min(MAX_QUESTIONS)];
        let answers = kvorum_merkle::answer(questions, requester.op.to_bits(), |id| {
            self.trees.tree((*id, partition))
        });
        let is_whole = |it: &Question<KeyspaceId>| it.part == Part::WHOLE;
        let is_same = answers.iter().all(|answer| *answer == Answer::Same);
        if is_same
            && questions.iter().all(is_whole)
            && questions.len() == self.view.catalog.keyspaces().len()
        {
            self.then(Next::Repair(Outcome::Agreed(requester.shard.node, partition)));
        }
        self.send(requester.shard, Message::CompareReply { op: requester.op, answers });
    }
}
