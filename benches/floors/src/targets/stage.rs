//! The servers that run at the same time: starts and loads them, and measures one store while the
//! others are idle.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result};
use xtask::process::{self, output};

use super::TargetsArgs;
use super::etcd::Etcd;
use super::messaging;
use super::plan::{Build, Step};
use super::rows::{Clients, Operation, Store, VALUE_SIZE};
use super::table::Sample;
use super::tools::{Tools, help_mentions};
use super::valkey::Benchmark;
use crate::args::{Load, Workload};
use crate::cluster::{Cluster, NODES, Programs};
use crate::cpu;
use crate::kvbench::Kvbench;
use crate::redis::{Redis, wait_for_reply};

/// Every run of compare-and-sets first reads all records, which takes etcd seconds.
const MAX_STRONG_RECORDS: u64 = 20_000;
const STRONG_KEYSPACE: &str = "strong";
const SINGLE_KEYSPACE: &str = "single";

/// The running servers of one store.
#[derive(Debug)]
enum Servers {
    Kvorum(Cluster),
    /// With the address of the port.
    RedisPort(Cluster, SocketAddr),
    Valkey(Redis),
    Etcd(Etcd),
}

impl Servers {
    fn processes(&self) -> Vec<u32> {
        match self {
            Servers::Kvorum(cluster) | Servers::RedisPort(cluster, _) => cluster.processes.clone(),
            Servers::Valkey(valkey) => valkey.processes(),
            Servers::Etcd(etcd) => etcd.processes(),
        }
    }
}

/// Loaded stores; they stop when this is dropped.
#[derive(Debug)]
pub(super) struct Stage<'a> {
    setup: Setup<'a>,
    stores: BTreeMap<(Store, Build), Servers>,
    /// The seed of the last run. With the same seed, a run would find the keys of the previous one
    /// in the caches.
    seed: u64,
}

impl<'a> Stage<'a> {
    pub(super) fn start(args: &'a TargetsArgs, tools: &'a Tools, steps: &[Step]) -> Result<Self> {
        let (setup, mut stores) = (Setup { args, tools }, BTreeMap::new());
        for Step { job, build } in steps {
            if let Entry::Vacant(entry) = stores.entry((job.store, *build)) {
                let servers = setup.start(job.store, *build);
                entry.insert(servers.with_context(|| format!("cannot set up {:?}", job.store))?);
            }
        }
        Ok(Stage { setup, stores, seed: 1 })
    }

    /// Takes one measurement, and repeats it once if another store's periodic work disturbed it.
    pub(super) fn measure(&mut self, step: Step) -> Result<Sample> {
        let (sample, disturbance) = self.attempt(step)?;
        let Some(share) = disturbance else { return Ok(sample) };
        eprintln!("other servers used {:.0}% of a core; measuring again", share * 1e2);
        let (sample, disturbance) = self.attempt(step)?;
        if let Some(share) = disturbance {
            eprintln!("warning: other servers used {:.0}% of a core during {step}", share * 1e2);
        }
        Ok(sample)
    }

    /// The p99 latency of puts or gets on 64 connections, in an open loop at `rate` per second.
    pub(super) fn p99_us(&mut self, Step { job, build }: Step, rate: u32) -> Result<f64> {
        let all: Vec<u32> = self.stores.values().flat_map(Servers::processes).collect();
        cpu::settle_briefly(&all)?;
        self.seed += 1;
        let args = self.setup.args;
        let load = Load {
            clients: NonZeroUsize::try_from(64)?,
            duration: args.duration / 2,
            warm_up: args.warm_up,
            value_size: VALUE_SIZE,
        };
        let workload = if job.operation == Operation::Get { Workload::Get } else { Workload::Put };
        match &self.stores[&(job.store, build)] {
            Servers::Valkey(valkey) => valkey.p99_us(&load, args.records.get(), workload, rate),
            Servers::Kvorum(cluster) => {
                let seed = format!("--seed {}", self.seed);
                let kvbench = self.setup.kvbench(job.store, build)?.with(&seed);
                let report = kvbench.open_loop(&cluster.endpoints, &load, workload, rate)?;
                Ok(report.latency()?.p99)
            }
            Servers::RedisPort(..) | Servers::Etcd(_) => unreachable!("no row has their latency"),
        }
    }

