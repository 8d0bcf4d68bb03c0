//! Serves reads, writes and scans for other coordinators, as a replica or as a fallback.

pub(crate) mod acceptor;
pub(crate) mod clocks;
mod journal;
pub(crate) mod standings;

use core::convert::Infallible;
use core::time::Duration;

use kvorum_cluster::{Mode, Replica, Report, StoreError};
use kvorum_hints::Kind;
use kvorum_record::{Digest, HINTS_KEYSPACE, KeyRange, NodeId, Record, StoredKey, digest_of_dot};
use kvorum_vclock::Timestamp;

use super::io::{ScanPage, ScanSince, oldest_tombstone};
use crate::message::RangeOrder;
use crate::shard::context::{Context, Requester};
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::{InFlight, Layer, LayerEnv};
use crate::shard::store::StoreEvent;
use crate::shard::store::gaps::SkippingRead;
use crate::shard::store::histories::stamps::send_page;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::{Merged, Missed};
use crate::shard::store::versions::CachedVersion;
use crate::shard::store::write::TOO_OLD;
use crate::{Body, FailureKind, LogSeq, Op, Page, ShardEffect};
use acceptor::Voter;

pub(crate) const NO_REPLICA: &str = "holds no replica of that partition";
pub(crate) const OTHER_MODE: &str = "has that keyspace in another mode";
const NO_SUCH_REPLICA: &str = "does not know that node as a replica of that partition";
/// The reason why a recovering replica rejects reads.
pub(crate) const RECOVERING: &str = "recovering: may have lost acknowledged writes";

pub(crate) type Env<'a> = LayerEnv<'a, Serving>;

/// The layer of the operations that answer a peer.
#[derive(Debug, Default)]
pub(crate) struct Serving {
    /// The journal entries that were stored although the disk rejects deletes.
    last_entries_bytes: usize,
}

impl Layer for Serving {
    type Child = Infallible;
    type Event = Infallible;
}

/// A record sent to a replica.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) key: StoredKey,
    pub(crate) record: Record,
    /// The timestamp to check for clock drift, if it was minted for this write.
    pub(crate) minted: Option<Timestamp>,
}

/// Merges a coordinator's record into the stored one, and responds once the result is durable.
pub(crate) fn write_replica(
    env: &mut Env<'_>,
    requester: Requester,
    write: Write,
    fallback_for: Option<NodeId>,
) {
    let Write { key, record, minted } = write;
    let holder = fallback_for.unwrap_or(env.cx.me().node);
    if !env.cx.view().replicas(key.partition()).any(|replica| replica.id == holder) {
        let why = if fallback_for.is_some() { NO_SUCH_REPLICA } else { NO_REPLICA };
        return env.cx.reject_request(requester, FailureKind::Rejected, why);
    }
    if let Err(failure) = env.cx.admit_keyspace(key.keyspace()) {
        return env.cx.send(requester.shard, Body::Refused { op: requester.op, failure });
    }
    let mode = env.cx.view().catalog.by_storage_id(key.keyspace()).map(|keyspace| keyspace.mode);
    if mode.is_some_and(|mode| record.is_causal() != (mode == Mode::Causal)) {
        return env.cx.reject_request(requester, FailureKind::Invalid, OTHER_MODE);
    }
    // Old records are accepted regardless of their timestamp, or they could never be repaired.
    // The clock still does not advance beyond the drift limit.
    let time = minted.unwrap_or_else(|| record.time());
    let unix_ms = env.cx.now().unix_ms;
    if let Err(error) = env.cx.clock().observe(time, unix_ms)
        && minted.is_some()
    {
        if let kvorum_vclock::Error::ClockDrift { ahead_ms, .. } = error {
            env.cx.report(Report::ClockDrift { from: requester.shard.node, ahead_ms });
        }
        return env.cx.reject_request(requester, FailureKind::Rejected, &error.to_string());
    }
    // An incomplete replica may not know yet which period is closed.
    let is_incomplete = |replica: Replica| replica.id == env.cx.me().node && !replica.is_complete();
    if minted.is_some()
        && env.store.is_fenced(env.cx, &record, minted)
        && env.cx.view().replicas(key.partition()).any(is_incomplete)
    {
        return env.cx.reject_request(requester, FailureKind::Rejected, TOO_OLD);
    }
    // An import can be older than its siblings. The merge would then take it for an old
    // sibling, and acknowledge the write without it.
    if fallback_for.is_none()
        && time < record.time()
        && env.store.is_closed(env.cx, key.partition(), time)
    {
        return env.cx.reject_request(requester, FailureKind::Rejected, TOO_OLD);
    }
    let then = Merged::Reply(requester);
    match fallback_for.filter(|target| *target != env.cx.me().node) {
        Some(target) => {
            let missed = Missed { target, key, record, minted, kind: Kind::Owed, then };
            env.store.raise(env.cx, StoreEvent::Missed(missed));
        }
        None => env.store.merge(env.cx, &key, record, then),
    }
}

