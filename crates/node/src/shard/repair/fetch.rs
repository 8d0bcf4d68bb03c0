//! Fetches missing entries in a range: lists the local keys, sends the listing to the peer, then
//! verifies and stores the response.
//!
//! To mirror a peer, the keys with settled versions are left out of the listing. The peer then
//! sends its records for them, and those that it does not send have been purged.

mod window;

use core::cmp::Ordering;
use core::time::Duration;

use kvorum_cluster::{Divergence, GcMutant, StoreError};
use kvorum_journal::history::Stamp;
use kvorum_merkle::{KeyHash, Listing, Part};
use kvorum_record::{Digest, KeyRange, KeyspaceId, NodeId, Record, RowVersion, StoredKey};
use kvorum_ring::PartitionId;

use super::divergence::FloorCheck;
use super::session::Purpose;
use super::steps::{Subject, finish};
use super::{Env, Outcome, Steps};
use crate::message::repair::Since;
use crate::shard::context::journals::is_stamped;
use crate::shard::context::{Context, NoResponse};
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::InFlight;
use crate::shard::store::histories::stamps::{self, Takes};
use crate::shard::store::overlay::Merged;
use crate::shard::store::rules::Change;
use crate::{
    Body, FailureKind, Op, RepairMutant, Rows, ScanPage, ScanSince, ShardEffect, row_weight,
};
use window::Window;

/// Timeout for one fetch.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum bytes read for one listing or response.
pub(super) const MAX_READ_BYTES: u64 = 16 << 20;
/// Maximum number of keys in a listing.
const MAX_LISTED_KEYS: usize = 8 << 10;
/// Bytes read locally when many keys are missing, in which case the response will be full anyway.
const READ_IF_DENSE: u32 = 64 << 10;

/// The entries to fetch from a range.
#[derive(Clone, Debug)]
pub(super) enum Selection {
    /// All of the peer's entries.
    Everything,
    /// The entries missing from these parts, which are sorted.
    Parts(Vec<Part>),
}

#[derive(Debug)]
pub(crate) struct Fetch {
    op: Op,
    from: NodeId,
    purpose: Purpose,
    keyspace: KeyspaceId,
    partition: PartitionId,
    /// The replica set version when the fetch started.
    row: RowVersion,
    /// Turns a received record into a change.
    change: fn(Record) -> Change,
    /// The local keys with settled versions, in order, if the peer is mirrored.
    settled: Option<Vec<StoredKey>>,
    range: KeyRange,
    wanted: Selection,
    /// The bound for the source, if this is part of a pull with cursors.
    since: Option<Since>,
    /// The local sequence number after which keys are listed.
    listed_since: u64,
    floor_check: Option<FloorCheck>,
    /// Whether the previous step found many keys missing.
    is_dense: bool,
    deadline: Duration,
    stage: Stage,
    fetched: Fetched,
    /// The root hash of the peer's tree, and its journal's stamp, as of the last page.
    sum: Option<u64>,
    stamp: Option<Stamp>,
    /// The changes that are not durable yet.
    storing: usize,
    window: Option<Window>,
}

#[derive(Debug)]
enum Stage {
    /// The local keys are being listed.
    Reading { held: Listing, read: u64 },
    /// The request is outstanding. It covers keys up to `up_to`.
    Asking { up_to: Option<StoredKey> },
    /// No further page is expected.
    Storing,
}

/// The result of a fetch.
#[derive(Debug, Default)]
pub(crate) struct Fetched {
    /// Bytes read locally plus bytes received.
    pub(super) bytes: u64,
    /// Number of entries received.
    pub(super) rows: u64,
    /// The last key covered; `None` when the range is finished.
    pub(super) next: Option<StoredKey>,
    /// Whether the local tree now matches the peer's.
    pub(super) is_same: bool,
    pub(super) divergence: Option<Divergence>,
    /// Whether the range was left out, because the peer has another history of that journal.
    pub(super) is_skipped: bool,
    /// The size of the entries received.
    pub(super) received_bytes: u64,
}

