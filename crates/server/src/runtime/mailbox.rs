//! A shard thread's inbox, used by the log thread, the disk pool, the control thread and other
//! shard threads. Mail is posted and read in batches. Only the shard thread runs shard code.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kvorum_frontend::Activity;
use kvorum_node::{ClientRef, ClientRequest, ClientResponse, LogSeq, ShardInput, TraceStep};
use tokio::sync::{Notify, oneshot};

use crate::report::{HotKeysReport, PartitionSummary};
use crate::runtime::load::Probe;
use crate::runtime::shard_loop::ShardWaits;

/// A shard's reads wait while this many bytes of their results are between threads.
const TRANSIT_BYTES: usize = 4 << 20;
/// The maximum time that they wait, since a stopped shard no longer takes mail.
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
    /// Asks what the shard's requests have waited for since it was last asked.
    Waits(oneshot::Sender<ShardWaits>),
    /// A request for the keys that this thread has sampled.
    HotKeys(oneshot::Sender<HotKeysReport>),
    /// Asks what the sessions of each client address are doing.
    Activities(oneshot::Sender<BTreeMap<SocketAddr, Activity>>),
    /// Asks for the sampled requests by partition, and the time that they cover.
    BusyPartitions(oneshot::Sender<(PartitionSummary, Duration)>),
    /// Asks for a new baseline of the engine, and the shard's state there. It is dropped if the
    /// shard cannot be saved now.
    Save(oneshot::Sender<(u64, bytes::Bytes)>),
    /// Follows the mail that it counts.
    Charge(Charge),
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
    mail: Mutex<Vec<Mail>>,
    /// Whether the mail includes a view. Written under the lock.
    has_view: AtomicBool,
    arrived: Notify,
    pub(crate) transit: Arc<Transit>,
}

/// What a shard has read and a mailbox holds: results from the disk, and large replies for the
/// clients of other threads. Their sizes are unknown when the requests are admitted.
#[derive(Debug, Default)]
pub(crate) struct Transit {
    bytes: AtomicUsize,
    waiting: Mutex<()>,
    released: Condvar,
}

/// Bytes that are in transit until this is dropped.
#[derive(Debug)]
pub(crate) struct Charge(Arc<Transit>, usize);

impl Transit {
    pub(crate) fn is_full(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) >= TRANSIT_BYTES
    }

    /// Blocks while it is full.
    pub(crate) fn wait(&self) {
        let waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        drop(self.released.wait_timeout_while(waiting, BACKPRESSURE_TIMEOUT, |()| self.is_full()));
    }

    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Mail {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Mail::Charge(Charge(Arc::clone(self), bytes))
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.0.bytes.fetch_sub(self.1, Ordering::Relaxed) >= TRANSIT_BYTES {
            let _waiting = self.0.waiting.lock();
            self.0.released.notify_all();
        }
    }
}

impl Mailbox {
    fn queue(&self) -> MutexGuard<'_, Vec<Mail>> {
        self.mail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn post(&self, mail: impl IntoIterator<Item = Mail>) {
        let mut queue = self.queue();
        let before = queue.len();
        queue.extend(mail);
        if queue[before..].iter().any(|mail| matches!(mail, Mail::Input(ShardInput::View(_)))) {
            self.has_view.store(true, Ordering::Release);
        }
        if before == 0 && !queue.is_empty() {
            drop(queue);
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
        let mut queue = self.queue();
        self.has_view.store(false, Ordering::Relaxed);
        std::mem::take(&mut queue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_is_taken_early_with_the_mail_around_it() {
        let mailbox = Mailbox::default();
        mailbox.post([Mail::Drain]);
        assert!(mailbox.take_if_view().is_none());
        let (me, catalog) = (kvorum_record::NodeId(1), Arc::default());
        let view =
            kvorum_cluster::View::new(me, None, None, catalog, Default::default(), "dc", None);
        mailbox.post([Mail::Input(ShardInput::View(Arc::new(view))), Mail::Drain]);
        assert_eq!(mailbox.take_if_view().unwrap().len(), 3);
        assert!(mailbox.take_if_view().is_none());
    }

    #[test]
    fn reads_wait_until_another_thread_has_handled_their_replies_but_not_forever() {
        let [own, other] = <[Mailbox; 2]>::default();
        other.post([own.transit.charge(TRANSIT_BYTES)]);
        let mail = other.try_take();
        let start = Instant::now();
        own.transit.wait();
        assert!(start.elapsed() >= BACKPRESSURE_TIMEOUT);
        assert!(own.transit.is_full() && !other.transit.is_full());
        drop(mail);
        assert!(!own.transit.is_full());
    }
}
