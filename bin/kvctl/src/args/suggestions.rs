//! Suggestions for commands and flags that users know from redis-cli, etcdctl, nodetool and cqlsh.
//! clap suggests by spelling, which would turn `set` into `get`.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Commands of other tools, in lower case, and their kvctl equivalents.
const COMMANDS: &[(&[&str], &str)] = &[
    (&["set", "mset", "write", "insert", "update"], "kvctl put KEY VALUE"),
    (&["setex", "psetex", "expire", "lease"], "kvctl put KEY VALUE --ttl DURATION"),
    (&["setnx", "msetnx"], "kvctl cas KEY --absent --set VALUE"),
    (&["multi", "exec", "begin", "transaction"], "kvctl txn FILE"),
    (&["getset", "swap"], "kvctl cas KEY --expect VALUE --set VALUE"),
    (&["getdel"], "kvctl cas KEY --expect VALUE --delete"),
    (&["incrby", "decrby", "increment", "decrement"], "kvctl incr KEY AMOUNT"),
    (&["decr"], "kvctl incr KEY -1"),
    (&["elect", "redlock", "flock", "unlock"], "kvctl lock NAME -- COMMAND"),
    (&["mget", "exists", "fetch", "read", "select"], "kvctl get KEY"),
    (&["ttl", "pttl"], "kvctl get KEY -o json"),
    (&["delete", "unlink", "rm"], "kvctl del KEY"),
    (&["keys", "ls", "list"], "kvctl scan --keys-only"),
    (&["dbsize"], "kvctl count"),
    (&["flushdb", "flushall", "truncate"], "kvctl keyspace truncate NAME"),
    (&["ping", "endpoint", "alarm", "check"], "kvctl health"),
    (&["info", "gossipinfo", "stats"], "kvctl status"),
    (&["member", "members", "nodes"], "kvctl node list"),
    (&["config", "contexts", "use-context"], "kvctl context list"),
    (&["monitor"], "kvctl status --watch"),
    (&["describecluster", "role"], "kvctl cluster show"),
    (&["describering"], "kvctl ring"),
    (&["getendpoints", "keyslot"], "kvctl ring KEY"),
    (&["decommission", "drain", "leave"], "kvctl node leave NAME"),
    (&["removenode", "assassinate", "forget"], "kvctl node remove --lost NAME"),
    (&["join", "bootstrap", "meet"], "kvctl node add NAME"),
    (&["netstats", "rebalance"], "kvctl layout show"),
    (&["setstreamthroughput"], "kvctl layout rate SIZE"),
    (&["scrub", "hashkv"], "kvctl verify"),
    (&["defrag", "garbagecollect", "cleanup", "vacuum"], "kvctl compact"),
    (&["statushandoff", "listpendinghints"], "kvctl hints"),
    (&["save", "bgsave", "snapshot"], "kvctl backup create LOCATION"),
    (&["listsnapshots", "snapshots", "backups"], "kvctl backup list LOCATION"),
    (&["clearsnapshot"], "kvctl backup prune LOCATION --keep 1"),
    (&["dump"], "kvctl export FILE"),
    (&["load", "sstableloader"], "kvctl import FILE"),
    (&["acl", "users", "roles"], "kvctl user list"),
    (&["auth", "login"], "kvctl whoami --token-file FILE"),
    (&["keyspaces", "describe", "tablestats", "cfstats"], "kvctl keyspace list"),
];

/// Flags of other tools, and their kvctl equivalents.
const FLAGS: &[(&[&str], &str)] = &[
    (
        &["--consistency", "--consistency-level", "--level", "--cl"],
        "pass -r LEVEL for reads or -w LEVEL for writes, and --strict or --sloppy",
    ),
    (&["--host", "--port", "--endpoints", "--url", "-p", "-u"], "pass -e HOST:PORT"),
    (&["--prefix"], "to read all keys with a prefix, use `kvctl scan --prefix PREFIX`"),
    (&["--keys-only"], "to list keys, use `kvctl scan --keys-only`"),
    (&["--from-key"], "to read keys in order, use `kvctl range --from KEY`"),
    (&["--nx", "--if-not-exists"], "use `kvctl cas KEY --absent --set VALUE`"),
    (&["--write-out", "--json"], "pass -o json"),
    (&["--db", "--database", "-n"], "pass -k KEYSPACE"),
    (
        &["--token", "--password", "--pass", "--user", "-a"],
        "pass --token-file FILE, or set KVORUM_TOKEN",
    ),
    (&["--cacert", "--ca", "--ssl"], "pass --tls-ca FILE"),
    (
        &["--cert", "--tls-cert", "--tls-key"],
        "pass --tls-client-cert FILE and --tls-client-key FILE",
    ),
    (&["--command-timeout", "--dial-timeout"], "pass --timeout DURATION"),
];

