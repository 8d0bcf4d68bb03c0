//! Runs a call on its group's leader as one *procedure*: a transaction of the journal.
//!
//! The call runs [unit](crate::unit) by unit. A unit starts again whenever it needs a row that is
//! not loaded. If that happens too often, or the unit is too slow for the shard thread, it moves to
//! a worker thread.
//!
//! Only the first unit of a call may move to a worker, or wait for a lock or another journal, and
//! the call then ends after it. If a later unit needs any of that, the call ends before that unit,
//! and the caller sends the rest again. A pipeline that [crosses
//! journals](GroupCall::crosses_journals) first locks those of its keys that are free, so that its
//! later units need not wait.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Miss, Transaction};
use kvorum_node::strong::{Procedure, ProcedureInput};
use kvorum_redis::{Attribute, Budget, Error, Exhausted, Interruption};
use prost::Message;

use crate::call::{GroupCall, LargeStrings, Mode, Output, Verdict, encode_replies, journal_of};
use crate::command::Prepared;
use crate::footprint::Trail;
use crate::inline::{self, MAX_MISSES, Place, STEPS_PER_BYTE, apply, note_call, scope_of};
use crate::services::{Leader, Mutant};
use crate::slow_unit::{RunningUnit, UnitEnd};
use crate::tier::weight;
use crate::unit::{Evaluated, Scope, Stop};
use crate::{declared_keys, large_string, watch};

/// The work and memory that a call may use on the shard thread, including the evaluations that it
/// has to repeat: some 10 ms.
const INLINE: Budget = Budget::new(1_000_000).with_memory(4 << 20);
const PAGES_GONE: Error =
    Error::fixed("TRYAGAIN the database was flushed or stalled while the value was being stored");

#[derive(Debug)]
pub(crate) struct CallProcedure {
    leader: Arc<Leader>,
    call: GroupCall,
    steps: Vec<Prepared>,
    progress: Option<Progress>,
}

/// The results so far. They are kept while the call waits, and are valid as long as the journal's
/// read epoch ([`Transaction::turn`]) is unchanged.
#[derive(Debug)]
struct Progress {
    /// `None` once the results have been discarded.
    read_epoch: Option<u64>,
    scope: Scope,
    input: ProcedureInput,
    trail: Trail,
    budget: Budget,
    done: Evaluated,
    output: Output,
    is_finished: bool,
    /// How often the current unit has met a row that is not loaded.
    misses: usize,
    worker: Option<RunningUnit>,
}

impl Procedure for CallProcedure {
    fn run(&mut self, rows: &mut Transaction<'_>, input: ProcedureInput) -> Result<Bytes, Miss> {
        // If the read epoch has changed, other transactions may have changed the rows that the
        // units have read. Discard the results and the worker, and check the watched keys again.
        let is_valid = |progress: &Progress| {
            progress.read_epoch == Some(rows.turn()) || self.leader.omits(Mutant::KeepProgress)
        };
        let mut progress = match self.progress.take() {
            Some(progress) if is_valid(&progress) => progress,
            earlier => match self.check(rows, &input)? {
                Some(output) => return Ok(output.encode_to_vec().into()),
                None => self.begin(rows, input, earlier.map(|earlier| earlier.scope)),
            },
        };
        // The journal discards the writes of an evaluation that returns a miss. Apply those of the
        // finished units again, so that they commit and later units see them.
        apply(&progress.done, rows);
        let mut result = self.advance(&mut progress, rows);
        if result.as_ref().is_err_and(Miss::steps_aside) {
            progress.worker = None;
            if !progress.done.replies.is_empty() {
                progress.finish(None);
                result = Ok(());
            }
        }
        let progress = self.progress.insert(progress);
        result?;
        // The value has to be copied to another journal first. Nothing runs, and the caller sends
        // all commands again with a long timeout.
        if self.call.has_short_timeout && rows.moves_large_value() {
            rows.roll_back();
            return Ok(Output::from(Verdict::NeedsTime(())).encode_to_vec().into());
        }
        if matches!(progress.output.verdict, Some(Verdict::Replies(_))) {
            for staged in &self.call.uploaded {
                if !large_string::adopt(staged, &progress.done, rows)? {
                    rows.roll_back();
                    return Ok(Output::from(verdict_of(PAGES_GONE.into())).encode_to_vec().into());
                }
            }
        }
        if !progress.done.adds_data {
            rows.exempt_from_limit();
        }
        if self.call.wants_footprint {
            progress.output.footprint = Some(progress.trail.footprint(rows, input));
        }
        rows.charge(((INLINE.remaining() - progress.budget.remaining()) / STEPS_PER_BYTE) as usize);
        let output = progress.output.encode_to_vec();
        // The procedure lives until its commit, and would hold second copies of large values.
        if self.call.ticket.is_some() {
            progress.discard();
        }
        Ok(output.into())
    }
}

