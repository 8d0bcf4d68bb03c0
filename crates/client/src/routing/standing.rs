//! The client's side of the rule for leaving a late node, which `kvorum-quorum` defines. Calls and
//! sessions report what they see, and routing reads the verdict.

use core::time::Duration;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use kvorum_quorum::{Latency, Lateness};
use tokio::time::Instant;

/// A leader keeps its requests until it has been late for this long. Any other node would forward
/// them to it, unless it has handed over by then.
const LEADER_GRACE: Duration = Duration::from_secs(2);

/// How much a request's usual node may be impaired before the request goes to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tolerance {
    /// Any replica is as good.
    None,
    /// The usual node is the leader.
    Brief,
    /// The application has chosen the order, so only a node that serves nothing is skipped.
    Any,
}

/// Whether one node is late.
#[derive(Debug)]
pub(crate) struct Standing {
    epoch: Instant,
    lateness: Mutex<Lateness>,
    /// False only if the node is not late. Most never are, and need neither the lock nor the clock.
    may_be_late: AtomicBool,
}

impl Standing {
    pub(crate) fn new() -> Standing {
        Standing {
            epoch: Instant::now(),
            lateness: Mutex::default(),
            may_be_late: AtomicBool::new(false),
        }
    }

    pub(crate) fn on_overdue(&self, sent: Instant, patience: Duration) {
        let sent = sent.saturating_duration_since(self.epoch);
        self.with(|lateness, now| lateness.on_overdue(sent, now, patience));
    }

    pub(crate) fn on_refusal(&self) {
        self.with(Lateness::on_refusal);
    }

    pub(crate) fn on_answer(&self) {
        if self.may_be_late.load(Ordering::Relaxed) {
            self.with(Lateness::on_answer);
        }
    }

    /// Whether a request with this tolerance should go elsewhere.
    pub(crate) fn exceeds(&self, tolerance: Tolerance) -> bool {
        if !self.may_be_late.load(Ordering::Relaxed) {
            return false;
        }
        self.with(|lateness, now| match tolerance {
            _ if lateness.is_refusing(now) => true,
            Tolerance::None => lateness.is_late(now),
            Tolerance::Brief => lateness.late_for(now) >= Some(LEADER_GRACE),
            Tolerance::Any => false,
        })
    }

    fn with<T>(&self, call: impl FnOnce(&mut Lateness, Duration) -> T) -> T {
        let mut lateness = self.lateness.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.epoch.elapsed();
        let result = call(&mut lateness, now);
        self.may_be_late.store(lateness.is_late(now), Ordering::Relaxed);
        result
    }
}

/// A [`Latency`] that all calls of a client share without a lock. A lost sample does no harm.
#[derive(Debug, Default)]
pub(crate) struct SharedLatency {
    /// 0 before the first sample.
    median_ns: AtomicU64,
}

impl SharedLatency {
    pub(crate) fn patience(&self) -> Duration {
        self.load().patience(Duration::ZERO)
    }

    pub(crate) fn sample(&self, took: Duration) {
        let mut latency = self.load();
        latency.sample(took);
        let nanos = latency.median().unwrap_or_default().as_nanos();
        self.median_ns.store(u64::try_from(nanos).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn load(&self) -> Latency {
        match self.median_ns.load(Ordering::Relaxed) {
            0 => Latency::default(),
            nanos => Latency::new(Duration::from_nanos(nanos)),
        }
    }
}
