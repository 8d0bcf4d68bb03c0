//! Decides what one replicated command means for the copy. Nothing here does I/O.
//!
//! A command is forwarded only if that gives the source's result. Otherwise the keys that it has
//! changed are marked as *stale*, and `reread.rs` copies them again.

#[cfg(test)]
mod tests;

use kvorum_client::Bytes;
use kvorum_redis::Command;
use kvorum_redis::number::{parse_float, parse_integer};

use super::decoder::{Loss, Received};

/// A script can pass about 7,500 arguments to one command.
const MAX_CALL_WORDS: usize = 4096;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Nothing,
    Select(u32),
    /// `MULTI` and `EXEC`.
    Begin,
    Commit,
    /// Calls in the selected database, and in that which `MOVE` or `COPY` names.
    Calls(Vec<Call>, Option<(u32, Call)>),
    FlushSelected,
    FlushAll,
    Functions,
    /// Only the source knows which keys the command has.
    Unknown,
    /// The keys that have changed cannot be known.
    CopyAgain,
}

/// One call of `apply.lua`. Without words, it marks its changed keys as stale.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) keys: Vec<(Role, Bytes)>,
    pub(super) words: Vec<Bytes>,
}

/// What a command does with a key. The values are the letters that `apply.lua` knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Role {
    /// The key stays as it is, but decides what the other keys get.
    Read = b'r',
    /// The key's new value depends on its old one.
    Updated = b'u',
    /// The key changes, and decides what the other keys get.
    Moved = b'm',
    /// The key's old value does not matter.
    Overwritten = b'o',
    /// The key has been read again, and stops being stale.
    Fresh = b'f',
}

impl Call {
    pub(super) fn stale(keys: impl IntoIterator<Item = Bytes>) -> Call {
        let keys = keys.into_iter().map(|key| (Role::Overwritten, key)).collect();
        Call { keys, words: Vec::new() }
    }

    /// Makes a key fresh with these words. Without any, its value has been stored in another way.
    pub(super) fn fresh(key: &Bytes, words: Vec<Bytes>) -> Call {
        Call { keys: vec![(Role::Fresh, key.clone())], words }
    }

    pub(super) fn delete(key: &Bytes) -> Call {
        Call::fresh(key, vec!["DEL".into(), key.clone()])
    }

    pub(super) fn changed_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter().filter(|(role, _)| *role != Role::Read).map(|(_, key)| key)
    }

    /// Leaves out the keys that are not copied. A command that has one cannot be forwarded.
    pub(super) fn restricted(self, is_copied: impl Fn(&[u8]) -> bool) -> Option<Call> {
        if self.keys.iter().all(|(_, key)| is_copied(key)) {
            return Some(self);
        }
        let stale = Call::stale(self.changed_keys().filter(|key| is_copied(key)).cloned());
        Some(stale).filter(|call| !call.keys.is_empty())
    }

    pub(super) fn size(&self) -> usize {
        let strings = self.keys.iter().map(|(_, key)| key).chain(&self.words);
        strings.map(|string| string.len() + size_of::<Bytes>()).sum()
    }
}

/// `now_ms` is the current time if the source has run the command within about a second.
pub(super) fn plan(Received { words, loss, .. }: &Received, now_ms: Option<u64>) -> Plan {
    let name = words[0].to_ascii_lowercase();
    match (&name[..], &words[1..]) {
        (b"ping" | b"replconf" | b"publish" | b"spublish" | b"script", _) => Plan::Nothing,
        (b"multi", _) => Plan::Begin,
        (b"exec", _) => Plan::Commit,
        (b"function", _) => Plan::Functions,
        (b"flushdb", _) => Plan::FlushSelected,
        (b"flushall", _) => Plan::FlushAll,
        (b"select", [number]) => database(number).map_or(Plan::CopyAgain, Plan::Select),
        // A script that is replicated as such can write undeclared keys. `RESTORE-ASKING` brings
        // a key from another primary, whose stream deletes that key at an unknown time.
        (b"eval" | b"evalsha" | b"swapdb" | b"restore-asking", _) => Plan::CopyAgain,
        (b"move", [key, number]) => {
            let delete = forward(b"del", vec!["DEL".into(), key.clone()], now_ms);
            to_database(number, key, vec![delete])
        }
        (b"copy", [_, destination, options @ ..]) if has_option(options, "db") => {
            let number = options.iter().skip_while(|word| !is(word, "db")).nth(1);
            number.map_or(Plan::CopyAgain, |number| to_database(number, destination, Vec::new()))
        }
        _ => plan_for_keys(&name, words, *loss, now_ms),
    }
}

fn to_database(number: &[u8], key: &Bytes, calls: Vec<Call>) -> Plan {
    match database(number) {
        Some(number) => Plan::Calls(calls, Some((number, Call::stale([key.clone()])))),
        None => Plan::CopyAgain,
    }
}

fn plan_for_keys(name: &[u8], words: &[Bytes], loss: Loss, now_ms: Option<u64>) -> Plan {
    let keys = keys_of(name, words);
    let calls = match loss {
        // The lost words may have had more keys, unless the command always has one.
        Loss::Words if keys.len() != 1 => return Plan::CopyAgain,
        _ if keys.is_empty() => return Plan::Unknown,
        Loss::Nothing => split(name, words).map(|part| forward(name, part, now_ms)).collect(),
        _ => vec![Call::stale(Call { keys, words: Vec::new() }.changed_keys().cloned())],
    };
    Plan::Calls(calls, None)
}

