//! The command line of `kvctl keyspace`.

use std::ffi::OsString;
use std::time::Duration;

use clap::builder::{ArgPredicate, NonEmptyStringValueParser};
use clap::{Args, Subcommand, ValueEnum};
use kvorum_cli::duration;
use kvorum_client::{CacheSettings, KeyspaceAlteration, Level, NewKeyspace};

use crate::args::{QuorumArgs, bytes};

const PLACEMENTS: [&str; 4] = ["key", "tag", "single", "range"];
/// These need journals, and so change the defaults of a new keyspace.
const CACHE_FLAGS: [&str; 3] = ["max_size", "eviction", "max_value"];
/// The default limits of a cache are those of a keyspace that the Redis or memcached port
/// creates, so that it takes the same values.
const CACHE_PAIR_BYTES: u32 = 1 << 20;
const CACHE_VALUE_BYTES: u64 = 64 << 20;

#[derive(Debug, Subcommand)]
pub(crate) enum KeyspaceCommand {
    /// Create a keyspace
    #[command(after_help = "Examples:
  kvctl keyspace create sessions --ttl 30m
  kvctl keyspace create carts --mode causal -w all
  kvctl keyspace create bank --mode strong
  kvctl keyspace create shop --mode strong --placement range --split-at m
  kvctl keyspace create cache --max-size 2GB --eviction lru
  kvctl keyspace create posts --placement tag    for kvctl range
  kvctl keyspace create ledger --min-r 2 --min-w 2
  kvctl keyspace create ledger --mode strong --replication 5
  kvctl keyspace create users --replication paris=3
  kvctl keyspace create pages --max-pair 1MiB
  kvctl keyspace create logs --sloppy            use fallback nodes if necessary
  kvctl put -k sessions user:1 token             use it, through any node

The mode cannot be changed later. lww: the last writer wins. causal: concurrent
values are kept as siblings until a write with their context replaces them.
strong: every operation is linearizable, and cas, incr and lock work. It always
needs a majority of the replicas, so it has no consistency levels to choose.
Creating a keyspace that already exists succeeds if the settings are the same,
and is rejected otherwise.

Keys that share a partition can be read in order, with kvctl range. Placement
key spreads all keys by their hash. tag keeps keys with the same {tag} together.
single keeps all keys in one partition, so on one replica set. A strong keyspace
with tag or single also has kvctl txn and kvctl watch. It can be a cache:
--max-size, --eviction and --max-value make strong and single the defaults.

range offers all that a strong keyspace with single does, and spreads it: ranges
of keys move to journals on other nodes as the keyspace grows. Each --split-at
starts one in advance. Work within one range costs what it costs with single.
Work across ranges is atomic too, and takes about three commits.

With --replication, the keyspace has its own replicas, and is stored only in
their data centres. A bare number counts for each data centre. A keyspace
without it, or with the cluster's value, follows kvctl layout replicate.

By default only replicas count towards a quorum. With --sloppy, fallback nodes
replace unreachable replicas: writes stay available during failures, but reads
can miss them. With --strict, a read at any level returns only values that are
durable on a write quorum. A put, get or del can override this setting.")]
    Create(CreateArgs),
    /// List all keyspaces
    #[command(after_help = "Examples:
  kvctl keyspace list
  kvctl keyspace list -o json")]
    List {
        /// Print only the names, one per line
        #[arg(long)]
        names: bool,
    },
    /// Show one keyspace
    #[command(after_help = "Examples:
  kvctl keyspace show carts
  kvctl keyspace show carts -o json

Exits with 1 if the keyspace does not exist.")]
    Show {
        /// Keyspace name
        name: String,
    },
    /// List the ranges of a keyspace with placement range
    #[command(after_help = "Examples:
  kvctl keyspace ranges shop
  kvctl keyspace ranges shop -o json

A range has the keys from FROM up to, but not including, TO. LEADER is its first
replica that is up. SIZE counts keys and values, and 64 bytes for each. It and
KEYS can be unknown for large ranges that share a journal. No automatic merge
removes a PINNED boundary at FROM. Moves in progress follow the table, with what
they wait for. FROM and TO are hidden unless you may read the keyspace.

Exits with 1 if the keyspace does not exist.")]
    Ranges {
        /// Keyspace name
        name: String,
    },
    /// Move the keys from KEY to the end of their range to another journal
    #[command(after_help = "Examples:
  kvctl keyspace split db0 session:
  kvctl keyspace split shop m -o json

Needs placement range. Requests go on, and those for these keys pause for a
moment at the end. Shows the progress, and then lists the ranges. The nodes do
the work, so Ctrl-C stops only the waiting: repeat the command to watch again.
No automatic merge removes the boundary, even if it existed already.")]
    Split(BoundaryArgs),
    /// Join the range that begins at KEY to the one before
    #[command(after_help = "Examples:
  kvctl keyspace merge db0 session:

Works like kvctl keyspace split. A journal that exceeds --split-size afterwards
is split again.

Exits with 1 if no range begins at KEY.")]
    Merge(BoundaryArgs),
    /// Cancel the moves of ranges, whose keys then stay where they are
    #[command(after_help = "Examples:
  kvctl keyspace cancel db0
  kvctl keyspace cancel db0 session:7 -o json

For ten minutes, the nodes start no move of those journals by themselves. To
stop that for good, set --split-size off. Exits with 1 if no such move runs.")]
    Cancel {
        /// Keyspace name
        name: String,
        /// Cancel only the move of the range that has this key
        key: Option<OsString>,
    },
    /// Let the nodes merge ranges at boundaries that an operator has chosen
    #[command(after_help = "Examples:
  kvctl keyspace unpin db0 session:
  kvctl keyspace unpin db0 --all

Lists the ranges afterwards. kvctl keyspace split pins a boundary again.")]
    Unpin {
        /// Keyspace name
        name: String,
        /// The first keys of ranges
        #[arg(required_unless_present = "all")]
        keys: Vec<OsString>,
        /// Unpin all boundaries
        #[arg(long, conflicts_with = "keys")]
        all: bool,
    },
    /// Change the settings of a keyspace, except its mode and placement
    #[command(after_help = "Examples:
  kvctl keyspace alter sessions --ttl 1h
  kvctl keyspace alter sessions --no-ttl
  kvctl keyspace alter carts -r one -w all
  kvctl keyspace alter carts -r default          reset to a majority
  kvctl keyspace alter ledger --min-w 1
  kvctl keyspace alter ledger --replication 5
  kvctl keyspace alter users --replication paris=3
  kvctl keyspace alter pages --max-pair 256KiB
  kvctl keyspace alter pages --max-pair default  reset to the cluster's limit
  kvctl keyspace alter carts --sloppy            use fallback nodes if necessary
  kvctl keyspace alter carts --reset-quorum-kind  undo --sloppy or --strict
  kvctl keyspace alter db0 --notifications Ex    publish expired keys
  kvctl keyspace alter db1 --max-size 500MB --eviction lru
  kvctl keyspace alter db0 --protect             refuse FLUSHDB and truncation
  kvctl keyspace alter db0 --split-size 256MiB   for placement range

A new TTL or --max-pair applies only to values written afterwards. For --strict
and --sloppy, see kvctl keyspace create --help.

--replication moves the keyspace to its own replicas, and waits until all nodes
have deleted the old copies. Requests go on if it has its own replication
already, or placement range. Otherwise it is copied, and rejects writes
meanwhile: kvctl says for how long, and asks for confirmation, or needs --yes
without a terminal. kvctl keyspace convert --abort ends that copy. The nodes do
the work, so Ctrl-C stops only the waiting: repeat the command to watch again.
Other settings change afterwards.")]
    Alter(AlterArgs),
    /// Change the placement of a keyspace
    #[command(after_help = "Examples:
  kvctl keyspace convert db0 --placement range   let it spread by itself
  kvctl keyspace convert posts --placement tag
  kvctl keyspace convert log --placement single --yes -o json
  kvctl keyspace convert posts --abort           keep the old placement

From single to range, nothing is copied, and writes go on. From range, only
single can be reached directly.

Any other conversion copies the keyspace, and rejects its writes meanwhile.
Reads go on. All nodes must be up, with disk space for a second copy. One
keyspace is converted at a time. kvctl says how long it will take and what will
stop working, and asks for confirmation. Without a terminal, it needs --yes.

Shows the progress, and prints the keyspace once it accepts writes again. The
nodes do the work, so Ctrl-C stops only the waiting: repeat the command to watch
again. --abort works until the last phase, `switching`.

Exits with 4 if the conversion is refused, or if someone aborts it.")]
    Convert(ConvertArgs),
    /// Remove all keys of a keyspace, and keep its settings
    #[command(after_help = "Examples:
  kvctl keyspace truncate sessions
  kvctl keyspace truncate default --yes
  kvctl keyspace truncate sessions --yes -o json

Asks for confirmation, or needs --yes without a terminal. Returns once all
live nodes have applied the change, and names the nodes that did not confirm.
Those discard their data as soon as they reach another node. Disk space is
reclaimed in the background.")]
    Truncate(RemoveArgs),
    /// Delete a keyspace and all its data
    #[command(after_help = "Examples:
  kvctl keyspace drop sessions
  kvctl keyspace drop sessions --yes

Asks for confirmation, or needs --yes without a terminal. A keyspace created
later with the same name starts empty.")]
    Drop(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Keyspace name: up to 64 letters, digits, `-`, `_` or `.`, starting with a letter or digit
    pub(crate) name: String,
    /// How concurrent writes are resolved
    #[arg(long, value_enum, ignore_case = true, default_value_t = ModeArg::Lww)]
    #[arg(default_value_ifs = CACHE_FLAGS.map(|flag| (flag, ArgPredicate::IsPresent, "strong")))]
    pub(crate) mode: ModeArg,
    /// Which keys share a partition [default: key; single for the strong keyspaces db0 to db15 and
    /// memcached]
    #[arg(long, value_parser = PLACEMENTS)]
    #[arg(default_value_ifs = CACHE_FLAGS.map(|flag| (flag, ArgPredicate::IsPresent, "single")))]
    pub(crate) placement: Option<String>,
    /// With placement range, start a further range at this key; can be repeated
    #[arg(long, value_name = "KEY")]
    pub(crate) split_at: Vec<OsString>,
    /// Replication factor: one for each data centre, or one per named data centre [default: the
    /// cluster's]
    #[arg(long, value_name = "N|DC=N,...", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) replication: Option<String>,
    /// With --replication, allow a strong keyspace to have fewer than three replicas
    #[arg(long, requires = "replication")]
    pub(crate) force: bool,
    /// Default read consistency level [default: a majority]
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
    /// Default write consistency level [default: a majority]
    #[arg(short, long = "write-level", value_name = "LEVEL")]
    pub(crate) write: Option<Level>,
    /// Minimum number of replicas that a read may request
    #[arg(long = "min-r", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) min_read: Option<u32>,
    /// Minimum number of replicas that a write may request
    #[arg(long = "min-w", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) min_write: Option<u32>,
    /// Default TTL for values, such as 500ms, 30s, 5m or 2h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub(crate) ttl: Option<Duration>,
    /// Size limit of a key and its value together, 1KiB to 1MiB [default: the cluster's limit, or
    /// 1MiB with --max-size and for a Redis database]
    #[arg(long, value_name = "SIZE", value_parser = size_or_default)]
    pub(crate) max_pair: Option<SizeOrDefault>,
    /// Maximum size of all keys and values together, such as 500MB
    #[arg(long, value_name = "SIZE|none", value_parser = size_or_none)]
    pub(crate) max_size: Option<u64>,
    /// Which keys are deleted at that size: the least recently used, those of them with a TTL, or
    /// none, so that writes fail
    #[arg(long, value_name = "POLICY")]
    pub(crate) eviction: Option<EvictionArg>,
    /// Size limit of a Redis or memcached string above --max-pair, up to 64MiB [default: none, or
    /// 64MiB with --max-size and for a Redis database]
    #[arg(long, value_name = "SIZE|none", value_parser = size_or_none)]
    pub(crate) max_value: Option<u64>,
    #[command(flatten)]
    pub(crate) quorum: QuorumArgs,
}

#[derive(Debug, Args)]
pub(crate) struct BoundaryArgs {
    /// Keyspace name
    pub(crate) name: String,
    /// The first key of the range
    pub(crate) key: OsString,
}

#[derive(Debug, Args)]
pub(crate) struct AlterArgs {
    /// Keyspace name
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) settings: AlterSettings,
    /// With --replication, allow a strong keyspace to have fewer than three replicas
    #[arg(long, requires = "replication")]
    pub(crate) force: bool,
    /// Do not ask before --replication rejects writes
    #[arg(long)]
    pub(crate) yes: bool,
}

