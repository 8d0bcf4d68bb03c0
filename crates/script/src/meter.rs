//! Counts the work of a run, and remembers why it must stop.
//!
//! Some single instructions take time in proportion to their operands, and Lua does not report
//! them: comparing long strings, converting one to a number, probing a table whose keys collide.
//! So the thread's CPU time counts as steps too. Unlike wall time, it does not grow while a busy
//! machine runs other threads.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kvorum_redis::{Budget, Error, Reason};
use mlua::Lua;
use rustix::time::{ClockId, clock_gettime};

use crate::fault::Fault;
use crate::{Limit, Limits, Outcome};

/// Lua instructions between two calls of the hook. A script can overrun a limit by this many.
pub(crate) const HOOK_INTERVAL: u32 = 10;
const BYTES_PER_STEP: usize = 64;
/// CPU time that counts as one step. It is several times that of an ordinary step, so that the
/// count decides for ordinary scripts.
const NANOS_PER_STEP: u64 = if cfg!(debug_assertions) { 500 } else { 50 };
/// CPU time that is free, to allow for page faults and cold caches.
const GRACE: Duration = Duration::from_micros(200);
/// Steps of library functions between two readings of the clock.
const CLOCK_INTERVAL: u64 = 4096;
/// A run remembers this many different refusals: its first ones, and the latest.
const MAX_REFUSALS: usize = 32;

pub(crate) struct Meter {
    limits: Cell<Limits>,
    steps: Cell<u64>,
    /// The step count from which `charge` checks the limits again; 0 once the run is stopped.
    check_at: Cell<u64>,
    heap_bytes: Cell<usize>,
    started: Cell<Instant>,
    started_cpu: Cell<Duration>,
    /// Wall time that is known not to have been CPU time.
    idle: Cell<Duration>,
    kill: RefCell<Option<Arc<AtomicBool>>>,
    /// The size of the heap at the start, and that at which its garbage is collected next.
    first_heap_bytes: Cell<usize>,
    collect_at: Cell<usize>,
    stop: RefCell<Option<Outcome>>,
    /// The errors with a reason that the script has been given.
    refusals: RefCell<Vec<Error>>,
}

impl Meter {
    pub(crate) fn new() -> Self {
        Self {
            limits: Cell::new(Limits::WORKER),
            steps: Cell::new(0),
            check_at: Cell::new(0),
            heap_bytes: Cell::new(0),
            started: Cell::new(Instant::now()),
            started_cpu: Cell::new(cpu_time()),
            idle: Cell::new(Duration::ZERO),
            kill: RefCell::default(),
            first_heap_bytes: Cell::new(0),
            collect_at: Cell::new(usize::MAX),
            stop: RefCell::new(None),
            refusals: RefCell::default(),
        }
    }

    /// Starts a run, with a Lua heap of this size.
    pub(crate) fn start(&self, limits: Limits, heap_bytes: usize) {
        self.limits.set(limits);
        self.steps.set(0);
        self.check_at.set(CLOCK_INTERVAL.min(limits.steps));
        self.heap_bytes.set(heap_bytes);
        self.started.set(Instant::now());
        self.started_cpu.set(cpu_time());
        self.idle.set(Duration::ZERO);
        self.stop.replace(None);
        self.refusals.borrow_mut().clear();
        self.kill.replace(None);
        self.first_heap_bytes.set(heap_bytes);
        self.schedule_collection(heap_bytes);
    }

    pub(crate) fn set_kill(&self, kill: Option<&Arc<AtomicBool>>) {
        self.kill.replace(kill.cloned());
    }

    /// Lua collects only once its heap has doubled, so garbage would use up half of the limit.
    pub(crate) fn needs_collection(&self, heap_bytes: usize) -> bool {
        heap_bytes >= self.collect_at.get()
    }

    /// Sets the next collection halfway between the live data and the limit.
    pub(crate) fn schedule_collection(&self, live_bytes: usize) {
        let limit = self.memory_bytes();
        let room = limit.saturating_add(self.first_heap_bytes.get()).saturating_sub(live_bytes);
        self.collect_at.set(live_bytes.saturating_add((room / 2).max(limit / 32)));
    }

    /// Does `work`, which runs no Lua code and adds at most `most_bytes` to the heap.
    ///
    /// Under a limit, mlua makes each string and table in a protected call, which is slow.
    /// So the limit is lifted for work that cannot reach it.
    pub(crate) fn within_heap<T>(
        &self,
        lua: &Lua,
        most_bytes: usize,
        work: impl FnOnce() -> T,
    ) -> T {
        let limit = self.first_heap_bytes.get().saturating_add(self.memory_bytes());
        if lua.used_memory().saturating_add(most_bytes) >= limit {
            return work();
        }
        let previous = lua.set_memory_limit(0).expect("the state uses mlua's allocator");
        let result = work();
        lua.set_memory_limit(previous).expect("the state uses mlua's allocator");
        result
    }

    /// Ends the run. Returns its steps, and why it was stopped if it was.
    pub(crate) fn finish(&self) -> (u64, Option<Outcome>) {
        let counted = self.steps.get();
        let steps = self.timed_steps_above(counted, Instant::now()).unwrap_or(counted);
        (steps.min(self.limits.get().steps), self.stop.take())
    }

