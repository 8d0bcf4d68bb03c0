//! The command lines of `kvctl backup` and `kvctl restore`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, Subcommand, ValueEnum};
use kvorum_backup::{BackupId, MAX_PARALLEL, RestoreReplication};
use kvorum_cli::duration;
use kvorum_client::Level;
use kvorum_inspect::internal::backup::time;

use crate::output::unix_ms;

const HEADING: &str = "Location options";

#[derive(Debug, Subcommand)]
#[command(arg = keyspace_flag("").global(true).hide(true))]
pub(crate) enum BackupCommand {
    /// Back up all keyspaces and users; only changes since the last backup are stored
    Create(CreateArgs),
    /// List the backups in a location
    #[command(after_help = "Examples:
  kvctl backup list /mnt/backups
  kvctl backup list s3://bucket/prod -o json | jq -r '.backups[-1].id'

The oldest backup comes first. DATA is the size of its keys and values, and
WRITTEN is what it added to the location. No cluster is needed.")]
    List(LocationArgs),
    /// Read the backups, and check that they can be restored
    Verify(VerifyArgs),
    /// Remove old and abandoned backups, and the data that only they need
    Prune(PruneArgs),
    /// Write one keyspace of a backup as jsonl, without a cluster
    Export(ExportArgs),
}

/// Where the backups are, and how to read them. The location and the endpoint are parsed later,
/// because clap would quote an invalid one, which may include a password.
#[derive(Debug, clap::Args)]
pub(crate) struct LocationArgs {
    /// A directory, or s3://BUCKET/PATH
    #[arg(env = "KVORUM_BACKUP_LOCATION", hide_env_values = true)]
    pub(crate) location: String,
    /// Encrypt and decrypt with this key, such as the output of `openssl rand -hex 32`
    #[arg(long, value_name = "FILE", env = "KVORUM_BACKUP_KEY_FILE", help_heading = HEADING)]
    pub(crate) key_file: Option<PathBuf>,
    /// URL of an S3-compatible server [default: AWS_ENDPOINT_URL, or Amazon S3]
    #[arg(
        long,
        value_name = "URL",
        env = "KVORUM_BACKUP_S3_ENDPOINT",
        hide_env_values = true,
        help_heading = HEADING
    )]
    pub(crate) s3_endpoint: Option<String>,
    /// Region of the bucket [default: AWS_REGION, the AWS profile's, or us-east-1]
    #[arg(long, value_name = "REGION", env = "KVORUM_BACKUP_S3_REGION", help_heading = HEADING)]
    pub(crate) s3_region: Option<String>,
    /// Trust the certificates in this PEM file for the S3 server [default: the system's]
    #[arg(long, value_name = "FILE", env = "KVORUM_BACKUP_S3_CA", help_heading = HEADING)]
    pub(crate) s3_ca: Option<PathBuf>,
    /// Source of the S3 credentials: auto reads AWS_ACCESS_KEY_ID or ~/.aws, and instance asks the
    /// cloud for the role of this machine or pod
    #[arg(
        long = "credentials",
        value_name = "SOURCE",
        value_enum,
        default_value_t = CredentialSource::Auto,
        env = "KVORUM_BACKUP_CREDENTIALS",
        help_heading = HEADING
    )]
    pub(crate) s3_credentials: CredentialSource,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum CredentialSource {
    Auto,
    Instance,
}

/// The choice of one backup.
#[derive(Debug, clap::Args)]
pub(crate) struct ChoiceArgs {
    /// Use the backup with this id
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    pub(crate) backup: Option<BackupId>,
    /// Use the newest backup that had ended by this time: '2h ago', '2026-03-01 14:30' (UTC), a
    /// date (00:00 UTC), or RFC 3339
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(crate) at: Option<u64>,
}

/// A limit in bytes per second, or none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rate(pub(crate) Option<u64>);

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl backup create /mnt/backups
  kvctl backup create s3://bucket/prod --key-file backup.key
  kvctl backup create s3://bucket/prod --s3-endpoint https://s3.example:9000
  kvctl backup create /mnt/backups --rate unlimited --parallel 8

A backup has each key as it was at some moment while the backup ran. In a strong
keyspace with placement tag or single, that moment is the same for all keys of
a group, and with range for the whole keyspace. Every backup can be restored or
pruned on its own. After a failure or Ctrl-C, run the command again: it reuses
what was stored. A location holds the backups of one cluster. You need the right
to read all keyspaces, and the users are included only if you are an admin.

