//! The configuration of a run: cluster size, consistency levels, limits and fault rates, all
//! derived from the seed.
//!
//! Seeds use swarm testing: each disables about half of the fault types and many operation types,
//! so different seeds stress different features (Groce et al., "Swarm Testing", ISSTA 2012).

pub(crate) mod outage;
pub(crate) mod placement;
pub(crate) mod pools;
pub(crate) mod repair;
pub(crate) mod retries;
pub(crate) mod sabotage;
pub(crate) mod scenario;

use core::time::Duration;

use kvorum_cluster::{Consistency, DEFAULT_KEYSPACE, Mode};
use kvorum_lsm::{Compression, Options};
use kvorum_node::{Limits, Work};
use kvorum_quorum::Level;
use kvorum_record::KeyspaceId;
use kvorum_ring::Replication;

use crate::config::retries::Retries;
use crate::config::sabotage::Sabotage;
use crate::config::scenario::Scenario;
use crate::environment::event::HostIndex;
use crate::faults::{FaultRates, LosableDisks};
use crate::gc::GcConfig;
use crate::random::{Purpose, Random};
use crate::simulation::PEER_PROTOCOLS;
use crate::strong::StrongConfig;
use crate::workload::Mix;
use kvorum_node::PlacementMutant;
use placement::PlacementScenario;
use pools::PoolConfig;

/// The maximum number of nodes in a simulated cluster.
pub const MOST_NODES: usize = 128;

/// The anti-entropy interval, short enough for repairs to happen during a run.
const REPAIR_EVERY: Duration = Duration::from_secs(3);

/// The configuration of one run. [`SimConfig::from_seed`] generates one, and any field can be
/// changed before the run.
#[derive(Clone, Debug)]
pub struct SimConfig {
    /// The seed of all random choices.
    pub seed: u64,
    /// Number of nodes, from 1 to [`MOST_NODES`].
    pub nodes: usize,
    /// Number of racks. Nodes are assigned round-robin.
    pub racks: usize,
    /// Number of data centres, 1 or 2. Nodes and replicas are assigned round-robin. A fifth of the
    /// seeds have 2.
    pub centres: usize,
    /// The replication factor across all data centres, at most `nodes`.
    pub replication: u8,
    /// Number of shards per node. Every third node has one more.
    pub shards: u16,
    /// Number of partitions, a power of two.
    pub partitions: u32,
    /// Duration of the fault phase, in virtual milliseconds.
    pub ticks: u64,
    /// Number of concurrent clients.
    pub clients: usize,
    /// Number of shared keys. It is small, so that operations conflict.
    pub keys: usize,
    /// The keyspace's conflict resolution mode.
    pub mode: Mode,
    /// The workload mix.
    pub mix: Mix,
    /// The consistency levels of reads and writes.
    pub levels: Levels,
    /// Whether clients use strict or sloppy quorums.
    pub consistency: Consistency,
    /// If set, clients retry indeterminate writes by write id. A quarter of the seeds enable it,
    /// and `--scenario retried-writes` always does.
    pub retries: Option<Retries>,
    /// Per-shard resource limits. Some seeds use tight limits, so that they are reached.
    pub limits: Limits,
    /// Whether anti-entropy repair runs. Enabled for even seeds.
    pub repairs: bool,
    /// Bounds on wall clock skew and jumps.
    pub clocks: Clocks,
    /// Fixed clock skew of each node in milliseconds, overriding the random one. Nodes beyond the
    /// end of the list have none.
    pub skews: Option<Vec<i64>>,
    /// Storage engine options. Sizes are small, so that flushes and compactions are frequent.
    pub engine: Options,
    /// Whether a WAL group commit takes tens of milliseconds, so that many writes are in flight
    /// when a node crashes.
    pub slow_disks: bool,
    /// Whether the WAL is synced only periodically. A power loss then discards the latest
    /// acknowledged writes, and the node detects that. Power losses are limited to those that the
    /// cluster can tolerate, except in [`Scenario::Blackout`].
    pub syncs_late: bool,
    /// Whether faults start immediately instead of after bootstrap.
    pub rough_start: bool,
    /// Fault rates.
    pub faults: FaultRates,
    /// If set, only the scheduled faults with these ids are injected.
    pub only_faults: Option<Vec<u32>>,
    /// A scripted scenario to add to the run.
    pub scenario: Option<Scenario>,
    /// A bug to inject into the simulated I/O layer.
    pub sabotage: Option<Sabotage>,
    /// Whether to compute the trace digest, for comparing runs. It doubles the run time.
    pub traced: bool,
    /// If set, nodes collect garbage, with a grace period of 10 s.
    pub gc: Option<GcConfig>,
    /// If set, clients use a strong keyspace.
    pub strong: Option<StrongConfig>,
    /// Whether the random faults include gray ones: long delays, wide-area latency, hung and very
    /// slow disks, lost log tails, and a clock that is wrong by hours while another node is down.
    pub gray_faults: bool,
    /// The newest of the [`PEER_PROTOCOLS`] that nodes support at the start.
    pub protocol: u32,
    /// Whether nodes restart one by one during the faults, and then support all protocols.
    pub upgrades: bool,
    /// Whether operators make mistakes in [`Scenario::Growth`]. With `None`, the seed decides.
    pub mistakes: Option<bool>,
    /// Whether a strong keyspace, or that of a GC scenario, is truncated even if its scenario does
    /// not need that. With `None`, the seed decides.
    pub truncations: Option<bool>,
    /// A sabotage: a node whose WAL has lost synced writes starts without recovery.
    pub ignores_lost_log_tails: bool,
    /// A rule of conversions, range reads or pools that the nodes ignore.
    #[doc(hidden)]
    pub placement_sabotage: Option<PlacementMutant>,
    /// A scenario of range reads or conversions.
    pub placement: Option<PlacementScenario>,
    /// If set, keyspaces have their own replicas. Set it with [`SimConfig::with_pool_scenario`].
    pub pools: Option<PoolConfig>,
    /// Whether stores have sequence numbers. Without them, as with engines `sled` and `memory`,
    /// repair compares Merkle trees and has no cursors.
    pub has_sequence_numbers: bool,
    /// Whether a flood of reads overloads every shard. Set it with
    /// [`SimConfig::with_saturation`], which also lowers the limits.
    pub saturates: bool,
    /// A sabotage: the kind of background work that gets no slots while requests are late.
    #[doc(hidden)]
    pub starved: Option<Work>,
}

