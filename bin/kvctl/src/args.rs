//! The command line: command names, help text and global flags. Per-command flags are in
//! `args/options.rs`; each command is implemented in its own module.

pub(crate) mod completions;
mod options;
mod overview;
mod strong;
mod suggestions;

use std::ffi::OsString;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use kvorum_bulk::RedisUrl;
use kvorum_cli::context::{self, Connection, Selection};
use kvorum_cli::{CredentialArgs, Failure, duration, endpoint};
use kvorum_client::{Bytes, Retry};

pub(crate) use options::{
    CountArgs, DelArgs, ExportArgs, ExportFormat, GetArgs, ImportArgs, PutArgs, QuorumArgs,
    RangeArgs, ScanArgs, StatusArgs,
};
pub(crate) use strong::{CasArgs, IncrArgs, LockArgs, TxnArgs, WatchArgs};

use self::completions::CompletionsArgs;
use crate::KVCTL;
use crate::backup::args::{BackupCommand, RestoreArgs};
use crate::cert::CertCommand;
use crate::cluster::autoscale::AutoscaleArgs;
use crate::cluster::history::HistoryCommand;
use crate::cluster::keyspace::KeyspaceCommand;
use crate::cluster::layout::LayoutCommand;
use crate::cluster::metadata::ClusterCommand;
use crate::cluster::node::NodeCommand;
use crate::context::ContextCommand;
use crate::data::token;
use crate::monitor::args::{BigkeysArgs, BundleArgs, ClientsArgs, DiskArgs, HotkeysArgs, TopArgs};
use crate::security::args::{SecurityCommand, TokenCommand, UserCommand};

/// Read and write keys, import and export data, and operate a Kvorum cluster.
#[derive(Debug, Parser)]
#[command(
    name = "kvctl",
    version,
    after_help = "Examples:
  kvctl put user:1 Ada
  kvctl get user:1 -o json
  kvctl -e 127.0.0.1:7410 status
  kvctl context add prod -e n1:7400,n2:7400
  kvctl --context prod import packages.tsv

Exit codes: 0 success, 1 not found or condition not met, 2 usage error,
3 unavailable, timed out or indeterminate, 4 rejected, 5 any other error."
)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Flags that every command accepts, before or after its name.
#[derive(Debug, clap::Args)]
pub(crate) struct Global {
    #[arg(
        help =
            "Nodes to try in order, as HOST, HOST:PORT or http://HOST:PORT; prefix with CLUSTER@ \
             to reject nodes of other clusters",
        short,
        long = "endpoint",
        value_name = "HOST:PORT",
        env = "KVORUM_ENDPOINT",
        default_value = "127.0.0.1:7400",
        value_delimiter = ',',
        value_parser = |text: &str| endpoint::normalise(text, endpoint::CLIENT_PORT),
        global = true
    )]
    pub(crate) endpoints: Vec<String>,
    /// Keyspace to use
    #[arg(short, long, value_name = "NAME", default_value = "default", global = true)]
    pub(crate) keyspace: String,
    /// Output format
    #[arg(
        short,
        long,
        value_enum,
        ignore_case = true,
        default_value_t = Output::Text,
        global = true
    )]
    pub(crate) output: Output,
    /// Timeout for each request, including retries
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = duration::parse_positive,
        default_value = "5s",
        global = true
    )]
    pub(crate) timeout: Duration,
    #[command(flatten)]
    pub(crate) credentials: CredentialArgs,
    #[arg(skip)]
    pub(crate) context: Selection,
}

