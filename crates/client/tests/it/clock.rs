//! A clock that stands still while the test's thread is stalled or computing.

use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

const STEP: Duration = Duration::from_micros(500);

/// Makes a single-threaded runtime's clock advance by one step each time it polls its sockets, so
/// that a slow machine cannot make a timeout expire. A clock that is only paused would jump to the
/// next timeout while a response is still in a socket.
pub(crate) fn start_stepping() {
    if Handle::current().runtime_flavor() != RuntimeFlavor::CurrentThread || is_paused() {
        return;
    }
    tokio::time::pause();
    tokio::spawn(async {
        loop {
            // The kernel and other threads work in real time, so the clock must not run ahead.
            std::thread::sleep(STEP);
            tokio::time::advance(STEP).await;
        }
    });
}

fn is_paused() -> bool {
    let before = Instant::now();
    std::thread::sleep(STEP);
    Instant::now() == before
}
