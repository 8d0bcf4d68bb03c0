//! The command lines and help of `kvctl user`, `kvctl token` and `kvctl security`.

use std::num::NonZeroU64;
use std::time::Duration;

use clap::{Subcommand, ValueEnum};
use kvorum_cli::duration;
use kvorum_client::Rights;

#[derive(Debug, Subcommand)]
pub(crate) enum UserCommand {
    /// Create a user, and print its token
    #[command(after_help = "Examples:
  kvctl user create root --admin > root.token
  kvctl user create shop --write carts --read 'catalog-*'
  kvctl user create prometheus --monitor --ttl 90d

Standard output gets only the token, which cannot be shown again. Pass it with
--token-file or in KVORUM_TOKEN. If it is lost, `kvctl token create` makes
another one. A keyspace need not exist yet.")]
    Create {
        /// Name of the user
        name: String,
        #[command(flatten)]
        rights: RightsArgs,
        /// Lifetime of the token, such as 12h or 90d [default: no expiry]
        #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
        ttl: Option<Duration>,
    },
    /// List the users and their rights
    #[command(after_help = "Examples:
  kvctl user list
  kvctl user list -o json | jq -r '.users[].name'

Clients without a token are the user `anonymous`.")]
    List,
    /// Show a user's rights, limits and token ids
    #[command(after_help = "Examples:
  kvctl user show shop
  kvctl user show shop -o json | jq -r '.tokens[].id'")]
    Show {
        /// Name of the user
        name: String,
    },
    /// Add rights to a user
    #[command(after_help = "Examples:
  kvctl user grant shop --write orders --monitor
  kvctl user grant anonymous --read public

The change also applies to open connections.")]
    Grant {
        /// Name of the user
        name: String,
        #[command(flatten)]
        rights: RightsArgs,
    },
    /// Remove rights from a user
    #[command(after_help = "Examples:
  kvctl user revoke shop --write orders
  kvctl user revoke deploy --admin

The change also applies to open connections. It is rejected if the user would
keep the right through a wider one.")]
    Revoke {
        /// Name of the user
        name: String,
        #[command(flatten)]
        rights: RightsArgs,
        /// Do not ask before locking out the last admin
        #[arg(long)]
        yes: bool,
    },
    /// Remove a user and its tokens
    #[command(after_help = "Examples:
  kvctl user drop shop

The user's data stays. Asks for confirmation, or needs --yes without a
terminal.")]
    Drop {
        /// Name of the user
        name: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Set or remove a user's rate limits
    #[command(after_help = "Examples:
  kvctl user limit shop --requests 5000 --bytes 20MiB
  kvctl user limit shop --requests none

Limits are per second, and each node applies them separately. A request over a
limit is rejected with a time to wait; import and export slow down.")]
    Limit {
        /// Name of the user
        name: String,
        /// Requests per second on each node, or `none`
        #[arg(
            long,
            value_name = "N",
            value_parser = parse_requests,
            required_unless_present = "bytes"
        )]
        requests: Option<Limit>,
        /// Bytes per second on each node, such as 20MiB, or `none`
        #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
        bytes: Option<Limit>,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Give a user another token, and print it
    #[command(after_help = "Examples:
  kvctl token create shop > shop.token
  kvctl token create shop --ttl 12h
  kvctl token create root --cluster-key-file cluster.key    after losing a token

Standard output gets only the token, which cannot be shown again. To rotate a
token, create a new one, move the clients to it, and revoke the old one.")]
    Create {
        /// Name of the user
        user: String,
        /// Lifetime of the token, such as 12h or 90d [default: no expiry]
        #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
        ttl: Option<Duration>,
    },
    /// List the ids and lifetimes of tokens, without their secrets
    #[command(after_help = "Examples:
  kvctl token list
  kvctl token list shop -o json | jq -r '.tokens[] | select(.expired) | .id'")]
    List {
        /// Name of a user [default: all users]
        user: Option<String>,
    },
    /// Revoke a token, and end the connections that use it
    #[command(after_help = "Examples:
  kvctl token revoke 3f9a0c1d5e7b2468

`kvctl token list` shows the ids. An id is also the part of a token between its
underscores.")]
    Revoke {
        /// Id of the token, or the token itself
        id: String,
        /// Do not ask before locking out the last admin
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub(crate) enum SecurityCommand {
    /// Show what is required, and which clients are still anonymous or unencrypted
    #[command(after_help = "Examples:
  kvctl security status
  kvctl security status -o json | jq '.nodes[].clients[]'

All members are queried. Members that do not respond are listed on standard
error, and the exit code is 3 if any of them is up.")]
    Status,
    /// Shut out clients that send no token or do not use TLS
    #[command(after_help = "Examples:
  kvctl security require
  kvctl security require --force

Needs a cluster key and a certificate on every node, and a user with --admin.
It is rejected while anonymous or unencrypted clients are active; `kvctl
security status` lists them.")]
    Require {
        /// Proceed even if that shuts out active clients
        #[arg(long)]
        force: bool,
    },
    /// Undo `require`: give anonymous clients all rights, and make TLS optional
    #[command(after_help = "Examples:
  kvctl security relax
  kvctl security relax --tls-only              tokens stay required

Users stay, and the nodes still require TLS of each other. Asks for
confirmation, or needs --yes without a terminal.")]
    Relax {
        /// Only make TLS optional; leave the rights of `anonymous` as they are
        #[arg(long)]
        tls_only: bool,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Record the reads and writes of a keyspace in the audit log, or stop that
    #[command(after_help = "Examples:
  kvctl security audit payments on
  kvctl security audit db0 writes
  kvctl security audit 'app-*' off

Every node needs --audit-log, and a node without one refuses `on` and `writes`.
Administration and refusals are always recorded. Values never are.")]
    Audit {
        /// A keyspace, or a prefix followed by *
        #[arg(value_name = "KEYSPACE")]
        keyspaces: String,
        /// What to record
        #[arg(value_enum, ignore_case = true, default_value_t = Switch::On)]
        switch: Switch,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    /// Reads and writes, without their keys
    On,
    /// Each write, with its command and key
    Writes,
    /// Neither
    Off,
}

/// The flags that name rights.
#[derive(Debug, clap::Args)]
pub(crate) struct RightsArgs {
    /// Get and scan keys of this keyspace, or of those that match PREFIX*; repeatable
    #[arg(long = "read", value_name = "KEYSPACE", value_delimiter = ',')]
    readable: Vec<String>,
    /// Put and delete keys, and read them; repeatable
    #[arg(long = "write", value_name = "KEYSPACE", value_delimiter = ',')]
    writable: Vec<String>,
    /// Create, alter, truncate and drop the keyspace; repeatable
    #[arg(long = "manage", value_name = "KEYSPACE", value_delimiter = ',')]
    manageable: Vec<String>,
    /// See the status and the metrics of the cluster
    #[arg(long)]
    monitor: bool,
    /// Do everything, including managing nodes and users
    #[arg(long)]
    admin: bool,
}

impl From<RightsArgs> for Rights {
    fn from(args: RightsArgs) -> Rights {
        let mut rights = Rights::default();
        (rights.read, rights.write, rights.manage) =
            (args.readable, args.writable, args.manageable);
        (rights.monitor, rights.admin) = (args.monitor, args.admin);
        rights
    }
}

/// A rate per second; `None` is unlimited.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit(pub(crate) Option<NonZeroU64>);

fn parse_requests(text: &str) -> Result<Limit, &'static str> {
    limit(text, text.parse().ok()).ok_or("expected a number above 0, or `none`")
}

fn parse_bytes(text: &str) -> Result<Limit, &'static str> {
    let size = text.parse::<bytesize::ByteSize>().ok().map(|size| size.as_u64());
    limit(text, size).ok_or("expected a size above 0, such as 20MiB, or `none`")
}

/// 0 is rejected, because it could mean either no limit or no requests.
fn limit(text: &str, number: Option<u64>) -> Option<Limit> {
    let number = number.and_then(NonZeroU64::new);
    (number.is_some() || text.eq_ignore_ascii_case("none")).then_some(Limit(number))
}
