//! Waits for the background work that must finish in bounded time after the faults: resyncs, hinted
//! handoff and anti-entropy. It checks the results on the disks, and sends requests only to trigger
//! read repair.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::{Consistency, MAX_DRIFT};
use kvorum_history::convergence::Divergence;
use kvorum_history::{Operation, Outcome, Version, convergence};
use kvorum_quorum::Level;
use kvorum_record::{Record, StoredKey};

use super::heal::RETRY_TIMEOUT;
use super::{Host, World};
use crate::client::knows;
use crate::disk::store::CrashKind;
use crate::environment::clock::exact_unix_ms;
use crate::environment::event::HostIndex;
use crate::process::Process;
use crate::verdict::Violation;

/// The time allowed for recovery once all nodes are up. An unresponsive replica is retried after
/// ten seconds, and data loss may be detected late.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The time allowed for hinted handoff. A repeatedly failing delivery backs off for up to 30
/// seconds.
const HANDOFF_TIMEOUT: Duration = Duration::from_secs(120);
/// The time allowed for anti-entropy to converge.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);
/// Longer than the interval at which nodes report their hint counts.
const REPORT_DELAY: Duration = Duration::from_millis(250);
/// The polling interval while waiting for a handoff to interrupt.
const HANDOFF_POLL_INTERVAL: Duration = Duration::from_millis(5);

impl World {
    /// Waits for recovering nodes to finish their resync.
    pub(super) fn await_recovery(&mut self) {
        let is_recovering = |host: &Host| host.process.as_ref().is_some_and(Process::is_recovering);
        if !self.run_until(RECOVERY_TIMEOUT, |world| !world.hosts.iter().any(is_recovering)) {
            let recovering = self.hosts.iter().enumerate().filter(|(_, host)| is_recovering(host));
            self.violations.extend(recovering.map(|(node, _)| Violation::StillInDoubt { node }));
        }
    }

    /// Waits until nodes report no hints and no hint entry is left on any disk.
    pub(super) fn deliver_hints(&mut self) {
        let until = self.env.now + HANDOFF_TIMEOUT;
        loop {
            let reported_hints = |host: &Host| host.process.as_ref().map_or(0, Process::hints);
            self.run_until(until.saturating_sub(self.env.now), |world| {
                world.hosts.iter().all(|host| reported_hints(host) == 0)
            });
            let told: Vec<u64> = self.hosts.iter().map(reported_hints).collect();
            let rows: Vec<usize> = (0..self.hosts.len()).map(|host| self.hint_rows(host)).collect();
            let kept = told
                .into_iter()
                .zip(rows)
                .enumerate()
                .filter(|(_, (told, rows))| *told > 0 || *rows > 0);
            let left: Vec<Violation> = kept
                .map(|(node, (told, rows))| Violation::Undelivered { node, told, rows })
                .collect();
            if left.is_empty() {
                return;
            }
            if self.env.now >= until {
                return self.violations.extend(left);
            }
            self.run_to(self.env.now + REPORT_DELAY);
        }
    }

    fn hint_rows(&mut self, host: HostIndex) -> usize {
        let partitions = self.partition_count();
        let Host { disk, process, .. } = &mut self.hosts[host];
        if process.is_some() { disk.store.count_hint_rows(partitions) } else { 0 }
    }

    /// Crashes a node partway through delivering its hints, and restarts it shortly afterwards.
    pub(super) fn interrupt_a_handoff(&mut self) {
        let before: Vec<usize> = (0..self.hosts.len()).map(|host| self.hint_rows(host)).collect();
        let until = self.env.now + HANDOFF_TIMEOUT;
        while self.env.now < until {
            self.run_to(self.env.now + HANDOFF_POLL_INTERVAL);
            let in_midst = |host: &HostIndex| (1..before[*host]).contains(&self.hint_rows(*host));
            let Some(holder) = (0..before.len()).find(in_midst) else { continue };
            let is_killed = self.env.disk_random.permille(500);
            self.crash(holder, if is_killed { CrashKind::Killed } else { CrashKind::PowerLost });
            let down_for = self.env.disk_random.millis(1, 1500);
            self.run_to(self.env.now + down_for);
            self.start_all();
            return;
        }
    }

    /// Waits for the replicas to converge through anti-entropy.
    pub(super) fn repair(&mut self) {
        let until = self.env.now + REPAIR_TIMEOUT;
        // Replicas that differ only in an expired value count as equal, but it must arrive too.
        while self.env.now < until
            && !(self.divergences().is_empty() && self.missing_writes().is_empty())
        {
            self.run_to(self.env.now + REPORT_DELAY);
        }
    }

    /// Checks that every acknowledged write is on the disk of every replica, and that all replicas
    /// are equal. Unacknowledged writes leave hints too.
    pub(super) fn expect_handed_off(&mut self) {
        if self.has_pruned() {
            return; // The final reads detect lost writes instead.
        }
        let missing = self.missing_writes();
        self.violations.extend(missing);
        let divergences = self.divergences();
        self.violations.extend(divergences.into_iter().map(Violation::Divergence));
    }

