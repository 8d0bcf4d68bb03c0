//! Converts anti-entropy messages to and from protobuf.

use kvorum_merkle::{Answer, FAN_OUT, Mine, Part, Question};
use kvorum_record::{KeyspaceId, RowVersion, StoreSeq};
use kvorum_ring::PartitionId;
use kvorum_wire::v1;

use super::{BadFrame, narrow};
use crate::message::repair::{Details, Summary, Targets, TreeNeed};
use crate::{Body, Op};

/// Index bits per tree level.
const BITS: u32 = FAN_OUT.ilog2();

/// The position of the highest set bit encodes the level, and the lower bits are the index.
pub(super) fn part_to_wire(part: Part) -> u32 {
    1 << (BITS * u32::from(part.level())) | part.index()
}

pub(super) fn part(number: u32) -> Result<Part, BadFrame> {
    let bad = || BadFrame(format!("{number} is not a valid Merkle tree node"));
    let top = number.checked_ilog2().filter(|top| top % BITS == 0).ok_or_else(bad)?;
    Part::new((top / BITS) as u8, number ^ 1 << top).ok_or_else(bad)
}

pub(super) fn question_to_wire(question: &Question<KeyspaceId>) -> v1::CompareQuestion {
    let part = part_to_wire(question.part);
    let mut wire = v1::CompareQuestion { keyspace: question.tree.0, part, ..Default::default() };
    match &question.mine {
        Mine::Sum(sum) => wire.sum = Some(*sum),
        Mine::Checks(checks) => {
            wire.checks = checks.iter().flat_map(|check| check.to_be_bytes()).collect();
        }
    }
    wire
}

pub(super) fn question_from_wire(
    question: &v1::CompareQuestion,
) -> Result<Question<KeyspaceId>, BadFrame> {
    let mine = match question.sum {
        Some(sum) => Mine::Sum(sum),
        None => {
            let (checks, rest) = question.checks.as_chunks();
            if !rest.is_empty() {
                return Err(BadFrame("its Merkle tree checksums are truncated".to_owned()));
            }
            Mine::Checks(checks.iter().map(|check| u16::from_be_bytes(*check)).collect())
        }
    };
    Ok(Question { tree: KeyspaceId(question.keyspace), part: part(question.part)?, mine })
}

/// Packs the responses, and the checksums that some of them carry.
pub(super) fn answers_to_wire(answers: &[Answer], details: Option<Details>) -> v1::CompareReply {
    let mut checks = Vec::new();
    let answer = |answer: &Answer| match answer {
        Answer::Same => 0,
        Answer::Differs => 1,
        Answer::Checks(of_parts) => {
            checks.extend(of_parts.iter().flat_map(|check| check.to_be_bytes()));
            1 | (of_parts.len() as u32) << 2
        }
        Answer::Unknown => 2,
        Answer::Parts(parts) => 3 | u32::from(*parts) << 2,
    };
    let answers = answers.iter().map(answer).collect();
    let reply = v1::CompareReply { answers, checks: checks.into(), ..Default::default() };
    let Some(Details { opening, sums, is_settling }) = details else { return reply };
    v1::CompareReply { opening: Some(opening), sums, is_settling, ..reply }
}

pub(super) fn answers_from_wire(reply: &v1::CompareReply) -> Result<Vec<Answer>, BadFrame> {
    let mut checks = reply.checks.as_chunks().0;
    let answer = |answer: &u32| {
        let bad =
            || BadFrame(format!("{answer} is not a valid response to a Merkle tree comparison"));
        Ok(match (answer & 3, answer >> 2) {
            (0, 0) => Answer::Same,
            (1, 0) => Answer::Differs,
            (1, count) => {
                let (mine, rest) = checks.split_at_checked(count as usize).ok_or_else(bad)?;
                checks = rest;
                Answer::Checks(mine.iter().map(|check| u16::from_be_bytes(*check)).collect())
            }
            (2, 0) => Answer::Unknown,
            (3, parts) => Answer::Parts(u16::try_from(parts).map_err(|_| bad())?),
            _ => return Err(bad()),
        })
    };
    reply.answers.iter().map(answer).collect()
}

pub(super) fn seq_to_wire(StoreSeq { opening, sequence }: StoreSeq) -> v1::StoreSeq {
    v1::StoreSeq { opening, sequence }
}

pub(super) fn seq_from_wire(v1::StoreSeq { opening, sequence }: v1::StoreSeq) -> StoreSeq {
    StoreSeq { opening, sequence }
}

pub(super) fn cursors_to_wire(
    cursors: Vec<(PartitionId, Option<StoreSeq>)>,
    need: TreeNeed,
) -> v1::Targets {
    let partitions = cursors.into_iter().map(|(partition, cursor)| v1::PartitionCursor {
        partition: partition.0.into(),
        cursor: cursor.map(seq_to_wire),
    });
    v1::Targets { partitions: partitions.collect(), tree_need: need as u32 }
}

pub(super) fn cursors_from_wire(op: Op, request: v1::Targets) -> Result<Body, BadFrame> {
    let cursors = request.partitions.into_iter().map(|wire| {
        Ok((PartitionId(narrow(wire.partition, "partition")?), wire.cursor.map(seq_from_wire)))
    });
    let need = match request.tree_need {
        0 => TreeNeed::No,
        1 => TreeNeed::Soon,
        _ => TreeNeed::Now,
    };
    Ok(Body::Targets { op, cursors: cursors.collect::<Result<_, BadFrame>>()?, need })
}

pub(super) fn targets_to_wire(Targets { target, schema, partitions }: Targets) -> v1::TargetsReply {
    let partitions = partitions.into_iter().map(|summary| v1::PartitionSummary {
        partition: summary.partition.0.into(),
        row: summary.row.0,
        is_complete: summary.is_complete,
        awaits_trees: summary.awaits_trees,
        awaits_remote: summary.awaits_remote,
        has_backlog: summary.has_backlog,
        sum: summary.sum,
        since: summary.since,
        changed: summary.changed.into_iter().map(|keyspace| keyspace.0).collect(),
    });
    v1::TargetsReply { partitions: partitions.collect(), target: target.map(seq_to_wire), schema }
}

pub(super) fn targets_from_wire(reply: v1::TargetsReply) -> Result<Targets, BadFrame> {
    let partitions = reply.partitions.into_iter().map(|wire| {
        Ok(Summary {
            partition: PartitionId(narrow(wire.partition, "partition")?),
            row: RowVersion(wire.row),
            is_complete: wire.is_complete,
            awaits_trees: wire.awaits_trees,
            awaits_remote: wire.awaits_remote,
            has_backlog: wire.has_backlog,
            sum: wire.sum,
            since: wire.since,
            changed: wire.changed.into_iter().map(KeyspaceId).collect(),
        })
    });
    let partitions = partitions.collect::<Result<_, BadFrame>>()?;
    Ok(Targets { target: reply.target.map(seq_from_wire), schema: reply.schema, partitions })
}
