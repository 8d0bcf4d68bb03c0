//! The commands that have held a keyspace up while this node led it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::{LogLimit, lock};

const LOG_LINES_PER_WINDOW: u32 = 20;

/// One command, script or transaction. The fields are those of `monitor.proto`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SlowCommand {
    pub at_us: u64,
    pub duration_us: u64,
    pub keyspace: String,
    pub command: String,
    pub key: Option<Bytes>,
    pub node: String,
    pub address: String,
    pub user: String,
    pub name: Option<String>,
    /// The start of the request, for `SLOWLOG GET`. It may hold values.
    pub words: Vec<Bytes>,
}

/// The slow commands of one keyspace since the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeldUp {
    pub commands: u64,
    pub time: Duration,
}

#[derive(Debug)]
pub struct SlowCommands {
    started: Instant,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The newest first.
    latest: VecDeque<SlowCommand>,
    totals: BTreeMap<String, HeldUp>,
    log_limit: LogLimit,
}

impl Default for SlowCommands {
    fn default() -> Self {
        let log_limit = LogLimit::new(LOG_LINES_PER_WINDOW);
        let state = State { latest: VecDeque::new(), totals: BTreeMap::new(), log_limit };
        Self { started: Instant::now(), state: Mutex::new(state) }
    }
}

impl SlowCommands {
    /// This and the next are the defaults of Redis.
    pub const THRESHOLD: Duration = Duration::from_millis(10);
    pub const KEPT: usize = 128;

    /// A command of this length is always logged, so that many short ones cannot hide it. Its own
    /// duration limits the rate.
    const ALWAYS_LOGGED: Duration = Duration::from_millis(500);

    pub fn record(&self, slow: SlowCommand) {
        let duration = Duration::from_micros(slow.duration_us);
        let admitted = lock(&self.state).log_limit.admit(self.started.elapsed());
        if admitted.is_some() || duration >= Self::ALWAYS_LOGGED {
            // No key and no argument: logs are read by people who may not read the data.
            tracing::info!(
                command = slow.command,
                keyspace = slow.keyspace,
                duration_ms = slow.duration_us as f64 / 1000.0,
                client = slow.address,
                client_name = slow.name,
                user = slow.user,
                via = slow.node,
                suppressed = admitted,
                "slow command has held its database up"
            );
        }

        let mut state = lock(&self.state);
        let total = state.totals.entry(slow.keyspace.clone()).or_default();
        total.commands += 1;
        total.time += duration;
        state.latest.push_front(slow);
        state.latest.truncate(Self::KEPT);
    }

    /// The newest first.
    pub fn latest(&self) -> Vec<SlowCommand> {
        lock(&self.state).latest.iter().cloned().collect()
    }

    /// Removes the commands of some keyspaces. Their totals stay.
    pub fn forget(&self, keyspaces: &[String]) {
        lock(&self.state).latest.retain(|slow| !keyspaces.contains(&slow.keyspace));
    }

    pub fn totals(&self) -> BTreeMap<String, HeldUp> {
        lock(&self.state).totals.clone()
    }
}