    /// Waits until all servers are idle, and measures. Unless the servers of other stores stayed
    /// idle, also returns the share of a core that they used.
    fn attempt(&mut self, step: Step) -> Result<(Sample, Option<f64>)> {
        let servers = &self.stores[&(step.job.store, step.build)];
        let mut others: Vec<u32> = self.stores.values().flat_map(Servers::processes).collect();
        cpu::settle_briefly(&others)?;
        let own = servers.processes();
        others.retain(|process| !own.contains(process));
        self.seed += 1;
        let (before, begin) = (cpu::of(&others)?, Instant::now());
        let sample = self.setup.measure(servers, step, self.seed)?;
        let share = (cpu::of(&others)? - before).div_duration_f64(begin.elapsed());
        Ok((sample, (share > cpu::idle_share(&others)).then_some(share)))
    }
}

/// How each store is started and driven.
#[derive(Debug)]
struct Setup<'a> {
    args: &'a TargetsArgs,
    tools: &'a Tools,
}

impl Setup<'_> {
    fn start(&self, store: Store, build: Build) -> Result<Servers> {
        let kvbench = self.kvbench(store, build)?;
        if store.is_valkey() {
            let valkey = Redis::start(&self.tools.valkey_server)?;
            self.benchmark(valkey.address).load()?;
            return Ok(Servers::Valkey(valkey));
        }
        if store == Store::Etcd {
            let etcd = Etcd::start(&self.tools.etcd)?;
            kvbench.load(&etcd.leader()?.to_string(), VALUE_SIZE)?;
            return Ok(Servers::Etcd(etcd));
        }
        let Programs { kvnode, kvctl, .. } = self.tools.programs(build)?;
        let settings: &[&str] = match store {
            Store::WithinMemory | Store::BeyondMemory => &["--memory", "64MiB"],
            Store::RedisPort => &["--redis-ordered=false"],
            Store::RedisSingle | Store::Collections => &["--redis-placement", "single"],
            _ => &[],
        };
        let cluster = Cluster::start_with(process::command(kvnode), NODES, settings)?;
        if matches!(store, Store::RedisPort | Store::RedisSingle | Store::Collections) {
            let ports = cluster.dev.addresses("redis");
            let mut port = *ports.first().context("the nodes have no Redis port")?;
            if store == Store::RedisPort {
                let mut create = process::command(kvctl);
                create.args(["keyspace", "create", "db0", "--mode", "strong"]);
                // A build without placements has only `key`.
                if help_mentions(Command::new(kvctl).args(["keyspace", "create"]), "--placement") {
                    create.args(["--placement", "key"]);
                }
                output(create.args(["-e", &cluster.endpoints]))?;
            }
            wait_for_reply(
                "the Redis port to accept writes",
                port,
                b"SET ready 1\r\n",
                b"+OK\r\n",
            )?;
            if store != Store::RedisPort {
                port.set_port(cluster.master_port().unwrap_or(port.port()));
            }
            if store == Store::Collections {
                self.benchmark(port).load_collections()?;
            } else {
                self.benchmark(port).load()?;
            }
            return Ok(Servers::RedisPort(cluster, port));
        }
        kvbench.load(&cluster.endpoints, VALUE_SIZE)?;
        let add_strong = |name: &str, options: &[&str]| {
            let create = ["keyspace", "create", name, "--mode", "strong", "-e", &cluster.endpoints];
            output(Command::new(kvctl).args(create).args(options))?;
            self.kvbench(store, build)?
                .with(&format!("-k {name}"))
                .load(&cluster.endpoints, VALUE_SIZE)
        };
        if matches!(store, Store::Strong | Store::Journal) {
            add_strong(STRONG_KEYSPACE, &[])?;
        }
        if store == Store::Journal {
            add_strong(SINGLE_KEYSPACE, &["--placement", "single"])?;
        }
        Ok(Servers::Kvorum(cluster))
    }

    fn measure(&self, servers: &Servers, Step { job, build }: Step, seed: u64) -> Result<Sample> {
        let (processes, duration, warm_up) =
            (servers.processes(), self.args.duration, self.args.warm_up);
        let clients = NonZeroUsize::try_from(match job.clients {
            Clients::One => 1,
            Clients::Own | Clients::Shared => 64,
            Clients::Pipelined => 256,
        })?;
        let load = Load { clients, duration, warm_up, value_size: job.store.value_size() };
        let benchmark = |port| match job.operation {
            Operation::Queue => messaging::queue(port, &processes, &load, job.store.is_valkey()),
            Operation::Publish => messaging::publish(port, &processes, &load),
            Operation::BullMq => messaging::bullmq(port, &processes, &load),
            Operation::Collection(_, records) => Benchmark { records, ..self.benchmark(port) }
                .measure(job, &processes, duration, warm_up),
            _ => self.benchmark(port).measure(job, &processes, duration, warm_up),
        };
        let endpoints = match servers {
            Servers::Valkey(valkey) => return benchmark(valkey.address),
            Servers::RedisPort(_, port) => return benchmark(*port),
            Servers::Kvorum(cluster) => cluster.endpoints.clone(),
            Servers::Etcd(etcd) => etcd.leader()?.to_string(),
        };
        let workload = match job.operation {
            Operation::Put | Operation::StrongPut | Operation::SinglePut => "put",
            Operation::Get | Operation::StrongGet => "get",
            Operation::CompareAndSet => "cas",
            Operation::Increment | Operation::HotIncrement => "incr",
            Operation::Transact => "txn",
            Operation::Watch => "watch",
            Operation::Queue
            | Operation::Publish
            | Operation::BullMq
            | Operation::Collection(..) => unreachable!("only Redis ports have them"),
        };
        let keyspace = match job.operation {
            Operation::Put | Operation::Get => "default",
            Operation::SinglePut | Operation::Transact | Operation::Watch => SINGLE_KEYSPACE,
            _ => STRONG_KEYSPACE,
        };
        let mut kvbench = self.kvbench(job.store, build)?.with(&format!("--seed {seed}"));
        if job.store.is_kvorum() {
            kvbench = kvbench.with(&format!("-k {keyspace}"));
        }
        if job.operation == Operation::Watch {
            kvbench = kvbench.with("--watchers 100");
        }
        if job.operation == Operation::HotIncrement {
            kvbench.records = 1;
        }
        let own_connections = job.clients == Clients::Own;
        let report = kvbench.measure(&endpoints, &processes, &load, workload, own_connections)?;
        Ok(Sample {
            throughput: report.throughput,
            cpu_us: report.server_cpu_us_per_op,
            p99_us: None,
            delivery_p99_us: report.latency_us.get("delivery").map(|latency| latency.p99),
        })
    }

    fn kvbench(&self, store: Store, build: Build) -> Result<Kvbench> {
        let records = match store {
            Store::BeyondMemory => self.args.large_records.get(),
            Store::Strong | Store::Journal | Store::Etcd => {
                self.args.records.get().min(MAX_STRONG_RECORDS)
            }
            _ => self.args.records.get(),
        };
        let kvbench = Kvbench::new(self.tools.programs(build)?.kvbench.clone(), records);
        Ok(if store == Store::Etcd { kvbench.with("--target etcd") } else { kvbench })
    }

    fn benchmark(&self, server: SocketAddr) -> Benchmark<'_> {
        Benchmark {
            program: &self.tools.valkey_benchmark,
            server,
            records: self.args.records.get(),
        }
    }
}
