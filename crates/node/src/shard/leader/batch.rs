//! Evaluates the commands of one proposal, in order, on the leader's record of a key.

use kvorum_record::{
    Entry, History, KeyspaceId, Receipt, Receipts, Record, Status, StoredKey, Unapplied,
};
use kvorum_register::{Ballot, Fate, Lineage, Term};
use kvorum_vclock::Timestamp;

use super::Env;
use super::retries::{Seen, remember_receipts, seen_before};
use super::round::LeaderJob;
use crate::shard::context::Context;
use crate::shard::context::errors::READ_FIRST;
use crate::shard::replica::clocks::{
    check_not_overdue, earliest_clock_ms, expired_ms, is_clock_confirmed, unconfirmed_clock,
};
use crate::strong::command::{Command, Outcome};
use crate::strong::journal::{Action, entry_of};
use crate::strong::update::{Decision, Environment};
use crate::strong::{CallInput, Evaluation, Interpreter, InterpreterId, StrongMutant, Update};
use crate::{FailureKind, RequestError};

/// A batch takes no more commands once its calls have handled this many bytes, or have used this
/// many steps of their interpreter's work budget.
const FULL_BYTES: usize = 8 << 20;
const FULL_STEPS: u64 = 1_000_000;

/// The state of one key while the leader evaluates a batch of commands on it, one after another.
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
    /// The current `entry` and `version` as a record, cached for replies. A change clears it.
    record: Option<Record>,
    must_write: bool,
    /// Whether the clocks of a quorum agree with the time in `given`. If not, the batch neither
    /// sets an expiry nor deletes an expired value.
    is_clock_confirmed: bool,
    expired_ms: Option<u64>,
    /// The number of receipts in the record from which the batch started.
    receipts_before: usize,
    receipts_added: usize,
    calls: usize,
    /// The total size of the values that the batch's calls have read, and of their outputs.
    call_bytes: usize,
    call_steps: u64,
}

/// The result of a command. It may be sent only once a quorum has accepted the batch's record, or
/// has confirmed by votes that the unchanged record is the committed one.
#[derive(Debug)]
pub(super) struct Evaluated {
    pub(super) result: Result<Outcome, RequestError>,
    /// Whether the command has changed the key.
    pub(super) is_change: bool,
}

impl Batch {
    pub(super) fn new(
        env: &Env<'_>,
        key: &StoredKey,
        term: Term,
        base: Option<&Record>,
        next_version: Timestamp,
    ) -> Self {
        let version = base.map_or(next_version, Record::time);
        let next_version = next_version.max(base.map_or(Timestamp::MIN, |_| version.next()));
        let is_clock_confirmed = is_clock_confirmed(env.cx, env.store, key.partition());
        let unix_ms = if is_clock_confirmed {
            env.cx.unix_ms()
        } else {
            earliest_clock_ms(env.cx, key.partition())
        };
        let mut history = History::default();
        if let Some((ballot, known)) = base.and_then(|base| base.ballot().zip(base.history())) {
            history = History { lineage: known.lineage.extended(ballot, term), ..known };
            if ballot.term != term {
                // A leader keeps the receipts that do not fit in the record in its memory. This
                // record is from an earlier term, so the receipts that it has evicted are lost.
                history.receipts.lost = history.receipts.evicted;
            }
            // Receipts expire by the clock, not by the next version alone. Raising a version floor,
            // even another keyspace's, makes versions jump ahead, and would expire them all.
            history.receipts.expire(next_version.min(Timestamp::from_parts(unix_ms, 0)));
        } else if let Some(register) = env.store.register(key.partition()) {
            history.lineage = Lineage::first(register.floor());
        }
        let default_ttl_ms = env.cx.settings(key.keyspace()).ttl_ms;
        let mut batch = Self {
            key: key.clone(),
            term,
            given: Environment { unix_ms, default_ttl_ms },
            entry: base.and_then(Record::entry),
            version,
            next_version,
            receipts_before: history.receipts.count(),
            receipts_added: 0,
            calls: 0,
            call_bytes: 0,
            call_steps: 0,
            history,
            record: base.cloned(),
            must_write: false,
            is_clock_confirmed,
            expired_ms: expired_ms(env.cx, key.keyspace()).filter(|_| is_clock_confirmed),
        };
        batch.expire();
        batch
    }

