//! The fault schedule, generated before the fault phase starts. `World` executes it.

use core::fmt;
use core::time::Duration;

use crate::config::SimConfig;
use crate::environment::event::HostIndex;
use crate::environment::network::{Cut, HostSet, Weather};
use crate::random::Random;

/// A scheduled fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trouble {
    /// The index in the schedule.
    pub id: u32,
    /// The start time.
    pub at: Duration,
    /// The duration.
    pub lasts: Duration,
    /// The fault.
    pub fault: Fault,
}

/// A fault that lasts for some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// These hosts' processes crash together, and restart when the fault ends. A single process may
    /// just be killed; otherwise the machines lose power, and with it unsynced data.
    Crash(HostSet),
    /// A network partition.
    Cut(Cut),
    /// The network drops, duplicates and delays messages.
    Storm(Weather),
    /// These hosts' processes are paused, and handle their queued events afterwards.
    Pause(HostSet),
    /// A wall clock jumps, in addition to its skew.
    ClockJump {
        /// The host whose clock jumps.
        host: HostIndex,
        /// The jump in milliseconds; negative is backwards.
        by_ms: i64,
    },
    /// WAL writes and the engine's background work are much slower.
    SlowDisk(HostIndex),
    /// The disk is full or nearly full, so state file saves and writes that need space fail. When
    /// the fault ends, a process that failed or could not start is restarted.
    FullDisk(HostIndex),
    /// One of the engine's next syncs fails. The process restarts when the fault ends.
    FailedSync(HostIndex),
    /// One of the engine's next writes fails after a partial write. The process restarts when the
    /// fault ends.
    FailedWrite(HostIndex),
    /// The process crashes and loses all data, including its clock high-water mark. Identity and
    /// layout survive. It restarts empty when the fault ends.
    LostDisk(HostIndex),
    /// The disk is backed up. When the fault ends, the process crashes and restarts from that
    /// backup.
    RestoredDisk(HostIndex),
    /// The cluster state cannot be saved, so the node keeps using stale replica sets.
    StuckState(HostIndex),
}

/// Fault frequencies. The fields for fault kinds are relative weights; all zero means no faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultRates {
    /// The mean time from one fault to the next.
    pub mean_gap: Duration,
    /// One process crashes.
    pub crash: u16,
    /// All hosts lose power at once.
    pub power_failure: u16,
    /// All hosts of a rack fail at once.
    pub rack_failure: u16,
    /// A one-way or two-way network partition.
    pub cut: u16,
    /// A rack is partitioned from the others.
    pub rack_cut: u16,
    /// The network drops, duplicates and delays messages.
    pub storm: u16,
    /// A process is paused.
    pub pause: u16,
    /// A wall clock jumps.
    pub clock_jump: u16,
    /// A disk is slow.
    pub slow_disk: u16,
    /// A disk is full.
    pub full_disk: u16,
    /// A sync of the engine fails.
    pub failed_sync: u16,
    /// A write of the engine fails.
    pub failed_write: u16,
    /// A disk is lost or restored from an old backup, if the cluster can tolerate it.
    pub lost_disk: u16,
    /// The limit on simultaneous data losses.
    pub losable_disks: LosableDisks,
    /// Failure rate of state file saves, per 1,000.
    pub failed_saves_permille: u16,
    /// Failure rate of store reads, per 1,000.
    pub failed_loads_permille: u16,
    /// Loss rate of client requests and responses, per 1,000. The connection breaks too.
    pub lost_clients_permille: u16,
}

/// The number of nodes that may simultaneously be missing data that they have not yet resynced.
/// Disk losses and restores beyond the limit are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LosableDisks {
    /// The total limit. A node always detects a lost disk.
    pub known: u32,
    /// The limit on restored backups within that total. A restore may go undetected, because
    /// detection depends on peers' memory of the node.
    pub unknown: u32,
}

impl LosableDisks {
    /// No disk is lost.
    pub(crate) const NONE: Self = Self { known: 0, unknown: 0 };
    /// No limit, until capped by the consistency levels.
    pub(crate) const ALL: Self = Self { known: u32::MAX, unknown: u32::MAX };

    /// The stricter of two limits.
    pub(crate) fn least(self, other: Self) -> Self {
        Self { known: self.known.min(other.known), unknown: self.unknown.min(other.unknown) }
    }
}

