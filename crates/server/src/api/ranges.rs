//! Spreads the keyspaces with placement `range` over the cluster. The journals carry the moves out,
//! so nothing here affects a result.
//!
//! The first member that is up asks all journals for their state, records finished moves in the
//! catalog, and starts new ones. It needs no election: of two overlapping moves, one gives up.
//!
//! | module | job |
//! |---|---|
//! | `journals` | asks the journals of a keyspace, and waits for a move |
//! | `interval` | chooses the keys that move |
//! | `nodes` | chooses where they go |
//! | `threads` | tells the other members which threads are busy |
//! | `obstacles` | tells them why a journal cannot be split |
//! | `shuffle` | moves ranges at random, for tests |

mod interval;
mod journals;
mod nodes;
mod obstacles;
mod shuffle;
mod threads;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kvorum_journal::{Range, RangeReport};
use kvorum_node::{KeyspaceId, MAX_RANGE_JOURNALS, UNSPLIT_LABEL, View};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::admin::NodeHandle;
use super::quotas::is_first_member;
use crate::runtime::monitor::labels::Announcer;
use interval::Weight;
use obstacles::Obstacle;

pub(crate) use journals::{Journals, Move, MoveState, Survey};
pub(crate) use nodes::Nodes;
pub(crate) use obstacles::warnings;
pub(crate) use threads::{BusyThreads, watch_thread};

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
/// A journal gives a range away once it has kept its thread busy for this long.
const BUSY_FOR: Duration = Duration::from_secs(60);
/// With fewer calls a second, its thread is busy with something else.
const MIN_BUSY_CALLS: u64 = 200;
/// A journal that could not be split is looked at again after this time.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// It rests at least this many times as long as that has taken, because it may be read in full.
const REST_FACTOR: u32 = 100;
/// For how long this member watches a move, to record it at once. Later surveys find it otherwise.
const WATCH_TIME: Duration = Duration::from_secs(600);

/// A journal, by its storage id.
type JournalId = (KeyspaceId, u32);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Excess {
    Size,
    Load,
}

#[derive(Default)]
struct Planner {
    busy_since: BTreeMap<JournalId, Instant>,
    /// The journals that could not be split, with their keyspace and the time of the next try.
    stuck: BTreeMap<JournalId, (KeyspaceId, Obstacle, Instant)>,
    watched: JoinSet<MoveState>,
}

/// Runs on a shard thread, for as long as that does.
pub(crate) async fn keep_spread(node: Arc<NodeHandle>) {
    if shuffle::is_asked_for() {
        return shuffle::run(node).await;
    }
    let mut planner = Planner::default();
    let mut announcer = Announcer::new(node.control.clone(), UNSPLIT_LABEL);
    loop {
        planner.plan_all(&node).await;
        let stuck = planner.stuck.iter();
        let label = obstacles::label(stuck.map(|(id, (keyspace, why, _))| (*keyspace, id.1, *why)));
        let _ = announcer.announce(label).await;
        tokio::select! {
            Some(Ok(MoveState::Done)) = planner.watched.join_next() => {}
            () = sleep(INTERVAL) => {}
        }
    }
}

impl Planner {
    async fn plan_all(&mut self, node: &Arc<NodeHandle>) {
        let view = node.view();
        let is_responsible = is_first_member(&view);
        let is_split = |id: KeyspaceId| {
            is_responsible
                && view.catalog.by_storage_id(id).is_some()
                && view.catalog.split_bytes(id).is_some()
        };
        self.busy_since.retain(|(id, _), _| is_split(*id));
        self.stuck.retain(|(id, _), _| is_split(*id));
        if !is_responsible {
            return;
        }
        // The leaders that a move reads from. Each serves one at a time.
        let mut sources = BTreeSet::new();
        for keyspace in view.catalog.keyspaces() {
            let Some(journals) = Journals::of(&view, keyspace.id) else { continue };
            let survey = journals.survey(false, TIMEOUT).await;
            if journals.publish(node, &survey.ranges).await.is_ok()
                && let Some(split_bytes) = view.catalog.split_bytes(keyspace.id)
            {
                self.plan(node, &view, survey, split_bytes, &mut sources).await;
            }
        }
    }

    async fn plan(
        &mut self,
        node: &Arc<NodeHandle>,
        view: &View,
        survey: Survey,
        split_bytes: u64,
        sources: &mut BTreeSet<usize>,
    ) {
        let journals = &survey.journals;
        let mut nodes = Nodes::of(view, &survey);
        sources.extend(survey.moves().map(|running| nodes.leader_of(running.source)));
        let mut moves = Vec::new();
        let mut largest_first: Vec<_> = survey.reports.iter().collect();
        largest_first.sort_by_key(|(_, report)| std::cmp::Reverse(report.bytes));
        for (&journal, report) in largest_first {
            let id = (journals.storage_id, journal);
            let Some(excess) = self.excess_of(id, report, &nodes, split_bytes) else {
                self.stuck.remove(&id);
                continue;
            };
            let is_resting = self.stuck.get(&id).is_some_and(|(.., at)| Instant::now() < *at);
            if is_resting || sources.contains(&nodes.leader_of(journal)) {
                continue;
            }
            let began = Instant::now();
            match split(view, &survey, &nodes, journal, excess, split_bytes).await {
                Ok(Some(planned)) => {
                    sources.insert(nodes.leader_of(journal));
                    nodes.add(&planned);
                    self.busy_since.remove(&id);
                    self.stuck.remove(&id);
                    moves.push(planned);
                }
                Ok(None) => {}
                Err(why) => {
                    let rest = RETRY_AFTER.max(began.elapsed() * REST_FACTOR);
                    self.stuck.insert(id, (journals.keyspace, why, Instant::now() + rest));
                }
            }
        }
        if sources.is_empty() {
            moves.extend(nodes.evening_move(&survey, split_bytes));
        }
        for planned in moves {
            // It has begun before the next survey, which would otherwise plan it again.
            let now = Instant::now();
            if let MoveState::Running(_) = journals.run(node, planned.clone(), now).await {
                let node = Arc::clone(node);
                let journals = journals.clone();
                self.watched
                    .spawn(async move { journals.run(&node, planned, now + WATCH_TIME).await });
            }
        }
    }