/// The consistency levels that clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Levels {
    /// The consistency level of reads.
    pub read: Level,
    /// The consistency level of writes.
    pub write: Level,
}

/// Bounds on wall clock errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clocks {
    /// Maximum permanent skew of a clock, in either direction.
    pub max_skew_ms: u64,
    /// Maximum temporary jump of a clock, in either direction.
    pub max_jump_ms: u64,
}

impl Clocks {
    /// The maximum offset of any clock from real time.
    pub(crate) fn max_offset(self) -> Duration {
        Duration::from_millis(self.max_skew_ms + self.max_jump_ms)
    }
}

impl Levels {
    /// Quorum reads and quorum writes.
    pub const QUORUM: Self = Self { read: Level::Quorum, write: Level::Quorum };

    /// `local_quorum` reads and `each_quorum` writes.
    pub(crate) const BY_CENTRE: Self = Self { read: Level::LocalQuorum, write: Level::EachQuorum };

    /// The minimum number of replicas that `level` requires, given the replica count of each data
    /// centre.
    pub(crate) fn count(level: Level, replicas: &[u8]) -> i32 {
        let all: i32 = replicas.iter().copied().map(i32::from).sum();
        let majority = |all: i32| all / 2 + 1;
        let centres = replicas.iter().filter(|count| **count > 0).map(|count| i32::from(*count));
        match level {
            Level::All => all,
            Level::Quorum => majority(all),
            Level::LocalQuorum => centres.map(majority).min().unwrap_or(0),
            Level::EachQuorum => centres.map(majority).sum(),
            Level::One => 1,
            Level::Two => 2.min(all),
            Level::Three => 3.min(all),
            Level::Number(count) => i32::from(count.get()).min(all),
        }
    }

    /// The minimum read/write and write/write quorum intersections, each minus the one replica that
    /// is required. Negative if the quorums need not intersect.
    ///
    /// R + W > N lets a read see every acknowledged write. W + W > N lets a blind write find the
    /// newest acknowledged version and supersede it. Without both, reads may be stale and clocks
    /// decide.
    fn quorum_slack(self, replicas: &[u8]) -> (i32, i32) {
        let count = |level| Self::count(level, replicas);
        let (all, read, write) = (count(Level::All), count(self.read), count(self.write));
        let writes_meet = write + write - all - 1;
        if self == Self::BY_CENTRE {
            let centres = replicas.iter().filter(|count| **count > 0);
            let meet = centres.map(|count| Self::QUORUM.quorum_slack(&[*count]).0);
            return (meet.min().unwrap_or(-1), writes_meet);
        }
        (read + write - all - 1, writes_meet)
    }

