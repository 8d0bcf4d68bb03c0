//! Compares a partition's Merkle trees with a peer's, descending into ever smaller parts until the
//! differing ones are known.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_merkle::{Answer, Comparison, Direction, Mine, Part, Question, Step};
use kvorum_record::{KeyspaceId, NodeId};
use kvorum_ring::PartitionId;

use super::steps::{Subject, finish};
use super::{Env, Event, Outcome, Steps};
use crate::message::repair::Details;
use crate::message::{answer_weight, question_weight};
use crate::shard::context::{Context, NoResponse, Requester};
use crate::shard::operation::InFlight;
use crate::shard::replica::NO_REPLICA;
use crate::shard::store::marks::State;
use crate::{Body, FailureKind, Op};

/// Timeout for the peer's response.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of parts in one request.
const MAX_QUESTIONS: usize = 256;

/// If more parts differ, an exact comparison stops, and reports those that it started from.
const MAX_DIFFERING: usize = 1024;

#[derive(Debug)]
pub(crate) struct Compare {
    op: Op,
    node: NodeId,
    partition: PartitionId,
    comparison: Comparison<KeyspaceId>,
    deadline: Duration,
    found: Compared,
    exact: Option<Exact>,
}

/// The state of a comparison that misses nothing.
#[derive(Debug)]
struct Exact {
    /// The opening of the peer's store that the pull's target belongs to.
    opening: Option<u64>,
    /// The parts that it started from, unless they are equal.
    roots: BTreeSet<(KeyspaceId, Part)>,
    asked: Vec<Question<KeyspaceId>>,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub(crate) struct Compared {
    /// The parts that differ.
    pub(super) differing: Vec<(KeyspaceId, Part)>,
    /// Whether the trees are identical.
    pub(super) is_same: bool,
    /// Keyspaces for which one side has no tree yet.
    pub(super) unknown: Vec<KeyspaceId>,
    /// Number of bytes exchanged.
    pub(super) bytes: u64,
    /// The XOR of the two sums of each part that differs. A write to both sides cancels out.
    pub(super) deltas: BTreeMap<(KeyspaceId, Part), u64>,
    /// Whether so much differs that the descent was given up.
    pub(super) is_coarse: bool,
    /// Whether a purge, or a pull by the peer, is about to remove differences.
    pub(super) is_settling: bool,
}

impl Compare {
    pub(super) fn new(
        cx: &Context,
        node: NodeId,
        partition: PartitionId,
        parts: &[(KeyspaceId, Part)],
    ) -> Self {
        let comparison = Comparison::new(Direction::Pull, parts.iter().copied());
        let deadline = cx.now().elapsed.saturating_add(COMPARE_TIMEOUT);
        Self {
            op: Op::UNNAMED,
            node,
            partition,
            comparison,
            deadline,
            found: Compared::default(),
            exact: None,
        }
    }

    /// A comparison for a pull with cursors, after which a missed difference would last.
    pub(super) fn exact(
        cx: &Context,
        node: NodeId,
        partition: PartitionId,
        parts: &[(KeyspaceId, Part)],
        opening: Option<u64>,
    ) -> Self {
        let compare = Self::new(cx, node, partition, parts);
        let exact = Exact { opening, roots: parts.iter().copied().collect(), asked: Vec::new() };
        Self { comparison: compare.comparison.exact(), exact: Some(exact), ..compare }
    }

    fn end(&self, env: &mut Env<'_>, compared: Option<Compared>) {
        finish(env, Subject::Partition(self.partition), Outcome::Compared(compared));
    }
}

impl InFlight<Steps> for Compare {
    fn partition(&self) -> Option<PartitionId> {
        Some(self.partition)
    }

