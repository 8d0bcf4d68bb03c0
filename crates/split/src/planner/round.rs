//! The state of the planning for one keyspace, from its survey to its moves.

use std::collections::BTreeSet;

use kvorum_cluster::MAX_RANGE_JOURNALS;
use kvorum_journal::MoveWait;

use crate::neighbours::{Neighbours, Span};
use crate::nodes::Nodes;
use crate::survey::{Move, Survey};

pub(super) struct Round {
    pub(super) survey: Survey,
    pub(super) nodes: Nodes,
    /// Empty if no range may merge.
    pub(super) spans: Vec<Span>,
    /// The size above which a journal splits.
    pub(super) limit_bytes: u64,
    /// The limit as merges take it. Only a mutant has another.
    pub(super) merge_limit_bytes: u64,
    pub(super) has_reached_range_limit: bool,
    /// Whether a journal is too large, and cannot split until another one is free.
    pub(super) is_blocked: bool,
    /// The journals that are left alone, as after a cancelled move, or with an old report.
    pub(super) exempt: BTreeSet<u32>,
    /// Those, and the sources and targets of running and planned moves.
    pub(super) engaged: BTreeSet<u32>,
    /// The journals that may yet need a split, with the largest last.
    pub(super) waiting: Vec<u32>,
    /// The journals that get a look for merges after that.
    pub(super) looks: Vec<u32>,
    pub(super) moves: Vec<Move>,
}

impl Round {
    pub(super) fn new(survey: Survey, nodes: Nodes, limit_bytes: u64) -> Self {
        let mut exempt: BTreeSet<u32> = survey.outdated().collect();
        exempt.extend(survey.cancelled().flat_map(|ended| [ended.source, ended.target]));
        // The sizes of a journal that has lost rows say nothing about its ranges.
        let incomplete = survey.reports.iter().filter(|(_, report)| report.has_loss);
        exempt.extend(incomplete.map(|(journal, _)| *journal));
        let mut engaged = exempt.clone();
        engaged.extend(survey.moves().flat_map(|running| [running.source, running.target]));
        let mut waiting = by_size(&survey);
        waiting.retain(|journal| survey.reports.contains_key(journal));
        Self {
            survey,
            nodes,
            spans: Vec::new(),
            limit_bytes,
            merge_limit_bytes: limit_bytes,
            has_reached_range_limit: false,
            is_blocked: false,
            exempt,
            engaged,
            waiting,
            looks: Vec::new(),
            moves: Vec::new(),
        }
    }

    /// The leaders that running moves read from. A move that waits for disk space reads nothing,
    /// and must not keep its source from giving the range to another journal.
    pub(super) fn source_leaders(&self) -> impl Iterator<Item = usize> {
        let reading = self.survey.moves().filter(|running| running.wait != MoveWait::Space);
        reading.map(|running| self.nodes.leader_of(running.source))
    }

    pub(super) fn neighbours(&self) -> Neighbours<'_> {
        Neighbours {
            survey: &self.survey,
            nodes: &self.nodes,
            spans: &self.spans,
            limit_bytes: self.merge_limit_bytes,
            // One free journal is enough, and a move that runs may already bring it.
            is_blocked: self.is_blocked
                && self.moves.is_empty()
                && self.survey.moves().next().is_none(),
        }
    }

    pub(super) fn add(&mut self, planned: Move) {
        self.engaged.extend([planned.source, planned.target]);
        self.nodes.add(&planned);
        self.moves.push(planned);
    }
}

/// The journals that own ranges, with the largest last.
pub(super) fn by_size(survey: &Survey) -> Vec<u32> {
    let mut journals: Vec<u32> = survey.ranges.journals().into_iter().rev().collect();
    journals.sort_by_key(|journal| survey.bytes_of(*journal));
    journals
}

/// The size above which a journal splits: the split size, unless the keyspace is too large for as
/// many journals of that size as it can have.
///
/// A journal may then have 1.5 even shares and another 64th of all data. So the pieces of splits
/// fill about half of 64 journals, and if all are in use, some two neighbours fit into one.
#[must_use]
pub fn size_limit(split_bytes: u64, all_bytes: u64, partitions: usize) -> u64 {
    let share = all_bytes / partitions.clamp(1, MAX_RANGE_JOURNALS) as u64;
    split_bytes.max(share + share / 2 + all_bytes / MAX_RANGE_JOURNALS as u64)
}