    fn excess_of(
        &mut self,
        id: JournalId,
        report: &RangeReport,
        nodes: &Nodes,
        split_bytes: u64,
    ) -> Option<Excess> {
        if report.calls_per_second < MIN_BUSY_CALLS || !nodes.keeps_thread_busy(id.1) {
            self.busy_since.remove(&id);
        } else if self.busy_since.entry(id).or_insert_with(Instant::now).elapsed() >= BUSY_FOR {
            return Some(Excess::Load);
        }
        if report.bytes > Some(split_bytes) { Some(Excess::Size) } else { None }
    }
}

/// Plans the move that relieves a journal. `None` if that has to wait for a node that is down.
async fn split(
    view: &View,
    survey: &Survey,
    nodes: &Nodes,
    journal: u32,
    excess: Excess,
    split_bytes: u64,
) -> Result<Option<Move>, Obstacle> {
    let journals = &survey.journals;
    if !nodes.has_free_partition()
        || view.catalog.obstacle_to_splitting(journals.keyspace).is_some()
    {
        return Err(Obstacle::Limit);
    }
    let Some(report) = journals.report(journal, true, TIMEOUT).await else { return Ok(None) };
    let bytes = report.bytes.unwrap_or(0);
    let owned = survey.ranges_of(journal);
    let mut obstacle = None;
    if excess == Excess::Load {
        match (by_load(&owned, &report).await, nodes.for_load()) {
            (Ok(interval), Some(target)) => {
                let planned = Move::new(interval.range, journal, target);
                return Ok(Some(Move { bytes: bytes / 2, ..planned }));
            }
            (Ok(_), None) => obstacle = Some(Obstacle::AllBusy),
            (Err(why), _) => obstacle = Some(why),
        }
    }
    // A busy queue must not keep the sessions beside it from spreading.
    if bytes > split_bytes
        && let Some(target) = nodes.for_data()
    {
        // Most bytes then move only once, and the journals suffice for all of them.
        let all_bytes: u64 = survey.reports.values().filter_map(|report| report.bytes).sum();
        let piece = (split_bytes / 4 * 3).max(all_bytes / (MAX_RANGE_JOURNALS as u64 / 4 * 3));
        match by_size(journals, journal, &owned, &report, piece.min(bytes / 2)).await {
            Ok(Some(interval)) => {
                let planned = Move::new(interval.range, journal, target);
                return Ok(Some(Move { bytes: interval.amount, ..planned }));
            }
            Ok(None) => return Ok(None),
            Err(why) => obstacle = obstacle.or(Some(why)),
        }
    }
    match obstacle {
        Some(why) => Err(why),
        None => Ok(None),
    }
}

/// Finds an interval with about half of a journal's calls.
async fn by_load(owned: &[Range], report: &RangeReport) -> Result<interval::Interval, Obstacle> {
    let weights = interval::weights_of_calls(owned, &report.samples);
    let total: u64 = weights.iter().flatten().map(|weight| weight.amount).sum();
    let lists = owned.iter().cloned().zip(weights).collect();
    choose(lists, report.clone(), total / 2, total).await
}

/// Reads ever more of a journal, until it finds an interval. `None` if the journal is unavailable.
async fn by_size(
    journals: &Journals,
    journal: u32,
    owned: &[Range],
    report: &RangeReport,
    wanted_bytes: u64,
) -> Result<Option<interval::Interval>, Obstacle> {
    let mut limit_bytes = wanted_bytes + wanted_bytes / 2;
    loop {
        let mut lists = Vec::new();
        let mut is_complete = true;
        for range in owned {
            let Some(sizes) = journals.measure(journal, range, limit_bytes).await else {
                return Ok(None);
            };
            is_complete &= sizes.resume_after.is_none();
            lists.push(interval::weights_of_sizes(range, sizes));
        }
        match choose(lists, report.clone(), wanted_bytes, report.bytes.unwrap_or(0)).await {
            Err(_) if !is_complete => limit_bytes = limit_bytes.saturating_mul(4),
            chosen => return chosen.map(Some),
        }
    }
}

/// Runs [`interval::choose`], which can take milliseconds, on another thread.
async fn choose(
    lists: Vec<(Range, Vec<Weight>)>,
    report: RangeReport,
    wanted: u64,
    total: u64,
) -> Result<interval::Interval, Obstacle> {
    let work = move || interval::choose(&lists, &report.samples, wanted, total);
    tokio::task::spawn_blocking(work).await.unwrap_or(Err(Obstacle::UsedTogether))
}
