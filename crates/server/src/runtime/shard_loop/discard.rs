//! Frees large values on a thread of their own. Dropping the rows of a large commit would take a
//! shard thread tens of milliseconds.

use std::sync::LazyLock;
use std::sync::mpsc::{SyncSender, sync_channel};

/// The most values that wait to be freed.
const QUEUE: usize = 16;

/// The thread starts with the first value, and ends with the process.
static DISCARDED: LazyLock<SyncSender<Box<dyn Send>>> = LazyLock::new(|| {
    let (sender, values) = sync_channel(QUEUE);
    let thread = std::thread::Builder::new().name("kvorum-free".to_owned());
    if let Err(error) = thread.spawn(move || values.into_iter().for_each(drop)) {
        tracing::warn!("cannot start the thread that frees large commits: {error}");
    }
    sender
});

/// Drops a value on another thread. If that thread is behind, the caller drops the value itself,
/// which bounds the memory that waits.
pub(crate) fn discard(value: Box<dyn Send>) {
    drop(DISCARDED.try_send(value));
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};
    use std::thread::{ThreadId, current};

    use super::*;

    struct ReportsDrop(Sender<ThreadId>);

    impl Drop for ReportsDrop {
        fn drop(&mut self) {
            self.0.send(current().id()).unwrap();
        }
    }

    #[test]
    fn a_value_is_dropped_on_another_thread() {
        let (sender, dropped_on) = channel();
        discard(Box::new(ReportsDrop(sender)));
        assert_ne!(dropped_on.recv().unwrap(), current().id());
    }
}
