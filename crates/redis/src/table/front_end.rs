//! The commands that need a connection, a node or a whole database. The caller runs them.

use bytes::Bytes;

use super::{Action, Command, Keys};
use crate::{Error, Reply};

pub(super) const KEYSPACE: &[Command] = &[
    command("keys", 2, "Returns all keys that match a pattern.").reads().differs(
        "Not a snapshot with placement `tag` or `key`. Its reply is limited in size: prefer \
         `SCAN`.",
    ),
    command("scan", -2, "Iterates over the keys of the database.").reads().differs(
        "A cursor works on any node, and after a restart. `COUNT` is at most 10,000. In a script \
         without `COUNT`, and in `MULTI` with placement `single`, it returns all matches.",
    ),
    command("randomkey", 1, "Returns some key of the database.")
        .reads()
        .differs("The choice is not uniform."),
    command("wait", 3, "Returns the number of replicas that have the connection's writes.")
        .differs("Returns at once: a write is acknowledged only when a majority has stored it."),
    command("waitaof", 4, "Returns the number of copies of the connection's writes on disks.")
        .differs("Returns at once. It counts none unless the node has `--durability always`."),
    command("move", 3, "Moves a key to another database.").on(Keys::ONE).writes().differs(
        "A copy, and then a delete if the source is unchanged. Up to 1 MiB, without memcached's \
         flags, and not in scripts.",
    ),
];

pub(super) const TRANSACTIONS: &[Command] = &[
    command("multi", 1, "Starts to queue commands for a transaction."),
    command("exec", 1, "Runs the queued commands.").differs(
        "Refused if it cannot be atomic: over two databases, or two keys with placement `key`.",
    ),
    command("discard", 1, "Drops the queued commands."),
    command("watch", -2, "Makes the next transaction depend on keys staying unchanged.")
        .on(Keys::ALL)
        .reads()
        .differs("With placement `key`, one key only, and the transaction may touch no other."),
    command("unwatch", 1, "Forgets the watched keys."),
];

const ONE_KEY: &str = "A script has limits on time and memory. It cannot call `INFO`, `PUBSUB`, \
    `FLUSHDB`, `FLUSHALL`, `COMMAND`, `SLOWLOG` or `LASTSAVE`, or select another database. With \
    placement `key`, it may touch one key.";

pub(super) const SCRIPTING: &[Command] = &[
    command("eval", -3, "Runs a Lua script.").on(Keys::SCRIPT).writes().differs(ONE_KEY),
    command("evalsha", -3, "Runs a cached script.").on(Keys::SCRIPT).writes().differs(ONE_KEY),
    command("eval_ro", -3, "Runs a Lua script that only reads.")
        .on(Keys::SCRIPT)
        .reads()
        .differs("As for `EVAL`. It needs the right `write` too."),
    command("evalsha_ro", -3, "Runs a cached script that only reads.")
        .on(Keys::SCRIPT)
        .reads()
        .differs("As for `EVAL`. It needs the right `write` too."),
    command("script", -2, "Manages cached scripts."),
    command("script|load", 3, "Caches a script, and returns its SHA-1 digest.")
        .writes()
        .differs("The script is stored for all nodes, and survives restarts."),
    command("script|exists", -3, "Tells which scripts are cached.").reads(),
    command("script|flush", -2, "Forgets all cached scripts.").frees_space(),
    command("script|kill", 2, "Stops the slow scripts that are running.").differs(
        "On all nodes, in the databases that the user may write. Their writes are undone.",
    ),
    help("script|help"),
];

pub(super) const CONNECTION: &[Command] = &[
    Command::new("ping", -1, Action::Constant(ping), "Returns PONG, or its argument."),
    Command::new("echo", 2, Action::Constant(echo), "Returns its argument."),
    command("hello", -1, "Chooses the protocol version, and optionally authenticates."),
    command("auth", -2, "Authenticates the connection.")
        .differs("Takes Kvorum's credentials; there are no Redis ACL users."),
    command("select", 2, "Chooses a database.")
        .differs("Database n, from 0 to 15, is the strong keyspace `dbN`."),
    command("quit", -1, "Closes the connection."),
    command("reset", 1, "Returns the connection to its initial state."),
    command("readonly", 1, "Allows reads from a replica.").differs("Has no effect."),
    command("readwrite", 1, "Ends reads from a replica.").differs("Has no effect."),
    command("client", -2, "Inspects and manages connections."),
    command("client|id", 2, "Returns the id of the connection.")
        .differs("Ids are unique within one node."),
    command("client|info", 2, "Describes the connection."),
    command("client|list", -2, "Describes all connections.").differs(THIS_NODE),
    command("client|kill", -3, "Closes connections.").differs(THIS_NODE),
    command("client|unblock", -3, "Ends the wait of a blocked connection.").differs(THIS_NODE),
    command("client|getname", 2, "Returns the name of the connection."),
    command("client|setname", 3, "Names the connection."),
    command("client|setinfo", 4, "Records the name or version of the client library."),
    command("client|no-evict", 3, "Exempts the connection from eviction.")
        .differs("Has no effect."),
    command("client|no-touch", 3, "Keeps the connection's reads from delaying evictions."),
    command("client|reply", 3, "Turns the connection's replies off or on.")
        .differs("Not in `MULTI`."),
    command("client|tracking", -3, "Turns client-side caching on or off.").differs(
        "Not with placement `key`, or in `MULTI`. `REDIRECT` needs the same node and user. `BCAST` \
         covers the databases that the connection selects.",
    ),
    command("client|caching", 3, "Says whether the keys of the next command are tracked."),
    command("client|trackinginfo", 2, "Returns the connection's tracking options."),
    command("client|getredir", 2, "Returns the connection that gets the invalidations."),
    help("client|help"),
];

