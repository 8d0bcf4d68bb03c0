//! Executes the fault schedule from `faults`: crashes and restarts, broken connections, and disk
//! and clock faults.

mod centre_clocks;
mod outage;
mod returning_centre;

use core::time::Duration;
use std::collections::BTreeSet;

use super::{Host, World};
use crate::config::scenario::Scenario;
use crate::disk::DataLoss;
use crate::disk::store::CrashKind;
use crate::environment::event::{Event, HostIndex};
use crate::environment::network::HostSet;
use crate::faults::{Fault, Trouble};
use crate::gray::GrayTrouble;
use crate::process::Process;
use crate::random::{Purpose, Random};
use crate::simulation::PEER_PROTOCOLS;
use crate::verdict::watch::moment;

impl World {
    pub(super) fn begin(&mut self, Trouble { id, lasts, fault, .. }: Trouble) {
        self.env.trace.record(self.env.now, format_args!("{fault:?} begins"));
        let would_forget = match fault {
            Fault::Crash(hosts) => self.would_forget(hosts),
            Fault::LostDisk(host) => self.would_forget(HostSet::single(host)),
            _ => false,
        };
        let stats = &mut self.env.stats;
        match fault {
            Fault::Crash(_) | Fault::LostDisk(_) if would_forget => drop(self.skipped.insert(id)),
            Fault::Crash(hosts) => {
                let is_killed = hosts.len() == 1 && self.env.disk_random.permille(500);
                let death = if is_killed { CrashKind::Killed } else { CrashKind::PowerLost };
                self.each_of(hosts, |world, host| {
                    let is_exempt = world.config.syncs_late
                        && world.config.scenario != Some(Scenario::Blackout)
                        && !world.can_tolerate(host, DataLoss::Lost);
                    let death = if is_exempt { CrashKind::Killed } else { death };
                    if death == CrashKind::Killed
                        && let Host { disk, process: Some(process), .. } = &mut world.hosts[host]
                    {
                        process.maybe_stop_cleanly(disk, &mut world.env);
                    }
                    world.take_down(host, death);
                });
            }
            Fault::Cut(cut) => {
                stats.cuts += 1;
                for (at, of) in self.env.network.cut(id, cut) {
                    self.break_connection(at, of);
                }
            }
            Fault::Storm(weather) => self.env.network.storm(id, weather),
            Fault::Pause(hosts) => {
                let until = self.env.now + lasts;
                self.each_of(hosts, |world, host| world.env.pause(host, until));
            }
            Fault::ClockJump { host, by_ms } => {
                stats.clock_jumps += 1;
                self.env.clock(host).jump(id, by_ms);
            }
            Fault::SlowDisk(host) => self.hosts[host].disk.set_slow(true),
            Fault::FullDisk(host) if self.config.has_journals() && id.is_multiple_of(2) => {
                self.set_disk_low(host, true);
            }
            Fault::FullDisk(host) => self.hosts[host].disk.set_full(true),
            Fault::FailedSync(host) => self.hosts[host].disk.store.fail_sync(),
            Fault::FailedWrite(host) => self.hosts[host].disk.store.fail_write(),
            Fault::LostDisk(host) if self.has_only_cluster_state(host) => {
                self.env.coverage.losses_skipped_for_only_state += 1;
                self.skipped.insert(id);
            }
            Fault::LostDisk(host) if self.can_tolerate(host, DataLoss::Lost) => {
                self.take_down(host, CrashKind::PowerLost);
                self.env.stats.lost_disks += 1;
                self.hosts[host].disk.lose();
            }
            Fault::LostDisk(_) => drop(self.skipped.insert(id)),
            Fault::RestoredDisk(host) => self.hosts[host].disk.back_up(id),
            Fault::StuckState(host) => self.hosts[host].disk.state_saves_fail = true,
        }
    }