/// Relays a write to other replicas in this data centre, which respond directly to the
/// coordinator.
pub(crate) fn relay(cx: &mut Context, coordinator: Requester, write: &Write, to: &[NodeId]) {
    let replicas = cx.view().replicas(write.key.partition()).map(|replica| replica.id);
    // Skip nodes that are not replicas in this view. A sender with a different layout was
    // rejected earlier.
    let asked = replicas.filter(|id| to.contains(id) && *id != cx.me().node);
    for node in asked.collect::<Vec<_>>() {
        let key = write.key.clone();
        let record = write.record.clone();
        let minted = write.minted;
        let Requester { shard: coordinator, op, row } = coordinator;
        let message = Body::Relayed { coordinator, op, key, record, minted };
        cx.ask(node, row, Duration::MAX, message);
    }
}

/// Whether the cached versions show that a read would find the coordinator's record.
pub(crate) fn has_same_version(env: &Env<'_>, key: &StoredKey, known: Digest) -> bool {
    let Some(CachedVersion::Lww(dot, _)) = env.store.cached_version(env.cx, key) else {
        return false;
    };
    digest_of_dot(dot) == known && env.cx.is_complete(key.partition(), env.cx.me().node)
}

/// Responds to a read, omitting the record if it matches the coordinator's digest.
pub(crate) fn respond_to_read(
    cx: &mut Context,
    Requester { shard, op, .. }: Requester,
    record: Option<Record>,
    known: Option<Digest>,
) {
    let is_same = known.is_some() && record.as_ref().map(Record::digest) == known;
    let same = Body::ReadSame { op };
    cx.send(shard, if is_same { same } else { Body::ReadReply { op, record } });
}

/// Reads a record for a coordinator.
#[derive(Debug)]
pub(crate) struct ReplicaRead {
    pub(crate) requester: Requester,
    pub(crate) key: StoredKey,
    /// The digest of the coordinator's own record.
    pub(crate) known: Option<Digest>,
    /// The coordinator's deadline.
    pub(crate) until: Duration,
    pub(crate) settled_at: Option<LogSeq>,
}

impl InFlight<Serving> for ReplicaRead {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        let Self { requester, known, until, .. } = *self;
        let refused = if env.cx.view().is_silent(self.key.partition()) {
            Some(RECOVERING)
        } else {
            (!env.cx.holds(self.key.partition())).then_some(NO_REPLICA)
        };
        if let Some(why) = refused {
            env.cx.reject_request(requester, FailureKind::Rejected, why);
            return env.cx.end();
        }
        if let Some((Some(record), seq)) = env.store.overlay().newest(&self.key) {
            // Only a local read gets here, because admission rejects peers. The record will never
            // become durable.
            if let Some(error) = env.store.log().failure().cloned() {
                return env.cx.fail_request(requester, &error);
            }
            match env.store.readable(env.cx, &self.key, record.clone()) {
                Some(record) => {
                    env.store.log_mut().wait(seq, AfterDurable::Read { requester, record, known });
                }
                None => respond_to_read(env.cx, requester, None, known),
            }
            return env.cx.end();
        }
        env.cx.emit(ShardEffect::Load { op, key: self.key.clone(), until });
    }

    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        match found {
            Ok(_) if env.cx.is_superseded(self.key.keyspace()) => {
                env.cx
                    .send(self.requester.shard, Body::ReplicaSetChanged { op: self.requester.op });
            }
            Ok(record) => {
                let before = (self.requester.row, self.settled_at);
                env.store.cache_loaded(env.cx, before, &self.key, record.as_ref());
                let record =
                    record.and_then(|record| env.store.readable(env.cx, &self.key, record));
                respond_to_read(env.cx, self.requester, record, self.known);
            }
            Err(StoreError::TooLate) => {}
            Err(error) => return env.cx.fail_request(self.requester, &error),
        }
        env.cx.end();
    }
}

