//! Serving the reads, writes and scans that other nodes coordinate, as a replica or in the place of
//! one.

use core::time::Duration;

use kvorum_hints::Kind;
use kvorum_vclock::Timestamp;

use super::common::{Asker, Common, Next};
use super::coordinator::scan::PAGE_BYTES;
use super::hints::{HINTS_KEYSPACE, Missed};
use super::in_flight::InFlight;
use super::store::log::AfterDurable;
use super::store::overlay::Merged;
use super::{Effect, Page, Report, StoreError};
use crate::{Digest, FailureKind, KeyRange, Message, Mode, NodeId, Op, Record, StoredKey};

pub(super) const NO_REPLICA: &str = "holds no replica of that partition";
const NO_SUCH_REPLICA: &str = "does not know that node as a replica of that partition";
/// Why a node answers no reads of what it holds.
pub(super) const IN_DOUBT: &str = "in doubt: may have lost acknowledged writes";

/// A record on its way to a replica.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) key: StoredKey,
    pub(super) record: Record,
    /// Its timestamp, if that was minted for this write and must not be too far ahead.
    pub(super) minted: Option<Timestamp>,
}

impl Common {
    /// Merges another coordinator's record into what is stored, never overwrites, and answers when
    /// that is durable.
    pub(super) fn write_replica(
        &mut self,
        asker: Asker,
        write: Write,
        stand_in_for: Option<NodeId>,
    ) {
        let Write { key, record, minted } = write;
        let holder = stand_in_for.unwrap_or(self.me.node);
        if !self.view.replicas(key.partition()).any(|replica| replica.id == holder) {
            let why = if stand_in_for.is_some() { NO_SUCH_REPLICA } else { NO_REPLICA };
            return self.refuse(asker, FailureKind::Rejected, why);
        }
        if let Err(failure) = self.admit_keyspace(key.keyspace()) {
            return self.send(asker.shard, Message::Refused { op: asker.op, failure });
        }
        let mode = self.view.keyspace(key.keyspace()).map(|keyspace| keyspace.mode);
        if mode.is_some_and(|mode| record.is_causal() != (mode == Mode::Causal)) {
            let why = "has that keyspace in another mode";
            return self.refuse(asker, FailureKind::Invalid, why);
        }
        // What was written before is taken whatever its time, or it could never be repaired; but
        // the clock follows nothing beyond the bound.
        let time = minted.unwrap_or_else(|| record.time());
        if let Err(error) = self.clock.observe(time, self.now.unix_ms)
            && minted.is_some()
        {
            if let kvorum_vclock::Error::ClockDrift { ahead_ms, .. } = error {
                self.report(Report::ClockDrift { from: asker.shard.node, ahead_ms });
            }
            return self.refuse(asker, FailureKind::Rejected, &error.to_string());
        }
        let then = Merged::Answer(asker);
        match stand_in_for.filter(|target| *target != self.me.node) {
            Some(target) => {
                let kind = Kind::Owed;
                self.then(Next::KeepHint(Missed { target, key, record, kind, then }));
            }
            None => self.merge(&key, record, then),
        }
    }

    /// Hands a write on to other replicas in this data centre. They answer its coordinator.
    pub(super) fn relay(&mut self, coordinator: Asker, write: &Write, to: &[NodeId]) {
        let replicas = self.view.replicas(write.key.partition()).map(|replica| replica.id);
        // Whoever is no replica of it here is not written to: who has the wrong layout is refused
        // before.
        let asked = replicas.filter(|id| to.contains(id) && *id != self.me.node);
        for node in asked.collect::<Vec<_>>() {
            let (key, record, minted) = (write.key.clone(), write.record.clone(), write.minted);
            let Asker { shard: coordinator, op, row } = coordinator;
            let message = Message::Relayed { coordinator, op, key, record, minted };
            self.ask(node, row, Duration::MAX, message);
        }
    }

    /// Tells another coordinator what this replica holds, in full unless it holds the same.
    pub(super) fn answer_read(
        &mut self,
        Asker { shard, op, .. }: Asker,
        record: Option<Record>,
        known: Option<Digest>,
    ) {
        let is_same = known.is_some() && record.as_ref().map(Record::digest) == known;
        let same = Message::ReadSame { op };
        self.send(shard, if is_same { same } else { Message::ReadReply { op, record } });
    }
}

