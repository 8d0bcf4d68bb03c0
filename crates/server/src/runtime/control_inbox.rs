//! The inputs of the control thread. Each kind of source has its own queue, so that none can crowd
//! out another. Shard reports are merged, and all other senders wait for capacity in FIFO order.
//! Only a connection that falls behind drops anything: what its peer sends periodically.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kvorum_cluster::{ConversionReport, GcReport, HistoryReport, Report, VerifyReport};
use kvorum_control::{ControlBody, ControlInput, ControlMessage, MergedReports};
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use crate::runtime::control_loop::ControlEvent;

/// The length of each queue. Short, because during a flood a new entry waits behind a full queue.
const QUEUE: usize = 64;
/// The messages of one connection that wait behind a full queue.
const CONNECTION_QUEUE: usize = 8;
/// Reports are collected at most this often, which bounds their share of the control thread.
const REPORT_INTERVAL: Duration = Duration::from_millis(10);

/// One input of the control thread.
pub(crate) enum Received {
    Operator(ControlEvent),
    Input(ControlInput),
    Reports(Box<MergedReports>),
    GcReport(GcReport),
    VerifyReport(Box<VerifyReport>),
    ConversionReport(ConversionReport),
    HistoryReport(HistoryReport),
}

/// The sending ends of a [`ControlInbox`].
pub(crate) struct ControlSenders {
    pub(crate) operators: mpsc::Sender<ControlEvent>,
    /// Gossip and votes. Each connection waits with one message at a time, so a peer or a foreign
    /// node that floods this one gets no more than its share.
    pub(crate) peers: mpsc::Sender<ControlMessage>,
    /// The node's own background work: completed saves, connection states, disk measurements.
    pub(crate) local: mpsc::Sender<ControlInput>,
    pub(crate) reports: Arc<ReportSlots>,
}

/// One connection's way into [`ControlSenders::peers`].
pub(crate) struct PeerInlet(mpsc::Sender<ControlMessage>);

impl PeerInlet {
    pub(crate) fn open(shared: mpsc::Sender<ControlMessage>) -> Self {
        let (own, mut waiting) = mpsc::channel(CONNECTION_QUEUE);
        tokio::spawn(async move {
            while let Some(message) = waiting.recv().await {
                // Sending fails only when the node has stopped.
                drop(shared.send(message).await);
            }
        });
        Self(own)
    }

    /// Gossip and probes keep coming however slow this node is. If they waited, they would pile up
    /// in the socket's buffers, delay votes by minutes, and make the peer's clock look behind.
    pub(crate) async fn send(&self, message: ControlMessage) {
        use ControlBody::{Gossip, Recall, Recalled};
        let is_periodic = matches!(message.body, Gossip(_) | Recall { .. } | Recalled(_));
        if !is_periodic {
            return drop(self.0.send(message).await);
        }
        if self.0.capacity() == 0 {
            // Unless the shared queue is full too, this makes room.
            tokio::task::yield_now().await;
        }
        drop(self.0.try_send(message));
    }
}

pub(crate) struct ControlInbox {
    operators: mpsc::Receiver<ControlEvent>,
    peers: mpsc::Receiver<ControlMessage>,
    local: mpsc::Receiver<ControlInput>,
    reports: Arc<ReportSlots>,
    /// Reports that were collected and not yet received, at most four entries for each shard.
    collected: Vec<Received>,
    next_collection: Instant,
}

/// The reports that the control thread has not collected yet, with one slot for each shard.
#[derive(Debug)]
pub(crate) struct ReportSlots {
    slots: Box<[Mutex<Slot>]>,
    filled: Notify,
}

#[derive(Debug, Default)]
struct Slot {
    merged: Option<MergedReports>,
    gc: Option<GcReport>,
    verify: Option<Box<VerifyReport>>,
    conversion: Option<ConversionReport>,
    history: Option<HistoryReport>,
}

impl ReportSlots {
    pub(crate) fn add(&self, shard: usize, report: Report) {
        self.fill(shard, |slot| slot.merged.get_or_insert_default().add(report));
    }

    /// Replaces the shard's previous garbage collection report.
    pub(crate) fn set_gc(&self, shard: usize, report: GcReport) {
        self.fill(shard, |slot| slot.gc = Some(report));
    }

    /// Replaces the shard's previous verification report.
    pub(crate) fn set_verify(&self, shard: usize, report: Box<VerifyReport>) {
        self.fill(shard, |slot| slot.verify = Some(report));
    }

    /// Replaces the shard's previous conversion report.
    pub(crate) fn set_conversion(&self, report: ConversionReport) {
        self.fill(report.shard.0.into(), |slot| slot.conversion = Some(report));
    }

    /// Replaces the shard's previous report on its journals' copies.
    pub(crate) fn set_history(&self, shard: usize, report: HistoryReport) {
        self.fill(shard, |slot| slot.history = Some(report));
    }

    fn fill(&self, shard: usize, change: impl FnOnce(&mut Slot)) {
        let mut slot = self.slots[shard].lock().unwrap_or_else(PoisonError::into_inner);
        if matches!(
            *slot,
            Slot { merged: None, gc: None, verify: None, conversion: None, history: None }
        ) {
            self.filled.notify_one();
        }
        change(&mut slot);
    }

