//! SIGINT and SIGTERM end a program until it listens for them, also in a container.
//!
//! There the program is process 1, and Linux drops each signal for which process 1 has no handler.
//! `docker stop`, or the deletion of a pod, would then have no effect until SIGKILL follows.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Each signal, and whether it still ends the process.
static ENDING: LazyLock<[(SignalKind, Arc<AtomicBool>); 2]> = LazyLock::new(|| {
    [SignalKind::interrupt(), SignalKind::terminate()]
        .map(|kind| (kind, Arc::new(AtomicBool::new(true))))
});

/// Makes SIGINT and SIGTERM end process 1 as they end any other process, with the exit code that a
/// shell reports. A program calls this first, and then installs handlers only with [`listen`].
pub fn keep_default_actions() {
    if std::process::id() != 1 {
        return;
    }
    for (kind, is_ending) in &*ENDING {
        let number = kind.as_raw_value();
        signal_hook::flag::register_conditional_shutdown(number, 128 + number, is_ending.clone())
            .expect("SIGINT and SIGTERM can have handlers");
    }
}

/// Subscribes to a signal, which from then on does not end the process. Requires a tokio runtime.
///
/// # Errors
/// The handler cannot be installed. The signal then keeps its default action.
pub fn listen(kind: SignalKind) -> io::Result<Signal> {
    // Subscribe first, so that there is no moment at which the signal has no effect.
    let signals = signal(kind)?;
    if let Some((_, is_ending)) = ENDING.iter().find(|(ending, _)| *ending == kind) {
        is_ending.store(false, Ordering::SeqCst);
    }
    Ok(signals)
}
