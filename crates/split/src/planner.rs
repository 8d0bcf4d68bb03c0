//! Finds the journals that are too large or too busy, and has a move planned for each. Then has
//! merges planned for the others.

mod round;
#[cfg(test)]
mod tests;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::View;
use kvorum_journal::{Range, RangeReport, Sizes};
use kvorum_record::KeyspaceId;

use self::round::Round;
use crate::merge::{Finding, Look, Merger};
use crate::neighbours::{self, TOGETHER_FACTOR};
use crate::nodes::Nodes;
use crate::obstacles::{self, Obstacle};
use crate::relief::{self, Excess, Relief, SizeSearch};
use crate::survey::{Move, Survey};

pub use self::round::size_limit;

/// A journal gives a range away once it has kept its thread busy for this long.
const BUSY_FOR: Duration = Duration::from_secs(60);
/// With fewer calls a second, its thread is busy with something else.
pub(crate) const MIN_BUSY_CALLS: u64 = 200;
/// A journal that could not be split is looked at again after this time.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// It rests at least this many times as long as that has taken, because it may be read in full.
const REST_FACTOR: u32 = 100;
/// By default, a merge must have been possible for this long.
const PATIENCE: Duration = Duration::from_secs(30);
/// The most looks for merges in one round. More would delay the next splits.
const MAX_LOOKS: usize = 4;
/// After a look, a journal rests at least this many times as long as that has taken.
const LOOK_REST_FACTOR: u32 = 10;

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
    /// A merge may make a journal so large that it splits again.
    MergeWithoutMargin,
    /// A merge may remove a boundary that an operator has chosen.
    IgnorePins,
    /// No ranges merge.
    NeverMerge,
}

/// Plans the moves of all keyspaces with placement `range`.
///
/// About once a second, the caller starts a [pass](Self::start_pass). For each keyspace, it then
/// calls [`on_survey`](Self::on_survey), and follows the steps until [`Step::Start`]. Times are
/// monotonic, from any origin. A step can take milliseconds of CPU time.
pub struct Planner {
    patience: Duration,
    busy_since: BTreeMap<JournalId, Duration>,
    stuck: BTreeMap<JournalId, Stuck>,
    /// The last size that each journal has reported.
    sizes: BTreeMap<JournalId, u64>,
    /// By the storage id of their keyspace.
    mergers: BTreeMap<KeyspaceId, Merger>,
    /// The leaders that a move reads from in this pass. Each serves one move at a time.
    sources: BTreeSet<usize>,
    /// The step that waits for an answer; `None` between two keyspaces.
    asked: Option<Box<Asked>>,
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

struct Asked {
    round: Round,
    journal: u32,
    /// When the journal was first asked in this round.
    since: Duration,
    purpose: Purpose,
}

enum Purpose {
    SplitSamples(Excess),
    SplitSizes(Box<SizeSearch>),
    MergeSamples,
    MergeSizes(Box<Look>),
}

impl Default for Planner {
    fn default() -> Self {
        Self::new(PATIENCE)
    }
}

impl Planner {
    /// A planner that merges ranges once that has been possible for `patience`. The default is 30
    /// seconds.
    #[must_use]
    pub fn new(patience: Duration) -> Self {
        Self {
            patience,
            busy_since: BTreeMap::new(),
            stuck: BTreeMap::new(),
            sizes: BTreeMap::new(),
            mergers: BTreeMap::new(),
            sources: BTreeSet::new(),
            asked: None,
            #[cfg(feature = "mutants")]
            mutant: None,
            #[cfg(feature = "mutants")]
            planned: BTreeSet::new(),
        }
    }

    /// Makes the planner ignore a rule.
    #[cfg(feature = "mutants")]
    #[must_use]
    pub fn with_mutant(self, mutant: Option<Mutant>) -> Self {
        Self { mutant, ..self }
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
        self.sizes.retain(|(id, _), _| is_split(*id));
        self.mergers.retain(|id, _| is_split(*id));
        self.sources.clear();
        self.asked = None;
        is_responsible
    }

    /// Starts on a keyspace whose split size is `split_bytes`.
    pub fn on_survey(
        &mut self,
        now: Duration,
        view: &View,
        survey: Survey,
        split_bytes: u64,
    ) -> Step {
        let keyspace = survey.keyspace;
        if view.catalog.conversion_of(keyspace).is_some() {
            return Step::Start(Vec::new());
        }
        self.remember(&survey);
        let nodes = Nodes::of(view, &survey);
        let all_bytes = self.estimate_bytes(&survey);
        let limit_bytes = size_limit(split_bytes, all_bytes, nodes.max_journals());
        let mut round = Round::new(survey, nodes, limit_bytes);
        round.has_reached_range_limit = view.catalog.obstacle_to_splitting(keyspace).is_some();
        if let Some(pins) = view.catalog.pins(keyspace) {
            round.spans = neighbours::spans(&round.survey, pins);
        }
        #[cfg(feature = "mutants")]
        match self.mutant {
            Some(Mutant::MergeWithoutMargin) => round.merge_limit_bytes *= 4,
            Some(Mutant::IgnorePins) => {
                round.spans = neighbours::spans(&round.survey, &BTreeSet::new());
            }
            Some(Mutant::NeverMerge) => round.spans.clear(),
            Some(Mutant::PlannedCountsAsDone) | None => {}
        }
        self.sources.extend(round.source_leaders());
        self.next_split(now, round)
    }

