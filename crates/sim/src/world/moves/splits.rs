//! Runs the split policy of `kvorum-split` on the first member that is up, as a server does. Once
//! the faults have ended, it must come to rest, and must explain each journal that is too large.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{KeyspaceChange, View};
use kvorum_journal::{PeerRequest, RangeMap, RangeReport};
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;
use kvorum_split::{Planner, Step, Survey};

use super::TIMEOUT;
use crate::environment::event::{Event, HostIndex};
use crate::strong::violation::StrongViolationKind;
use crate::world::World;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PASS_INTERVAL: Duration = Duration::from_millis(300);
/// A run has little data, so its split size is this part of all of it.
const SPLIT_DIVISOR: u64 = 4;
const MIN_SPLIT_BYTES: u64 = 256;
/// The time in which the policy of an idle cluster must have come to rest.
const REST_TIMEOUT: Duration = Duration::from_secs(120);

/// The policy, on the member that runs it.
#[derive(Default)]
pub(crate) struct Splitter {
    planner: Planner,
    /// The host whose memory the planner is in.
    host: Option<HostIndex>,
    /// `None` between two passes.
    pass: Option<Pass>,
    /// The passes in a row in which every journal has answered, and nothing has moved.
    quiet_passes: u32,
    /// The journals that were too large in the last pass, and had no obstacle.
    unexplained: Vec<u32>,
    has_ended: bool,
}

struct Pass {
    host: HostIndex,
    view: View,
    survey: Survey,
    awaited: Awaited,
    /// Each journal that was asked last, with the session that waits for it.
    sessions: Vec<(u32, usize)>,
    is_quiet: bool,
}

enum Awaited {
    Reports,
    Samples,
    Sizes,
    Starts,
}

impl World {
    pub(in crate::world) fn has_splits(&self) -> bool {
        self.env.strong.is_some_and(|strong| strong.has_splits)
    }

    /// Takes the next step if its answers have arrived, and schedules the next look.
    pub(super) fn run_split_policy(&mut self) {
        if self.splitter.has_ended {
            return;
        }
        self.splitter.pass = match self.splitter.pass.take() {
            None => self.start_pass(),
            Some(pass) => self.continue_pass(pass),
        };
        let pause = if self.splitter.pass.is_some() { POLL_INTERVAL } else { PASS_INTERVAL };
        self.env.after(pause, Event::MoveRange);
    }

    pub(super) fn expect_splits_done(&mut self) {
        // The first pass may have begun during the faults.
        self.splitter.quiet_passes = 0;
        let has_rested = self.run_until(REST_TIMEOUT, |world| world.splitter.quiet_passes >= 2);
        self.splitter.has_ended = true;
        let unexplained = &self.splitter.unexplained;
        let account = if !has_rested {
            "the split policy does not come to rest in an idle cluster".to_owned()
        } else if !unexplained.is_empty() {
            format!("the journals {unexplained:?} stay too large, and no obstacle is reported")
        } else {
            return;
        };
        self.strong_run().clients.history.report(StrongViolationKind::Unsplit, 0, account);
    }

    fn start_pass(&mut self) -> Option<Pass> {
        let (host, view) = self.first_member()?;
        if self.splitter.host.replace(host) != Some(host) {
            let mutant = self.env.strong.and_then(|strong| strong.split_sabotage);
            self.splitter.planner = Planner::with_mutant(mutant);
        }
        assert!(self.splitter.planner.start_pass(&view), "the first member plans");
        let keyspace = self.strong_run().clients.keyspace;
        let ranges = RangeMap::clone(view.catalog.ranges(keyspace)?);
        let survey = Survey::new(keyspace, view.catalog.storage_id(keyspace)?, ranges);
        let awaited = Awaited::Reports;
        Some(Pass { host, view, survey, awaited, sessions: Vec::new(), is_quiet: true })
    }

    fn first_member(&self) -> Option<(HostIndex, View)> {
        self.hosts.iter().enumerate().find_map(|(index, host)| {
            let view = host.process.as_ref()?.view();
            if view.is_first_member() { Some((index, view.clone())) } else { None }
        })
    }