/// At least one setting is required.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct AlterSettings {
    /// Replication factor: one for each data centre, or one per named data centre
    #[arg(long, value_name = "N|DC=N,...")]
    pub(crate) replication: Option<String>,
    /// Default read consistency level; `default` resets it to a majority
    #[arg(
        short,
        long = "read-level",
        value_name = "LEVEL|default",
        value_parser = level_or_default
    )]
    pub(crate) read: Option<LevelOrDefault>,
    /// Default write consistency level; `default` resets it to a majority
    #[arg(
        short,
        long = "write-level",
        value_name = "LEVEL|default",
        value_parser = level_or_default
    )]
    pub(crate) write: Option<LevelOrDefault>,
    /// Minimum number of replicas that a read may request
    #[arg(long = "min-r", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) min_read: Option<u32>,
    /// Minimum number of replicas that a write may request
    #[arg(long = "min-w", value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    pub(crate) min_write: Option<u32>,
    /// Default TTL for values
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = duration::parse_positive,
        conflicts_with = "no_ttl"
    )]
    pub(crate) ttl: Option<Duration>,
    /// Remove the default TTL
    #[arg(long)]
    pub(crate) no_ttl: bool,
    /// Size limit of a key and its value together, 1KiB to 1MiB; `default` resets it to the
    /// cluster's limit
    #[arg(long, value_name = "SIZE|default", value_parser = size_or_default)]
    pub(crate) max_pair: Option<SizeOrDefault>,
    /// Maximum size of all keys and values together, such as 500MB
    #[arg(long, value_name = "SIZE|none", value_parser = size_or_none)]
    pub(crate) max_size: Option<u64>,
    /// Which keys are deleted at that size: the least recently used, those of them with a TTL, or
    /// none, so that writes fail
    #[arg(long, value_name = "POLICY")]
    pub(crate) eviction: Option<EvictionArg>,
    /// Size limit of a Redis or memcached string above --max-pair, up to 64MiB
    #[arg(long, value_name = "SIZE|none", value_parser = size_or_none)]
    pub(crate) max_value: Option<u64>,
    /// With placement range, the size at which a journal gives a range away; `off` also ends splits
    /// by load, and merges
    #[arg(long, value_name = "SIZE|off", value_parser = size_or_off)]
    pub(crate) split_size: Option<u64>,
    /// Redis keyspace notifications, as in notify-keyspace-events; '' switches them off
    #[arg(long, value_name = "FLAGS")]
    pub(crate) notifications: Option<String>,
    // Not a flattened `QuorumArgs`, whose flags would not be part of the required group.
    /// Strict quorum: at any level, read only values that are durable on a write quorum
    #[arg(long, conflicts_with = "sloppy")]
    pub(crate) strict: bool,
    /// Sloppy quorum: use fallback nodes for unreachable replicas
    #[arg(long)]
    pub(crate) sloppy: bool,
    /// Undo --strict or --sloppy
    #[arg(long, conflicts_with_all = ["strict", "sloppy"])]
    pub(crate) reset_quorum_kind: bool,
    /// Refuse to flush, truncate or drop the keyspace
    #[arg(long)]
    pub(crate) protect: bool,
    /// Undo --protect
    #[arg(long, conflicts_with = "protect")]
    pub(crate) no_protect: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ConvertArgs {
    /// Keyspace name
    pub(crate) name: String,
    /// The new placement; see kvctl keyspace create --help
    #[arg(long, value_parser = PLACEMENTS, required_unless_present = "abort")]
    pub(crate) placement: Option<String>,
    /// End the conversion in progress, and keep the old placement
    #[arg(long, conflicts_with = "placement")]
    pub(crate) abort: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Keyspace name
    pub(crate) name: String,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

/// The modes that kvctl accepts. The cluster decides which of them it supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ModeArg {
    /// The last writer wins
    Lww,
    /// Concurrent values are kept as siblings
    Causal,
    /// Linearizable, with compare-and-set, counters and locks
    Strong,
}

