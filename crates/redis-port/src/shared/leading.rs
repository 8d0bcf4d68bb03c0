//! What a node needs to lead a database, even if it has no Redis port: the threads, randomness and
//! subscribers behind [`LeaderServices`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_frontend::memory::Limits;
use kvorum_frontend::{NodeFacts, ShardAccess, SlowCommands, random};
use kvorum_record::{Record, StoredKey};
use kvorum_redis::database::Database;
use kvorum_redis::{Budget, Interruption, Message};
use kvorum_redis_leader::script_cache::ScriptCache;
use kvorum_redis_leader::slow_unit::{Found, SlowUnit, UnitEnd, Worker, WorkerEvent};
use kvorum_redis_leader::{Leader, LeaderServices, RedisInterpreter, UnitServices};
use kvorum_ring::{PartitionId, Placement};
use kvorum_script::{Call, Run};

use super::cursor::{Cursor, Cursors};
use super::kill::{NodeAudience, RunningScripts};
use super::slow_command;
use crate::channels::Channels;
use crate::shared::workers::Workers;

pub(crate) struct Leading {
    pub(crate) channels: Arc<Channels>,
    pub(crate) workers: Workers,
    pub(crate) cursors: Cursors,
    pub(crate) running: Arc<RunningScripts>,
    script_timeout: Duration,
    slow_commands: Arc<SlowCommands>,
    limits: Limits,
    scripts: Arc<ScriptCache>,
}

impl Leading {
    pub(crate) fn new(facts: &NodeFacts, script_timeout: Duration) -> Arc<Self> {
        let allowance = &facts.allowance;
        let limits = allowance.limits;
        Arc::new(Self {
            channels: Channels::new(limits.pool, Arc::clone(&allowance.subscribed)),
            workers: Workers::default(),
            cursors: Cursors::default(),
            running: Arc::default(),
            script_timeout,
            slow_commands: Arc::clone(&facts.slow_commands),
            limits,
            scripts: Arc::new(ScriptCache::new(limits.cached_scripts)),
        })
    }

    /// The limits of the scripts of a task that starts now, on this thread. Its tier bounds their
    /// memory.
    pub(crate) fn script_limits(&self) -> kvorum_script::Limits {
        let mut limits = kvorum_script::Limits::WORKER.computing_for(self.script_timeout);
        limits.memory_bytes = self.limits.command;
        limits
    }

    pub(crate) fn audience(&self) -> NodeAudience {
        NodeAudience { channels: Arc::clone(&self.channels), scripts: Arc::clone(&self.running) }
    }

    pub(crate) fn interpreter(self: &Arc<Self>, shard: Arc<dyn ShardAccess>) -> RedisInterpreter {
        let services = Arc::new(OnShard { leading: Arc::clone(self), shard });
        let leader = Leader::new(services, Arc::clone(&self.scripts), self.limits.command);
        RedisInterpreter(Arc::new(leader))
    }
}

impl UnitServices for Leading {
    fn random(&self) -> u64 {
        random()
    }

    fn subscribers(&self, database: u8, message: &Message, budget: &mut Budget) -> usize {
        self.channels.subscribers(database, message, budget)
    }

    /// `SCAN` outside a script accepts these cursors too, and the other way round.
    fn cursor_after(&self, database: u8, key: &Bytes) -> Option<u64> {
        let cursor = self.cursors.remember(kvorum_redis_leader::Database::new(database), 0, key);
        Some(cursor.for_script())
    }

    fn key_of_cursor(&self, database: u8, cursor: u64) -> Option<Bytes> {
        let database = kvorum_redis_leader::Database::new(database);
        self.cursors.key(database, cursor_from_script(cursor))
    }

    fn is_cursor_after(&self, database: u8, cursor: u64, key: &[u8]) -> bool {
        Cursor::after(kvorum_redis_leader::Database::new(database), 0, key)
            == cursor_from_script(cursor)
    }

    fn run_script(
        &self,
        call: Call<'_>,
        database: &mut Database<'_>,
        limits: kvorum_script::Limits,
    ) -> Result<Run, Interruption> {
        kvorum_script::run_in(call, database, limits)
    }
}

fn cursor_from_script(cursor: u64) -> Cursor {
    Cursor(cursor).for_clients(Placement::Single(PartitionId(0))).under(Placement::Key)
}

struct OnShard {
    leading: Arc<Leading>,
    shard: Arc<dyn ShardAccess>,
}

impl LeaderServices for OnShard {
    fn for_units(&self) -> &dyn UnitServices {
        &*self.leading
    }

    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.shard.try_load(key)
    }

    fn try_load_summary(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.shard.try_load_summary(key)
    }

    fn load(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.shard.load(key)
    }

    fn start_worker(&self, unit: SlowUnit) -> Box<dyn Worker> {
        let (event_sender, events) = channel();
        let (answers, answer_receiver) = channel();
        let shard = Arc::clone(&self.shard);
        let leading = Arc::clone(&self.leading);
        let kill = Arc::default();
        let handle = WorkerThread { events, answers, kill: Arc::clone(&kill) };
        self.leading.workers.spawn_now(move || {
            let report = |event| {
                let _ = event_sender.send(event);
                shard.resume();
            };
            let mut ask = |read| {
                report(WorkerEvent::Read(read));
                answer_receiver.recv().ok()
            };
            let mut run = || unit.run(leading.script_limits(), &kill, &mut ask);
            let started = Instant::now();
            let end = match unit.script_database() {
                Some(database) => leading.running.run(database, &kill, run),
                None => run(),
            };
            // Every other command of the journal has waited for this one. Units on the shard thread
            // need no clock, because their budget ends below the threshold.
            if started.elapsed() >= SlowCommands::THRESHOLD {
                leading.slow_commands.record(slow_command::describe(&unit, started.elapsed()));
            }
            report(WorkerEvent::Ended(end));
        });
        Box::new(handle)
    }
}

#[derive(Debug)]
struct WorkerThread {
    events: Receiver<WorkerEvent>,
    answers: Sender<Found>,
    kill: Arc<AtomicBool>,
}

impl Drop for WorkerThread {
    fn drop(&mut self) {
        self.kill.store(true, Ordering::Relaxed);
    }
}

impl Worker for WorkerThread {
    fn poll(&mut self) -> Option<WorkerEvent> {
        match self.events.try_recv() {
            Ok(event) => Some(event),
            Err(TryRecvError::Empty) => None,
            // The pool has dropped the task without starting it.
            Err(TryRecvError::Disconnected) => Some(WorkerEvent::Ended(UnitEnd::NoWorker)),
        }
    }

    fn answer(&mut self, found: Found) {
        let _ = self.answers.send(found);
    }
}
