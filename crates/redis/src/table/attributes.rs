//! The columns of the command table by which a front end treats commands alike.

use super::Command;

/// A property that several commands share. Only for Kvorum's own crates: it may change at any time.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Attribute {
    /// It runs a script.
    Script,
    /// It names its script by the digest.
    ByDigest,
    /// It reads the keys of a whole database.
    ListsKeys,
    /// It deletes all keys of one database, or of all.
    Flushes,
    /// It works on each of its keys separately.
    PerKey,
    /// It replaces strings.
    Stores,
    /// It deletes its keys, of any type.
    Deletes,
    /// It needs only the existence, type and expiry of its keys.
    IgnoresValues,
    /// It adds to a number in a string.
    Increments,
    /// It never removes or overwrites what another client has written.
    OnlyAdds,
    /// It removes its first key, and writes the second.
    Renames,
    /// Its destination is its second argument, and not the first.
    WritesSecondArgument,
    /// It is a write that replies with the old value.
    ReturnsValue,
    /// It replies with an element for each key.
    ReturnsEachKey,
    /// It replies with the number of its keys that exist.
    ReturnsKeyCount,
    /// It replies with a time, or with -2 for a missing key.
    ReturnsExpiry,
    /// It replies with a position, which may be 0.
    ReturnsPosition,
    /// It sends a message.
    Publishes,
    /// It begins subscriptions.
    Subscribes,
    /// It ends subscriptions.
    Unsubscribes,
    /// Its arguments are the channels whose subscribers it counts.
    CountsSubscribers,
    /// It concerns patterns instead of channels.
    OfPatterns,
    /// It concerns shard channels.
    OfShardChannels,
    /// A subscriber may send it in RESP2, although it changes no subscription.
    AllowedForSubscriber,
    /// A Sentinel serves it, although it changes no subscription.
    AllowedOnSentinel,
    /// It may change the connection's user.
    LogsIn,
    /// It runs at once between `MULTI` and `EXEC`.
    NeverQueued,
    /// It touches no data, and its reply is about as short as its request.
    Trivial,
    /// It touches no key, but may need other nodes.
    NeedsCluster,
    /// In a transaction it runs before the commands on data, which may need its effect.
    RunsFirst,
    /// The request metrics count it as an update, even if it is no write.
    CountsAsUpdate,
    /// It is a write that only moves data, changes its lifetime, or notes who has received it.
    AddsNoData,
    /// Redis does not let a script call it.
    NeverInScript,
    /// Its destination is its last key, and not the first.
    WritesLastKey,
    /// It looks its key up before it checks its options, so even a failure can be a miss.
    MissesBeforeParsing,
    /// It looks at a key without using it, and so does not delay its eviction.
    NoUse,
    /// Its handler needs the time since the last use of its key.
    NeedsIdleTime,
    /// It stores its second or third argument as the string of its only key.
    StoresSecond,
    StoresThird,
    /// It stores the argument after each key as that key's string.
    StoresPairs,
    /// It stores, returns or keeps the strings of its keys whole, and never looks into one.
    KeepsStringsWhole,
    /// It reads keys that are not among its arguments.
    FindsKeys,
    /// It adds elements to its only key, for which blocked clients may be waiting.
    Pushes,
    /// It replies with the string of its only key, and does nothing else.
    OnlyGets,
    /// It changes how later commands are answered, which it could not do within a transaction.
    NeverInTransaction,
    /// `CLIENT CACHING` applies to the command after it instead.
    KeepsCaching,
    /// It changes nothing but the connection, and later commands depend on that change.
    PreparesConnection,
}

