//! Gray faults, under which a node seems healthy: late messages, disks that hang, logs that lose
//! their tail, and clocks that too few peers can contradict.
//!
//! This module draws them, and computes the delays that they cause. `world::gray` executes the
//! rest. They are apart from [`Fault`], which cannot get new variants.

use core::fmt;
use core::time::Duration;

use crate::config::SimConfig;
use crate::config::scenario::Scenario;
use crate::environment::event::{HostIndex, Local};
use crate::environment::network::{Cut, HostSet};
use crate::faults::{Fault, FaultRates, Trouble, draw_cut};
use crate::random::{Purpose, Random};
use crate::strong::{StrongConfig, StrongScenario};

/// The id of the first fault. Lower ids belong to the other schedules.
const FIRST_ID: u32 = 200_000;
const HOUR_MS: u64 = 3_600_000;
/// The host whose disk hangs in [`StrongScenario::HungDisk`].
pub(crate) const HUNG_HOST: HostIndex = 0;

#[derive(Clone, Copy, Debug)]
pub(crate) struct GrayTrouble {
    pub(crate) id: u32,
    pub(crate) at: Duration,
    pub(crate) until: Duration,
    pub(crate) fault: GrayFault,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum GrayFault {
    /// The messages that this partition would drop arrive when it ends.
    HeldMessages(Cut),
    /// The requests of clients reach this host when the fault ends.
    HeldRequests(HostIndex),
    /// Hosts are assigned to sites round-robin, and any two sites are this far apart.
    WideArea { sites: usize, round_trip: Duration },
    /// No write completes, and possibly no read that needs the disk.
    HungDisk { host: HostIndex, blocks_reads: bool },
    /// Each write takes this much longer.
    VerySlowDisk { host: HostIndex, latency: Duration },
    /// The process is killed, and its WAL loses synced writes before it restarts.
    LostLogTail(HostIndex),
}

#[derive(Clone, Copy)]
enum Kind {
    Delay,
    WideArea,
    HungDisk,
    VerySlowDisk,
    LostLogTail,
    WrongClock,
}

/// The gray faults of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct GraySchedule {
    pub(crate) troubles: Vec<GrayTrouble>,
    /// The wrong clocks, and the crashes that go with them.
    pub(crate) general: Vec<Trouble>,
}

impl GraySchedule {
    /// Draws the faults between `from` and `until`. `leader` is the first partition's.
    pub(crate) fn new(
        config: &SimConfig,
        strong: Option<StrongConfig>,
        from: Duration,
        until: Duration,
        leader: HostIndex,
    ) -> Self {
        let mut random = Random::stream(config.seed, Purpose::GrayFault);
        let mut schedule = Self::default();
        let scenario = strong.and_then(|strong| strong.scenario);
        let mut kinds = swarm(config, strong.is_some(), &mut random);
        let mut max_gap_ms = (8 * config.faults.mean_gap.as_millis() as u64).max(6000);
        let mut at = from + random.millis(0, 3000);
        let mut add_lasting =
            |fault| schedule.troubles.push(GrayTrouble { id: FIRST_ID, at, until, fault });
        match scenario {
            Some(StrongScenario::HungDisk) => add_lasting(hung_disk(HUNG_HOST, &mut random)),
            Some(StrongScenario::SlowLeaderDisk) => {
                let latency = random.millis(50, 400);
                add_lasting(GrayFault::VerySlowDisk { host: leader, latency });
            }
            Some(StrongScenario::WideArea) => add_lasting(wide_area(&mut random)),
            Some(StrongScenario::WrongClocks) => kinds = vec![(Kind::WrongClock, 1)],
            Some(StrongScenario::Delays) => {
                kinds = vec![(Kind::Delay, 1)];
                max_gap_ms = 4000;
            }
            _ => {}
        }
        while let Some(kind) = random.weighted(&kinds).filter(|_| at < until) {
            schedule.draw(kind, at, config, &mut random);
            at += random.millis(0, max_gap_ms);
        }
        let is_kept = |id: u32, at: Duration| at < until && config.injects(id);
        schedule.general.retain(|trouble| is_kept(trouble.id, trouble.at));
        schedule.troubles.retain(|trouble| is_kept(trouble.id, trouble.at));
        schedule.troubles.iter_mut().for_each(|trouble| trouble.until = trouble.until.min(until));
        schedule
    }

    /// Whether some clock is wrong by hours during the run.
    pub(crate) fn has_wrong_clock(&self) -> bool {
        self.general.iter().any(|trouble| matches!(trouble.fault, Fault::ClockJump { .. }))
    }

    /// The most that such a clock is ahead.
    pub(crate) fn max_clock_lead(&self) -> Duration {
        let lead_ms = |trouble: &Trouble| match trouble.fault {
            Fault::ClockJump { by_ms, .. } => u64::try_from(by_ms).ok(),
            _ => None,
        };
        Duration::from_millis(self.general.iter().filter_map(lead_ms).max().unwrap_or(0))
    }

    /// The extra delay of a message that is sent now.
    pub(crate) fn message_delay(&self, from: HostIndex, to: HostIndex, now: Duration) -> Duration {
        self.longest_delay(now, |fault, left| match fault {
            GrayFault::HeldMessages(cut) if cut.blocks(from, to) => left,
            GrayFault::WideArea { sites, round_trip } if from % sites != to % sites => {
                round_trip / 2
            }
            _ => Duration::ZERO,
        })
    }