    /// Takes the answer to [`Step::Sample`]; `None` if the journal has given none.
    ///
    /// # Panics
    /// If the last step was another.
    pub fn on_samples(&mut self, now: Duration, report: Option<RangeReport>) -> Step {
        let Asked { round, journal, since, purpose } = self.take_asked();
        match purpose {
            Purpose::SplitSamples(excess) => {
                let Round { survey, nodes, limit_bytes, .. } = &round;
                let relief = report.map_or(Relief::Later, |report| {
                    relief::plan(survey, nodes, journal, report, excess, *limit_bytes)
                });
                if let (Excess::Load, Relief::Planned(split)) = (excess, &relief) {
                    self.merger(&round).keep_apart(now, split);
                }
                self.follow_relief(now, round, journal, since, relief)
            }
            Purpose::MergeSamples => {
                let finding = report.map_or(Finding::Nothing, |report| {
                    self.merger(&round).on_samples(now, &round.neighbours(), journal, &report)
                });
                self.follow_finding(now, round, journal, since, finding)
            }
            Purpose::SplitSizes(_) | Purpose::MergeSizes(_) => {
                panic!("the last step has asked for sizes")
            }
        }
    }

    /// Takes the answer to [`Step::Measure`]; `None` if the journal has given none.
    ///
    /// # Panics
    /// If the last step was another.
    pub fn on_sizes(&mut self, now: Duration, sizes: Option<Sizes>) -> Step {
        let Asked { round, journal, since, purpose } = self.take_asked();
        match purpose {
            Purpose::SplitSizes(search) => {
                let relief = sizes.map_or(Relief::Later, |page| search.add(page));
                self.follow_relief(now, round, journal, since, relief)
            }
            Purpose::MergeSizes(look) => {
                let finding = sizes.map_or(Finding::Nothing, |page| {
                    self.merger(&round).on_sizes(now, &round.neighbours(), look, page)
                });
                self.follow_finding(now, round, journal, since, finding)
            }
            Purpose::SplitSamples(_) | Purpose::MergeSamples => {
                panic!("the last step has asked for samples")
            }
        }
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

    /// Notes the sizes in a survey, and forgets the journals that are no longer in use.
    fn remember(&mut self, survey: &Survey) {
        let mut in_use = survey.ranges.journals();
        for journal in &in_use {
            if let Some(bytes) = survey.bytes_of(*journal) {
                self.sizes.insert((survey.storage_id, *journal), bytes);
            }
        }
        in_use.extend(survey.moves().map(|running| running.target));
        let is_kept =
            |(id, journal): &JournalId| *id != survey.storage_id || in_use.contains(journal);
        self.sizes.retain(|id, _| is_kept(id));
        self.stuck.retain(|id, _| is_kept(id));
        self.busy_since.retain(|id, _| is_kept(id));
        if let Some(merger) = self.mergers.get_mut(&survey.storage_id) {
            merger.retain(|journal| in_use.contains(&journal));
        }
    }

    /// The size of a keyspace. A silent journal counts with its last size, or else with the mean.
    /// The limit of the others would otherwise fall while it is away, and they would split.
    fn estimate_bytes(&self, survey: &Survey) -> u64 {
        let journals = survey.ranges.journals();
        let size = |journal: &u32| self.sizes.get(&(survey.storage_id, *journal)).copied();
        let known: Vec<u64> = journals.iter().filter_map(size).collect();
        let sum: u64 = known.iter().sum();
        sum + sum / known.len().max(1) as u64 * (journals.len() - known.len()) as u64
    }

    fn merger(&mut self, round: &Round) -> &mut Merger {
        let patience = self.patience;
        self.mergers.entry(round.survey.storage_id).or_insert_with(|| Merger::new(patience))
    }

    fn ask(&mut self, round: Round, journal: u32, since: Duration, purpose: Purpose) {
        self.asked = Some(Box::new(Asked { round, journal, since, purpose }));
    }

    fn take_asked(&mut self) -> Asked {
        *self.asked.take().expect("a step is waiting for an answer")
    }

    /// Asks the largest journal that is left and needs relief, or goes on to the merges.
    fn next_split(&mut self, now: Duration, mut round: Round) -> Step {
        while let Some(journal) = round.waiting.pop() {
            let id = (round.survey.storage_id, journal);
            let Some(excess) = self.excess_of(now, id, &round) else {
                self.stuck.remove(&id);
                continue;
            };
            let is_resting = self.stuck.get(&id).is_some_and(|stuck| now < stuck.retry_at);
            if is_resting
                || round.exempt.contains(&journal)
                || self.sources.contains(&round.nodes.leader_of(journal))
            {
                continue;
            }
            let most_bytes = round.limit_bytes.saturating_mul(TOGETHER_FACTOR);
            let why = if self.merger(&round).is_kept_together(now, journal)
                && round.survey.bytes_of(journal) <= Some(most_bytes)
            {
                Obstacle::UsedTogether
            } else if round.has_reached_range_limit || !round.nodes.has_free_partition() {
                round.is_blocked |= round.survey.bytes_of(journal) > Some(round.limit_bytes);
                Obstacle::Limit
            } else {
                self.ask(round, journal, now, Purpose::SplitSamples(excess));
                return Step::Sample(journal);
            };
            // This has cost no request, so the journal needs no rest.
            self.stuck.insert(id, Stuck { keyspace: round.survey.keyspace, why, retry_at: now });
        }
        self.merge_whole_journals(now, &mut round);
        self.next_look(now, round)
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
        if report.bytes > Some(round.limit_bytes) { Some(Excess::Size) } else { None }
    }

    fn follow_relief(
        &mut self,
        now: Duration,
        mut round: Round,
        journal: u32,
        since: Duration,
        relief: Relief,
    ) -> Step {
        let id = (round.survey.storage_id, journal);
        match relief {
            Relief::Measuring(search, range) => {
                self.ask(round, journal, since, Purpose::SplitSizes(search));
                return Step::Measure(journal, range);
            }
            Relief::Planned(planned) => {
                self.sources.insert(round.nodes.leader_of(journal));
                self.busy_since.remove(&id);
                self.stuck.remove(&id);
                round.add(planned);
                #[cfg(feature = "mutants")]
                if self.mutant == Some(Mutant::PlannedCountsAsDone) {
                    self.planned.insert(id);
                }
            }
            Relief::Impossible(why) => {
                let rest = RETRY_AFTER.max(now.saturating_sub(since) * REST_FACTOR);
                let keyspace = round.survey.keyspace;
                self.stuck.insert(id, Stuck { keyspace, why, retry_at: now + rest });
            }
            Relief::Later => {}
        }
        self.next_split(now, round)
    }

    /// Plans the merges that the survey alone shows, and chooses the journals that get a look.
    fn merge_whole_journals(&mut self, now: Duration, round: &mut Round) {
        for journal in round::by_size(&round.survey) {
            let due = self.merger(round).of_whole_journal(now, &round.neighbours(), journal);
            self.start_one_of(round, due);
            if self.merger(round).wants_look(now, &round.neighbours(), journal)
                && round.survey.reports.contains_key(&journal)
                && !round.engaged.contains(&journal)
                && round.looks.len() < MAX_LOOKS
            {
                round.looks.push(journal);
            }
        }
    }

    /// Asks the next journal that gets a look, or ends the round.
    fn next_look(&mut self, now: Duration, mut round: Round) -> Step {
        while let Some(journal) = round.looks.pop() {
            if !round.engaged.contains(&journal) {
                self.ask(round, journal, now, Purpose::MergeSamples);
                return Step::Sample(journal);
            }
        }
        if self.sources.is_empty() && round.moves.is_empty() {
            let Round { nodes, survey, limit_bytes, engaged, .. } = &round;
            return Step::Start(
                nodes.evening_move(survey, *limit_bytes, engaged).into_iter().collect(),
            );
        }
        Step::Start(round.moves)
    }

    fn follow_finding(
        &mut self,
        now: Duration,
        mut round: Round,
        journal: u32,
        since: Duration,
        finding: Finding,
    ) -> Step {
        let has_started = match finding {
            Finding::Measuring(look, range) => {
                self.ask(round, journal, since, Purpose::MergeSizes(look));
                return Step::Measure(journal, range);
            }
            Finding::Small(merges) => self.start_one_of(&mut round, merges).is_some(),
            Finding::Crossed(merges) => {
                let started = self.start_one_of(&mut round, merges);
                if let Some(merge) = &started {
                    self.merger(&round).keep_together(now, merge);
                }
                started.is_some()
            }
            Finding::Nothing => false,
        };
        // After a merge, the next look follows at once, because the journal may have more such
        // ranges.
        if !has_started {
            let rest = now.saturating_sub(since) * LOOK_REST_FACTOR;
            self.merger(&round).postpone_look(now, journal, rest);
        }
        self.next_look(now, round)
    }

    /// Plans the first of these merges whose journals are free for it, and returns it.
    fn start_one_of(&mut self, round: &mut Round, merges: Vec<Move>) -> Option<Move> {
        // An empty range costs its leader nothing, so it need not wait for that node's other moves.
        let merge = merges.into_iter().find(|merge| {
            let leader = round.nodes.leader_of(merge.source);
            !round.engaged.contains(&merge.source)
                && !round.engaged.contains(&merge.target)
                && (merge.bytes == 0 || !self.sources.contains(&leader))
        })?;
        if merge.bytes > 0 {
            self.sources.insert(round.nodes.leader_of(merge.source));
        }
        round.add(merge.clone());
        Some(merge)
    }
}
