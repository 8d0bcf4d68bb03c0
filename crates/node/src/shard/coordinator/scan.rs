//! Coordinates one page of a scan: reads the same range from R replicas and merges the pages key by
//! key, as far as all of them reach. The coordinator need not be a replica.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_quorum::{self as quorum, Outcome};

use super::preference::{Preference, RequestedLevel};
use super::reading::{Need, Reading};
use super::settle::SettlePage;
use super::{Coordinator, CoordinatorEvent, Env};
use crate::data::record;
use crate::data::record::Pruned;
use crate::shard::context::{Context, NoResponse, Origin};
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::InFlight;
use crate::shard::replica::acceptor::Voter;
use crate::{
    Body, ClientResponse, KeyRange, KeyspaceId, NodeId, Op, Page, Record, RequestError,
    ShardEffect, StoreError, StoredKey, request, row_weight,
};

#[derive(Debug)]
pub(crate) struct Scan {
    op: Op,
    origin: Origin,
    reading: Reading,
    /// Quorum decisions to execute when the operation starts.
    decided: Vec<quorum::Effect>,
    keyspace: KeyspaceId,
    prefix: Bytes,
    after: Option<Bytes>,
    range: KeyRange,
    limits: PageLimits,
    /// Set in a strong keyspace, where the records are votes.
    voter: Option<Voter>,
    pages: Vec<Page>,
    /// Whether the page is being read again because of `Store::has_old_value`.
    is_repeated: bool,
}

/// The size and content of a client's page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageLimits {
    bytes: u32,
    rows: usize,
    keys_only: bool,
}

impl Scan {
    /// # Errors
    /// The client's error, if the scan can be rejected up front.
    pub(crate) fn new(
        env: &mut Env<'_>,
        origin: Origin,
        preference: Preference,
        keyspace: KeyspaceId,
        scan: &request::Scan,
        deadline: Duration,
    ) -> Result<Self, RequestError> {
        let settings = env.cx.settings(keyspace);
        let (keyspace_level, min_replicas) = (settings.read, settings.min_read);
        let need = Need::RequestedLevel(RequestedLevel {
            level: scan.level,
            keyspace_level,
            min_replicas,
        });
        // A strong keyspace has no lower level to suggest.
        let lowest = (!env.cx.view().catalog.is_strong(keyspace)).then_some(min_replicas);
        let (reading, decided) = Reading::new(env, preference, (need, lowest), 0, deadline)?;
        let after = scan.after.as_deref();
        Ok(Self {
            op: Op::UNNAMED,
            origin,
            reading,
            decided,
            keyspace,
            prefix: scan.prefix.clone(),
            after: scan.after.clone(),
            range: KeyRange::of_partition(keyspace, scan.partition, &scan.prefix, after),
            limits: PageLimits {
                bytes: scan.limit_bytes.clamp(1, PAGE_BYTES),
                rows: scan.limit_rows.map_or(usize::MAX, |rows| rows as usize),
                keys_only: scan.keys_only,
            },
            voter: None,
            pages: Vec::new(),
            is_repeated: false,
        })
    }

    /// Discards all pages and reads the range under the current view.
    fn start_again(&mut self, env: &mut Env<'_>) {
        match self.reading.again(env) {
            Ok((reading, decided)) => {
                (self.reading, self.decided) = (reading, decided);
                self.pages.clear();
                env.cx.restart();
            }
            Err(failure) => self.fail(env.cx, failure),
        }
    }

    fn fail(&self, cx: &mut Context, failure: RequestError) {
        cx.respond(self.origin, ClientResponse::Failed(failure));
        cx.end();
    }

    fn execute(&mut self, env: &mut Env<'_>, mut decisions: Vec<quorum::Effect>) {
        for decision in decisions.drain(..) {
            match decision {
                quorum::Effect::Send { replica } => self.send(env, replica),
                quorum::Effect::Done(outcome) => self.finish(env, outcome),
                quorum::Effect::StandIn { .. }
                | quorum::Effect::Hint { .. }
                | quorum::Effect::Repair { .. } => {
                    unreachable!("a scan uses no fallbacks, hints or read repair")
                }
            }
        }
        env.state.keep_decisions(decisions);
        if env.cx.continues() {
            let next = self.reading.tally.next_timeout();
            self.reading.watch(env.cx, self.op, next);
        }
    }

