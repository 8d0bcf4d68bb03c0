//! Serves a journal's leader, which reads and proposes many registers at a time.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_record::{KeyspaceId, Record, StoredKey};
use kvorum_register::Term;
use kvorum_ring::PartitionId;

use super::acceptor::Voter;
use super::{Env, PAGE_BYTES, Serving};
use crate::message::RangeOrder;
use crate::message::batch::NONE_NEWER;
use crate::message::history::WriteStamp;
use crate::message::strong::{Access, JournalRequest, Reply};
use crate::shard::context::Requester;
use crate::shard::operation::InFlight;
use crate::shard::store::histories::stamps::{self, Takes};
use crate::shard::store::overlay::{Merged, Waiter};
use crate::shard::store::rules::Change;
use crate::{Body, FailureKind, Op, Page, RangeRead, RequestError, Rows, ScanPage, ScanSince};

/// A get loads the keys that could take this much at a time.
const LOAD_BYTES: usize = 16 << 20;
/// Its response ends with the record that reaches this size.
const RESPONSE_BYTES: usize = 1 << 20;
/// What a shard stores of entries after its disk has begun to reject deletes.
const LAST_ENTRIES_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct JournalAccess {
    op: Op,
    requester: Requester,
    place: (KeyspaceId, PartitionId),
    voter: Voter,
    term: Term,
    /// `None` once it has begun.
    access: Option<Access>,
    keys: Vec<StoredKey>,
    /// The number of keys whose load has begun.
    asked: usize,
    found: Rows,
    /// The keys that are not loaded or stored yet.
    waiting: usize,
}

impl JournalAccess {
    pub(super) fn new(
        env: &Env<'_>,
        requester: Requester,
        key: &StoredKey,
        request: JournalRequest,
    ) -> Self {
        let place = (key.keyspace(), key.partition());
        Self {
            op: Op::UNNAMED,
            requester,
            place,
            voter: Voter::new(env.cx, env.store, place),
            term: request.term,
            access: Some(request.access),
            keys: Vec::new(),
            asked: 0,
            found: Rows::new(),
            waiting: 0,
        }
    }

    fn begin(&mut self, env: &mut Env<'_>, access: Access) {
        let (storage_id, partition) = self.place;
        match access {
            Access::Get(keys) => {
                self.keys =
                    keys.iter().map(|key| StoredKey::new(storage_id, partition, key)).collect();
                self.load(env);
            }
            Access::Scan(range) => {
                let order = RangeOrder {
                    reverse: range.reverse,
                    limit_rows: range.limit.unwrap_or(u32::MAX),
                };
                let read = RangeRead { start: range.start, end: range.end, ..RangeRead::default() };
                let mut scan = ScanSince::new(read.key_range(storage_id, partition), 0, PAGE_BYTES);
                scan.allows_summaries = range.omits_values;
                env.cx.emit(
                    scan.in_order(Some(order), env.cx.unix_ms()).effect(self.op, Duration::MAX),
                );
            }
            Access::Accept { rows, stamp, uses_reserve } => {
                if let Some(shortage) = shortage(env, &rows, uses_reserve) {
                    env.cx.refuse(self.requester, shortage);
                    return env.cx.end();
                }
                if !self.admit(env, stamp) {
                    let why = "does not have the leader's history of that journal";
                    env.cx.reject_request(self.requester, FailureKind::Rejected, why);
                    return env.cx.end();
                }
                if rows.is_empty() && env.store.all_is_durable(self.op) {
                    return self.on_stored(env, Ok(()));
                }
                self.waiting = rows.len();
                for (key, record) in rows {
                    env.store.change(env.cx, &key, Change::Accept(record), Merged::Notify(self.op));
                }
            }
        }
    }

    fn admit(&self, env: &mut Env<'_>, stamp: Option<WriteStamp>) -> bool {
        let name = (self.place.1, self.place.0);
        match stamp {
            Some(WriteStamp::Short(short)) => stamps::admit_short(env.cx, env.store, name, short),
            Some(WriteStamp::Whole(whole)) => {
                stamps::admit(env.cx, env.store, name, Some(&whole), Takes::Registers)
            }
            None => true,
        }
    }

    fn load(&mut self, env: &mut Env<'_>) {
        let keyspace = env.cx.view().catalog.by_storage_id(self.place.0);
        let pair_bytes = env.cx.pair_bytes(keyspace.map_or(self.place.0, |keyspace| keyspace.id));
        self.waiting = LOAD_BYTES.div_ceil(pair_bytes).min(self.keys.len() - self.asked);
        self.asked += self.waiting;
        for index in self.asked - self.waiting..self.asked {
            let waiter = || Waiter::Nth(self.op, index);
            if let Some((stored, _)) =
                env.store.newest_or_wait(env.cx, &self.keys[index], waiter, true)
            {
                self.on_nth_base(env, index, Ok(stored));
            }
        }
    }