impl Drop for CallProcedure {
    fn drop(&mut self) {
        if let Some(ticket) = self.call.ticket.filter(|_| self.call.mode() != Mode::Admission) {
            self.leader.large_calls.end(ticket);
        }
    }
}

impl CallProcedure {
    pub(crate) fn new(leader: Arc<Leader>, call: GroupCall, steps: Vec<Prepared>) -> Self {
        if let Some(ticket) = call.ticket.filter(|_| call.mode() != Mode::Admission) {
            leader.large_calls.begin(ticket);
        }
        Self { leader, call, steps, progress: None }
    }

    /// Returns the output if the call ends before any command runs: a script is unknown, a watched
    /// key has changed, or the call has no commands, as for `WATCH`.
    fn check(
        &self,
        rows: &mut Transaction<'_>,
        input: &ProcedureInput,
    ) -> Result<Option<Output>, Miss> {
        if self.call.mode() == Mode::Admission
            && let Some(ticket) = self.call.ticket
            && !self.leader.large_calls.ask(ticket, input.unix_ms)
        {
            return Ok(Some(Verdict::NotAdmitted(()).into()));
        }
        if self
            .steps
            .iter()
            .any(|step| step.script.is_none() && step.command.has(Attribute::Script))
        {
            return Ok(Some(Verdict::UnknownScript(()).into()));
        }
        self.require_declared(rows)?;
        // A slow unit would keep the keys of all later ones locked.
        if self.call.crosses_journals && self.call.has_short_timeout {
            rows.lock_if_free(declared_keys(&self.steps))?;
        }
        let no_replies = || Output::from(Verdict::Replies(encode_replies(Vec::new())));
        if self.call.mode() == Mode::Watch {
            let stamps = watch::stamp(&self.call.watched, rows, input)?;
            return Ok(Some(Output { stamps, ..no_replies() }));
        }
        // The commands run in the same read epoch as this check, so no other write can come between
        // the check and the commands.
        if watch::is_broken(&self.call.watched, rows, input)?
            && !self.leader.omits(Mutant::SkipWatchCheck)
        {
            return Ok(Some(Verdict::WatchBroken(()).into()));
        }
        if self.steps.is_empty() {
            return Ok(Some(no_replies()));
        }
        Ok(None)
    }

    /// Has other journals lock the watched keys and those of the first unit, all in one round.
    fn require_declared(&self, rows: &mut Transaction<'_>) -> Result<(), Miss> {
        let watched = self.call.watched.iter().map(|stamp| &stamp.key);
        let mut misses = Vec::from_iter(rows.require(watched).err());
        for step in self.next_unit(0) {
            let keys = declared_keys(std::slice::from_ref(step));
            if self.call.loads_on_demand || step.command.has(Attribute::IgnoresValues) {
                misses.extend(rows.require_metadata(keys).err());
            } else {
                misses.extend(rows.require(keys).err());
            }
        }
        misses.into_iter().reduce(Miss::and).map_or(Ok(()), Err)
    }

    /// The unit that follows the first `commands` commands: the rest of a transaction, or else one
    /// command.
    fn next_unit(&self, commands: usize) -> &[Prepared] {
        let rest = &self.steps[commands..];
        if self.call.mode() == Mode::Transaction { rest } else { &rest[..rest.len().min(1)] }
    }