impl Global {
    /// Takes the settings that no flag or variable gives from the context. Returns its name, if the
    /// command goes to its endpoints.
    pub(crate) fn apply_context(&mut self) -> Result<Option<String>, Failure> {
        let Global { endpoints, keyspace, credentials, context, .. } = self;
        context.apply(KVCTL, Connection { endpoints, keyspace, credentials })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    Text,
    Json,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Repair {
    /// Wait until all replicas have been compared, and show progress
    #[arg(long)]
    pub(crate) watch: bool,
    /// Set the repair rate per node in bytes per second, or `auto`
    #[arg(long, value_name = "SIZE", conflicts_with = "watch", value_parser = parse_rate)]
    pub(crate) rate: Option<u64>,
}

/// Parses a rate: a size such as `16MiB`, or `auto`, which is returned as 0.
pub(crate) fn parse_rate(text: &str) -> Result<u64, String> {
    let size = text.parse::<bytesize::ByteSize>().map(|size| size.as_u64());
    let size = size.ok().filter(|bytes| *bytes >= 1024);
    let allowed = || "expected a size of at least 1KiB, such as 16MiB, or `auto`".to_owned();
    size.or((text == "auto").then_some(0)).ok_or_else(allowed)
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Write a key
    #[command(after_help = "Examples:
  kvctl put user:1 Ada
  kvctl put code:17 839201 --ttl 10m
  kvctl put config - -w all < config.json      read the value from stdin
  kvctl put city:1 London --sloppy             use fallback nodes if necessary
  kvctl put city:1 London --retry              retry an indeterminate write
  kvctl put cart milk -k carts --context AQAAAAIB...   replace the versions read
  kvctl put -- -key -value                     arguments that start with a dash

Only replicas count towards a quorum, unless the keyspace is sloppy. With
--sloppy, fallback nodes accept the write if too few replicas are reachable, but
reads can then miss it. A note is printed when a fallback node responded.
--strict counts only replicas, even in a sloppy keyspace.

An indeterminate write (one that may or may not have been applied) is an error.
With --retry it is resent with the same request id, so it takes effect at most
once. If the nodes cannot determine the outcome, it is still an error.")]
    Put(PutArgs),
    /// Read a key
    #[command(after_help = "Examples:
  kvctl get user:1
  kvctl get user:1 -r all -o json
  kvctl get user:1 user:2                      one key<TAB>value line per key
  kvctl get photo --raw > photo.jpg            value only, no trailing newline
  kvctl get cart --sloppy                      use fallback nodes if necessary
  kvctl put cart milk -k carts --context \"$(kvctl get cart -k carts --show-context)\"

Siblings (concurrent values in a causal keyspace) are printed one per line. A
put with the context of this get replaces them. If they differ, --raw exits with
4, unless --newest is given. In a strong keyspace, JSON output has the `version`
for cas --if-version. Exits with 1 if the key does not exist. A Redis collection
or stream is shown on one line, with its type and elements; in JSON it has a
`type`, and its `value` is an object or an array. Above 1 MiB, use export or the
Redis port.

Only replicas count towards a quorum, unless the keyspace is sloppy. With
--sloppy, fallback nodes respond if too few replicas are reachable, so the value
can be an old one. A note is printed when a fallback node responded. With
--strict, a read at any level returns only values that a write quorum has.")]
    Get(GetArgs),
    /// Delete a key
    #[command(after_help = "Examples:
  kvctl del user:1
  kvctl del user:1 user:2 -w all
  kvctl del --prefix session:                  all keys with this prefix
  kvctl del user:1 --strict --retry
  kvctl del cart -k carts --context AQAAAAIB...        delete the versions read

Deleting a key that does not exist is reported, but is not an error. --prefix
asks for confirmation, or needs --yes without a terminal, and prints the number
of keys deleted.

In a causal keyspace, without --context, the key is read first, and the versions
returned are deleted. For --strict, --sloppy and --retry, see kvctl put --help.")]
    Del(DelArgs),
    /// Set or delete a key if it is as expected, in a strong keyspace
    Cas(CasArgs),
    /// Add to a counter and print the result, in a strong keyspace
    Incr(IncrArgs),
    /// Run a command while holding a lock, in a strong keyspace
    Lock(LockArgs),
    /// Run a transaction, in a strong keyspace with placement tag, single or range
    Txn(TxnArgs),
    /// Print committed changes, in a strong keyspace with placement tag, single or range
    Watch(WatchArgs),
    /// List keys and values
    #[command(after_help = "Examples:
  kvctl scan
  kvctl scan --prefix user: --limit 10
  kvctl scan --prefix user: --keys-only -r one
  kvctl scan -o json

Prints key<TAB>value lines. A key with siblings has a line for each, with the
newest last. Keys are ordered by partition, then by key. A scan is not a
snapshot: concurrent writes may or may not be included. An empty result is not
an error. Redis collections are shown as in get. To copy data, use export,
which keeps types and TTLs.

JSON output is one document with all entries (`rows`), and the replica counts of
the page with the fewest responses (`replicas`). In a strong keyspace with
placement tag, single or range, it also has a `cursor` for kvctl watch --from.")]
    Scan(ScanArgs),
    /// List keys and values in key order, with placement tag, single or range
    #[command(after_help = "Examples:
  kvctl range -k posts --prefix '{ada}/' --reverse --limit 20    the last 20
  kvctl range -k posts --prefix '{ada}/' --reverse --limit 20 --after '{ada}/81'
  kvctl range -k log --from 2026-03-01 --to 2026-04-01 -o json

Lists the keys with from <= key < to in byte order, printed as by scan. Bounds
are whole keys, and mean the same with --reverse. To get the next page, pass the
last key to --after, unescaped. A range is not a snapshot, except for each
page of it in a strong keyspace. An empty result is not an error.

With placement single or range, any range works. With tag, the prefix, or the
common beginning of both bounds, must contain a complete {tag}. Other ranges are
rejected with exit code 4; see kvctl keyspace convert --help.")]
    Range(RangeArgs),
    /// Count keys
    #[command(after_help = "Examples:
  kvctl count
  kvctl count --prefix user:

Counting scans every matching key, without its value.")]
    Count(CountArgs),
    /// Import key-value pairs from a file, or from a running Redis
    #[command(after_help = "Examples:
  kvctl import packages.tsv
  kvctl import dump.jsonl.gz -w all
  kvctl import customers.csv --key id          store the other columns as JSON
  kvctl import customers.csv --key id --value name
  kvctl import carts.csv --columns user,item,count --key '{user}/{item}'
  kvctl import dump.tsv --from-line 40001      resume an interrupted import
  kvctl import dump.rdb                        load a snapshot of Redis
  kvctl import redis://10.0.0.5:6379/0         copy a Redis database to db0
  kvctl import redis://10.0.0.5/2 -k sessions  copy it to another keyspace
  kvctl import redis://10.0.0.5 --follow       copy while the application writes
  kvctl import redis://10.0.0.5 --compare      prove that both sides are equal
  kvctl import dump.jsonl --missing --prefix user:
  KVORUM_REDIS_PASSWORD=... kvctl import rediss://ada@cache.example:6380/0

tsv: key<TAB>value. Tab, newline, carriage return and backslash are escaped as
\\t \\n \\r \\\\; any other backslash is literal.
jsonl (also .ndjson, .json): objects {\"key\":..,\"value\":..}, one per line or
in an array. Data that is not UTF-8 needs \"key_encoding\":\"base64\" or
\"encoding\":\"base64\". \"expires_at\" is in milliseconds since 1970; null
means no expiry. An object with unknown fields needs --accept-loss.
csv: the header names the columns. Without a header or --columns, the two
columns are key and value. cqlsh: the same, with the escapes of COPY TO.
etcd, consul: the output of `etcdctl get -w json` and of `consul kv export`.
rdb: a snapshot of Redis or Valkey. Database N goes to dbN, unless -k names a
keyspace for the only database or for that of --database. Keys are treated as
with redis://. A damaged file is refused at once, but a pipe only at its end.

gzip, zstd and byte-order marks, also of UTF-16, are detected; --encoding bytes
disables decoding. If the encoding, separator or header is ambiguous, nothing is
stored. A value without an expiry gets the keyspace's default TTL, except in a
jsonl file in which other values specify one: there it never expires.

Invalid lines are skipped, the first ten are reported with their line numbers,
and the exit code is 4. If a key occurs more than once, the last line wins, and
the summary counts such lines. Indeterminate writes are retried within the
timeout. If an entry cannot be stored, or on Ctrl-C or SIGTERM, the import stops
and prints how to resume. In a causal keyspace, it adds the values that are not
present yet.

redis://[USER:PASSWORD@]HOST[:PORT][/DB] (rediss:// for TLS) copies strings,
collections and streams with their TTLs. The default keyspace is dbN for
database N, and is created if it is missing. Keys of other types, and keys or
values above the limits, are listed and skipped, and the exit code is 4.
Existing keys are overwritten, and none is deleted. The copy is not a snapshot:
stop the writers first. Of the flags for files, only --ttl and --no-ttl apply,
and -w in an lww keyspace. Without --ttl, a key that has no TTL gets none.

--follow and --compare cover every primary of a Redis Cluster, and all databases
unless the URL or -k names one. --follow needs empty databases, and shows its
lag. After a crash, run it again to resume. To cut over, stop the writers, press
Ctrl-C, and start them on Kvorum once it has exited with 0.")]
    Import(ImportArgs),
    /// Export all key-value pairs to a file, to standard output, or to a running Redis
    #[command(after_help = "Examples:
  kvctl export dump.jsonl
  kvctl export | kvctl import - -k copy
  kvctl export --format tsv > pairs.tsv        only keys and values
  kvctl export dump.jsonl --resume             resume an interrupted export
  kvctl export dump.rdb                        db0 to db15, as a snapshot for Redis
  kvctl export redis://10.0.0.5:6379/2         copy db2 to a running Redis

The output is written to FILE.partial, and renamed to FILE when it is complete.
FILE, or a file that is standard output, gets mode 600. Keys are ordered by
partition, then by key. An export is not a snapshot: concurrent writes may or
may not be included.

jsonl keeps everything, and import restores it. A value above 1 MiB passes
through a file in TMPDIR, and takes several lines. tsv has no expiry times,
siblings or memcached flags, and stops at the first Redis collection or stream.

rdb and redis://[USER:PASSWORD@]HOST[:PORT][/DB] (rediss:// for TLS) keep types,
TTLs and consumer groups, but no siblings or memcached flags, and cannot be
resumed. -k selects one keyspace instead of the default. In Redis, existing keys
are overwritten, and none is deleted. Keys that it refuses are listed, and the
exit code is 4. KVORUM_REDIS_PASSWORD can hold its password.

Without --accept-loss, a key that would lose its expiry, siblings or flags stops
an export to a file, and is skipped in one to Redis. The exit code is then 4.")]
    Export(ExportArgs),
    /// Create, list, verify, prune and export backups, in a directory or an S3 bucket
    #[command(after_help = "Examples:
  kvctl backup create s3://bucket/prod
  kvctl backup list s3://bucket/prod
  kvctl backup prune s3://bucket/prod --keep-within 2d --keep-daily 14
  kvctl restore s3://bucket/prod

Backups are incremental, compressed and checksummed, and --key-file encrypts
them. Only `create` needs a cluster.")]
    Backup {
        #[command(subcommand)]
        command: BackupCommand,
    },
    /// Restore a backup, or a part of it, into a cluster of any size
    Restore(RestoreArgs),
    /// Create, list, alter, convert, truncate and drop keyspaces
    #[command(after_help = "Examples:
  kvctl keyspace create sessions --ttl 30m
  kvctl put -k sessions user:1 token
  kvctl keyspace list
  kvctl keyspace drop sessions

Any node accepts a change, but a majority of the voters must be up (see kvctl
cluster show). Reads and writes do not depend on the voters.")]
    Keyspace {
        #[command(subcommand)]
        command: KeyspaceCommand,
    },
    /// Show the cluster metadata, hold upgrades, and recover the metadata quorum
    Cluster {
        #[command(subcommand)]
        command: ClusterCommand,
    },
    /// List, add, replace, decommission and remove nodes
    #[command(after_help = "Examples:
  kvctl node list
  kvctl node leave n4 --wait
  kvctl node remove --lost n3
  kvctl node set n1 --weight 4

A new node joins automatically: start it with --seeds. Several changes can be in
progress at the same time; to cancel one, make the opposite change. The cluster
keeps serving requests during rebalancing; `kvctl layout show` shows progress.")]
    Node {
        #[command(subcommand)]
        command: NodeCommand,
        /// Wait for rebalancing to finish; with ok-to-stop, until the nodes may be stopped
        #[arg(long, global = true)]
        wait: bool,
    },
    /// Show replica placement, plan changes, and set replication and transfer rate
    Layout {
        #[command(subcommand)]
        command: LayoutCommand,
    },
    /// Monitor node load, and run your commands to start and stop nodes
    #[command(after_help = "Examples:
  kvctl autoscale --min 3 --max 9 --operations 20000 \\
        --add ./start-node --remove ./stop-node
  kvctl autoscale --min 3 --max 5 --operations 20000 --dry-run -o json

Runs until Ctrl-C, and prints each decision with its time and reason. A node is
added when any node stays busy. With --operations, the node whose name sorts
last is decommissioned when the others can take its load; --remove is then run
with its name in KVORUM_NODE, even if autoscale was restarted in between. No
decisions are made during rebalancing, or for --cooldown after it. A dead node
is reported, but never removed. JSON output is one object per line, with at
(milliseconds since 1970), action, node, reason and dry_run.")]
    Autoscale(AutoscaleArgs),
    /// Create certificates and a cluster key
    #[command(after_help = "Examples:
  kvctl cert create --dir certs db1.example db2.example")]
    Cert {
        #[command(subcommand)]
        command: CertCommand,
    },
    /// Create users, and manage their rights and rate limits
    #[command(after_help = "Examples:
  kvctl user create shop --write carts > shop.token
  kvctl --token-file shop.token put -k carts cart:1 milk
  kvctl user grant shop --read 'catalog-*'
  kvctl user list

Clients without a token are the user `anonymous`, who has all rights until
`kvctl security require`. Managing users needs --admin, or the cluster key.")]
    User {
        #[command(subcommand)]
        command: UserCommand,
    },
    /// Create, list and revoke the tokens of users
    #[command(after_help = "Examples:
  kvctl token create shop --ttl 90d > shop.token
  kvctl token revoke 3f9a0c1d5e7b2468")]
    Token {
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// Require TLS and tokens, see who lacks them, and choose what is audited
    #[command(after_help = "Examples:
  kvctl security status
  kvctl security require

A new cluster whose nodes have --tls-dir and --cluster-key-file, from `kvctl cert
create`, starts secured. To secure a running open cluster: restart one node at a
time with those flags; create users, one of them with --admin; move the clients
to TLS and tokens until `security status` lists none; run `security require`;
and remove the nodes' --open.")]
    Security {
        #[command(subcommand)]
        command: SecurityCommand,
    },
    /// Show the user that your credentials identify, and its rights
    #[command(after_help = "Examples:
  kvctl whoami --token-file shop.token
  kvctl whoami -o json | jq .rights")]
    Whoami,
    /// Show the cluster members as one node sees them
    #[command(after_help = "Examples:
  kvctl status
  kvctl status -e n2:7400 -o json
  kvctl status --wide                          include weights, addresses and ids
  kvctl status --watch                         list members, then each change
  kvctl status --watch -o json | jq .to

States:
  up           the node is reachable
  suspect      one node cannot reach it; a second has not confirmed this yet
  unreachable  this node cannot reach it, and there is no other node to ask,
               so either of the two may be partitioned
  down         at least two nodes cannot reach it
  joining      the node is about to receive its share of the data
  leaving      the node is being decommissioned and is handing off its data
  left         the node holds no data and can be stopped
  removed      the node was removed as lost

--watch runs until Ctrl-C. On a terminal it prints the status table, then a line
such as `12:00:01 n3 up -> suspect (seen by n1)` for each change; in a pipe it
prints one line per member instead of the table. Times are UTC. JSON output is
one object per line,
{\"at\",\"event\",\"name\",\"id\",\"from\",\"to\",\"seen_by\"}: event is
present, joined, changed, restarted or forgotten, and at is in milliseconds
since 1970.

If the watched node becomes unavailable, kvctl switches to another endpoint or
member and prints a note. Only membership changes are shown; to follow
rebalancing, use `kvctl layout show --watch`.")]
    Status(StatusArgs),
    /// Check cluster health, for scripts and probes
    #[command(after_help = "Examples:
  kvctl health
  kvctl health -o json
  systemctl restart kvnode && kvctl health --wait 10m

The queried node asks each member, for up to 1.5 s.

Exits with 0 if the cluster is healthy, including during normal rebalancing.
Exits with 1 if a node is down, stopping, unreachable for a peer or rejects
writes, replicas are missing or have diverged, rebalancing is stuck, two nodes
share a name, or the layout does not match the replication factor. Exits with 3
if no node responds.")]
    Health {
        /// Repeat the check until it passes, for at most this long, such as 10m
        #[arg(long, value_name = "DURATION", value_parser = kvorum_cli::duration::parse)]
        wait: Option<Duration>,
    },
    /// List recent events, such as failures of nodes and changes of keyspaces
    #[command(after_help = "Examples:
  kvctl events
  kvctl events -o json | jq '.events[] | select(.kind == \"down\")'

Lists the last 200 events that the responding node has seen since it started,
the oldest first. To follow the members as they change, use status --watch.")]
    Events,
    /// Show live request rates, latency and resource usage of all nodes
    Top(TopArgs),
    /// Show the keys that take a large share of the reads or writes
    Hotkeys(HotkeysArgs),
    /// Show the largest and the fastest-growing keys, such as a backed-up queue
    Bigkeys(BigkeysArgs),
    /// Show the connections of all nodes, and who has held a database up
    Clients(ClientsArgs),
    /// Show what takes the disk space, and what will free it
    Disk(DiskArgs),
    /// Save the state of the cluster and of all nodes, for a bug report
    DebugBundle(BundleArgs),
    /// Show the versions of kvctl and of the node it connects to
    #[command(after_help = "Examples:
  kvctl version
  kvctl version -o json | jq -r .node.version

If no node responds, prints only the kvctl version and exits with 3.")]
    Version,
    /// Show how partitions are balanced across nodes, or the replicas of a key
    #[command(after_help = "Examples:
  kvctl ring
  kvctl ring user:1 -o json
  kvctl ring -k posts '{ada}/1'                by the placement of this keyspace")]
    Ring {
        /// Key to locate; omit it to show the balance
        key: Option<OsString>,
    },
    /// Show each replica's versions of a key, and its pending hints
    #[command(after_help = "Examples:
  kvctl why user:1
  kvctl why cart -k carts -o json

For each replica, shows its versions with their dots (actor and timestamp),
including tombstones and expired values; its causal context (per actor, the
timestamp up to which it has seen every write); and the hints that other members
hold for it. For a tombstone or an expired value, it also shows what garbage
collection waits for. Once that is purged, the key is simply absent.

In a strong keyspace, it shows each replica's version and ballot. The ballot
(replica set version, election round, leader, proposal) orders the records.

Members that do not report their hints are listed on standard error, or as
`silent` with -o json. At most 64 members are queried, starting with those most
likely to hold hints.")]
    Why {
        /// Key to inspect
        key: OsString,
    },
    /// Read or write a key, and show the timing of each step
    #[command(after_help = "Examples:
  kvctl trace user:1
  kvctl trace user:1 hello
  kvctl trace user:1 -o json | jq '.steps[] | {us, event, node}'

Without a value, the key is read; with a value, a normal write is performed.
Each line is one event of the request, timed by the node that received it. A
replica's event is recorded when its response arrives. Responses that the
request does not wait for are not shown. For the latencies of all requests, see
`kvorum_phase_seconds` in a node's /metrics.")]
    Trace {
        /// Key to read or write
        key: OsString,
        /// Value to write; omit it to read the key
        value: Option<OsString>,
    },
    /// Show the hints that are waiting for delivery (hinted handoff)
    #[command(after_help = "Examples:
  kvctl hints
  kvctl hints -o json

A node stores the writes that a replica missed as hints, and delivers them when
the replica is back. All members are queried. Members that do not respond are
listed on standard error, and the exit code is 3 if any of them is up.")]
    Hints,
    /// Run anti-entropy repair now, and show its progress
    #[command(after_help = "Examples:
  kvctl repair --watch
  kvctl repair --rate 16MiB
  kvctl repair -o json | jq '.nodes[] | {name, waiting, keys}'

Anti-entropy repair runs continuously: nodes compare their replicas and fetch
missing writes. This command makes them compare all partitions immediately, and
--watch waits for that to finish. --rate starts no repair; it only limits the
bytes per second that each node reads and fetches, until the node restarts.
`auto` uses the capacity that client requests leave free.

Exits with 1 if some replicas still differ when --watch finishes, which happens
briefly while they are being written to. Exits with 3 if a member that is up did
not respond.")]
    Repair(Repair),
    /// Scrub the data of all nodes for corruption
    #[command(after_help = "Examples:
  kvctl verify
  kvctl verify -o json | jq '.nodes[] | select(.damage != [])'

All nodes read all of their data in parallel, at up to 64 MB/s each. --timeout
does not apply; press Ctrl-C to stop. A node that finds a corrupt table
continues without it and resyncs its contents, provided that other replicas
exist. With --engine sled, every record is read; with memory, there is nothing
to check.

Exits with 0 if all data is intact, with 5 if corruption was found, and with 3
if a member did not respond.")]
    Verify,
    /// Reclaim the disk space of deleted, overwritten and expired data now
    #[command(after_help = "Examples:
  kvctl compact
  kvctl compact n1 n2
  kvctl compact -o json | jq '.nodes[] | .bytes_before - .bytes_after'

Nodes reclaim space automatically; this command makes them do it now, also on a
full disk. They rewrite their data in parallel and keep serving requests.
Tombstones stay until garbage collection has purged them. --timeout does not
apply, and Ctrl-C stops the waiting but not the compactions.

Exits with 0 if all nodes have finished, with 1 if a name is unknown, with 3 if
a node did not respond, and with 5 if one failed or is too old for this command.")]
    Compact {
        /// The nodes to compact [default: all]
        #[arg(value_name = "NODE")]
        nodes: Vec<String>,
    },
    /// Deal with copies of journals that a rollback or a lost majority has left
    #[command(subcommand)]
    #[command(after_help = "Examples:
  kvctl history list
  kvctl history export 5f0c9a7be1d24c68 --file old.jsonl
  kvctl history drop 5f0c9a7be1d24c68

A strong keyspace with placement single, range or tag starts a second history if
a majority of its replicas loses writes. Nodes never merge two histories: they
set the outvoted copy aside. These commands need the right admin, and ask every
node.")]
    History(HistoryCommand),
    /// Save the settings of clusters under names, and switch between them
    #[command(after_help = "Examples:
  kvctl context add prod -e db1,db2 --tls-ca ca.crt --token-file my.token
  kvctl --context prod status                  for one command
  kvctl context use prod                       from now on

A command of kvctl or kvbench uses the context that --context names, or else
KVORUM_CONTEXT, or else the current one. Flags and variables win over it. If -e
or KVORUM_ENDPOINT names an endpoint that the current context lacks, that context
is not used, so its token goes to no other cluster; name it to use it anyway.

Contexts are kept in kvorum/contexts.toml under XDG_CONFIG_HOME or ~/.config.
The file holds no secret.")]
    Context {
        #[command(subcommand)]
        command: ContextCommand,
    },
    /// Print a shell completion script
    #[command(after_help = "Examples:
  kvctl completions bash > /etc/bash_completion.d/kvctl
  kvctl completions zsh > ~/.zfunc/_kvctl

The bash and zsh scripts also complete the names of keyspaces, nodes, users and
contexts, and the fish script does so for flags. They ask the cluster that the
command would use.")]
    Completions(CompletionsArgs),
}

impl Command {
    /// Interactive commands fail fast; bulk commands retry through transient failures.
    pub(crate) fn retry(&self) -> Retry {
        match self {
            Command::Import(_) | Command::Export(_) | Command::Count(_) => Retry::UntilTimeout,
            Command::Restore(_) => Retry::UntilTimeout,
            Command::Del(del) if del.prefix.is_some() => Retry::UntilTimeout,
            _ => Retry::OnceAround,
        }
    }

    /// Whether to retry indeterminate writes.
    pub(crate) fn retry_indeterminate(&self) -> bool {
        match self {
            Command::Put(put) => put.retry,
            Command::Del(del) => del.retry,
            _ => false,
        }
    }
}

pub(crate) fn parse(args: impl Iterator<Item = OsString>) -> Result<Args, clap::Error> {
    let improve = |error| suggestions::improve(error, &definition());
    let line: Vec<_> = args.collect();
    let matches = definition().try_get_matches_from(&line).map_err(|error| {
        if overview::wants_long_help(&error, &line) {
            let help =
                overview::with_long_help(arguments()).try_get_matches_from(["kvctl", "--help"]);
            return help.err().unwrap_or(error);
        }
        // An error quotes the offending argument, which must not reveal a password.
        let redacted = definition().try_get_matches_from(line.iter().map(without_password));
        improve(redacted.err().unwrap_or(error))
    })?;
    let mut args = Args::from_arg_matches(&matches).map_err(improve)?;
    args.global.context = select_context(&mut args.command, &matches)?;
    // An import from Redis has another default: the keyspace that the Redis port serves.
    if let Command::Import(import) = &args.command
        && let Some(Ok(url)) = import.redis_url()
        && matches.value_source("keyspace") == Some(ValueSource::DefaultValue)
    {
        args.global.keyspace = format!("db{}", url.database());
        args.global.context.keep_keyspace();
    }
    if let Command::Export(export) = &args.command
        && let Some(Ok(url)) = export.redis_url()
        && matches.value_source("keyspace") == Some(ValueSource::DefaultValue)
    {
        args.global.keyspace = format!("db{}", url.database());
        args.global.context.keep_keyspace();
    }
    if matches.value_source("keyspace") != Some(ValueSource::DefaultValue) {
        match &mut args.command {
            Command::Import(ImportArgs { has_keyspace, .. })
            | Command::Export(ExportArgs { has_keyspace, .. }) => *has_keyspace = true,
            Command::Hotkeys(hotkeys) => hotkeys.is_filtered = true,
            Command::Bigkeys(BigkeysArgs { only_keyspace, .. })
            | Command::Disk(DiskArgs { only_keyspace, .. }) => {
                *only_keyspace = Some(args.global.keyspace.clone());
            }
            _ => {}
        }
    }
    let is_typed = matches.value_source("keyspace") == Some(ValueSource::CommandLine);
    let keyspace = is_typed.then(|| args.global.keyspace.clone());
    let checked = match &mut args.command {
        Command::Backup { command } if is_typed => command.check_keyspace(),
        Command::Restore(restore) => restore.narrow_to(keyspace),
        _ => Ok(()),
    };
    checked.map_err(|message| clap::Error::raw(ErrorKind::ArgumentConflict, message))?;
    KVCTL.check_variables(&matches)?;
    let covers_all_keyspaces =
        matches!(args.command, Command::Repair(_) | Command::Compact { .. } | Command::Verify);
    if is_typed && covers_all_keyspaces {
        KVCTL.complain("warning: -k is ignored, because this command covers all keyspaces");
    }
    Ok(args)
}

/// Divides the values of `--context` into the name of a context, and the causal context of a write.
fn select_context(command: &mut Command, matches: &ArgMatches) -> Result<Selection, clap::Error> {
    let invalid = |why: &str| {
        clap::Error::raw(ErrorKind::InvalidValue, format!("invalid value for '--context': {why}"))
    };
    let mut names = Vec::new();
    for value in context::flag_values(matches) {
        let Err(why_no_name) = context::check_name(&value) else {
            names.push(value);
            continue;
        };
        let causal = match command {
            Command::Put(put) => &mut put.context,
            Command::Del(del) if del.prefix.is_none() => &mut del.context,
            _ => return Err(invalid(&why_no_name)),
        };
        let parsed = token::parse(&value).map_err(|why| invalid(&format!("{why}; {why_no_name}")));
        if causal.replace(parsed?).is_some() {
            return Err(invalid("a write takes only one causal context"));
        }
    }
    Selection::new(names, matches)
}

fn without_password(argument: &OsString) -> OsString {
    let text = argument.to_string_lossy();
    if !RedisUrl::is_meant(&text) {
        return argument.clone();
    }
    text.parse().map_or_else(|_| "redis://...".into(), |url: RedisUrl| url.to_string().into())
}

/// Returns the raw bytes of an argument.
pub(crate) fn bytes(argument: OsString) -> Bytes {
    argument.into_encoded_bytes().into()
}

pub(crate) fn definition() -> clap::Command {
    overview::with_short_help(arguments())
}

fn arguments() -> clap::Command {
    let with_causal_context = |write: clap::Command| {
        write.mut_arg(context::FLAG, |flag| {
            flag.value_name("CONTEXT").help(
                "Causal context from an earlier `get`, to replace the versions that it returned; \
                 or the name of a cluster's context. Give the flag twice for both",
            )
        })
    };
    context::add_flag(Args::command()).mut_subcommands(|command| match command.get_name() {
        "put" | "del" => with_causal_context(command),
        _ => command,
    })
}

#[cfg(test)]
mod tests;
