//! The budget of one attempt at an evaluation: that of a shard thread, or that of a worker.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use kvorum_node::strong::MAX_OUTPUT_BYTES;
use kvorum_redis::database::Database;
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Budget, Error, Exhausted, Outcome, Program, Reason, Reply, Script, Slot};
use kvorum_script::{Call, Limit, Limits};

use crate::services::UnitServices;
use crate::unit::Stop;

pub const SHARD: Budget = Budget::SHARD.with_memory(MAX_OUTPUT_BYTES);

pub const SMALLER: &str = "use smaller values, or ask for less at a time";

/// One reply for each step; `None` if the key does not have the program's version.
pub type Replies = Option<Vec<Reply>>;

/// The resources of one attempt to evaluate something.
pub struct Tier {
    pub budget: Budget,
    /// `None` on a shard thread, where scripts pay from the budget.
    worker_scripts: Option<Limits>,
    kill: Option<Arc<AtomicBool>>,
    /// The limit that has stopped a script.
    script_limit: Option<Limit>,
}

/// How a script has ended.
pub enum Ending {
    Reply(Reply),
    /// It was run without a key, and touches this one.
    NeedsKey(Bytes),
}

impl Tier {
    pub fn shard() -> Self {
        Self { budget: SHARD, worker_scripts: None, kill: None, script_limit: None }
    }

    pub fn worker(memory_bytes: usize, mut scripts: Limits, kill: Arc<AtomicBool>) -> Self {
        // A script's limit applies to its heap, and again to a buffer outside it.
        scripts.memory_bytes = scripts.memory_bytes.min(memory_bytes / 2);
        let budget = Budget::FULL.with_memory(memory_bytes);
        Self { budget, worker_scripts: Some(scripts), kill: Some(kill), script_limit: None }
    }

    pub fn is_worker(&self) -> bool {
        self.worker_scripts.is_some()
    }

    /// Whether the next tier would have the same result.
    pub fn is_enough(&self) -> bool {
        if self.worker_scripts.is_some() {
            !self.budget.lacks_memory() && self.script_limit != Some(Limit::Memory)
        } else {
            !self.budget.is_exhausted() && self.script_limit.is_none()
        }
    }

    /// Runs a program. After an error, `slot` must not be stored: one step may have deleted what
    /// another, which a limit has stopped, was to replace or return.
    pub fn run(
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

    /// Runs a script on any keys. After an error, `database` must not be stored.
    pub(crate) fn run_script_in(
        &mut self,
        call: Call<'_>,
        database: &mut Database<'_>,
        services: &dyn UnitServices,
    ) -> Result<Reply, Stop> {
        let mut limits = self.script_limits();
        if self.is_worker() {
            limits.database_bytes = Some(self.budget.memory_bytes());
        }
        let before = database.memory_bytes();
        let mut call = call;
        call.kill = self.kill.as_ref();
        let run = services.run_script(call, database, limits)?;
        self.budget.reserve(database.memory_bytes().saturating_sub(before))?;
        if self.worker_scripts.is_none() {
            self.budget.spend(run.steps)?;
        }
        match run.outcome {
            kvorum_script::Outcome::Reply(reply) => Ok(reply),
            kvorum_script::Outcome::Exceeded(limit) => {
                self.script_limit = Some(limit);
                Err(script_error(limit, &limits).into())
            }
            _ => unreachable!("a database has all keys"),
        }
    }

    /// Runs a script on `key`, whose value is in `slot`.
    pub fn run_script(
        &mut self,
        script: &Script,
        key: Option<&[u8]>,
        slot: &mut Slot,
    ) -> Result<Ending, Exhausted> {
        let mut call = Call::new(&script.source, &script.keys, &script.args);
        call.read_only = script.is_read_only;
        call.kill = self.kill.as_ref();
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
                Ending::Reply(script_error(limit, &limits).into())
            }
        })
    }
}

/// Also names the setting behind the limit.
fn script_error(limit: Limit, limits: &Limits) -> Error {
    let error = limit.error(limits);
    let setting = match limit {
        Limit::Steps | Limit::Time => "--redis-script-timeout",
        Limit::Memory => "--memory",
        _ => return error,
    };
    error.reworded(format!("{error}. The limit depends on the node's {setting}"))
}

/// Fails with the first reply that comes from one of our limits, where Redis would have gone on.
pub fn within_limits(replies: &[Reply]) -> Result<(), Error> {
    replies.iter().try_for_each(|reply| match reply {
        Reply::Error(error) if error.reason().is_some() => Err(error.clone()),
        _ => Ok(()),
    })
}

/// The memory of replies.
pub fn weight(replies: &[Reply]) -> usize {
    replies.iter().map(reply_bytes).sum()
}

/// The reply to a command that needs more memory than one may have.
pub fn too_large(limit_bytes: usize, remedy: &str) -> Error {
    Error::new(format!(
        "ERR the command needs more than the limit of {} MiB, which depends on the node's \
         --memory; {remedy}",
        limit_bytes >> 20
    ))
    .with_reason(Reason::Memory)
}

#[cfg(test)]
mod tests {
    use kvorum_redis::{Context, Step};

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
            let result = Tier::worker(4 << 20, Limits::WORKER, Arc::default())
                .run(&program, b"k", &mut slot, 0);
            assert!(slot.is_changed(), "{ending}");
            assert_eq!(result.err().map(|error| error.reason()), expected.map(Some), "{ending}");
        }
    }
}