const THIS_NODE: &str = "Covers this node only, and only the user's own unless it is an admin.";
const HELD_UP: &str = "Covers all nodes, and the commands that have held a database up for 10 ms.";
const NO_EVENTS: &str = "No events are recorded; see the node's metrics.";

pub(super) const SERVER: &[Command] = &[
    command("dbsize", 1, "Counts the keys of the database.")
        .reads()
        .differs("With placement `key`, it reads all keys, so its time grows with their number."),
    command("flushdb", -1, "Deletes all keys of the database.")
        .frees_space()
        .differs("`ASYNC` waits too. In a `MULTI`, the number of keys is limited by memory."),
    command("flushall", -1, "Deletes all keys of all databases.")
        .frees_space()
        .differs("One database after another. Other keyspaces are untouched."),
    command("info", -1, "Returns facts and statistics about the server.")
        .differs("A subset of the fields. The role is that of `ROLE`."),
    command("role", 1, "Returns the replication role.")
        .differs("`master`, unless discovery leads clients away from the node."),
    command("time", 1, "Returns the server's time."),
    command("lastsave", 1, "Returns when data was last saved.")
        .differs("The current time, because every write is stored before it is acknowledged."),
    command("config", -2, "Reads and changes settings."),
    command("config|get", -3, "Returns the settings that match patterns.")
        .differs("Only the settings that clients and tools ask for."),
    command("config|set", -4, "Changes settings.").differs(
        "Only `maxmemory`, `maxmemory-policy` and `notify-keyspace-events`. Each holds for all \
         databases, unless it is refused. Not with placement `key`.",
    ),
    help("config|help"),
    command("slowlog", -2, "Inspects the log of slow commands."),
    command("slowlog|get", -2, "Returns the latest slow commands.").differs(HELD_UP),
    command("slowlog|len", 2, "Counts the logged slow commands.").differs(HELD_UP),
    command("slowlog|reset", 2, "Empties the log of slow commands.").differs(HELD_UP),
    help("slowlog|help"),
    command("latency", -2, "Inspects latency events."),
    command("latency|latest", 2, "Returns the latest latency events.").differs(NO_EVENTS),
    command("latency|history", 3, "Returns the samples of an event.").differs(NO_EVENTS),
    command("latency|histogram", -2, "Returns latencies by command.").differs(NO_EVENTS),
    command("latency|doctor", 2, "Returns a report on latency.").differs(NO_EVENTS),
    command("latency|reset", -2, "Forgets latency events.").differs(NO_EVENTS),
    help("latency|help"),
    command("acl", -2, "Inspects the connection's identity."),
    command("acl|whoami", 2, "Returns the name of the connection's user."),
    help("acl|help"),
    command("module", -2, "Inspects modules."),
    command("module|list", 2, "Returns an empty list, because there are no modules."),
    help("module|help"),
    command("memory", -2, "Inspects the size of keys."),
    help("memory|help"),
];

const PUBLISH: &str = "Needs the right `write`. In a script or `MULTI` on a journal, it counts \
                       only the leader's subscribers. With placement `key`, not in scripts.";

pub(super) const PUB_SUB: &[Command] = &[
    command("publish", 3, "Sends a message to a channel.").frees_space().differs(PUBLISH),
    command("spublish", 3, "Sends a message to a shard channel.")
        .frees_space()
        .differs("As for `PUBLISH`."),
    command("subscribe", -2, "Subscribes to channels."),
    command("psubscribe", -2, "Subscribes to the channels that match patterns."),
    command("ssubscribe", -2, "Subscribes to shard channels."),
    command("unsubscribe", -1, "Ends subscriptions to channels."),
    command("punsubscribe", -1, "Ends subscriptions to patterns."),
    command("sunsubscribe", -1, "Ends subscriptions to shard channels."),
    command("pubsub", -2, "Inspects the subscriptions on all nodes."),
    command("pubsub|channels", -2, "Lists the channels that have subscribers."),
    command("pubsub|numsub", -2, "Counts the subscribers of channels."),
    command("pubsub|numpat", 2, "Counts the patterns that have subscribers."),
    command("pubsub|shardchannels", -2, "Lists the shard channels that have subscribers."),
    command("pubsub|shardnumsub", -2, "Counts the subscribers of shard channels."),
    help("pubsub|help"),
];

const fn command(name: &'static str, arity: i8, summary: &'static str) -> Command {
    Command::new(name, arity, Action::FrontEnd, summary)
}

pub(crate) const fn help(name: &'static str) -> Command {
    Command::new(name, 2, Action::Help, "Lists the subcommands.")
}

fn ping(args: &[Bytes]) -> Result<Reply, Error> {
    match args {
        [_] => Ok(Reply::Status("PONG".into())),
        [_, _] => echo(args),
        _ => Err(Error::arity("ping")),
    }
}

fn echo(args: &[Bytes]) -> Result<Reply, Error> {
    Ok(Reply::Bulk(args[1].clone()))
}