    /// Empties the slots once one is filled, but not before `earliest`. Cancel-safe.
    async fn collect(&self, earliest: Instant) -> Vec<Received> {
        tokio::time::sleep_until(earliest).await;
        self.filled.notified().await;
        let mut collected = Vec::new();
        for slot in &self.slots {
            let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
            collected.extend(slot.merged.take().map(Box::new).map(Received::Reports));
            collected.extend(slot.gc.take().map(Received::GcReport));
            collected.extend(slot.verify.take().map(Received::VerifyReport));
            collected.extend(slot.conversion.take().map(Received::ConversionReport));
            collected.extend(slot.history.take().map(Received::HistoryReport));
        }
        collected
    }
}

impl ControlInbox {
    pub(crate) fn new(shards: usize) -> (ControlSenders, Self) {
        let (operators, peers, local) =
            (mpsc::channel(QUEUE), mpsc::channel(QUEUE), mpsc::channel(QUEUE));
        let slots = (0..shards).map(|_| Mutex::default()).collect();
        let reports = Arc::new(ReportSlots { slots, filled: Notify::new() });
        let inbox = Self {
            operators: operators.1,
            peers: peers.1,
            local: local.1,
            reports: Arc::clone(&reports),
            collected: Vec::new(),
            next_collection: Instant::now(),
        };
        (ControlSenders { operators: operators.0, peers: peers.0, local: local.0, reports }, inbox)
    }

    /// The next input, from a source chosen at random among those that have one. Cancel-safe.
    pub(crate) async fn receive(&mut self) -> Received {
        loop {
            if let Some(reports) = self.collected.pop() {
                return reports;
            }
            tokio::select! {
                Some(event) = self.operators.recv() => return Received::Operator(event),
                Some(message) = self.peers.recv() => {
                    return Received::Input(ControlInput::Message(message));
                }
                Some(input) = self.local.recv() => return Received::Input(input),
                collected = self.reports.collect(self.next_collection) => {
                    self.collected = collected;
                    self.next_collection = Instant::now() + REPORT_INTERVAL;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_cluster::ClusterVersion;
    use kvorum_record::{ActorId, NodeId};
    use tokio::sync::oneshot;

    use super::*;

    fn message(from: u64) -> ControlMessage {
        let body = ControlBody::FetchCluster { have: ClusterVersion::default() };
        ControlMessage { cluster: None, from: NodeId(from), reply_to: "".into(), clock_ms: 0, body }
    }

    #[tokio::test]
    async fn periodic_messages_do_not_pile_up_ahead_of_others() {
        let (senders, mut inbox) = ControlInbox::new(1);
        let inlet = PeerInlet::open(senders.peers);
        for _ in 0..1000 {
            let body = ControlBody::Recall { actor: ActorId(1) };
            let sent = inlet.send(ControlMessage { body, ..message(2) });
            tokio::time::timeout(Duration::from_secs(60), sent).await.expect("it does not wait");
        }
        tokio::spawn(async move { inlet.send(message(2)).await });
        let mut ahead = 0;
        while inbox.peers.recv().await.unwrap() != message(2) {
            ahead += 1;
        }
        assert_eq!(ahead, QUEUE + 1 + CONNECTION_QUEUE);
    }

    #[tokio::test]
    async fn a_gc_report_replaces_the_one_that_was_not_collected() {
        let (senders, mut inbox) = ControlInbox::new(1);
        for purged in 1..=3 {
            let report = GcReport { purged, ..GcReport::default() };
            senders.reports.set_gc(0, report);
        }
        assert!(matches!(inbox.receive().await, Received::GcReport(GcReport { purged: 3, .. })));
        assert!(inbox.collected.is_empty());
    }

    #[tokio::test]
    async fn a_member_and_a_save_get_through_floods_from_all_other_sources() {
        let (senders, mut inbox) = ControlInbox::new(1);
        let ControlSenders { operators, peers, local, reports } = senders;
        let foreign = peers.clone();
        tokio::spawn(async move { while foreign.send(message(9)).await.is_ok() {} });
        tokio::spawn(async move {
            while operators.send(ControlEvent::Status(oneshot::channel().0)).await.is_ok() {}
        });
        while peers.capacity() > 0 {
            tokio::task::yield_now().await;
        }
        tokio::spawn(async move { peers.send(message(2)).await });
        local.send(ControlInput::Saved { version: 1 }).await.unwrap();
        let (mut is_heard, mut is_saved, mut is_reported) = (false, false, false);
        let mut foreign_ahead = 0;
        while !(is_heard && is_saved && is_reported) {
            reports.add(0, Report::WriteRefused);
            match inbox.receive().await {
                Received::Input(ControlInput::Message(message)) => {
                    is_heard |= message.from == NodeId(2);
                    foreign_ahead += usize::from(!is_heard);
                }
                Received::Input(_) => is_saved = true,
                Received::Reports(_) => is_reported = true,
                _ => {}
            }
            tokio::task::yield_now().await;
        }
        assert!(foreign_ahead <= QUEUE + 2, "{foreign_ahead}");
    }
}
