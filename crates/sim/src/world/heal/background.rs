//! Checks that every kind of background work finishes after the faults, while the flood of a
//! saturated run goes on.

use core::time::Duration;

use kvorum_node::Work;
use kvorum_ring::Partitions;

use crate::config::scenario::Scenario;
use crate::coverage::is_replica;
use crate::environment::event::Local;
use crate::process::Process;
use crate::verdict::Violation;
use crate::world::purge::PURGE_TIMEOUT;
use crate::world::{Host, World};

/// The time allowed for all work. It is what the slowest kind gets in an idle cluster.
const TIMEOUT: Duration = PURGE_TIMEOUT;
/// The time between two checks, and between two attempts of a bulk read.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The time in which the scheduler of a node that has just become ready notices the flood.
const WARM_UP: Duration = Duration::from_secs(1);
/// The share of the waves that must find their shard saturated.
const SATURATED_PERCENT: u64 = 90;

impl World {
    pub(in crate::world) fn start_flood(&mut self) {
        let partitions = Partitions::new(self.config.partitions);
        self.env.flood.start(partitions.expect("the configuration was checked"));
        for host in 0..self.hosts.len() {
            if self.env.is_up(host) {
                self.env.local(host, Duration::ZERO, Local::Flood);
            }
        }
    }

    /// Waits until no background work is left, and then ends the flood.
    pub(super) fn await_background_work(&mut self) {
        self.run_to(self.env.now + WARM_UP);
        let since = self.env.now;
        let before = self.env.coverage;
        let clocks_ms: Vec<u64> =
            (0..self.hosts.len()).map(|host| self.env.unix_ms(host)).collect();
        for partition in self.partitions() {
            let reads = (0..self.hosts.len()).map(|host| (host, partition));
            self.env.flood.missing_bulk_reads.extend(reads);
        }
        let unfinished = loop {
            self.send_bulk_reads();
            self.run_to(self.env.now + CHECK_INTERVAL);
            let unfinished = self.unfinished_work(since, &clocks_ms);
            if unfinished.is_empty() || self.env.now >= since + TIMEOUT {
                break unfinished;
            }
        };
        self.violations.extend(unfinished.into_iter().map(Violation::Starved));
        self.env.flood.is_on = false;

        let waves = self.env.coverage.waves - before.waves;
        let saturating = self.env.coverage.saturating_waves - before.saturating_waves;
        if waves == 0 || 100 * saturating < SATURATED_PERCENT * waves {
            self.violations.push(Violation::Unsaturated { waves, saturating });
        }
    }

    fn send_bulk_reads(&mut self) {
        for (host, partition) in self.env.flood.missing_bulk_reads.clone() {
            if let Host { disk, process: Some(process), .. } = &mut self.hosts[host] {
                process.read_in_bulk(partition, disk, &mut self.env);
            }
        }
    }

    /// `clocks_ms` has what each node's clock showed at `since`, when the wait began.
    fn unfinished_work(&mut self, since: Duration, clocks_ms: &[u64]) -> Vec<Work> {
        if self.strong.is_some() {
            self.follow_truncations();
        }
        let has_garbage = self.env.gc.is_some() && !self.due_garbage(since).left.is_empty();
        let has_unflushed_rows = self.processes().any(|process| process.unflushed_bytes() > 0);
        let has_streams = self.processes().any(awaits_streams);
        let kinds = [
            (Work::Repair, self.awaits_repair()),
            (Work::Stream, has_streams),
            (Work::Verification, self.awaits_verification(clocks_ms)),
            (Work::Hints, self.count_hints() > 0),
            (Work::Purge, has_garbage),
            (Work::Flush, has_unflushed_rows),
            (Work::Move, self.has_moves() && !self.poll_moves()),
            (Work::Conversion, self.is_converting()),
        ];
        let mut unfinished: Vec<Work> =
            kinds.into_iter().filter_map(|(work, is_left)| is_left.then_some(work)).collect();
        for (host, partition) in &self.env.flood.missing_bulk_reads {
            let process = self.hosts[*host].process.as_ref();
            let is_forwarded =
                process.is_some_and(|process| !is_replica(process.view(), *partition));
            let work = if is_forwarded { Work::ForwardedBulk } else { Work::Bulk };
            if !unfinished.contains(&work) {
                unfinished.push(work);
            }
        }
        unfinished
    }

    /// Whether replicas differ that anti-entropy has to make equal.
    fn awaits_repair(&mut self) -> bool {
        if !self.config.repairs || self.has_pruned() {
            return false;
        }
        if self.strong.is_some() {
            return !self.unequal_records().is_empty();
        }
        // An unnoticed restore can leave values below a floor, which repair must not spread.
        let may_diverge =
            self.env.stats.restored_disks > 0 && self.config.scenario != Some(Scenario::Repair);
        !may_diverge && !self.divergences().is_empty()
    }

    /// Whether a partition has not been verified since then, in a run that verifies often enough.
    fn awaits_verification(&self, clocks_ms: &[u64]) -> bool {
        if !self.config.has_cursors() || self.env.repair.verify_interval >= TIMEOUT {
            return false;
        }
        self.hosts.iter().zip(clocks_ms).any(|(host, since_ms)| {
            host.process.as_ref().is_some_and(|process| !process.has_verified_all_since(*since_ms))
        })
    }
}

fn awaits_streams(process: &Process) -> bool {
    let is_moving = process.view().layout.as_ref().is_some_and(|layout| layout.is_moving());
    is_moving || process.is_recovering()
}