    pub(super) fn end(&mut self, Trouble { id, fault, .. }: Trouble) {
        self.env.trace.record(self.env.now, format_args!("{fault:?} ends"));
        match fault {
            Fault::Crash(_) if self.skipped.remove(&id) => {}
            Fault::Crash(hosts) => {
                if self.config.scenario == Some(Scenario::Blackout) {
                    self.env.watch.may_be_lost_before = moment(self.env.now);
                }
                self.each_of(hosts, Self::release);
            }
            Fault::Cut(_) => {
                self.env.network.heal(id);
                self.clients.start_retry_storm(&mut self.env);
                if let Some(run) = &self.strong {
                    run.clients.start_retry_storm(&mut self.env);
                }
            }
            Fault::Storm(_) => self.env.network.end_storm(id),
            Fault::Pause(hosts) => self.each_of(hosts, |world, host| world.env.resume(host)),
            Fault::ClockJump { host, .. } => self.env.clock(host).undo(id),
            Fault::SlowDisk(host) => self.hosts[host].disk.set_slow(false),
            Fault::FullDisk(host) if self.config.has_journals() && id.is_multiple_of(2) => {
                self.set_disk_low(host, false);
            }
            Fault::FullDisk(host) => {
                self.hosts[host].disk.set_full(false);
                self.restart_if_failed(host);
            }
            Fault::FailedSync(host) | Fault::FailedWrite(host) => {
                self.hosts[host].disk.store.cancel_failures();
                self.restart_if_failed(host);
            }
            Fault::LostDisk(_) if self.skipped.remove(&id) => {}
            Fault::LostDisk(host) => self.release(host),
            // This scenario draws backups of any age. A node that cannot detect the restore repeats
            // its terms, which strong keyspaces do not promise to survive.
            Fault::RestoredDisk(host)
                if self.is_in(crate::StrongScenario::Conversions)
                    && !self.hosts[host].disk.has_outlived(id) => {}
            Fault::RestoredDisk(host)
                if self.can_tolerate(host, DataLoss::Restored)
                    && (self.config.scenario == Some(Scenario::RestoredWhileDown)
                        || self.is_remembered(host)
                            && !self.would_forget(HostSet::single(host))) =>
            {
                self.take_down(host, CrashKind::PowerLost);
                self.env.stats.restored_disks += 1;
                self.hosts[host].disk.restore(id);
                self.release(host);
            }
            Fault::RestoredDisk(_) => {}
            Fault::StuckState(host) => self.hosts[host].disk.state_saves_fail = false,
        }
    }

    /// Kills a process and cuts its WAL short, if the cluster tolerates that.
    pub(super) fn lose_log_tail(&mut self, host: HostIndex, trouble: GrayTrouble) {
        let dying = HostSet::single(host);
        let is_working =
            self.hosts[host].process.as_ref().is_some_and(|process| !process.has_failed());
        if !is_working || self.would_forget(dying) || !self.can_tolerate(host, DataLoss::Lost) {
            return;
        }
        self.take_down(host, CrashKind::Killed);
        self.env.coverage.lost_log_tails += u64::from(self.hosts[host].disk.lose_log_tail());
        let GrayTrouble { id, at, until, .. } = trouble;
        let crash = Trouble { id, at, lasts: until - at, fault: Fault::Crash(dying) };
        self.env.queue.push(until, Event::Ends(crash));
    }

    /// Schedules a rolling upgrade in the first half of the fault phase.
    pub(super) fn schedule_upgrade(&mut self) {
        let mut random = Random::stream(self.config.seed, Purpose::Upgrade);
        for host in 0..self.hosts.len() {
            self.env.after(random.millis(0, self.config.ticks / 2), Event::Upgrade { host });
        }
    }

    pub(super) fn upgrade(&mut self, host: HostIndex) {
        if self.would_forget(HostSet::single(host)) && !self.env.faults_ended {
            return self.env.after(Duration::from_millis(100), Event::Upgrade { host });
        }
        self.hosts[host].settings.protocol = *PEER_PROTOCOLS.end();
        self.take_down(host, CrashKind::Killed);
        self.release(host);
    }

    /// Whether the cluster tolerates this data loss in addition to the current ones. A removed node
    /// counts as a lost disk until its replicas are rebuilt elsewhere.
    pub(super) fn can_tolerate(&mut self, host: HostIndex, data_loss: DataLoss) -> bool {
        let mut removed = self.removed();
        if !self.is_tolerable(host, data_loss, &removed) {
            return false;
        }
        removed.extend(self.maybe_removed());
        let is_tolerable = self.is_tolerable(host, data_loss, &removed);
        self.env.coverage.losses_skipped_for_pending_removal += u64::from(!is_tolerable);
        is_tolerable
    }

    fn is_tolerable(
        &self,
        host: HostIndex,
        data_loss: DataLoss,
        removed: &BTreeSet<HostIndex>,
    ) -> bool {
        let loss_of = |other: HostIndex| match self.hosts[other].disk.data_loss() {
            _ if other == host => Some(data_loss),
            None if removed.contains(&other) => Some(DataLoss::Lost),
            data_loss => data_loss,
        };
        let losses = (0..self.hosts.len()).filter_map(loss_of);
        let (mut known, mut unknown) = (0, 0);
        for data_loss in losses {
            known += 1;
            unknown += u32::from(data_loss == DataLoss::Restored);
        }
        let max = self.config.faults.losable_disks;
        known <= max.known && unknown <= max.unknown
    }

    /// Whether this node has bootstrapped a cluster whose state no other disk has yet. Nothing
    /// could restore that state, and nodes that have joined must not bootstrap a second cluster.
    fn has_only_cluster_state(&self, host: HostIndex) -> bool {
        let mut others = self.hosts.iter().enumerate().filter(|(other, _)| *other != host);
        self.env.agreement.newest().is_some()
            && others.all(|(_, Host { disk, .. })| {
                disk.state.cluster.is_none() && disk.accepted().is_none()
            })
    }