/// A consistency level, or `None` for the cluster's default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LevelOrDefault(pub(crate) Option<Level>);

fn level_or_default(text: &str) -> Result<LevelOrDefault, String> {
    if text.eq_ignore_ascii_case("default") {
        return Ok(LevelOrDefault(None));
    }
    let level = text.parse::<Level>().map_err(|error| error.to_string())?;
    Ok(LevelOrDefault(Some(level)))
}

/// A size limit in bytes, or `None` for the cluster's limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SizeOrDefault(pub(crate) Option<u32>);

fn size_or_default(text: &str) -> Result<SizeOrDefault, String> {
    if text.eq_ignore_ascii_case("default") {
        return Ok(SizeOrDefault(None));
    }
    let size = text.parse::<bytesize::ByteSize>().ok();
    match size.and_then(|size| u32::try_from(size.as_u64()).ok()) {
        Some(bytes) if (1 << 10..=1 << 20).contains(&bytes) => Ok(SizeOrDefault(Some(bytes))),
        _ => Err("expected a size from 1KiB to 1MiB, such as 256KiB, or `default`".to_owned()),
    }
}

/// Returns 0 for no limit.
fn size_or_none(text: &str) -> Result<u64, String> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(0);
    }
    let size = text.parse::<bytesize::ByteSize>();
    size.map(|size| size.as_u64())
        .map_err(|_| "expected a size such as 64MiB, or `none`".to_owned())
}

