//! A shard thread's inbox, used by the log thread, the disk pool, the control thread and other
//! shard threads. Mail is posted and read in batches. Only the shard thread runs shard code.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kvorum_node::{ClientRef, ClientRequest, ClientResponse, LogSeq, ShardInput, TraceStep};
use tokio::sync::{Notify, oneshot};

use crate::report::{HotKeysReport, PartitionSummary};
use crate::runtime::load::Probe;

/// Disk threads block once this many bytes of read results are waiting in the mailbox.
const HEAVY_BYTES: usize = 8 << 20;
/// The maximum time that they block, since a stopped shard no longer takes mail.
const BACKPRESSURE_TIMEOUT: Duration = Duration::from_secs(1);

/// A message to a shard thread.
#[derive(Debug)]
pub(crate) enum Mail {
    /// An input for the shard.
    Input(ShardInput),
    /// The log is durable up to this sequence number, as of this instant.
    Durable(LogSeq, Instant),
    /// A request from a client on another thread, and its deadline.
    Request(ClientRef, ClientRequest, Duration),
    /// A response from another thread's shard, for a client on this thread.
    Reply(ClientRef, ClientResponse),
    /// A request to be traced, and its deadline.
    Trace(ClientRequest, Duration, oneshot::Sender<Traced>),
    /// A load probe.
    Probe(Probe),
    /// A request for the keys that this thread has sampled.
    HotKeys(oneshot::Sender<HotKeysReport>),
    /// Asks for the sampled requests by partition, and the time that they cover.
    BusyPartitions(oneshot::Sender<(PartitionSummary, Duration)>),
    /// Finish in-flight requests and accept no new ones.
    Drain,
}

/// The response to a traced request, and the steps that led to it.
#[derive(Debug)]
pub(crate) struct Traced {
    pub(crate) response: ClientResponse,
    pub(crate) steps: Vec<TraceStep>,
}

#[derive(Debug, Default)]
pub(crate) struct Mailbox {
    state: Mutex<State>,
    /// Whether the mail includes a view. Written under the lock.
    has_view: AtomicBool,
    arrived: Notify,
    taken: Condvar,
}

#[derive(Debug, Default)]
struct State {
    mail: Vec<Mail>,
    /// The total size of the mail queued by [`Mailbox::post_heavy`].
    heavy_bytes: usize,
}

impl Mailbox {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn post(&self, mail: impl IntoIterator<Item = Mail>) {
        self.post_into(self.state(), mail);
    }

    /// Posts a large message from a thread that may block. Applies backpressure if the shard falls
    /// behind.
    pub(crate) fn post_heavy(&self, mail: Mail, bytes: usize) {
        let is_full = |state: &mut State| state.heavy_bytes > HEAVY_BYTES;
        let waited = self.taken.wait_timeout_while(self.state(), BACKPRESSURE_TIMEOUT, is_full);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.heavy_bytes += bytes;
        self.post_into(state, [mail]);
    }

    fn post_into(&self, mut state: MutexGuard<'_, State>, mail: impl IntoIterator<Item = Mail>) {
        let before = state.mail.len();
        state.mail.extend(mail);
        if state.mail[before..].iter().any(|mail| matches!(mail, Mail::Input(ShardInput::View(_))))
        {
            self.has_view.store(true, Ordering::Release);
        }
        if before == 0 && !state.mail.is_empty() {
            drop(state);
            self.arrived.notify_one();
        }
    }

    /// Waits for mail, and takes all of it.
    pub(crate) async fn take(&self) -> Vec<Mail> {
        loop {
            let mail = self.try_take();
            if !mail.is_empty() {
                return mail;
            }
            self.arrived.notified().await;
        }
    }

    /// Takes all mail if it includes a view. Otherwise this costs one atomic load.
    pub(crate) fn take_if_view(&self) -> Option<Vec<Mail>> {
        self.has_view.load(Ordering::Acquire).then(|| self.try_take())
    }

    fn try_take(&self) -> Vec<Mail> {
        let mut state = self.state();
        self.has_view.store(false, Ordering::Relaxed);
        if std::mem::take(&mut state.heavy_bytes) > HEAVY_BYTES {
            self.taken.notify_all();
        }
        std::mem::take(&mut state.mail)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn only_heavy_mail_blocks_on_a_full_mailbox() {
        let mailbox = Arc::new(Mailbox::default());
        mailbox.post_heavy(Mail::Drain, HEAVY_BYTES + 1);
        let other = Arc::clone(&mailbox);
        let start = Instant::now();
        let poster = std::thread::spawn(move || other.post_heavy(Mail::Drain, 1));
        mailbox.post([Mail::Drain]);
        match mailbox.take().await.len() {
            2 => assert_eq!(mailbox.take().await.len(), 1),
            taken => assert!(taken == 3 && start.elapsed() >= BACKPRESSURE_TIMEOUT, "{taken}"),
        }
        poster.join().unwrap();
    }

    #[test]
    fn a_view_is_taken_early_with_the_mail_around_it() {
        let mailbox = Mailbox::default();
        mailbox.post([Mail::Drain]);
        assert!(mailbox.take_if_view().is_none());
        let (me, catalog) = (kvorum_node::NodeId(1), Arc::default());
        let view = kvorum_node::View::new(me, None, None, catalog, Default::default(), "dc", None);
        mailbox.post([Mail::Input(ShardInput::View(Arc::new(view))), Mail::Drain]);
        assert_eq!(mailbox.take_if_view().unwrap().len(), 3);
        assert!(mailbox.take_if_view().is_none());
    }

    #[test]
    fn heavy_mail_does_not_block_forever() {
        let mailbox = Mailbox::default();
        mailbox.post_heavy(Mail::Drain, HEAVY_BYTES + 1);
        let start = Instant::now();
        mailbox.post_heavy(Mail::Drain, 1);
        assert!(start.elapsed() >= BACKPRESSURE_TIMEOUT);
        assert_eq!(mailbox.state().mail.len(), 2);
    }
}