    fn begin(
        &self,
        rows: &Transaction<'_>,
        input: ProcedureInput,
        earlier: Option<Scope>,
    ) -> Progress {
        // A unit that has waited for locks in other journals keeps its time and random seed. A
        // script that derives keys from those would otherwise ask for new locks without end.
        let continued = earlier.filter(|_| rows.is_continued());
        Progress {
            read_epoch: Some(rows.turn()),
            scope: continued.unwrap_or_else(|| scope_of(&self.call, &self.leader, input)),
            input,
            trail: Trail::default(),
            budget: INLINE,
            done: Evaluated::default(),
            output: Output {
                journal: journal_of(&input),
                contested: self.leader.rivals.contested(&self.call),
                ..Output::default()
            },
            is_finished: false,
            misses: 0,
            worker: None,
        }
    }

    fn advance(&self, progress: &mut Progress, rows: &mut Transaction<'_>) -> Result<(), Miss> {
        while !progress.is_finished {
            let remaining = self.steps.len() - progress.done.replies.len();
            let unit = self.next_unit(progress.done.replies.len());
            if self.call.reads_pages
                && let Some(root) = large_string::root_to_read(&unit[0], rows)?
            {
                if progress.done.replies.is_empty() {
                    self.note_large_read(&unit[0].args[1], progress, rows);
                }
                progress.finish(Some(Verdict::LargeString(Box::new(root))));
                break;
            }
            // Keys that are loaded on demand may not fit in memory together.
            if self.call.downloads && !self.call.loads_on_demand && progress.worker.is_none() {
                let all = large_string::unread(unit, &self.call.downloaded, rows)?;
                if !all.is_empty() {
                    progress.finish(Some(Verdict::Unread(LargeStrings { all })));
                    break;
                }
            }
            let mut evaluated = match self.evaluate(unit, progress, rows)? {
                UnitEnd::Evaluated(evaluated) => evaluated,
                UnitEnd::Stopped(stop) => {
                    progress.finish(Some(verdict_of(stop)));
                    break;
                }
                UnitEnd::Missed(miss) => return Err(miss),
                UnitEnd::NoWorker if self.call.has_short_timeout => {
                    progress.finish(Some(Verdict::NeedsTime(())));
                    break;
                }
                UnitEnd::NoWorker => {
                    progress.finish(Some(Verdict::NoWorker(())));
                    break;
                }
            };
            assert_eq!(evaluated.replies.len(), unit.len(), "a unit runs whole or not at all");
            // Disks are full, and the call was admitted like a delete. Replicas store its entry in
            // the space that they reserve for deletes, which new data must not use up.
            if self.call.lacks_space && evaluated.adds_data {
                progress.finish(Some(Verdict::NeedsSpace(())));
                break;
            }
            progress.output.reply_bytes += weight(&evaluated.replies) as u64;
            // A reply may hold the only copy of what its command has removed, as with `LPOP`. So
            // the unit takes effect only if the caller has reserved the memory for its replies.
            if progress.output.reply_bytes > self.call.reply_bytes {
                progress.finish(None);
                break;
            }
            if let Some(large) = evaluated.large.take() {
                // `progress` keeps no copy of these writes. It needs none: the call ends with this
                // unit, and any further evaluation has a new read epoch, and so starts again.
                rows.set_prepared(large.prepared)?;
                rows.note_call(declared_keys(unit).chain(&large.sampled_keys));
                progress.trail = large.trail;
                progress.output.has_messages = large.has_messages;
            } else {
                apply(&evaluated, rows);
                // The other journals of a pipeline note their own commands.
                if !self.call.crosses_journals || declared_keys(unit).all(|key| rows.owns(key)) {
                    note_call(unit, &evaluated, rows);
                }
                if self.call.wants_footprint {
                    progress.trail.add(&evaluated);
                }
            }
            progress.add(evaluated);
            let has_waited = rows.is_continued() && !self.call.crosses_journals;
            if unit.len() == remaining || progress.worker.is_some() || has_waited {
                progress.finish(None);
            } else {
                progress.scope.settings.context.seed = self.leader.services.for_units().random();
            }
        }
        Ok(())
    }

