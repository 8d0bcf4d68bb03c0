//! Finds the journals that are too large or too busy, and has a move planned for each.

#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::View;
use kvorum_journal::{Range, RangeReport, Sizes};
use kvorum_record::KeyspaceId;

use crate::nodes::Nodes;
use crate::obstacles::{self, Obstacle};
use crate::relief::{self, Excess, Relief, SizeSearch};
use crate::survey::{Move, Survey};

/// A journal gives a range away once it has kept its thread busy for this long.
const BUSY_FOR: Duration = Duration::from_secs(60);
/// With fewer calls a second, its thread is busy with something else.
const MIN_BUSY_CALLS: u64 = 200;
/// A journal that could not be split is looked at again after this time.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// It rests at least this many times as long as that has taken, because it may be read in full.
const REST_FACTOR: u32 = 100;

/// A journal, by its keyspace's storage id and its partition.
type JournalId = (KeyspaceId, u32);

/// What the planner wants next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask this journal for a report with samples, and call [`Planner::on_samples`].
    Sample(u32),
    /// Ask this journal for the sizes of a range, and call [`Planner::on_sizes`].
    Measure(u32, Range),
    /// Start these moves, if any, before the next survey. The keyspace is done for this pass.
    Start(Vec<Move>),
}

/// A rule that a simulation switches off, to prove that it notices.
#[cfg(feature = "mutants")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A move counts as done once it is planned, so one that a failure ends is never repeated.
    PlannedCountsAsDone,
}

/// Plans the moves of all keyspaces with placement `range`.
///
/// About once a second, the caller starts a [pass](Self::start_pass). For each keyspace, it then
/// calls [`on_survey`](Self::on_survey), and follows the steps until [`Step::Start`]. Times are
/// monotonic, from any origin. A step can take milliseconds of CPU time.
#[derive(Default)]
pub struct Planner {
    busy_since: BTreeMap<JournalId, Duration>,
    stuck: BTreeMap<JournalId, Stuck>,
    /// The leaders that a move reads from in this pass. Each serves one move at a time.
    sources: BTreeSet<usize>,
    /// `None` between two keyspaces.
    round: Option<Round>,
    #[cfg(feature = "mutants")]
    mutant: Option<Mutant>,
    #[cfg(feature = "mutants")]
    planned: BTreeSet<JournalId>,
}

/// A journal that could not be split.
struct Stuck {
    keyspace: KeyspaceId,
    why: Obstacle,
    retry_at: Duration,
}

/// The planning for one keyspace.
struct Round {
    survey: Survey,
    nodes: Nodes,
    split_bytes: u64,
    has_reached_range_limit: bool,
    /// The journals that are yet to be looked at, with the largest last.
    waiting: Vec<u32>,
    /// The journal that the last step has asked.
    asked: Option<Asked>,
    moves: Vec<Move>,
}

struct Asked {
    journal: u32,
    excess: Excess,
    since: Duration,
    /// `None` while its samples are awaited.
    search: Option<Box<SizeSearch>>,
}

impl Planner {
    /// A planner that ignores a rule.
    #[cfg(feature = "mutants")]
    #[must_use]
    pub fn with_mutant(mutant: Option<Mutant>) -> Self {
        Self { mutant, ..Self::default() }
    }

    /// Starts a pass over all keyspaces. Returns whether this node is the one to plan.
    ///
    /// That needs no election: of two overlapping moves, the journals give one up.
    pub fn start_pass(&mut self, view: &View) -> bool {
        let is_responsible = view.is_first_member();
        let is_split = |id: KeyspaceId| {
            is_responsible
                && view.catalog.by_storage_id(id).is_some()
                && view.catalog.split_bytes(id).is_some()
        };
        self.busy_since.retain(|(id, _), _| is_split(*id));
        self.stuck.retain(|(id, _), _| is_split(*id));
        self.sources.clear();
        self.round = None;
        is_responsible
    }

    /// Starts on a keyspace whose journals should have at most `split_bytes` each.
    pub fn on_survey(
        &mut self,
        now: Duration,
        view: &View,
        survey: Survey,
        split_bytes: u64,
    ) -> Step {
        let nodes = Nodes::of(view, &survey);
        self.sources.extend(survey.moves().map(|running| nodes.leader_of(running.source)));
        let mut waiting: Vec<u32> = survey.reports.keys().rev().copied().collect();
        waiting.sort_by_key(|journal| survey.reports[journal].bytes);
        let round = Round {
            has_reached_range_limit: view.catalog.obstacle_to_splitting(survey.keyspace).is_some(),
            survey,
            nodes,
            split_bytes,
            waiting,
            asked: None,
            moves: Vec::new(),
        };
        self.next_journal(now, round)
    }

