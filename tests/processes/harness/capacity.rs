//! Bounds the running nodes by the cores. Even an idle node takes several percent of a core when it
//! is unoptimised, and starved nodes suspect each other, which makes more work.
//!
//! A test waits for room before its first node starts, and keeps it until its thread ends. It never
//! waits again, because two tests that both grow their clusters would wait for each other.

use std::cell::Cell;
use std::sync::{Condvar, Mutex};

/// Five idle nodes would use up a slow core that is shared. `TESTS_NODES_PER_CORE` overrides it.
const NODES_PER_CORE: usize = 3;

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

/// Raises the current test's reservation to `nodes`. A cluster above the limit runs alone.
pub(super) fn reserve(nodes: usize) {
    let limit = limit();
    let held = OWN.with(|own| own.nodes.replace(own.nodes.get().max(nodes)));
    // A thread without a name belongs to a test, which may hold the room that it would wait for.
    if held > 0 || std::thread::current().name().is_none() {
        *RESERVED.lock().unwrap() += nodes.saturating_sub(held);
        return;
    }
    let _next = NEXT_IN_LINE.lock().unwrap();
    let is_full = |reserved: &mut usize| *reserved > 0 && *reserved + nodes > limit;
    *RELEASED.wait_while(RESERVED.lock().unwrap(), is_full).unwrap() += nodes;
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
