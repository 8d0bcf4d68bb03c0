//! Command-line parsing and help. Each command's flags are in a submodule.

mod check;
mod cluster;
mod compare;
mod merge;
mod plot;
mod run;
mod verify;

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum};
use kvorum_cli::context::{self, Connection, Selection};
use kvorum_cli::{CredentialArgs, cluster_id};
use kvorum_loadgen::driver::Rate;

pub(crate) use check::{CheckArgs, Model};
use cluster::Kind;
pub(crate) use cluster::{Cluster, LoadArgs, Target};
pub(crate) use compare::CompareArgs;
pub(crate) use merge::MergeArgs;
pub(crate) use plot::PlotArgs;
pub(crate) use run::RunArgs;
pub(crate) use verify::VerifyArgs;

/// Benchmarks a Kvorum cluster, tests it for lost writes and stale reads, and checks recorded
/// histories for linearizability.
#[derive(Debug, Parser)]
#[command(
    name = "kvbench",
    version,
    after_help = "Examples:
  kvbench load --records 100000 --value-size 100
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 30s
  kvbench verify --duration 60s
  kvbench check history.jsonl --model register

Exit codes: 0 success, clean, or linearizable; 1 most operations failed, all reads missed, a check
failed, or not linearizable; 2 usage error or unreadable history; 3 cluster unreachable or
unavailable; 4 request rejected (limits, rights); 5 any other error."
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Command,
    #[command(flatten)]
    pub(crate) credentials: CredentialArgs,
    #[arg(skip)]
    context: Selection,
}

