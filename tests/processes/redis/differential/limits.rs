//! The commands that are not sent, because Kvorum differs on purpose or timing decides the reply.

use std::ops::Range;

use bytes::Bytes;
use kvorum_redis::{Command, Route};

use super::{is_keyword, name_of};

/// TTLs that outlast the test, even as milliseconds.
pub(super) const DISTANT: Range<usize> = 10_000_000..2_000_000_000;

pub(super) fn is_comparable(args: &[Bytes]) -> bool {
    let Ok(command) = Command::resolve(args) else { return true };
    // Kvorum refuses atomic writes to several keys, and the empty key.
    if matches!(command.route(args), Route::Refused(_)) || command.keys(args).any(Bytes::is_empty) {
        return false;
    }
    match command.name() {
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
            !args.iter().any(|arg| is_keyword(arg, "sat"))
                || !args.windows(4).any(|set| is_keyword(&set[0], "set") && is_lowest(&set[3]))
        }
        // Any other cursor has a meaning only for the server that returned it.
        "scan" | "sscan" => {
            let cursor = &args[cursor_position(args).unwrap()];
            cursor == "0" || cursor.iter().any(u8::is_ascii_alphabetic)
        }
        // A script has one key.
        "eval" | "eval_ro" | "evalsha" | "evalsha_ro" => command.keys(args).count() <= 1,
        _ => true,
    }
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
