//! Evaluates programs, with the budget of a shard thread or with that of a worker.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_node::strong::{self, CallInput, Evaluation, MAX_OUTPUT_BYTES};
use kvorum_redis::database::Database;
use kvorum_redis::{
    Budget, Context, Entry, Error, Exhausted, Interruption, Kind, Outcome, Program, Reply, Script,
    Slot,
};
use kvorum_script::{Call, Limit, Limits};

use super::db::Db;
use super::envelope::{Envelope, wrap_output};
use super::fault::Fault;
use crate::frontend::redis::memory::{Cost, Reservation};

/// The time that the scripts of one task have on a worker.
const SCRIPT_TIME: Duration = Duration::from_secs(2);
/// The least memory that a task gets on a worker.
const WORKER_BYTES: usize = 4 << 20;
/// What a leader spends on a program that other clients keep from finishing elsewhere: some 50 ms.
const CONTENDED: Budget = Budget::new(5_000_000).with_memory(8 << 20);
/// A shard admits every request as if it needed about this much.
const SMALL_CALL_BYTES: usize = 16 << 10;
const SHARD: Budget = Budget::SHARD.with_memory(MAX_OUTPUT_BYTES);
pub(super) const SMALLER: &str = "use smaller values, or ask for less at a time";
pub(super) const UNKNOWN_TYPE: Error = Error::fixed(
    "ERR the value has a type that this version of Kvorum does not know; upgrade the node",
);

/// One reply for each step; `None` if the key does not have the program's version.
pub(super) type Replies = Option<Vec<Reply>>;

/// The resources of one attempt to evaluate something.
pub(super) struct Tier {
    pub(super) budget: Budget,
    /// `None` on a shard thread, where scripts pay from the budget.
    worker_scripts: Option<Limits>,
    /// The limit that has stopped a script.
    script_limit: Option<Limit>,
}

/// How a script has ended.
pub(super) enum Ending {
    Reply(Reply),
    /// It was run without a key, and touches this one.
    NeedsKey(Bytes),
}

/// The [`strong::Evaluator`] of every shard.
pub(crate) fn evaluate(call: &Bytes, input: CallInput<'_>) -> Evaluation {
    let keep = |outcome: Outcome| Evaluation::Keep { output: outcome.encode(), steps: 0 };
    let (envelope, program) = Envelope::open(call).unzip();
    let budget =
        if envelope.is_some_and(|envelope| envelope.is_contended) { CONTENDED } else { SHARD };
    let Ok(program) = Program::decode(program.as_ref().unwrap_or(call)) else {
        let why =
            "ERR the key's leader cannot decode the command; upgrade all nodes to one version";
        return keep(Outcome::Replies(vec![Error::fixed(why).into()]));
    };
    let entry = match input.current.map(decode_entry).transpose() {
        Ok(entry) => entry,
        Err(error) => return keep(Outcome::Replies(vec![error.into(); program.steps.len()])),
    };
    let mut context = Context::new(input.unix_ms, input.seed);
    context.max_value_bytes = input.max_value_bytes;
    context.default_ttl_ms = input.default_ttl_ms;
    let mut slot = Slot::new(entry, context);
    let mut tier = Tier { budget, ..Tier::shard() };
    let replies = tier.run(&program, input.key, &mut slot, input.version);
    let outcome = replies.map(|replies| replies.map_or(Outcome::VersionDiffers, Outcome::Replies));
    let steps = budget.remaining() - tier.budget.remaining();
    let reply_bytes = budget.memory_bytes() - tier.budget.memory_bytes();
    let needed = reply_bytes
        + input.current.map_or(0, |entry| entry.value.len())
        + slot.entry().map_or(0, |entry| entry.bytes.len());
    if outcome.is_ok() && envelope.is_some_and(|envelope| reply_bytes > envelope.reply_bytes) {
        return Evaluation::Keep { output: wrap_output(needed, &[]), steps };
    }
    let limit = MAX_OUTPUT_BYTES - Envelope::BYTES;
    let mut output = outcome.ok().and_then(|outcome| outcome.encode_for(envelope.is_some(), limit));
    if envelope.is_some() && needed > SMALL_CALL_BYTES {
        output = output.map(|output| wrap_output(needed, &output));
    }
    match output {
        Some(output) if slot.is_changed() => {
            let encode = |it: Entry| strong::Entry::new(it.bytes, it.kind.tag(), it.expires_at_ms);
            Evaluation::Change { next: slot.into_entry().map(encode), output, steps }
        }
        Some(output) => Evaluation::Keep { output, steps },
        None => Evaluation::Keep { output: Outcome::TooSlow.encode(), steps },
    }
}