impl Fetch {
    pub(super) fn new(
        cx: &Context,
        (from, purpose): (NodeId, Purpose),
        (keyspace, partition): (KeyspaceId, PartitionId),
        wanted: &Selection,
        after: Option<&StoredKey>,
        is_dense: bool,
    ) -> Self {
        let after = after.map(StoredKey::key);
        let range = KeyRange::of_partition(keyspace, partition, &[], after.as_deref());
        let deadline = cx.now().elapsed.saturating_add(FETCH_TIMEOUT);
        let stage = Stage::Reading { held: Listing::new(0), read: 0 };
        let wanted = wanted.clone();
        let is_trusted =
            cx.is_complete(partition, from) || cx.omits_gc(GcMutant::RepairFromRecovering);
        let change = match purpose {
            Purpose::Mirror => |record| Change::Mirror(Some(record)),
            Purpose::Routine if !is_trusted => Change::Leftover,
            _ if !is_trusted && cx.view().catalog.is_strong(keyspace) => Change::Leftover,
            _ => Change::Pull,
        };
        let settled = (purpose == Purpose::Mirror).then(Vec::new);
        let row = cx.view().row_version(partition);
        Self {
            op: Op::UNNAMED,
            from,
            purpose,
            keyspace,
            partition,
            row,
            change,
            settled,
            range,
            wanted,
            since: None,
            listed_since: 0,
            floor_check: None,
            is_dense,
            deadline,
            stage,
            fetched: Fetched::default(),
            sum: None,
            stamp: None,
            storing: 0,
            window: None,
        }
    }

    /// Makes the fetch part of a pull with cursors.
    pub(super) fn bounded(mut self, env: &Env<'_>, since: Since, listed_since: u64) -> Self {
        self.since = Some(since);
        if since.window_bytes > 0 {
            self.window = Some(Window::default());
        }
        if since.sequence > 0 {
            self.listed_since = listed_since;
        } else if self.range.place().is_some_and(|(id, _)| !env.cx.view().catalog.is_staged(id)) {
            self.floor_check = FloorCheck::new(env, self.partition, self.from);
        }
        self
    }

    fn ask(&mut self, env: &mut Env<'_>, up_to: Option<StoredKey>, read: u64, held: Listing) {
        // Small pages would never catch up with writes of rising keys.
        let is_last = up_to.is_none() && self.range.after_start && !self.is_dense;
        self.stage = Stage::Asking { up_to };
        self.fetched.bytes = read;
        let op = self.op;
        let range = self.range.clone();
        let step_bytes = env.state.bytes(self.partition);
        let mut limit_bytes = if is_last { PAGE_BYTES } else { step_bytes };
        if let Some(since) = self.since.as_mut().filter(|_| self.window.is_some()) {
            since.window_bytes = since.window_bytes.min(step_bytes);
            limit_bytes = PAGE_BYTES.min(since.window_bytes / 2);
        }
        let message = match &self.wanted {
            Selection::Everything => Body::Scan {
                op,
                range,
                limit_bytes,
                is_streaming: true,
                order: None,
                skips_as_of_ms: None,
            },
            Selection::Parts(parts) => {
                let parts = parts[..].into();
                let since = self.since.map(Box::new);
                Body::Fetch { op, range, parts, held: Box::new(held), since, limit_bytes }
            }
        };
        env.cx.ask(self.from, self.row, self.deadline, message);
    }

    fn end(&self, env: &mut Env<'_>, fetched: Option<Fetched>) {
        finish(env, Subject::Partition(self.partition), Outcome::Fetched(fetched));
    }

