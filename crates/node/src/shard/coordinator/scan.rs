//! Coordinates one page of a scan or a range read: reads the same range from R replicas, and merges
//! their pages. The coordinator need not be a replica.

use core::time::Duration;

use kvorum_cluster::{Layout, StoreError};
use kvorum_quorum::{self as quorum, Outcome};
use kvorum_record::{KeyRange, KeyspaceId, NodeId};
use kvorum_ring::{PartitionId, Placement};

use super::pages::{self, PageLimits};
use super::preference::{Preference, RequestedLevel};
use super::reading::{Need, Reading};
use super::settle::SettlePage;
use super::{ChildResult, Coordinator, CoordinatorEvent, Env, reroute};
use crate::message::RangeOrder;
use crate::shard::context::{Context, NoResponse, Origin};
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::InFlight;
use crate::shard::replica::acceptor::Voter;
use crate::shard::store::gaps::SkippingRead;
use crate::{
    Body, ClientOperation, ClientRequest, ClientResponse, FailureKind, Op, Page, PlacementMutant,
    RequestError, ScanPage, ScanSince, row_weight,
};

#[derive(Debug)]
pub(crate) struct Scan {
    op: Op,
    origin: Origin,
    reading: Reading,
    /// Quorum decisions to execute when the operation starts.
    decided: Vec<quorum::Effect>,
    keyspace: KeyspaceId,
    operation: ClientOperation,
    range: KeyRange,
    order: Option<RangeOrder>,
    limits: PageLimits,
    /// Set in a strong keyspace, where the records are votes.
    voter: Option<Voter>,
    pages: Vec<Page>,
    /// Whether replicas may skip their [gaps](crate::shard::store::gaps).
    may_skip: bool,
    /// The indexes of those `pages` whose replicas have skipped a gap.
    pages_with_gaps: Vec<usize>,
    /// Set if the read of this node's engine may skip gaps.
    skipping: Option<SkippingRead>,
    /// Whether the page is being read again because of `Store::has_old_value`.
    is_repeated: bool,
}

/// Checks that a scan or a range read suits its keyspace's placement.
pub(crate) fn admit(
    cx: &Context,
    layout: &Layout,
    request: &ClientRequest,
) -> Result<(), RequestError> {
    let placement = cx.view().catalog.placement(request.keyspace);
    let name = cx.view().keyspace(request.keyspace).map_or("NAME", |keyspace| &keyspace.name);
    let cursor = match &request.operation {
        ClientOperation::Scan(scan) => Some((Placement::Key, scan.partition)),
        ClientOperation::Range(read) => {
            read.partition.filter(|_| !read.reverse || placement != Placement::Key)
        }
        _ => return Ok(()),
    };
    // Released backup programs take an unknown placement for `key`, and scan by hash. With
    // placement `range` they would store parts of transactions, so they must be refused.
    let is_by_hash = matches!(request.operation, ClientOperation::Scan(_));
    // Only a strong keyspace with placement `single` can be converted to `range`.
    let then_range = if cx.view().catalog.is_strong(request.keyspace) {
        ", which can then be converted to `range` to spread it over the nodes"
    } else {
        "; placement `range` needs a strong keyspace"
    };
    let exists = |partition| {
        layout.hash_space().contains(partition)
            || layout.has_partition(partition)
                && cx.view().catalog.is_in_pool(request.keyspace, partition)
    };
    let message = match cursor {
        Some((_, partition)) if !exists(partition) => {
            let count = layout.hash_space().count();
            let message = format!("there is no partition {partition}: the cluster has {count}");
            return Err(RequestError::new(FailureKind::Invalid, message));
        }
        Some((assumed, _))
            if assumed == placement
                || is_by_hash && matches!(placement, Placement::Single(_))
                || cx.omits_placement(PlacementMutant::OldCursor) =>
        {
            return Ok(());
        }
        Some(_) => format!(
            "keyspace `{name}` has placement `{placement}`, which this scan does not expect: start \
             it again if the keyspace was converted, or else upgrade the client (in gRPC, set \
             `any_placement`)"
        ),
        None if placement != Placement::Key && request.partition(cx.view()).is_some() => {
            return Ok(());
        }
        None if placement == Placement::Tag => format!(
            "the range would cross partitions of keyspace `{name}`, which has placement `tag`: \
             give a prefix with a complete tag, such as `{{user1}}`, use an unordered scan, or \
             order all keys with `kvctl keyspace convert {name} --placement single`{then_range}"
        ),
        None => format!(
            "keyspace `{name}` has placement `key`, which spreads keys over partitions and has no \
             ranges: use an unordered scan, order the keys of each {{tag}} with `kvctl keyspace \
             convert {name} --placement tag`, or all keys with `--placement single`{then_range}"
        ),
    };
    Err(RequestError::new(FailureKind::Precondition, message))
}

