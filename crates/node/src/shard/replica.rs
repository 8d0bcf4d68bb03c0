//! Serves reads, writes and scans for other coordinators, as a replica or as a fallback.

use core::time::Duration;

use kvorum_hints::Kind;
use kvorum_vclock::{Dot, Timestamp};

use super::common::{Common, Next, Requester};
use super::coordinator::scan::PAGE_BYTES;
use super::hints::{HINTS_KEYSPACE, Missed};
use super::in_flight::InFlight;
use super::store::log::AfterDurable;
use super::store::overlay::Merged;
use super::store::versions::CachedVersion;
use super::strong::Voter;
use super::{Effect, Page, Report, StoreError};
use crate::data::record::digest_of_dot;
use crate::{
    ActorId, Digest, FailureKind, KeyRange, Message, Mode, NodeId, Op, Record, Replica, StoredKey,
};

pub(super) const NO_REPLICA: &str = "holds no replica of that partition";
const NO_SUCH_REPLICA: &str = "does not know that node as a replica of that partition";
/// The reason why a recovering replica rejects reads.
pub(super) const RECOVERING: &str = "recovering: may have lost acknowledged writes";

/// The reason why a write from a closed period is rejected.
pub(super) const TOO_OLD: &str = "the write is older than the garbage collection grace period \
    (--gc-grace); check the coordinator's clock";

/// A record sent to a replica.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) key: StoredKey,
    pub(super) record: Record,
    /// The timestamp to check for clock drift, if it was minted for this write.
    pub(super) minted: Option<Timestamp>,
}

impl Common {
    /// Merges a coordinator's record into the stored one, and responds once the result is durable.
    pub(super) fn write_replica(
        &mut self,
        requester: Requester,
        write: Write,
        stand_in_for: Option<NodeId>,
    ) {
        let Write { key, record, minted } = write;
        let holder = stand_in_for.unwrap_or(self.me.node);
        if !self.view.replicas(key.partition()).any(|replica| replica.id == holder) {
            let why = if stand_in_for.is_some() { NO_SUCH_REPLICA } else { NO_REPLICA };
            return self.reject_request(requester, FailureKind::Rejected, why);
        }
        if let Err(failure) = self.admit_keyspace(key.keyspace()) {
            return self.send(requester.shard, Message::Refused { op: requester.op, failure });
        }
        let mode = self.view.catalog.by_storage_id(key.keyspace()).map(|keyspace| keyspace.mode);
        if mode.is_some_and(|mode| record.is_causal() != (mode == Mode::Causal)) {
            let why = "has that keyspace in another mode";
            return self.reject_request(requester, FailureKind::Invalid, why);
        }
        // Old records are accepted regardless of their timestamp, or they could never be repaired.
        // The clock still does not advance beyond the drift limit.
        let time = minted.unwrap_or_else(|| record.time());
        if let Err(error) = self.clock.observe(time, self.now.unix_ms)
            && minted.is_some()
        {
            if let kvorum_vclock::Error::ClockDrift { ahead_ms, .. } = error {
                self.report(Report::ClockDrift { from: requester.shard.node, ahead_ms });
            }
            return self.reject_request(requester, FailureKind::Rejected, &error.to_string());
        }
        // An incomplete replica may not know yet which period is closed.
        let is_incomplete = |it: Replica| it.id == self.me.node && !it.is_complete();
        if minted.is_some()
            && self.is_fenced(&record, minted)
            && self.view.replicas(key.partition()).any(is_incomplete)
        {
            return self.reject_request(requester, FailureKind::Rejected, TOO_OLD);
        }
        // An import can be older than its siblings. The merge would then take it for an old
        // sibling, and acknowledge the write without it.
        if stand_in_for.is_none() && time < record.time() && self.is_closed(key.partition(), time) {
            return self.reject_request(requester, FailureKind::Rejected, TOO_OLD);
        }
        let then = Merged::Reply(requester);
        match stand_in_for.filter(|target| *target != self.me.node) {
            Some(target) => {
                let kind = Kind::Owed;
                self.then(Next::KeepHint(Missed { target, key, record, minted, kind, then }));
            }
            None => self.merge(&key, record, then),
        }
    }

    /// Relays a write to other replicas in this data centre, which respond directly to the
    /// coordinator.
    pub(super) fn relay(&mut self, coordinator: Requester, write: &Write, to: &[NodeId]) {
        let replicas = self.view.replicas(write.key.partition()).map(|replica| replica.id);
        // Skip nodes that are not replicas in this view. A sender with a different layout was
        // rejected earlier.
        let asked = replicas.filter(|id| to.contains(id) && *id != self.me.node);
        for node in asked.collect::<Vec<_>>() {
            let (key, record, minted) = (write.key.clone(), write.record.clone(), write.minted);
            let Requester { shard: coordinator, op, row } = coordinator;
            let message = Message::Relayed { coordinator, op, key, record, minted };
            self.ask(node, row, Duration::MAX, message);
        }
    }

    /// Whether the cached versions show that a read would find the coordinator's record.
    pub(super) fn has_same_version(&self, key: &StoredKey, known: Digest) -> bool {
        let partition = key.partition();
        let Some(CachedVersion::Lww(dot, _)) = self.cached_version(key) else { return false };
        digest_of_dot(dot) == known
            && self.view.replicas(partition).any(|it| it.id == self.me.node && it.is_complete())
    }

