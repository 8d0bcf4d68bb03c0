//! The healing phase, which checks liveness. After the faults, within bounded time, every node must
//! become ready and finish recovery, every hint must be delivered, every key must be readable and
//! writable, the replicas must converge, and no operation may be left unfinished. This module
//! issues the requests; `settle` waits for the nodes' background work.

mod background;

use core::time::Duration;

use kvorum_cluster::{Consistency, Mode, PoolId};
use kvorum_history::{Moment, OpId, Outcome};
use kvorum_node::Limits;
use kvorum_quorum::Level;
use kvorum_ring::{PartitionId, Placement};

use super::{READY_TIMEOUT, World};
use crate::config::Levels;
use crate::config::scenario::Scenario;
use crate::environment::event::HostIndex;
use crate::process::Process;
use crate::verdict::Violation;
use crate::verdict::watch::moment;
use crate::workload::KeyIndex;

/// The time allowed for clients to finish their operations, including retries.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The time allowed for the final reads, and for the final writes, including retries.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of each final request.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than any request timeout, so that no request is in flight afterwards.
pub(super) const QUIET: Duration = Duration::from_secs(4);

impl World {
    /// Runs the healing phase, and returns the time from which reads must see every acknowledged
    /// write. Stops early if an engine reported an unexpected error.
    pub(super) fn heal(&mut self) -> Moment {
        let relies_on_hints = self.config.scenario.is_some_and(Scenario::relies_on_hints);
        self.clients.stop();
        if let Some(run) = &mut self.strong {
            run.clients.stop();
        }
        if relies_on_hints {
            // A coordinator stores a hint only after a replica has been unresponsive for a while.
            self.run_to(self.env.now + QUIET);
        }
        self.env.trace.record(self.env.now, format_args!("calm"));
        self.env.clear_faults();
        for host in 0..self.hosts.len() {
            self.hosts[host].disk.clear_faults();
            self.restart_if_failed(host);
            if self.config.has_journals() {
                self.set_disk_low(host, false);
            }
        }
        self.start_all();
        if self.hosts.iter().any(|host| !host.disk.store.unexpected_errors().is_empty()) {
            // The engine error is reported. A node that cannot start would fail every read.
            return moment(self.env.now);
        }
        self.env.stats.hints = self.count_hints();
        if self.config.scenario == Some(Scenario::InterruptedHandoff) && self.strong.is_none() {
            self.interrupt_a_handoff();
        }
        if self.config.has_mistakes() {
            self.correct_settings();
        }
        let ready = self.run_until(READY_TIMEOUT, |world| world.all_ready());
        self.expect_ready(ready);
        // The garbage collection scenarios and some strong clients use long request timeouts.
        let idle_timeout = if self.config.has_churn() || self.strong.is_some() {
            8 * IDLE_TIMEOUT
        } else {
            IDLE_TIMEOUT
        };
        let are_idle = |world: &mut Self| match &world.strong {
            Some(run) => run.clients.are_idle(),
            None => world.clients.are_idle(),
        };
        if !self.run_until(idle_timeout, are_idle) {
            self.violations.push(Violation::Restless);
        }
        if self.has_pool_violation() {
            return moment(self.env.now);
        }
        if self.config.saturates {
            self.await_background_work();
        }
        self.await_recovery();
        if self.grows() {
            self.await_rebalancing();
            self.check_rebalancing_steps();
        }
        if self.config.has_mistakes() {
            self.check_mistakes();
            // The last reads and writes rely on the configured number of replicas.
            if self.violations.iter().any(|it| matches!(it, Violation::Thinned { .. })) {
                return moment(self.env.now);
            }
        }
        if self.config.may_convert() && !self.await_conversion() {
            return moment(self.env.now);
        }
        if self.config.pools.is_some() && !self.await_alters() {
            return moment(self.env.now);
        }
        if self.strong.is_some() {
            self.heal_strong();
            return moment(self.env.now);
        }
        if relies_on_hints {
            self.deliver_hints();
            self.expect_handed_off();
        } else if self.config.scenario == Some(Scenario::Repair) {
            self.repair();
            self.expect_handed_off();
        } else if self.config.consistency == Consistency::Sloppy {
            // With sloppy quorums, a hint may be the only copy of a write.
            self.deliver_hints();
        }
        if self.env.gc.is_some() {
            // The final reads then show what the purge has lost or brought back.
            self.await_purge();
        }
        // A node that was removed behind a network partition serves old data until it hears so.
        self.run_until(READY_TIMEOUT, |world| {
            let mut processes = world.hosts.iter().filter_map(|host| host.process.as_ref());
            processes.all(|process| world.env.watch.removed_nodes.are_known_to(process.view()))
        });
        let calm = moment(self.env.now);
        self.read_everything();
        if !self.env.watch.purges.violations.is_empty() {
            // Replicas that differ below a floor never converge, so the remaining steps would fail.
            return calm;
        }
        self.scan_everything();
        self.run_to(self.env.now + QUIET);
        // Runs that do not depend on hints must still deliver them.
        self.deliver_hints();
        self.equalize();
        self.write_everything();
        self.run_to(self.env.now + QUIET);
        self.deliver_hints();
        self.expect_nothing_left();
        if self.config.grows() {
            self.expect_cleared();
        }
        self.expect_convergence();
        // The replicas could have converged on a stale value.
        self.read_everything();
        calm
    }

