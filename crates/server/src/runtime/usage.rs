//! What clients ask of this node: requests by keyspace, operation and outcome, their latency, and
//! the traffic on the ports.
//!
//! Each shard thread has a [`Recorder`], which collects the requests that end in a turn of its loop
//! and adds them to that thread's tally when the turn ends. Only [`Usage::totals`] ever contends
//! for a tally. A reply is written after its turn, so totals include all that a client has seen.

mod labels;
mod ledger;
mod recorder;
mod slow_log;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum_frontend::{Operation, PortSettings, SlowCommands, lock};
use kvorum_stats::{Distribution, Histogram};
use tokio::sync::watch;

use crate::net::meter::Meter;
use crate::runtime::control_loop::Snapshot;
use ledger::{Ledger, Tally};
use slow_log::SlowLog;

pub(crate) use labels::{Counts, Port};
pub(crate) use recorder::{Client, Recorder, Started};

/// The usage of a node since its run began.
pub(crate) struct Usage {
    snapshot: watch::Receiver<Snapshot>,
    /// The ports that are open, with their names.
    ports: Vec<(Port, &'static str)>,
    threads: Box<[Arc<ThreadUsage>]>,
    ledger: Mutex<Ledger>,
    slow_log: Arc<SlowLog>,
    pub(crate) slow_commands: Arc<SlowCommands>,
    keyspace_bytes: Mutex<Option<BTreeMap<String, u64>>>,
}

/// What one shard thread writes. The alignment keeps threads off each other's cache lines.
#[repr(align(128))]
struct ThreadUsage {
    tally: Mutex<Tally>,
    in_flight: AtomicU64,
    /// Indexed by [`Port`].
    sessions: Vec<AtomicU64>,
    meters: Vec<Arc<Meter>>,
}

impl ThreadUsage {
    fn new(protocols: usize) -> Arc<Self> {
        let ports = 0..Port::of_protocol(protocols).0;
        Arc::new(Self {
            tally: Mutex::default(),
            in_flight: AtomicU64::default(),
            sessions: ports.clone().map(|_| AtomicU64::default()).collect(),
            meters: ports.map(|_| Arc::default()).collect(),
        })
    }
}

/// Cumulative counts, and the gauges that go with them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Totals {
    /// By keyspace label. The label of a dropped keyspace disappears.
    pub(crate) requests: BTreeMap<String, Counts>,
    /// Indexed by [`Operation`].
    pub(crate) latency: [Histogram; Operation::ALL.len()],
    /// The requests that took at least the threshold of the slow-request log.
    pub(crate) slow: u64,
    pub(crate) in_flight: u64,
    /// These three are sums over the ports for clients.
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) connections: u64,
    pub(crate) ports: Vec<PortTotals>,
    /// The estimated size of each keyspace on this node; `None` if the engine cannot tell.
    pub(crate) keyspace_bytes: Option<BTreeMap<String, u64>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PortTotals {
    pub(crate) name: &'static str,
    pub(crate) is_for_clients: bool,
    pub(crate) connections: u64,
    pub(crate) sessions: u64,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
}

impl Totals {
    /// The label under which an existing keyspace is counted.
    pub(crate) fn label_of<'a>(&self, keyspace: &'a str) -> &'a str {
        if self.requests.contains_key(keyspace) { keyspace } else { ledger::OTHER }
    }
}

impl Usage {
    /// Requests that take at least `slow_request` are logged.
    pub(crate) fn new(
        threads: usize,
        protocols: &[PortSettings],
        snapshot: watch::Receiver<Snapshot>,
        slow_request: Option<Duration>,
    ) -> Arc<Self> {
        let mut ports = vec![(Port::CLIENT, "client"), (Port::PEER, "peer")];
        for (index, settings) in protocols.iter().enumerate() {
            if settings.is_open() {
                ports.push((Port::of_protocol(index), settings.name));
            }
        }
        Arc::new(Self {
            snapshot,
            ports,
            threads: (0..threads).map(|_| ThreadUsage::new(protocols.len())).collect(),
            ledger: Mutex::default(),
            slow_log: Arc::new(SlowLog::new(slow_request)),
            slow_commands: Arc::default(),
            keyspace_bytes: Mutex::default(),
        })
    }

    pub(crate) fn recorder(&self, thread: usize) -> Recorder {
        Recorder::new(Arc::clone(&self.threads[thread]), Arc::clone(&self.slow_log))
    }

    /// The meters of the ports for clients, each with the name of its port.
    pub(crate) fn client_meters(&self) -> impl Iterator<Item = (&'static str, &Meter)> {
        let ports = self.ports.iter().filter(|(port, _)| *port != Port::PEER);
        ports.flat_map(|&(port, name)| {
            self.threads.iter().map(move |thread| (name, &*thread.meters[port.0]))
        })
    }

    /// The last estimate of the space that a keyspace takes in this node's store.
    pub(crate) fn stored_bytes(&self, keyspace: &str) -> Option<u64> {
        lock(&self.keyspace_bytes).as_ref()?.get(keyspace).copied()
    }

    pub(crate) fn set_keyspace_bytes(&self, sizes: Option<BTreeMap<String, u64>>) {
        *lock(&self.keyspace_bytes) = sizes;
    }

    /// The latencies of the requests since the last call, by keyspace label.
    pub(crate) fn take_latencies(&self) -> BTreeMap<(String, Operation), Distribution> {
        self.totals();
        std::mem::take(&mut lock(&self.ledger).untaken)
    }

    /// Does not wait for the shards, and may be called from any thread.
    pub(crate) fn totals(&self) -> Totals {
        let mut ledger = lock(&self.ledger);
        // Read under the lock, so that the ledger never sees an older catalog after a newer one.
        let catalog = Arc::clone(&self.snapshot.borrow().view.catalog);
        ledger.follow(&catalog);
        let mut totals = Totals::default();
        for thread in &self.threads {
            let tally = std::mem::take(&mut *lock(&thread.tally));
            ledger.add(tally, &catalog);
            totals.in_flight += thread.in_flight.load(Ordering::Relaxed);
        }
        for &(port, name) in &self.ports {
            let mut sum =
                PortTotals { name, is_for_clients: port != Port::PEER, ..PortTotals::default() };
            for thread in &self.threads {
                let meter = &thread.meters[port.0];
                sum.sessions += thread.sessions[port.0].load(Ordering::Relaxed);
                sum.connections += meter.connections();
                sum.received_bytes += meter.received_bytes();
                sum.sent_bytes += meter.sent_bytes();
            }
            if sum.is_for_clients {
                totals.bytes_in += sum.received_bytes;
                totals.bytes_out += sum.sent_bytes;
                totals.connections += sum.connections;
            }
            totals.ports.push(sum);
        }
        Totals {
            requests: ledger.requests.clone(),
            latency: ledger.latency.clone(),
            slow: ledger.slow,
            keyspace_bytes: lock(&self.keyspace_bytes).clone(),
            ..totals
        }
    }
}
