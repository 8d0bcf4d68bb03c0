//! The flags and help of the commands that show statistics.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PathBufValueParser, TypedValueParser};
use kvorum_cli::duration;

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl top
  kvctl top --interval 5s
  kvctl top > now.txt                          print once, as plain text
  kvctl top -o json | jq .total.errors_per_second

On a terminal it runs until q or Ctrl-C, and drops the columns and rows that do
not fit. In a pipe, and with -o json, it prints once. If the node stops
responding, kvctl switches to another endpoint or member and shows a notice.

Rates cover the last five seconds. A request counts on the node that its client
is connected to. A dash means that there is no data, such as from a node that did
not respond; totals leave such nodes out.

Columns:
  ERRORS/S  requests that the cluster failed to serve
  CPU       100% is one busy core
  MEMORY    resident memory of the process
  DATA      size of the stored data
  DISK      used share of the data directory's disk
  CONNS     open client connections, of all protocols
  HINTS     writes that the node holds for other nodes")]
pub(crate) struct TopArgs {
    /// Time between updates; at least 1s
    #[arg(long, value_name = "DURATION", value_parser = parse_interval, default_value = "2s")]
    pub(crate) interval: Duration,
    /// Print once and exit, even on a terminal
    #[arg(long, conflicts_with = "interval")]
    pub(crate) once: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl hotkeys                                all keyspaces
  kvctl hotkeys -k carts
  kvctl hotkeys -o json | jq '.keys[] | select(.access == \"write\")'

The figures are estimates from a sample of the last 10 to 20 seconds. +/- bounds
the error of RATE/S. SHARE is the key's share of all reads, or of all writes, in
the cluster. Under even load it prints `no hot keys`. The name of a key is shown
only to users who may read its keyspace.")]
pub(crate) struct HotkeysArgs {
    /// Whether `--keyspace` was given. Its default does not apply to this command.
    #[arg(skip)]
    pub(crate) is_filtered: bool,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl bigkeys                                all keyspaces
  kvctl bigkeys -k db0 --growing               which queue is backing up?

Shows the 20 largest and the 20 fastest-growing keys of each keyspace, from
1 KiB on, and the consumer groups of the streams among them. Nodes note sizes as
they store them, so nothing is scanned. BYTES is one copy without compression,
and may be ten seconds old. Growth covers the last 30 to 60 seconds. The name of
a key is shown only to users who may read its keyspace.")]
pub(crate) struct BigkeysArgs {
    /// Put the fastest-growing key first, instead of the largest
    #[arg(long)]
    pub(crate) growing: bool,
    /// `--keyspace`, if it was given. Its default does not apply to this command.
    #[arg(skip)]
    pub(crate) only_keyspace: Option<String>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl clients
  kvctl clients --limit 5000 -o json | jq -r .connections[].address

Connections that are stuck come first, and then the busiest. Rates cover the
last five to ten seconds. UNREAD is the replies that the node holds for a
client, beyond the buffers of its socket. The connections that a host and user
have closed in the last 30 to 60 seconds share one row.

The second table sums up the last 128 Redis commands that ran for 10 ms or more,
while all others of their database waited. SLOWLOG GET has their arguments. The
names of clients and keys are shown only to users who may read the database.")]
pub(crate) struct ClientsArgs {
    /// Maximum number of connections; each node reports at most 2000
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) limit: u32,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl disk
  kvctl disk n2 -k db0

TOTAL is what du reports for the data directory, up to 30 seconds ago. Its parts
are estimates from a sample, and are right to a few percent of TOTAL.

Columns:
  LIVE      current values
  GARBAGE   overwritten, deleted and expired values in tables, and tombstones
  JOURNAL   recent changes, retained for watches and retries
  LOG       outdated writes in the write-ahead log
  HINTS     writes that the node holds for other nodes
  RESERVE   allocated for the write-ahead log, and not in use
  OTHER     metadata, quarantined files, and copies that are set aside
  ROOM      free space that is left until the node rejects writes
  VALUE-TABLES  the part of TOTAL that holds large values, live or not
  WRITE-AMP     bytes written to disk for each byte stored, since the start")]
pub(crate) struct DiskArgs {
    /// Show only this node
    pub(crate) node: Option<String>,
    /// `--keyspace`, if it was given. Its default does not apply to this command.
    #[arg(skip)]
    pub(crate) only_keyspace: Option<String>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl debug-bundle debug.tar.gz
  kvctl debug-bundle debug.tar.gz --force --cluster-key-file cluster.key

Writes a .tar.gz with the cluster's status, health, layout, keyspaces, hints and
an hour of statistics, and each node's settings, metrics and events. It contains
no keys, values or secrets, but does have addresses, paths and keyspace names.

No quorum is needed. Parts that cannot be collected are listed on standard error
and in manifest.json, and the exit code is still 0. The nodes' own parts need the
right `admin`. Exits with 3 if no node responds.")]
pub(crate) struct BundleArgs {
    /// File to write, readable only by you
    #[arg(value_parser = PathBufValueParser::new().try_map(not_stdout))]
    pub(crate) file: PathBuf,
    /// Replace the file if it exists
    #[arg(long)]
    pub(crate) force: bool,
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = duration::parse_positive(text)?;
    let too_short = || "expected at least 1s, because nodes sample once a second".to_owned();
    (interval >= Duration::from_secs(1)).then_some(interval).ok_or_else(too_short)
}

fn not_stdout(file: PathBuf) -> Result<PathBuf, &'static str> {
    let refusal = "a bundle cannot go to standard output; name a file, such as debug.tar.gz";
    (file.as_os_str() != "-").then_some(file).ok_or(refusal)
}