    /// Counts the hint entries on all disks.
    fn count_hints(&mut self) -> u64 {
        let partitions = self.partition_count();
        let rows = self.hosts.iter_mut().map(|host| match host.process {
            Some(_) => host.disk.store.count_hint_rows(partitions),
            None => 0,
        });
        rows.sum::<usize>() as u64
    }

    /// Reads every key through every node, retrying failures. Reads use level `all`, and also the
    /// run's own level if its quorums intersect.
    fn read_everything(&mut self) {
        let mut reads: Vec<(HostIndex, KeyIndex, Level)> = Vec::new();
        let replicas = self.config.replicas(self.config.replication);
        let count = |level| Levels::count(level, &replicas);
        let asks_less = count(self.config.levels.read) < count(Level::All);
        for host in 0..self.hosts.len() {
            for key in 0..self.clients.keys().len() {
                reads.push((host, key, Level::All));
                if self.config.is_strict() && asks_less {
                    reads.push((host, key, self.config.levels.read));
                }
            }
        }
        if self.config.has_churn() {
            // These runs have hundreds of keys, so each is read through one node.
            reads.retain(|(host, key, _)| key % self.hosts.len() == *host);
        }
        self.read(reads, self.config.consistency);
    }

    /// Reads the given keys through the given nodes, retrying failures.
    pub(super) fn read(
        &mut self,
        reads: Vec<(HostIndex, KeyIndex, Level)>,
        consistency: Consistency,
    ) {
        let read = |world: &mut Self, (host, key, level)| {
            world.clients.read_once(host, key, level, consistency, TIMEOUT, &mut world.env)
        };
        let is_read = |world: &Self, id: OpId| match world.clients.outcome(id) {
            Outcome::Pending => None,
            outcome => Some(matches!(outcome, Outcome::Read(_) | Outcome::ReadUnknown)),
        };
        let missing = self.until_done(reads, read, is_read);
        self.violations
            .extend(missing.into_iter().map(|(node, key, _)| Violation::Unreadable { node, key }));
    }

    /// Scans every partition through every node.
    fn scan_everything(&mut self) {
        let hosts = self.hosts.len();
        // A placement that names a partition has its real id. The others count from 0 in any pool.
        let pool = match self.clients.placement {
            Some(Placement::Single(_)) => self.pools.pool,
            _ => PoolId::SHARED,
        };
        let scans = pool
            .partitions(self.hash_space())
            .flat_map(|partition| (0..hosts).map(move |host| (host, partition)))
            .collect();
        let scan = |world: &mut Self, (host, partition)| {
            let Self { clients, env, .. } = world;
            match clients.placement {
                Some(placement) => {
                    clients.scan_placed_once(host, (placement, partition), TIMEOUT, env)
                }
                None => clients.scan_once(host, partition, Level::All, TIMEOUT, env),
            }
        };
        let missing =
            self.until_done(scans, scan, |world, session| world.clients.has_scanned(session));
        let unscannable =
            |(node, PartitionId(partition))| Violation::Unscannable { node, partition };
        self.violations.extend(missing.into_iter().map(unscannable));
    }

