//! Arguments and flags of the individual commands.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use kvorum_bulk::{BadRedisUrl, OnLoss, RedisUrl};
use kvorum_cli::duration;
use kvorum_client::{Bytes, Consistency, Level};
use kvorum_dump::{Encoding, Format, Separator};

#[derive(Debug, clap::Args)]
pub(crate) struct PutArgs {
    /// Key to write
    pub(crate) key: OsString,
    /// Value to write; - reads it from standard input
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: OsString,
    /// Time to live, such as 500ms, 30s, 5m or 2h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub(crate) ttl: Option<Duration>,
    /// Never expire, even if the keyspace has a default TTL
    #[arg(long, conflicts_with = "ttl")]
    pub(crate) no_ttl: bool,
    /// The causal context among the values of `--context`.
    #[arg(skip)]
    pub(crate) context: Option<Bytes>,
    /// Write consistency level: one, two, three, quorum, all, local_quorum, each_quorum or a number
    /// of replicas
    #[arg(short, long = "write-level", value_name = "LEVEL")]
    pub(crate) write: Option<Level>,
    #[command(flatten)]
    pub(crate) quorum: QuorumArgs,
    /// Retry an indeterminate write until --timeout
    #[arg(long)]
    pub(crate) retry: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct StatusArgs {
    /// Show all columns, regardless of width
    #[arg(long, conflicts_with = "watch")]
    pub(crate) wide: bool,
    /// Keep running, and print each membership change
    #[arg(long)]
    pub(crate) watch: bool,
    /// With --watch, reprint the full status at this interval
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = duration::parse_positive,
        requires = "watch"
    )]
    pub(crate) interval: Option<Duration>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct GetArgs {
    /// Keys to read
    #[arg(value_name = "KEY", required = true)]
    pub(crate) keys: Vec<OsString>,
    /// Print only the value's bytes, without a trailing newline
    #[arg(long, conflicts_with = "show_context")]
    pub(crate) raw: bool,
    /// Print only the newest of a key's siblings
    #[arg(long, conflicts_with = "show_context")]
    pub(crate) newest: bool,
    /// Print the causal context instead of the values, for the --context of put or del
    #[arg(long)]
    pub(crate) show_context: bool,
    /// Read consistency level: one, two, three, quorum, all, local_quorum, each_quorum or a number
    /// of replicas
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
    #[command(flatten)]
    pub(crate) quorum: QuorumArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DelArgs {
    /// Keys to delete
    #[arg(value_name = "KEY", required_unless_present = "prefix")]
    pub(crate) keys: Vec<OsString>,
    /// Delete all keys with this prefix; asks for confirmation
    #[arg(long, value_name = "PREFIX", conflicts_with = "keys")]
    pub(crate) prefix: Option<OsString>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// The causal context among the values of `--context`.
    #[arg(skip)]
    pub(crate) context: Option<Bytes>,
    /// Write consistency level
    #[arg(short, long = "write-level", value_name = "LEVEL")]
    pub(crate) write: Option<Level>,
    #[command(flatten)]
    pub(crate) quorum: QuorumArgs,
    /// Retry an indeterminate delete until --timeout
    #[arg(long)]
    pub(crate) retry: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ScanArgs {
    /// List only keys with this prefix (any bytes)
    #[arg(long, value_name = "PREFIX")]
    pub(crate) prefix: Option<OsString>,
    /// Maximum number of keys to list
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: Option<u64>,
    /// Omit the values
    #[arg(long)]
    pub(crate) keys_only: bool,
    /// Read consistency level for each partition
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RangeArgs {
    /// Lower bound, inclusive
    #[arg(long, value_name = "KEY")]
    pub(crate) from: Option<OsString>,
    /// Upper bound, exclusive
    #[arg(long, value_name = "KEY")]
    pub(crate) to: Option<OsString>,
    /// List the highest key first
    #[arg(long)]
    pub(crate) reverse: bool,
    /// Continue after this key, in the direction of the range
    #[arg(long, value_name = "KEY")]
    pub(crate) after: Option<OsString>,
    #[command(flatten)]
    pub(crate) scan: ScanArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CountArgs {
    /// Count only keys with this prefix (any bytes)
    #[arg(long, value_name = "PREFIX")]
    pub(crate) prefix: Option<OsString>,
    /// Read consistency level for each partition
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
}

/// Strict or sloppy quorum. Without either flag, the keyspace's setting applies.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct QuorumArgs {
    /// Strict quorum: count only the key's replicas, even in a sloppy keyspace
    #[arg(long, conflicts_with = "sloppy")]
    pub(crate) strict: bool,
    /// Sloppy quorum: use fallback nodes for unreachable replicas
    #[arg(long)]
    pub(crate) sloppy: bool,
}

impl QuorumArgs {
    pub(crate) fn consistency(self) -> Option<Consistency> {
        match (self.strict, self.sloppy) {
            (true, _) => Some(Consistency::Strict),
            (false, true) => Some(Consistency::Sloppy),
            (false, false) => None,
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct ImportArgs {
    /// File to import, - for standard input, or redis://HOST:PORT/DB for a running Redis
    pub(crate) file: PathBuf,
    /// Write consistency level for each entry
    #[arg(short, long = "write-level", value_name = "LEVEL")]
    pub(crate) write: Option<Level>,
    /// Input format [default: from the file extension and the content]
    #[arg(long, value_enum, ignore_case = true)]
    pub(crate) format: Option<ImportFormat>,
    /// Text encoding: auto, bytes (no decoding), or a name such as windows-1252
    #[arg(long, value_name = "NAME", default_value = "auto")]
    pub(crate) encoding: Encoding,
    /// csv: the character between cells, or tab [default: the one of , ; tab | that fits]
    #[arg(long, value_name = "CHARACTER")]
    pub(crate) separator: Option<Separator>,
    /// csv: the names of the columns, for a table without a header
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub(crate) columns: Option<Vec<String>>,
    /// csv: the column that holds the keys, or a template of several, such as '{user}/{article}'
    #[arg(long, value_name = "COLUMN")]
    pub(crate) key: Option<String>,
    /// csv: the column that holds the values [default: all other columns as a JSON object]
    #[arg(long, value_name = "COLUMN")]
    pub(crate) value: Option<String>,
    /// tsv, csv: treat every backslash as literal, as in Windows paths
    #[arg(long)]
    pub(crate) no_escapes: bool,
    /// TTL for values that have no expiry in the file
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub(crate) ttl: Option<Duration>,
    /// Never expire values that have no expiry in the file, even if the keyspace has a default TTL
    #[arg(long, conflicts_with = "ttl")]
    pub(crate) no_ttl: bool,
    /// Import even if something may be lost: older siblings, unknown JSON fields, etcd's leases,
    /// or recent writes of a Redis that refuses INFO
    #[arg(long)]
    pub(crate) accept_loss: bool,
    /// Start at this line, skipping earlier ones
    #[arg(
        long,
        value_name = "N",
        default_value_t = 1,
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    pub(crate) from_line: u64,
    /// Only keys with this prefix (any bytes)
    #[arg(long, value_name = "PREFIX")]
    pub(crate) prefix: Option<OsString>,
    /// Store only the keys that do not exist yet
    #[arg(long)]
    pub(crate) missing: bool,
    /// Write nothing; list the keys that differ, and exit with 1 if there are any
    #[arg(long, conflicts_with_all = ["missing", "write", "from_line", "cluster_node"])]
    pub(crate) compare: bool,
    /// redis://: go on applying the source's changes; on Ctrl-C or SIGTERM, catch up and exit
    #[arg(long, conflicts_with_all = ["compare", "missing", "write", "ttl", "cluster_node"])]
    pub(crate) follow: bool,
    /// --follow: a Redis port of this cluster [default: that of the node that responds]
    #[arg(long, value_name = "HOST:PORT", requires = "follow")]
    pub(crate) redis_endpoint: Option<String>,
    /// rdb: import only this database [default: each database N, into the keyspace dbN]
    #[arg(long, value_name = "N")]
    pub(crate) database: Option<u32>,
    /// Whether the user has selected a keyspace.
    #[arg(skip)]
    pub(crate) has_keyspace: bool,
    /// redis://: copy only this node's share of a Redis Cluster; repeat it for every primary
    #[arg(long)]
    pub(crate) cluster_node: bool,
    /// rediss://: trust the certificates in this PEM file [default: the system's]
    #[arg(long, value_name = "FILE")]
    pub(crate) source_tls_ca: Option<PathBuf>,
    /// rediss://: present this client certificate
    #[arg(long, value_name = "FILE")]
    pub(crate) source_tls_cert: Option<PathBuf>,
    /// rediss://: private key of --source-tls-cert, if it is not in the same file
    #[arg(long, value_name = "FILE", requires = "source_tls_cert")]
    pub(crate) source_tls_key: Option<PathBuf>,
}

impl ImportArgs {
    /// The source, if it is meant as a Redis URL and not as a file.
    pub(crate) fn redis_url(&self) -> Option<Result<RedisUrl, BadRedisUrl>> {
        let text = self.file.to_string_lossy();
        RedisUrl::is_meant(&text).then(|| text.parse())
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    /// File to write, or redis://HOST:PORT/DB; - or no argument writes to standard output
    pub(crate) file: Option<PathBuf>,
    /// Read consistency level for each partition
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
    /// Output format [default: tsv or rdb for a file named so, otherwise jsonl]
    #[arg(long, value_enum, ignore_case = true)]
    pub(crate) format: Option<ExportFormat>,
    /// Resume an interrupted export to the same file, if there is one
    #[arg(long, requires = "file")]
    pub(crate) resume: bool,
    /// Drop the expiry times, siblings or flags that the format cannot hold
    #[arg(long)]
    pub(crate) accept_loss: bool,
    /// rediss://: trust the certificates in this PEM file [default: the system's]
    #[arg(long, value_name = "FILE")]
    pub(crate) target_tls_ca: Option<PathBuf>,
    /// rediss://: present this client certificate
    #[arg(long, value_name = "FILE")]
    pub(crate) target_tls_cert: Option<PathBuf>,
    /// rediss://: private key of --target-tls-cert, if it is not in the same file
    #[arg(long, value_name = "FILE", requires = "target_tls_cert")]
    pub(crate) target_tls_key: Option<PathBuf>,
    /// Whether the user has selected a keyspace.
    #[arg(skip)]
    pub(crate) has_keyspace: bool,
}

impl ExportArgs {
    pub(crate) fn on_loss(&self) -> OnLoss {
        if self.accept_loss { OnLoss::Accept } else { OnLoss::Refuse }
    }

    /// The destination, if it is meant as a Redis URL and not as a file.
    pub(crate) fn redis_url(&self) -> Option<Result<RedisUrl, BadRedisUrl>> {
        let text = self.file.as_ref()?.to_string_lossy();
        RedisUrl::is_meant(&text).then(|| text.parse())
    }
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum ImportFormat {
    Tsv,
    #[value(aliases = ["json", "ndjson"])]
    Jsonl,
    Csv,
    Cqlsh,
    Etcd,
    Consul,
    Rdb,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum ExportFormat {
    Tsv,
    Jsonl,
    Rdb,
}

impl From<ImportFormat> for Format {
    fn from(format: ImportFormat) -> Format {
        match format {
            ImportFormat::Tsv => Format::Tsv,
            ImportFormat::Jsonl => Format::Jsonl,
            ImportFormat::Csv => Format::Csv,
            ImportFormat::Cqlsh => Format::Cqlsh,
            ImportFormat::Etcd => Format::Etcd,
            ImportFormat::Consul => Format::Consul,
            ImportFormat::Rdb => Format::Rdb,
        }
    }
}
