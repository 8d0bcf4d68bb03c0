//! Stores the *records* of intents, decisions and moves, in registers that are flushed like rows.
//!
//! The registers are numbered, and a new record takes the lowest free numbers. So a busy journal
//! reuses a few registers: it leaves few tombstones, and a flush writes each register only once,
//! however many transactions have used it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_commit::{Coordinator, Participant, TransactionId};
use prost::{Message, Oneof};

use super::Unsent;
use super::incoming::Progress;
use super::ownership::OwnershipRecord;
use crate::format::{Change, Kind, decode, encode};
use crate::journal::{Journal, Pending, Stage};
use crate::log::Reader;
use crate::range::successor;
use crate::{Corrupt, Cursor, Found, Io, Mutant, Range, Row};

/// The number of an epoch's low bits that come from the clock.
const EPOCH_CLOCK_BITS: u32 = 16;

#[derive(Debug, Default)]
pub(super) struct Records {
    /// The numbers of the registers that hold each record, in the order of its parts.
    numbers: BTreeMap<Subject, Vec<u32>>,
    /// The unused register numbers below `end`. All numbers from `end` on are unused too.
    free: BTreeSet<u32>,
    end: u32,
}

/// What a record is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Oneof)]
pub(super) enum Subject {
    #[prost(message, tag = "1")]
    Transaction(TransactionId),
    /// The range map, and the ranges whose stray rows have yet to be deleted.
    #[prost(message, tag = "4")]
    Ownership(()),
    /// The progress of the incoming move.
    #[prost(message, tag = "5")]
    Incoming(()),
    /// The tally of the resolutions to and from the journal with this number.
    #[prost(uint32, tag = "6")]
    Tally(u32),
    /// What a rollback has left on only one side.
    #[prost(message, tag = "7")]
    Loss(()),
    /// The last leaders that have served a move.
    #[prost(message, tag = "8")]
    Terms(()),
    /// A recent move to or from this journal, by the position of its marker in the feed.
    #[prost(message, tag = "22")]
    Move(Cursor),
}

/// The value of a record's register. A large record is split into several parts.
#[derive(Message)]
struct Part {
    #[prost(oneof = "Subject", tags = "1, 4, 5, 6, 7, 8, 22")]
    subject: Option<Subject>,
    #[prost(uint32, tag = "2")]
    index: u32,
    #[prost(bytes = "bytes", tag = "3")]
    bytes: Bytes,
}

/// The state of a new leader's scan of the records' registers.
#[derive(Debug)]
pub(in crate::journal) struct Recovery {
    /// The reader of the finished replay, which recovery needs again after this scan.
    reader: Reader,
    stored: BTreeMap<Bytes, Row>,
}

impl Records {
    pub(super) fn has_transactions(&self) -> bool {
        matches!(self.numbers.keys().next(), Some(Subject::Transaction(_)))
    }

    fn has_ownership(&self) -> bool {
        self.numbers.contains_key(&Subject::Ownership(()))
    }

    fn allocate(&mut self) -> u32 {
        self.free.pop_first().unwrap_or_else(|| {
            self.end += 1;
            self.end - 1
        })
    }
}

fn register(number: u32) -> Bytes {
    Kind::Record.key(&number.to_be_bytes())
}

/// Decodes a journal's records from all their `registers`, and returns the ranges whose rows it
/// stores but does not own: its leftovers, and the range of an unfinished incoming move.
pub(crate) fn stray_ranges(registers: Vec<Row>) -> Result<Vec<Range>, Corrupt> {
    let mut parts: Vec<Part> =
        registers.into_iter().map(|row| decode(row.value)).collect::<Result<_, _>>()?;
    parts.sort_by_key(|part| part.index);
    let record_of = |subject| {
        let own = parts.iter().filter(|part| part.subject == Some(subject));
        own.flat_map(|part| part.bytes.clone()).collect::<Bytes>()
    };
    let OwnershipRecord { mut leftovers, .. } = decode(record_of(Subject::Ownership(())))?;
    let incoming = record_of(Subject::Incoming(()));
    if !incoming.is_empty() {
        leftovers.push(decode::<Progress>(incoming)?.range);
    }
    Ok(leftovers)
}

impl<C> Journal<C> {
    /// Adds a record to the open batch, replacing any earlier one with the same subject.
    pub(super) fn store_record(&mut self, subject: Subject, record: &Bytes) {
        self.begin_chore();
        self.replace_record(subject, record);
    }

    /// The same without raising the journal's version. An empty record deletes the earlier one.
    pub(super) fn replace_record(&mut self, subject: Subject, record: &Bytes) {
        let mut old = self.across().records.numbers.remove(&subject).unwrap_or_default();
        let mut numbers = Vec::new();
        for (chunk, index) in record.chunks(self.config.entry_bytes).zip(0..) {
            let number = old.pop().unwrap_or_else(|| self.across().records.allocate());
            let part = Part { subject: Some(subject), index, bytes: record.slice_ref(chunk) };
            let row = Some(Box::new(Row::new(encode(&part))));
            self.record(false, Change { key: register(number), row, ..Change::default() });
            numbers.push(number);
        }
        for number in old {
            self.across().records.free.insert(number);
            self.record(true, Change { key: register(number), ..Change::default() });
        }
        if !numbers.is_empty() {
            self.across().records.numbers.insert(subject, numbers);
        }
    }

