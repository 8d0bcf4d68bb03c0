//! Bounds the running nodes by the cores. Even an idle node takes several percent of a core when it
//! is unoptimised, and starved nodes suspect each other, which makes more work.
//!
//! A test waits for room before its first node starts, and keeps it until its thread ends. It never
//! waits again, because two tests that both grow their clusters would wait for each other.

use std::cell::Cell;
use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};

/// Five idle nodes would use up a slow core that is shared. `TESTS_NODES_PER_CORE` overrides it.
const NODES_PER_CORE: usize = 3;
/// Most tests wait more than they work, so this many times the limit may run while CPU time is
/// left over. Not so with the slow tests, whose bursts of load an idle moment does not predict.
const IDLE_FACTOR: usize = if cfg!(feature = "slow") { 1 } else { 2 };
/// How long the machine is watched. It covers a period of a container's CPU quota.
const SAMPLE: Duration = Duration::from_millis(120);

/// The sum of all reservations.
static RESERVED: Mutex<usize> = Mutex::new(0);
static RELEASED: Condvar = Condvar::new();
/// Held by the next test to start, so that small clusters cannot keep a large one waiting.
static NEXT_IN_LINE: Mutex<()> = Mutex::new(());

thread_local! {
    static OWN: Reservation = const { Reservation { nodes: Cell::new(0) } };
}

struct Reservation {
    nodes: Cell<usize>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        *RESERVED.lock().unwrap() -= self.nodes.get();
        RELEASED.notify_all();
    }
}

/// Raises the current test's reservation to `nodes`. A cluster that never fits runs alone.
pub(super) fn reserve(nodes: usize) {
    let limit = limit();
    let held = OWN.with(|own| own.nodes.replace(own.nodes.get().max(nodes)));
    // A thread without a name belongs to a test, which may hold the room that it would wait for.
    if held > 0 || std::thread::current().name().is_none() {
        *RESERVED.lock().unwrap() += nodes.saturating_sub(held);
        return;
    }
    let _next = NEXT_IN_LINE.lock().unwrap();
    let fits = |reserved: usize, limit: usize| reserved == 0 || reserved + nodes <= limit;
    let mut reserved = RESERVED.lock().unwrap();
    while !fits(*reserved, limit) {
        let sample = CpuSample::start();
        let is_full = |reserved: &mut usize| !fits(*reserved, limit);
        reserved = RELEASED.wait_timeout_while(reserved, SAMPLE, is_full).unwrap().0;
        if sample.was_idle() && fits(*reserved, IDLE_FACTOR * limit) {
            break;
        }
    }
    *reserved += nodes;
}

/// Watches whether tasks have to wait for a core, as they do on a slow, shared or throttled
/// machine. Without Linux's figures on CPU pressure, a machine never counts as idle.
struct CpuSample {
    start: Instant,
    stalled_before: Option<Duration>,
}

impl CpuSample {
    fn start() -> Self {
        Self { start: Instant::now(), stalled_before: cpu_stall() }
    }

    fn was_idle(&self) -> bool {
        match (self.stalled_before, cpu_stall()) {
            (Some(before), Some(now)) => now.saturating_sub(before) < self.start.elapsed() / 3,
            _ => false,
        }
    }
}

/// The total time in which some task has waited for a core.
fn cpu_stall() -> Option<Duration> {
    let pressure = std::fs::read_to_string("/proc/pressure/cpu").ok()?;
    let (_, micros) = pressure.lines().next()?.split_once("total=")?;
    Some(Duration::from_micros(micros.parse().ok()?))
}

/// Waits until no other test has nodes, and keeps all others waiting. A test that saturates the
/// machine for minutes calls this first, because it would break their bounds on time.
#[cfg(feature = "slow")]
pub(crate) fn run_alone() {
    reserve(limit());
}

fn limit() -> usize {
    let per_core = match std::env::var("TESTS_NODES_PER_CORE") {
        Ok(text) => text.parse().expect("TESTS_NODES_PER_CORE should be a number"),
        Err(_) => NODES_PER_CORE,
    };
    per_core * std::thread::available_parallelism().map_or(1, usize::from)
}
