//! What a node needs to lead a database, even if it has no Redis port: the threads, randomness and
//! subscribers behind [`LeaderServices`].

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};

use kvorum_frontend::memory::Limits;
use kvorum_frontend::{ShardAccess, random};
use kvorum_node::{Record, StoredKey};
use kvorum_redis::database::Database;
use kvorum_redis::{Budget, Interruption, Message};
use kvorum_redis_leader::script_cache::ScriptCache;
use kvorum_redis_leader::slow_unit::{Found, SlowUnit, UnitEnd, Worker, WorkerEvent};
use kvorum_redis_leader::{Leader, LeaderServices, RedisInterpreter, UnitServices};
use kvorum_script::{Call, Run};

use crate::channels::Channels;
use crate::shared::workers;
use crate::shared::workers::Workers;

pub(crate) struct Leading {
    pub(crate) channels: Arc<Channels>,
    pub(crate) workers: Workers,
    limits: Limits,
    scripts: Arc<ScriptCache>,
}

impl Leading {
    pub(crate) fn new(memory_budget: u64) -> Arc<Self> {
        let limits = Limits::of(memory_budget);
        Arc::new(Self {
            channels: Channels::new(limits.pool),
            workers: Workers::default(),
            limits,
            scripts: Arc::new(ScriptCache::new(limits.cached_scripts)),
        })
    }

    pub(crate) fn interpreter(self: &Arc<Self>, shard: Arc<dyn ShardAccess>) -> RedisInterpreter {
        RedisInterpreter(Arc::new(Leader {
            services: Arc::new(OnShard { leading: Arc::clone(self), shard }),
            scripts: Arc::clone(&self.scripts),
            command_bytes: self.limits.command,
            mutant: None,
        }))
    }
}

impl UnitServices for Leading {
    fn random(&self) -> u64 {
        random()
    }

    fn subscribers(&self, database: u8, message: &Message, budget: &mut Budget) -> usize {
        self.channels.subscribers(database, message, budget)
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

    fn start_worker(&self, unit: SlowUnit) -> Box<dyn Worker> {
        let (event_sender, events) = channel();
        let (answers, answer_receiver) = channel();
        let shard = Arc::clone(&self.shard);
        self.leading.workers.spawn_now(move || {
            let report = |event| {
                let _ = event_sender.send(event);
                shard.resume();
            };
            let end = unit.run(workers::script_limits(), &mut |read| {
                report(WorkerEvent::Read(read));
                answer_receiver.recv().ok()
            });
            report(WorkerEvent::Ended(end));
        });
        Box::new(WorkerThread { events, answers })
    }
}

#[derive(Debug)]
struct WorkerThread {
    events: Receiver<WorkerEvent>,
    answers: Sender<Found>,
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
