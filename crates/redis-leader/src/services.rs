//! The services that a leader needs from its environment. A node provides them with its storage
//! engine and threads, and the simulator with deterministic substitutes.

mod large_calls;
mod rivals;

use std::sync::Arc;

use bytes::Bytes;
use kvorum_record::{Record, StoredKey};
use kvorum_redis::database::Database;
use kvorum_redis::{Budget, Interruption, Message};
use kvorum_script::{Limits, Run};

use crate::script_cache::ScriptCache;
use crate::slow_unit::{SlowUnit, Worker};
use large_calls::LargeCalls;
use rivals::Rivals;

/// What the evaluation of a unit needs, on any thread.
pub trait UnitServices {
    /// A random number, for the seeds of commands and for the ids of paged values. Those ids must
    /// never repeat.
    fn random(&self) -> u64;

    /// The number of receivers that a message would have on this node.
    fn subscribers(&self, database: u8, message: &Message, budget: &mut Budget) -> usize;

    /// The `SCAN` cursor that continues after a key. See
    /// [`Rows::cursor_after`](kvorum_redis::database::Rows::cursor_after).
    fn cursor_after(&self, _database: u8, _key: &Bytes) -> Option<u64> {
        None
    }

    fn key_of_cursor(&self, _database: u8, _cursor: u64) -> Option<Bytes> {
        None
    }

    fn is_cursor_after(&self, _database: u8, _cursor: u64, _key: &[u8]) -> bool {
        false
    }

    /// Runs a script, as [`kvorum_script::run_in`] does. This is a service because the work that is
    /// charged for a script depends on the thread's CPU time, which is not deterministic.
    fn run_script(
        &self,
        call: kvorum_script::Call<'_>,
        database: &mut Database<'_>,
        limits: Limits,
    ) -> Result<Run, Interruption>;
}

pub trait LeaderServices: Send + Sync {
    fn for_units(&self) -> &dyn UnitServices;

    /// Reads a stored record without blocking; `None` if that would need the disk. See
    /// [`Interpreter::try_load`](kvorum_node::strong::Interpreter::try_load).
    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>>;

    /// Like [`Self::try_load`], but it may return the [summary](Record::summary_of_row) of a row.
    fn try_load_summary(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.try_load(key)
    }

    /// Like [`Self::try_load`], for a worker thread, which may block on the disk.
    fn load(&self, key: &StoredKey) -> Option<Option<Record>>;

    /// Starts a unit on a worker thread. Whenever the worker has an event, the implementation must
    /// resume the shard, which then polls the worker.
    fn start_worker(&self, unit: SlowUnit) -> Box<dyn Worker>;
}

/// What the procedures of one shard share.
pub struct Leader {
    pub services: Arc<dyn LeaderServices>,
    /// The scripts whose source earlier calls have sent to this leader.
    pub scripts: Arc<ScriptCache>,
    /// The most memory that one command may use.
    pub command_bytes: usize,
    pub(crate) rivals: Rivals,
    pub(crate) large_calls: LargeCalls,
    mutant: Option<Mutant>,
}

impl Leader {
    pub fn new(
        services: Arc<dyn LeaderServices>,
        scripts: Arc<ScriptCache>,
        command_bytes: usize,
    ) -> Self {
        let (rivals, large_calls) = (Rivals::default(), LargeCalls::default());
        Self { services, scripts, command_bytes, rivals, large_calls, mutant: None }
    }

    /// Switches off one safety rule, for a test.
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
    /// A call keeps its results although the read epoch has changed, so the rows may have too.
    KeepProgress,
    /// In a combined call, a pipeline skips a command that cannot run, and continues with the next.
    SkipStoppedCommand,
    /// In a combined call, a command keeps its writes although its reply does not fit.
    KeepStoppedWrites,
}

impl std::fmt::Debug for Leader {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Leader")
    }
}

// A panic cannot leave the state behind a `Leader` inconsistent: it consists of a cache, queues and
// subscriptions, which are valid between any two operations.
impl std::panic::RefUnwindSafe for Leader {}
