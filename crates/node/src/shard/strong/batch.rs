//! Evaluates the commands of one proposal, in order, on the leader's record of a key.

use kvorum_register::{Ballot, Fate, Lineage, Term};
use kvorum_vclock::Timestamp;

use super::retries::Seen;
use super::round::Job;
use crate::data::record::{History, Receipt, Receipts};
use crate::shard::{Common, READ_FIRST};
use crate::strong::command::{Command, Outcome};
use crate::strong::update::{Decision, Entry, Environment, Status};
use crate::strong::{StrongMutant, Update};
use crate::{Failure, FailureKind, Record, StoredKey};

/// The state of a key between two commands.
#[derive(Debug)]
pub(super) struct Batch {
    key: StoredKey,
    term: Term,
    given: Environment,
    entry: Option<Entry>,
    version: Timestamp,
    /// The lowest version that the next change can have.
    next_version: Timestamp,
    history: History,
    /// A record with `entry` and `version`, if one is at hand.
    record: Option<Record>,
    must_write: bool,
    /// Whether the base is from an earlier term, whose leader had some of its receipts.
    takes_over: bool,
}

/// The result of a command, which holds once its batch is committed or verified.
#[derive(Debug)]
pub(super) struct Evaluated {
    pub(super) result: Result<Outcome, Failure>,
    /// Whether the command has changed the key.
    pub(super) is_change: bool,
}

impl Batch {
    pub(super) fn new(
        common: &Common,
        key: &StoredKey,
        term: Term,
        base: Option<&Record>,
        next_version: Timestamp,
    ) -> Self {
        let version = base.map_or(next_version, Record::time);
        let next_version = next_version.max(base.map_or(Timestamp::MIN, |_| version.next()));
        let (mut history, mut takes_over) = (History::default(), false);
        if let Some((ballot, known)) = base.and_then(|it| it.ballot().zip(it.history())) {
            history = History { lineage: known.lineage.extended(ballot, term), ..known };
            if ballot.term != term {
                // The evicted receipts were in the memory of an earlier leader.
                history.receipts.lost = history.receipts.evicted;
                takes_over = history.receipts.lost > Timestamp::MIN;
            }
            history.receipts.expire(next_version);
        } else if let Some(register) = common.register(key.partition()) {
            history.lineage = Lineage::first(register.floor());
        }
        let default_ttl_ms = common.settings(key.keyspace()).ttl_ms;
        let mut batch = Self {
            key: key.clone(),
            term,
            given: Environment { unix_ms: common.unix_ms(), default_ttl_ms },
            entry: base.and_then(Record::entry),
            version,
            next_version,
            history,
            record: base.cloned(),
            must_write: false,
            takes_over,
        };
        batch.expire();
        batch
    }

    /// Whether the results hold only once a new record is committed.
    pub(super) fn must_write(&self) -> bool {
        self.must_write
    }

    pub(super) fn run(&mut self, common: &mut Common, job: &Job) -> Evaluated {
        let unchanged = |result| Evaluated { result, is_change: false };
        match &job.command {
            Command::Read | Command::ReadAtLeader => {
                unchanged(Ok(Outcome::unchanged(Status::Applied, self.found())))
            }
            Command::Resolve { storage_id, proposal } => {
                // Only a committed record of this term rules the proposal out.
                self.must_write = true;
                let fate = self.history.lineage.fate(self.term, *proposal);
                unchanged(match (*storage_id == self.key.keyspace()).then_some(fate) {
                    Some(Fate::Applied) => Ok(Outcome::unchanged(Status::Applied, None)),
                    Some(Fate::Lost) => Ok(Outcome::unchanged(Status::ConditionUnmet, None)),
                    _ => Err(indeterminate("the key's history does not reach back far enough")),
                })
            }
            Command::Update(update) => {
                if common.strong.omits(StrongMutant::BlindPut)
                    && matches!(update, Update::Set { .. })
                {
                    self.history.receipts = Receipts::default();
                }
                if let Some(attempt) = job.attempt.filter(|it| it.retried_after_ms.is_some()) {
                    common.remember_retry(&self.key, attempt.id);
                }
                match common.seen_before(job, &self.key, self.term, &self.history.receipts) {
                    Seen::Never => self.update(update, job),
                    Seen::Before(receipt) => unchanged(Ok(self.replay(receipt))),
                    Seen::Unknown(why) => unchanged(Err(indeterminate(why))),
                }
            }
        }
    }

    /// The record to propose.
    pub(super) fn into_record(mut self, common: &mut Common, ballot: Ballot) -> Record {
        if self.takes_over {
            common.remember_takeover(&self.key, self.term);
        }
        let evicted = self.history.receipts.evict();
        common.remember_receipts(&self.key, self.term, evicted);
        Record::strong(ballot, &self.history, self.version, self.entry.as_ref())
    }

    fn update(&mut self, update: &Update, job: &Job) -> Evaluated {
        let current = self.entry.as_ref().map(|entry| (entry, self.version.to_bits()));
        let version = self.next_version;
        let outcome = match update.apply(current, self.given) {
            Decision::Keep(status) => Outcome::unchanged(status, self.found()),
            Decision::Change { next, output } => {
                let expires_at_ms = next.as_ref().and_then(|entry| entry.expires_at_ms);
                self.change(next);
                self.expire();
                let applied = Outcome::unchanged(Status::Applied, None);
                Outcome { version, expires_at_ms, output, ..applied }
            }
        };
        let is_change = outcome.status == Status::Applied;
        // A retry is written even if it changes nothing. That rules out a first attempt that is
        // uncommitted or late, which could take effect after the client was told otherwise.
        let is_retry = job.attempt.is_some_and(|attempt| attempt.retried_after_ms.is_some());
        if let Some(attempt) = job.attempt.filter(|_| is_change || is_retry) {
            let (id, status, output) = (attempt.id, outcome.status, outcome.output.clone());
            self.history.receipts.add(Receipt { id, version, status, output, is_retry });
            self.must_write = true;
        }
        Evaluated { result: Ok(outcome), is_change }
    }

    /// The first result of an update that has run before. It may be uncommitted.
    fn replay(&mut self, Receipt { version, status, output, .. }: Receipt) -> Outcome {
        self.must_write = true;
        if status != Status::Applied {
            return Outcome::unchanged(status, self.found());
        }
        let entry = self.entry.as_ref().filter(|_| self.version == version);
        let expires_at_ms = entry.and_then(|entry| entry.expires_at_ms);
        Outcome { version, expires_at_ms, output, ..Outcome::unchanged(status, None) }
    }

    fn change(&mut self, next: Option<Entry>) {
        (self.entry, self.version) = (next, self.next_version);
        (self.next_version, self.record, self.must_write) = (self.version.next(), None, true);
    }

    /// Deletes an expired value. Expiry is a write, so that a slower clock cannot undo it.
    fn expire(&mut self) {
        let expires_at_ms = self.entry.as_ref().and_then(|entry| entry.expires_at_ms);
        if expires_at_ms.is_some_and(|at_ms| at_ms <= self.given.unix_ms) {
            self.change(None);
        }
    }

    /// The current value, as a record.
    fn found(&mut self) -> Option<Record> {
        let entry = self.entry.as_ref()?;
        let build = || Record::strong(Ballot::ZERO, &History::default(), self.version, Some(entry));
        Some(self.record.get_or_insert_with(build).clone())
    }
}

fn indeterminate(why: &str) -> Failure {
    Failure::new(FailureKind::Indeterminate, format!("indeterminate: {why}. {READ_FIRST}"))
}
