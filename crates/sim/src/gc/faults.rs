//! The fault schedule of a garbage collection scenario. It consists of episodes that last for
//! several grace periods, with calm periods in between, because a checkpoint needs all replicas.

use core::fmt;
use core::time::Duration;

use kvorum_checkpoint::Message::{Closed, Floor};
use kvorum_cluster::Consistency;
use kvorum_node::Lane;

use super::GcScenario;
use crate::config::SimConfig;
use crate::environment::event::HostIndex;
use crate::environment::network::{Cut, HostSet};
use crate::environment::packet::{Content, Packet};
use crate::faults::{Fault, Trouble};
use crate::random::{Purpose, Random};

/// The id of the first fault. Lower ids belong to the generated schedule.
const FIRST_ID: u32 = 100_000;
const SECOND: Duration = Duration::from_secs(1);

/// A scheduled fault that is specific to garbage collection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GcTrouble {
    pub(crate) id: u32,
    pub(crate) at: Duration,
    pub(crate) lasts: Duration,
    pub(crate) fault: GcFault,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum GcFault {
    /// The messages are dropped.
    Drop(Flow),
    /// The messages arrive when the fault ends, or in the middle of a checkpoint that covers them.
    Delay(Flow),
    /// The host's WAL completes no group commit.
    StalledLog(HostIndex),
    /// Some checkpoint messages are lost or duplicated, or a node crashes as one arrives.
    DisturbedCheckpoints,
}

/// The messages of one kind between two groups of hosts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flow {
    pub(crate) traffic: Traffic,
    pub(crate) from: HostSet,
    pub(crate) to: HostSet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// New writes, hints and read repairs for replicas.
    ReplicaWrites,
    /// Writes that a fallback stores as counted hints.
    FallbackWrites,
    /// Hints only.
    Hints,
    Checkpoints,
    /// The checkpoint messages that carry a floor.
    Floors,
    /// The requests of anti-entropy and resync.
    Pulls,
}

impl Traffic {
    pub(crate) fn includes(self, lane: Lane, packet: &Packet) -> bool {
        let is_hint = self == Self::Hints && lane == Lane::Bulk;
        match packet.first().content {
            Content::Write { is_fallback: true, .. } => self == Self::FallbackWrites || is_hint,
            Content::Write { .. } | Content::Relayed | Content::TermConfirmation => {
                self == Self::ReplicaWrites || is_hint
            }
            Content::Checkpoint(Closed { .. } | Floor(_)) => {
                matches!(self, Self::Checkpoints | Self::Floors)
            }
            Content::Checkpoint(_) | Content::Leadership(_) => self == Self::Checkpoints,
            Content::Pull => self == Self::Pulls,
            Content::Forward
            | Content::ForwardReply
            | Content::Rejection
            | Content::Broadcast
            | Content::Other => false,
        }
    }
}

#[derive(Clone, Copy)]
enum Episode {
    Absence,
    LostDisk,
    WrongClock,
    DisturbedCheckpoints,
    MissedWrites,
    LateWrites,
    LateHints,
    LateFallbacks,
    OldDirectory,
    StaleSource,
}

/// The faults of a scenario.
#[derive(Default)]
pub(crate) struct Schedule {
    pub(crate) general: Vec<Trouble>,
    pub(crate) specific: Vec<GcTrouble>,
}

impl Schedule {
    /// Generates the faults that start between `from` and `until`.
    pub(crate) fn new(
        scenario: GcScenario,
        config: &SimConfig,
        from: Duration,
        until: Duration,
    ) -> Self {
        let mut random = Random::stream(config.seed, Purpose::GcFault);
        let episodes = episodes(scenario, config);
        let (mut schedule, mut at) = (Self::default(), from + random.millis(3000, 8000));
        while at < until {
            let episode = random.weighted(&episodes).expect("every scenario has an episode");
            let lasts = schedule.add(episode, at, config, &mut random);
            let overlaps = scenario.is_mixed() && random.permille(400);
            at += if overlaps { lasts / 3 } else { lasts + random.millis(1000, 12_000) };
        }
        let is_kept = |id: u32, at: Duration| at < until && config.injects(id);
        schedule.general.retain(|it| is_kept(it.id, it.at));
        schedule.specific.retain(|it| is_kept(it.id, it.at));
        schedule
    }