impl Args {
    /// Takes the settings that no flag or variable gives from the context.
    pub(crate) async fn apply_context(&mut self) -> Result<(), crate::Error> {
        let cluster = match &mut self.command {
            Command::Load(load) => &mut load.target.cluster,
            Command::Run(run) => &mut run.target.cluster,
            Command::Verify(verify) => &mut verify.cluster,
            _ => return Ok(()),
        };
        let given = cluster.keyspace.clone();
        let Cluster { endpoints, keyspace, .. } = cluster;
        let connection = Connection { endpoints, keyspace, credentials: &mut self.credentials };
        if self.context.apply(crate::KVBENCH, connection)?.is_some() {
            let (endpoints, credentials) = (cluster.endpoints.clone(), self.credentials.load()?);
            cluster.endpoints =
                cluster_id::confirm(endpoints, &credentials, cluster.timeout).await?;
        }
        cluster.has_keyspace_of_context = cluster.keyspace != given;
        Ok(())
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Write the records that `run` reads and updates
    #[command(after_help = "Examples:
  kvbench load --records 100000 --value-size 100
  kvbench load -e n1:7400,n2:7400 --records 10000000 --value-size 1KiB --clients 256 -w all

Keys are user000000000000, user000000000001 and so on. Values are random bytes with a checksum,
which `run` verifies. Once the first record is stored, a write that fails is retried with backoff
for twelve times --timeout. With placement tag, 1000 records share a tag, as in
{user000000001}234.")]
    Load(Box<LoadArgs>),
    /// Run a workload and measure throughput and latency
    #[command(after_help = "Examples:
  kvbench run        loads 10000 records of 100 bytes, then runs workload a for 10s
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 30s
  kvbench run --workload b --records 100000 --value-size 100 --clients 64 --duration 60s \\
              --rate 20000 --report b.json
  kvbench run -e n1:7400,n2:7400,n3:7400 --workload put --records 100000 --value-size 100 \\
              --clients 64 --ops 1000000 --distribution uniform --own-connections
  kvbench run --workload b --records 100000 --value-size 100 --clients 256 --duration 10s \\
              --find-rate 'p99<10ms'
  kvbench run -k bank --workload incr --records 1
  kvbench run -k log --workload newest --records 1000000 --load
  kvbench run -k shop --workload watch --watchers 100 --rate 1000
  kvbench run --target http -k shop --tls-ca ca.crt --token-file shop.token
  kvbench run --target redis -e n1:6379 --workload queue --consumers 32 --rate 1000

The workloads cas (compare-and-set) and incr (increments) need a strong keyspace, or --target etcd.
So do txn (a condition and two puts) and watch (a put, until every watcher has received it), whose
keyspace must also have placement single, range or tag.

With those placements, e reads ordered ranges, and newest reads the last 20 records of a
group in reverse. With placement key, e scans from a random partition, and newest is refused.

The workload queue needs --target redis or redis-cluster. Each client pushes a job, which a blocking
consumer takes and acknowledges. The latency is the time from the push to the acknowledgement.

--assert and --find-rate take conditions on throughput, errors, misses, outage (the longest time
without a success), mean, p50, p95, p99, p99.9 and max, with <, <=, > or >=. A kind of operation may
come first, as in read.p99<1.5ms or update.errors<=0%.

Closed loop (without --rate): each client sends its next operation when the previous one completes,
so latencies are subject to coordinated omission. Open loop (--rate): operations start on a fixed
schedule and latency is measured from the scheduled start, so it includes the queueing that a stall
causes. At most --clients operations are in flight.

By default all clients share one connection to each node, and each request is routed to a replica of
its key. With --connections or --own-connections, connections are assigned to the endpoints
round-robin, and each carries its clients' requests regardless of their keys. In that case, list
every node with -e. With --target http and memcached, each client has its own connection by
default.")]
    Run(Box<RunArgs>),
    /// Compare two runs, or two configurations with several runs each
    #[command(after_help = "Examples:
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 10s \\
              --repeat 5 --report before.json
  kvbench compare before.json after.json
  kvbench compare before.json after.json --max-regression throughput=5%,p99=20%

With several runs on each side, reports whether a difference is statistically significant and how
large it is (Welch's t-test on the logarithms of each metric, 99% confidence). A metric is
inconclusive if the runs show no difference but cannot rule out one of 10%.
--max-regression compares the medians, whether or not their difference is significant.")]
    Compare(CompareArgs),
    /// Merge the results of several load generators that ran concurrently
    #[command(after_help = "Examples:
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 1m \\
              --start-at 2030-01-31T12:00:00Z --hdr-log a.hlog       on each machine
  kvbench merge a.hlog b.hlog c.hlog --report all.json

The logs contain full histograms, so the merged percentiles are exact. Intervals are aligned by the
wall clocks of the machines. The throughput is that of the time in which all runs were active.")]
    Merge(MergeArgs),
    /// Plot one or two runs over time
    #[command(after_help = "Examples:
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 1h \\
              --report hour.json
  kvbench plot hour.json
  kvbench plot before.json after.json --html compared.html

The HTML page is self-contained. It shows throughput, latency, errors and node outages over time,
latency by percentile, and for a ramp by offered rate. A run that is still in progress can be
plotted too.")]
    Plot(PlotArgs),
    /// Test a cluster for lost writes and stale reads while you inject faults
    #[command(after_help = "Examples:
  kvbench verify -e n1:7400,n2:7400,n3:7400 --duration 60s
  kvbench verify --mode set --duration 10m --record history.jsonl
  kvbench verify -r one        finds stale reads: a single replica may miss the latest write
  kvbench verify -k bank --mode cas
  kvbench verify -k shop --mode transfer --clients 64

Kill, pause or partition nodes during the run. Each read must reflect all writes that were
acknowledged or read before it started, and all acknowledged writes must be present at the end.
Requests use strict consistency, except with --sloppy and for reads with `-r one`. Keys start with
kvbench-verify/ and expire an hour after the run.

In a strong keyspace, several clients write each key, and its whole history must be linearizable.
The modes transfer, append and feed need a strong keyspace with placement single, range or tag.
With range, transfer and append spread each transaction over the ranges, so their keys begin with
the start of a range.

Exit codes: 0 clean; 1 lost write, stale read, impossible read or another anomaly; 3 the cluster
was unavailable, or the verification could not be completed.")]
    Verify(VerifyArgs),
    /// Check a recorded history for linearizability
    #[command(after_help = "Examples:
  kvbench check history.jsonl --model register
  gunzip -c history.jsonl.gz | kvbench check - --model set -o json
  kvbench check history.edn --model register --independent --html violation.html

The history has one event per line, in real-time order:
  {\"process\":3,\"type\":\"invoke\",\"f\":\"write\",\"key\":\"k\",\"value\":7}
  {\"process\":3,\"type\":\"ok\",\"f\":\"write\"}

  process  a number; each process runs one operation at a time
  type     invoke, then the outcome: ok; fail (definitely no effect); or info (indeterminate, as is
           an operation that never completes)
  f        --model register: read, write, cas (value [old,new]; its ok has \"swapped\":true or
                             false); initially null
           --model set:      add (one element), read (an array of all elements)
           --model string:   write, append, read; initially \"\"
           --model counter:  incr (value: the amount in invoke, the sum in ok), read; initially 0,
                             which may be read as null
  key      a string or a number; each key is an independent object
  value    the value written (in invoke) or read (in ok); any JSON, compared by its representation
           (1 and 1.0 differ)

Jepsen's EDN is recognised too, as a sequence of maps or one vector of them:
  {:process 3, :type :invoke, :f :cas, :value [1 2]}
There :key is optional, :get and :put mean read and write, a :cas that is :ok has swapped, and
events of :nemesis are ignored.

Exit codes: 0 linearizable; 1 not linearizable; 2 usage error, or unreadable or empty history; 5 any
other error, such as a history too concurrent to decide.")]
    Check(CheckArgs),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Text,
    Json,
}

pub(crate) fn parse(args: impl Iterator<Item = OsString>) -> Result<Args, clap::Error> {
    let matches = context::add_flag(Args::command()).try_get_matches_from(args)?;
    let mut args = Args::from_arg_matches(&matches)?;
    args.context = Selection::new(context::flag_values(&matches), &matches)?;
    crate::KVBENCH.check_variables(&matches)?;
    if let (Command::Run(run), Some((_, flags))) = (&mut args.command, matches.subcommand()) {
        run.complete(flags.value_source("records") != Some(ValueSource::DefaultValue));
    }
    let normalised = match &mut args.command {
        Command::Load(load) => load.target.cluster.normalise_endpoints(load.target.kind),
        Command::Run(run) => run.target.cluster.normalise_endpoints(run.target.kind),
        Command::Verify(verify) => verify.cluster.normalise_endpoints(Kind::Kvorum),
        _ => Ok(()),
    };
    normalised.map_err(|message| Args::command().error(ErrorKind::InvalidValue, message))?;
    let missing = |message| Err(Args::command().error(ErrorKind::MissingRequiredArgument, message));
    match &args.command {
        Command::Run(run) if run.consumers.is_some() && run.workload.uses_records() => {
            missing("--consumers requires --workload queue")
        }
        Command::Run(run) if run.duration.is_none() && run.rate.is_some_and(Rate::is_ramp) => {
            missing("a --rate ramp requires --duration")
        }
        _ => Ok(args),
    }
}

#[cfg(test)]
mod tests;
