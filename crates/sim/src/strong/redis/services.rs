//! What the Redis leader of a simulated node gets in place of threads, CPU time and randomness.

use std::sync::{Arc, Mutex};

use kvorum_node::strong::Interpreter;
use kvorum_record::{Record, StoredKey};
use kvorum_redis::database::Database;
use kvorum_redis::{Budget, Interruption, Message};
use kvorum_redis_leader::script_cache::ScriptCache;
use kvorum_redis_leader::slow_unit::{Found, Read, SlowUnit, UnitEnd, Worker, WorkerEvent};
use kvorum_redis_leader::{Leader, LeaderServices, Mutant, RedisInterpreter, UnitServices};
use kvorum_script::{Call, Limit, Limits, Outcome, Run};

use crate::random::{Purpose, Random};
use crate::strong::procedure::Probe;

/// The first argument of a script that is too slow for a shard thread.
pub(super) const SLOW: &str = "slow";
/// The steps that a script counts for. The real number follows the machine's speed.
const QUICK_STEPS: u64 = 1000;
const SLOW_STEPS: u64 = 10_000_000;
/// One slow unit in this many finds no idle worker.
const NO_WORKER_ONE_IN: u64 = 10;

struct Services {
    probe: Arc<Probe>,
    random: Mutex<Random>,
}

pub(crate) fn interpreter(
    probe: Arc<Probe>,
    seed: u64,
    mutant: Option<Mutant>,
) -> RedisInterpreter {
    let random = Mutex::new(Random::stream(seed, Purpose::Redis));
    let services = Arc::new(Services { probe, random });
    let leader = Leader::new(services, Arc::new(ScriptCache::new(1 << 20)), 8 << 20);
    RedisInterpreter(Arc::new(leader.mutated(mutant)))
}

impl UnitServices for Services {
    fn random(&self) -> u64 {
        self.random.lock().expect("a simulation has one thread").next()
    }

    fn subscribers(&self, _: u8, _: &Message, _: &mut Budget) -> usize {
        0
    }

    fn run_script(
        &self,
        call: Call<'_>,
        database: &mut Database<'_>,
        limits: Limits,
    ) -> Result<Run, Interruption> {
        let steps = if call.args[0] == SLOW { SLOW_STEPS } else { QUICK_STEPS };
        let mut run = kvorum_script::run_in(call, database, Limits::WORKER)?;
        run.steps = steps.min(limits.steps);
        if steps > limits.steps {
            run.outcome = Outcome::Exceeded(Limit::Steps);
        }
        Ok(run)
    }
}

impl LeaderServices for Services {
    fn for_units(&self) -> &dyn UnitServices {
        self
    }

    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.probe.try_load(key)
    }

    fn load(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.probe.try_load(key)
    }

    fn start_worker(&self, unit: SlowUnit) -> Box<dyn Worker> {
        let is_refused = self.random().is_multiple_of(NO_WORKER_ONE_IN);
        Box::new(Stepwise {
            unit,
            is_refused,
            has_started: false,
            asked: None,
            answers: Vec::new(),
            probe: Arc::clone(&self.probe),
        })
    }
}

/// Advances a unit by one read whenever the shard is resumed.
#[derive(Debug)]
struct Stepwise {
    unit: SlowUnit,
    is_refused: bool,
    has_started: bool,
    asked: Option<Read>,
    answers: Vec<(Read, Found)>,
    probe: Arc<Probe>,
}

impl Worker for Stepwise {
    fn poll(&mut self) -> Option<WorkerEvent> {
        if self.is_refused {
            return Some(WorkerEvent::Ended(UnitEnd::NoWorker));
        }
        // The snapshot is read later than it was taken, and perhaps after a flush.
        if !std::mem::replace(&mut self.has_started, true) {
            self.probe.set_busy();
            return None;
        }
        let event = self.unit.replay(&self.answers);
        if let WorkerEvent::Read(read) = &event {
            self.asked = Some(read.clone());
        }
        Some(event)
    }

    fn answer(&mut self, found: Found) {
        self.answers.push((self.asked.take().expect("an answer follows a read"), found));
        self.probe.set_busy();
    }
}