    fn is_valid(&self) -> bool {
        match &self.access {
            Some(Access::Get(keys)) => !keys.is_empty(),
            Some(Access::Accept { rows, .. }) => rows.iter().all(|(key, record)| {
                (key.keyspace(), key.partition()) == self.place && record.is_strong()
            }),
            _ => true,
        }
    }

    fn later_term(&self, env: &Env<'_>) -> Option<Term> {
        Some(env.store.register(self.place.1)?.promised()).filter(|promised| *promised > self.term)
    }

    fn finish(&self, env: &mut Env<'_>, result: Result<Body, StoreError>) {
        let Requester { shard, op, .. } = self.requester;
        match (result, self.later_term(env)) {
            _ if !self.voter.is_current(env.cx) => {
                env.cx.send(shard, Body::ReplicaSetChanged { op });
            }
            (Ok(page @ Body::ScanReply { .. }), _) => {
                stamps::send_page(env.cx, env.store, self.requester, Some(self.place), page);
            }
            (Ok(response), _) => env.cx.send(shard, response),
            (Err(_), Some(later)) => env.cx.reply(self.requester, Reply::Refused(later)),
            (Err(error), None) => return env.cx.fail_request(self.requester, &error),
        }
        env.cx.end();
    }

    fn page(&self, Page { rows, more }: Page) -> Body {
        Body::ScanReply { op: self.requester.op, rows, more, digest: None, has_skipped: false }
    }
}

impl InFlight<Serving> for JournalAccess {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        if !self.is_valid() {
            env.cx.reject_request(
                self.requester,
                FailureKind::Invalid,
                "cannot decode the request",
            );
            return env.cx.end();
        }
        env.store
            .with_register(env.cx, self.place.1, |register, out| register.promise(self.term, out));
        if self.later_term(env).is_some() {
            return self.finish(env, Err(StoreError::TooLate));
        }
        // A read waits until the promise is durable. The leader's own already is.
        if matches!(self.access, Some(Access::Accept { .. }))
            || self.requester.shard == env.cx.me()
            || env.store.all_is_durable(op)
        {
            self.on_stored(env, Ok(()));
        }
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        match (result, self.access.take()) {
            (Ok(()), Some(access)) => self.begin(env, access),
            (Ok(()), None) if self.waiting > 1 => self.waiting -= 1,
            (result, _) => self.finish(
                env,
                result.map(|()| Body::WriteReply { op: self.requester.op, newest: NONE_NEWER }),
            ),
        }
    }

    fn on_nth_base(
        &mut self,
        env: &mut Env<'_>,
        index: usize,
        stored: Result<Option<Record>, StoreError>,
    ) {
        match stored {
            Ok(stored) => {
                self.found.extend(stored.map(|record| (self.keys[index].clone(), record)));
            }
            Err(error) => return self.finish(env, Err(error)),
        }
        self.waiting -= 1;
        if self.waiting > 0 {
            return;
        }
        self.found.sort_by(|a, b| a.0.cmp(&b.0));
        let mut bytes = 0;
        let last = self.found.iter().position(|(_, record)| {
            bytes += record.as_bytes().len();
            bytes >= RESPONSE_BYTES
        });
        match last {
            Some(last) => self.found.truncate(last + 1),
            None if self.asked < self.keys.len() => return self.load(env),
            None => {}
        }
        let rows = core::mem::take(&mut self.found);
        self.finish(env, Ok(self.page(Page { rows, more: last.is_some() })));
    }

    fn on_page(&mut self, env: &mut Env<'_>, page: Result<ScanPage, StoreError>) {
        self.finish(env, page.map(|page| self.page(page.into_page())));
    }
}

/// Why the disk cannot take a write. Reads wait for the entry in flight, and for a new leader's
/// first, so a few entries are stored even without room for deletes.
fn shortage(env: &mut Env<'_>, rows: &Rows, uses_reserve: bool) -> Option<RequestError> {
    let Some(shortage) = env.store.space().shortage(|| uses_reserve) else {
        env.state.last_entries_bytes = 0;
        return None;
    };
    // A new leader proposes the last entry together with the head. More records are a flush.
    if rows.len() <= 2 && uses_reserve && env.state.last_entries_bytes < LAST_ENTRIES_BYTES {
        for (key, record) in rows {
            env.state.last_entries_bytes += key.key().len() + record.as_bytes().len();
        }
        return None;
    }
    Some(shortage)
}