    /// Like [`Self::store_record`], but the bytes follow those of an earlier record.
    pub(super) fn append_record(&mut self, subject: Subject, record: &Bytes) {
        self.begin_chore();
        let mut numbers = self.across().records.numbers.remove(&subject).unwrap_or_default();
        for (chunk, index) in record.chunks(self.config.entry_bytes).zip(numbers.len() as u32..) {
            let number = self.across().records.allocate();
            let part = Part { subject: Some(subject), index, bytes: record.slice_ref(chunk) };
            let row = Some(Box::new(Row::new(encode(&part))));
            self.record(false, Change { key: register(number), row, ..Change::default() });
            numbers.push(number);
        }
        self.across().records.numbers.insert(subject, numbers);
    }

    pub(super) fn delete_record(&mut self, subject: Subject) {
        if self.across().records.numbers.contains_key(&subject) {
            self.store_record(subject, &Bytes::new());
        }
    }

    /// Adds the records that are stored once for a whole batch, just before that is sent. Returns
    /// whether there were any. They leave the version alone, so that a journal without writes can
    /// still adopt a copy from another history.
    pub(in crate::journal) fn store_changed_records(&mut self) -> bool {
        if self.across.is_none() {
            return false;
        }
        let count = self.batch.commit.changes.len();
        self.store_terms();
        // Only one slot is reserved for the opening entry, so that gets nothing that can wait.
        if self.stage != Stage::Recovered {
            self.store_tallies();
            self.store_losses();
            // Store the map no later than the first row. After a rollback, it tells which ranges
            // those rows belong to, while the caller's map may have moves that this log has lost.
            let detects_rollbacks = self.conditions.peers_are_current;
            let across = self.across();
            if core::mem::take(&mut across.is_ownership_unstored)
                || detects_rollbacks && !across.records.has_ownership()
            {
                let record = self.ownership_record();
                self.replace_record(Subject::Ownership(()), &record);
            }
        }
        self.batch.commit.changes.len() > count
    }

    /// Continues recovery after the replay: reads the records if the journal has ranges, and then
    /// ends the replay.
    pub(in crate::journal) fn recover_records(&mut self, reader: Reader) {
        if self.across.is_none() {
            return self.end_replay(reader);
        }
        let recovery = Box::new(Recovery { reader, stored: BTreeMap::new() });
        self.start(Io::Scan(Range::default().registers(Kind::Record)), Pending::Records(recovery));
    }

    pub(in crate::journal) fn on_records(
        &mut self,
        mut recovery: Box<Recovery>,
        found: Found,
    ) -> Result<(), Corrupt> {
        let mut rest = Range::default().registers(Kind::Record);
        for (register, value) in found.records {
            recovery.stored.insert(register, decode(value)?);
        }
        if let Some(last) = found.resume_after {
            rest.start = successor(&last);
            self.start(Io::Scan(rest), Pending::Records(recovery));
            return Ok(());
        }
        let Recovery { reader, mut stored } = *recovery;
        for (register, row) in self.dirty.in_order(&rest) {
            match row {
                Some(row) => stored.insert(register.clone(), Row::clone(row)),
                None => stored.remove(register),
            };
        }
        // This leader's *epoch* makes its transaction ids and votes unique. It begins with the next
        // log position. A leader serves only once it has committed an entry at that position, so no
        // two leaders that serve can have the same. Only a rollback repeats positions, and for that
        // case the epoch ends with some bits of the clock.
        let clock = self.conditions.unix_ms % (1 << EPOCH_CLOCK_BITS);
        self.restore((reader.next << EPOCH_CLOCK_BITS) | clock, stored)?;
        self.end_replay(reader);
        Ok(())
    }

    fn restore(&mut self, epoch: u64, stored: BTreeMap<Bytes, Row>) -> Result<(), Corrupt> {
        let across = self.across();
        across.epoch = epoch;
        across.site.locks = Participant::new(epoch);
        across.coordinator = Coordinator::new(across.site.number, epoch);

        let mut parts = BTreeMap::new();
        for (register, row) in stored {
            let number = register.last_chunk().copied().map_or(0, u32::from_be_bytes);
            let Part { subject, index, bytes } = decode(row.value)?;
            let subject = subject.ok_or_else(|| Corrupt("a record has no subject".to_owned()))?;
            across.records.free.extend(across.records.end..number);
            across.records.end = number + 1;
            parts.insert((subject, index), (number, bytes));
        }
        let mut records: BTreeMap<Subject, Vec<u8>> = BTreeMap::new();
        for ((subject, _), (number, bytes)) in parts {
            across.records.numbers.entry(subject).or_default().push(number);
            records.entry(subject).or_default().extend_from_slice(&bytes);
        }
        for (subject, record) in records {
            match subject {
                Subject::Transaction(id) => self.restore_transaction(id, record.into())?,
                Subject::Ownership(()) => self.restore_ownership(record.into())?,
                Subject::Incoming(()) => self.restore_incoming(record.into())?,
                Subject::Tally(journal) => self.restore_tally(journal, record.into())?,
                Subject::Loss(()) => self.restore_losses(record.into())?,
                Subject::Terms(()) => self.restore_terms(record.into())?,
                Subject::Move(_) => self.restore_move(record.into())?,
            }
        }
        if !self.across().records.has_ownership() {
            self.keep_first_ranges();
        }
        Ok(())
    }

    fn restore_transaction(&mut self, id: TransactionId, record: Bytes) -> Result<(), Corrupt> {
        let now = self.conditions.now;
        let config = self.config;
        let across = self.across();
        let is_decision = id.coordinator() == across.site.number;
        let rule = if is_decision { Mutant::ForgetDecisions } else { Mutant::ForgetIntents };
        let restored = if config.omits(rule) {
            across.finished.push(id);
            Ok(())
        } else if is_decision {
            across.unsent.push_back(Unsent { id, version: 0, position: None });
            across.coordinator.restore_unlogged(record)
        } else {
            across.site.locks.restore(record, now)
        };
        restored.map_err(|error| Corrupt(error.to_string()))
    }
}