    /// Whether the batch has to commit a new record before its results may be sent.
    pub(super) fn must_write(&self) -> bool {
        self.must_write
    }

    /// Whether further calls would hold up the shard, or take much memory.
    pub(super) fn is_full(&self) -> bool {
        self.call_bytes >= FULL_BYTES || self.call_steps >= FULL_STEPS
    }

    /// Runs a command. An error of kind `Rejected` means that this node cannot run the command, but
    /// another replica may.
    pub(super) fn run(&mut self, env: &Env<'_>, job: &LeaderJob) -> Evaluated {
        let unchanged = |result| Evaluated { result, is_change: false };
        match &job.command {
            Command::Resolve { storage_id, proposal } => {
                // A deposed leader asks whether its proposal has taken effect. The proposal may
                // still be on a minority, where a later leader could find it. The answer "lost" is
                // final only once this term has committed a record with a higher ballot.
                self.must_write = true;
                let fate = self.history.lineage.fate(self.term, *proposal);
                unchanged(match (*storage_id == self.key.keyspace()).then_some(fate) {
                    Some(Fate::Applied) => {
                        // Return the version floor too. The deposed leader may not have heard of
                        // it, and must not acknowledge a version at or below it.
                        let version = highest_unacknowledged(env.cx, self.key.keyspace());
                        Ok(Outcome { version, ..Outcome::unchanged(Status::Applied, None) })
                    }
                    Some(Fate::Lost) => {
                        Ok(Outcome::unchanged(Status::Unapplied(Unapplied::ProposalLost), None))
                    }
                    _ => Err(indeterminate("the key's history does not reach back far enough")),
                })
            }
            command if let Some(Action::Copy(row)) = command.action() => {
                unchanged(env.cx.admit_copy(self.key.keyspace()).map(|()| {
                    self.change(Some(entry_of(row)));
                    self.version = Timestamp::from_bits(row.version);
                    Outcome::unchanged(Status::Applied, None)
                }))
            }
            Command::Inspect(_) | Command::ReadOnlyProcedure(_) | Command::Partition(_) => {
                unreachable!("only journals admit these")
            }
            // One wrong clock would delete live values, or give new ones an expiry in the past.
            // Unless a quorum confirms the time, another replica has to run the command.
            _ if self.lacks_clock_for(self.entry.as_ref()) => {
                unchanged(Err(unconfirmed_clock(env.cx, self.key.partition())))
            }
            Command::Read | Command::ReadAtLeader => {
                let expires_at_ms = self.entry.as_ref().and_then(|entry| entry.expires_at_ms);
                let checked = check_not_overdue(env.cx, self.key.keyspace(), expires_at_ms);
                unchanged(checked.map(|()| Outcome::unchanged(Status::Applied, self.found())))
            }
            Command::Update(update) | Command::Anchored(update, _) => {
                if env.cx.omits(StrongMutant::BlindPut) && matches!(update, Update::Set { .. }) {
                    self.history.receipts = Receipts::default();
                }
                let receipts = &self.history.receipts;
                match seen_before(env, job, &self.key, self.term, receipts, self.next_version) {
                    Seen::Never => match self.decide(env.cx, update) {
                        Ok(Decision::Change { next, .. })
                            if self.lacks_clock_for(next.as_ref()) =>
                        {
                            unchanged(Err(unconfirmed_clock(env.cx, self.key.partition())))
                        }
                        Ok(decision) => self.update(decision, job),
                        Err(failure) => unchanged(Err(failure)),
                    },
                    Seen::Before(receipt)
                        if receipt.status == Status::Applied
                            && receipt.version
                                <= highest_unacknowledged(env.cx, self.key.keyspace()) =>
                    {
                        // The first attempt may have run on a leader that had not heard of the
                        // version floor. A client must not get so low a version as a fencing token.
                        unchanged(Err(below_floor()))
                    }
                    Seen::Before(receipt) => unchanged(Ok(self.replay(update, receipt))),
                    Seen::Unknown(why) => unchanged(Err(indeterminate(why))),
                    Seen::StaleAnchor(version) => unchanged(Ok(Outcome::stale_anchor(version))),
                }
            }
        }
    }