    /// Reads the next page of local entries.
    fn read(&self, env: &mut Env<'_>, after: Option<&StoredKey>) {
        let (op, mut range, until) = (self.op, self.range.clone(), self.deadline);
        if let Some(after) = after {
            (range.start, range.after_start) = (after.as_bytes().clone(), true);
        }
        let largest =
            if self.is_dense && self.window.is_none() { READ_IF_DENSE } else { PAGE_BYTES };
        let limit_bytes = largest.min(env.state.bytes(self.partition));
        env.cx.emit(ScanSince::new(range, self.listed_since, limit_bytes).effect(op, until));
    }

    /// Whether the peer's records may enter, because they belong to no other history.
    fn admit(&self, env: &mut Env<'_>) -> bool {
        let name = (self.partition, self.keyspace);
        // A complete replica ignores the strong records of an incomplete one.
        let is_ignored = env.cx.is_complete(self.partition, env.cx.me().node)
            && !env.cx.is_complete(self.partition, self.from);
        let takes = if is_ignored { Takes::Nothing } else { Takes::Registers };
        !is_stamped(env.cx, name)
            || stamps::admit(env.cx, env.store, name, self.stamp.as_ref(), takes)
    }

    /// The partition may have moved away, and cleanup would miss entries stored now. Or the peer
    /// may have lost data since it responded.
    fn is_current(&self, cx: &Context) -> bool {
        cx.view().row_version(self.partition) == self.row && cx.holds(self.partition)
    }

    /// Verifies and stores a page. `next` is the resume key.
    fn store(
        &mut self,
        env: &mut Env<'_>,
        mut rows: Rows,
        next: Option<StoredKey>,
        digest: Digest,
        is_last: bool,
    ) {
        let is_within = |key: &StoredKey| self.range.contains(key.as_bytes());
        let is_intact = digest == Digest::of_rows(&rows)
            && rows.iter().map(|(key, _)| key).chain(&next).all(is_within)
            && rows.is_sorted_by(|(a, _), (b, _)| a < b);
        let has_value = |(_, record): &(_, Record)| record.versions().any(|it| it.value.is_some());
        let has_no_space = env.store.space().shortage(|| !rows.iter().any(has_value)).is_some();
        if !is_intact || has_no_space || env.store.log().failure().is_some() {
            return self.end(env, None);
        }
        let Stage::Asking { up_to } = &mut self.stage else { return };
        let next = next.or_else(|| up_to.take());
        let came: u64 = rows.iter().map(|(key, record)| row_weight(key, record) as u64).sum();
        let rules = env.store.rules(env.cx, self.partition);
        let divergence =
            self.floor_check.take().and_then(|check| check.finish(env.cx, &rules, &rows));
        // Each replica deletes the data of a retired id in its own time.
        self.fetched.divergence =
            divergence.filter(|found| !env.cx.view().catalog.is_retired(found.first.keyspace()));
        let mut purged = Vec::new();
        if let Some(settled) = &mut self.settled {
            let covered =
                settled.partition_point(|key| next.as_ref().is_none_or(|last| key <= last));
            purged.extend(settled.drain(..covered).filter(|key| {
                rows.binary_search_by(|(sent, _)| sent.cmp(key)).is_err()
                    && !env.cx.omits_gc(GcMutant::NoMirror)
            }));
        } else if !env.cx.omits_repair(RepairMutant::MergeBelowFloor) {
            rows.retain(|(_, record)| {
                !rules.is_settled_record(record) || rules.awaits_purge(record)
            });
        }
        self.fetched.bytes += came;
        self.fetched.received_bytes += came;
        self.fetched.rows += rows.len() as u64;
        self.fetched.next = next;
        for (key, record) in rows {
            let change = (self.change)(record);
            if !self.window.as_mut().is_some_and(|window| window.collect(env, &key, &change)) {
                self.apply(env, &key, change);
            }
        }
        for key in purged {
            self.apply(env, &key, Change::Mirror(None));
        }
        match &self.fetched.next {
            Some(last) if !is_last => {
                self.range.start = last.as_bytes().clone();
                self.range.after_start = true;
                self.deadline = env.cx.now().elapsed.saturating_add(FETCH_TIMEOUT);
            }
            _ => self.stop_receiving(env),
        }
    }

