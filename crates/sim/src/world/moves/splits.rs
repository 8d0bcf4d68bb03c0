//! Runs the split and merge policy of `kvorum-split` on the first member that is up, as a server
//! does. Once the faults have ended, it must come to rest. It must then explain each journal that
//! is too large, have merged all small neighbours, and have kept each pinned boundary.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{KeyspaceChange, View};
use kvorum_journal::{PeerRequest, RangeReport};
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;
use kvorum_split::{Planner, Step, Survey, size_limit};

use super::TIMEOUT;
use crate::environment::event::{Event, HostIndex};
use crate::strong::violation::StrongViolationKind;
use crate::world::World;
use crate::world::strong::KEYSPACE;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PASS_INTERVAL: Duration = Duration::from_millis(300);
/// A run has little data, so its split size is this part of all of it.
const SPLIT_DIVISOR: u64 = 4;
const MIN_SPLIT_BYTES: u64 = 256;
/// A merge waits this long, so that many happen during the faults.
const PATIENCE: Duration = Duration::from_secs(1);
/// The policy is at rest if it has done nothing for this long. The rates of calls have fallen to
/// zero by then, and each journal has had several looks.
const REST_TIME: Duration = Duration::from_secs(8);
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
    /// The end of the last pass in which a journal was silent, or something has moved.
    disturbed_at: Duration,
    /// The end of the last pass.
    passed_at: Duration,
    /// What would be wrong if the policy rested as in the last pass.
    flaw: Option<String>,
    /// The number of journals with ranges in the last survey.
    journals: usize,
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
        self.splitter.disturbed_at = self.env.now;
        let has_rested = self.run_until(REST_TIMEOUT, |world| {
            world.splitter.passed_at >= world.splitter.disturbed_at + REST_TIME
        });
        self.splitter.has_ended = true;
        let account = match self.splitter.flaw.take() {
            _ if !has_rested => "the split policy does not come to rest in an idle cluster".into(),
            Some(flaw) => flaw,
            None => return,
        };
        self.strong_run().clients.history.report(StrongViolationKind::Unsplit, 0, account);
    }

    fn start_pass(&mut self) -> Option<Pass> {
        let (host, view) = self.first_member()?;
        if self.splitter.host.replace(host) != Some(host) {
            let mutant = self.env.strong.and_then(|strong| strong.split_sabotage);
            self.splitter.planner = Planner::new(PATIENCE).with_mutant(mutant);
        }
        assert!(self.splitter.planner.start_pass(&view), "the first member plans");
        let keyspace = self.strong_run().clients.keyspace;
        let survey = Survey::of(&view.catalog, keyspace)?;
        let (_, mut keys) = self.first_boundaries();
        keys.retain(|key| view.catalog.pins(keyspace).is_some_and(|pins| pins.contains(key)));
        if !keys.is_empty() {
            self.submit_anywhere(KeyspaceChange::Unpin { name: KEYSPACE.into(), keys });
        }
        let awaited = Awaited::Reports;
        Some(Pass { host, view, survey, awaited, sessions: Vec::new(), is_quiet: true })
    }

    /// The boundaries of the keyspace's creation: each third, which stays pinned, and the others,
    /// which the operator unpins.
    fn first_boundaries(&self) -> (Vec<Bytes>, Vec<Bytes>) {
        let ranges = self.config.range_map().expect("a run with splits has ranges");
        let boundaries: Vec<_> = ranges.ranges().skip(1).map(|(range, _)| range.start).collect();
        let kept: Vec<_> = boundaries.iter().skip(1).step_by(3).cloned().collect();
        let released = boundaries.into_iter().filter(|key| !kept.contains(key)).collect();
        (kept, released)
    }

    pub(in crate::world) fn first_member(&self) -> Option<(HostIndex, View)> {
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
        let journals = survey.ranges.journals().len();
        let before = std::mem::replace(&mut self.splitter.journals, journals);
        self.env.coverage.journals_merged += before.saturating_sub(journals) as u64;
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
        self.splitter.passed_at = self.env.now;
        if !pass.is_quiet {
            self.splitter.disturbed_at = self.env.now;
        }
        self.splitter.flaw = self.flaw_of(pass);
    }

    fn flaw_of(&self, Pass { survey, view, .. }: &Pass) -> Option<String> {
        let bytes_of = |journal: u32| survey.reports.get(&journal)?.bytes;
        let limit_bytes =
            size_limit(split_bytes(survey), all_bytes(survey), self.config.partitions as usize);
        for journal in survey.ranges.journals() {
            let mut obstacles = self.splitter.planner.obstacles();
            if bytes_of(journal) > Some(limit_bytes) && !obstacles.any(|(_, id, _)| id == journal) {
                return Some(format!("journal {journal} stays too large, without an obstacle"));
            }
        }
        let ranges: Vec<_> = survey.ranges.ranges().collect();
        let (mut lost_pins, _) = self.first_boundaries();
        for pair in ranges.windows(2).filter(|pair| pair[0].1 != pair[1].1) {
            let boundary = &pair[1].0.start;
            lost_pins.retain(|key| key != boundary);
            let journals = [pair[0].1, pair[1].1];
            let bytes: Option<u64> = journals.into_iter().map(bytes_of).sum();
            if !view.catalog.is_pinned(survey.keyspace, boundary)
                && journals.iter().all(|journal| survey.ranges_of(*journal).len() == 1)
                && bytes.is_some_and(|bytes| bytes < split_bytes(survey) / 3)
            {
                return Some(format!("the small journals {journals:?} stay apart at {boundary:?}"));
            }
        }
        lost_pins.first().map(|key| format!("a merge has removed the pinned boundary {key:?}"))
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

fn all_bytes(survey: &Survey) -> u64 {
    survey.reports.values().filter_map(|report| report.bytes).sum()
}

fn split_bytes(survey: &Survey) -> u64 {
    (all_bytes(survey) / SPLIT_DIVISOR).max(MIN_SPLIT_BYTES)
}