    /// The number of nodes that can simultaneously be missing data (from a lost disk or a restored
    /// backup) without losing an acknowledged write or causing a forbidden stale read.
    ///
    /// One of a write's W replicas must survive as a resync source. A node that detects its data
    /// loss is recovering and serves no reads, so reads still see each write on another replica. A
    /// node that does not detect it serves reads and reports stale versions to coordinators. Each
    /// such node needs one more replica in the read/write intersection and, under last-writer-wins,
    /// in the write/write intersection.
    pub(crate) fn losable_disks(self, replicas: &[u8], mode: Mode) -> LosableDisks {
        let (reads_meet, writes_meet) = self.quorum_slack(replicas);
        let survive = Self::count(self.write, replicas) - 1;
        let are_strict = self.are_strict(replicas, mode);
        let overlap = if mode == Mode::Lww { reads_meet.min(writes_meet) } else { reads_meet };
        let unknown = if are_strict { survive.min(overlap) } else { survive };
        LosableDisks { known: survive as u32, unknown: unknown as u32 }
    }

    /// Whether stale reads are forbidden: read quorums intersect write quorums and, under
    /// last-writer-wins, write quorums intersect each other.
    pub(crate) fn are_strict(self, replicas: &[u8], mode: Mode) -> bool {
        let (reads_meet, writes_meet) = self.quorum_slack(replicas);
        reads_meet >= 0 && (mode == Mode::Causal || writes_meet >= 0)
    }
}

impl SimConfig {
    pub(crate) fn injects(&self, fault: u32) -> bool {
        self.only_faults.as_ref().is_none_or(|only| only.contains(&fault))
    }

