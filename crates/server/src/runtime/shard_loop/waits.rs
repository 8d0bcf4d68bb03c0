//! Measures what a shard's requests wait for: their turn, the disk, and each peer. Writes and peers
//! are timed one request at a time, so the cost does not grow with the load.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_node::{LogSeq, Op, PeerMessage, Work};
use kvorum_record::NodeId;
use kvorum_stats::{Distribution, Histogram};

/// Timings start at most this often. Otherwise the many quick requests between two stalls would
/// outnumber the one request that each stall catches.
const SPACING: Duration = Duration::from_millis(10);
/// A wait of this length is reported before it ends, since it may never end.
const OVERDUE: Duration = Duration::from_secs(1);
/// By this time a request has timed out, and its response is taken for lost.
const LOST: Duration = Duration::from_secs(10);

/// What one shard has measured since its last report.
#[derive(Debug, Default)]
pub(crate) struct ShardWaits {
    pub(crate) queue: Distribution,
    pub(crate) sync: Distribution,
    pub(crate) peers: Vec<(NodeId, Distribution)>,
    pub(crate) longest_turn: Duration,
    /// The slots of the background steps that have started.
    pub(crate) background: Vec<(Work, u64)>,
}

#[derive(Default)]
pub(super) struct Waits {
    pub(super) queue: Histogram,
    sync: Stopwatch<LogSeq>,
    peers: BTreeMap<NodeId, PeerWatch>,
    reported_slots: [u64; Work::ALL.len()],
}

#[derive(Default)]
struct PeerWatch {
    stopwatch: Stopwatch<Op>,
    /// Whether the peer has responded to anything since the timed request was sent.
    has_responded: bool,
}

/// Times one request at a time.
struct Stopwatch<Id> {
    timed: Option<(Id, Duration)>,
    next_start: Duration,
    times: Vec<Duration>,
}

impl<Id> Default for Stopwatch<Id> {
    fn default() -> Self {
        Self { timed: None, next_start: Duration::ZERO, times: Vec::new() }
    }
}

impl<Id: Copy> Stopwatch<Id> {
    /// Bounds the list, should no report be taken.
    const MAX_TIMES: usize = 1024;

    /// Returns whether this request is now the timed one.
    fn start(&mut self, id: Id, now: Duration) -> bool {
        let is_due = self.timed.is_none() && now >= self.next_start;
        if is_due {
            self.timed = Some((id, now));
            self.next_start = now + SPACING;
        }
        is_due
    }

    fn stop_if(&mut self, has_ended: impl FnOnce(Id) -> bool, now: Duration) {
        if let Some((_, since)) = self.timed.take_if(|(id, _)| has_ended(*id))
            && self.times.len() < Self::MAX_TIMES
        {
            self.times.push(now.saturating_sub(since));
        }
    }

    fn waiting_for(&self, now: Duration) -> Duration {
        self.timed.map_or(Duration::ZERO, |(_, since)| now.saturating_sub(since))
    }

    /// The times since the last call, and `waiting` if that is overdue.
    fn take(&mut self, waiting: Duration) -> Distribution {
        if waiting >= OVERDUE {
            self.times.push(waiting);
        }
        self.times.drain(..).map(|time| (time, 1)).collect()
    }
}

impl Waits {
    pub(super) fn on_submitted(&mut self, seq: LogSeq, now: Duration) {
        self.sync.start(seq, now);
    }

    /// `at` is the time at which the log became durable, however late the shard learns of it.
    pub(super) fn on_durable(&mut self, seq: LogSeq, at: Duration) {
        self.sync.stop_if(|timed| timed <= seq, at);
    }

    pub(super) fn on_request(&mut self, peer: NodeId, op: Op, now: Duration) {
        let watch = self.peers.entry(peer).or_default();
        if watch.stopwatch.start(op, now) {
            watch.has_responded = false;
        }
    }

    pub(super) fn on_response(&mut self, peer: NodeId, response: &PeerMessage, now: Duration) {
        if let Some(watch) = self.peers.get_mut(&peer) {
            watch.has_responded = true;
            watch.stopwatch.stop_if(|op| response.responds_to(op), now);
        }
    }

    /// No response will come over a connection that has broken.
    pub(super) fn on_peer_lost(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    pub(super) fn take(
        &mut self,
        now: Duration,
        longest_turn: Duration,
        started_slots: [u64; Work::ALL.len()],
    ) -> ShardWaits {
        let mut peers = Vec::new();
        self.peers.retain(|peer, PeerWatch { stopwatch, has_responded }| {
            // A peer that answers other requests is not stalled. It may have dropped this one.
            let waiting = stopwatch.waiting_for(now);
            let times = stopwatch.take(if *has_responded { Duration::ZERO } else { waiting });
            if times != Distribution::default() {
                peers.push((*peer, times));
            }
            stopwatch.timed.is_some() && waiting < LOST
        });
        let reported = std::mem::replace(&mut self.reported_slots, started_slots);
        let new_slots = started_slots.into_iter().zip(reported).map(|(all, old)| all - old);
        ShardWaits {
            queue: std::mem::take(&mut self.queue).buckets().collect(),
            sync: self.sync.take(self.sync.waiting_for(now)),
            peers,
            longest_turn,
            background: Work::ALL.into_iter().zip(new_slots).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_node::{FailureKind, RequestError};

    use super::*;

    fn take(waits: &mut Waits, at_ms: u64) -> ShardWaits {
        waits.take(Duration::from_millis(at_ms), Duration::ZERO, Default::default())
    }

    fn longest_ms(times: &Distribution) -> Option<u128> {
        times.quantile(1.0).map(|time| time.as_millis())
    }

    #[test]
    fn a_sync_that_hangs_is_reported_before_it_ends() {
        let mut waits = Waits::default();
        waits.on_submitted(LogSeq(5), Duration::ZERO);
        waits.on_durable(LogSeq(4), Duration::from_millis(1));
        assert_eq!(longest_ms(&take(&mut waits, 500).sync), None);
        assert_eq!(longest_ms(&take(&mut waits, 2000).sync), Some(2097));
        waits.on_durable(LogSeq(9), Duration::from_secs(3));
        assert_eq!(longest_ms(&take(&mut waits, 9000).sync), Some(3145));
        assert_eq!(longest_ms(&take(&mut waits, 9900).sync), None);
    }

    #[test]
    fn a_silent_peer_is_slow_but_not_one_that_has_dropped_a_request() {
        let (silent, lossy) = (NodeId(2), NodeId(3));
        let mut waits = Waits::default();
        waits.on_request(silent, Op::from_bits(1), Duration::ZERO);
        waits.on_request(lossy, Op::from_bits(1), Duration::ZERO);
        let failure = RequestError::new(FailureKind::Rejected, "busy");
        waits.on_response(lossy, &PeerMessage::refusal(Op::from_bits(2), failure), SPACING);
        let peers = take(&mut waits, 2000).peers;
        assert_eq!(peers.iter().map(|(peer, _)| *peer).collect::<Vec<_>>(), [silent]);
        take(&mut waits, 10_000);
        assert!(take(&mut waits, 11_000).peers.is_empty());
    }
}
