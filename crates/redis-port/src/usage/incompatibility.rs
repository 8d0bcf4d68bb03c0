//! The kinds of requests that Redis serves, and that Kvorum refuses or runs without atomicity.

use kvorum_redis::Reason;

#[derive(Debug)]
pub(crate) struct Incompatibility {
    /// The label in metrics and JSON, which never changes.
    pub(crate) kind: &'static str,
    pub(crate) description: &'static str,
    pub(crate) remedy: &'static str,
    /// `None` for requests that are not refused.
    reason: Option<Reason>,
}

impl Incompatibility {
    pub(crate) const NON_ATOMIC_TRANSACTION: Self = Self {
        kind: "non_atomic_transaction",
        description: "transactions that were atomic for each key only",
        remedy: "if the keys must change together, run \
                 `kvctl keyspace convert DB --placement single`; \
                 without `--redis-single-key-transactions false`, they are refused",
        reason: None,
    };
    pub(crate) const NON_ATOMIC_WRITE: Self = Self {
        kind: "non_atomic_write",
        description: "multi-key writes that were atomic for each key only",
        remedy: "if the keys of a command such as MSET, DEL or RENAME must change together, run \
                 `kvctl keyspace convert DB --placement single`",
        reason: None,
    };

    pub(super) fn of(reason: Reason) -> Option<&'static Self> {
        ALL.iter().find(|kind| kind.reason == Some(reason))
    }
}

pub(super) const ALL: &[Incompatibility] = &[
    Incompatibility::NON_ATOMIC_TRANSACTION,
    Incompatibility::NON_ATOMIC_WRITE,
    Incompatibility {
        kind: "unsupported_in_script",
        description: "scripts that called an unsupported command or function",
        remedy: "do that step in the application",
        reason: Some(Reason::UnsupportedInScript),
    },
    Incompatibility {
        kind: "unsupported_command",
        description: "commands refused as unknown or unsupported",
        remedy: "use the alternative that the error names, or keep that feature on Redis",
        reason: Some(Reason::UnsupportedCommand),
    },
    Incompatibility {
        kind: "multi_key_script",
        description: "scripts refused for touching a second key",
        remedy: "use one script for each key, or run \
                 `kvctl keyspace convert DB --placement single`",
        reason: Some(Reason::MultiKeyScript),
    },
    Incompatibility {
        kind: "multi_key_watch",
        description: "uses of WATCH refused for involving a second key",
        remedy: "watch and change one key, or run \
                 `kvctl keyspace convert DB --placement single`",
        reason: Some(Reason::MultiKeyWatch),
    },
    Incompatibility {
        kind: "multi_key_transaction",
        description: "transactions refused because they could not be atomic",
        remedy: "use one transaction for each database, key or {tag}, or run \
                 `kvctl keyspace convert DB --placement single`",
        reason: Some(Reason::MultiKeyTransaction),
    },
    Incompatibility {
        kind: "multi_key_interrupted",
        description: "multi-key requests that were refused, lost a race or ran in part",
        remedy: "the error says what was applied; keep values that change together in one key",
        reason: Some(Reason::MultiKeyInterrupted),
    },
    Incompatibility {
        kind: "key_size",
        description: "writes refused for an empty or too long key",
        remedy: "use keys of 1 to 1,024 bytes, for example by hashing longer ones",
        reason: Some(Reason::KeySize),
    },
    Incompatibility {
        kind: "value_size",
        description: "writes refused for too large a value or collection",
        remedy: "compress the value, or split it over several keys; a key and its value must fit \
                 the database's `--max-pair`, which is at most 1 MiB, unless `--max-value` allows \
                 a larger string",
        reason: Some(Reason::ValueSize),
    },
    Incompatibility {
        kind: "request_size",
        description: "requests refused for their size",
        remedy: "send fewer or shorter arguments in one command",
        reason: Some(Reason::RequestSize),
    },
    Incompatibility {
        kind: "transaction_size",
        description: "transactions refused for their size",
        remedy: "split the transaction, or send a pipeline without MULTI",
        reason: Some(Reason::TransactionSize),
    },
    Incompatibility {
        kind: "reply_size",
        description: "commands that read or returned too much",
        remedy: "ask for fewer keys or elements at a time",
        reason: Some(Reason::ReplySize),
    },
    Incompatibility {
        kind: "script_limit",
        description: "scripts beyond a limit on size, time or memory",
        remedy: "do less in one call, and pass data as arguments",
        reason: Some(Reason::ScriptLimit),
    },
    Incompatibility {
        kind: "work_limit",
        description: "commands refused for taking too much work or time",
        remedy: "use smaller values, counts or patterns, above all on busy keys, and SCAN instead \
                 of KEYS",
        reason: Some(Reason::WorkLimit),
    },
    Incompatibility {
        kind: "memory",
        description: "requests refused for lack of memory",
        remedy: "send smaller requests and shorter pipelines, or raise `--memory`",
        reason: Some(Reason::Memory),
    },
];
