//! Runs the pipelines of several connections as one procedure.
//!
//! They are concurrent, so their commands may run in any order that keeps each pipeline's own. A
//! command that cannot run here at once stops its pipeline, whose connection then sends it alone.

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

/// What one pipeline may use of the shard thread: some 2 ms.
const PIPELINE_BUDGET: Budget = Budget::new(200_000).with_memory(1 << 20);
/// No further command starts once all together have used this much.
const MAX_STEPS: u64 = 2_000_000;
const MAX_MEMORY_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct CombinedProcedure {
    leader: Arc<Leader>,
    call: GroupCall,
    steps: Vec<Prepared>,
    progress: Option<Progress>,
}

/// The commands that have run in one turn.
#[derive(Debug)]
struct Progress {
    turn: u64,
    scope: Scope,
    input: ProcedureInput,
    pipelines: Vec<Pipeline>,
    /// By command.
    replies: Vec<Option<Reply>>,
    /// Those that have effects, in order, each with the index of its pipeline.
    done: Vec<(usize, Evaluated)>,
    /// How often it has waited for rows.
    misses: usize,
    used_steps: u64,
    used_bytes: usize,
}

#[derive(Debug)]
struct Pipeline {
    /// The commands that may still run.
    rest: Range<usize>,
    answered: u32,
    /// Of the command that waits for rows. With another, `SPOP` would need other pages each time.
    seed: Option<u64>,
    budget: Budget,
    /// The memory that its connection has left for replies.
    reply_bytes: u64,
}

impl Procedure for CombinedProcedure {
    fn run(&mut self, rows: &mut Transaction<'_>, input: ProcedureInput) -> Result<Bytes, Miss> {
        // In another turn, other transactions may have changed what the commands have read.
        let is_valid = |progress: &Progress| {
            progress.turn == rows.turn() || self.leader.omits(Mutant::KeepProgress)
        };
        let earlier = self.progress.take().filter(is_valid);
        let mut progress = earlier.unwrap_or_else(|| self.begin(rows.turn(), input));
        // The journal has dropped the writes of the last evaluation.
        for index in 0..progress.done.len() {
            progress.apply(index, rows);
        }
        // The other pipelines go on past one that lacks a row, so that all loads run together.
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
        Ok(Output { footprint, ..progress.into_output() }.encode_to_vec().into())
    }
}

impl CombinedProcedure {
    /// `None` if the parts do not add up to the commands.
    pub(crate) fn new(leader: Arc<Leader>, call: GroupCall, steps: Vec<Prepared>) -> Option<Self> {
        if call.parts.iter().map(|part| part.commands as usize).sum::<usize>() != steps.len() {
            return None;
        }
        Some(Self { leader, call, steps, progress: None })
    }

    fn begin(&self, turn: u64, input: ProcedureInput) -> Progress {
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
            turn,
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

    /// Runs a pipeline until it ends, stops, or lacks a row.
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
                // A reply may hold the only copy of what its command has removed. So the command
                // takes effect only if its connection has the memory to receive it.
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

    /// The connection will send the command again, so neither it nor a later one may take effect.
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
        // Watchers see each connection's writes, as if it had sent them alone.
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