    /// Adds the faults of an episode, and returns its duration.
    fn add(
        &mut self,
        episode: Episode,
        at: Duration,
        config: &SimConfig,
        random: &mut Random,
    ) -> Duration {
        let host = random.index(config.nodes);
        let other = (host + 1 + random.index(config.nodes - 1)) % config.nodes;
        let (one, all) = (HostSet::single(host), HostSet::first(config.nodes));
        let sent = |traffic| Flow { traffic, from: one, to: all };
        let cut =
            |from, reset| Fault::Cut(Cut { from, to: all.without(from), both_ways: true, reset });
        // Long enough for the garbage from the start of the episode to be purged.
        let long = random.millis(28_000, 42_000);
        match episode {
            Episode::Absence => {
                let faults = [Fault::Crash(one), Fault::Pause(one), cut(one, random.permille(500))];
                self.general(at, long, faults[random.index(faults.len())]);
            }
            Episode::LostDisk => {
                self.general(at, random.millis(10, 3000), Fault::LostDisk(host));
                return 5 * SECOND;
            }
            Episode::WrongClock => {
                let max = config.clocks.max_jump_ms;
                let by_ms = (max / 2 + random.below(max / 2 + 1)) as i64;
                let by_ms = if random.permille(500) { by_ms } else { -by_ms };
                self.general(at, long, Fault::ClockJump { host, by_ms });
            }
            Episode::DisturbedCheckpoints => self.specific(at, long, GcFault::DisturbedCheckpoints),
            Episode::MissedWrites => {
                let (from, to) = if random.permille(600) { (one, all) } else { (all, one) };
                let flow = Flow { traffic: Traffic::ReplicaWrites, from, to };
                self.specific(at, long, GcFault::Drop(flow));
                if random.permille(700) {
                    // A replica that notices the difference must not repair it either.
                    let pulls = Flow { traffic: Traffic::Pulls, from: to, to: from };
                    self.specific(at, long, GcFault::Drop(pulls));
                }
            }
            Episode::LateWrites => {
                self.specific(at, long, GcFault::Delay(sent(Traffic::ReplicaWrites)));
                self.lose_log(at, 6 * SECOND, host);
            }
            Episode::LateHints => {
                self.general(at, 5 * SECOND, cut(one.with(other), true));
                let flow = Flow { traffic: Traffic::Hints, from: one.with(other), to: all };
                self.specific(at, long + 5 * SECOND, GcFault::Drop(flow));
                return long + 5 * SECOND;
            }
            Episode::LateFallbacks => {
                let delay = random.millis(14_000, 18_000);
                let stall = delay + SECOND;
                self.specific(at, stall, GcFault::Drop(sent(Traffic::ReplicaWrites)));
                self.specific(at, delay, GcFault::Delay(sent(Traffic::FallbackWrites)));
                self.lose_log(at, stall, host);
                let hints = Flow { traffic: Traffic::Hints, from: all, to: all };
                self.specific(at + delay, 20 * SECOND, GcFault::Drop(hints));
                return delay + 20 * SECOND;
            }
            Episode::OldDirectory => self.general(at, long, Fault::RestoredDisk(host)),
            Episode::StaleSource => {
                // Only the backup keeps the writes of the first seconds.
                let unreplicated = 8 * SECOND;
                let pulls = Flow { traffic: Traffic::Pulls, from: all, to: one };
                self.specific(at, unreplicated + SECOND, GcFault::Drop(pulls));
                let writes = GcFault::Drop(sent(Traffic::ReplicaWrites));
                self.specific(at, unreplicated + SECOND, writes);
                self.general(at + unreplicated, long, Fault::RestoredDisk(host));
                self.general(at + unreplicated + SECOND / 100, SECOND, Fault::LostDisk(host));
                let (restored, recovery) = (at + unreplicated + long, 15 * SECOND);
                let floors =
                    Flow { traffic: Traffic::Floors, from: all, to: HostSet::single(other) };
                self.specific(at, restored + recovery - at, GcFault::Drop(floors));
                // Anti-entropy leaves a recovering replica alone while its resync can finish.
                let third = (0..config.nodes).find(|it| ![host, other].contains(it));
                let third = HostSet::single(third.expect("a scenario has at least three nodes"));
                self.specific(restored, recovery, GcFault::Drop(sent(Traffic::Pulls)));
                self.general(restored + 4 * SECOND, recovery - 4 * SECOND, Fault::Crash(third));
                return restored + recovery - at;
            }
        }
        long
    }