    fn apply(&mut self, env: &mut Env<'_>, key: &StoredKey, change: Change) {
        self.storing += 1;
        env.store.change(env.cx, key, change, Merged::Notify(self.op));
    }

    fn stop_receiving(&mut self, env: &mut Env<'_>) {
        self.stage = Stage::Storing;
        if self.storing == 0 && self.fetched.rows == 0 {
            return self.succeed(env);
        }
        // A crash must not keep a backfill without its marks and its journal's stamp.
        if self.window.is_some() && !env.store.all_is_durable(self.op) {
            self.storing += 1;
        }
        self.proceed(env);
    }

    /// Goes on once all pages have come, and all changes so far are durable.
    fn proceed(&mut self, env: &mut Env<'_>) {
        if self.storing > 0 || !matches!(self.stage, Stage::Storing) {
            return;
        }
        if self.window.as_ref().is_some_and(Window::has_rows) {
            return self.store_window(env);
        }
        if self.since.is_some() {
            // So that later listings can start after these records.
            env.cx.emit(ShardEffect::ReadSequence { op: self.op });
        }
        self.succeed(env);
    }

    fn succeed(&mut self, env: &mut Env<'_>) {
        let tree = env.store.trees().tree((self.keyspace, self.partition));
        let is_same = self.sum.is_some() && tree.and_then(|tree| tree.sum(Part::WHOLE)) == self.sum;
        let fetched = Fetched { is_same, ..core::mem::take(&mut self.fetched) };
        self.end(env, Some(fetched));
    }

    /// Gives up on the missing pages, and keeps those before them.
    fn cut_short(&mut self, env: &mut Env<'_>) {
        match self.stage {
            Stage::Asking { .. } if self.fetched.next.is_some() => self.stop_receiving(env),
            _ => self.end(env, None),
        }
    }
}

impl InFlight<Steps> for Fetch {
    fn partition(&self) -> Option<PartitionId> {
        Some(self.partition)
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        // The keyspace was truncated or dropped during the pull. Its rows cannot be stored, so the
        // pull would ask for them for as long as the peer has any.
        if env.cx.view().catalog.is_retired(self.keyspace) {
            return self.end(env, Some(Fetched::default()));
        }
        self.op = op;
        env.cx.wake_at(self.deadline, op);
        match self.wanted {
            Selection::Everything if self.settled.is_none() => {
                self.ask(env, None, 0, Listing::new(0));
            }
            _ => {
                let salt = env.cx.draw();
                let held =
                    if self.since.is_some() { Listing::wide(salt) } else { Listing::new(salt) };
                self.stage = Stage::Reading { held, read: 0 };
                self.read(env, None);
            }
        }
    }