/// Ends the operation that reads a page.
pub(super) fn fail(env: &mut Env<'_>, origin: Origin, failure: RequestError) {
    match origin {
        Origin::Parent(copier) => env.notify(copier, ChildResult::Page(None)),
        origin => env.cx.respond(origin, ClientResponse::Failed(failure)),
    }
    env.cx.end();
}

fn range_of(operation: &ClientOperation, id: KeyspaceId, partition: PartitionId) -> KeyRange {
    match operation {
        ClientOperation::Scan(scan) => {
            KeyRange::of_partition(id, partition, &scan.prefix, scan.after.as_deref())
        }
        ClientOperation::Range(read) => read.key_range(id, partition),
        _ => unreachable!("the other operations have a key"),
    }
}

impl Scan {
    /// # Errors
    /// The client's error, if the scan can be rejected up front.
    pub(crate) fn new(
        env: &mut Env<'_>,
        origin: Origin,
        preference: Preference,
        keyspace: KeyspaceId,
        operation: ClientOperation,
        deadline: Duration,
    ) -> Result<Self, RequestError> {
        let is_placed = env.cx.view().catalog.placement(keyspace) != Placement::Key;
        let (level, limits, reverse) = match &operation {
            ClientOperation::Scan(scan) => {
                let layout = env.cx.view().layout.as_ref().filter(|_| is_placed);
                let limits = PageLimits {
                    bytes: scan.limit_bytes.clamp(1, PAGE_BYTES),
                    rows: scan.limit_rows.unwrap_or(u32::MAX),
                    keys_only: scan.keys_only,
                    hashed: layout.map(|layout| (layout.hash_space(), scan.partition)),
                };
                (scan.level, limits, false)
            }
            ClientOperation::Range(read) => {
                let rows = read.limit_rows.unwrap_or(u32::MAX);
                (
                    read.level,
                    PageLimits { bytes: PAGE_BYTES, rows, keys_only: read.keys_only, hashed: None },
                    read.reverse,
                )
            }
            _ => unreachable!("the other operations have a key"),
        };
        let limit_rows = if limits.hashed.is_some() { u32::MAX } else { limits.rows };
        let settings = env.cx.settings(keyspace);
        let keyspace = env.cx.storage_id(keyspace)?;
        let min_replicas = settings.min_read;
        let need = Need::RequestedLevel(RequestedLevel {
            level,
            keyspace_level: settings.read,
            min_replicas,
        });
        let is_strong = env.cx.view().catalog.is_strong(keyspace);
        // A strong keyspace has no lower level to suggest.
        let lowest = (!is_strong).then_some(min_replicas);
        let (reading, decided) = Reading::new(env, preference, (need, lowest), 0, deadline)?;
        let range = range_of(&operation, keyspace, reading.preference.partition());
        // In a strong keyspace, a tombstone is a vote. A conversion has to copy the tombstones.
        let may_skip = !is_strong && !matches!(origin, Origin::Parent(_));
        Ok(Self {
            op: Op::UNNAMED,
            origin,
            reading,
            decided,
            keyspace,
            operation,
            range,
            order: is_placed.then_some(RangeOrder { reverse, limit_rows }),
            limits,
            voter: None,
            pages: Vec::new(),
            may_skip,
            pages_with_gaps: Vec::new(),
            skipping: None,
            is_repeated: false,
        })
    }

