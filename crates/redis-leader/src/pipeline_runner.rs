//! Runs a *combined* call: the pipelines of several connections, as one transaction of the journal.
//!
//! The pipelines are concurrent, so their commands may run in any order that keeps the order within
//! each. A command that cannot run at once, for example because it needs a worker or a lock, stops
//! its pipeline. The connection then sends the rest in a call of its own.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Miss, Transaction};
use kvorum_node::strong::{Procedure, ProcedureInput};
use kvorum_redis::{Attribute, Budget, Reply};
use prost::Message;

use crate::call::{GroupCall, Output, Verdict, encode_replies, journal_of};
use crate::footprint::Trail;
use crate::inline::{self, MAX_MISSES, Place, STEPS_PER_BYTE, apply, note_call, scope_of};
use crate::slow_unit::UnitEnd;
use crate::tier::weight;
use crate::unit::{Evaluated, Scope};
use crate::{Leader, Mutant, Prepared, declared_keys};

/// The work and memory that one pipeline may use on the shard thread: some 2 ms.
const PIPELINE_BUDGET: Budget = Budget::new(200_000).with_memory(1 << 20);
/// No further command starts once all pipelines together have used this much work or memory.
const MAX_STEPS: u64 = 2_000_000;
const MAX_MEMORY_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct CombinedProcedure {
    leader: Arc<Leader>,
    call: GroupCall,
    steps: Vec<Prepared>,
    progress: Option<Progress>,
}

/// The results so far. They are kept while the call waits for rows, and are valid as long as the
/// journal's read epoch ([`Transaction::turn`]) is unchanged.
#[derive(Debug)]
struct Progress {
    read_epoch: u64,
    scope: Scope,
    input: ProcedureInput,
    pipelines: Vec<Pipeline>,
    /// The reply to each command of the call; `None` for one that has not run.
    replies: Vec<Option<Reply>>,
    /// The commands that have written or published something, in the order in which they ran, each
    /// with the index of its pipeline.
    done: Vec<(usize, Evaluated)>,
    /// How often the call has waited for rows to be loaded.
    misses: usize,
    used_steps: u64,
    used_bytes: usize,
}

#[derive(Debug)]
struct Pipeline {
    /// The indexes of the pipeline's commands that may still run.
    rest: Range<usize>,
    answered: u32,
    /// The random seed of the current command, kept while the command waits for rows. With a new
    /// seed, `SPOP` would pick other members, and need other pages, on each evaluation.
    seed: Option<u64>,
    budget: Budget,
    /// What is left of the memory that the pipeline's connection has reserved for replies.
    reply_bytes: u64,
}

impl Procedure for CombinedProcedure {
    fn run(&mut self, rows: &mut Transaction<'_>, input: ProcedureInput) -> Result<Bytes, Miss> {
        // If the read epoch has changed, other transactions may have changed the rows that the
        // commands have read. All commands then run again.
        let is_valid = |progress: &Progress| {
            progress.read_epoch == rows.turn() || self.leader.omits(Mutant::KeepProgress)
        };
        let earlier = self.progress.take().filter(is_valid);
        let mut progress = earlier.unwrap_or_else(|| self.begin(rows.turn(), input));
        // The journal discards the writes of an evaluation that returns a miss, so apply those of
        // the finished commands again.
        for index in 0..progress.done.len() {
            progress.apply(index, rows);
        }
        // If one pipeline needs a row that is not loaded, the others still run. All missing rows
        // are then loaded together.
        let mut misses = Vec::new();
        for index in 0..progress.pipelines.len() {
            let Err(miss) = self.advance(index, &mut progress, rows) else { continue };
            let rest = &mut progress.pipelines[index].rest;
            if miss.steps_aside() {
                rest.start = rest.end;
                continue;
            }
            misses.push(miss);
            let later = declared_keys(&self.steps[rest.clone()]);
            let later = later.filter_map(|key| rows.get(key).err());
            misses.extend(later.filter(|miss| !miss.steps_aside()));
        }
        if progress.misses < MAX_MISSES
            && let Some(miss) = misses.into_iter().reduce(Miss::and)
        {
            progress.misses += 1;
            self.progress = Some(progress);
            return Err(miss);
        }
        rows.charge((progress.used_steps / STEPS_PER_BYTE) as usize);
        if !progress.done.iter().any(|(_, evaluated)| evaluated.adds_data) {
            rows.exempt_from_limit();
        }
        let mut footprint = None;
        if self.call.wants_footprint {
            let mut trail = Trail::default();
            for (_, evaluated) in &progress.done {
                trail.add(evaluated);
            }
            footprint = Some(trail.footprint(rows, input));
        }
        let contested = self.leader.rivals.contested(&self.call);
        Ok(Output { footprint, contested, ..progress.into_output() }.encode_to_vec().into())
    }
}