    /// Responds to a read, omitting the record if it matches the coordinator's digest.
    pub(super) fn respond_to_read(
        &mut self,
        Requester { shard, op, .. }: Requester,
        record: Option<Record>,
        known: Option<Digest>,
    ) {
        let is_same = known.is_some() && record.as_ref().map(Record::digest) == known;
        let same = Message::ReadSame { op };
        self.send(shard, if is_same { same } else { Message::ReadReply { op, record } });
    }
}

/// Reads a record for a coordinator.
#[derive(Debug)]
pub(super) struct ReplicaRead {
    pub(super) requester: Requester,
    pub(super) key: StoredKey,
    /// The digest of the coordinator's own record.
    pub(super) known: Option<Digest>,
    /// The coordinator's deadline.
    pub(super) until: Duration,
}

impl InFlight for ReplicaRead {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        let Self { requester, known, until, .. } = *self;
        let refused = match () {
            () if common.view.is_silent(self.key.partition()) => Some(RECOVERING),
            () if !common.holds(self.key.partition()) => Some(NO_REPLICA),
            () => None,
        };
        if let Some(why) = refused {
            common.reject_request(requester, FailureKind::Rejected, why);
            return common.end();
        }
        if let Some((Some(record), seq)) = common.overlay.newest(&self.key) {
            // Only a local read gets here, because admission rejects peers. The record will never
            // become durable.
            if let Some(error) = common.log.failure().cloned() {
                common.reject_request(requester, error.kind(), &error.to_string());
                return common.end();
            }
            match common.readable(&self.key, record.clone()) {
                Some(record) => {
                    common.log.wait(seq, AfterDurable::Read { requester, record, known });
                }
                None => common.respond_to_read(requester, None, known),
            }
            return common.end();
        }
        common.emit(Effect::Load { op, key: self.key.clone(), until });
    }

    fn on_loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        match found {
            Ok(record) => {
                let record = record.and_then(|record| common.readable(&self.key, record));
                common.respond_to_read(self.requester, record, self.known);
            }
            Err(StoreError::TooLate) => {}
            Err(error) => common.reject_request(self.requester, error.kind(), &error.to_string()),
        }
        common.end();
    }
}

/// Scans a range for another node.
#[derive(Debug)]
pub(super) struct ReplicaScan {
    op: Op,
    requester: Requester,
    range: KeyRange,
    limit_bytes: u32,
    /// Whether the scan is for a full resync, in which case the response includes a digest.
    fetches: bool,
    /// The sender's deadline.
    until: Duration,
    /// Set if the records are votes in a client's scan of a strong keyspace.
    voter: Option<Voter>,
}

impl ReplicaScan {
    pub(super) fn new(
        requester: Requester,
        range: KeyRange,
        limit_bytes: u32,
        fetches: bool,
        until: Duration,
    ) -> Self {
        Self { op: Op::UNNAMED, requester, range, limit_bytes, fetches, until, voter: None }
    }

    fn read(&self, common: &mut Common) {
        let (op, range, until) = (self.op, self.range.clone(), self.until);
        let limit_bytes = self.limit_bytes.clamp(1, PAGE_BYTES);
        common.emit(Effect::Scan { op, range, limit_bytes, until });
    }
}

impl InFlight for ReplicaScan {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        let place = self.range.place().filter(|(keyspace, _)| *keyspace != HINTS_KEYSPACE);
        let refused = match () {
            () if !place.is_some_and(|(_, partition)| common.holds(partition)) => Some(NO_REPLICA),
            // A resync needs the data here even if it may be incomplete.
            () if !self.fetches
                && place.is_some_and(|(_, partition)| common.view.is_silent(partition)) =>
            {
                Some(RECOVERING)
            }
            () if self.range.is_reversed() => Some("the range ends before it starts"),
            () => None,
        };
        if let Some(why) = refused {
            common.reject_request(self.requester, FailureKind::Rejected, why);
            return common.end();
        }
        let is_vote = |(id, _): &_| !self.fetches && common.view.catalog.is_strong(*id);
        self.voter = place.filter(is_vote).map(|place| Voter::new(common, place));
        if !self.fetches || common.all_is_durable(op) {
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
        match page {
            Ok(_) if self.voter.is_some_and(|voter| !voter.is_current(common)) => {
                common.send(self.requester.shard, Message::RowChanged { op: self.requester.op });
            }
            Ok(mut page) => {
                self.voter.iter().for_each(|voter| voter.mask(common, &mut page));
                let Page { mut rows, more } = page;
                // A hidden entry stays in the page, which it may end, as the oldest tombstone.
                let oldest =
                    || Record::lww(Dot { time: Timestamp::MIN, actor: ActorId(0) }, None, None);
                for (key, record) in rows.iter_mut().filter(|_| !self.fetches) {
                    *record = common.readable(key, record.clone()).unwrap_or_else(oldest);
                }
                let digest = self.fetches.then(|| Digest::of_rows(&rows));
                let op = self.requester.op;
                common.send(self.requester.shard, Message::ScanReply { op, rows, more, digest });
            }
            Err(StoreError::TooLate) => {}
            Err(error) => common.reject_request(self.requester, error.kind(), &error.to_string()),
        }
        common.end();
    }
}
