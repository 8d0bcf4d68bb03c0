//! The limits on work and memory for an evaluation. There are two *tiers*: commands first run on
//! the shard thread with a small budget, and if that is not enough, on a worker with a large one.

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

/// One reply for each command of a program. `None` if the program was to run only on a certain
/// version of its key, and the key has another.
pub type Replies = Option<Vec<Reply>>;

/// The limits of one evaluation, and what is left of its budget.
pub struct Tier {
    pub budget: Budget,
    /// The limits of scripts on a worker. `None` on a shard thread, where a script's steps are
    /// charged to `budget`.
    worker_scripts: Option<Limits>,
    kill: Option<Arc<AtomicBool>>,
    /// The limit that has stopped a script.
    script_limit: Option<Limit>,
}

/// How a script has ended.
pub enum Ending {
    Reply(Reply),
    /// The script was run without a key, and has tried to access this one.
    NeedsKey(Bytes),
}

impl Tier {
    pub fn shard() -> Self {
        Self { budget: SHARD, worker_scripts: None, kill: None, script_limit: None }
    }

    pub fn worker(memory_bytes: usize, mut scripts: Limits, kill: Arc<AtomicBool>) -> Self {
        // A script gets half of the memory, because its limit applies twice: to the Lua heap, and
        // to a buffer outside that heap.
        scripts.memory_bytes = scripts.memory_bytes.min(memory_bytes / 2);
        let budget = Budget::FULL.with_memory(memory_bytes);
        Self { budget, worker_scripts: Some(scripts), kill: Some(kill), script_limit: None }
    }

    pub fn is_worker(&self) -> bool {
        self.worker_scripts.is_some()
    }

    /// Whether the result is final, because a larger budget would not change it. On a worker, only
    /// a lack of memory makes this false.
    pub fn is_enough(&self) -> bool {
        if self.worker_scripts.is_some() {
            !self.budget.lacks_memory() && self.script_limit != Some(Limit::Memory)
        } else {
            !self.budget.is_exhausted() && self.script_limit.is_none()
        }
    }

    /// Runs a program on the value in `slot`. After an error, `slot` must not be stored: one
    /// command may have deleted a value that a later one, stopped by a limit, was to replace or
    /// return.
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

    /// Runs a script that may access any key of `database`. After an error, the script's writes to
    /// `database` must be discarded.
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

/// The error for a script that has exceeded a limit, with the node's setting that raises the limit.
fn script_error(limit: Limit, limits: &Limits) -> Error {
    let error = limit.error(limits);
    let setting = match limit {
        Limit::Steps | Limit::Time => "--redis-script-timeout",
        Limit::Memory => "--memory",
        _ => return error,
    };
    error.reworded(format!("{error}. The limit depends on the node's {setting}"))
}

/// Fails with the first error reply that has a `Reason`: a limit of Kvorum, such as the size of a
/// key, or an unknown or unsupported command or feature. Redis itself might have run that command.
pub fn within_limits(replies: &[Reply]) -> Result<(), Error> {
    replies.iter().try_for_each(|reply| match reply {
        Reply::Error(error) if error.reason().is_some() => Err(error.clone()),
        _ => Ok(()),
    })
}

/// The memory that these replies take, in bytes.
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
