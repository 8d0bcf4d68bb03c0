//! An operator who moves random ranges, and records their moves in the catalog only after a while.

mod rollbacks;
pub(super) mod splits;

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::KeyspaceChange;
use kvorum_journal::{PeerRequest, RangeMap};
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use super::World;
use crate::environment::event::Event;
use crate::strong::ranges::draw_moving_range;
use crate::strong::violation::StrongViolationKind;

/// New journals are in the first partitions of the keyspace's pool.
const TARGETS: u32 = 4;
const TIMEOUT: Duration = Duration::from_secs(2);
/// The rounds in which an idle cluster must have finished its moves, and deleted their leftovers.
const PATIENCE: u32 = 60;

impl World {
    pub(super) fn has_moves(&self) -> bool {
        self.env.strong.is_some_and(|strong| strong.has_moves)
    }

    /// Starts a move, asks its source what it knows, and schedules the next.
    pub(super) fn move_range(&mut self) {
        if self.has_splits() {
            return self.run_split_policy();
        }
        if self.env.faults_ended {
            return;
        }
        let Some((storage_id, ranges)) = self.newest_ranges() else { return };
        let known = self.with_reports(storage_id, &ranges);
        let hosts = self.hosts.len();
        let first_target = self.first_journal_of_pool();
        let run = self.strong.as_mut().expect("the keyspace is strong");
        let range = draw_moving_range(&known, &mut run.random);
        let source = known.owner(&range.start);
        let target =
            first_target + run.random.below(self.config.partitions.min(TARGETS).into()) as u32;
        let requests =
            [(target, PeerRequest::pull(&range, source)), (source, PeerRequest::report(false))];
        for (journal, request) in requests {
            let host = run.random.index(hosts);
            let journal = (storage_id, PartitionId(journal as u16));
            run.clients.ask_journal(host, journal, request, TIMEOUT, &mut self.env);
        }
        self.env.after(run.random.millis(20, 400), Event::MoveRange);
        if run.random.permille(300) {
            self.submit_anywhere(KeyspaceChange::RecordMoves { storage_id, ranges: known });
        }
        self.claim(storage_id, target);
    }

    /// Asks for the claim that a move to `journal` waits for, unless it is decided.
    pub(super) fn claim(&mut self, storage_id: KeyspaceId, journal: u32) {
        let partition = PartitionId(journal as u16);
        let newest = self.env.agreement.newest();
        if newest.is_some_and(|state| !state.catalog.may_have_used(storage_id, partition)) {
            self.submit_anywhere(KeyspaceChange::ClaimPartition { storage_id, partition });
        }
    }

    /// Waits until all moves have ended, and all nodes know the result.
    pub(super) fn finish_moves(&mut self) {
        if self.has_splits() && self.newest_ranges().is_some() {
            self.expect_splits_done();
        }
        for _ in 0..PATIENCE {
            if self.poll_moves() {
                return;
            }
        }
        let clients = &mut self.strong_run().clients;
        let account = format!("moves do not end in an idle cluster: {:?}", clients.reports);
        clients.history.report(StrongViolationKind::LockStays, 0, account);
    }

    /// Asks all journals for their state, and records their moves in the catalog. Returns whether
    /// all moves had ended, and all nodes knew the result.
    pub(super) fn poll_moves(&mut self) -> bool {
        let Some((storage_id, ranges)) = self.newest_ranges() else { return true };
        let all = self.config.partitions;
        let targets = if self.has_splits() { all } else { all.min(TARGETS) };
        let first_target = self.first_journal_of_pool();
        let partitions = self.partitions();
        let clients = &mut self.strong.as_mut().expect("the keyspace is strong").clients;
        clients.reports.clear();
        let mut asked = ranges.journals();
        asked.extend(first_target..first_target + targets);
        for partition in partitions.filter(|id| asked.contains(&id.0.into())) {
            let request = PeerRequest::report(false);
            clients.ask_journal(0, (storage_id, partition), request, TIMEOUT, &mut self.env);
        }
        self.run_to(self.env.now + TIMEOUT);
        let known = self.with_reports(storage_id, &ranges);
        let is_known = self
            .processes()
            .all(|process| process.view().catalog.ranges(storage_id) == Some(&known));
        let clients = &mut self.strong_run().clients;
        let settled = clients
            .reports
            .values()
            .filter(|report| report.incoming.is_none() && !report.has_leftovers);
        if is_known && settled.count() == asked.len() {
            clients.ranges = Some(known);
            clients.shares.fills.clear();
            return true;
        }
        self.submit_anywhere(KeyspaceChange::RecordMoves { storage_id, ranges: known });
        false
    }

    fn first_journal_of_pool(&self) -> u32 {
        self.pools.pool.counterpart(PartitionId(0), self.hash_space()).0.into()
    }

    fn newest_ranges(&mut self) -> Option<(KeyspaceId, Arc<RangeMap>)> {
        let keyspace = self.strong_run().clients.keyspace;
        let catalog = &self.env.agreement.newest()?.catalog;
        Some((catalog.storage_id(keyspace)?, Arc::clone(catalog.ranges(keyspace)?)))
    }

    /// Adds what the journals have last reported to a map.
    fn with_reports(&mut self, storage_id: KeyspaceId, ranges: &Arc<RangeMap>) -> Arc<RangeMap> {
        let mut known = Arc::clone(ranges);
        let reports = self.strong_run().clients.reports.iter();
        for (_, report) in reports.filter(|((id, _), _)| *id == storage_id) {
            let reported = report.ranges().expect("a journal reports a valid map");
            known = known.merged(&reported).map_or(known, Arc::new);
        }
        known
    }
}