    /// Sends the next request, or finishes.
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        // The operation id is the salt: it differs for each request, and the peer knows it.
        let partition = self.partition;
        let trees = env.store.trees();
        let salt = op.to_bits();
        loop {
            match self.comparison.next(|id| trees.tree((*id, partition)), MAX_QUESTIONS, salt) {
                Some(Step::Ask(questions)) => {
                    if let Some(exact) = &mut self.exact {
                        if self.found.differing.len() > MAX_DIFFERING {
                            let differing = exact.roots.iter().copied().collect();
                            let found = core::mem::take(&mut self.found);
                            return self
                                .end(env, Some(Compared { differing, is_coarse: true, ..found }));
                        }
                        exact.asked.clone_from(&questions);
                    }
                    env.cx.wake_at(self.deadline, op);
                    self.found.bytes += questions.iter().map(question_weight).sum::<usize>() as u64;
                    let message = Body::Compare { op, partition, questions };
                    let row = env.cx.view().row_version(partition);
                    return env.cx.ask(self.node, row, self.deadline, message);
                }
                Some(Step::Pull(keyspace, part)) => self.found.differing.push((keyspace, part)),
                Some(Step::Unknown(keyspace)) => self.found.unknown.push(keyspace),
                Some(Step::Push(..)) => unreachable!("repair only pulls, and never pushes"),
                None => {
                    let mut found = core::mem::take(&mut self.found);
                    found.is_same = self.comparison.is_same();
                    return self.end(env, Some(found));
                }
            }
        }
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.node == node
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        let Body::CompareReply { answers, details, .. } = answer else { return };
        if from != self.node {
            return;
        }
        if answers.is_empty() {
            return self.end(env, None); // The same request would repeat forever.
        }
        self.found.bytes += answers.iter().map(answer_weight).sum::<usize>() as u64;
        let partition = self.partition;
        if let Some(Exact { opening, roots, asked }) = &mut self.exact {
            if opening.is_some() && *opening != details.as_ref().map(|details| details.opening) {
                return finish(env, Subject::Partition(partition), Outcome::TargetLost);
            }
            self.found.is_settling |= is_purging(env, partition)
                || details.as_ref().is_some_and(|details| details.is_settling);
            let mut sums = details.into_iter().flat_map(|details| details.sums);
            for (Question { tree, part, mine }, answer) in asked.drain(..).zip(&answers) {
                if *answer == Answer::Same {
                    roots.remove(&(tree, part));
                } else if let (Mine::Sum(mine), Some(theirs)) = (mine, sums.next()) {
                    self.found.deltas.insert((tree, part), mine ^ theirs);
                }
            }
        }
        self.comparison.answered(&answers, |id| env.store.trees().tree((*id, partition)));
        self.deadline = env.cx.now().elapsed.saturating_add(COMPARE_TIMEOUT);
        env.cx.restart();
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, _: NoResponse) {
        self.end(env, None);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if env.cx.now().elapsed < self.deadline {
            return env.cx.wake_at(self.deadline, self.op);
        }
        env.cx.report_failed(self.node);
        self.end(env, None);
    }
}

/// Responds to a peer's tree comparison request, up to `MAX_QUESTIONS` parts.
pub(crate) fn answer_comparison(
    env: &mut Env<'_>,
    requester: Requester,
    partition: PartitionId,
    questions: &[Question<KeyspaceId>],
    is_pulling: bool,
) {
    if !env.cx.holds(partition) {
        return env.cx.reject_request(requester, FailureKind::Rejected, NO_REPLICA);
    }
    let questions = &questions[..questions.len().min(MAX_QUESTIONS)];
    let answers = kvorum_merkle::answer(questions, requester.op.to_bits(), |id| {
        env.store.trees().tree((*id, partition))
    });
    let is_whole = |it: &Question<KeyspaceId>| it.part == Part::WHOLE;
    let is_same = answers.iter().all(|answer| *answer == Answer::Same);
    if is_same
        && questions.iter().all(is_whole)
        && questions.len() == env.cx.view().catalog.keyspaces().len()
    {
        env.raise(Event::Agreed(requester.shard.node, partition));
    }
    let details = env.cx.openings().map(|openings| {
        let differing =
            questions.iter().zip(&answers).filter(|(_, answer)| **answer != Answer::Same);
        let sum =
            |asked: &Question<_>| env.store.trees().tree((asked.tree, partition))?.sum(asked.part);
        Details {
            opening: openings.start().opening,
            sums: differing.map(|(question, _)| sum(question).unwrap_or(0)).collect(),
            is_settling: is_pulling || is_purging(env, partition),
        }
    });
    env.cx.send(requester.shard, Body::CompareReply { op: requester.op, answers, details });
}

fn is_purging(env: &Env<'_>, partition: PartitionId) -> bool {
    env.cx.view().gc().is_some()
        && env.store.partitions().get(partition).is_some_and(State::is_purging)
}
