//! Counts the requests of one shard thread. A request costs a push and a few additions; the clock
//! is read and the tally is locked once for all that end in a turn.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvorum_cluster::Catalog;
use kvorum_frontend::remote::Remote;
use kvorum_frontend::{Operation, Outcome};
use kvorum_record::KeyspaceId;

use super::ledger::OTHER;
use super::slow_log::{SlowLog, SlowRequest};
use super::{Port, ThreadUsage, lock};
use crate::net::meter::Meter;

/// The capacity that the list of ended requests keeps after a burst.
const KEPT_CAPACITY: usize = 4096;

/// Who has sent a request.
#[derive(Debug, Default)]
pub(crate) struct Client {
    pub(crate) remote: Option<Remote>,
    pub(crate) user: Option<Arc<str>>,
}

impl Client {
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.remote.as_ref()?.address()
    }
}

/// A client's request that is yet to be counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Started {
    pub(crate) operation: Operation,
    /// `None` if the request names no existing keyspace.
    pub(crate) keyspace: Option<KeyspaceId>,
    /// When it has reached the node, on the clock used for deadlines.
    pub(crate) at: Duration,
}

pub(crate) struct Recorder {
    thread: Arc<ThreadUsage>,
    slow_log: Arc<SlowLog>,
    ended: Vec<(Started, Outcome, Rc<Client>)>,
}

impl Recorder {
    pub(super) fn new(thread: Arc<ThreadUsage>, slow_log: Arc<SlowLog>) -> Self {
        Self { thread, slow_log, ended: Vec::new() }
    }

    /// A recorder whose counts are never read.
    #[cfg(test)]
    pub(crate) fn detached() -> Self {
        Self::new(ThreadUsage::new(0), Arc::new(SlowLog::new(None)))
    }

    /// The outcomes that have not been flushed.
    #[cfg(test)]
    pub(crate) fn outcomes(&self) -> Vec<Outcome> {
        self.ended.iter().map(|(_, outcome, _)| *outcome).collect()
    }

    pub(crate) fn meter(&self, port: Port) -> Arc<Meter> {
        Arc::clone(&self.thread.meters[port.0])
    }

    pub(crate) fn session_opened(&self, port: Port) {
        self.thread.sessions[port.0].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn session_closed(&self, port: Port) {
        self.thread.sessions[port.0].fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn set_in_flight(&self, requests: usize) {
        self.thread.in_flight.store(requests as u64, Ordering::Relaxed);
    }

    /// Notes a request for the next [`Self::flush`].
    pub(crate) fn end(&mut self, request: Started, outcome: Outcome, client: &Rc<Client>) {
        if let Some(remote) = &client.remote {
            remote.count_request();
        }
        self.ended.push((request, outcome, Rc::clone(client)));
    }

    /// Counts the requests that have ended, with the durations that they have `now`.
    pub(crate) fn flush(&mut self, now: impl FnOnce() -> Duration, catalog: &Catalog) {
        if self.ended.is_empty() {
            return;
        }
        let (now, threshold) = (now(), self.slow_log.threshold());
        let mut tally = lock(&self.thread.tally);
        self.ended.retain(|(Started { operation, keyspace, at }, outcome, _)| {
            let duration = now.saturating_sub(*at);
            let of_keyspace = tally.requests.entry(*keyspace).or_default();
            of_keyspace.counts.add(*operation, *outcome);
            of_keyspace.latency[*operation as usize].get_or_insert_default().record(duration);
            duration >= threshold
        });
        tally.slow += self.ended.len() as u64;
        drop(tally);
        for (Started { operation, keyspace, at }, outcome, client) in self.ended.drain(..) {
            let keyspace = keyspace.and_then(|id| catalog.by_id(id)).map_or(OTHER, |it| &it.name);
            let duration = now.saturating_sub(at);
            let request = SlowRequest { operation, keyspace, outcome, duration, client: &client };
            self.slow_log.write(&request, now);
        }
        self.ended.shrink_to(KEPT_CAPACITY);
    }
}
