//! Serves a peer's repair fetch.

use core::time::Duration;

use kvorum_merkle::{Held, Listing, Part};

use super::Outcome;
use super::fetch::is_in;
use crate::shard::common::{Common, Next, Requester};
use crate::shard::coordinator::scan::PAGE_BYTES;
use crate::shard::hints::HINTS_KEYSPACE;
use crate::shard::in_flight::InFlight;
use crate::shard::replica::NO_REPLICA;
use crate::shard::{Effect, Page, StoreError};
use crate::{Digest, FailureKind, KeyRange, Message, Op, Record, Rows, StoredKey, row_weight};

/// Maximum bytes read for one response.
const MAX_READ_BYTES: u64 = 16 << 20;

/// Scans a range for entries that the peer is missing.
#[derive(Debug)]
pub(in crate::shard) struct ReplicaFetch {
    op: Op,
    requester: Requester,
    range: KeyRange,
    parts: Vec<Part>,
    /// The peer's keys and versions.
    held: Listing,
    limit_bytes: u64,
    until: Duration,
    /// After this time, respond with the entries found so far.
    half_time: Duration,
    found: Rows,
    found_bytes: u64,
    read: u64,
    /// Number of keys that the peer has too. `is_behind` is set if one of them is newer there.
    shared: usize,
    is_behind: bool,
}

impl ReplicaFetch {
    pub(in crate::shard) fn new(
        requester: Requester,
        range: KeyRange,
        (mut parts, held): (Vec<Part>, Listing),
        limit_bytes: u32,
        until: Duration,
    ) -> Self {
        parts.sort_unstable();
        Self {
            op: Op::UNNAMED,
            requester,
            range,
            parts,
            held,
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

    fn read(&self, common: &mut Common) {
        let (op, range, until) = (self.op, self.range.clone(), self.until);
        // If the peer is missing many keys, the first page fills the response.
        let limit_bytes = if self.read == 0 { self.limit_bytes as u32 } else { PAGE_BYTES };
        common.emit(Effect::Scan { op, range, limit_bytes, until });
    }

    /// Whether the peer is missing this version of the key.
    fn is_lacking(&mut self, common: &Common, key: &StoredKey, record: &Record) -> bool {
        let Some(item) = common.trees.item(key, record) else { return true };
        if !is_in(&self.parts, item.key()) {
            return false;
        }
        let held = self.held.look(item, record.rank());
        self.shared += usize::from(held != Held::Nothing);
        self.is_behind |= matches!(held, Held::Newer | Held::Other);
        matches!(held, Held::Nothing | Held::Older | Held::Other)
    }
}

impl InFlight for ReplicaFetch {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        let now = common.now.elapsed;
        self.half_time = now.saturating_add(self.until.saturating_sub(now) / 2);
        let place = self.range.place().filter(|(keyspace, _)| *keyspace != HINTS_KEYSPACE);
        let is_held = place.is_some_and(|(_, partition)| common.holds(partition));
        let refused = (!is_held).then_some(NO_REPLICA);
        let is_reversed = || self.range.is_reversed().then_some("the range ends before it starts");
        if let Some(why) = refused.or_else(is_reversed) {
            common.reject_request(self.requester, FailureKind::Rejected, why);
            return common.end();
        }
        if common.all_is_durable(op) {
            self.read(common);
        }
    }

    fn on_stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        match result {
            Ok(()) => self.read(common),
            Err(error) => {
                common.reject_request(self.requester, error.kind(), &error.to_string());
                common.end();
            }
        }
    }

    fn on_scanned(&mut self, common: &mut Common, page: Result<Page, StoreError>) {
        let Page { rows, more } = match page {
            Ok(page) => page,
            Err(StoreError::TooLate) => return common.end(),
            Err(error) => {
                common.reject_request(self.requester, error.kind(), &error.to_string());
                return common.end();
            }
        };
        let mut last = rows.last().map(|(key, _)| key.clone()).filter(|_| more);
        for (key, record) in rows {
            let bytes = row_weight(&key, &record) as u64;
            self.read += bytes;
            if self.is_lacking(common, &key, &record) {
                self.found_bytes += bytes;
                self.found.push((key.clone(), record));
                if self.found_bytes >= self.limit_bytes {
                    last = Some(key);
                    break;
                }
            }
        }
        if let Some(last) = &last
            && self.found_bytes < self.limit_bytes
            && self.read < MAX_READ_BYTES
            && common.now.elapsed < self.half_time
        {
            (self.range.start, self.range.after_start) = (last.as_bytes().clone(), true);
            return self.read(common);
        }
        // The peer's listing covers the whole range, so unmatched keys are missing here.
        let is_behind = self.is_behind || last.is_none() && self.shared < self.held.len();
        if let (Some((_, partition)), true) = (self.range.place(), is_behind) {
            common.then(Next::Repair(Outcome::Wanted(self.requester.shard.node, partition)));
        }
        let (rows, op) = (core::mem::take(&mut self.found), self.requester.op);
        let digest = Digest::of_rows(&rows);
        let tree = self.range.place().and_then(|place| common.trees.tree(place));
        let sum = tree.and_then(|tree| tree.sum(Part::WHOLE));
        common
            .send(self.requester.shard, Message::FetchReply { op, rows, up_to: last, digest, sum });
        common.end();
    }
}