    /// Whether another running process remembers this node and knows the outcome of its votes.
    /// Otherwise a restored backup looks like a restart, and a version could be decided twice.
    fn is_remembered(&self, host: HostIndex) -> bool {
        let newest =
            self.hosts[host].disk.accepted().into_iter().chain(self.env.agreement.newest());
        let newest = newest.map(|state| state.version).max();
        self.hosts.iter().enumerate().any(|(other, Host { disk, .. })| {
            let known = disk.state.cluster.as_ref().map(|state| state.version);
            other != host && self.env.is_up(other) && known >= newest
        })
    }

    /// Whether crashing `dying` would leave no process that remembers a restored node, which may
    /// not have detected the restore yet.
    fn would_forget(&self, dying: HostSet) -> bool {
        let hosts = || 0..self.hosts.len();
        let remembers = |other: HostIndex| !dying.contains(other) && self.env.is_up(other);
        let is_restored =
            |host: &HostIndex| self.hosts[*host].disk.data_loss() == Some(DataLoss::Restored);
        hosts()
            .filter(is_restored)
            .any(|host| !hosts().any(|other| other != host && remembers(other)))
    }

    /// Kills a process and keeps it down until the fault ends.
    pub(super) fn take_down(&mut self, host: HostIndex, death: CrashKind) {
        self.env.hold_down(host, true);
        self.crash(host, death);
    }

    /// Releases one hold on a host, and starts it if that was the last.
    pub(super) fn release(&mut self, host: HostIndex) {
        if !self.env.hold_down(host, false) {
            self.start(host);
        }
    }

    fn each_of(&mut self, hosts: HostSet, act: impl Fn(&mut Self, HostIndex)) {
        for host in (0..self.hosts.len()).filter(|host| hosts.contains(*host)) {
            act(self, host);
        }
    }

    pub(super) fn start_all(&mut self) {
        self.each_of(HostSet::first(self.hosts.len()), Self::start);
    }

    /// Starts a process. If its store cannot be opened, the start is retried when the fault ends.
    fn start(&mut self, host: HostIndex) {
        if self.env.is_up(host) {
            return;
        }
        let disk = &mut self.hosts[host].disk;
        let opened = if self.config.has_sequence_numbers {
            disk.store.open_as(self.env.repair_random.next())
        } else {
            disk.store.open()
        };
        if let Err(error) = opened {
            self.env.stats.failed_starts += 1;
            self.env.trace.record(self.env.now, format_args!("n{host} cannot start: {error}"));
            return;
        }
        self.env.next_generation(host);
        self.env.trace.record(self.env.now, format_args!("n{host} starts"));
        if self.hosts[host].disk.store.take_lost_writes() && !self.config.ignores_lost_log_tails {
            self.hosts[host].disk.distrust_store();
        }
        let down: HostSet = self.env.down();
        self.env.network.started(host, down);
        let Host { settings, disk, process } = &mut self.hosts[host];
        *process = Some(Process::start(settings, disk, &mut self.env));
    }

    /// Crashes a host's process. If none is running, only a power loss has an effect.
    pub(super) fn crash(&mut self, host: HostIndex, death: CrashKind) {
        let Host { disk, process, .. } = &mut self.hosts[host];
        let (calls, bytes) = disk.store.calls();
        let undurable = disk.crash(death, &mut self.env.disk_random);
        if !self.env.is_up(host) {
            return;
        }
        *process = None;
        self.env.next_generation(host);
        self.env.stats.crashes += 1;
        self.env.stats.power_losses += u64::from(death == CrashKind::PowerLost);
        self.env.stats.undurable_appends += undurable;
        let line = format_args!(
            "n{host} dies: {death:?}, after {calls} calls to its disk and {bytes} bytes written"
        );
        self.env.trace.record(self.env.now, line);
        self.clients.disconnect(host, &mut self.env);
        if let Some(run) = &self.strong {
            run.clients.disconnect(host, &mut self.env);
        }
        for at in 0..self.hosts.len() {
            self.break_connection(at, host);
        }
    }

    /// Restarts a process whose WAL failed or that could not start, as a supervisor would.
    pub(super) fn restart_if_failed(&mut self, host: HostIndex) {
        if self.hosts[host].process.as_ref().is_some_and(Process::has_failed) {
            let death = if self.env.disk_random.permille(500) {
                CrashKind::Killed
            } else {
                CrashKind::PowerLost
            };
            self.crash(host, death);
        }
        if !self.env.is_held_down(host) {
            self.start(host);
        }
    }

    /// Schedules `at` to notice that its connection to `of` is broken.
    fn break_connection(&mut self, at: HostIndex, of: HostIndex) {
        if at != of && self.env.is_up(at) {
            let generation = self.env.generation(at);
            let delay = self.env.network.until_noticed();
            self.env.after(delay, Event::Broken { at, generation, of });
        }
    }
}
