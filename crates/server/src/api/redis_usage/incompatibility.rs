//! The kinds of requests that Redis serves, and that Kvorum refuses or runs without atomicity.
//!
//! A refusal is recognised by its text, because that is all that comes back from a key's leader or
//! from a script. The process tests `redis::usage` hold these phrases to the real errors. A
//! refusal also stops its transaction, whereas an error that Redis would return does not.

/// A longer error is a script's own, and is not searched.
const MAX_ERROR_BYTES: usize = 2048;
/// Client libraries try this on each connection, and Redis 7.0 refuses it too.
const HARMLESS: &str = "ERR unknown subcommand 'maint_notifications'. Try CLIENT HELP.";

#[derive(Debug)]
pub(crate) struct Incompatibility {
    /// The label in metrics and JSON, which never changes.
    pub(crate) kind: &'static str,
    pub(crate) description: &'static str,
    pub(crate) remedy: &'static str,
    /// An error that contains one of these is of this kind.
    phrases: &'static [&'static str],
}

impl Incompatibility {
    pub(crate) const NON_ATOMIC_TRANSACTION: Self = Self {
        kind: "non_atomic_transaction",
        description: "transactions that were atomic for each key only",
        remedy: "if the keys must change together, keep their values in one key, such as a hash; \
                 `--redis-single-key-transactions` refuses such transactions",
        phrases: &[],
    };
    pub(crate) const NON_ATOMIC_WRITE: Self = Self {
        kind: "non_atomic_write",
        description: "multi-key writes that were atomic for each key only",
        remedy: "if the keys of a command such as MSET, DEL or RENAME must change together, keep \
                 their values in one key, such as a hash",
        phrases: &[],
    };
    const UNSUPPORTED_IN_SCRIPT: Self = Self {
        kind: "unsupported_in_script",
        description: "scripts that called an unsupported command or function",
        remedy: "do that step in the application",
        phrases: &[
            "is not allowed from script",
            "Unknown Redis command called from script",
            "is not supported; use the default settings",
            "nonexistent global variable 'load'",
            "nonexistent global variable 'loadstring'",
        ],
    };

    /// The kind of an error reply; `None` for a client's mistake, or a failure of the cluster.
    pub(crate) fn of(error: &str) -> Option<&'static Self> {
        if error.len() > MAX_ERROR_BYTES || error.eq_ignore_ascii_case(HARMLESS) {
            return None;
        }
        if unsupported_in_script(error).is_some() {
            return Some(&Self::UNSUPPORTED_IN_SCRIPT);
        }
        ALL.iter().find(|kind| kind.phrases.iter().any(|phrase| error.contains(phrase)))
    }
}

/// The unsupported command that has ended a script with this error, such as `CONFIG SET`.
pub(super) fn unsupported_in_script(error: &str) -> Option<&str> {
    let (command, rest) = error.strip_prefix("ERR ")?.split_once(" is not supported: ")?;
    rest.contains("@user_script").then_some(command)
}

/// The first match wins, so errors that quote a client's input or another error come first.
pub(super) const ALL: &[Incompatibility] = &[
    Incompatibility::NON_ATOMIC_TRANSACTION,
    Incompatibility::NON_ATOMIC_WRITE,
    Incompatibility::UNSUPPORTED_IN_SCRIPT,
    Incompatibility {
        kind: "unsupported_command",
        description: "commands refused as unknown or unsupported",
        remedy: "use the alternative that the error names, or keep that feature on Redis",
        phrases: &[
            " is not supported: ",
            "ERR unknown command ",
            "ERR unknown subcommand '",
            "not allowed inside a transaction",
        ],
    },
    Incompatibility {
        kind: "multi_key_script",
        description: "scripts refused for touching a second key",
        remedy: "keep the values in one key, such as a hash, or use one script for each key",
        phrases: &["a script can touch only one key"],
    },
    Incompatibility {
        kind: "multi_key_watch",
        description: "uses of WATCH refused for involving a second key",
        remedy: "watch and change one key, such as a hash that has all the values",
        phrases: &["WATCH supports one key", "can touch only the watched key"],
    },
    Incompatibility {
        kind: "multi_key_transaction",
        description: "transactions refused for touching a second key",
        remedy: "use one transaction for each key, or drop `--redis-single-key-transactions`",
        phrases: &["--redis-single-key-transactions"],
    },
    Incompatibility {
        kind: "multi_key_interrupted",
        description: "multi-key requests that were refused, lost a race or ran in part",
        remedy: "the error says what was applied; keep values that change together in one key",
        phrases: &["not atomic across keys", "has run only in part"],
    },
    Incompatibility {
        kind: "key_size",
        description: "writes refused for an empty or too long key",
        remedy: "use keys of 1 to 1,024 bytes, for example by hashing longer ones",
        phrases: &["the key is empty", "use a shorter key"],
    },
    Incompatibility {
        kind: "value_size",
        description: "writes refused for too large a value or collection",
        remedy: "compress the value, or split it over several keys; a key and its value must fit \
                 the database's `--max-pair`, which is at most 1 MiB",
        phrases: &["max-pair"],
    },
    Incompatibility {
        kind: "request_size",
        description: "requests refused for their size",
        remedy: "send fewer or shorter arguments in one command",
        phrases: &["the request is too large", "commands at a time", "cannot be longer than"],
    },
    Incompatibility {
        kind: "transaction_size",
        description: "transactions refused for their size",
        remedy: "split the transaction, or send a pipeline without MULTI",
        phrases: &["the transaction exceeds the limit"],
    },
    Incompatibility {
        kind: "reply_size",
        description: "commands that read or returned too much",
        remedy: "ask for fewer keys or elements at a time",
        phrases: &["the reply would "],
    },
    Incompatibility {
        kind: "script_limit",
        description: "scripts beyond a limit on size, time or memory",
        remedy: "do less in one call, and pass data as arguments",
        phrases: &[
            "the script exceeded its",
            "pass data as arguments",
            "reached lua stack limit",
            "pattern too complex",
        ],
    },
    Incompatibility {
        kind: "work_limit",
        description: "commands refused for taking too much work or time",
        remedy: "use smaller values, counts or patterns, above all on busy keys, and SCAN instead \
                 of KEYS",
        phrases: &[
            "needs more work than",
            "LCS allows at most",
            "name each key once",
            "takes too long to match",
            "the keys cannot be read within",
            "other clients keep changing the key",
        ],
    },
    Incompatibility {
        kind: "memory",
        description: "requests refused for lack of memory",
        remedy: "send smaller requests and shorter pipelines, or raise `--memory`",
        phrases: &["--memory"],
    },
];
