//! Owns the command line: names, help, and what holds for every command. The flags of each are in
//! `args/options.rs`; what a command does with them is in the command's own file.

pub(crate) mod completions;
mod options;
mod suggestions;

use std::ffi::OsString;
use std::time::Duration;

use clap::{CommandFactory, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use kvorum_cli::{duration, endpoint};
use kvorum_client::{Bytes, Retry};

pub(crate) use options::{
    CountArgs, Counting, DelArgs, ExportArgs, GetArgs, ImportArgs, PutArgs, ScanArgs, StatusArgs,
};

use crate::cluster::autoscale::AutoscaleArgs;
use crate::cluster::keyspace::KeyspaceCommand;
use crate::cluster::layout::LayoutCommand;
use crate::cluster::metadata::ClusterCommand;
use crate::cluster::node::NodeCommand;

/// Reads and writes keys, imports and exports, and shows a cluster to its operators.
#[derive(Debug, Parser)]
#[command(
    name = "kvctl",
    version,
    after_help = "Examples:
  kvctl put user:1 Ada
  kvctl get user:1 -o json
  kvctl -e 127.0.0.1:7410 status
  KVORUM_ENDPOINT=n1:7400,n2:7400 kvctl import packages.tsv

Exit codes: 0 done, 1 not found, 2 usage, 3 unavailable, timed out or in
doubt, 4 refused, 5 anything else."
)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// What every command takes, before or after its name.
#[derive(Debug, clap::Args)]
pub(crate) struct Global {
    #[arg(
        help = "Nodes to try in order, as HOST, HOST:PORT or http://HOST:PORT; with CLUSTER@ in \
                front, a node of another cluster is rejected",
        short,
        long = "endpoint",
        value_name = "HOST:PORT",
        env = "KVORUM_ENDPOINT",
        default_value = "127.0.0.1:7400",
        value_delimiter = ',',
        value_parser = |text: &str| endpoint::normalise(text, 7400),
        global = true
    )]
    pub(crate) endpoints: Vec<String>,
    /// The keyspace
    #[arg(short, long, value_name = "NAME", default_value = "default", global = true)]
    pub(crate) keyspace: String,
    /// text for people, json for programs
    #[arg(
        short,
        long,
        value_enum,
        ignore_case = true,
        default_value_t = Output::Text,
        global = true
    )]
    pub(crate) output: Output,
    /// How long each request may take, retries included
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = duration::parse_positive,
        default_value = "5s",
        global = true
    )]
    pub(crate) timeout: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Text,
    Json,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Repair {
    /// Wait until all replicas are compared, and show how far it is
    #[arg(long)]
    pub(crate) watch: bool,
    /// What each node reads and fetches in a second, or `auto`
    #[arg(long, value_name = "SIZE", conflicts_with = "watch", value_parser = pace)]
    pub(crate) rate: Option<u64>,
}

