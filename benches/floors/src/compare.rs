//! `floors compare`: measures Kvorum and its references in alternating rounds. Background load and
//! CPU frequency vary from minute to minute, but a ratio within one round hardly does.

pub(crate) mod report;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::args::{CompareArgs, Engine, Load, Target, Trial, Workload};
use crate::cluster::{Cluster, NODES};
use crate::compare::report::Comparison;
use crate::kvbench::Kvbench;
use crate::processes::is_installed;
use crate::redis::{self, Redis};
use crate::report::{Report, write};
use crate::run::measure;

/// One kind of run against the cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cell {
    pub(crate) workload: Workload,
    pub(crate) own_connections: bool,
    /// Whether to use a single client.
    pub(crate) alone: bool,
    pub(crate) to: Reference,
    pub(crate) bar: Option<Bar>,
}

/// The system that a cell is compared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reference {
    /// The baseline, `quorum-echo-3`.
    Floor,
    /// Redis with the same durability and the same number of clients.
    Redis,
}

/// A performance target.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Bar {
    /// The minimum ratio to the reference's throughput.
    Throughput(f64),
    /// The maximum ratio to the reference's p50 latency.
    Latency(f64),
}

const ALL: Cell = Cell {
    workload: Workload::Put,
    own_connections: false,
    alone: false,
    to: Reference::Floor,
    bar: None,
};

/// Without disk I/O, these measure the cost of the request path.
const MEMORY: [Cell; 4] = [
    Cell { bar: Some(Bar::Throughput(0.8)), ..ALL },
    Cell { workload: Workload::Get, bar: Some(Bar::Throughput(0.9)), ..ALL },
    Cell { own_connections: true, bar: Some(Bar::Throughput(0.4)), ..ALL },
    Cell { workload: Workload::Get, own_connections: true, ..ALL },
];

/// A write is acknowledged once it is on two disks. The baseline has no disk, so it sets no
/// target for puts.
const DURABLE: [Cell; 5] = [
    ALL,
    Cell { workload: Workload::Get, bar: Some(Bar::Throughput(1.3)), ..ALL },
    Cell { own_connections: true, to: Reference::Redis, bar: Some(Bar::Throughput(1.2)), ..ALL },
    Cell {
        own_connections: true,
        alone: true,
        to: Reference::Redis,
        bar: Some(Bar::Latency(0.75)),
        ..ALL
    },
    Cell { workload: Workload::Get, own_connections: true, bar: Some(Bar::Throughput(0.7)), ..ALL },
];

impl Engine {
    pub(crate) fn cells(self) -> &'static [Cell] {
        match self {
            Engine::Memory => &MEMORY,
            Engine::Lsm => &DURABLE,
        }
    }
}

/// One round's reports.
#[derive(Debug, Clone)]
pub(crate) struct Round {
    pub(crate) floor: Report,
    /// The results with all clients and with one; `None` if Redis is not installed or not needed.
    pub(crate) redis: Option<[Report; 2]>,
    /// In the order of the engine's cells.
    pub(crate) cells: Vec<Report>,
}

impl Round {
    /// The result that `cell` is compared with; `None` if that is Redis and it was not measured.
    pub(crate) fn reference(&self, cell: &Cell) -> Option<&Report> {
        match cell.to {
            Reference::Floor => Some(&self.floor),
            Reference::Redis => self.redis.as_ref().map(|redis| &redis[usize::from(cell.alone)]),
        }
    }
}

pub(crate) fn compare(CompareArgs { trial: args, report }: &CompareArgs) -> Result<()> {
    let kvnode = program("kvnode", args.kvnode.as_deref())?;
    let kvbench = Kvbench::new(program("kvbench", args.kvbench.as_deref())?, args.records);
    let with_redis = args.engine == Engine::Lsm && is_installed(Path::new(redis::PROGRAM));
    if args.engine == Engine::Lsm && !with_redis {
        eprintln!("redis-server is not installed; skipping the comparison with Redis");
    }
    let mut rounds = Vec::new();
    for number in 1..=args.rounds.get() {
        let round = round(args, &kvnode, &kvbench, with_redis);
        let round = round.with_context(|| format!("round {number}"))?;
        let ratio = |(cell, report): (&Cell, &Report)| {
            let reference = round.reference(cell)?;
            Some(format!("{:.2}", report.throughput / reference.throughput))
        };
        let ratios: Vec<String> =
            args.engine.cells().iter().zip(&round.cells).filter_map(ratio).collect();
        eprintln!(
            "round {number} of {}: baseline {:.0} ops/s, ratios {}",
            args.rounds,
            round.floor.throughput,
            ratios.join(" ")
        );
        rounds.push(round);
    }
    let comparison = Comparison::new(&args.load, args.records, args.engine.cells(), &rounds)?;
    print!("{}", comparison.text());
    report.as_deref().map_or(Ok(()), |path| write(&comparison, path))
}

fn round(args: &Trial, kvnode: &Path, kvbench: &Kvbench, with_redis: bool) -> Result<Round> {
    let alone = Load { clients: NonZeroUsize::MIN, ..args.load.clone() };
    let floor = measure(Target::QuorumEcho, Workload::Put, &args.load)?;
    let redis = if with_redis {
        let redis = Redis::start(Path::new(redis::PROGRAM))?;
        Some([redis.put(&args.load, args.records)?, redis.put(&alone, args.records)?])
    } else {
        None
    };
    let cluster = Cluster::start(kvnode, args.engine, NODES)?;
    kvbench.load(&cluster.endpoints, args.load.value_size)?;
    let run = |cell: &Cell| {
        let load = if cell.alone { &alone } else { &args.load };
        kvbench.run(&cluster, load, cell.workload, cell.own_connections)
    };
    let cells = args.engine.cells().iter().map(run).collect::<Result<_>>()?;
    Ok(Round { floor, redis, cells })
}

/// The path of a workspace binary: `given`, or else the one in `target/release`.
pub(crate) fn program(name: &str, given: Option<&Path>) -> Result<PathBuf> {
    if let Some(given) = given {
        return Ok(given.to_owned());
    }
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let places =
        [PathBuf::from("target/release").join(name), workspace.join("target/release").join(name)];
    let Some(found) = places.into_iter().find(|place| place.is_file()) else {
        bail!(
            "{name} is not in target/release: build it with `cargo build --release --bin {name}`, \
             or pass --{name}"
        );
    };
    Ok(found)
}
