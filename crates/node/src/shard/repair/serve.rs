//! Serves a peer's repair fetch.

use core::time::Duration;

use bytes::Bytes;
use kvorum_background::SLOT_BYTES;
use kvorum_cluster::StoreError;
use kvorum_merkle::{Held, Listing, Part};
use kvorum_record::{Digest, HINTS_KEYSPACE, KeyRange, Record, StoredKey};

use super::fetch::{MAX_READ_BYTES, is_in};
use super::targets::cap;
use crate::message::repair::{Since, WindowPage};
use crate::shard::context::{Context, Requester};
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::InFlight;
use crate::shard::replica::{Env, NO_REPLICA, Serving};
use crate::shard::store::StoreEvent;
use crate::shard::store::histories::stamps::send_page;
use crate::{Body, FailureKind, Op, RepairMutant, Rows, ScanPage, ScanSince, Work, row_weight};

/// A quarter of what the queue to a peer takes.
const MAX_WINDOW_BYTES: u32 = 4 << 20;

/// Scans a range for entries that the peer is missing.
#[derive(Debug)]
pub(crate) struct ReplicaFetch {
    op: Op,
    requester: Requester,
    range: KeyRange,
    parts: Vec<Part>,
    /// The peer's keys and versions.
    held: Listing,
    since: Since,
    limit_bytes: u64,
    until: Duration,
    /// After this time, respond with the entries found so far.
    half_time: Duration,
    found: Rows,
    found_bytes: u64,
    read: u64,
    /// Where the current page begins, and the size of the earlier ones.
    page_start: Bytes,
    sent_bytes: u64,
    /// Number of keys that the peer has too. `is_behind` is set if one of them is newer there.
    shared: usize,
    is_behind: bool,
}

impl ReplicaFetch {
    pub(crate) fn new(
        requester: Requester,
        range: KeyRange,
        (mut parts, held, since): (Vec<Part>, Listing, Since),
        limit_bytes: u32,
        until: Duration,
    ) -> Self {
        parts.sort_unstable();
        Self {
            op: Op::UNNAMED,
            requester,
            page_start: range.start.clone(),
            sent_bytes: 0,
            range,
            parts,
            held,
            since,
            limit_bytes: limit_bytes.clamp(1, PAGE_BYTES).into(),
            until,
            half_time: Duration::MAX,
            found: Rows::new(),
            found_bytes: 0,
            read: 0,
            shared: 0,
            is_behind: false,
        }
    }

    fn read(&self, cx: &mut Context) {
        // If the peer is missing many keys, the first page fills the response.
        let is_dense = self.read == 0 || self.since.window_bytes > 0;
        let limit_bytes = match is_dense {
            true => self.limit_bytes as u32,
            false => PAGE_BYTES.min(cx.slots(Work::Source) * SLOT_BYTES),
        };
        cx.note_read_for_peer(limit_bytes.max(self.since.window_bytes) / SLOT_BYTES);
        let since = if cx.uses_cursors() { self.since.sequence } else { 0 };
        cx.emit(ScanSince::new(self.range.clone(), since, limit_bytes).effect(self.op, self.until));
    }

    fn send(&mut self, env: &mut Env<'_>, up_to: Option<StoredKey>, is_last: bool) {
        let rows = core::mem::take(&mut self.found);
        self.sent_bytes += core::mem::take(&mut self.found_bytes);
        let digest = Digest::of_rows(&rows);
        let tree = self.range.place().and_then(|place| env.store.trees().tree(place));
        let sum = tree.and_then(|tree| tree.sum(Part::WHOLE));
        let mut window = None;
        // To say that this node's requests are late, a single page is sent as a window of one.
        let is_source_late = env.cx.are_requests_late();
        if self.since.window_bytes > 0 || is_source_late {
            let start = self.page_start.clone();
            window = Some(Box::new(WindowPage { start, is_last, is_source_late }));
        }
        let page = Body::FetchReply { op: self.requester.op, rows, up_to, digest, sum, window };
        send_page(env.cx, env.store, self.requester, self.range.place(), page);
    }