/// Returns 0 for `off`.
fn size_or_off(text: &str) -> Result<u64, String> {
    if text.eq_ignore_ascii_case("off") {
        return Ok(0);
    }
    let size = text.parse::<bytesize::ByteSize>().ok().map(|size| size.as_u64());
    size.filter(|bytes| *bytes > 0)
        .ok_or_else(|| "expected a size such as 1GiB, or `off`".to_owned())
}

/// The aliases are the names in Redis.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum EvictionArg {
    #[value(alias = "allkeys-lru")]
    Lru,
    VolatileLru,
    #[value(alias = "noeviction")]
    None,
}

fn cache(
    max_size: Option<u64>,
    eviction: Option<EvictionArg>,
    max_value: Option<u64>,
) -> CacheSettings {
    let mut settings = CacheSettings::default();
    settings.max_size_bytes = max_size;
    let policy = eviction.and_then(|policy| policy.to_possible_value());
    settings.eviction = policy.map(|policy| policy.get_name().to_owned());
    settings.max_value_bytes = max_value.map(|bytes| bytes.try_into().unwrap_or(u32::MAX));
    settings
}

impl CreateArgs {
    pub(crate) fn into_keyspace(mut self) -> NewKeyspace {
        if self.max_size.is_some_and(|bytes| bytes > 0) {
            self.max_pair.get_or_insert(SizeOrDefault(Some(CACHE_PAIR_BYTES)));
            self.max_value.get_or_insert(CACHE_VALUE_BYTES);
        }
        let mode = match self.mode {
            ModeArg::Lww => "lww",
            ModeArg::Causal => "causal",
            ModeArg::Strong => "strong",
        };
        let new =
            NewKeyspace::new(self.name).mode(mode).read(self.read).write(self.write).ttl(self.ttl);
        let new = new.min_read(self.min_read.unwrap_or(0)).min_write(self.min_write.unwrap_or(0));
        // Without a placement, the node chooses one.
        let new = new.placement(self.placement.unwrap_or_default());
        let new = new.consistency(self.quorum.consistency());
        let new = new.max_pair_bytes(self.max_pair.and_then(|size| size.0));
        let new = new.cache(cache(self.max_size, self.eviction, self.max_value));
        let new = self.split_at.into_iter().map(bytes).fold(new, NewKeyspace::split_at);
        new.replication(self.replication.unwrap_or_default()).force_replication(self.force)
    }
}

