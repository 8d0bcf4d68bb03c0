//! The flags and help of `top`, `hotkeys` and `debug-bundle`.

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
