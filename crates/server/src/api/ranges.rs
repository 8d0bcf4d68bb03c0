//! Spreads the keyspaces with placement `range` over the cluster. `kvorum-split` decides; this
//! module asks the journals what it wants to know, records finished moves in the catalog, and
//! starts new ones.

mod journals;
mod rollbacks;
mod threads;

use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{UNSPLIT_LABEL, View};
use kvorum_split::{Departure, Move, Planner, Step, Survey, WAITING_MOVES_LABEL, Waits};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::admin::NodeHandle;
use crate::runtime::monitor::labels::Announcer;

pub(crate) use journals::{Journals, MoveState};
pub(crate) use rollbacks::{await_comparisons, unfinished_comparison};
pub(crate) use threads::watch_thread;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);
/// For how long this member watches a move, to record it at once. Later surveys find it otherwise.
const WATCH_TIME: Duration = Duration::from_secs(600);

struct Spreader {
    node: Arc<NodeHandle>,
    planner: Planner,
    waits: Waits,
    /// The origin of the planner's times.
    started: Instant,
    watched: JoinSet<MoveState>,
}

/// Runs on a shard thread, for as long as that does.
pub(crate) async fn keep_spread(node: Arc<NodeHandle>) {
    let mut announcer = Announcer::new(node.control.clone(), UNSPLIT_LABEL);
    let mut of_waits = Announcer::new(node.control.clone(), WAITING_MOVES_LABEL);
    let mut spreader = Spreader {
        node,
        planner: Planner::default(),
        waits: Waits::default(),
        started: Instant::now(),
        watched: JoinSet::new(),
    };
    loop {
        spreader.pass().await;
        let _ = announcer.announce(spreader.planner.label()).await;
        let waiting = spreader.waits.label(&spreader.node.view());
        let _ = of_waits.announce(waiting).await;
        tokio::select! {
            Some(Ok(MoveState::Done)) = spreader.watched.join_next() => {}
            () = sleep(INTERVAL) => {}
        }
    }
}

impl Spreader {
    async fn pass(&mut self) {
        let view = self.node.view();
        self.waits.start_pass(&view);
        if !self.planner.start_pass(&view) {
            return;
        }
        for keyspace in view.catalog.keyspaces() {
            let Some(journals) = Journals::of(&view, keyspace.id) else { continue };
            let survey = journals.survey(false, TIMEOUT).await;
            self.waits.on_survey(&survey);
            if journals.publish(&self.node, &survey.ranges).await.is_err()
                || self.leave_shared_pool(&journals, &view, &survey).await
            {
                continue;
            }
            if let Some(split_bytes) = view.catalog.split_bytes(keyspace.id) {
                for planned in self.plan(&journals, &view, survey, split_bytes).await {
                    // An operator may have pinned a boundary, or stopped all moves, meanwhile.
                    let current = Arc::clone(&self.node.view().catalog);
                    if current.pins(keyspace.id) == view.catalog.pins(keyspace.id)
                        && current.split_bytes(keyspace.id).is_some()
                    {
                        self.start(&journals, planned).await;
                    }
                }
            }
        }
    }

    /// Moves a keyspace's ranges into its own pool, and records when the old journals are empty.
    /// Returns whether ranges are on their way, which other moves would only delay.
    async fn leave_shared_pool(
        &mut self,
        journals: &Journals,
        view: &View,
        survey: &Survey,
    ) -> bool {
        let relocation = view.catalog.relocation(journals.keyspace);
        match Departure::of(&view.catalog, survey) {
            Departure::Moving(moves) => {
                for planned in moves {
                    self.start(journals, planned).await;
                }
                return true;
            }
            Departure::Done if relocation.is_some_and(|pending| pending.awaits_ranges) => {
                // If this fails, the next survey comes to the same result.
                let _ = journals.record_departure(&self.node).await;
            }
            Departure::Done | Departure::Deleting => {}
        }
        false
    }

    async fn plan(
        &mut self,
        journals: &Journals,
        view: &View,
        survey: Survey,
        split_bytes: u64,
    ) -> Vec<Move> {
        let mut step = self.planner.on_survey(self.started.elapsed(), view, survey, split_bytes);
        loop {
            step = match step {
                Step::Sample(journal) => {
                    let report = journals.report(journal, true, TIMEOUT).await;
                    self.step_aside(move |planner, now| planner.on_samples(now, report)).await
                }
                Step::Measure(journal, range) => {
                    let sizes = journals.sizes(journal, range).await;
                    self.step_aside(move |planner, now| planner.on_sizes(now, sizes)).await
                }
                Step::Start(moves) => return moves,
            };
        }
    }

    /// Runs a step on another thread, because choosing an interval can take milliseconds.
    async fn step_aside(
        &mut self,
        step: impl FnOnce(&mut Planner, Duration) -> Step + Send + 'static,
    ) -> Step {
        let now = self.started.elapsed();
        let mut planner = std::mem::take(&mut self.planner);
        let stepped = tokio::task::spawn_blocking(move || (step(&mut planner, now), planner));
        // The task is cancelled only when the node stops.
        let Ok((next, planner)) = stepped.await else { return Step::Start(Vec::new()) };
        self.planner = planner;
        next
    }

    /// Returns once the move has begun, because the next survey would otherwise plan it again.
    async fn start(&mut self, journals: &Journals, planned: Move) {
        let now = Instant::now();
        if let MoveState::Running(_) = journals.run(&self.node, planned.clone(), now).await {
            let node = Arc::clone(&self.node);
            let journals = journals.clone();
            self.watched.spawn(async move { journals.run(&node, planned, now + WATCH_TIME).await });
        }
    }
}