impl CombinedProcedure {
    /// Returns `None` if the command counts of the call's parts do not add up to its commands.
    pub(crate) fn new(leader: Arc<Leader>, call: GroupCall, steps: Vec<Prepared>) -> Option<Self> {
        if call.parts.iter().map(|part| part.commands as usize).sum::<usize>() != steps.len() {
            return None;
        }
        Some(Self { leader, call, steps, progress: None })
    }

    fn begin(&self, read_epoch: u64, input: ProcedureInput) -> Progress {
        let mut pipelines = Vec::with_capacity(self.call.parts.len());
        let mut start = 0;
        for part in &self.call.parts {
            let end = start + part.commands as usize;
            pipelines.push(Pipeline {
                rest: start..end,
                answered: 0,
                seed: None,
                budget: PIPELINE_BUDGET,
                reply_bytes: part.reply_bytes,
            });
            start = end;
        }
        Progress {
            read_epoch,
            scope: scope_of(&self.call, &self.leader, input),
            input,
            pipelines,
            replies: vec![None; self.steps.len()],
            done: Vec::with_capacity(self.steps.len()),
            misses: 0,
            used_steps: 0,
            used_bytes: 0,
        }
    }

    /// Runs a pipeline until it ends, is stopped, or needs a row that is not loaded.
    fn advance(
        &self,
        index: usize,
        progress: &mut Progress,
        rows: &mut Transaction<'_>,
    ) -> Result<(), Miss> {
        while progress.used_steps < MAX_STEPS && progress.used_bytes < MAX_MEMORY_BYTES {
            let pipeline = &mut progress.pipelines[index];
            let Some(step) = self.steps[pipeline.rest.clone()].first() else { break };
            if step.script.is_none() && step.command.has(Attribute::Script) {
                break;
            }
            progress.scope.settings.context.seed =
                *pipeline.seed.get_or_insert_with(|| self.leader.services.for_units().random());
            progress.scope.settings.is_resumed = self.call.parts[index].is_resumed;
            let place = Place {
                scope: progress.scope,
                is_first: progress.done.is_empty(),
                call: &self.call,
                input: &progress.input,
            };
            let before = pipeline.budget;
            let end = inline::evaluate(
                std::slice::from_ref(step),
                place,
                &mut pipeline.budget,
                rows,
                &self.leader,
            );
            progress.used_steps += before.remaining() - pipeline.budget.remaining();
            let mut evaluated = match end? {
                // A reply may hold the only copy of what its command has removed, as with `LPOP`.
                // So the command takes effect only if its connection has the memory for the reply.
                UnitEnd::Evaluated(evaluated)
                    if weight(&evaluated.replies) as u64 <= pipeline.reply_bytes =>
                {
                    evaluated
                }
                stopped => {
                    self.stop(pipeline, &stopped, rows);
                    continue;
                }
            };
            progress.used_bytes +=
                before.memory_bytes().saturating_sub(pipeline.budget.memory_bytes());
            pipeline.reply_bytes -= weight(&evaluated.replies) as u64;
            progress.replies[pipeline.rest.start] = evaluated.replies.pop();
            pipeline.rest.start += 1;
            pipeline.answered += 1;
            pipeline.seed = None;
            note_call(std::slice::from_ref(step), &evaluated, rows);
            if !evaluated.writes.is_empty() || !evaluated.messages.is_empty() {
                progress.done.push((index, evaluated));
                progress.apply(progress.done.len() - 1, rows);
            }
        }
        Ok(())
    }

    /// Stops a pipeline at its current command. The connection will send that command and the later
    /// ones again, so none of them may take effect here.
    fn stop(&self, pipeline: &mut Pipeline, end: &UnitEnd, rows: &mut Transaction<'_>) {
        if self.leader.omits(Mutant::KeepStoppedWrites)
            && let UnitEnd::Evaluated(evaluated) = end
        {
            apply(evaluated, rows);
        }
        if self.leader.omits(Mutant::SkipStoppedCommand) {
            pipeline.rest.start += 1;
            pipeline.budget = PIPELINE_BUDGET;
        } else {
            pipeline.rest.start = pipeline.rest.end;
        }
    }
}

impl Progress {
    fn apply(&self, index: usize, rows: &mut Transaction<'_>) {
        let (pipeline, evaluated) = &self.done[index];
        // Give each connection's writes a version of their own. If two connections write the same
        // key, the change feed then shows both writes, as if they had been sent separately.
        if self.done[..index].last().is_some_and(|(previous, _)| previous != pipeline) {
            rows.next_step();
        }
        apply(evaluated, rows);
    }

    fn into_output(self) -> Output {
        Output {
            answered: self.pipelines.iter().map(|pipeline| pipeline.answered).collect(),
            has_messages: self.done.iter().any(|(_, evaluated)| !evaluated.messages.is_empty()),
            journal: journal_of(&self.input),
            ..Verdict::Replies(encode_replies(self.replies.into_iter().flatten().collect())).into()
        }
    }
}
