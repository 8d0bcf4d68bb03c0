//! Arguments and help of the commands for strong keyspaces.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::ArgGroup;
use kvorum_cli::duration;
use kvorum_client::{UpdateOptions, WatchCursor};
use kvorum_json::parse_version;

#[derive(Debug, clap::Args)]
#[command(
    group = ArgGroup::new("condition").required(true),
    group = ArgGroup::new("change").required(true),
    after_help = "Examples:
  kvctl keyspace create bank --mode strong
  kvctl -k bank cas ada --absent --set 100         create the key
  kvctl -k bank cas ada --expect 100 --set 20      withdraw 80
  version=$(kvctl -k bank get ada -o json | jq -r .version)
  kvctl -k bank cas ada --if-version \"$version\" --delete

If the condition does not hold, nothing changes, the current value and version
are reported, and the exit code is 1. Every change of a key has a higher
version, also after a delete, so a version can serve as a fencing token.

An indeterminate request is retried until --timeout, and takes effect at most
once. If its outcome is still unknown then, the exit code is 3."
)]
pub(crate) struct CasArgs {
    /// Key to change
    pub(crate) key: OsString,
    /// Require this value
    #[arg(long, value_name = "VALUE", group = "condition", allow_negative_numbers = true)]
    pub(crate) expect: Option<OsString>,
    /// Require that the key does not exist
    #[arg(long, group = "condition")]
    pub(crate) absent: bool,
    /// Require this version, from the JSON output of get, put, cas or incr; 0 means absent
    #[arg(long, value_name = "N", group = "condition", value_parser = parse_version)]
    pub(crate) if_version: Option<u64>,
    /// Store this value; - reads it from standard input
    #[arg(long, value_name = "VALUE", group = "change", allow_negative_numbers = true)]
    pub(crate) set: Option<OsString>,
    /// Delete the key
    #[arg(long, group = "change", conflicts_with_all = ["ttl", "no_ttl"])]
    pub(crate) delete: bool,
    #[command(flatten)]
    pub(crate) expiry: ExpiryArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl keyspace create stock --mode strong
  kvctl -k stock incr apples 12
  kvctl -k stock incr apples -1
  kvctl -k stock incr calls:ada --ttl 1m           count for a minute

A counter is a signed 64-bit integer in decimal, which get and put can read and
write. A missing key counts as 0. --ttl applies only if the key is created.
Exits with 4 if the value is not an integer, or if the sum overflows.

An indeterminate request is retried until --timeout, and takes effect at most
once. If its outcome is still unknown then, the exit code is 3.")]
pub(crate) struct IncrArgs {
    /// Key of the counter
    pub(crate) key: OsString,
    /// Amount to add, which may be negative
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    pub(crate) amount: i64,
    #[command(flatten)]
    pub(crate) expiry: ExpiryArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl keyspace create locks --mode strong
  kvctl -k locks lock backup -- ./backup.sh
  kvctl -k locks lock report --wait 0s -- make report     skip if it is taken
  kvctl -k locks lock db -- sh -c 'migrate --token $KVORUM_FENCING_TOKEN'

Waits for the lock, runs the command, and releases the lock once the command and
all its descendants have ended. The lock is the key NAME, and is renewed through
any node. KVORUM_FENCING_TOKEN holds a number that is higher for each new
holder. A paused machine can outlive its lock, so the protected resource should
refuse tokens below the highest that it has seen.

If the lock is lost or kvctl is killed, these processes get SIGTERM, and SIGKILL
within two seconds, before the lock expires. SIGINT, SIGTERM, SIGHUP, SIGQUIT,
SIGUSR1 and SIGUSR2 are forwarded.

To break a lock, overwrite it for its TTL: kvctl put NAME broken --ttl 10s

Exits with the command's status (128 + N after signal N), with 1 if --wait runs
out, with 3 if the lock was lost, and with 126 or 127 if the command cannot be
run. With -o json, a line with the result follows the command's output.")]
pub(crate) struct LockArgs {
    /// Name of the lock
    pub(crate) name: OsString,
    /// How long the lock outlasts a holder that has died: 100ms to 24h [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub(crate) ttl: Option<Duration>,
    /// How long to wait while the lock is taken; 0s tries once [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub(crate) wait: Option<Duration>,
    /// Command to run, and its arguments
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<OsString>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = r#"Examples:
  kvctl keyspace create shop --mode strong --placement single
  kvctl -k shop txn order.json

where order.json has up to three lists:
  {"if":   [{"key": "stock", "at_least": 1}, {"key": "order", "absent": true}],
   "then": [{"incr": {"key": "stock", "by": -1}},
            {"put": {"key": "order", "value": "Ada", "ttl": "1h"}},
            {"delete": {"key": "cart"}}],
   "else": [{"get": {"key": "stock"}}]}

If all conditions hold, `then` runs. Otherwise `else` runs, and the exit code
is 1. A condition has one of `value`, `version`, `absent` (true or false) and
`at_least`, which takes an absent key for 0 and fails on a non-integer. Data
that is not UTF-8 needs "key_encoding":"base64" or "encoding":"base64". With
placement tag, all keys need the same {tag}. The limit is 1,000 conditions and
operations, in 2 MiB.

Prints key<TAB>value for each incr, and each get that finds its key. JSON output
has `succeeded`, `version` (0 without a write), one of `results` for each
operation that ran, and a `cursor` from which a watch sees this transaction.

An indeterminate request is retried until --timeout, and takes effect at most
once. If its outcome is still unknown then, the exit code is 3."#)]
pub(crate) struct TxnArgs {
    /// File with the transaction as JSON; - is standard input
    #[arg(default_value = "-")]
    pub(crate) file: PathBuf,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  kvctl keyspace create shop --mode strong --placement single
  kvctl -k shop watch stock --limit 1              wait for one change
  kvctl -k shop range --prefix cart/ -o json > carts.json
  kvctl -k shop watch --prefix cart/ --from $(jq -r .cursor carts.json) -o json

Prints a line for each change: put, delete or expire, then the key and the new
value as in scan. JSON lines also have the `version`, and a `cursor` to resume
after them. With placement tag, only changes with the same {tag} are in order.
With range, only those within a range are.

If its node fails, the watch resumes on another, without gaps or repeats.
Without a quorum it keeps trying, and says so about every 30 seconds.
Changes are kept for up to five minutes. Exits with 4 if the cursor has expired,
as it also does with a truncation or conversion.

To watch the cluster's nodes, use kvctl status --watch.")]
pub(crate) struct WatchArgs {
    /// Key to watch [default: all keys]
    pub(crate) key: Option<OsString>,
    /// Watch the keys with this prefix
    #[arg(long, conflicts_with = "key")]
    pub(crate) prefix: Option<OsString>,
    /// Start at a `cursor` from the JSON output of watch, range, scan or txn [default: now]
    #[arg(long, value_name = "CURSOR")]
    pub(crate) from: Option<WatchCursor>,
    /// Also print the cursor at the start, and whenever it has moved and the keys are quiet
    #[arg(long)]
    pub(crate) cursors: bool,
    /// Exit after this many changes
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<u64>,
}

#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct ExpiryArgs {
    /// Time to live, such as 500ms, 30s, 5m or 2h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    ttl: Option<Duration>,
    /// Never expire, even if the keyspace has a default TTL
    #[arg(long, conflicts_with = "ttl")]
    no_ttl: bool,
}

impl ExpiryArgs {
    pub(crate) fn options(self) -> UpdateOptions {
        let options = UpdateOptions::new().ttl(self.ttl);
        if self.no_ttl { options.forever() } else { options }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_a_number_or_a_timestamp() {
        assert_eq!(parse_version("458754"), Ok(7 << 16 | 2));
        assert_eq!(parse_version("7.2"), Ok(7 << 16 | 2));
        for bad in ["", "null", "-1", "1.17e+17", "7.65536", "281474976710656.0"] {
            assert!(parse_version(bad).is_err(), "{bad}");
        }
    }
}