pub(super) fn decode_entry(entry: &strong::Entry) -> Result<Entry, Error> {
    let kind = Kind::from_tag(entry.tag).ok_or(UNKNOWN_TYPE)?;
    Ok(Entry::new(kind, entry.value.clone(), entry.expires_at_ms))
}

/// Fails with the first reply that comes from one of our limits, where Redis would have gone on.
pub(super) fn within_limits(replies: &[Reply]) -> Result<(), Error> {
    replies.iter().try_for_each(|reply| match reply {
        Reply::Error(error) if error.reason().is_some() => Err(error.clone()),
        _ => Ok(()),
    })
}

/// Runs a task without side effects until a tier is enough: on this thread, on a worker, and there
/// with all the memory that a command may have. Also returns the memory of its result.
pub(super) async fn escalate<T: Send + 'static>(
    db: Db<'_>,
    task: impl FnOnce(&mut Tier) -> Result<T, Error> + Clone + Send + 'static,
) -> Result<(T, Reservation), Fault> {
    let limits = db.link.account.limits();
    let mut granted = SHARD.memory_bytes();
    let mut tier = Tier::shard();
    let mut result = task.clone()(&mut tier);
    for bytes in [WORKER_BYTES.max(limits.command / 8), usize::MAX] {
        let is_covered = tier.worker_scripts.is_some()
            || db.link.account.can_spare(granted - tier.budget.memory_bytes());
        if tier.is_enough() && is_covered {
            break;
        }
        drop(result);
        let permit = db.acquire(Cost::UpTo(bytes)).await?;
        granted = permit.bytes;
        let task = task.clone();
        let run = move || {
            let mut tier = Tier::worker(granted);
            (task(&mut tier), tier, permit)
        };
        (result, tier, _) = db.shared().runtime.workers.run(run).await?;
    }
    if tier.budget.lacks_memory() {
        return Err(limits.too_large(SMALLER).into());
    }
    let mut memory = db.link.account.hold(0);
    memory.grow(granted - tier.budget.memory_bytes(), SMALLER)?;
    Ok((result?, memory))
}

impl Tier {
    pub(super) fn shard() -> Self {
        Self { budget: SHARD, worker_scripts: None, script_limit: None }
    }

    pub(super) fn worker(memory_bytes: usize) -> Self {
        let mut scripts = Limits::WORKER.until(Instant::now() + SCRIPT_TIME);
        // A script's limit applies to its heap, and again to a buffer outside it.
        scripts.memory_bytes = scripts.memory_bytes.min(memory_bytes / 2);
        let budget = Budget::FULL.with_memory(memory_bytes);
        Self { budget, worker_scripts: Some(scripts), script_limit: None }
    }

    /// Whether the next tier would have the same result.
    pub(super) fn is_enough(&self) -> bool {
        if self.worker_scripts.is_some() {
            !self.budget.lacks_memory() && self.script_limit != Some(Limit::Memory)
        } else {
            !self.budget.is_exhausted() && self.script_limit.is_none()
        }
    }