    /// Takes the answer to [`Step::Sample`]; `None` if the journal has given none.
    ///
    /// # Panics
    /// If no step is waiting for an answer.
    pub fn on_samples(&mut self, now: Duration, report: Option<RangeReport>) -> Step {
        let (round, asked) = self.take_asked();
        let Round { survey, nodes, split_bytes, .. } = &round;
        let relief = match report {
            Some(report) => {
                relief::plan(survey, nodes, asked.journal, report, asked.excess, *split_bytes)
            }
            None => Relief::Later,
        };
        self.follow(now, round, asked, relief)
    }

    /// Takes the answer to [`Step::Measure`]; `None` if the journal has given none.
    ///
    /// # Panics
    /// If the last step was another.
    pub fn on_sizes(&mut self, now: Duration, sizes: Option<Sizes>) -> Step {
        let (round, mut asked) = self.take_asked();
        let search = asked.search.take().expect("the last step has asked for sizes");
        let relief = sizes.map_or(Relief::Later, |page| search.add(page));
        self.follow(now, round, asked, relief)
    }

    /// The keyspace and the partition of each journal that could not be split, with the reason.
    pub fn obstacles(&self) -> impl Iterator<Item = (KeyspaceId, u32, Obstacle)> {
        self.stuck.iter().map(|((_, journal), stuck)| (stuck.keyspace, *journal, stuck.why))
    }

    /// The obstacles as the value of [`kvorum_cluster::UNSPLIT_LABEL`].
    #[must_use]
    pub fn label(&self) -> String {
        obstacles::label(self.obstacles())
    }

    fn take_asked(&mut self) -> (Round, Asked) {
        let mut round = self.round.take().expect("a step is waiting for an answer");
        let asked = round.asked.take().expect("a round is kept only while it has asked");
        (round, asked)
    }

    fn follow(&mut self, now: Duration, mut round: Round, asked: Asked, relief: Relief) -> Step {
        let journal = asked.journal;
        let id = (round.survey.storage_id, journal);
        match relief {
            Relief::Measuring(search, range) => {
                round.asked = Some(Asked { search: Some(search), ..asked });
                self.round = Some(round);
                return Step::Measure(journal, range);
            }
            Relief::Planned(planned) => {
                self.sources.insert(round.nodes.leader_of(journal));
                self.busy_since.remove(&id);
                self.stuck.remove(&id);
                round.nodes.add(&planned);
                round.moves.push(planned);
                #[cfg(feature = "mutants")]
                if self.mutant == Some(Mutant::PlannedCountsAsDone) {
                    self.planned.insert(id);
                }
            }
            Relief::Impossible(why) => {
                let rest = RETRY_AFTER.max(now.saturating_sub(asked.since) * REST_FACTOR);
                let keyspace = round.survey.keyspace;
                self.stuck.insert(id, Stuck { keyspace, why, retry_at: now + rest });
            }
            Relief::Later => {}
        }
        self.next_journal(now, round)
    }

    /// Asks the largest journal that is left and needs relief, or ends the round.
    fn next_journal(&mut self, now: Duration, mut round: Round) -> Step {
        while let Some(journal) = round.waiting.pop() {
            let id = (round.survey.storage_id, journal);
            let Some(excess) = self.excess_of(now, id, &round) else {
                self.stuck.remove(&id);
                continue;
            };
            let is_resting = self.stuck.get(&id).is_some_and(|stuck| now < stuck.retry_at);
            if is_resting || self.sources.contains(&round.nodes.leader_of(journal)) {
                continue;
            }
            if round.has_reached_range_limit || !round.nodes.has_free_partition() {
                let keyspace = round.survey.keyspace;
                let retry_at = now + RETRY_AFTER;
                self.stuck.insert(id, Stuck { keyspace, why: Obstacle::Limit, retry_at });
                continue;
            }
            round.asked = Some(Asked { journal, excess, since: now, search: None });
            self.round = Some(round);
            return Step::Sample(journal);
        }
        if self.sources.is_empty() {
            round.moves.extend(round.nodes.evening_move(&round.survey, round.split_bytes));
        }
        Step::Start(round.moves)
    }

    fn excess_of(&mut self, now: Duration, id: JournalId, round: &Round) -> Option<Excess> {
        #[cfg(feature = "mutants")]
        if self.planned.contains(&id) {
            return None;
        }
        let (_, journal) = id;
        let report = &round.survey.reports[&journal];
        if report.calls_per_second < MIN_BUSY_CALLS || !round.nodes.keeps_thread_busy(journal) {
            self.busy_since.remove(&id);
        } else if now.saturating_sub(*self.busy_since.entry(id).or_insert(now)) >= BUSY_FOR {
            return Some(Excess::Load);
        }
        if report.bytes > Some(round.split_bytes) { Some(Excess::Size) } else { None }
    }
}