/// The commands with each attribute. Subcommands have those of their parent too.
const COLUMNS: &[(Attribute, &str)] = &[
    (Attribute::NoUse, "exists type ttl pttl expiretime pexpiretime object memory"),
    (Attribute::NeedsIdleTime, "object|idletime"),
    (Attribute::StoresSecond, "set setnx getset"),
    (Attribute::StoresThird, "setex psetex"),
    (Attribute::StoresPairs, "mset msetnx"),
    (
        Attribute::KeepsStringsWhole,
        "set setex psetex setnx getset mset msetnx get getex getdel mget",
    ),
    (Attribute::KeepsStringsWhole, "expire pexpire expireat pexpireat persist"),
    (Attribute::FindsKeys, "sort sort_ro eval evalsha eval_ro evalsha_ro"),
    (Attribute::Pushes, "lpush rpush zadd xadd"),
    (Attribute::OnlyGets, "get"),
    (Attribute::NeverInTransaction, "auth hello client|reply client|tracking"),
    (Attribute::KeepsCaching, "client multi"),
    (Attribute::PreparesConnection, "auth hello select reset client|reply"),
    (Attribute::PreparesConnection, "multi exec discard unwatch"),
    (Attribute::Script, "eval evalsha eval_ro evalsha_ro"),
    (Attribute::ByDigest, "evalsha evalsha_ro"),
    (Attribute::ListsKeys, "keys scan dbsize randomkey"),
    (Attribute::Flushes, "flushdb flushall"),
    (Attribute::PerKey, "mget mset del unlink exists touch"),
    (Attribute::Stores, "set setex psetex setnx mset msetnx"),
    (Attribute::Deletes, "del unlink getdel"),
    (Attribute::IgnoresValues, "del unlink exists touch type ttl pttl expiretime pexpiretime"),
    (Attribute::Increments, "incr incrby incrbyfloat decr decrby"),
    (Attribute::OnlyAdds, "incr incrby incrbyfloat decr decrby hincrby hincrbyfloat zincrby"),
    (Attribute::OnlyAdds, "append sadd lpush rpush setnx hsetnx"),
    (Attribute::Renames, "rename renamenx"),
    (Attribute::WritesSecondArgument, "copy bitop"),
    (Attribute::WritesLastKey, "georadius georadiusbymember"),
    (Attribute::MissesBeforeParsing, "xautoclaim xclaim xinfo"),
    (Attribute::MissesBeforeParsing, "geosearch georadius_ro georadiusbymember_ro"),
    (Attribute::ReturnsValue, "getdel getex getset"),
    (Attribute::ReturnsEachKey, "mget"),
    (Attribute::ReturnsKeyCount, "exists touch"),
    (Attribute::ReturnsExpiry, "ttl pttl expiretime pexpiretime"),
    (Attribute::ReturnsPosition, "zrank zrevrank lpos bitpos"),
    (Attribute::Publishes, "publish spublish"),
    (Attribute::Subscribes, "subscribe psubscribe ssubscribe"),
    (Attribute::Unsubscribes, "unsubscribe punsubscribe sunsubscribe"),
    (Attribute::CountsSubscribers, "pubsub|numsub pubsub|shardnumsub"),
    (Attribute::OfPatterns, "psubscribe punsubscribe pubsub|numpat"),
    (Attribute::OfShardChannels, "spublish ssubscribe sunsubscribe"),
    (Attribute::OfShardChannels, "pubsub|shardchannels pubsub|shardnumsub"),
    (Attribute::AllowedForSubscriber, "ping quit reset"),
    (Attribute::AllowedOnSentinel, "ping auth hello quit reset client command info role acl"),
    (Attribute::LogsIn, "auth hello"),
    (Attribute::NeverQueued, "exec discard multi watch quit reset"),
    (Attribute::Trivial, "ping echo select unwatch time"),
    (Attribute::NeedsCluster, "script pubsub config|set"),
    (Attribute::RunsFirst, "script pubsub"),
    (Attribute::CountsAsUpdate, "exec script config|set"),
    (Attribute::AddsNoData, "expire pexpire expireat pexpireat persist getex rename renamenx"),
    (Attribute::AddsNoData, "lmove blmove rpoplpush brpoplpush smove"),
    (Attribute::AddsNoData, "xreadgroup xclaim xautoclaim xgroup|setid"),
    (Attribute::NeverInScript, "auth hello quit reset multi exec discard watch unwatch wait role"),
    (Attribute::NeverInScript, "eval evalsha eval_ro evalsha_ro script client config acl module"),
    (Attribute::NeverInScript, "subscribe psubscribe ssubscribe latency waitaof"),
    (Attribute::NeverInScript, "unsubscribe punsubscribe sunsubscribe"),
];

impl Command {
    #[doc(hidden)]
    #[must_use]
    pub fn has(&self, attribute: Attribute) -> bool {
        self.attributes & bit(attribute) != 0
    }
}

pub(super) fn assign(commands: &mut [Command]) {
    for (attribute, names) in COLUMNS {
        for name in names.split(' ') {
            let mut is_known = false;
            for command in &mut *commands {
                let rest = command.name.strip_prefix(name);
                if rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|')) {
                    command.attributes |= bit(*attribute);
                    is_known = true;
                }
            }
            assert!(is_known, "`{name}` has an attribute, but no row in the table");
        }
    }
}

fn bit(attribute: Attribute) -> u64 {
    1 << attribute as u32
}