/// A size such as `16MiB`, or `auto`, which is 0.
pub(crate) fn pace(text: &str) -> Result<u64, String> {
    let size = text.parse::<bytesize::ByteSize>().map(|size| size.as_u64());
    let size = size.ok().filter(|bytes| *bytes >= 1024);
    let allowed = || "it is a size of at least 1KiB, such as 16MiB, or `auto`".to_owned();
    size.or((text == "auto").then_some(0)).ok_or_else(allowed)
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Write a key
    #[command(after_help = "Examples:
  kvctl put user:1 Ada
  kvctl put code:17 839201 --ttl 10m
  kvctl put config - -w all < config.json      the value from standard input
  kvctl put balance:1 500 --strict             only the key's own replicas count
  kvctl put balance:1 500 --retry              again if it may not be applied
  kvctl put cart milk -k carts --context AQAAAAIB...   replaces what that get saw
  kvctl put -- -key -value                     what begins with a dash

--sloppy, which holds unless the keyspace says otherwise: where too few replicas
can be reached, other nodes stand in for them. So writes are taken whatever
fails, and what R + W > N promises does not hold meanwhile; a note tells when a
stand-in answered. --strict: only replicas count, and a read returns only what
as many replicas as a write needs durably hold.

A write that the node may or may not have finished is an error, unless --retry
is given: then it is asked for again, under one number, so that it takes effect
at most once. When the nodes cannot tell, it stays an error.")]
    Put(PutArgs),
    /// Read a key
    #[command(after_help = "Examples:
  kvctl get user:1
  kvctl get user:1 -r all -o json
  kvctl get user:1 user:2                      a line for each: key<TAB>value
  kvctl get photo --raw > photo.jpg            the value alone, no newline added
  kvctl get balance:1 --strict                 what replicas hold, or an error
  kvctl get cart --sloppy                      what can be had, of stand-ins too
  kvctl put cart milk -k carts --context \"$(kvctl get cart -k carts --show-context)\"

Concurrent values of a causal keyspace are printed one to a line. A put with the
context of this get replaces them. Exits with 1 when the key does not exist.

--sloppy, which holds unless the keyspace says otherwise: where too few replicas
can be reached, other nodes that stand in for them tell what they keep, and what
R + W > N promises does not hold meanwhile; a note tells when one answered.
--strict: only replicas count, and a read returns only what as many replicas as
a write needs durably hold.")]
    Get(GetArgs),
    /// Delete a key
    #[command(after_help = "Examples:
  kvctl del user:1
  kvctl del user:1 user:2 -w all
  kvctl del --prefix session:                  all that begin so; asks first
  kvctl del user:1 --strict --retry
  kvctl del cart -k carts --context AQAAAAIB...        deletes what that get saw

It says so when there was no such key; that is no failure. --prefix asks only on
a terminal, and not with --yes; it says how many keys were deleted.

In a causal keyspace, without --context, the key is read first, and what that
read has seen is deleted. --strict, --sloppy and --retry are those of put.")]
    Del(DelArgs),
    /// List keys and values
    #[command(after_help = "Examples:
  kvctl scan
  kvctl scan --prefix user: --limit 10
  kvctl scan --prefix user: --keys-only -r one
  kvctl scan -o json

A line is key<TAB>value, as import reads it; of concurrent values the newest.
The order is by partition, then by key. It is no snapshot: what is written
meanwhile may or may not be in it. JSON is one document of all rows, and of
the replicas of that page behind which the fewest stand. To find no key is no
failure.")]
    Scan(ScanArgs),
    /// Count keys
    #[command(after_help = "Examples:
  kvctl count
  kvctl count --prefix user:

It reads every key that it counts, without the values.")]
    Count(CountArgs),
    /// Write the pairs of a file
    #[command(after_help = "Examples:
  kvctl import packages.tsv
  kvctl import dump.jsonl.gz -w all
  kvctl import customers.csv --key id          the other columns as JSON
  kvctl import customers.csv --key id --value name
  kvctl import dump.tsv --from-line 40001      go on where an import stopped

tsv: key<TAB>value; tab, newline, carriage return and backslash are written
\\t \\n \\r \\\\; before anything else a backslash is a backslash.
jsonl (also .ndjson, .json): objects {\"key\":..,\"value\":..}, one to a line or
in an array, with \"key_encoding\":\"base64\" or \"encoding\":\"base64\" where it
is no UTF-8, and \"expires_at\" in milliseconds since 1970; null is never.
csv: the header names the columns; without one, two columns are key and value.

Byte-order marks, UTF-16, gzip and zstd are understood; --encoding bytes reads a
file as it is. A value of which the file does not say when it ends lives as long
as the keyspace says; but in a jsonl file that says it of others, for ever.

Bad lines are reported with their number, the first ten, the rest goes on, and
the exit code is 4. The last line of a key wins. A write in doubt is tried again
within the timeout. When a pair cannot be stored, or after Ctrl-C or SIGTERM,
the import stops and prints how to resume. In a causal keyspace it adds the
values that are not there yet.")]
    Import(ImportArgs),
    /// Read all pairs into a file or to standard output
    #[command(after_help = "Examples:
  kvctl export > dump.tsv
  kvctl export dump.jsonl
  kvctl export dump.jsonl --resume             go on with an export that broke

A file takes its name when it is whole; until then it is FILE.partial. The
order is by partition, then by key. It is no snapshot: what is written
meanwhile may or may not be in it. tsv carries neither expiry nor concurrent
values; jsonl does, and import restores them.")]
    Export(ExportArgs),
    /// Make, list, alter and drop keyspaces
    #[command(after_help = "Examples:
  kvctl keyspace create sessions --ttl 30m
  kvctl put -k sessions user:1 token
  kvctl keyspace list
  kvctl keyspace drop sessions

Any node takes the change. Most of the voters must be up for it: see kvctl cluster
show. Keyspaces are used as ever without them.")]
    Keyspace {
        #[command(subcommand)]
        command: KeyspaceCommand,
    },
    /// Show what the nodes have agreed on, and recover from the loss of most voters
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// Add, exchange and take away nodes
    #[command(after_help = "Examples:
  kvctl node leave n4 --wait
  kvctl node remove --lost n3
  kvctl node set n1 --weight 4

A new node takes its share by itself: start it with --seeds. Several changes may be
under way at once, and one is given up by another that changes it back. The data
moves while requests go on; `kvctl layout show` tells how far it is.")]
    Node {
        #[command(subcommand)]
        command: NodeCommand,
        /// Wait until the data is where it is wanted
        #[arg(long, global = true)]
        wait: bool,
    },
    /// Show who holds the data, and what a change would move
    Layout {
        #[command(subcommand)]
        command: LayoutCommand,
    },
    /// Watch how busy nodes are, and start and stop some by commands of yours
    #[command(after_help = "Examples:
  kvctl autoscale --min 3 --max 9 --operations 20000 \\
        --add ./start-node --remove ./stop-node
  kvctl autoscale --min 3 --max 5 --operations 20000 --dry-run -o json

Runs until Ctrl-C, and prints each decision with its time and reason. A node is
added when one stays busy. With --operations, the node whose name sorts last is
decommissioned when the others could do its work; then --remove is called with
its name in KVORUM_NODE, also if autoscale was restarted meanwhile. Nothing is
decided during rebalancing or for --pause after it. A dead node is reported, but
never removed. JSON is one object per line, with at (milliseconds since 1970),
action, node, reason and dry_run.")]
    Autoscale(AutoscaleArgs),
    /// Show the members of the cluster as a node sees them
    #[command(after_help = "Examples:
  kvctl status
  kvctl status -e n2:7400 -o json
  kvctl status --wide                          with racks, addresses and ids
  kvctl status --watch                         who is there, then every change
  kvctl status --watch -o json | jq .to

States: up; suspect: one node does not hear it, a second has yet to agree;
unreachable: this node does not hear it, and there is no other to ask, so either
of the two may be cut off; down: two nodes or more do not hear it; joining: it is
about to get its share; leaving: it hands on what it holds; left: it holds nothing
any more, and may be stopped.

With --watch it goes on until Ctrl-C. On a terminal it prints the status, then
`12:00:01 n3 up -> suspect (seen by n1)` for each change; in a pipe a line for
each member, too. JSON is one object to a line, {\"at\",\"event\",\"name\",\"id\",
\"from\",\"to\",\"seen_by\"}; the event is present, joined, changed, restarted or
forgotten, and at is in milliseconds since 1970. Times of day are UTC. When the
node that is watched goes away, another endpoint or member is watched instead,
and a note says so. Changes are those of who is heard; for data on its way there
is `kvctl layout show --watch`.")]
    Status(StatusArgs),
    /// Tell whether all is well, for scripts and probes
    #[command(after_help = "Examples:
  kvctl health
  kvctl health -o json --timeout 1s

Exits with 0 if the cluster is healthy, also during orderly rebalancing. Exits
with 1 if a node is down or takes no writes, replicas are missing, rebalancing
is stuck, two nodes share a name, or the layout does not match the replication
setting. Exits with 3 if no node answers.")]
    Health,
    /// Show the versions of kvctl and of the node that answers
    #[command(after_help = "Examples:
  kvctl version
  kvctl version -o json | jq -r .node.version

Exits with 3, and tells its own version, if no node answers.")]
    Version,
    /// Show the balance of the layout, or where a key lives
    #[command(after_help = "Examples:
  kvctl ring
  kvctl ring user:1 -o json")]
    Ring {
        /// The key; without it, the balance
        key: Option<OsString>,
    },
    /// Show what each replica of a key holds, and the hints that wait for it
    #[command(after_help = "Examples:
  kvctl why user:1
  kvctl why cart -k carts -o json

Shows each replica's versions with their dots (actor and timestamp), deletions
and expired ones included, and its causal past: per actor, up to where it has
absorbed everything; and what other members keep for it that it has missed. Who
does not tell which hints it keeps is named on standard error, with -o json as
`silent`. At most 64 members are asked, those first that are likely to keep any.")]
    Why {
        /// The key
        key: OsString,
    },
    /// Read or write a key, and show where the time goes
    #[command(after_help = "Examples:
  kvctl trace user:1
  kvctl trace user:1 hello
  kvctl trace user:1 -o json | jq '.steps[] | {us, event, node}'

Without a value the key is read, with one it is written like any other. Each line
is one thing that happened to that request, and when, by the clock of the node
that took it. A replica counts when its answer has come back. What is not waited
for is not shown. For the times of all requests see `kvorum_phase_seconds` in a
node's /metrics.")]
    Trace {
        /// The key
        key: OsString,
        /// What to write; without it the key is read
        value: Option<OsString>,
    },
    /// Show what nodes keep for others that were away
    #[command(after_help = "Examples:
  kvctl hints
  kvctl hints -o json

A node that stands in for another keeps what that one missed, as hints, until it
is back and has taken them. Every member is asked; who does not answer is named
on standard error, and the exit code is 3 if the member is up.")]
    Hints,
    /// Compare all replicas now, and show how far that is
    #[command(after_help = "Examples:
  kvctl repair --watch
  kvctl repair --rate 16MiB
  kvctl repair -o json | jq '.nodes[] | {name, waiting, keys}'

Nodes compare their replicas all the time, and fetch what they lack. This command
has them compare everything at once. With --watch it waits until that is done.
With --rate it only changes how much each node reads and fetches in a second,
until the node is started again. `auto` is as much as requests leave room for.

Exits with 1 if --watch ends and some replicas still differ, which they do for a
moment while they are written to, and with 3 if a member that is up did not
answer.")]
    Repair(Repair),
    /// Check all that nodes store for damage
    #[command(after_help = "Examples:
  kvctl verify
  kvctl verify -o json | jq '.nodes[] | select(.damage != [])'

Every node reads all that it stores, at the same time and at a bounded pace, at
most 64 MB a second; --timeout does not end it, Ctrl-C does. A node that finds
damage goes on without the damaged table and fetches what that held, if others
hold the same data. With --engine sled every record is read; with memory there
is nothing to check.

Exits with 0 if all is sound, with 5 if damage was found, and with 3 if a member
did not answer.")]
    Verify,
    /// Print the completion script of a shell
    #[command(after_help = "Examples:
  kvctl completions bash > /etc/bash_completion.d/kvctl
  kvctl completions zsh > ~/.zfunc/_kvctl

With bash, zsh and fish the names of keyspaces are completed, too: they are asked
of the node that KVORUM_ENDPOINT names, or of the one on this machine.")]
    Completions {
        /// The shell
        shell: Shell,
    },
}

impl Command {
    /// Somebody waits for a single request; a bulk command rather rides over a disturbance.
    pub(crate) fn retry(&self) -> Retry {
        match self {
            Command::Import(_) | Command::Export(_) | Command::Count(_) => Retry::UntilTimeout,
            Command::Del(del) if del.prefix.is_some() => Retry::UntilTimeout,
            _ => Retry::OnceAround,
        }
    }

    /// Whether a write that may or may not be applied is asked for again.
    pub(crate) fn retry_indeterminate(&self) -> bool {
        match self {
            Command::Put(put) => put.retry,
            Command::Del(del) => del.retry,
            _ => false,
        }
    }
}

pub(crate) fn parse(args: impl Iterator<Item = OsString>) -> Result<Args, clap::Error> {
    Args::try_parse_from(args).map_err(|error| suggestions::improve(error, &definition()))
}

/// An argument as the bytes that were typed.
pub(crate) fn bytes(argument: OsString) -> Bytes {
    argument.into_encoded_bytes().into()
}

pub(crate) fn definition() -> clap::Command {
    Args::command()
}

#[cfg(test)]
mod tests;