impl FaultRates {
    /// No faults.
    pub const NONE: Self = Self {
        mean_gap: Duration::from_secs(1),
        crash: 0,
        power_failure: 0,
        rack_failure: 0,
        cut: 0,
        rack_cut: 0,
        storm: 0,
        pause: 0,
        clock_jump: 0,
        slow_disk: 0,
        full_disk: 0,
        failed_sync: 0,
        failed_write: 0,
        lost_disk: 0,
        losable_disks: LosableDisks::NONE,
        failed_saves_permille: 0,
        failed_loads_permille: 0,
        lost_clients_permille: 0,
    };

    /// A moderate mix of crashes, network partitions and message loss.
    pub const ORDINARY: Self = Self {
        mean_gap: Duration::from_millis(500),
        crash: 40,
        power_failure: 5,
        cut: 35,
        storm: 20,
        failed_saves_permille: 20,
        ..Self::NONE
    };

    /// Draws random weights, disabling about half of the fault kinds.
    pub(crate) fn swarm(random: &mut Random) -> Self {
        let mut weight =
            |max: u64| if random.permille(500) { 0 } else { 1 + random.below(max) as u16 };
        Self {
            crash: weight(60),
            power_failure: weight(15),
            rack_failure: weight(15),
            cut: weight(60),
            rack_cut: weight(30),
            storm: weight(40),
            pause: weight(40),
            clock_jump: weight(30),
            slow_disk: weight(20),
            full_disk: weight(20),
            failed_sync: weight(20),
            failed_write: weight(20),
            lost_disk: 20,
            losable_disks: LosableDisks::ALL,
            failed_saves_permille: weight(80),
            failed_loads_permille: weight(30),
            lost_clients_permille: weight(40),
            mean_gap: [200, 400, 800, 1600].map(Duration::from_millis)[random.index(4)],
        }
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Crash,
    PowerFailure,
    RackFailure,
    Cut,
    RackCut,
    Storm,
    Pause,
    ClockJump,
    SlowDisk,
    FullDisk,
    FailedSync,
    FailedWrite,
    LostDisk,
}

/// Generates the faults that start between `from` and `until`. They may end later.
pub(crate) fn schedule(
    config: &SimConfig,
    random: &mut Random,
    from: Duration,
    until: Duration,
) -> Vec<Trouble> {
    let (rates, alone) = (&config.faults, config.nodes == 1);
    let kinds = [
        (Kind::Crash, rates.crash),
        (Kind::PowerFailure, rates.power_failure),
        (Kind::RackFailure, rates.rack_failure),
        (Kind::Cut, if alone { 0 } else { rates.cut }),
        (Kind::RackCut, if alone || config.racks == 1 { 0 } else { rates.rack_cut }),
        (Kind::Storm, if alone { 0 } else { rates.storm }),
        (Kind::Pause, rates.pause),
        (Kind::ClockJump, if config.clocks.max_jump_ms > 0 { rates.clock_jump } else { 0 }),
        (Kind::SlowDisk, rates.slow_disk),
        (Kind::FullDisk, rates.full_disk),
        (Kind::FailedSync, rates.failed_sync),
        (Kind::FailedWrite, rates.failed_write),
        (Kind::LostDisk, if rates.losable_disks.known > 0 { rates.lost_disk } else { 0 }),
    ];
    let (mut schedule, mut at) = (Vec::new(), from);
    let mean = rates.mean_gap.as_micros() as u64;
    for id in 0.. {
        at += random.micros(0, 2 * mean);
        let Some(kind) = random.weighted(&kinds).filter(|_| at < until) else { break };
        let (fault, lasts) = draw(kind, config, until - at, random);
        // Whether a disk loss is tolerable is decided when the fault fires.
        if rates.losable_disks.unknown > 0 || !matches!(fault, Fault::RestoredDisk(_)) {
            schedule.push(Trouble { id, at, lasts, fault });
        }
    }
    let particular =
        config.scenario.map_or_default(|scenario| scenario.scripted_faults(config, until - from));
    let next = schedule.last().map_or(0, |last: &Trouble| last.id + 1);
    let particular = particular.into_iter().filter(|(after, ..)| from + *after < until);
    schedule.extend((next..).zip(particular).map(|(id, (after, lasts, fault))| Trouble {
        id,
        at: from + after,
        lasts,
        fault,
    }));
    schedule.retain(|trouble| config.injects(trouble.id));
    schedule
}

/// Generates one fault and its duration. `left` is the remaining time of the fault phase.
fn draw(kind: Kind, config: &SimConfig, left: Duration, random: &mut Random) -> (Fault, Duration) {
    let hosts = config.nodes;
    // Most faults are brief. Some last long enough to trigger failure detection.
    let lasts = if random.permille(800) { random.millis(1, 500) } else { random.millis(500, 4000) };
    let host = random.index(hosts);
    let fault = match kind {
        Kind::Crash => Fault::Crash(HostSet::single(host)),
        Kind::PowerFailure => return (Fault::Crash(HostSet::first(hosts)), lasts / 2),
        Kind::RackFailure => Fault::Crash(rack_of(host, config)),
        Kind::Cut => Fault::Cut(draw_cut(hosts, random)),
        Kind::RackCut => {
            let side = rack_of(host, config);
            let rest = HostSet::first(hosts).without(side);
            Fault::Cut(Cut {
                from: side,
                to: rest,
                both_ways: random.permille(700),
                reset: random.permille(350),
            })
        }
        Kind::Storm => Fault::Storm(Weather {
            drop: random.below(250) as u16,
            repeat: random.below(250) as u16,
            late: random.below(150) as u16,
        }),
        Kind::Pause => Fault::Pause(HostSet::single(host)),
        Kind::ClockJump => {
            let max = config.clocks.max_jump_ms;
            Fault::ClockJump { host, by_ms: random.below(2 * max + 1) as i64 - max as i64 }
        }
        Kind::SlowDisk => Fault::SlowDisk(host),
        Kind::FullDisk => Fault::FullDisk(host),
        Kind::FailedSync => Fault::FailedSync(host),
        Kind::FailedWrite => Fault::FailedWrite(host),
        Kind::LostDisk if random.permille(500) => Fault::LostDisk(host),
        // The restore must fall within the fault phase, or it would never happen.
        Kind::LostDisk => {
            return (Fault::RestoredDisk(host), random.micros(1, left.as_micros() as u64));
        }
    };
    (fault, lasts)
}

fn rack_of(host: HostIndex, config: &SimConfig) -> HostSet {
    (0..config.nodes)
        .filter(|other| other % config.racks == host % config.racks)
        .fold(HostSet::EMPTY, HostSet::with)
}

pub(crate) fn draw_cut(hosts: usize, random: &mut Random) -> Cut {
    let (both_ways, reset) = (random.permille(500), random.permille(350));
    let all = HostSet::first(hosts);
    let victim: HostIndex = random.index(hosts);
    let other = (victim + 1 + random.index(hosts - 1)) % hosts;
    let side = match random.index(4) {
        // One host from another.
        0 => {
            return Cut {
                from: HostSet::single(victim),
                to: HostSet::single(other),
                both_ways,
                reset,
            };
        }
        // An arbitrary split.
        1 => (0..hosts)
            .filter(|host| *host != other && random.permille(500))
            .fold(HostSet::single(victim), HostSet::with),
        // One host from all others.
        _ => HostSet::single(victim),
    };
    let rest = all.without(side);
    let (from, to) = if random.permille(500) { (side, rest) } else { (rest, side) };
    Cut { from, to, both_ways, reset }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (from, to) = (self.at.as_secs_f64(), (self.at + self.lasts).as_secs_f64());
        write!(f, "fault {:>3}  {from:>9.6} to {to:>9.6} s  ", self.id)?;
        match self.fault {
            Fault::Crash(hosts) => write!(f, "{hosts:?} down"),
            Fault::Cut(cut) => write!(f, "{cut}"),
            Fault::Storm(Weather { drop, repeat, late }) => {
                write!(
                    f,
                    "lossy network: per 1,000 messages, {drop} dropped, {repeat} duplicated, \
                     {late} delayed"
                )
            }
            Fault::Pause(hosts) => write!(f, "{hosts:?} paused"),
            Fault::ClockJump { host, by_ms } => write!(f, "clock of n{host} off by {by_ms} ms"),
            Fault::SlowDisk(host) => write!(f, "disk of n{host} slow"),
            Fault::FullDisk(host) => {
                write!(f, "disk of n{host} full, then restarted if its log failed")
            }
            Fault::FailedSync(host) => write!(f, "a sync of n{host} fails, then restarted"),
            Fault::FailedWrite(host) => write!(f, "a write of n{host} fails, then restarted"),
            Fault::StuckState(host) => write!(f, "n{host} cannot save the cluster state"),
            Fault::LostDisk(host) => write!(f, "n{host} down, disk lost"),
            Fault::RestoredDisk(host) => {
                write!(f, "n{host} backed up, then restarted from that backup")
            }
        }
    }
}

#[cfg(test)]
mod tests;