/// The page that another node asks for, as in [`Body::Scan`].
#[derive(Debug)]
pub(crate) struct PageRequest {
    pub(crate) range: KeyRange,
    pub(crate) limit_bytes: u32,
    /// Whether the scan is for a full resync, in which case the response includes a digest.
    pub(crate) is_streaming: bool,
    pub(crate) order: Option<RangeOrder>,
    pub(crate) skips_as_of_ms: Option<u64>,
}

/// Scans a range for another node.
#[derive(Debug)]
pub(crate) struct ReplicaScan {
    op: Op,
    requester: Requester,
    asked: PageRequest,
    /// The sender's deadline.
    until: Duration,
    /// Set if the records are votes in a client's scan of a strong keyspace.
    voter: Option<Voter>,
    /// Set if the read of the engine may skip gaps.
    skipping: Option<SkippingRead>,
}

impl ReplicaScan {
    pub(crate) fn new(requester: Requester, asked: PageRequest, until: Duration) -> Self {
        Self { op: Op::UNNAMED, requester, asked, until, voter: None, skipping: None }
    }

    fn read(&mut self, env: &mut Env<'_>) {
        let PageRequest { limit_bytes, order, skips_as_of_ms, .. } = self.asked;
        let scan = ScanSince::new(self.asked.range.clone(), 0, limit_bytes.clamp(1, PAGE_BYTES));
        let mut scan = scan.in_order(order, env.cx.unix_ms());
        self.skipping = skips_as_of_ms.map(|as_of_ms| env.store.skip_gaps(&mut scan, as_of_ms));
        env.cx.emit(scan.effect(self.op, self.until));
    }
}

impl InFlight<Serving> for ReplicaScan {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        let place = self.asked.range.place().filter(|(keyspace, _)| *keyspace != HINTS_KEYSPACE);
        let refused = match place.map(|(_, id)| id).filter(|id| env.cx.holds(*id)) {
            None => Some(NO_REPLICA),
            // A resync needs the data here even if it may be incomplete.
            Some(id) if !self.asked.is_streaming && env.cx.view().is_silent(id) => Some(RECOVERING),
            Some(_) => self.asked.range.is_reversed().then_some("the range ends before it starts"),
        };
        if let Some(why) = refused {
            env.cx.reject_request(self.requester, FailureKind::Rejected, why);
            return env.cx.end();
        }
        let is_vote =
            |(id, _): &_| !self.asked.is_streaming && env.cx.view().catalog.is_strong(*id);
        self.voter = place.filter(is_vote).map(|place| Voter::new(env.cx, env.store, place));
        if !self.asked.is_streaming || env.store.all_is_durable(op) {
            self.read(env);
        }
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        match result {
            Ok(()) => self.read(env),
            Err(error) => env.cx.fail_request(self.requester, &error),
        }
    }

    fn on_page(&mut self, env: &mut Env<'_>, page: Result<ScanPage, StoreError>) {
        self.on_scanned(env, page.map(ScanPage::into_page));
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        let is_superseded = !self.asked.is_streaming
            && self.asked.range.place().is_some_and(|(id, _)| env.cx.is_superseded(id));
        match page {
            Ok(_) if is_superseded || self.voter.is_some_and(|voter| !voter.is_current(env.cx)) => {
                let Requester { shard, op, .. } = self.requester;
                env.cx.send(shard, Body::ReplicaSetChanged { op });
            }
            Ok(mut page) => {
                if let Some(read) = &self.skipping {
                    env.store.learn_gaps(env.cx, read, &page);
                }
                let has_skipped = self.skipping.as_ref().is_some_and(|read| read.skips);
                self.voter.iter().for_each(|voter| voter.mask(env.cx, env.store, &mut page));
                let Page { mut rows, more } = page;
                for (key, record) in rows.iter_mut().filter(|_| !self.asked.is_streaming) {
                    *record = env
                        .store
                        .readable(env.cx, key, record.clone())
                        .unwrap_or_else(oldest_tombstone);
                }
                let digest = self.asked.is_streaming.then(|| Digest::of_rows(&rows));
                let op = self.requester.op;
                let place = self.asked.range.place().filter(|_| self.asked.is_streaming);
                let page = Body::ScanReply { op, rows, more, digest, has_skipped };
                send_page(env.cx, env.store, self.requester, place, page);
            }
            Err(StoreError::TooLate) => {}
            Err(error) => return env.cx.fail_request(self.requester, &error),
        }
        env.cx.end();
    }
}