    /// The acknowledged writes that a replica neither has nor supersedes, as far as records tell.
    pub(super) fn missing_writes(&mut self) -> Vec<Violation> {
        let mut missing = Vec::new();
        if self.has_pruned() {
            return missing;
        }
        let version = |write: &Operation<Arc<str>>| match write.outcome {
            Outcome::Written { version } => version,
            _ => None,
        };
        let writes: Vec<(Operation<Arc<str>>, Version)> = self
            .clients
            .history()
            .operations()
            .iter()
            .filter_map(|write| Some((write.clone(), version(write)?)))
            .collect();
        let copies = self.copies();
        for (write, version) in writes {
            for (_, node, held) in copies.iter().filter(|(key, ..)| *key == write.key) {
                let purged =
                    self.stored_key(&write.key).and_then(|it| self.env.watch.purges.purged(&it));
                if !held.iter().chain(purged).any(|record| knows(record, version)) {
                    missing.push(Violation::NotHandedOver { node: *node, write: write.clone() });
                }
            }
        }
        missing
    }

    /// Checks that the final writes to all replicas made them equal.
    pub(super) fn expect_convergence(&mut self) {
        if self.has_pruned() {
            return self.equalize();
        }
        let divergences = self.divergences();
        self.violations.extend(divergences.into_iter().map(Violation::Divergence));
    }

    /// Whether any context was pruned. A record then no longer shows all writes that it supersedes,
    /// and a stale replica may resurrect one.
    pub(super) fn has_pruned(&self) -> bool {
        self.env.stats.pruned > 0
    }

    /// Triggers read repair on divergent keys until the replicas are equal. Retries are needed
    /// because overload can drop a repair.
    pub(super) fn equalize(&mut self) {
        let until = self.env.now + RETRY_TIMEOUT;
        loop {
            let divergences = self.divergences();
            if divergences.is_empty() {
                return;
            }
            if self.env.now >= until {
                return self.violations.extend(divergences.into_iter().map(Violation::Divergence));
            }
            let differs =
                |name: &Arc<str>| divergences.iter().any(|divergence| divergence.key == *name);
            let keys = self.clients.keys().iter().enumerate().filter(|(_, name)| differs(name));
            let reads = keys.map(|(key, _)| (key % self.hosts.len(), key, Level::All)).collect();
            self.read(reads, Consistency::Sloppy);
            self.run_to(self.env.now + REPORT_DELAY);
        }
    }

    /// The keys whose replicas hold different versions.
    pub(super) fn divergences(&mut self) -> Vec<Divergence<Arc<str>, HostIndex>> {
        // Compare versions only: contexts depend on when each replica last pruned. Also ignore
        // long-expired values, which compaction removes at different times.
        let expired_by = exact_unix_ms(self.env.now) - MAX_DRIFT.as_millis() as u64;
        // Replicas purge at different times too, so with garbage collection only values count.
        let latest_ms = exact_unix_ms(self.env.now + self.config.clocks.max_offset());
        let collects_garbage = self.env.gc.is_some();
        let versions = |record: Record| -> Option<Vec<_>> {
            if collects_garbage {
                return record
                    .is_live(latest_ms)
                    .then(|| record.live_versions(latest_ms).collect());
            }
            Some(record.without_expired(expired_by).unwrap_or(record).versions().collect())
        };
        convergence::divergences(
            self.copies().into_iter().map(|(key, host, held)| (key, host, held.and_then(versions))),
        )
    }

    pub(super) fn stored_key(&self, name: &str) -> Option<StoredKey> {
        let view = self.hosts.first()?.process.as_ref()?.view();
        let partition = view.partition_in(self.config.workload_keyspace(), name.as_bytes())?;
        Some(StoredKey::new(self.storage_id, partition, name.as_bytes()))
    }

    /// Reads each key's record from the disk of each of its replicas.
    pub(super) fn copies(&mut self) -> Vec<(Arc<str>, HostIndex, Option<Record>)> {
        let Some(Host { process: Some(process), .. }) = self.hosts.first() else {
            return Vec::new();
        };
        let view = process.view();
        let mut copies = Vec::new();
        let mut wanted = Vec::new();
        for name in self.clients.keys() {
            let Some(key) = self.stored_key(name) else { continue };
            let partition = key.partition();
            let hosts = view.replicas(partition).map(|replica| self.env.host_of(replica.id));
            wanted.extend(hosts.map(|host| (Arc::clone(name), host, key.clone())));
        }
        for (name, host, key) in wanted {
            if let Host { disk, process: Some(_), .. } = &mut self.hosts[host] {
                copies.push((name, host, disk.store.load(&key).ok().flatten()));
            }
        }
        copies
    }
}