    /// Generates the configuration for a seed.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let mut random = Random::stream(seed, Purpose::Shape);
        let (nodes, replication) =
            [(3, 3), (3, 3), (5, 3), (5, 3), (5, 5), (4, 1), (1, 1), (2, 2)][random.index(8)];
        let levels = draw_levels(&mut random);
        let clocks = Clocks {
            max_skew_ms: [0, 50, 400][random.index(3)],
            max_jump_ms: [0, 0, 500, 20_000][random.index(4)],
        };
        let mut config = Self {
            seed,
            nodes,
            racks: 1 + random.index(3),
            centres: 1,
            replication,
            shards: 1 + random.below(2) as u16,
            partitions: 8,
            ticks: 10_000,
            clients: 4 + random.index(5),
            keys: 2 + random.index(7),
            mode: Mode::Lww,
            mix: Mix::swarm(&mut random),
            levels,
            consistency: Consistency::Strict,
            retries: None,
            limits: draw_limits(&mut random),
            repairs: seed.is_multiple_of(2),
            clocks,
            skews: None,
            rough_start: random.permille(250),
            // In a third of the runs, all but the smallest records go to value tables.
            engine: draw_engine(&mut random)
                .min_separated_bytes(seed.is_multiple_of(3).then_some(64)),
            slow_disks: random.permille(250),
            syncs_late: false,
            faults: FaultRates::swarm(&mut random),
            only_faults: None,
            scenario: None,
            sabotage: None,
            traced: false,
            gc: None,
            strong: None,
            gray_faults: false,
            protocol: *PEER_PROTOCOLS.end(),
            upgrades: false,
            mistakes: None,
            truncations: None,
            ignores_lost_log_tails: false,
            placement_sabotage: None,
            placement: None,
            pools: None,
            has_sequence_numbers: true,
            saturates: false,
            starved: None,
        };
        if config.limits != Limits::default() {
            // Enough clients to exceed the limits.
            config.clients = 16 + random.index(25);
        }
        // Drawn last, so that the earlier choices of existing seeds do not change.
        let mode = if random.permille(350) { Mode::Causal } else { Mode::Lww };
        let consistency =
            if random.permille(300) { Consistency::Sloppy } else { Consistency::Strict };
        let retries = Retries { most: 1 + random.below(4) as u8, storms: random.permille(333) };
        config.retries = random.permille(250).then_some(retries);
        if config.retries.is_some() {
            // Tight limits must still fit a few records with the maximum number of write ids.
            config.limits.undurable_bytes += 16 << 10;
        }
        config.syncs_late = random.permille(250);
        if config.syncs_late {
            // A store failure would lose as much data as a power loss.
            let faults = &mut config.faults;
            (faults.full_disk, faults.failed_sync, faults.failed_write) = (0, 0, 0);
        }
        config.centres = if random.permille(200) { 2 } else { 1 };
        if config.centres == 2 && config.replication > 1 && random.permille(500) {
            config.levels = Levels::BY_CENTRE;
        }
        config.with_mode(mode).with_consistency(consistency)
    }

    /// Sets the number of nodes, lowering the replication factor if necessary.
    #[must_use]
    pub fn with_nodes(self, nodes: usize) -> Self {
        self.clone()
            .with_replication(self.replication.min(u8::try_from(nodes).unwrap_or(u8::MAX)), nodes)
    }

    /// Sets the replication factor and the number of nodes. Fewer replicas tolerate fewer lost
    /// disks.
    #[must_use]
    pub fn with_replication(self, replication: u8, nodes: usize) -> Self {
        Self { nodes, replication, ..self }.with_tolerable_disk_loss()
    }

    /// Sets the consistency levels.
    #[must_use]
    pub fn with_levels(self, levels: Levels) -> Self {
        Self { levels, ..self }.with_tolerable_disk_loss()
    }

    /// Sets the keyspace mode. A causal keyspace is created after bootstrap.
    #[must_use]
    pub fn with_mode(self, mode: Mode) -> Self {
        let rough_start = self.rough_start && mode == Mode::Lww;
        Self { mode, rough_start, ..self }.with_tolerable_disk_loss()
    }

    /// Selects strict or sloppy quorums.
    #[must_use]
    pub fn with_consistency(self, consistency: Consistency) -> Self {
        Self { consistency, ..self }.with_tolerable_disk_loss()
    }

    /// Caps disk losses at the number that the cluster tolerates. With sloppy quorums, even seeds
    /// lose no disks, so that writes acknowledged by fallback nodes can be checked too.
    pub(crate) fn with_tolerable_disk_loss(mut self) -> Self {
        if self.consistency == Consistency::Sloppy && self.seed.is_multiple_of(2) {
            self.faults.losable_disks = LosableDisks::NONE;
        }
        let of = |replicas: Vec<u8>| self.levels.losable_disks(&replicas, self.mode);
        let spared =
            self.replica_splits().map(of).fold(self.faults.losable_disks, LosableDisks::least);
        self.faults.losable_disks = spared;
        self
    }

    /// Whether writes acknowledged by fallback nodes may be lost. A lost disk takes its hints with
    /// it. They may be the only copies of such a write, and no replica knows of them.
    pub(crate) fn may_lose_fallback_writes(&self) -> bool {
        self.consistency == Consistency::Sloppy && self.faults.losable_disks != LosableDisks::NONE
    }

    /// Adds the run's anti-entropy interval to `limits`.
    pub(crate) fn limits(&self, limits: Limits) -> Limits {
        let mut limits = Limits { repair_every: self.repairs.then_some(REPAIR_EVERY), ..limits };
        // In some runs, scans skip every tombstone that they have seen before.
        if self.seed % 4 == 2 {
            limits.min_gap_tombstones = 1;
        }
        limits
    }

    /// The data centre of a node.
    pub(crate) fn centre(&self, host: HostIndex) -> String {
        format!("dc{}", 1 + host % self.centres)
    }

    /// Splits a replication factor across the data centres.
    pub(crate) fn replicas(&self, replication: u8) -> Vec<u8> {
        let share = |centre| (usize::from(replication) + self.centres - 1 - centre) / self.centres;
        (0..self.centres).map(|centre| share(centre) as u8).collect()
    }

    /// Like `replicas`, in the form that nodes take.
    pub(crate) fn by_centre(&self, replication: u8) -> Replication {
        let shares = self.replicas(replication).into_iter().enumerate();
        Replication::Centres(shares.map(|(centre, share)| (self.centre(centre), share)).collect())
    }

    /// The highest replication factor during the run. Growth scenarios may raise it by one.
    pub(crate) fn max_replicas(&self) -> u8 {
        let grows = self.grows();
        self.replication + u8::from(grows && usize::from(self.replication) < self.nodes)
    }

    /// The replica counts per data centre, for each replication factor in the run.
    fn replica_splits(&self) -> impl Iterator<Item = Vec<u8>> {
        (self.replication..=self.max_replicas()).map(|replication| self.replicas(replication))
    }

    /// The keyspace that clients use.
    pub(crate) fn keyspace(&self) -> KeyspaceId {
        match self.mode {
            Mode::Lww => DEFAULT_KEYSPACE,
            Mode::Causal => KeyspaceId(DEFAULT_KEYSPACE.0 + 1),
            Mode::Strong => unreachable!("strong keyspaces have clients of their own"),
        }
    }

    /// Whether clients write long values as well as short ones. Runs with tight limits use only
    /// short ones.
    pub(crate) fn writes_long_values(&self) -> bool {
        self.limits == Limits::default()
    }

    /// The size of the largest entry that clients write, including storage overhead.
    pub(crate) fn max_entry_bytes(&self) -> usize {
        if self.writes_long_values() { 512 } else { 64 }
    }

    /// Whether stale reads are forbidden even during faults. Sloppy quorums give no such guarantee.
    pub(crate) fn is_strict(&self) -> bool {
        self.consistency == Consistency::Strict
            && self.scenario != Some(Scenario::Blackout)
            && self.replica_splits().all(|replicas| self.levels.are_strict(&replicas, self.mode))
    }

    /// Whether the at-most-once checker applies. A strict read leaves its result on a majority,
    /// which intersects all later reads and writes only if those use majorities too.
    pub(crate) fn checks_repetition(&self) -> bool {
        let is_majority = |level| {
            let count = |level, replicas: &[u8]| Levels::count(level, replicas);
            let mut replica_splits = self.replica_splits();
            replica_splits
                .all(|replicas| count(level, &replicas) == count(Level::Quorum, &replicas))
        };
        let meet =
            self.is_strict() && is_majority(self.levels.read) && is_majority(self.levels.write);
        self.retries.is_some() && meet
    }

    /// Whether the linearizability checker applies. A single replica that serves durable data is a
    /// linearizable register, unless values expire. Multiple replicas are not, and a moving
    /// partition has two: a write that finds a newer version is reissued above it, so it takes
    /// effect twice if a read saw its first version.
    pub(crate) fn checks_linearizability(&self) -> bool {
        let is_one_replica = self.replication == 1 && self.consistency == Consistency::Strict;
        let stays = !self.grows();
        self.mode == Mode::Lww && is_one_replica && stays && self.mix.expiring_put == 0
    }

    pub(crate) fn check(&self) {
        assert!(
            (1..=MOST_NODES).contains(&self.nodes),
            "a simulated cluster has 1 to {MOST_NODES} nodes, not {}",
            self.nodes
        );
        assert!(
            (1..=self.nodes).contains(&usize::from(self.replication)),
            "a key has 1 to {} replicas, not {}",
            self.nodes,
            self.replication
        );
        assert!(
            self.shards > 0 && self.clients > 0 && self.keys > 0,
            "shards, clients and keys must be positive"
        );
        assert!(self.racks > 0, "racks must be positive");
        assert!((1..=2).contains(&self.centres), "centres must be 1 or 2");
        self.engine.validate().expect("the engine options must be valid");
        assert!(
            self.partitions.is_power_of_two() && self.partitions <= 65_536,
            "partitions must be a power of two, at most 65536"
        );
    }
}

