//! The commands that are not sent, because Kvorum differs on purpose or timing decides the reply.

use std::ops::Range;

use bytes::Bytes;
use kvorum_redis::{Command, Route};

use super::grammar::{HYPERLOGLOG_KEYS, TAG};
use super::{Placement, is_keyword, name_of};

/// TTLs that outlast the test, even as milliseconds.
pub(super) const DISTANT: Range<usize> = 10_000_000..2_000_000_000;

pub(super) fn is_comparable(args: &[Bytes], placement: Placement) -> bool {
    let Ok(command) = Command::resolve(args) else { return true };
    let is_refused = match placement {
        Placement::Key => matches!(command.route(args), Route::Refused(_)),
        Placement::Tag => !command.keys(args).all(|key| key.starts_with(TAG.as_bytes())),
        Placement::Single | Placement::Range => false,
    };
    let waits_long = command
        .blocking(args)
        .is_some_and(|blocking| blocking.timeout.is_none_or(|timeout| timeout.as_secs() > 0));
    if is_refused || waits_long || command.keys(args).any(Bytes::is_empty) {
        return false;
    }
    let has = |keyword| args.iter().any(|arg| is_keyword(arg, keyword));
    match command.name() {
        // Redis would announce the expiry of a key that Kvorum has never stored.
        "set" if placement != Placement::Key && may_store_expired_key(args) => {
            !args.iter().any(|arg| is_short_ttl(arg))
        }
        // A pattern names keys of other slots.
        "sort" | "sort_ro" if placement == Placement::Tag => !has("by") && !has("get"),
        // Equal strings as weights leave the order open, as does a set that is not sorted.
        "sort" | "sort_ro" => args
            .windows(2)
            .all(|pair| !is_keyword(&pair[0], "by") || pair[1].contains(&b'*') && !has("alpha")),
        "setex" | "psetex" | "expire" | "pexpire" => !is_short_ttl(&args[2]),
        "set" | "getex" => !args.windows(2).any(|pair| {
            (is_keyword(&pair[0], "ex") || is_keyword(&pair[0], "px")) && is_short_ttl(&pair[1])
        }),
        // Kvorum limits a negative count, and Redis would fill its memory.
        "hrandfield" | "srandmember" | "zrandmember" => {
            args.get(2).and_then(|count| integer(count)) != Some(-i64::MAX)
        }
        // Redis 7.0 overflows: it negates this rank, and saturates these values at the maximum.
        "lpos" => !args.iter().any(|arg| integer(arg) == Some(i64::MIN)),
        "bitfield" => {
            let is_lowest = |arg: &Bytes| integer(arg).is_some_and(|value| value <= -i64::MAX);
            !has("sat")
                || !args.windows(4).any(|set| is_keyword(&set[0], "set") && is_lowest(&set[3]))
        }
        // Any other cursor has a meaning only for the server that returned it.
        "scan" | "sscan" => {
            let cursor = &args[cursor_position(args).unwrap()];
            cursor == "0" || cursor.iter().any(u8::is_ascii_alphabetic)
        }
        // Redis 7.2 truncates an index to 32 bits.
        "lset" => integer(&args[2]).is_none_or(|index| i32::try_from(index).is_ok()),
        "xclaim" | "xautoclaim" => !is_short_ttl(&args[4]),
        "xpending" => !has("idle") || !args.get(4).is_some_and(|idle| is_short_ttl(idle)),
        "pfadd" | "pfmerge" => is_among(&args[1], HYPERLOGLOG_KEYS),
        // Without a journal, a script has one key.
        "eval" | "eval_ro" | "evalsha" | "evalsha_ro" => {
            placement != Placement::Key || command.keys(args).count() <= 1
        }
        _ => true,
    }
}

/// Whether a journal can run a command together with others.
pub(super) fn is_atomic(args: &[Bytes], placement: Placement) -> bool {
    let spans_slots =
        placement == Placement::Tag && matches!(name_of(args), "keys" | "dbsize" | "randomkey");
    !spans_slots && Command::resolve(args).is_ok_and(|command| command.runs_in_database(args, 0))
}

/// Whether Redis may change a stream without ending a `WATCH` of it.
pub(super) fn escapes_watch(args: &[Bytes]) -> bool {
    let name = name_of(args);
    name.starts_with('x') && !matches!(name, "xadd" | "xdel" | "xtrim")
}

/// Whether a key has one of these names, after any tag.
pub(super) fn is_among(key: &[u8], names: [&str; 2]) -> bool {
    names.iter().any(|name| key.ends_with(name.as_bytes()))
}

/// Where the cursor is, if Kvorum and Redis may return different parts of a scan.
pub(super) fn cursor_position(args: &[Bytes]) -> Option<usize> {
    match name_of(args) {
        "scan" => Some(1),
        "sscan" => Some(2),
        _ => None,
    }
}

/// Whether Redis may store a key that has already expired. Until it is next read, that key counts
/// for `DBSIZE` and `WATCH`. Kvorum does not store it.
pub(super) fn may_store_expired_key(args: &[Bytes]) -> bool {
    let is_absolute = |arg: &Bytes| is_keyword(arg, "exat") || is_keyword(arg, "pxat");
    name_of(args) == "set" && args.iter().any(is_absolute)
}

fn is_short_ttl(arg: &[u8]) -> bool {
    integer(arg).is_some_and(|ttl| (1..DISTANT.start as i64).contains(&ttl))
}

fn integer(arg: &[u8]) -> Option<i64> {
    str::from_utf8(arg).ok()?.parse().ok()
}
