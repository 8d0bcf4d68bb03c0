//! Evaluates programs, with the budget of a shard thread or with that of a worker.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_node::strong::{self, CallInput, Evaluation, MAX_OUTPUT_BYTES};
use kvorum_redis::{
    Budget, Context, Entry, Error, Exhausted, Kind, Outcome, Program, Reply, Script, Slot,
};
use kvorum_script::{Call, Limits};

/// The time that the scripts of one program have on a worker.
const SCRIPT_TIME: Duration = Duration::from_secs(2);

/// Where something is evaluated.
#[derive(Clone, Copy)]
pub(super) enum Tier {
    /// On a shard thread. What exceeds the budget is left to a worker.
    Shard,
    /// On a worker, with these limits for scripts. What exceeds them fails.
    Worker(Limits),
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
    let Ok(program) = Program::decode(call) else {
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
    let mut budget = Tier::Shard.budget();
    let outcome = Tier::Shard.spend(&mut budget, &program, input.key, &mut slot, input.version);
    let steps = Tier::Shard.budget().remaining() - budget.remaining();
    match outcome.encode_within(MAX_OUTPUT_BYTES) {
        Some(output) if slot.is_changed() => {
            let encode = |it: Entry| strong::Entry::new(it.bytes, it.kind.tag(), it.expires_at_ms);
            Evaluation::Change { next: slot.into_entry().map(encode), output, steps }
        }
        Some(output) => Evaluation::Keep { output, steps },
        None => Evaluation::Keep { output: Outcome::TooSlow.encode(), steps },
    }
}

pub(super) fn decode_entry(entry: &strong::Entry) -> Result<Entry, Error> {
    let why =
        "ERR the value has a type that this version of Kvorum does not know; upgrade the node";
    let kind = Kind::from_tag(entry.tag).ok_or(Error::fixed(why))?;
    Ok(Entry::new(kind, entry.value.clone(), entry.expires_at_ms))
}

impl Tier {
    /// The tier of a task that starts on a worker now.
    pub(super) fn worker() -> Self {
        Self::Worker(Limits::WORKER.until(Instant::now() + SCRIPT_TIME))
    }

    pub(super) fn budget(self) -> Budget {
        match self {
            Self::Shard => Budget::SHARD,
            Self::Worker(_) => Budget::FULL,
        }
    }

    pub(super) fn run(
        self,
        program: &Program,
        key: &[u8],
        slot: &mut Slot,
        version: u64,
    ) -> Outcome {
        self.spend(&mut self.budget(), program, key, slot, version)
    }

    fn spend(
        self,
        budget: &mut Budget,
        program: &Program,
        key: &[u8],
        slot: &mut Slot,
        version: u64,
    ) -> Outcome {
        program.evaluate(slot, version, budget, |script, slot, budget| {
            Ok(match self.run_script(script, Some(key), slot, budget)? {
                Ending::Reply(reply) => reply,
                Ending::NeedsKey(second) => kvorum_script::second_key_error(key, &second).into(),
            })
        })
    }

    /// Runs a script on `key`, whose value is in `slot`.
    pub(super) fn run_script(
        self,
        script: &Script,
        key: Option<&[u8]>,
        slot: &mut Slot,
        budget: &mut Budget,
    ) -> Result<Ending, Exhausted> {
        let mut call = Call::new(&script.source, &script.keys, &script.args);
        call.read_only = script.is_read_only;
        let limits = match self {
            Self::Shard => {
                let mut limits = Limits::INLINE;
                limits.steps = limits.steps.min(budget.remaining());
                limits
            }
            Self::Worker(limits) => limits,
        };
        let run = kvorum_script::run(call, key, slot, limits);
        let ending = match (run.outcome, self) {
            (kvorum_script::Outcome::Reply(reply), _) => Ending::Reply(reply),
            (kvorum_script::Outcome::NeedsKey(key), _) => Ending::NeedsKey(key),
            (kvorum_script::Outcome::SecondKey(second), _) => {
                let error = kvorum_script::second_key_error(key.unwrap_or_default(), &second);
                Ending::Reply(error.into())
            }
            (kvorum_script::Outcome::Exceeded(_), Self::Shard) => {
                budget.spend(run.steps)?;
                return Err(Exhausted);
            }
            (kvorum_script::Outcome::Exceeded(limit), Self::Worker(_)) => {
                Ending::Reply(limit.error(&limits).into())
            }
        };
        if matches!(self, Self::Shard) {
            budget.spend(run.steps)?;
        }
        Ok(ending)
    }
}