    /// Discards all pages and reads the range under the current view.
    fn start_again(&mut self, env: &mut Env<'_>) {
        match self.reading.again(env) {
            Ok((reading, decided)) => {
                (self.reading, self.decided) = (reading, decided);
                self.pages.clear();
                self.pages_with_gaps.clear();
                self.skipping = None;
                env.cx.restart();
            }
            Err(failure) => fail(env, self.origin, failure),
        }
    }

    fn is_reverse(&self) -> bool {
        self.order.is_some_and(|order| order.reverse)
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
            let next = self.reading.next_timeout();
            self.reading.watch(env.cx, self.op, next);
        }
    }

    fn send(&mut self, env: &mut Env<'_>, replica: usize) {
        let (op, range, limit_bytes) = (self.op, self.range.clone(), self.limits.bytes);
        let Reading { preference, deadline: until, .. } = &self.reading;
        let skips_as_of_ms = self.may_skip.then(|| env.cx.unix_ms());
        if !preference.is_me(replica) {
            let (node, row) = preference.address(replica);
            let message = Body::Scan {
                op,
                range,
                limit_bytes,
                is_streaming: false,
                order: self.order,
                skips_as_of_ms,
            };
            env.cx.ask(node, row, *until, message);
        } else if env.cx.view().is_silent(preference.partition()) {
            self.vote(env, quorum::Input::Error { replica });
        } else {
            let mut scan =
                ScanSince::new(range, 0, limit_bytes).in_order(self.order, env.cx.unix_ms());
            self.skipping = skips_as_of_ms.map(|as_of_ms| env.store.skip_gaps(&mut scan, as_of_ms));
            env.cx.emit(scan.effect(op, *until));
        }
    }

    fn replica_answered(
        &mut self,
        env: &mut Env<'_>,
        replica: usize,
        mut page: Page,
        has_skipped: bool,
    ) {
        if self.reading.tally.answered().contains(replica) {
            return;
        }
        page.rows.retain(|(key, _)| self.range.contains(key.as_bytes()));
        if page.more && page.rows.is_empty() {
            // An empty page with `more` set has no resume key, so it is unusable.
            return self.vote(env, quorum::Input::Error { replica });
        }
        if has_skipped {
            self.pages_with_gaps.push(self.pages.len());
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
        let mut entries = self.pages.iter().flat_map(|page| &page.rows);
        self.pages.iter().any(|page| *page != self.pages[0])
            && entries.any(|(key, record)| {
                self.pages
                    .iter()
                    .any(|page| pages::is_missing(page, self.is_reverse(), key, record))
                    && env.store.has_old_value(env.cx, record)
            })
    }

    /// Whether a replica may have skipped the tombstone for a value that another has returned.
    fn may_lack_tombstone(&self, unix_ms: u64) -> bool {
        self.pages_with_gaps.iter().any(|index| {
            let with_gaps = &self.pages[*index];
            self.pages.iter().flat_map(|page| &page.rows).any(|(key, record)| {
                record.is_live(unix_ms)
                    && pages::is_missing(with_gaps, self.is_reverse(), key, record)
            })
        })
    }

    fn finish(&mut self, env: &mut Env<'_>, outcome: Outcome) {
        if outcome != Outcome::Reached {
            let failure = self.reading.failure(env.cx, outcome);
            return fail(env, self.origin, failure);
        }
        if self.voter.is_some() {
            let (pages, reading) = (core::mem::take(&mut self.pages), &self.reading);
            let place = (self.keyspace, reading.preference.partition());
            let shape = (self.limits, reading.replicas(pages.len()));
            let page = SettlePage::new(env, (self.origin, reading.deadline), place, pages, shape);
            env.raise(CoordinatorEvent::Settle(Box::new(page)));
            return env.cx.end();
        }
        // A skipped record matters only where it could replace another replica's live value. That
        // value may have been deleted, so it must not be returned before all records are compared.
        if self.may_lack_tombstone(env.cx.unix_ms())
            && !env.cx.omits_placement(PlacementMutant::SkippedTombstonesIgnored)
        {
            self.may_skip = false;
            return self.start_again(env);
        }
        if !self.is_repeated && self.may_be_purged(env) {
            self.is_repeated = true;
            return self.start_again(env);
        }
        let mut all = core::mem::take(&mut self.pages);
        if env.cx.omits_placement(PlacementMutant::RangeIgnoresReach) {
            all.iter_mut().skip(1).for_each(|page| page.more = false);
        }
        let replicas = self.reading.replicas(all.len());
        let page =
            pages::merge(all, self.is_reverse(), |key, pruned| env.cx.report_pruned(key, pruned));
        if let Origin::Parent(copier) = self.origin {
            env.notify(copier, ChildResult::Page(Some(page)));
            return env.cx.end();
        }
        let as_of_ms = env.cx.unix_ms();
        let examined = page.rows.len();
        let (rows, next) = self.limits.apply(page, as_of_ms);
        // A replica that has missed many deletes would allow only a few keys' progress a page.
        if let Some(order) = &mut self.order
            && rows.is_empty()
            && next.is_some()
            && examined >= order.limit_rows as usize
        {
            order.limit_rows = u32::MAX;
            self.is_repeated = false;
            return self.start_again(env);
        }
        let partition =
            self.limits.hashed.map_or(self.reading.preference.partition(), |(_, id)| id);
        env.cx.respond(
            self.origin,
            ClientResponse::Page { partition, rows, as_of_ms, next, replicas, position: None },
        );
        env.cx.end();
    }
}

