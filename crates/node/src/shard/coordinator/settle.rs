//! Finishes a page of a strong scan. A key for which all pages have the same vote is committed. The
//! others are read through the leader, like any get without a quorum of votes.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_record::{KeyspaceId, Record, StoredKey};
use kvorum_ring::PartitionId;

use super::pages::PageLimits;
use super::scan::fail;
use super::{ChildResult, Coordinator, Env};
use crate::shard::context::{Context, Local, Origin};
use crate::shard::io::oldest_tombstone;
use crate::shard::operation::InFlight;
use crate::shard::replica::clocks::is_surely_live;
use crate::{ClientResponse, FailureKind, Op, Page, Replicas, RequestError, Situation, row_weight};

/// A page ends after this many keys that need the leader.
const MAX_UNSETTLED: usize = 64;

#[derive(Debug)]
pub(crate) struct SettlePage {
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
    pub(crate) fn new(
        env: &Env<'_>,
        (origin, deadline): (Origin, Duration),
        place: (KeyspaceId, PartitionId),
        pages: Vec<Page>,
        (limits, replicas): (PageLimits, Replicas),
    ) -> Self {
        let ends = pages.iter().filter(|page| page.more).filter_map(|page| page.rows.last());
        let reach = ends.map(|(key, _)| key).min().cloned();
        let voters = pages.len();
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
                || !(record.has_tombstone() || is_surely_live(env.cx, env.store, place, &record))
            {
                unsettled.push(key.clone());
            }
            page.rows.push((key, record));
        }
        Self { origin, place, limits, replicas, deadline, page, unsettled }
    }

    /// Ends the page early, so that it needs no more operations than the shard has `room` for.
    pub(crate) fn fit(&mut self, cx: &mut Context, room: usize) {
        if let Some(first_left) = self.unsettled.get(room.max(1)).cloned() {
            cx.situations.insert(Situation::ScanLacksRoom);
            self.unsettled.retain(|key| *key < first_left);
            self.page.rows.retain(|(key, _)| *key < first_left);
            self.page.more = true;
        }
    }

    fn finish_if_settled(&mut self, env: &mut Env<'_>) {
        if let (Origin::Parent(copier), []) = (self.origin, &self.unsettled[..]) {
            env.notify(copier, ChildResult::Page(Some(core::mem::take(&mut self.page))));
            env.cx.end();
        } else if self.unsettled.is_empty() {
            let cx = &mut *env.cx;
            // Only a committed write ends a value, so none counts as expired.
            let as_of_ms = 0;
            let (rows, next) = self.limits.apply(core::mem::take(&mut self.page), as_of_ms);
            let Self { place: (_, partition), replicas, .. } = *self;
            cx.respond(
                self.origin,
                ClientResponse::Page { partition, rows, as_of_ms, next, replicas, position: None },
            );
            cx.end();
        }
    }
}

impl InFlight<Coordinator> for SettlePage {
    /// Its reads count themselves.
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        let deadline = self.deadline;
        for key in &self.unsettled {
            let key = key.clone();
            env.cx.send_local(Local::Settle { parent: op, key, deadline, is_background: false });
        }
        self.finish_if_settled(env);
    }

    fn on_settled(
        &mut self,
        env: &mut Env<'_>,
        key: Bytes,
        found: Result<Option<Record>, RequestError>,
    ) {
        let key = StoredKey::new(self.place.0, self.place.1, &key);
        match (found, self.page.rows.binary_search_by(|(other, _)| other.cmp(&key))) {
            (Err(failure), _) => return fail(env, self.origin, failure),
            (Ok(found), Ok(at)) => self.page.rows[at].1 = found.unwrap_or_else(oldest_tombstone),
            (Ok(_), Err(_)) => {}
        }
        self.unsettled.retain(|other| *other != key);
        self.finish_if_settled(env);
    }

    fn storage_id(&self) -> Option<KeyspaceId> {
        Some(self.place.0)
    }

    fn on_retired(&mut self, env: &mut Env<'_>, successor: Result<KeyspaceId, RequestError>) {
        let truncated =
            || RequestError::new(FailureKind::Rejected, "the keyspace was truncated; retry");
        fail(env, self.origin, successor.err().unwrap_or_else(truncated));
    }

    fn held_bytes(&self) -> usize {
        self.page.rows.iter().map(|(key, record)| row_weight(key, record)).sum()
    }
}