    /// Stalls a host's WAL and then crashes the host, which loses the appends of that period.
    fn lose_log(&mut self, at: Duration, stall: Duration, host: HostIndex) {
        self.specific(at, stall + SECOND / 100, GcFault::StalledLog(host));
        self.general(at + stall, SECOND / 4, Fault::Crash(HostSet::single(host)));
    }

    fn next_id(&self) -> u32 {
        FIRST_ID + (self.general.len() + self.specific.len()) as u32
    }

    fn general(&mut self, at: Duration, lasts: Duration, fault: Fault) {
        self.general.push(Trouble { id: self.next_id(), at, lasts, fault });
    }

    fn specific(&mut self, at: Duration, lasts: Duration, fault: GcFault) {
        self.specific.push(GcTrouble { id: self.next_id(), at, lasts, fault });
    }
}

/// The episodes of a scenario, with their weights.
fn episodes(scenario: GcScenario, config: &SimConfig) -> Vec<(Episode, u16)> {
    let only = |episode| vec![(episode, 1)];
    let sloppy = u16::from(config.consistency == Consistency::Sloppy);
    let losses = u16::from(config.faults.losable_disks.known > 0);
    match scenario {
        GcScenario::MissedWrites => only(Episode::MissedWrites),
        GcScenario::LateWrites => only(Episode::LateWrites),
        GcScenario::LateHints => only(Episode::LateHints),
        GcScenario::LateFallbacks => only(Episode::LateFallbacks),
        GcScenario::OldDirectory => only(Episode::OldDirectory),
        GcScenario::StaleSource => only(Episode::StaleSource),
        GcScenario::Mixed | GcScenario::Moves => vec![
            (Episode::Absence, 2),
            (Episode::LostDisk, 2 * losses),
            (Episode::WrongClock, 2 * u16::from(config.clocks.max_jump_ms > 0)),
            (Episode::DisturbedCheckpoints, 3),
            (Episode::MissedWrites, 2),
            (Episode::LateWrites, 2),
            (Episode::LateHints, 3 * sloppy),
            (Episode::LateFallbacks, 2 * sloppy),
            (Episode::OldDirectory, 3 * losses),
            (Episode::StaleSource, losses),
        ],
    }
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let traffic = match self.traffic {
            Traffic::ReplicaWrites => "replica writes",
            Traffic::FallbackWrites => "fallback writes",
            Traffic::Hints => "hints",
            Traffic::Checkpoints => "checkpoint messages",
            Traffic::Floors => "floors",
            Traffic::Pulls => "pulls",
        };
        write!(f, "{traffic} {:?} -> {:?}", self.from, self.to)
    }
}

impl fmt::Display for GcTrouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (from, to) = (self.at.as_secs_f64(), (self.at + self.lasts).as_secs_f64());
        write!(f, "fault {:>3}  {from:>9.6} to {to:>9.6} s  ", self.id)?;
        match self.fault {
            GcFault::Drop(flow) => write!(f, "{flow} dropped"),
            GcFault::Delay(flow) => write!(f, "{flow} delayed"),
            GcFault::StalledLog(host) => write!(f, "WAL of n{host} stalled"),
            GcFault::DisturbedCheckpoints => {
                f.write_str("lost messages and crashes in checkpoints")
            }
        }
    }
}