impl InFlight<Coordinator> for Scan {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        if self.reading.awaits_fresh() {
            env.cx.stop_timing(self.origin);
        }
        let place = (self.keyspace, self.reading.preference.partition());
        self.voter =
            env.cx.view().catalog.is_strong(place.0).then(|| Voter::new(env.cx, env.store, place));
        let decided = core::mem::take(&mut self.decided);
        self.execute(env, decided);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.reading.waits_for(node)
    }

    fn on_page(&mut self, env: &mut Env<'_>, page: Result<ScanPage, StoreError>) {
        self.on_scanned(env, page.map(ScanPage::into_page));
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        match page {
            Ok(mut page) => {
                self.voter.iter().for_each(|voter| voter.mask(env.cx, env.store, &mut page));
                let skipping = self.skipping.take();
                if let Some(read) = &skipping {
                    env.store.learn_gaps(env.cx, read, &page);
                }
                self.replica_answered(env, 0, page, skipping.is_some_and(|read| read.skips));
            }
            Err(_) => self.vote(env, quorum::Input::Error { replica: 0 }),
        }
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        if let Body::ScanReply { rows, more, has_skipped, .. } = answer
            && let Some(replica) = self.reading.preference.position_of(from)
        {
            self.replica_answered(env, replica, Page { rows, more }, has_skipped);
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
                self.range = range_of(&self.operation, id, self.reading.preference.partition());
                self.keyspace = id;
                self.start_again(env);
            }
            Err(failure) => fail(env, self.origin, failure),
        }
    }

    fn on_converted(&mut self, env: &mut Env<'_>, keyspace: KeyspaceId) {
        if let Origin::Parent(copier) = self.origin {
            env.notify(copier, ChildResult::Page(None));
        }
        reroute(env, self.origin, keyspace, self.operation.clone(), self.reading.deadline);
    }

    fn held_bytes(&self) -> usize {
        let rows = self.pages.iter().flat_map(|page| &page.rows);
        rows.map(|(key, record)| row_weight(key, record)).sum()
    }

    fn on_over_budget(&mut self, env: &mut Env<'_>, failure: RequestError) {
        fail(env, self.origin, failure);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let decisions = self.reading.on_timeout(env);
        self.execute(env, decisions);
    }
}
