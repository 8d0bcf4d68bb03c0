//! Finishes a page of a scan. A key for which all pages have the same vote is committed. The others
//! are read through the leader, like any get without a quorum of votes.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::Parent;
use crate::shard::Page;
use crate::shard::common::{Common, Origin};
use crate::shard::coordinator::scan::{PageLimits, merge_pages};
use crate::shard::in_flight::{ChildResult, InFlight};
use crate::strong::command::dot_of;
use crate::{
    Failure, FailureKind, KeyspaceId, Op, Record, Replicas, Response, StoredKey, row_weight,
};

/// A page ends after this many keys that need the leader.
const MAX_UNSETTLED: usize = 64;

#[derive(Debug)]
pub(in crate::shard) struct SettlePage {
    origin: Origin,
    place: (KeyspaceId, PartitionId),
    limits: PageLimits,
    replicas: Replicas,
    deadline: Duration,
    page: Page,
    unsettled: Vec<StoredKey>,
}

impl SettlePage {
    /// `pages` come from a quorum, and have an `lww` record in place of each that is no vote.
    pub(in crate::shard) fn new(
        common: &Common,
        (origin, deadline): (Origin, Duration),
        place: (KeyspaceId, PartitionId),
        pages: Vec<Page>,
        (limits, replicas): (PageLimits, Replicas),
    ) -> Self {
        let ends = pages.iter().filter(|page| page.more).filter_map(|page| page.rows.last());
        let (reach, voters) = (ends.map(|(key, _)| key).min().cloned(), pages.len());
        // Each key's first record, and the number of pages with the same vote.
        let mut votes: BTreeMap<StoredKey, (Record, usize)> = BTreeMap::new();
        for (key, record) in pages.into_iter().flat_map(|page| page.rows) {
            if reach.as_ref().is_none_or(|reach| key <= *reach) {
                let ballot = record.ballot();
                let (first, count) = votes.entry(key).or_insert((record, 0));
                *count += usize::from(ballot.is_some() && ballot == first.ballot());
            }
        }
        let mut page = Page { rows: Vec::new(), more: reach.is_some() };
        let mut unsettled = Vec::new();
        for (key, (record, count)) in votes {
            if unsettled.len() == MAX_UNSETTLED {
                page.more = true;
                break;
            }
            if count < voters
                || !(record.has_tombstone() || common.is_surely_live(key.partition(), &record))
            {
                unsettled.push(key.clone());
            }
            page.rows.push((key, record));
        }
        Self { origin, place, limits, replicas, deadline, page, unsettled }
    }

    /// Ends the page early, so that it needs no more operations than the shard has `room` for.
    pub(in crate::shard) fn fit(&mut self, room: usize) {
        if let Some(first_left) = self.unsettled.get(room.max(1)).cloned() {
            self.unsettled.retain(|key| *key < first_left);
            self.page.rows.retain(|(key, _)| *key < first_left);
            self.page.more = true;
        }
    }

    fn finish_if_settled(&mut self, common: &mut Common) {
        if self.unsettled.is_empty() {
            // Only a committed write ends a value, so none counts as expired.
            let (pages, as_of_ms) = (vec![core::mem::take(&mut self.page)], 0);
            let (rows, next) = merge_pages(pages, as_of_ms, self.limits, |_, _| {});
            let Self { place: (_, partition), replicas, .. } = *self;
            common
                .respond(self.origin, Response::Page { partition, rows, as_of_ms, next, replicas });
            common.end();
        }
    }

    fn fail(&self, common: &mut Common, failure: Failure) {
        common.respond(self.origin, Response::Failed(failure));
        common.end();
    }
}

impl InFlight for SettlePage {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        for key in &self.unsettled {
            common.settle(Parent::Scan(op), key, self.deadline);
        }
        self.finish_if_settled(common);
    }

    fn on_child_result(&mut self, common: &mut Common, result: ChildResult) {
        let ChildResult::Settled(key, found) = result else { return };
        let key = StoredKey::new(self.place.0, self.place.1, &key);
        let absent = || Record::lww(dot_of(Timestamp::MIN), None, None);
        match (found, self.page.rows.binary_search_by(|(it, _)| it.cmp(&key))) {
            (Err(failure), _) => return self.fail(common, failure),
            (Ok(found), Ok(at)) => self.page.rows[at].1 = found.unwrap_or_else(absent),
            (Ok(_), Err(_)) => {}
        }
        self.unsettled.retain(|it| *it != key);
        self.finish_if_settled(common);
    }

    fn storage_id(&self) -> Option<KeyspaceId> {
        Some(self.place.0)
    }

    fn on_retired(&mut self, common: &mut Common, successor: Result<KeyspaceId, Failure>) {
        let truncated = || Failure::new(FailureKind::Rejected, "the keyspace was truncated; retry");
        self.fail(common, successor.err().unwrap_or_else(truncated));
    }

    fn held_bytes(&self) -> usize {
        self.page.rows.iter().map(|(key, record)| row_weight(key, record)).sum()
    }
}
