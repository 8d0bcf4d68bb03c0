//! Moves the ranges of a keyspace out of the shared pool, as the spreader of the first member does
//! in a server.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{Catalog, KeyspaceChange};
use kvorum_journal::PeerRequest;
use kvorum_ring::PartitionId;
use kvorum_split::{Departure, Survey};

use crate::environment::event::HostIndex;
use crate::world::World;

const TIMEOUT: Duration = Duration::from_secs(2);

/// One survey of the keyspace's journals.
pub(super) struct Pass {
    host: HostIndex,
    catalog: Arc<Catalog>,
    survey: Survey,
    /// Each journal that was asked last, with the session that waits for it.
    sessions: Vec<(u32, usize)>,
}

impl World {
    /// Starts a pass if ranges have to leave, or continues one whose answers have arrived.
    pub(super) fn advance_departure(&mut self) {
        let pass = self.pools.departure.take().or_else(|| self.start_departure_pass());
        let Some(mut pass) = pass else { return };
        let clients = &self.strong_run().clients;
        if pass.sessions.iter().any(|(_, session)| clients.has_succeeded(*session).is_none()) {
            self.pools.departure = Some(pass);
            return;
        }
        for (journal, session) in core::mem::take(&mut pass.sessions) {
            let report = clients.reports.get(&(pass.survey.storage_id, partition_of(journal)));
            let is_fresh = clients.has_succeeded(session) == Some(true);
            pass.survey.add(journal, report.filter(|_| is_fresh).cloned());
        }
        let unasked = pass.survey.unasked();
        if unasked.is_empty() {
            return self.finish_departure_pass(&pass);
        }
        for journal in unasked {
            let session = self.ask_in_departure(&pass, journal, PeerRequest::report(false));
            pass.sessions.push((journal, session));
        }
        self.pools.departure = Some(pass);
    }

    fn start_departure_pass(&self) -> Option<Pass> {
        self.pools.relocation?;
        let keyspace = self.config.workload_keyspace();
        let (host, view) = self.first_member()?;
        view.catalog.relocation(keyspace).filter(|relocation| relocation.awaits_ranges)?;
        let survey = Survey::of(&view.catalog, keyspace)?;
        Some(Pass { host, catalog: view.catalog, survey, sessions: Vec::new() })
    }

    fn finish_departure_pass(&mut self, pass: &Pass) {
        let Pass { catalog, survey, .. } = pass;
        let storage_id = survey.storage_id;
        let recorded = catalog.ranges(survey.keyspace);
        if recorded.is_some_and(|recorded| recorded.merged(&survey.ranges).is_some()) {
            let ranges = Arc::new(survey.ranges.clone());
            self.submit_anywhere(KeyspaceChange::RecordMoves { storage_id, ranges });
        }
        match Departure::of(catalog, survey) {
            Departure::Moving(moves) => {
                for planned in moves {
                    self.claim(storage_id, planned.target);
                    let request = PeerRequest::pull(&planned.range, planned.source);
                    self.ask_in_departure(pass, planned.target, request);
                }
            }
            Departure::Deleting => {}
            Departure::Done => {
                self.submit_anywhere(KeyspaceChange::RecordRangesLeft { storage_id });
            }
        }
    }

    fn ask_in_departure(&mut self, pass: &Pass, journal: u32, request: PeerRequest) -> usize {
        let clients = &mut self.strong.as_mut().expect("the keyspace is strong").clients;
        let asked = (pass.survey.storage_id, partition_of(journal));
        clients.ask_journal(pass.host, asked, request, TIMEOUT, &mut self.env)
    }
}

fn partition_of(journal: u32) -> PartitionId {
    PartitionId(journal as u16)
}
