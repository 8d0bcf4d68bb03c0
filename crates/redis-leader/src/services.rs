//! All that a leader gets from outside: from a node's engine and threads, or from the simulator.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_node::{Record, StoredKey};
use kvorum_redis::database::Database;
use kvorum_redis::{Budget, Interruption, Message};
use kvorum_script::{Limits, Run};

use crate::script_cache::ScriptCache;
use crate::slow_unit::{SlowUnit, Worker};

/// What the evaluation of a unit needs, on any thread.
pub trait UnitServices {
    /// For seeds, and for the ids of trees, which must not repeat.
    fn random(&self) -> u64;

    /// The number of receivers that a message would have on this node.
    fn subscribers(&self, database: u8, message: &Message, budget: &mut Budget) -> usize;

    /// As for [`Rows::cursor_after`](kvorum_redis::database::Rows::cursor_after).
    fn cursor_after(&self, _database: u8, _key: &Bytes) -> Option<u64> {
        None
    }

    fn key_of_cursor(&self, _database: u8, _cursor: u64) -> Option<Bytes> {
        None
    }

    fn is_cursor_after(&self, _database: u8, _cursor: u64, _key: &[u8]) -> bool {
        false
    }

    /// Runs a script, as [`kvorum_script::run_in`] does. Its cost follows the thread's CPU time.
    fn run_script(
        &self,
        call: kvorum_script::Call<'_>,
        database: &mut Database<'_>,
        limits: Limits,
    ) -> Result<Run, Interruption>;
}

pub trait LeaderServices: Send + Sync {
    fn for_units(&self) -> &dyn UnitServices;

    /// A stored record if it is in memory, as for
    /// [`Interpreter::try_load`](kvorum_node::strong::Interpreter::try_load).
    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>>;

    /// The same for a worker, which may wait for the disk.
    fn load(&self, key: &StoredKey) -> Option<Option<Record>>;

    /// Runs a unit away from the shard. The shard must be resumed whenever the worker has an event.
    fn start_worker(&self, unit: SlowUnit) -> Box<dyn Worker>;
}

/// What the procedures of one shard share.
pub struct Leader {
    pub services: Arc<dyn LeaderServices>,
    /// The scripts that calls have brought.
    pub scripts: Arc<ScriptCache>,
    /// The memory of one command.
    pub command_bytes: usize,
    mutant: Option<Mutant>,
}

impl Leader {
    pub fn new(
        services: Arc<dyn LeaderServices>,
        scripts: Arc<ScriptCache>,
        command_bytes: usize,
    ) -> Self {
        Self { services, scripts, command_bytes, mutant: None }
    }

    /// Switches off one rule.
    #[cfg(feature = "mutants")]
    #[must_use]
    pub fn mutated(self, mutant: Option<Mutant>) -> Self {
        Self { mutant, ..self }
    }

    pub(crate) fn omits(&self, rule: Mutant) -> bool {
        cfg!(feature = "mutants") && self.mutant == Some(rule)
    }
}

/// A safety rule that a leader ignores, so that tests can show that they would notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// A transaction runs although a watched key has changed.
    SkipWatchCheck,
    /// A call keeps what it has read and computed when the journal's turn changes.
    KeepProgress,
    /// In a combined call, a pipeline goes on behind a command that has not run.
    SkipStoppedCommand,
    /// In a combined call, a command keeps its writes although its reply does not fit.
    KeepStoppedWrites,
}

impl std::fmt::Debug for Leader {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Leader")
    }
}

// Its shared state is a cache, queues and subscriptions, which are valid at any point.
impl std::panic::RefUnwindSafe for Leader {}