Exits with 3 if a partition has no quorum or the bucket is unreachable, and with
4 if the location belongs to another cluster or a key or credential is wrong.")]
pub(crate) struct CreateArgs {
    /// Scan at most this many bytes per second, changed or not, or `unlimited` [default: 8MiB]
    #[arg(
        long,
        value_name = "SIZE",
        env = "KVORUM_BACKUP_RATE",
        value_parser = parse_rate
    )]
    pub(crate) rate: Option<Rate>,
    /// Number of partitions to scan at the same time [default: 4]
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u8).range(1..=MAX_PARALLEL as i64)
    )]
    pub(crate) parallel: Option<u8>,
    /// Read consistency level for each partition [default: quorum]
    #[arg(short, long = "read-level", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
    /// Store all data again, sharing nothing with earlier backups
    #[arg(long)]
    pub(crate) full: bool,
    #[command(flatten)]
    pub(crate) location: LocationArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl backup verify /mnt/backups
  kvctl backup verify s3://bucket/prod --at now      only the latest backup

Downloads the data of all backups, or of the chosen one, and checks it against
its checksums. Missing or corrupt data is noted in the location, so that the
next backup stores it again. No cluster is needed.

Exits with 5 if it finds a problem, and with 1 if there is no such backup.")]
pub(crate) struct VerifyArgs {
    #[command(flatten)]
    pub(crate) choice: ChoiceArgs,
    #[command(flatten)]
    pub(crate) location: LocationArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl backup prune /mnt/backups --keep 7 --dry-run
  kvctl backup prune s3://bucket/prod --keep-within 2d --keep-daily 14
  kvctl backup prune /mnt/backups --backup 20260301T020000Z-1a2b3c4d

A backup stays if any --keep rule covers it, and the newest always stays.
Without a rule, only backups named by --backup and abandoned ones are removed.
It is safe to prune while a backup runs. No cluster is needed. A --keep-within
under an hour asks for confirmation, or needs --yes without a terminal.")]
pub(crate) struct PruneArgs {
    /// Keep the N newest backups
    #[arg(long, value_name = "N", env = "KVORUM_BACKUP_KEEP", value_parser = parse_count)]
    pub(crate) keep: Option<usize>,
    /// Keep the backups that are younger than this, such as 2d or 6months (6m is minutes)
    #[arg(
        long,
        value_name = "DURATION",
        env = "KVORUM_BACKUP_KEEP_WITHIN",
        value_parser = duration::parse_positive
    )]
    pub(crate) keep_within: Option<Duration>,
    /// Keep the last backup of each of the N latest days (UTC) that have one
    #[arg(long, value_name = "N", env = "KVORUM_BACKUP_KEEP_DAILY", value_parser = parse_count)]
    pub(crate) keep_daily: Option<usize>,
    /// Remove the backup with this id; may be repeated
    #[arg(long, value_name = "ID")]
    pub(crate) backup: Vec<BackupId>,
    /// Remove unfinished backups that have been inactive for this long [default: 24h]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) abandon_after: Option<Duration>,
    /// Do not ask for confirmation if --keep-within is under an hour
    #[arg(long)]
    pub(crate) yes: bool,
    /// Show what would be removed, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) location: LocationArgs,
}

#[derive(Debug, clap::Args)]
// With the variable, a single argument could be either the location or the file.
#[command(arg = keyspace_flag("Keyspace to export [default: default]"))]
#[command(mut_arg("location", |arg| arg.env(None).index(1)))]
#[command(after_help = "Examples:
  kvctl backup export /mnt/backups carts.jsonl -k carts
  kvctl backup export s3://bucket/prod --prefix user:7 --at '2h ago' | jq .value

Reads the keyspace `default` of the latest backup, unless others are chosen. The
output is what `kvctl import` reads. Values that have expired are left out.")]
pub(crate) struct ExportArgs {
    /// File to write; - or no argument writes to standard output
    #[arg(index = 2)]
    pub(crate) file: Option<PathBuf>,
    /// Export only keys with this prefix (any bytes)
    #[arg(long, value_name = "PREFIX")]
    pub(crate) prefix: Option<OsString>,
    #[command(flatten)]
    pub(crate) choice: ChoiceArgs,
    #[command(flatten)]
    pub(crate) location: LocationArgs,
}

#[derive(Debug, clap::Args)]
#[command(arg = keyspace_flag("Restore only this keyspace [default: all]"))]
#[command(after_help = "Examples:
  kvctl restore s3://bucket/prod               all keyspaces, into a new cluster
  kvctl restore /mnt/backups -k carts          a keyspace that was dropped
  kvctl restore /mnt/backups -k carts --into carts-old --at '2h ago'
  kvctl restore /mnt/backups -k carts --missing
  kvctl restore /mnt/backups -k carts --missing --revive-expired 1d
  kvctl restore /mnt/backups -k carts --prefix user:7 --replace --dry-run
  kvctl restore /mnt/backups -k carts --keys broken.txt --replace

Restores the latest backup unless another is chosen, and all of its keyspaces
unless -k is given. Missing keyspaces are created with their settings. Without
--missing or --replace, the target may hold nothing but what an interrupted run
of the same restore wrote. Pause scheduled backups first. After a failure or
Ctrl-C, repeat the command with --backup ID, so that it uses the same backup.

