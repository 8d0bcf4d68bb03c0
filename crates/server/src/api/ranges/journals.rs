//! Requests to the journals of one keyspace with placement `range`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kvorum_cluster::{KeyspaceChange, View};
use kvorum_control::{ClusterChange, Proposal};
use kvorum_journal::{PeerRequest, Range, RangeMap, RangeReport, Sizes};
use kvorum_node::{ClientOperation, ClientResponse};
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;
use kvorum_split::{Measurement, Move, Survey};
use tokio::time::{Instant, sleep};

use super::TIMEOUT;
use crate::api::admin::{AdminError, NodeHandle};
use crate::api::data;

/// Requests to the old journal take a detour until the catalog has the move.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

#[derive(Clone)]
pub(crate) struct Journals {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) storage_id: KeyspaceId,
    /// The journals that the catalog names, without any report.
    blank_survey: Arc<Survey>,
}

pub(crate) enum MoveState {
    Done,
    Running(Move),
    /// An operator has cancelled it while it was watched.
    Cancelled,
    /// Its target has another one, has given up, or does not respond.
    NotRunning,
}

impl Journals {
    /// `None` for another placement.
    pub(crate) fn of(view: &View, keyspace: KeyspaceId) -> Option<Self> {
        let blank_survey = Arc::new(Survey::of(&view.catalog, keyspace)?);
        Some(Self { keyspace, storage_id: blank_survey.storage_id, blank_survey })
    }

    /// Asks the journals in the catalog, and then those that they name.
    pub(crate) async fn survey(&self, wants_samples: bool, timeout: Duration) -> Survey {
        let mut survey = Survey::clone(&self.blank_survey);
        let timeout = timeout.clamp(TIMEOUT / 2, TIMEOUT);
        loop {
            let unasked = survey.unasked();
            if unasked.is_empty() {
                return survey;
            }
            let requests =
                unasked.iter().map(|journal| self.report(*journal, wants_samples, timeout));
            for (journal, report) in unasked.iter().zip(join_all(requests).await) {
                survey.add(*journal, report);
            }
        }
    }

    pub(super) async fn report(
        &self,
        journal: u32,
        wants_samples: bool,
        timeout: Duration,
    ) -> Option<RangeReport> {
        self.ask(journal, PeerRequest::report(wants_samples), timeout).await.into_answer().ok()
    }

    /// Reads the sizes at the start of a range, until they exceed a limit.
    pub(crate) async fn measure(
        &self,
        journal: u32,
        range: &Range,
        limit_bytes: u64,
    ) -> Option<Sizes> {
        let mut measurement = Measurement::new(range.clone(), limit_bytes);
        while let Some(rest) = measurement.rest().cloned() {
            measurement.add(self.sizes(journal, rest).await?);
        }
        Some(measurement.into_sizes())
    }

    /// One page of the sizes at the start of a range.
    pub(super) async fn sizes(&self, journal: u32, range: Range) -> Option<Sizes> {
        self.ask(journal, PeerRequest::measure(range), TIMEOUT).await.into_answer().ok()
    }

    /// Records a map in the catalog, if it has later moves, and waits until the members know.
    pub(crate) async fn publish(
        &self,
        node: &NodeHandle,
        ranges: &RangeMap,
    ) -> Result<(), AdminError> {
        let view = node.view();
        if view.catalog.ranges(self.storage_id).is_none_or(|known| known.merged(ranges).is_none()) {
            return Ok(());
        }
        let ranges = Arc::new(ranges.clone());
        let change = KeyspaceChange::RecordMoves { storage_id: self.storage_id, ranges };
        node.propose(Proposal::new(ClusterChange::Keyspace(change), None), TIMEOUT).await?;
        Ok(())
    }

    /// Records in the catalog that the journals outside the keyspace's pool have no rows left.
    pub(super) async fn record_departure(&self, node: &NodeHandle) -> Result<(), AdminError> {
        let change = KeyspaceChange::RecordRangesLeft { storage_id: self.storage_id };
        node.propose(Proposal::new(ClusterChange::Keyspace(change), None), TIMEOUT).await?;
        Ok(())
    }

    /// Records in the catalog that ranges may move to a journal, unless it says so already.
    async fn claim(&self, node: &NodeHandle, journal: u32) -> Result<(), AdminError> {
        let partition = PartitionId(journal as u16);
        if !node.view().catalog.may_have_used(self.storage_id, partition) {
            let change = KeyspaceChange::ClaimPartition { storage_id: self.storage_id, partition };
            node.propose(Proposal::new(ClusterChange::Keyspace(change), None), TIMEOUT).await?;
        }
        Ok(())
    }

    /// Starts a move unless it runs already, and waits for it until a deadline.
    pub(crate) async fn run(
        &self,
        node: &NodeHandle,
        wanted: Move,
        deadline: Instant,
    ) -> MoveState {
        if self.claim(node, wanted.target).await.is_err() {
            return MoveState::NotRunning;
        }
        let mut request = PeerRequest::pull(&wanted.range, wanted.source);
        let mut has_begun = false;
        loop {
            let response = self.ask(wanted.target, request, TIMEOUT).await;
            let Ok(report) = response.into_answer::<RangeReport>() else {
                return MoveState::NotRunning;
            };
            if let Some(ranges) = report.ranges()
                && ranges.journals_of(&wanted.range) == [wanted.target].into()
            {
                // If this fails, the next survey finds the move.
                let _ = self.publish(node, &ranges).await;
                return MoveState::Done;
            }
            match Move::incoming(wanted.target, &report) {
                Some(running) if running.range == wanted.range => {
                    if Instant::now() >= deadline {
                        return MoveState::Running(running);
                    }
                    has_begun = true;
                }
                _ if has_begun && report.cancelled.is_some() => return MoveState::Cancelled,
                _ => return MoveState::NotRunning,
            }
            sleep(POLL_INTERVAL).await;
            request = PeerRequest::report(false);
        }
    }

    /// Has the target of a move give it up. Returns its report, or `None` if it does not respond.
    pub(crate) async fn cancel(&self, running: &Move) -> Option<RangeReport> {
        let request = PeerRequest::cancel(&running.range);
        self.ask(running.target, request, TIMEOUT).await.into_answer().ok()
    }

    async fn ask(&self, journal: u32, request: PeerRequest, timeout: Duration) -> ClientResponse {
        let partition = PartitionId(journal as u16);
        let operation = ClientOperation::ask_journal(self.storage_id, partition, request);
        data::call_internal(self.keyspace, timeout, operation).await
    }
}