    fn note_large_read(&self, key: &Bytes, progress: &mut Progress, rows: &mut Transaction<'_>) {
        if !self.call.is_no_use {
            rows.touch(key);
            rows.count_lookups(1, 0);
        }
        if self.call.wants_reads {
            progress.trail.reads.insert(key.clone());
        }
    }

    fn evaluate(
        &self,
        unit: &[Prepared],
        progress: &mut Progress,
        rows: &mut Transaction<'_>,
    ) -> Result<UnitEnd, Miss> {
        let is_first = progress.done.replies.is_empty();
        if let Some(worker) = &mut progress.worker {
            assert!(is_first, "only the first unit of a call runs on a worker");
            return worker.poll(rows);
        }
        if progress.misses.max(rows.rounds()) < MAX_MISSES && !self.call.starts_on_worker {
            let place =
                Place { scope: progress.scope, is_first, call: &self.call, input: &progress.input };
            match inline::evaluate(unit, place, &mut progress.budget, rows, &self.leader) {
                Ok(UnitEnd::NoWorker) => {}
                Ok(end) => return Ok(end),
                Err(miss) => {
                    progress.misses += 1;
                    return Err(miss);
                }
            }
        }
        // Only the first unit may run on a worker, whose snapshot, scans and counts would miss the
        // writes of earlier units. It also needs a long timeout.
        if !is_first || self.call.has_short_timeout {
            return Ok(UnitEnd::NoWorker);
        }
        if !self.call.is_no_use {
            for key in declared_keys(unit) {
                rows.touch(key);
            }
        }
        let worker = RunningUnit::start(&self.leader, unit, progress.scope, &self.call, rows);
        progress.worker.insert(worker).poll(rows)
    }
}

impl Progress {
    fn add(&mut self, evaluated: Evaluated) {
        self.done.adds_data |= evaluated.adds_data;
        let Evaluated { replies, writes, messages, pages, resolved, replaced, .. } = evaluated;
        self.done.replaced = replaced;
        self.output.resolved = resolved.unwrap_or_default();
        self.done.pages.extend(pages);
        self.output.has_messages |= !messages.is_empty();
        append(&mut self.done.replies, replies);
        append(&mut self.done.writes, writes);
        self.done.messages.extend(messages);
        self.misses = 0;
    }

    /// Frees the results. If the journal evaluates the call again, it starts from the beginning.
    fn discard(&mut self) {
        self.read_epoch = None;
        self.done = Evaluated::default();
        self.output = Output::default();
    }

    /// Ends the call. `verdict` is returned only if no unit has run. Otherwise the call returns the
    /// replies so far. The caller then sends the stopped unit again as the first of a new call, and
    /// gets the verdict there.
    fn finish(&mut self, verdict: Option<Verdict>) {
        self.is_finished = true;
        let Evaluated { replies, writes, messages, pages, .. } = &mut self.done;
        if replies.is_empty() {
            // Without replies, the caller may send all commands again, so none may have an effect.
            let has_effects = !(writes.is_empty() && messages.is_empty() && pages.is_empty());
            assert!(!has_effects, "a call without replies has no effects");
            self.output.verdict = verdict;
        } else {
            self.output.verdict = Some(Verdict::Replies(encode_replies(std::mem::take(replies))));
        }
    }
}

/// Appends `more` to `all`. If `all` is empty, as for the first unit, this reuses the allocation.
fn append<T>(all: &mut Vec<T>, more: Vec<T>) {
    if all.is_empty() {
        *all = more;
    } else {
        all.extend(more);
    }
}

fn verdict_of(stop: Stop) -> Verdict {
    let error = match stop {
        Stop::Interrupted(Interruption::OtherKey(key)) => return Verdict::OtherGroup(key),
        Stop::Interrupted(_) => Error::from(Exhausted),
        Stop::Refused(error) => error,
    };
    Verdict::Refused(encode_replies(vec![error.into()]))
}
