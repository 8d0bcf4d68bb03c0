//! How Redis commands appear in the request metrics. A command on data counts once, by its reply,
//! however many requests and retries it takes. Commands on the connection or server do not count.

use bytes::Bytes;
use kvorum_frontend::{Operation, Outcome};
use kvorum_redis::{Attribute, Command, Group, Reply};

use super::Lookups;

/// `None` for a command that is not counted.
pub(crate) fn operation(command: &Command) -> Option<Operation> {
    let operation = if command.has(Attribute::Stores) {
        Operation::Put
    } else if command.has(Attribute::Deletes) && !command.has(Attribute::ReturnsValue) {
        Operation::Delete
    } else if command.has(Attribute::ListsKeys) {
        Operation::Scan
    } else if command.has(Attribute::Increments) {
        Operation::Increment
    } else if command.is_write() || command.has(Attribute::CountsAsUpdate) {
        Operation::Update
    } else if command.is_read() {
        Operation::Get
    } else {
        return None;
    };
    Some(operation)
}

pub(crate) fn operation_of(args: &[Bytes]) -> Option<Operation> {
    operation(Command::find(args.first()?)?)
}

/// `unavailable` is the outcome of `TRYAGAIN`, which does not tell its cause.
pub(crate) fn outcome(reply: &Reply, unavailable: Outcome) -> Outcome {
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
pub(crate) fn lookups(command: &Command, keys: usize, reply: &Reply) -> Lookups {
    let is_read = command.is_read() || command.has(Attribute::ReturnsValue);
    if keys == 0 || !is_read || matches!(command.group(), Group::Scripting | Group::Transactions) {
        return Lookups::default();
    }
    let is_value = |reply: &&Reply| !matches!(reply, Reply::Null | Reply::NullArray);
    let of_keys = |hits: u64| Lookups { hits, misses: (keys as u64).saturating_sub(hits) };
    let is_hit = match reply {
        Reply::Array(values) if command.has(Attribute::ReturnsEachKey) => {
            return of_keys(values.iter().filter(is_value).count() as u64);
        }
        Reply::Integer(count) if command.has(Attribute::ReturnsKeyCount) => {
            return of_keys(count.unsigned_abs());
        }
        Reply::Integer(time) if command.has(Attribute::ReturnsExpiry) => *time != -2,
        Reply::Integer(position) if command.has(Attribute::ReturnsPosition) => *position >= 0,
        Reply::Integer(number) => *number != 0,
        Reply::Status(kind) => kind != "none",
        Reply::Array(values) | Reply::Set(values) => values.iter().any(|value| is_value(&value)),
        Reply::Map(pairs) | Reply::Pairs(pairs) => !pairs.is_empty(),
        _ => is_value(&reply),
    };
    Lookups { hits: is_hit.into(), misses: (!is_hit).into() }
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