    /// Adds a local page to the listing, and sends the request once the listing is large enough.
    fn on_page(&mut self, env: &mut Env<'_>, page: Result<ScanPage, StoreError>) {
        let (Ok(page), Stage::Reading { held, read }) = (page, &mut self.stage) else {
            return self.end(env, None);
        };
        let rules = env.store.rules(env.cx, self.partition);
        *read += page.examined_bytes;
        for (key, record) in &page.rows {
            let item = env.store.trees().item(key, record);
            if let (Selection::Parts(parts), Some(item)) = (&self.wanted, item)
                && !is_in(parts, item.key())
            {
                continue;
            }
            if let Some(window) = &mut self.window {
                window.listed.push(key.clone());
            }
            if let Some(check) = &mut self.floor_check {
                check.add_own(key, record);
            }
            match &mut self.settled {
                Some(settled) if rules.has_settled_version(record) => {
                    settled.push(key.detached());
                }
                _ => item.into_iter().for_each(|item| held.add(item, record.rank())),
            }
        }
        let keys = held.len() + self.settled.as_ref().map_or(0, Vec::len);
        let up_to = page.resume_after;
        // At a low rate, a large read would cause a long pause.
        let rate = env.cx.limits().repair_rate.unwrap_or(u64::MAX);
        let max_read = MAX_READ_BYTES.min(rate.saturating_mul(4));
        let is_late = env.cx.now().elapsed.saturating_add(FETCH_TIMEOUT / 2) >= self.deadline;
        let is_enough = self.is_dense || is_late || *read >= max_read || keys >= MAX_LISTED_KEYS;
        if up_to.is_some() && !is_enough {
            return self.read(env, up_to.as_ref());
        }
        let (held, read) = (core::mem::replace(held, Listing::new(0)).sorted(), *read);
        if let Some(last) = &up_to {
            self.range.end = Some([last.as_bytes().as_ref(), &[0]].concat().into());
        }
        self.ask(env, up_to, read, held);
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.from == node && matches!(self.stage, Stage::Asking { .. })
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        if !self.waits_for(from) {
            return;
        }
        if !self.is_current(env.cx) {
            return self.end(env, None);
        }
        let answer = match answer {
            Body::Stamped { standing, page, .. } => {
                self.stamp = standing.stamp;
                *page
            }
            page => page,
        };
        if !self.admit(env) {
            // Anti-entropy goes on with the other keyspaces. All other pulls need this one too.
            let skipped = Fetched { is_skipped: true, ..Fetched::default() };
            return self.end(env, (self.purpose == Purpose::Routine).then_some(skipped));
        }
        match answer {
            Body::ScanReply { rows, more, digest: Some(digest), .. } => {
                let next = rows.last().map(|(key, _)| key.clone()).filter(|_| more);
                if more && rows.is_empty() {
                    return self.end(env, None);
                }
                self.store(env, rows, next, digest, true);
            }
            Body::FetchReply { rows, up_to, digest, sum, window, .. } => {
                if let Some(page) = &window {
                    match page.start.cmp(&self.range.start) {
                        Ordering::Less => return, // It has come twice.
                        // The keys of a missing page would count as fetched, and as purged.
                        Ordering::Greater => return self.cut_short(env),
                        Ordering::Equal if page.is_source_late => env.cx.note_overload(),
                        Ordering::Equal => {}
                    }
                }
                self.sum = sum;
                self.store(env, rows, up_to, digest, window.is_none_or(|page| page.is_last));
            }
            _ => self.end(env, None),
        }
    }

    /// Fails the step, which is retried later.
    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, why: NoResponse) {
        if self.since.is_some()
            && matches!(why, NoResponse::Rejected(error) if error.kind == FailureKind::Invalid)
        {
            return finish(env, Subject::Partition(self.partition), Outcome::TargetLost);
        }
        self.cut_short(env);
    }

    /// Handles the result of storing one entry.
    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        self.storing -= 1;
        match result {
            Ok(()) => self.proceed(env),
            Err(_) => self.end(env, None),
        }
    }

    fn on_backfilled(&mut self, env: &mut Env<'_>, left_out: Result<Rows, StoreError>) {
        let (Ok(rows), Some(window)) = (left_out, &mut self.window) else {
            return self.end(env, None);
        };
        window.to_merge.extend(rows);
        self.proceed(env);
    }

    /// Times out the fetch. Local writes are awaited without a deadline.
    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if matches!(self.stage, Stage::Storing) {
            return;
        }
        if env.cx.now().elapsed < self.deadline {
            return env.cx.wake_at(self.deadline, self.op);
        }
        if self.waits_for(self.from) {
            env.cx.report_failed(self.from);
        }
        self.cut_short(env);
    }
}

/// Whether a key belongs to one of the sorted `parts`.
pub(super) fn is_in(mut parts: &[Part], key: KeyHash) -> bool {
    while let Some(level) = parts.first().map(|part| part.level()) {
        if parts.binary_search(&Part::of(key, level)).is_ok() {
            return true;
        }
        parts = &parts[parts.partition_point(|part| part.level() == level)..];
    }
    false
}