/// Replaces clap's suggestion where the unknown word is known from another tool.
pub(super) fn improve(error: clap::Error, definition: &clap::Command) -> clap::Error {
    let word = |kind| match error.get(kind) {
        Some(ContextValue::String(word)) => Some(word.as_str()),
        _ => None,
    };
    let message = match error.kind() {
        ErrorKind::InvalidSubcommand => word(ContextKind::InvalidSubcommand).and_then(|word| {
            let command = command_for(&word.to_lowercase(), definition, &error)?;
            Some(format!("unrecognized subcommand '{word}'; use `{command}`"))
        }),
        ErrorKind::UnknownArgument => word(ContextKind::InvalidArg).and_then(|word| {
            Some(format!("unexpected argument '{word}' found; {}", look_up(FLAGS, word)?))
        }),
        _ => None,
    };
    match message {
        Some(message) => clap::Error::raw(error.kind(), message),
        None => error,
    }
}

fn command_for(word: &str, definition: &clap::Command, error: &clap::Error) -> Option<String> {
    let usage = error.get(ContextKind::Usage).map_or_default(ToString::to_string);
    let group = usage.split_whitespace().find_map(|word| definition.find_subcommand(word));
    let known = look_up(COMMANDS, word).map(str::to_owned);
    match group {
        Some(group) if group.get_name() == "backup" && word == "restore" => {
            Some("kvctl restore LOCATION".to_owned())
        }
        // `kvctl keyspace ls` must not suggest `scan`.
        Some(group) => known.filter(|it| it.split(' ').nth(1) == Some(group.get_name())),
        None => known.or_else(|| definition.find_subcommand(word).map(|_| format!("kvctl {word}"))),
    }
}

fn look_up(table: &[(&[&str], &'static str)], word: &str) -> Option<&'static str> {
    table.iter().find(|(words, _)| words.contains(&word)).map(|(_, advice)| *advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<(), String> {
        let words = line.split(' ').map(Into::into);
        crate::args::parse(words).map(drop).map_err(|error| error.to_string())
    }

    #[test]
    fn commands_of_other_tools_suggest_the_kvctl_equivalent() {
        for (line, advice) in [
            ("kvctl set k v", "`kvctl put KEY VALUE`"),
            ("kvctl GET k", "`kvctl get`"),
            ("kvctl SETNX k v", "`kvctl cas KEY --absent --set VALUE`"),
            ("kvctl INCR k", "`kvctl incr`"),
            ("kvctl PING", "`kvctl health`"),
            ("kvctl -k a keys *", "`kvctl scan --keys-only`"),
            ("kvctl node decommission n3", "`kvctl node leave NAME`"),
            ("kvctl get k --consistency quorum", "-r LEVEL"),
            ("kvctl put k v --consistency=all", "-w LEVEL"),
            ("kvctl get --prefix a", "`kvctl scan --prefix PREFIX`"),
            ("kvctl --endpoints a:1 status", "-e HOST:PORT"),
            ("kvctl BGSAVE", "`kvctl backup create LOCATION`"),
            ("kvctl backup restore here", "`kvctl restore LOCATION`"),
            ("kvctl statsu", "'status'"),
        ] {
            let message = parse(line).unwrap_err();
            assert!(message.contains(advice), "{line}: {message}");
        }
        assert!(!parse("kvctl keyspace ls").unwrap_err().contains("scan"));
    }

    #[test]
    fn every_suggested_command_is_valid() {
        for (_, command) in COMMANDS {
            let line = command.replace("DURATION", "1s").replace("SIZE", "1MiB");
            let line = line.replace("AMOUNT", "5");
            assert_eq!(parse(&line), Ok(()), "{command}");
        }
    }
}