    fn send(&mut self, env: &mut Env<'_>, replica: usize) {
        let (op, range, limit_bytes) = (self.op, self.range.clone(), self.limits.bytes);
        let Reading { preference, deadline: until, .. } = &self.reading;
        if !preference.is_me(replica) {
            let (node, row) = preference.address(replica);
            let message = Body::Scan { op, range, limit_bytes, is_streaming: false };
            env.cx.ask(node, row, *until, message);
        } else if env.cx.view().is_silent(preference.partition()) {
            self.vote(env, quorum::Input::Error { replica });
        } else {
            env.cx.emit(ShardEffect::Scan { op, range, limit_bytes, until: *until });
        }
    }

    fn replica_answered(&mut self, env: &mut Env<'_>, replica: usize, mut page: Page) {
        if self.reading.tally.answered().contains(replica) {
            return;
        }
        page.rows.retain(|(key, _)| self.range.contains(key.as_bytes()));
        if page.more && page.rows.is_empty() {
            // An empty page with `more` set has no resume key, so it is unusable.
            return self.vote(env, quorum::Input::Error { replica });
        }
        self.pages.push(page);
        self.vote(env, quorum::Input::Answer { replica });
    }

    fn vote(&mut self, env: &mut Env<'_>, vote: quorum::Input) {
        let decisions = self.reading.vote(env, vote);
        self.execute(env, decisions);
    }

    /// Whether a replica may be missing an entry because it has purged a newer tombstone.
    fn may_be_purged(&self, env: &Env<'_>) -> bool {
        let is_missing = |page: &Page, key: &StoredKey, record: &Record| match page
            .rows
            .binary_search_by(|(it, _)| it.cmp(key))
        {
            Ok(at) => record.is_causal() && !page.rows[at].1.covers(record),
            Err(at) => at < page.rows.len() || !page.more,
        };
        let mut entries = self.pages.iter().flat_map(|page| &page.rows);
        self.pages.iter().any(|page| *page != self.pages[0])
            && entries.any(|(key, record)| {
                self.pages.iter().any(|page| is_missing(page, key, record))
                    && env.store.has_old_value(env.cx, record)
            })
    }

    fn finish(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        if outcome == Outcome::Reached && self.voter.is_some() {
            let (pages, reading) = (core::mem::take(&mut self.pages), &self.reading);
            let place = (self.keyspace, reading.preference.partition());
            let shape = (self.limits, reading.replicas(pages.len()));
            let page = SettlePage::new(env, (self.origin, reading.deadline), place, pages, shape);
            env.raise(CoordinatorEvent::Settle(Box::new(page)));
            return env.cx.end();
        }
        if outcome == Outcome::Reached && !self.is_repeated && self.may_be_purged(env) {
            self.is_repeated = true;
            return self.start_again(env);
        }
        env.cx.end();
        let response = match outcome {
            Outcome::Reached => {
                let partition = self.reading.preference.partition();
                let as_of_ms = env.cx.unix_ms();
                let replicas = self.reading.replicas(self.pages.len());
                let pages = core::mem::take(&mut self.pages);
                let on_pruned = |key: &StoredKey, pruned| env.cx.report_pruned(key, pruned);
                let (rows, next) = merge_pages(pages, as_of_ms, self.limits, on_pruned);
                ClientResponse::Page { partition, rows, as_of_ms, next, replicas }
            }
            Outcome::Impossible | Outcome::TimedOut => {
                ClientResponse::Failed(self.reading.failure(env.cx, outcome))
            }
        };
        env.cx.respond(self.origin, response);
    }
}

impl InFlight<Coordinator> for Scan {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        let place = (self.keyspace, self.reading.preference.partition());
        self.voter =
            env.cx.view().catalog.is_strong(place.0).then(|| Voter::new(env.cx, env.store, place));
        let decided = core::mem::take(&mut self.decided);
        self.execute(env, decided);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.reading.waits_for(node)
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        match page {
            Ok(mut page) => {
                self.voter.iter().for_each(|voter| voter.mask(env.cx, env.store, &mut page));
                self.replica_answered(env, 0, page);
            }
            Err(_) => self.vote(env, quorum::Input::Error { replica: 0 }),
        }
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        if let Body::ScanReply { rows, more, .. } = answer
            && let Some(replica) = self.reading.preference.position_of(from)
        {
            self.replica_answered(env, replica, Page { rows, more });
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, _: NoResponse) {
        if let Some(replica) = self.reading.preference.position_of(from) {
            self.vote(env, quorum::Input::Error { replica });
        }
    }

