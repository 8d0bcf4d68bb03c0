//! An atomic list of steps on one key, and its result.

pub(crate) mod codec;
mod outcome;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use codec::DecodeError;
pub use outcome::{MAX_REPLY_DEPTH, Outcome};

use crate::run::{MAX_REPLY_BYTES, run, size_of_reply};
use crate::{Budget, Command, Entry, Exhausted, Reply, Slot};

/// Steps that run on one key without anything in between.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Program {
    /// The version that the key must have. An absent key has version 0.
    pub version: Option<u64>,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

/// One step of a [`Program`], which has one reply.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// A command whose keys are all the program's key, with its name and arguments.
    Command(&'static Command, Vec<Bytes>),
    /// A script.
    Script(Script),
    /// Replaces the key. The reply is `OK`, unless the value is too large.
    Store(Entry),
    /// Deletes the key. The reply is `OK`.
    Delete,
}

/// A call of a Lua script.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Script {
    /// The text.
    pub source: Bytes,
    /// The script's `KEYS`.
    pub keys: Vec<Bytes>,
    /// The script's `ARGV`.
    pub args: Vec<Bytes>,
    /// Whether it may not write.
    pub is_read_only: bool,
}

impl Script {
    /// Creates a call.
    #[must_use]
    pub fn new(source: Bytes, keys: Vec<Bytes>, args: Vec<Bytes>, is_read_only: bool) -> Self {
        Self { source, keys, args, is_read_only }
    }
}

impl Step {
    /// Whether it is a command that changes nothing. A script never counts as one.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        matches!(self, Self::Command(command, _) if !command.is_write())
    }

    /// Whether it may add data.
    #[must_use]
    pub fn needs_space(&self) -> bool {
        match self {
            Self::Command(command, _) => command.needs_space(),
            Self::Script(script) => !script.is_read_only,
            Self::Store(_) => true,
            Self::Delete => false,
        }
    }
}

impl Program {
    /// A program that runs on any version of the key.
    #[must_use]
    pub fn new(steps: Vec<Step>) -> Self {
        Self { version: None, steps }
    }

    /// A program that runs only on this version of the key.
    #[must_use]
    pub fn conditional(version: u64, steps: Vec<Step>) -> Self {
        Self { version: Some(version), steps }
    }

    /// Whether all steps are commands that change nothing.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.steps.iter().all(Step::is_read_only)
    }

    /// Whether a step may add data.
    #[must_use]
    pub fn needs_space(&self) -> bool {
        self.steps.iter().any(Step::needs_space)
    }

    /// Whether a step is a script.
    #[must_use]
    pub fn has_script(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Script(_)))
    }

    /// Runs the steps on the key in `slot`, which has this `version`. As in a Redis transaction, a
    /// step that fails does not stop the others. Replies that together exceed the limit of one
    /// count as too much work. Unless the outcome has replies, `slot` is unchanged.
    pub fn evaluate(
        &self,
        slot: &mut Slot,
        version: u64,
        budget: &mut Budget,
        mut run_script: impl FnMut(&Script, &mut Slot, &mut Budget) -> Result<Reply, Exhausted>,
    ) -> Outcome {
        if self.version.is_some_and(|expected| expected != version) {
            return Outcome::VersionDiffers;
        }
        let before = slot.clone();
        let (mut replies, mut reply_bytes) = (Vec::with_capacity(self.steps.len()), 0);
        for step in &self.steps {
            let result = match step {
                Step::Command(command, args) => run(command, slot, args, budget),
                Step::Script(script) => run_script(script, slot, budget),
                Step::Store(entry) => Ok(slot.set(entry.clone()).map(|()| Reply::OK).into()),
                Step::Delete => {
                    slot.delete();
                    Ok(Reply::OK)
                }
            };
            let result = result.and_then(|reply| {
                budget.reserve(crate::pipeline::reply_bytes(&reply)).map(|()| reply)
            });
            reply_bytes += result.as_ref().map_or(0, size_of_reply);
            let (Ok(reply), ..=MAX_REPLY_BYTES) = (result, reply_bytes) else {
                *slot = before;
                return Outcome::TooSlow;
            };
            replies.push(reply);
        }
        Outcome::Replies(replies)
    }
}
