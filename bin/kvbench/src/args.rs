//! Owns the command line: names, flags, help, and their validated values. The flags of each command
//! are in a file of their own.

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
use kvorum_loadgen::driver::Rate;

pub(crate) use check::{CheckArgs, Model};
pub(crate) use cluster::{Cluster, LoadArgs, Target};
pub(crate) use compare::CompareArgs;
pub(crate) use merge::MergeArgs;
pub(crate) use plot::PlotArgs;
pub(crate) use run::RunArgs;
pub(crate) use verify::VerifyArgs;

/// Measures a Kvorum cluster: loads records, and runs a workload against them. Verifies that it
/// loses nothing, and checks recorded histories.
#[derive(Debug, Parser)]
#[command(
    name = "kvbench",
    version,
    after_help = "Examples:
  kvbench load --records 100000 --value-size 100
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 30s
  kvbench verify --duration 60s
  kvbench check history.jsonl --model register

Exit codes: 0 done, clean, or linearizable; 1 most operations failed or nothing was found, a
violation, or not linearizable; 2 usage, or a history that cannot be read; 3 the cluster cannot be
reached or is unavailable, 4 refused (limits), 5 anything else."
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Write the records that `run` reads and updates
    #[command(after_help = "Examples:
  kvbench load --records 100000 --value-size 100
  kvbench load -e n1:7400,n2:7400 --records 10000000 --value-size 1KiB --clients 256 -w all

The keys are user000000000000, user000000000001 and so on; the values are random bytes and a
checksum, which `run` verifies. What an overloaded cluster refuses is tried again after a pause,
for as long as --timeout.")]
    Load(LoadArgs),
    /// Run a workload and measure it
    #[command(after_help = "Examples:
  kvbench run        loads 10000 records of 100 bytes, then runs workload a for 10s
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 30s
  kvbench run --workload b --records 100000 --value-size 100 --clients 64 --duration 60s \\
              --rate 20000 --report b.json
  kvbench run -e n1:7400,n2:7400,n3:7400 --workload put --records 100000 --value-size 100 \\
              --clients 64 --ops 1000000 --distribution uniform --own-connections
  kvbench run --workload b --records 100000 --value-size 100 --clients 256 --duration 10s \\
              --find-rate 'p99<10ms'

--assert and --find-rate take conditions on throughput, errors, outage (the longest time without a
success), mean, p50, p95, p99, p99.9 and max, with < or >.

Without --rate each client sends its next operation when the last is answered (closed loop), and
latency counts from there. With --rate operations begin at fixed times (open loop) and latency
counts from the time at which an operation was to begin, so that a stalled cluster is charged for
everything that had to wait; at most --clients are outstanding.

By default the clients share the connections of one client library: one to each node, requests go to
a replica of their key. With --connections or --own-connections each connection is to one of the
endpoints, in turn, and carries the requests of its clients whatever the key: name every node with
-e.")]
    Run(Box<RunArgs>),
    /// Compare two runs, or two settings with several runs each
    #[command(after_help = "Examples:
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 10s \\
              --repeat 5 --report before.json
  kvbench compare before.json after.json

With several runs on each side it tells whether a difference is more than chance, and how large it
is: from the logarithms of the runs' figures, by Welch's t-test with 99 % confidence. A
figure is inconclusive if the runs show no difference but cannot rule out one of 10 %.")]
    Compare(CompareArgs),
    /// Add up what several load testers measured at the same time
    #[command(after_help = "Examples:
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 1m \\
              --hdr-log a.hlog                         on each machine
  kvbench merge a.hlog b.hlog c.hlog --report all.json

The logs hold whole histograms, so that the percentiles are exact. The clocks of the machines tell
what happened at the same time.")]
    Merge(MergeArgs),
    /// Draw one run, or two, over time
    #[command(after_help = "Examples:
  kvbench run --workload a --records 100000 --value-size 100 --clients 64 --duration 1h \\
              --report hour.json
  kvbench plot hour.json
  kvbench plot before.json after.json --html compared.html

The page holds everything it needs. It shows throughput, latency and errors, and when nodes went
down and came back. A run that still goes on can be drawn, too.")]
    Plot(PlotArgs),
    /// Write and read while you break the cluster, and tell whether it lost or hid anything
    #[command(after_help = "Examples:
  kvbench verify -e n1:7400,n2:7400,n3:7400 --duration 60s
  kvbench verify --mode set --duration 10m --record history.jsonl
  kvbench verify -r one        finds stale reads: one replica may not know the last write

Kill, pause or cut off nodes meanwhile. Every read must find what was acknowledged or read before
it began, and at the end everything that was acknowledged must be there. Requests are strict,
except with --sloppy, and reads with `-r one`. The keys begin with kvbench-verify/ and vanish an
hour after the run.

Exit codes: 0 clean, 1 something was lost, stale or invented, 3 the cluster could not be asked, or
not to the end.")]
    Verify(VerifyArgs),
    /// Tell whether a recorded history is linearizable
    #[command(after_help = "Examples:
  kvbench check history.jsonl --model register
  gunzip -c history.jsonl.gz | kvbench check - --model set -o json

The history has one event on each line, in the order in which they happened:
  {\"process\":3,\"type\":\"invoke\",\"f\":\"write\",\"key\":\"k\",\"value\":7}
  {\"process\":3,\"type\":\"ok\",\"f\":\"write\"}

  process  a number; a process does one thing at a time
  type     invoke, and how it ended: ok; fail, certainly without effect; info, or no end at all:
           outcome unknown
  f        --model register: read, write, cas (value [old,new]; its ok has \"swapped\":true or
                             false); at first null
           --model set:      add one element, read the array of all
           --model string:   write, append, read all; at first \"\"
  key      a string or a number; each key is an object of its own
  value    what is written, in invoke; what was read, in ok; any JSON, equal if written alike (1 and
           1.0 are not)

Exit codes: 0 linearizable, 1 not linearizable, 2 usage, unreadable or empty, 5 anything else, such
as a history too concurrent to decide.")]
    Check(CheckArgs),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Text,
    Json,
}

pub(crate) fn parse(args: impl Iterator<Item = OsString>) -> Result<Args, clap::Error> {
    let matches = Args::command().try_get_matches_from(args)?;
    let mut args = Args::from_arg_matches(&matches)?;
    if let (Command::Run(run), Some((_, flags))) = (&mut args.command, matches.subcommand()) {
        run.complete(flags.value_source("records") != Some(ValueSource::DefaultValue));
    }
    let missing = |message| Err(Args::command().error(ErrorKind::MissingRequiredArgument, message));
    match &args.command {
        Command::Load(load) if load.target.value_size.is_none() => {
            missing("say with --value-size how long the values are, such as 100 or 4KiB")
        }
        Command::Run(run) if run.duration.is_none() && run.rate.is_some_and(Rate::is_ramp) => {
            missing("say with --duration over which time --rate changes")
        }
        _ => Ok(args),
    }
}

#[cfg(test)]
mod tests;