    /// Whether the peer is missing this version of the key.
    fn is_lacking(&mut self, env: &Env<'_>, key: &StoredKey, record: &Record) -> bool {
        let Some(item) = env.store.trees().item(key, record) else { return true };
        if !is_in(&self.parts, item.key()) {
            return false;
        }
        let held = self.held.look(item, record.rank());
        self.shared += usize::from(held != Held::Nothing);
        self.is_behind |= matches!(held, Held::Newer | Held::Other);
        matches!(held, Held::Nothing | Held::Older | Held::Other)
    }
}

impl InFlight<Serving> for ReplicaFetch {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        let now = env.cx.now().elapsed;
        self.half_time = now.saturating_add(self.until.saturating_sub(now) / 2);
        let place = self.range.place().filter(|(keyspace, _)| *keyspace != HINTS_KEYSPACE);
        let is_held = place.is_some_and(|(_, partition)| env.cx.holds(partition));
        let refused = (!is_held).then_some(NO_REPLICA);
        let is_reversed = || self.range.is_reversed().then_some("the range ends before it starts");
        if let Some(why) = refused.or_else(is_reversed) {
            env.cx.reject_request(self.requester, FailureKind::Rejected, why);
            return env.cx.end();
        }
        if self.since.target.is_some_and(|target| cap(env.cx, target) < target.sequence)
            && !env.cx.omits_repair(RepairMutant::TargetNotChecked)
        {
            let why = "has lost writes since the pull began; start it again";
            env.cx.reject_request(self.requester, FailureKind::Invalid, why);
            return env.cx.end();
        }
        if env.cx.omits_repair(RepairMutant::FetchWithoutWait) || env.store.all_is_durable(op) {
            self.read(env.cx);
        }
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        match result {
            Ok(()) => self.read(env.cx),
            Err(error) => env.cx.fail_request(self.requester, &error),
        }
    }

    fn on_page(&mut self, env: &mut Env<'_>, page: Result<ScanPage, StoreError>) {
        let ScanPage { rows, resume_after: mut last, examined_bytes } = match page {
            Ok(page) => page,
            Err(StoreError::TooLate) => return env.cx.end(),
            Err(error) => return env.cx.fail_request(self.requester, &error),
        };
        self.read += examined_bytes;
        for (key, record) in rows {
            if self.is_lacking(env, &key, &record) {
                self.found_bytes += row_weight(&key, &record) as u64;
                self.found.push((key.clone(), record));
                if self.found_bytes >= self.limit_bytes && self.since.window_bytes == 0 {
                    last = Some(key);
                    break;
                }
            }
        }
        // The window is queued here, and the receiver may have far more memory than this node.
        let own_limit = env.cx.config().window_bytes.clamp(1, MAX_WINDOW_BYTES);
        let window_bytes = self.since.window_bytes.min(own_limit).into();
        if let Some(last) = &last
            && self.sent_bytes + self.found_bytes < self.limit_bytes.max(window_bytes)
            && self.read < MAX_READ_BYTES
            && env.cx.now().elapsed < self.half_time
        {
            if window_bytes > 0 && self.found_bytes > self.limit_bytes / 2 {
                self.send(env, Some(last.clone()), false);
                self.page_start = last.as_bytes().clone();
            }
            (self.range.start, self.range.after_start) = (last.as_bytes().clone(), true);
            return self.read(env.cx);
        }
        // If the scan has skipped nothing, the unmatched keys of the listing are missing here.
        let is_behind = self.is_behind || last.is_none() && self.shared < self.held.len();
        if is_behind
            && self.since.sequence == 0
            && let Some((_, partition)) = self.range.place()
        {
            env.store.raise(env.cx, StoreEvent::Differs(self.requester.shard.node, partition));
        }
        self.send(env, last, true);
        env.cx.end();
    }
}