impl AlterSettings {
    /// All settings but the replication, which has a call of its own.
    pub(crate) fn into_alteration(self) -> KeyspaceAlteration {
        let mut alteration =
            KeyspaceAlteration::new().cache(cache(self.max_size, self.eviction, self.max_value));
        if let Some(LevelOrDefault(read)) = self.read {
            alteration = alteration.read(read);
        }
        if let Some(LevelOrDefault(write)) = self.write {
            alteration = alteration.write(write);
        }
        if let Some(min_read) = self.min_read {
            alteration = alteration.min_read(min_read);
        }
        if let Some(min_write) = self.min_write {
            alteration = alteration.min_write(min_write);
        }
        if self.ttl.is_some() || self.no_ttl {
            alteration = alteration.ttl(self.ttl);
        }
        if let Some(SizeOrDefault(bytes)) = self.max_pair {
            alteration = alteration.max_pair_bytes(bytes);
        }
        if let Some(bytes) = self.split_size {
            alteration = alteration.split_size_bytes(bytes);
        }
        if let Some(flags) = self.notifications {
            alteration = alteration.notifications(flags);
        }
        if self.protect || self.no_protect {
            alteration = alteration.protect(self.protect);
        }
        let quorum = QuorumArgs { strict: self.strict, sloppy: self.sloppy };
        if quorum.consistency().is_some() || self.reset_quorum_kind {
            alteration = alteration.consistency(quorum.consistency());
        }
        alteration
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(subcommand)]
        command: KeyspaceCommand,
    }

    fn parse(line: &str) -> Result<KeyspaceCommand, clap::Error> {
        Line::try_parse_from(["keyspace"].into_iter().chain(line.split(' ')))
            .map(|line| line.command)
    }

    #[test]
    fn invalid_command_lines_are_rejected() {
        for line in [
            "create",
            "create a b",
            "create a --mode loose",
            "create a --ttl 0s",
            "create a --min-r 0",
            "create a --min-w 65",
            "create a -r default",
            "alter a",
            "alter --no-ttl",
            "alter a --ttl 5m --no-ttl",
            "alter a --mode causal",
            "alter a -r most",
            "alter a --yes",
            "alter a --no-ttl --force",
            "create a --force",
            "create a --replication=",
            "alter a --strict --sloppy",
            "create a --strict --sloppy",
            "create a --max-pair 1023",
            "alter a --max-pair 1025KiB",
            "alter a --max-pair big",
            "create a --placement hash",
            "convert a",
            "convert a --placement tag --abort",
            "truncate",
            "drop",
            "show",
            "list a",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn alter_sets_the_given_flags() {
        let settings = |line: &str| match parse(line).unwrap() {
            KeyspaceCommand::Alter(alter) => alter.settings,
            other => panic!("{other:?}"),
        };
        let alter = settings("alter carts -r Default -w ALL --no-ttl");
        assert_eq!(alter.read, Some(LevelOrDefault(None)));
        assert_eq!(alter.write, Some(LevelOrDefault(Some(Level::All))));
        assert!(alter.no_ttl && alter.min_read.is_none());
        assert!(!alter.into_alteration().is_empty());
        for flag in ["--strict", "--sloppy", "--reset-quorum-kind"] {
            let alone = settings(&format!("alter carts {flag}"));
            assert!(!alone.into_alteration().is_empty(), "{flag}");
        }
    }
}