    /// Keeps waiting until this node learns of the new replica set too.
    fn on_newer_replica_set(&mut self, _: &mut Env<'_>, _: NodeId) {}

    fn on_layout_change(&mut self, env: &mut Env<'_>) {
        if self.reading.is_outdated(env.cx) {
            self.start_again(env);
        }
    }

    fn storage_id(&self) -> Option<KeyspaceId> {
        Some(self.keyspace)
    }

    fn on_retired(&mut self, env: &mut Env<'_>, successor: Result<KeyspaceId, RequestError>) {
        match successor {
            Ok(id) => {
                let (partition, after) =
                    (self.reading.preference.partition(), self.after.as_deref());
                self.range = KeyRange::of_partition(id, partition, &self.prefix, after);
                self.keyspace = id;
                self.start_again(env);
            }
            Err(failure) => self.fail(env.cx, failure),
        }
    }

    fn held_bytes(&self) -> usize {
        let rows = self.pages.iter().flat_map(|page| &page.rows);
        rows.map(|(key, record)| row_weight(key, record)).sum()
    }

    fn on_over_budget(&mut self, env: &mut Env<'_>, failure: RequestError) {
        self.fail(env.cx, failure);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let decisions = self.reading.on_timeout(env);
        self.execute(env, decisions);
    }
}

/// Merges the replicas' pages, up to the byte and entry limits. Keys beyond the end of the shortest
/// page lack that replica's response, so they are left for the next page.
pub(crate) fn merge_pages(
    pages: Vec<Page>,
    unix_ms: u64,
    PageLimits { bytes: limit_bytes, rows: limit_rows, keys_only }: PageLimits,
    mut on_pruned: impl FnMut(&StoredKey, Pruned),
) -> (Vec<(Bytes, Record)>, Option<Bytes>) {
    let reach = pages
        .iter()
        .filter(|page| page.more)
        .filter_map(|page| page.rows.last())
        .map(|(key, _)| key)
        .min();
    let reach = reach.cloned();
    let mut merged: BTreeMap<StoredKey, Record> = BTreeMap::new();
    for (key, found) in pages.into_iter().flat_map(|page| page.rows) {
        if reach.as_ref().is_none_or(|reach| key <= *reach) {
            let (newest, pruned) = record::merge_telling(merged.remove(&key), Some(found));
            on_pruned(&key, pruned);
            merged.extend(newest.map(|newest| (key, newest)));
        }
    }
    let live = merged.into_iter().filter(|(_, record)| record.is_live(unix_ms));
    let mut live = live
        .map(|(key, record)| (key, if keys_only { record.without_values() } else { record }))
        .peekable();
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while let Some((key, record)) = live.next() {
        bytes += row_weight(&key, &record);
        rows.push((key.key(), record));
        if live.peek().is_some() && (bytes >= limit_bytes as usize || rows.len() >= limit_rows) {
            return (rows, Some(key.key()));
        }
    }
    (rows, reach.map(|key| key.key()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ActorId;
    use kvorum_ring::PartitionId;
    use kvorum_vclock::{Dot, Timestamp};

    fn row(key: &str, time: u64, value: Option<&str>) -> (StoredKey, Record) {
        let dot = Dot { time: Timestamp::from_bits(time), actor: ActorId(1) };
        (
            StoredKey::new(KeyspaceId(1), PartitionId(0), key.as_bytes()),
            Record::lww(dot, value.map(str::as_bytes), None),
        )
    }

    fn merged(pages: Vec<Page>) -> (Vec<String>, Option<Bytes>) {
        let (rows, next) = merge_pages(
            pages,
            0,
            PageLimits { bytes: u32::MAX, rows: usize::MAX, keys_only: false },
            |_, _| {},
        );
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        (
            rows.iter()
                .map(|(key, record)| {
                    format!(
                        "{}={}",
                        text(key),
                        text(&record.versions().next().unwrap().value.unwrap())
                    )
                })
                .collect(),
            next,
        )
    }

    #[test]
    fn the_newest_version_of_each_key_wins_and_deleted_ones_are_left_out() {
        let (rows, next) = merged(vec![
            Page {
                rows: vec![
                    row("a", 1, Some("old")),
                    row("b", 1, Some("b")),
                    row("c", 1, Some("c")),
                ],
                more: false,
            },
            Page { rows: vec![row("a", 2, Some("new")), row("c", 2, None)], more: false },
        ]);
        assert_eq!(rows, ["a=new", "b=b"]);
        assert_eq!(next, None);
    }

    #[test]
    fn a_merged_page_ends_with_the_shortest_page() {
        // The second replica has a newer `c`, but its page ends before it.
        let (rows, next) = merged(vec![
            Page { rows: vec![row("a", 1, Some("a")), row("c", 1, Some("old"))], more: false },
            Page { rows: vec![row("a", 1, Some("a")), row("b", 2, None)], more: true },
        ]);
        assert_eq!(rows, ["a=a"]);
        assert_eq!(next.as_deref(), Some(&b"b"[..]));
    }
}