A keyspace with its own replication is created with that, and is not restored to
other data centres, unless --replication allows them. An existing keyspace keeps
its replication.

An existing keyspace keeps its mode and placement. If they guarantee less than
the backup's, the restore needs --accept-loss. For another placement, keys may
be sorted on disk: TMPDIR needs room for twice their size.

Exits with 1 if there is no such backup or keyspace, with 3 if the cluster or
the bucket is unavailable, and with 4 if the restore is rejected, or has skipped
keys with more siblings than can be written.")]
pub(crate) struct RestoreArgs {
    /// Restore the keyspace of -k under this name
    #[arg(long, value_name = "NAME")]
    pub(crate) into: Option<String>,
    /// Restore only the keys with this prefix (any bytes), in the keyspace of -k
    #[arg(long, value_name = "PREFIX")]
    pub(crate) prefix: Option<OsString>,
    /// Restore only the keys in this file, one on each line as scan --keys-only prints them
    #[arg(long, value_name = "FILE", conflicts_with = "prefix")]
    pub(crate) keys: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) choice: ChoiceArgs,
    /// Add the keys that are missing, and leave all others and the settings as they are
    #[arg(long, conflicts_with = "replace")]
    pub(crate) missing: bool,
    /// Rewind: overwrite keys that differ, and delete keys that the backup does not have
    #[arg(long)]
    pub(crate) replace: bool,
    /// Also restore the values that have expired since the backup, with this TTL, such as 1d
    #[arg(long, value_name = "TTL", value_parser = duration::parse_positive)]
    pub(crate) revive_expired: Option<Duration>,
    /// Accept a weaker mode or placement, a strong keyspace with fewer than three replicas, and
    /// only the newest siblings of a key that has too many
    #[arg(long)]
    pub(crate) accept_loss: bool,
    /// Use N, DC=N,... or `cluster` for the keyspace of -k, or else for all that have their own
    /// replication [default: the backup's]
    #[arg(long, value_name = "VALUE")]
    pub(crate) replication: Option<RestoreReplication>,
    /// Also restore the users with their rights and tokens, and the need for tokens and TLS
    #[arg(long)]
    pub(crate) users: bool,
    /// Do not ask for confirmation; --replace needs this without a terminal
    #[arg(long)]
    pub(crate) yes: bool,
    /// List the keys that would change, and change nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Write at most this many bytes per second [default: unlimited]
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    pub(crate) rate: Option<Rate>,
    /// The keyspace, if -k was typed. The default of that flag must not narrow a restore.
    #[arg(skip)]
    pub(crate) only: Option<String>,
    #[command(flatten)]
    pub(crate) location: LocationArgs,
}

impl BackupCommand {
    /// Checks that the command has a use for the global flag `-k`, which was typed.
    pub(crate) fn check_keyspace(&self) -> Result<(), &'static str> {
        match self {
            BackupCommand::Export(_) => Ok(()),
            BackupCommand::Create(_) => Err(
                "a backup always covers all keyspaces; omit -k, and choose one when you restore",
            ),
            _ => Err("this command works on whole backups, with all their keyspaces; omit -k"),
        }
    }
}

impl RestoreArgs {
    /// Takes the value of the global flag `-k`, if it was typed.
    pub(crate) fn narrow_to(&mut self, keyspace: Option<String>) -> Result<(), &'static str> {
        self.only = keyspace;
        match (&self.only, &self.into, &self.prefix) {
            (None, Some(_), _) => Err("--into renames one keyspace; name it with -k"),
            (None, _, Some(_)) => Err("--prefix applies to one keyspace; name it with -k"),
            (None, ..) if self.keys.is_some() => {
                Err("--keys applies to one keyspace; name it with -k")
            }
            // Typically a script with an unset variable.
            (_, _, Some(prefix)) if prefix.is_empty() => {
                Err("an empty --prefix matches every key; omit it to restore the whole keyspace")
            }
            _ => Ok(()),
        }
    }
}

/// Takes the place of the global `-k` in a command, to give it another help text.
fn keyspace_flag(help: &'static str) -> Arg {
    Arg::new("keyspace").short('k').long("keyspace").value_name("NAME").help(help)
}

fn parse_time(text: &str) -> Result<u64, String> {
    time::parse(text, unix_ms())
}

fn parse_rate(text: &str) -> Result<Rate, String> {
    if text == "unlimited" {
        return Ok(Rate(None));
    }
    match text.parse::<bytesize::ByteSize>().map(|size| size.as_u64()) {
        Ok(bytes @ 1024..) => Ok(Rate(Some(bytes))),
        _ => Err("expected a size of at least 1KiB, such as 16MiB, or `unlimited`".into()),
    }
}

fn parse_count(text: &str) -> Result<usize, &'static str> {
    text.parse().ok().filter(|count| *count > 0).ok_or("expected a number of at least 1")
}