    /// Runs a program. After an error, `slot` must not be stored: one step may have deleted what
    /// another, which a limit has stopped, was to replace or return.
    pub(super) fn run(
        &mut self,
        program: &Program,
        key: &[u8],
        slot: &mut Slot,
        version: u64,
    ) -> Result<Replies, Error> {
        let mut budget = self.budget;
        let outcome = program.evaluate(slot, version, &mut budget, |script, slot, budget| {
            self.budget = *budget;
            let ending = self.run_script(script, Some(key), slot);
            *budget = self.budget;
            Ok(match ending? {
                Ending::Reply(reply) => reply,
                Ending::NeedsKey(second) => kvorum_script::second_key_error(key, &second).into(),
            })
        });
        self.budget = budget;
        match outcome {
            Outcome::Replies(replies) => match within_limits(&replies) {
                Err(error) if slot.is_changed() => Err(error),
                _ => Ok(Some(replies)),
            },
            Outcome::VersionDiffers => Ok(None),
            _ => Err(Exhausted.into()),
        }
    }

    fn script_limits(&self) -> Limits {
        let mut inline = Limits::INLINE;
        inline.steps = self.budget.remaining();
        let mut limits = self.worker_scripts.unwrap_or(inline);
        limits.memory_bytes = limits.memory_bytes.min(self.budget.memory_bytes());
        limits
    }

    /// Runs a script on any keys. After either error, `database` must not be stored.
    pub(super) fn run_script_in(
        &mut self,
        call: Call<'_>,
        database: &mut Database<'_>,
    ) -> Result<Result<Reply, Error>, Interruption> {
        let limits = self.script_limits();
        let before = database.memory_bytes();
        let run = kvorum_script::run_in(call, database, limits)?;
        self.budget
            .reserve(database.memory_bytes().saturating_sub(before))
            .map_err(|_| Interruption::Exhausted)?;
        if self.worker_scripts.is_none() {
            self.budget.spend(run.steps).map_err(|_| Interruption::Exhausted)?;
        }
        Ok(match run.outcome {
            kvorum_script::Outcome::Reply(reply) => Ok(reply),
            kvorum_script::Outcome::Exceeded(limit) => {
                self.script_limit = Some(limit);
                Err(limit.error(&limits))
            }
            _ => unreachable!("a database has all keys"),
        })
    }

    /// Runs a script on `key`, whose value is in `slot`.
    pub(super) fn run_script(
        &mut self,
        script: &Script,
        key: Option<&[u8]>,
        slot: &mut Slot,
    ) -> Result<Ending, Exhausted> {
        let mut call = Call::new(&script.source, &script.keys, &script.args);
        call.read_only = script.is_read_only;
        let limits = self.script_limits();
        let run = kvorum_script::run(call, key, slot, limits);
        if self.worker_scripts.is_none() {
            self.budget.spend(run.steps)?;
        }
        Ok(match run.outcome {
            kvorum_script::Outcome::Reply(reply) => Ending::Reply(reply),
            kvorum_script::Outcome::NeedsKey(key) => Ending::NeedsKey(key),
            kvorum_script::Outcome::SecondKey(second) => {
                let error = kvorum_script::second_key_error(key.unwrap_or_default(), &second);
                Ending::Reply(error.into())
            }
            kvorum_script::Outcome::Exceeded(limit) => {
                self.script_limit = Some(limit);
                self.worker_scripts.ok_or(Exhausted)?;
                Ending::Reply(limit.error(&limits).into())
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use kvorum_redis::{Reason, Step};

    use super::*;

    #[test]
    fn only_a_real_limit_drops_the_writes_of_a_script() {
        for (ending, expected) in [
            ("return redis.error_reply('my max-pair')", None),
            ("redis.pcall('nope') error('my max-pair')", None),
            ("return redis.pcall('setrange', 'k', 99, 'x')", Some(Reason::ValueSize)),
            ("error(select(2, pcall(redis.call, 'nope')))", Some(Reason::UnsupportedInScript)),
        ] {
            let source = format!("redis.call('set', 'k', 'v') {ending}");
            let script = Script::new(source.into(), Vec::new(), Vec::new(), false);
            let program = Program::new(vec![Step::Script(script)]);
            let mut context = Context::new(0, 0);
            context.max_value_bytes = 10;
            let mut slot = Slot::new(None, context);
            let result = Tier::worker(WORKER_BYTES).run(&program, b"k", &mut slot, 0);
            assert!(slot.is_changed(), "{ending}");
            assert_eq!(result.err().map(|error| error.reason()), expected.map(Some), "{ending}");
        }
    }
}
