//! How Redis commands appear in the request metrics. A command on data counts once, by its reply,
//! however many requests and retries it takes. Commands on the connection or server do not count.

use bytes::Bytes;
use kvorum_redis::{Command, Group, Reply};

use crate::api::database::Database;
use crate::api::{Lookups, data};
use crate::runtime::usage::{Operation, Outcome};

/// `None` for a command that is not counted.
pub(super) fn operation(command: &Command) -> Option<Operation> {
    Some(match command.base_name() {
        "set" | "setex" | "psetex" | "setnx" | "mset" | "msetnx" => Operation::Put,
        "del" | "unlink" => Operation::Delete,
        "scan" | "keys" | "dbsize" | "randomkey" => Operation::Scan,
        "incr" | "incrby" | "incrbyfloat" | "decr" | "decrby" => Operation::Increment,
        "eval" | "evalsha" | "exec" | "script" => Operation::Update,
        "config" if command.name() == "config|set" => Operation::Update,
        "eval_ro" | "evalsha_ro" | "watch" => Operation::Get,
        _ if command.is_write() => Operation::Update,
        _ if command.is_read() => Operation::Get,
        _ => return None,
    })
}

pub(super) fn operation_of(args: &[Bytes]) -> Option<Operation> {
    operation(Command::find(args.first()?)?)
}

/// `unavailable` is the outcome of `TRYAGAIN`, which does not tell its cause.
pub(super) fn outcome(reply: &Reply, unavailable: Outcome) -> Outcome {
    let Reply::Error(error) = reply else { return Outcome::Ok };
    let text = error.as_str();
    // In Redis, the code of the reason follows these words.
    let text = text.strip_prefix("EXECABORT Transaction discarded because of: ").unwrap_or(text);
    match text.split_once(' ') {
        Some(("TRYAGAIN", _)) => unavailable,
        Some(("NOAUTH" | "NOPERM" | "OOM", _)) => Outcome::Rejected,
        _ if error.is_indeterminate() => Outcome::Indeterminate,
        _ => Outcome::Invalid,
    }
}

/// The hits and misses of a command that has succeeded on this many keys. They are told from the
/// reply, since a read may have run on another node.
pub(super) fn lookups(command: &Command, keys: usize, reply: &Reply) -> Lookups {
    let name = command.name();
    let is_read = command.is_read() || matches!(name, "getdel" | "getex" | "getset");
    if keys == 0 || !is_read || matches!(command.group(), Group::Scripting | Group::Transactions) {
        return Lookups::default();
    }
    let is_value = |reply: &&Reply| !matches!(reply, Reply::Null | Reply::NullArray);
    let of_keys = |hits: u64| Lookups { hits, misses: (keys as u64).saturating_sub(hits) };
    let is_hit = match reply {
        Reply::Array(values) if name == "mget" => {
            return of_keys(values.iter().filter(is_value).count() as u64);
        }
        Reply::Integer(number) => match name {
            "exists" | "touch" => return of_keys(number.unsigned_abs()),
            "ttl" | "pttl" | "expiretime" | "pexpiretime" => *number != -2,
            "zrank" | "zrevrank" | "lpos" | "bitpos" => *number >= 0,
            _ => *number != 0,
        },
        Reply::Status(kind) => kind != "none",
        Reply::Array(values) | Reply::Set(values) => values.iter().any(|value| is_value(&value)),
        Reply::Map(pairs) | Reply::Pairs(pairs) => !pairs.is_empty(),
        _ => is_value(&reply),
    };
    Lookups { hits: is_hit.into(), misses: (!is_hit).into() }
}

/// Counts a command that gets its reply without being run.
pub(super) fn count_unstarted(operation: Option<Operation>, database: u8, reply: &Reply) {
    if let Some(operation) = operation {
        let request = (operation, Some(Database::new(database).keyspace()));
        data::count_unstarted([request], outcome(reply, Outcome::Rejected));
    }
}

#[cfg(test)]
mod tests {
    use kvorum_redis::Error;

    use super::*;

    #[test]
    fn only_commands_on_data_have_an_operation() {
        for (name, expected) in [
            ("GET", Some(Operation::Get)),
            ("hgetall", Some(Operation::Get)),
            ("set", Some(Operation::Put)),
            ("unlink", Some(Operation::Delete)),
            ("keys", Some(Operation::Scan)),
            ("decrby", Some(Operation::Increment)),
            ("lpush", Some(Operation::Update)),
            ("evalsha", Some(Operation::Update)),
            ("ping", None),
            ("multi", None),
            ("info", None),
            ("no-such-command", None),
        ] {
            assert_eq!(operation_of(&[name.into()]), expected, "{name}");
        }
    }

    #[test]
    fn the_outcome_follows_the_error_code() {
        for (error, expected) in [
            ("WRONGTYPE Operation against a key", Outcome::Invalid),
            ("ERR syntax error", Outcome::Invalid),
            ("NOPERM permission denied", Outcome::Rejected),
            ("EXECABORT Transaction discarded because of: NOPERM no", Outcome::Rejected),
            ("OOM its disk is almost full", Outcome::Rejected),
            ("TRYAGAIN later", Outcome::TimedOut),
        ] {
            assert_eq!(outcome(&Error::new(error).into(), Outcome::TimedOut), expected, "{error}");
        }
        let unknown = Error::indeterminate("no answer").into();
        assert_eq!(outcome(&unknown, Outcome::TimedOut), Outcome::Indeterminate);
        assert_eq!(outcome(&Reply::NullArray, Outcome::TimedOut), Outcome::Ok);
    }
}
