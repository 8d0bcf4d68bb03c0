//! The commands of Redis 7.2 that are refused, and why.

use super::{Action, Command, Group};

/// The reason that a server without channels gives for refusing them.
pub const NO_PUB_SUB: &str = "Kvorum has no publish/subscribe; use a message broker";
const MIGRATE: &str =
    "a node does not connect to other servers; use DUMP and RESTORE, or kvctl export redis://HOST";
const DATABASES: &str = "each database is a separate keyspace; read the keys and write them again";

/// A group, the reason, and the names.
const UNSUPPORTED: &[(Group, &str, &str)] = &[
    (Group::HyperLogLog, "it tests the internals of Redis; use PFCOUNT", "pfdebug pfselftest"),
    (Group::Scripting, "Kvorum has no functions; use EVAL", "fcall fcall_ro function"),
    (Group::Scripting, "Kvorum has no script debugger; debug the script on Redis", "script|debug"),
    (Group::Generic, MIGRATE, "migrate"),
    (Group::Generic, DATABASES, "swapdb"),
    (
        Group::Cluster,
        "clients in Cluster mode need the port of --redis-cluster-listen",
        "asking cluster",
    ),
    (
        Group::Server,
        "Kvorum replicates and fails over by itself; manage the nodes with kvctl",
        "client|pause client|unpause failover psync replconf sync",
    ),
    (
        Group::Server,
        "to copy from a running Redis, run kvctl import redis://HOST:PORT --follow",
        "replicaof slaveof",
    ),
    (
        Group::Server,
        "every write is stored before it is acknowledged; make backups with kvctl",
        "bgrewriteaof bgsave save",
    ),
    (
        Group::Server,
        "Kvorum has its own credentials and rights; manage them with kvctl",
        "acl|cat acl|deluser acl|dryrun acl|genpass acl|getuser acl|list acl|load acl|log \
         acl|save acl|setuser acl|users",
    ),
    (
        Group::Server,
        "Redis's settings do not apply; configure the node or the keyspace instead",
        "config|rewrite",
    ),
    (
        Group::Server,
        "it inspects the internals of Redis; use the node's metrics and logs",
        "debug latency|graph lolwut memory|doctor memory|malloc-stats memory|purge memory|stats \
         monitor",
    ),
    (Group::Server, "the counters also feed the metrics, and never go back", "config|resetstat"),
    (Group::Server, "Kvorum has no modules", "module|load module|loadex module|unload"),
    (Group::Server, "a client cannot stop a node; send SIGTERM to its process", "shutdown"),
];

/// They accept any arguments, because the reason helps more than a complaint about those.
pub(super) fn commands() -> impl Iterator<Item = Command> {
    UNSUPPORTED.iter().flat_map(|&(group, reason, names)| {
        let action = Action::Unsupported(reason);
        names.split(' ').map(move |name| Command::new(name, -1, action, "").in_group(group))
    })
}