    /// Pays for the instructions and the allocations since the last call of the hook.
    pub(crate) fn tick(&self, heap_bytes: usize) -> Result<(), Fault> {
        let grown = heap_bytes.saturating_sub(self.heap_bytes.replace(heap_bytes));
        let steps = u64::from(HOOK_INTERVAL) + (grown / BYTES_PER_STEP) as u64;
        self.steps.set(self.steps.get().saturating_add(steps));
        self.check()
    }

    #[inline]
    pub(crate) fn charge(&self, steps: u64) -> Result<(), Fault> {
        self.steps.set(self.steps.get().saturating_add(steps));
        if self.steps.get() < self.check_at.get() { Ok(()) } else { self.check() }
    }

    /// Pays for copying or searching this many bytes.
    pub(crate) fn charge_bytes(&self, bytes: usize) -> Result<(), Fault> {
        self.charge((bytes / BYTES_PER_STEP) as u64)
    }

    /// Checks the size that a buffer outside the Lua heap is about to have.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), Fault> {
        if bytes > self.limits.get().memory_bytes {
            return Err(self.exceed(Limit::Memory));
        }
        Ok(())
    }

    /// Appends to a buffer outside the Lua heap, and pays for it.
    pub(crate) fn append(&self, buffer: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Fault> {
        self.reserve(buffer.len() + bytes.len())?;
        self.charge(1 + (bytes.len() / BYTES_PER_STEP) as u64)?;
        buffer.extend_from_slice(bytes);
        Ok(())
    }

    /// The steps for one command. Nothing can interrupt it, so a long time limit adds none.
    pub(crate) fn command_steps(&self) -> u64 {
        let Limits { steps, cpu_deadline, .. } = self.limits.get();
        let remaining = steps.saturating_sub(self.steps.get());
        if cpu_deadline.is_some() { remaining.min(Budget::FULL.remaining()) } else { remaining }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.limits.get().memory_bytes
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.borrow().is_some()
    }

    /// Stops the run. The first reason is kept, and every later charge fails.
    pub(crate) fn stop(&self, outcome: Outcome) -> Fault {
        self.stop.borrow_mut().get_or_insert(outcome);
        self.check_at.set(0);
        Fault::Stopped
    }

    pub(crate) fn exceed(&self, limit: Limit) -> Fault {
        self.stop(Outcome::Exceeded(limit))
    }

    /// Notes an error that the script is given, which may catch it and pass it on later.
    pub(crate) fn remember(&self, error: &Error) {
        let mut refusals = self.refusals.borrow_mut();
        if error.reason().is_some() && !refusals.contains(error) {
            refusals.truncate(MAX_REFUSALS - 1);
            refusals.push(error.clone());
        }
    }

    /// A Lua error that Redis would not raise.
    pub(crate) fn refuse(&self, reason: Reason, message: &str) -> Fault {
        self.remember(&Error::new(message).with_reason(reason));
        Fault::message(message)
    }

    /// An error that leaves the script. A Lua string cannot carry a reason, so it has that of the
    /// refusal from this run that it quotes, if any.
    pub(crate) fn error(&self, text: &str) -> Error {
        let refusals = self.refusals.borrow();
        let quoted = refusals.iter().find(|refusal| text.contains(refusal.as_str()));
        quoted.map_or_else(|| Error::new(text), |refusal| refusal.reworded(text))
    }

    fn check(&self) -> Result<(), Fault> {
        if self.is_stopped() {
            return Err(Fault::Stopped);
        }
        let (limits, steps, now) = (self.limits.get(), self.steps.get(), Instant::now());
        if steps > limits.steps || self.timed_steps_above(limits.steps, now).is_some() {
            return Err(self.exceed(Limit::Steps));
        }
        let is_late = |deadline: Duration| {
            let allowed = deadline.saturating_sub(self.started_cpu.get());
            self.timed_steps_above(in_steps(allowed), now).is_some()
        };
        if limits.deadline.is_some_and(|deadline| now >= deadline)
            || limits.cpu_deadline.is_some_and(is_late)
        {
            return Err(self.exceed(Limit::Time));
        }
        if self.kill.borrow().as_ref().is_some_and(|kill| kill.load(Ordering::Relaxed)) {
            return Err(self.exceed(Limit::Killed));
        }
        self.check_at.set(steps.saturating_add(CLOCK_INTERVAL).min(limits.steps));
        Ok(())
    }

    /// The run's CPU time in steps, if it is above `threshold`. Reading it is a system call, which
    /// the wall time usually makes unnecessary.
    fn timed_steps_above(&self, threshold: u64, now: Instant) -> Option<u64> {
        let above = |time| Some(in_steps(time)).filter(|steps| *steps > threshold);
        let elapsed = now.duration_since(self.started.get());
        above(elapsed.saturating_sub(self.idle.get()))?;
        let busy = cpu_time().saturating_sub(self.started_cpu.get());
        self.idle.set(elapsed.saturating_sub(busy));
        above(busy)
    }
}

fn in_steps(time: Duration) -> u64 {
    u64::try_from(time.saturating_sub(GRACE).as_nanos()).unwrap_or(u64::MAX) / NANOS_PER_STEP
}

pub(crate) fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