    /// Returns `None` when the pass has ended.
    fn continue_pass(&mut self, mut pass: Pass) -> Option<Pass> {
        let now = self.env.now;
        let clients = &mut self.strong.as_mut().expect("the keyspace is strong").clients;
        if pass.sessions.iter().any(|(_, session)| clients.has_succeeded(*session).is_none()) {
            return Some(pass);
        }
        let asked = std::mem::take(&mut pass.sessions);
        pass.is_quiet &=
            asked.iter().all(|(_, session)| clients.has_succeeded(*session) == Some(true));
        let storage_id = pass.survey.storage_id;
        let report = |(journal, session): (u32, usize)| -> Option<RangeReport> {
            let report = clients.reports.get(&journal_of(storage_id, journal)).cloned();
            report.filter(|_| clients.has_succeeded(session) == Some(true))
        };
        let step = match pass.awaited {
            Awaited::Reports => {
                for (journal, session) in asked {
                    pass.survey.add(journal, report((journal, session)));
                }
                let unasked = pass.survey.unasked();
                if !unasked.is_empty() {
                    for journal in unasked {
                        self.ask_in_pass(&mut pass, journal, PeerRequest::report(false));
                    }
                    return Some(pass);
                }
                self.finish_survey(&mut pass)
            }
            Awaited::Samples => self.splitter.planner.on_samples(now, report(asked[0])),
            Awaited::Sizes => {
                self.splitter.planner.on_sizes(now, clients.sizes.remove(&asked[0].1))
            }
            Awaited::Starts => {
                self.finish_pass(&pass);
                return None;
            }
        };
        self.follow_step(&mut pass, step);
        Some(pass)
    }

    fn finish_survey(&mut self, pass: &mut Pass) -> Step {
        let Pass { view, survey, is_quiet, .. } = pass;
        let recorded = view.catalog.ranges(survey.keyspace);
        if recorded.is_some_and(|recorded| recorded.merged(&survey.ranges).is_some()) {
            let storage_id = survey.storage_id;
            let ranges = Arc::new(survey.ranges.clone());
            self.submit_anywhere(KeyspaceChange::RecordMoves { storage_id, ranges });
        }
        *is_quiet &= survey.moves().next().is_none();
        self.splitter.planner.on_survey(self.env.now, view, survey.clone(), split_bytes(survey))
    }

    fn follow_step(&mut self, pass: &mut Pass, step: Step) {
        match step {
            Step::Sample(journal) => {
                pass.awaited = Awaited::Samples;
                self.ask_in_pass(pass, journal, PeerRequest::report(true));
            }
            Step::Measure(journal, range) => {
                pass.awaited = Awaited::Sizes;
                let clients = &mut self.strong.as_mut().expect("the keyspace is strong").clients;
                let asked = journal_of(pass.survey.storage_id, journal);
                let session = clients.measure(pass.host, asked, range, TIMEOUT, &mut self.env);
                pass.sessions.push((journal, session));
            }
            Step::Start(moves) => {
                pass.awaited = Awaited::Starts;
                pass.is_quiet &= moves.is_empty();
                for planned in moves {
                    self.claim(pass.survey.storage_id, planned.target);
                    let request = PeerRequest::pull(&planned.range, planned.source);
                    self.ask_in_pass(pass, planned.target, request);
                }
            }
        }
    }

    fn finish_pass(&mut self, pass: &Pass) {
        let splitter = &mut self.splitter;
        splitter.quiet_passes = if pass.is_quiet { splitter.quiet_passes + 1 } else { 0 };
        splitter.unexplained.clear();
        for (journal, report) in &pass.survey.reports {
            let has_obstacle = splitter.planner.obstacles().any(|(_, stuck, _)| stuck == *journal);
            if report.bytes > Some(split_bytes(&pass.survey)) && !has_obstacle {
                splitter.unexplained.push(*journal);
            }
        }
    }

    fn ask_in_pass(&mut self, pass: &mut Pass, journal: u32, request: PeerRequest) {
        let clients = &mut self.strong.as_mut().expect("the keyspace is strong").clients;
        let asked = journal_of(pass.survey.storage_id, journal);
        let session = clients.ask_journal(pass.host, asked, request, TIMEOUT, &mut self.env);
        pass.sessions.push((journal, session));
    }
}

fn journal_of(storage_id: KeyspaceId, journal: u32) -> (KeyspaceId, PartitionId) {
    (storage_id, PartitionId(journal as u16))
}

fn split_bytes(survey: &Survey) -> u64 {
    let all_bytes: u64 = survey.reports.values().filter_map(|report| report.bytes).sum();
    (all_bytes / SPLIT_DIVISOR).max(MIN_SPLIT_BYTES)
}