/// The keys of a command with their roles; none if the command is unknown.
fn keys_of(name: &[u8], words: &[Bytes]) -> Vec<(Role, Bytes)> {
    let Ok(command) = Command::resolve(words) else { return Vec::new() };
    let keys: Vec<_> = command.keys(words).cloned().collect();
    let keeps_state = || has_option(&words[3..], "xx") || has_option(&words[3..], "keepttl");
    let (first, others) = match name {
        b"set" if keeps_state() => (Role::Updated, Role::Updated),
        b"del" | b"unlink" | b"set" | b"setnx" | b"setex" | b"psetex" | b"mset" | b"msetnx"
        | b"getset" | b"getdel" | b"restore" => (Role::Overwritten, Role::Overwritten),
        b"rename" | b"renamenx" => (Role::Moved, Role::Overwritten),
        b"lmove" | b"rpoplpush" | b"smove" => (Role::Moved, Role::Updated),
        b"copy" | b"sort" | b"georadius" | b"georadiusbymember" => (Role::Read, Role::Overwritten),
        b"bitop" | b"pfmerge" | b"geosearchstore" | b"sdiffstore" | b"sinterstore"
        | b"sunionstore" | b"zdiffstore" | b"zinterstore" | b"zunionstore" | b"zrangestore" => {
            (Role::Overwritten, Role::Read)
        }
        _ if keys.len() == 1 => (Role::Updated, Role::Updated),
        _ => (Role::Moved, Role::Moved),
    };
    std::iter::once(first).chain(std::iter::repeat(others)).zip(keys).collect()
}

/// Divides a long command into several with the same effect, if it treats its elements one by one.
fn split(name: &[u8], words: &[Bytes]) -> impl Iterator<Item = Vec<Bytes>> {
    let fixed = match name {
        _ if words.len() <= MAX_CALL_WORDS => words.len(),
        b"del" | b"unlink" | b"mset" | b"msetnx" => 1,
        b"lpush" | b"rpush" | b"sadd" | b"srem" | b"hset" | b"hmset" | b"hdel" | b"zrem"
        | b"xdel" => 2,
        b"zadd" => 2 + words[2..].iter().take_while(|word| parse_float(word).is_err()).count(),
        b"xack" => 3,
        _ => words.len(),
    };
    let (start, elements) = words.split_at(fixed);
    // An even number, which keeps pairs together.
    let parts = elements.chunks(MAX_CALL_WORDS / 2).map(move |part| [start, part].concat());
    let whole = elements.is_empty().then(|| start.to_vec());
    parts.chain(whole)
}

fn forward(name: &[u8], words: Vec<Bytes>, now_ms: Option<u64>) -> Call {
    let keys = keys_of(name, &words);
    match equivalent(name, words, now_ms).filter(|words| words.len() <= MAX_CALL_WORDS) {
        Some(words) => Call { keys, words },
        None => Call::stale(Call { keys, words: Vec::new() }.changed_keys().cloned()),
    }
}

/// A command that has the same effect here as `words` had on the source, if there is one.
fn equivalent(name: &[u8], mut words: Vec<Bytes>, now_ms: Option<u64>) -> Option<Vec<Bytes>> {
    // Redis 6 replicates TTLs as they were given, and they would start late.
    let deadline = |ttl: &Bytes, unit_ms: i64| {
        let ttl_ms = parse_integer(ttl).ok()?.checked_mul(unit_ms)?;
        Some(Bytes::from(now_ms?.checked_add_signed(ttl_ms)?.to_string()))
    };
    match name {
        // These read undeclared keys, or their results depend on details of an implementation.
        b"sort" | b"georadius" | b"georadiusbymember" | b"geosearchstore" | b"pfadd"
        | b"pfcount" | b"pfmerge" | b"restore" => return None,
        // These have succeeded on the source, and must not fail because of a stale key.
        b"msetnx" => words[0] = "MSET".into(),
        b"renamenx" => words[0] = "RENAME".into(),
        b"expire" | b"pexpire" => {
            words[0] = "PEXPIREAT".into();
            words[2] = deadline(&words[2], if name == b"expire" { 1000 } else { 1 })?;
        }
        b"setex" | b"psetex" => {
            let at = deadline(&words[2], if name == b"setex" { 1000 } else { 1 })?;
            words = vec!["SET".into(), words[1].clone(), words[3].clone(), "PXAT".into(), at];
        }
        b"set" => {
            let is_ttl = |index: &usize| is(&words[*index], "ex") || is(&words[*index], "px");
            if let Some(index) = (3..words.len() - 1).find(is_ttl) {
                let unit_ms = if is(&words[index], "ex") { 1000 } else { 1 };
                words[index + 1] = deadline(&words[index + 1], unit_ms)?;
                words[index] = "PXAT".into();
            }
        }
        b"xadd" | b"xtrim" => return with_exact_trim(words),
        _ => {}
    }
    Some(words)
}

/// Redis replaces an approximate trim by the exact one that it has made. It leaves the `LIMIT`,
/// which its replicas ignore, and which an exact trim must not have.
fn with_exact_trim(mut words: Vec<Bytes>) -> Option<Vec<Bytes>> {
    let mut index = 2;
    while let [option, value, ..] = words.get(index..).unwrap_or_default() {
        if is(option, "nomkstream") {
            index += 1;
        } else if is(option, "limit") {
            words.drain(index..index + 2);
        } else if !is(option, "maxlen") && !is(option, "minid") {
            break;
        } else if value == "~" {
            return None;
        } else {
            index += if value == "=" { 3 } else { 2 };
        }
    }
    Some(words)
}

fn database(number: &[u8]) -> Option<u32> {
    parse_integer(number).ok()?.try_into().ok()
}

fn has_option(options: &[Bytes], name: &str) -> bool {
    options.iter().any(|word| is(word, name))
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}