    /// Overwrites every key in all replicas.
    fn write_everything(&mut self) {
        let hosts = self.hosts.len();
        let writes: Vec<(HostIndex, KeyIndex)> =
            (0..self.clients.keys().len()).map(|key| (key % hosts, key)).collect();
        let write = |world: &mut Self, (host, key)| {
            world.clients.write_once(host, key, Level::All, TIMEOUT, &mut world.env)
        };
        let is_written = |world: &Self, id: OpId| match world.clients.outcome(id) {
            Outcome::Pending => None,
            outcome => Some(matches!(outcome, Outcome::Written { .. })),
        };
        let until = self.env.now + RETRY_TIMEOUT;
        let mut missing = writes;
        while !missing.is_empty() && self.env.now < until {
            missing = self.pass(missing, &write, &is_written);
            if self.config.mode == Mode::Causal {
                // An indeterminate attempt may have left a sibling, which the next attempt's
                // context must cover.
                let again = missing.iter().map(|(host, key)| (*host, *key, Level::All)).collect();
                self.read(again, self.config.consistency);
            }
        }
        self.violations
            .extend(missing.into_iter().map(|(node, key)| Violation::Unwritable { node, key }));
    }

    /// Retries requests until they succeed or time runs out, and returns those that never did.
    /// `is_done` returns whether a request succeeded, or `None` while it is pending.
    fn until_done<T: Copy, A: Copy>(
        &mut self,
        mut missing: Vec<T>,
        ask: impl Fn(&mut Self, T) -> A,
        is_done: impl Fn(&Self, A) -> Option<bool>,
    ) -> Vec<T> {
        let until = self.env.now + RETRY_TIMEOUT;
        while !missing.is_empty() && self.env.now < until {
            missing = self.pass(missing, &ask, &is_done);
        }
        missing
    }

    /// Sends each request once, and returns those that did not succeed.
    fn pass<T: Copy, A: Copy>(
        &mut self,
        wanted: Vec<T>,
        ask: &impl Fn(&mut Self, T) -> A,
        is_done: &impl Fn(&Self, A) -> Option<bool>,
    ) -> Vec<T> {
        // Stay within the tightest limits. Retrying all requests at once would overload the nodes
        // every time.
        let Limits { operations, undurable_bytes, .. } = self.config.limits;
        let at_once = (operations / 2).min(undurable_bytes / self.config.max_entry_bytes()).max(1);
        let mut missing = Vec::new();
        for now in wanted.chunks(at_once) {
            let asked: Vec<(T, A)> = now.iter().map(|what| (*what, ask(self, *what))).collect();
            self.run_until(2 * TIMEOUT, |world| {
                asked.iter().all(|(_, asked)| is_done(world, *asked).is_some())
            });
            let failed = asked.into_iter().filter(|(_, asked)| is_done(self, *asked) != Some(true));
            missing.extend(failed.map(|(what, _)| what));
        }
        missing
    }

    /// Checks that no shard leaks operations or overlay entries. Background work such as cleanup
    /// can be active at any moment, so this waits for it to finish.
    pub(super) fn expect_nothing_left(&mut self) {
        // Journals go on flushing and trimming until their retention has passed.
        let trimming = self.env.journal.map_or(Duration::ZERO, |config| QUIET + config.retention);
        self.run_until(QUIET + trimming, |world| {
            let mut processes = world.hosts.iter().filter_map(|host| host.process.as_ref());
            processes.all(|process| process.unfinished().all(|left| left == (0, 0)))
        });
        for (node, host) in self.hosts.iter().enumerate() {
            let shards = host.process.iter().flat_map(Process::unfinished).enumerate();
            let unfinished = shards.filter(|(_, (operations, overlaid))| operations + overlaid > 0);
            let violation = |(shard, (operations, overlaid))| Violation::Unfinished {
                node,
                shard,
                operations,
                overlaid,
            };
            self.violations.extend(unfinished.map(violation));
        }
    }
}
