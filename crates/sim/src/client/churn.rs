//! The workload of the garbage collection scenarios. Clients use a window of keys that slides over
//! the key space, so that most keys are left alone after a few operations. Their garbage then gets
//! old enough to purge, and no later write hides a difference between their replicas.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_cluster::{Consistency, Mode};
use kvorum_history::OpId;
use kvorum_node::Copied;

use super::Clients;
use crate::config::Levels;
use crate::environment::Environment;
use crate::environment::clock::exact_unix_ms;
use crate::workload::{KeyIndex, Task};

/// The speed of the window.
pub(crate) const KEYS_PER_SECOND: usize = 4;
/// The number of keys in the window.
const WINDOW: usize = 12;
/// The maximum pause between a client's operations, in microseconds.
pub(crate) const MAX_THINK_MICROS: u64 = 1_200_000;
/// The timeout of some sloppy requests, which outlasts the grace period.
const LONG_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct Churn {
    /// The last read of each key by any client, and the context that it returned.
    pub(super) contexts: BTreeMap<KeyIndex, (OpId, Bytes)>,
}

impl Clients {
    /// Selects this workload.
    pub(crate) fn use_churn(&mut self) {
        self.churn = Some(Churn::default());
    }

    /// Issues a client's next operation.
    pub(super) fn churn(&mut self, session: usize, env: &mut Environment) {
        let host = self.random.index(self.hosts);
        let is_patient = self.consistency == Consistency::Sloppy && self.random.permille(300);
        let timeout = if is_patient { LONG_TIMEOUT } else { self.random.millis(50, 1500) };
        let (Levels { read, write }, consistency) = (self.levels, self.consistency);
        let key = self.churn_key(env.now);
        let is_blind = self.random.permille(if self.mode == Mode::Lww { 700 } else { 200 });
        let seen = self.churn.as_ref().and_then(|it| it.contexts.get(&key).cloned());
        let seen = seen.filter(|_| !is_blind);
        let task = self.keys.draw(&self.mix, &mut self.random);
        if matches!(task, Task::Scan(_)) && self.placement.is_some() {
            return self.range(session, host, key, timeout, env);
        }
        match task {
            Task::Put { ttl, .. } => {
                // Some values outlive a checkpoint, and some a backup.
                let ttl = ttl.map(|ttl| if self.random.permille(300) { 15 * ttl } else { ttl });
                self.put(session, host, key, ttl, seen, write, consistency, timeout, env)
            }
            Task::Delete(_) if self.mode == Mode::Lww || seen.is_some() => {
                self.delete(session, host, key, seen, write, consistency, timeout, env)
            }

            _ => self.get(session, host, key, read, consistency, timeout, env),
        };
    }

    /// A key in the window or, for some operations, one that the window has passed. Those with odd
    /// indexes are never used again.
    fn churn_key(&mut self, now: Duration) -> KeyIndex {
        let passed = now.as_millis() as usize * KEYS_PER_SECOND / 1000;
        let key = if self.random.permille(120) {
            2 * self.random.index(passed / 2 + 1)
        } else {
            passed + self.random.index(WINDOW)
        };
        key % self.keys.names().len()
    }

    /// Turns some causal puts into imports. An import's version has the time at which the import
    /// started, which may be more than the grace period ago.
    pub(super) fn import(&mut self, now: Duration) -> Option<Copied> {
        let is_import = self.churn.is_some() && self.mode == Mode::Causal;
        (is_import && self.random.permille(250)).then(|| {
            let age_ms = if self.random.permille(500) { 0 } else { self.random.below(25_000) };
            Copied { number: 0, at_ms: exact_unix_ms(now) - age_ms }
        })
    }
}
