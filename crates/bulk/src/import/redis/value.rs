//! For each type: the commands that measure and read it, which sizes are certainly too large, and
//! how a reply becomes a stored value.

use kvorum_client::Bytes;
use kvorum_redis::Kind;
use kvorum_redis::collections::Collection;
use kvorum_redis::number::parse_float;

use super::SkipReason;
use super::connection::Reply;
use super::nested::Malformed;

/// Generous bounds on the memory that Redis uses for a collection beyond its content: a factor for
/// spare capacity, bytes for each element, and bytes for tables that have yet to shrink.
const MEMORY_FACTOR: usize = 4;
const MEMORY_PER_ELEMENT: usize = 256;
const MEMORY_PER_KEY: usize = 8 << 20;

/// How a type is read.
#[derive(Debug)]
pub(super) struct Access {
    pub(super) kind: Kind,
    /// The command that returns the length of a string, or the number of elements.
    pub(super) length: &'static str,
    /// The command that returns the value, and its arguments after the key.
    pub(super) read: &'static str,
    arguments: &'static [&'static [u8]],
    /// The least that a unit of the length takes when it is stored.
    unit_bytes: usize,
    /// A reply is at most this many times as large as the stored value. Scores are text in it.
    pub(super) expansion: usize,
}

const TYPES: &[Access] = &[
    Access::new(Kind::String, "STRLEN", "GET", &[], 1),
    Access::new(Kind::Hash, "HLEN", "HGETALL", &[], 2),
    Access::new(Kind::List, "LLEN", "LRANGE", &[b"0", b"-1"], 1),
    Access::new(Kind::Set, "SCARD", "SMEMBERS", &[], 1),
    Access {
        expansion: 4,
        ..Access::new(Kind::SortedSet, "ZCARD", "ZRANGE", &[b"0", b"-1", b"WITHSCORES"], 9)
    },
    Access {
        expansion: 4,
        ..Access::new(Kind::Stream, "XLEN", "XINFO", &[b"FULL", b"COUNT", b"0"], 16)
    },
];

impl Access {
    const fn new(
        kind: Kind,
        length: &'static str,
        read: &'static str,
        arguments: &'static [&'static [u8]],
        unit_bytes: usize,
    ) -> Access {
        Access { kind, length, read, arguments, unit_bytes, expansion: 1 }
    }

    /// Looks up a reply to `TYPE`.
    pub(super) fn of(name: &str) -> Option<&'static Access> {
        TYPES.iter().find(|it| it.kind.name() == name)
    }

    /// The command that returns the whole value of `key`.
    pub(super) fn read_command<'a>(&self, key: &'a [u8]) -> Vec<&'a [u8]> {
        let mut words = vec![self.read.as_bytes()];
        if self.kind == Kind::Stream {
            words.push(b"STREAM");
        }
        words.push(key);
        words.extend(self.arguments.iter().copied());
        words
    }

    /// Whether a value may fit in `room` bytes, given its length and the memory that it uses.
    pub(super) fn may_fit(&self, length: usize, memory: usize, room: usize) -> bool {
        length.saturating_mul(self.unit_bytes) <= room
            && memory <= MEMORY_FACTOR * room + MEMORY_PER_ELEMENT * length + MEMORY_PER_KEY
    }

    /// Converts the reply to [`Access::read`]. A stream arrives already encoded.
    pub(super) fn encode(&self, reply: Reply) -> Result<Bytes, SkipReason> {
        match (self.kind, reply) {
            (Kind::String | Kind::Stream, Reply::String(bytes)) => Ok(bytes),
            (kind, Reply::Strings(all)) => {
                Ok(collection(kind, all)?.encode().map_err(|_| Malformed)?)
            }
            (_, Reply::Error(error)) => Err(SkipReason::Unreadable(error)),
            _ => Err(Malformed.into()),
        }
    }
}

/// Converts elements, each followed by its value or score if the type has those.
pub(super) fn collection(kind: Kind, all: Vec<Bytes>) -> Result<Collection, Malformed> {
    Ok(match kind {
        Kind::List => Collection::List(all),
        Kind::Set => Collection::Set(all),
        Kind::Hash => Collection::Hash(pairs(&all, |value| Some(value.clone()))?),
        Kind::SortedSet => Collection::SortedSet(pairs(&all, |score| parse_float(score).ok())?),
        _ => return Err(Malformed),
    })
}

pub(super) fn pairs<T>(
    all: &[Bytes],
    second: impl Fn(&Bytes) -> Option<T>,
) -> Result<Vec<(Bytes, T)>, Malformed> {
    let pair = |pair: &[Bytes]| Some((pair[0].clone(), second(pair.get(1)?)?));
    all.chunks(2).map(pair).collect::<Option<_>>().ok_or(Malformed)
}
