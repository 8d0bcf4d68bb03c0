//! Requests to the journals of one keyspace with placement `range`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use kvorum_journal::{PeerRequest, Range, RangeMap, RangeReport, Sizes};
use kvorum_node::control::{ClusterChange, Proposal};
use kvorum_node::{ClientOperation, ClientResponse, KeyspaceChange, KeyspaceId, View};
use kvorum_ring::PartitionId;
use tokio::time::{Instant, sleep};

use super::TIMEOUT;
use crate::api::admin::{AdminError, NodeHandle};
use crate::api::data;

/// Requests to the old journal take a detour until the catalog has the move.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// The sizes of a large range are merged into at most this many buckets.
const MAX_BUCKETS: usize = 4096;

#[derive(Clone)]
pub(crate) struct Journals {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) storage_id: KeyspaceId,
    /// The catalog's map.
    pub(super) ranges: Arc<RangeMap>,
}

/// What the journals have reported.
pub(crate) struct Survey {
    pub(crate) journals: Journals,
    /// The catalog's map with the moves that they know of.
    pub(crate) ranges: RangeMap,
    pub(crate) reports: BTreeMap<u32, RangeReport>,
}

#[derive(Clone)]
pub(crate) struct Move {
    pub(crate) range: Range,
    pub(crate) source: u32,
    pub(crate) target: u32,
    /// What is copied so far. A planned move has its expected size.
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
}

pub(crate) enum MoveState {
    Done,
    Running(Move),
    /// Its target has another one, has given up, or does not respond.
    NotRunning,
}

impl Move {
    pub(crate) fn new(range: Range, source: u32, target: u32) -> Self {
        Self { range, source, target, keys: 0, bytes: 0 }
    }

    fn into_target(target: u32, report: &RangeReport) -> Option<Self> {
        let incoming = report.incoming.as_ref()?;
        let begun = Self::new(incoming.range.clone(), incoming.source, target);
        Some(Self { keys: incoming.keys, bytes: incoming.bytes, ..begun })
    }
}

impl Journals {
    /// `None` for another placement.
    pub(crate) fn of(view: &View, keyspace: KeyspaceId) -> Option<Self> {
        let ranges = Arc::clone(view.catalog.ranges(keyspace)?);
        Some(Self { keyspace, storage_id: view.catalog.storage_id(keyspace)?, ranges })
    }

    /// Asks the journals in the map, and then those that they name.
    pub(crate) async fn survey(&self, wants_samples: bool, timeout: Duration) -> Survey {
        let mut ranges = RangeMap::clone(&self.ranges);
        let mut reports = BTreeMap::new();
        let mut asked = BTreeSet::new();
        let mut named = ranges.journals();
        while !named.is_subset(&asked) {
            let unasked: Vec<u32> = named.difference(&asked).copied().collect();
            let timeout = timeout.clamp(TIMEOUT / 2, TIMEOUT);
            let requests =
                unasked.iter().map(|journal| self.report(*journal, wants_samples, timeout));
            for (journal, report) in unasked.iter().zip(join_all(requests).await) {
                asked.insert(*journal);
                let Some(report) = report else { continue };
                if let Some(merged) = report.ranges().and_then(|known| ranges.merged(&known)) {
                    ranges = merged;
                }
                named.extend(&report.targets);
                reports.insert(*journal, report);
            }
            named.extend(ranges.journals());
        }
        Survey { journals: self.clone(), ranges, reports }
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
        let mut rest = range.clone();
        let mut sizes = Sizes::default();
        let mut bytes = 0;
        loop {
            let page: Sizes = self
                .ask(journal, PeerRequest::measure(rest.clone()), TIMEOUT)
                .await
                .into_answer()
                .ok()?;
            sizes.resume_after = page.resume_after;
            for bucket in page.buckets {
                bytes += bucket.bytes;
                match sizes.buckets.last_mut() {
                    Some(last) if last.bytes < limit_bytes / MAX_BUCKETS as u64 => {
                        last.keys += bucket.keys;
                        last.bytes += bucket.bytes;
                    }
                    _ => sizes.buckets.push(bucket),
                }
            }
            match &sizes.resume_after {
                Some(last) if bytes < limit_bytes => rest.start = [last, &[0][..]].concat().into(),
                _ => return Some(sizes),
            }
        }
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

    /// Starts a move unless it runs already, and waits for it until a deadline.
    pub(crate) async fn run(
        &self,
        node: &NodeHandle,
        wanted: Move,
        deadline: Instant,
    ) -> MoveState {
        let mut request = PeerRequest::pull(&wanted.range, wanted.source);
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
            match Move::into_target(wanted.target, &report) {
                Some(running) if running.range == wanted.range => {
                    if Instant::now() >= deadline {
                        return MoveState::Running(running);
                    }
                }
                _ => return MoveState::NotRunning,
            }
            sleep(POLL_INTERVAL).await;
            request = PeerRequest::report(false);
        }
    }

    async fn ask(&self, journal: u32, request: PeerRequest, timeout: Duration) -> ClientResponse {
        let partition = PartitionId(journal as u16);
        let operation = ClientOperation::ask_journal(self.storage_id, partition, request);
        data::call_internal(self.keyspace, timeout, operation).await
    }
}

impl Survey {
    pub(crate) fn moves(&self) -> impl Iterator<Item = Move> {
        self.reports.iter().filter_map(|(journal, report)| Move::into_target(*journal, report))
    }

    pub(crate) fn ranges_of(&self, journal: u32) -> Vec<Range> {
        let owned = self.ranges.ranges().filter(|(_, owner)| *owner == journal);
        owned.map(|(range, _)| range).collect()
    }

    /// The journal with the fewest bytes that can take a range.
    pub(crate) fn smallest_except(&self, source: u32) -> Option<u32> {
        let others = self.reports.iter().filter(|(journal, _)| **journal != source);
        let free = others.filter(|(_, report)| report.incoming.is_none());
        free.min_by_key(|(_, report)| report.bytes).map(|(journal, _)| *journal)
    }
}