    /// The extra delay of a client's request that is sent now.
    pub(crate) fn request_delay(&self, to: HostIndex, now: Duration) -> Duration {
        self.longest_delay(now, |fault, left| match fault {
            GrayFault::HeldRequests(host) if host == to => left,
            _ => Duration::ZERO,
        })
    }

    /// The extra delay of an event inside a process, if it completes I/O that starts now.
    pub(crate) fn disk_delay(&self, on: HostIndex, local: &Local, now: Duration) -> Duration {
        let is_read =
            matches!(local, Local::Load { .. } | Local::Scan { .. } | Local::ScanSince { .. });
        let is_write = matches!(
            local,
            Local::LogFlushed | Local::EngineWorks | Local::FileWritten | Local::RangeDelete { .. }
        );
        self.longest_delay(now, |fault, left| match fault {
            GrayFault::HungDisk { host, blocks_reads }
                if host == on && (is_write || is_read && blocks_reads) =>
            {
                left
            }
            GrayFault::VerySlowDisk { host, latency } if host == on && is_write => {
                latency.min(left)
            }
            _ => Duration::ZERO,
        })
    }

    /// `delay` gets each active fault, and the time until it ends.
    fn longest_delay(
        &self,
        now: Duration,
        delay: impl Fn(GrayFault, Duration) -> Duration,
    ) -> Duration {
        let active =
            self.troubles.iter().filter(|trouble| trouble.at <= now && now < trouble.until);
        active.map(|trouble| delay(trouble.fault, trouble.until - now)).max().unwrap_or_default()
    }

    fn draw(&mut self, kind: Kind, at: Duration, config: &SimConfig, random: &mut Random) {
        let host = random.index(config.nodes);
        let mut lasts = random.millis(1000, 5000);
        let fault = match kind {
            Kind::Delay if config.nodes == 1 || random.permille(400) => {
                GrayFault::HeldRequests(host)
            }
            Kind::Delay => {
                GrayFault::HeldMessages(Cut { reset: false, ..draw_cut(config.nodes, random) })
            }
            Kind::WideArea => wide_area(random),
            Kind::HungDisk => hung_disk(host, random),
            Kind::VerySlowDisk => {
                GrayFault::VerySlowDisk { host, latency: random.millis(800, 3000) }
            }
            Kind::LostLogTail => {
                lasts = random.millis(1, 500);
                GrayFault::LostLogTail(host)
            }
            Kind::WrongClock => return self.draw_wrong_clock(host, at, config.nodes, random),
        };
        self.troubles.push(GrayTrouble { id: self.next_id(), at, until: at + lasts, fault });
    }

    /// Takes another host down, and sets this one's clock wrong. Only one clock is wrong at a time.
    fn draw_wrong_clock(
        &mut self,
        host: HostIndex,
        at: Duration,
        hosts: usize,
        random: &mut Random,
    ) {
        if self.general.iter().any(|trouble| at < trouble.at + trouble.lasts) {
            return;
        }
        let other = (host + 1 + random.index(hosts - 1)) % hosts;
        let by_ms = (HOUR_MS + random.below(4 * HOUR_MS)) as i64 * [-1, 1][random.index(2)];
        let lasts = random.millis(3000, 15_000);
        let mut add =
            |lasts, fault| self.general.push(Trouble { id: self.next_id(), at, lasts, fault });
        add(lasts, Fault::Crash(HostSet::single(other)));
        add(lasts, Fault::ClockJump { host, by_ms });
        // A restart forgets the clock of the host that is down.
        if random.permille(700) {
            add(random.millis(1, 500), Fault::Crash(HostSet::single(host)));
        }
    }

    fn next_id(&self) -> u32 {
        FIRST_ID + (self.troubles.len() + self.general.len()) as u32
    }
}

fn wide_area(random: &mut Random) -> GrayFault {
    GrayFault::WideArea { sites: 2 + random.index(4), round_trip: random.millis(50, 1000) }
}

fn hung_disk(host: HostIndex, random: &mut Random) -> GrayFault {
    GrayFault::HungDisk { host, blocks_reads: random.permille(500) }
}

/// Draws the weights of the kinds, disabling most. A run without other random faults has none.
fn swarm(config: &SimConfig, is_strong: bool, random: &mut Random) -> Vec<(Kind, u16)> {
    let calm = FaultRates { losable_disks: config.faults.losable_disks, ..FaultRates::NONE };
    if config.faults == calm || config.scenario == Some(Scenario::ClockBeyondTheBound) {
        return Vec::new();
    }
    // Other keyspaces expire values by the coordinator's clock alone. A node with a skew near the
    // bound does not resume writes once it has stopped.
    let tolerates_clock = config.replication >= 3
        && config.skews.is_none()
        && (is_strong || config.mix.expiring_put == 0);
    let kinds = [
        (Kind::Delay, true),
        (Kind::WideArea, config.nodes > 1),
        (Kind::HungDisk, true),
        (Kind::VerySlowDisk, true),
        (Kind::LostLogTail, config.faults.losable_disks.known > 0 && !config.syncs_late),
        (Kind::WrongClock, tolerates_clock),
    ];
    let weigh = |(kind, is_possible)| {
        let weight = 1 + random.below(10) as u16;
        (random.permille(250) && is_possible).then_some((kind, weight))
    };
    kinds.into_iter().filter_map(weigh).collect()
}

impl fmt::Display for GrayTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, at, until, fault } = self;
        write!(
            f,
            "fault {id}  {:>9.6} to {:>9.6} s  {fault:?}",
            at.as_secs_f64(),
            until.as_secs_f64()
        )
    }
}