fn draw_levels(random: &mut Random) -> Levels {
    let level = |random: &mut Random| [Level::One, Level::Quorum, Level::All][random.index(3)];
    if random.permille(500) {
        Levels::QUORUM
    } else {
        Levels { read: level(random), write: level(random) }
    }
}

fn draw_limits(random: &mut Random) -> Limits {
    let mut limits = Limits::default();
    if random.permille(150) {
        limits.operations = 2 + random.index(8);
    }
    if random.permille(150) {
        limits.undurable_bytes = 100 + random.index(1500);
    }
    limits
}

/// A 4 KiB memtable is sealed after every group commit, which is slow. A 64 KiB one holds all
/// writes of a run.
fn draw_engine(random: &mut Random) -> Options {
    let memtable_bytes =
        if random.permille(50) { 4 << 10 } else { [8 << 10, 16 << 10, 64 << 10][random.index(3)] };
    let mut one_of = |sizes: &[usize]| sizes[random.index(sizes.len())];
    let l0_compact = one_of(&[1, 2, 4]);
    let l0_slow = l0_compact + one_of(&[0, 2, 8]);
    // With a limit, a hash with a random seed would choose the files that are opened again.
    let options = Options::default()
        .open_tables(None)
        .memtable_bytes(memtable_bytes)
        .memtables(one_of(&[2, 3]))
        .cache_bytes(one_of(&[0, 4 << 10, 64 << 10]))
        .block_bytes(one_of(&[256, 512, 4 << 10]))
        .restart_interval(one_of(&[1, 4, 16]))
        .uncompressed_levels(one_of(&[0, 2]))
        .filter_bits(one_of(&[0, 10]) as u8)
        .level_base_bytes(one_of(&[4 << 10, 16 << 10]) as u64)
        .level_multiplier(one_of(&[2, 10]) as u64)
        .target_file_bytes(one_of(&[4 << 10, 16 << 10]) as u64)
        .l0_compact(l0_compact)
        .l0_slow(l0_slow)
        .l0_stop(l0_slow + one_of(&[1, 8]));
    if one_of(&[0, 1]) == 0 { options } else { options.bottom_compression(Compression::None) }
}

#[cfg(test)]
mod tests;