/// A stored record is read for another coordinator.
#[derive(Debug)]
pub(super) struct ReplicaRead {
    pub(super) asker: Asker,
    pub(super) key: StoredKey,
    /// What the asker holds itself.
    pub(super) known: Option<Digest>,
    /// How long it waits.
    pub(super) until: Duration,
}

impl InFlight for ReplicaRead {
    fn begin(&mut self, common: &mut Common, op: Op) {
        let Self { asker, known, until, .. } = *self;
        let refused = match () {
            () if common.view.is_silent(self.key.partition()) => Some(IN_DOUBT),
            () if !common.holds(self.key.partition()) => Some(NO_REPLICA),
            () => None,
        };
        if let Some(why) = refused {
            common.refuse(asker, FailureKind::Rejected, why);
            return common.end();
        }
        if let Some((Some(record), seq)) = common.overlay.newest(&self.key) {
            // It asks itself: others are refused before. What is not durable will never be.
            if let Some(error) = common.log.failure().cloned() {
                common.refuse(asker, error.kind(), &error.to_string());
                return common.end();
            }
            let then = AfterDurable::Read { asker, record: record.clone(), known };
            common.log.wait(seq, then);
            return common.end();
        }
        common.emit(Effect::Load { op, key: self.key.clone(), until });
    }

    fn loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        match found {
            Ok(record) => common.answer_read(self.asker, record, self.known),
            Err(StoreError::TooLate) => {}
            Err(error) => common.refuse(self.asker, error.kind(), &error.to_string()),
        }
        common.end();
    }
}

/// A range is read for another node.
#[derive(Debug)]
pub(super) struct ReplicaScan {
    op: Op,
    asker: Asker,
    range: KeyRange,
    limit_bytes: u32,
    /// Whether the asker fetches all that there is: then it gets a digest, too.
    fetches: bool,
    /// How long it waits.
    until: Duration,
}

impl ReplicaScan {
    pub(super) fn new(
        asker: Asker,
        range: KeyRange,
        limit_bytes: u32,
        fetches: bool,
        until: Duration,
    ) -> Self {
        Self { op: Op::UNNAMED, asker, range, limit_bytes, fetches, until }
    }

    fn read(&self, common: &mut Common) {
        let (op, range, until) = (self.op, self.range.clone(), self.until);
        let limit_bytes = self.limit_bytes.clamp(1, PAGE_BYTES);
        common.emit(Effect::Scan { op, range, limit_bytes, until });
    }
}

impl InFlight for ReplicaScan {
    fn begin(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        let place = self.range.place().filter(|(keyspace, _)| *keyspace != HINTS_KEYSPACE);
        let refused = match () {
            () if !place.is_some_and(|(_, partition)| common.holds(partition)) => Some(NO_REPLICA),
            // Who fetches wants what is left here, even if that may not be all.
            () if !self.fetches
                && place.is_some_and(|(_, partition)| common.view.is_silent(partition)) =>
            {
                Some(IN_DOUBT)
            }
            () if self.range.is_reversed() => Some("the range ends before it starts"),
            () => None,
        };
        if let Some(why) = refused {
            common.refuse(self.asker, FailureKind::Rejected, why);
            return common.end();
        }
        if !self.fetches || common.all_is_durable(op) {
            self.read(common);
        }
    }

    fn stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        match result {
            Ok(()) => self.read(common),
            Err(error) => {
                common.refuse(self.asker, error.kind(), &error.to_string());
                common.end();
            }
        }
    }

    fn scanned(&mut self, common: &mut Common, page: Result<Page, StoreError>) {
        match page {
            Ok(Page { rows, more }) => {
                let digest = self.fetches.then(|| Digest::of_rows(&rows));
                let op = self.asker.op;
                common.send(self.asker.shard, Message::ScanReply { op, rows, more, digest });
            }
            Err(StoreError::TooLate) => {}
            Err(error) => common.refuse(self.asker, error.kind(), &error.to_string()),
        }
        common.end();
    }
}