    /// The record to propose.
    pub(super) fn into_record(mut self, env: &mut Env<'_>, ballot: Ballot) -> Record {
        let evicted = self.history.receipts.evict(self.receipts_before, self.receipts_added);
        self.history.receipts.drop_large_outputs();
        remember_receipts(env, &self.key, self.term, evicted);
        Record::strong(ballot, &self.history, self.version, self.entry.as_ref())
    }

    fn decide(&mut self, cx: &Context, update: &Update) -> Result<Decision, RequestError> {
        let current = self.entry.as_ref().map(|entry| (entry, self.version.to_bits()));
        let seed = self.next_version.to_bits().wrapping_add(self.calls as u64);
        let (decision, steps) =
            decide(cx, (self.key.keyspace(), &self.key.key()), update, current, self.given, seed)?;
        if update.is_call()
            && let Decision::Return(output) | Decision::Change { output, .. } = &decision
        {
            self.call_steps = self.call_steps.saturating_add(steps);
            self.call_bytes += output.len() + current.map_or(0, |(entry, _)| entry.value.len());
            self.calls += 1;
        }
        Ok(decision)
    }

    fn update(&mut self, decision: Decision, job: &LeaderJob) -> Evaluated {
        let anchor = job.command.anchor();
        // Give the update a version above its anchor. A later attempt runs unless a receipt above
        // the anchor is lost, so it would not notice the loss of a lower receipt.
        if let Some(anchor) = anchor {
            self.next_version = self.next_version.max(anchor.version.next());
        }
        let version = self.next_version;
        let outcome = match decision {
            Decision::Return(output) => Outcome {
                output,
                ..Outcome::unchanged(Status::Unapplied(Unapplied::NothingToWrite), None)
            },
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
        // A retry leaves a receipt even if it changes nothing. Otherwise: a retried compare-and-set
        // fails, the client learns that, the value changes, and the delayed first attempt arrives
        // and succeeds. With the receipt, that attempt returns the same failure.
        let is_retry = job.attempt.is_some_and(|attempt| attempt.retried_after_ms.is_some());
        if let Some(attempt) = job.attempt.filter(|_| is_change || is_retry) {
            self.receipts_added += 1;
            self.history.receipts.add(Receipt {
                id: attempt.id,
                version,
                status: outcome.status,
                output: outcome.output.clone(),
            });
            self.must_write = true;
        }
        Evaluated { result: Ok(outcome), is_change }
    }

    /// Rebuilds from its receipt the outcome of an update that has already run.
    fn replay(&mut self, update: &Update, receipt: Receipt) -> Outcome {
        let Receipt { version, status, output, .. } = receipt;
        // The record with the receipt may be on a minority only, and could still be lost. Commit it
        // again before the client gets the result.
        self.must_write = true;
        if status != Status::Applied {
            let found = if update.is_call() { None } else { self.found() };
            return Outcome { output, ..Outcome::unchanged(status, found) };
        }
        let entry = self.entry.as_ref().filter(|_| self.version == version);
        let expires_at_ms = entry.and_then(|entry| entry.expires_at_ms);
        Outcome { version, expires_at_ms, output, ..Outcome::unchanged(status, None) }
    }

    fn change(&mut self, next: Option<Entry>) {
        self.entry = next;
        self.version = self.next_version;
        self.next_version = self.version.next();
        self.record = None;
        self.must_write = true;
    }

    fn lacks_clock_for(&self, entry: Option<&Entry>) -> bool {
        !self.is_clock_confirmed && entry.is_some_and(|entry| entry.expires_at_ms.is_some())
    }

    /// Deletes an expired value. Expiry is a write, so that a slower clock cannot undo it.
    fn expire(&mut self) {
        let expires_at_ms = self.entry.as_ref().and_then(|entry| entry.expires_at_ms);
        if expires_at_ms.is_some() && expires_at_ms <= self.expired_ms {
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

/// The error for an update whose version is not above the keyspace's version floor.
pub(super) fn below_floor() -> RequestError {
    indeterminate("the keyspace's version floor was raised during the update")
}

pub(super) fn indeterminate(why: &str) -> RequestError {
    RequestError::new(FailureKind::Indeterminate, format!("indeterminate: {why}. {READ_FIRST}"))
}

/// The highest version that must not be acknowledged to a client: the keyspace's version floor.
///
/// A restore raises the floor above all old fencing tokens. A leader that has not heard of that may
/// still propose a lower version, and its successor may commit the proposal. A client that got this
/// version would hold a token below the old ones.
pub(super) fn highest_unacknowledged(cx: &Context, storage_id: KeyspaceId) -> Timestamp {
    if cx.omits(StrongMutant::AcknowledgeBelowFloor) {
        Timestamp::MIN
    } else {
        Timestamp::from_bits(cx.view().catalog.version_floor(storage_id))
    }
}

/// Looks up an interpreter on this leader. A missing one is `Invalid`, because `Rejected` would
/// make the other replicas campaign in order to run the command.
pub(super) fn require_interpreter(
    cx: &Context,
    id: InterpreterId,
) -> Result<&dyn Interpreter, RequestError> {
    if let Some(interpreter) = cx.config().interpreter_by_id(id) {
        return Ok(&**interpreter);
    }
    let why = format!(
        "{}, the key's leader, has no interpreter {}; run the same program on all nodes",
        cx.my_name(),
        id.number()
    );
    Err(RequestError::new(FailureKind::Invalid, why))
}

/// Evaluates an update of one key. Also returns the steps of work that an interpreter has spent.
pub(super) fn decide(
    cx: &Context,
    (storage_id, key): (KeyspaceId, &[u8]),
    update: &Update,
    current: Option<(&Entry, u64)>,
    given: Environment,
    seed: u64,
) -> Result<(Decision, u64), RequestError> {
    if !update.is_call() {
        return Ok((update.apply(current, given), 0));
    }
    let invalid = |why| RequestError::new(FailureKind::Invalid, format!("{}{why}", cx.my_name()));
    let keyspace = cx.view().catalog.by_storage_id(storage_id);
    let pair_bytes = cx.pair_bytes(keyspace.map_or(storage_id, |keyspace| keyspace.id));
    let input = CallInput {
        key,
        current: current.map(|(entry, _)| entry),
        version: current.map_or(0, |(_, version)| version),
        unix_ms: given.unix_ms,
        seed,
        default_ttl_ms: given.default_ttl_ms,
        max_value_bytes: pair_bytes.saturating_sub(key.len()),
    };
    let evaluation = match update {
        Update::Call { call, .. } => cx.config().evaluator.map(|evaluate| evaluate(call, input)),
        Update::InterpreterCall(invocation) => {
            require_interpreter(cx, invocation.interpreter())?.evaluate(&invocation.input, input)
        }
        _ => unreachable!("the update is a call"),
    };
    let Some(evaluation) = evaluation else {
        return Err(invalid(" cannot evaluate calls"));
    };
    if !input.allows(&evaluation) {
        return Err(invalid(": the value or the result exceeds the size limit; split it"));
    }
    Ok(match evaluation {
        Evaluation::Keep { output, steps } => (Decision::Return(output), steps),
        Evaluation::Change { next, output, steps } => (Decision::Change { next, output }, steps),
    })
}
