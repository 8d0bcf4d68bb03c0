//! Reads every key of a database. Each page of `SCAN` takes four pipelined steps: the types, the
//! lengths, the memory use of collections, and then each key that may fit in a transaction of its
//! own. A key that has changed its type in between starts again. Hashes take a fifth step, in
//! `field_ttls.rs`. Large collections and streams come last, from `large.rs`.

use std::mem;

use kvorum_client::Bytes;
use kvorum_dump::{Expiry, Record, Value};
use kvorum_redis::Kind;
use tokio::sync::mpsc;

use super::connection::{Commands, Connection, Header, Replies, Reply};
use super::error::{MAX_KEY_BYTES, key_objection};
use super::field_ttls::{FieldTtls, Fields, Hash};
use super::large::{self, Fault};
use super::nested::{Nested, Room};
use super::value::Access;
use super::{RedisError, SkipReason};
use crate::import::builder::Capacity;
use crate::import::store::unix_ms;

/// The number of keys to ask `SCAN` for, and the most that a page may have.
const PAGE_HINT: &[u8] = b"512";
const LISTED_PAGE_KEYS: usize = 512;
const MAX_PAGE_KEYS: usize = 1 << 16;
const MAX_CURSOR_BYTES: usize = 256;
/// The expected size of the values that are requested at once, which the source has to buffer.
const GROUP_BYTES: usize = 4 << 20;
/// How often a key is read before it counts as unstable.
const ROUNDS: usize = 4;

/// The outcome of reading one key, or a part of its value.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    Record(Record),
    Skipped(Bytes, SkipReason),
    Vanished(Bytes),
}

/// The keys to read.
#[derive(Debug, Clone, Copy)]
pub(super) enum Keys<'a> {
    WithPrefix(&'a [u8]),
    /// Keys whose lengths a cluster accepts.
    Listed(&'a [Bytes]),
}

/// A key of a supported type.
struct Candidate {
    key: Bytes,
    access: &'static Access,
    /// The bytes of a string, or the elements of a collection.
    length: usize,
    /// The memory that a collection uses; 0 if the source does not report it.
    memory: usize,
}

/// Where the outcomes go, and the keys to read again.
struct Output {
    found: mpsc::Sender<Found>,
    changed: Vec<Bytes>,
    /// The keys to read in parts.
    large: Vec<(Bytes, Kind)>,
    /// The hashes whose fields have yet to be checked for TTLs.
    hashes: Vec<(Hash, Record)>,
    field_ttls: FieldTtls,
    capacity: Capacity,
}

/// Sends an outcome for each key, and waits while the channel is full.
pub(super) async fn walk(
    connection: &mut Connection,
    keys: Keys<'_>,
    capacity: Capacity,
    field_ttls: FieldTtls,
    found: mpsc::Sender<Found>,
) -> Result<(), RedisError> {
    let mut output = Output {
        found,
        changed: Vec::new(),
        large: Vec::new(),
        hashes: Vec::new(),
        field_ttls,
        capacity,
    };
    match keys {
        Keys::Listed(keys) => {
            for page in keys.chunks(LISTED_PAGE_KEYS) {
                read_page(connection, page.to_vec(), &mut output).await?;
            }
        }
        Keys::WithPrefix(prefix) => {
            let pattern = pattern_of(prefix);
            let mut cursor = Bytes::from_static(b"0");
            loop {
                let page;
                (cursor, page) = scan(connection, &cursor, &pattern, &output).await?;
                read_page(connection, page, &mut output).await?;
                if cursor == "0" {
                    break;
                }
            }
        }
    }
    Ok(())
}

async fn read_page(
    connection: &mut Connection,
    mut keys: Vec<Bytes>,
    output: &mut Output,
) -> Result<(), RedisError> {
    for _ in 0..ROUNDS {
        let candidates = read_types(connection, keys, output).await?;
        let candidates = read_lengths(connection, candidates, output).await?;
        let candidates = read_memory(connection, candidates, output).await?;
        for group in groups(&candidates) {
            read_values(connection, group, output).await?;
            check_hashes(connection, output).await?;
        }
        for (key, kind) in mem::take(&mut output.large) {
            let limit = output.capacity.pair_bytes;
            let Output { field_ttls, found, .. } = &mut *output;
            match large::read(connection, &key, kind, limit, field_ttls, found).await {
                Ok(()) => {}
                Err(Fault::Changed) => output.changed.push(key),
                Err(Fault::Skipped(reason)) => output.skip(key, reason).await,
                Err(Fault::Source(error)) => return Err(error),
            }
        }
        keys = mem::take(&mut output.changed);
    }
    for key in keys {
        output.skip(key, SkipReason::Unstable).await;
    }
    Ok(())
}

/// The pattern of `SCAN` that matches the keys with a prefix.
fn pattern_of(prefix: &[u8]) -> Vec<u8> {
    let mut pattern = Vec::new();
    for &byte in prefix {
        if b"*?[]\\".contains(&byte) {
            pattern.push(b'\\');
        }
        pattern.push(byte);
    }
    pattern.push(b'*');
    pattern
}

/// Returns the next cursor, and the keys of this page that a cluster accepts.
async fn scan(
    connection: &mut Connection,
    cursor: &[u8],
    pattern: &[u8],
    output: &Output,
) -> Result<(Bytes, Vec<Bytes>), RedisError> {
    let mut commands = Commands::default();
    commands.push(&[b"SCAN", cursor, b"MATCH", pattern, b"COUNT", PAGE_HINT]);
    let (sending, replies) = connection.send(commands);
    let reading = async {
        expect_array(replies, 2, "SCAN").await?;
        let (Reply::String(next), Header::Array(count @ ..=MAX_PAGE_KEYS)) =
            (replies.next(MAX_CURSOR_BYTES).await?, replies.header().await?)
        else {
            return Err(RedisError::Protocol);
        };
        let mut keys = Vec::with_capacity(count);
        for _ in 0..count {
            let (key, length) = replies.string(MAX_KEY_BYTES).await?;
            match key_objection(length) {
                Some(reason) => output.skip(key, reason).await,
                None => keys.push(key),
            }
        }
        Ok((next, keys))
    };
    Ok(tokio::try_join!(sending, reading)?.1)
}

async fn read_types(
    connection: &mut Connection,
    keys: Vec<Bytes>,
    output: &mut Output,
) -> Result<Vec<Candidate>, RedisError> {
    let mut commands = Commands::default();
    keys.iter().for_each(|key| commands.push(&[b"TYPE", key]));
    let replies = connection.call_all(commands, keys.len()).await?;
    let mut candidates = Vec::new();
    for (key, reply) in keys.into_iter().zip(replies) {
        match reply {
            Reply::Status(name) if name == "none" => output.send(Found::Vanished(key)).await,
            Reply::Status(name) if name == "stream" && !output.capacity.has_journals => {
                output.skip(key, SkipReason::UnsupportedType(name)).await;
            }
            Reply::Status(name) => match Access::of(&name) {
                Some(access) => candidates.push(Candidate { key, access, length: 0, memory: 0 }),
                None => output.skip(key, SkipReason::UnsupportedType(name)).await,
            },
            other => output.failed(key, "TYPE", other).await?,
        }
    }
    Ok(candidates)
}

async fn read_lengths(
    connection: &mut Connection,
    candidates: Vec<Candidate>,
    output: &mut Output,
) -> Result<Vec<Candidate>, RedisError> {
    let mut commands = Commands::default();
    candidates.iter().for_each(|it| commands.push(&[it.access.length.as_bytes(), &it.key]));
    let replies = connection.call_all(commands, candidates.len()).await?;
    let mut measured = Vec::new();
    for (candidate, reply) in candidates.into_iter().zip(replies) {
        match size(&reply) {
            Some(length) => measured.extend(output.admit(Candidate { length, ..candidate }).await),
            None => output.failed(candidate.key, candidate.access.length, reply).await?,
        }
    }
    Ok(measured)
}

/// Finds the collections that have few elements, but huge ones. An estimate from samples could rule
/// out a key that fits, so all elements are counted; their number is already known to be modest.
async fn read_memory(
    connection: &mut Connection,
    candidates: Vec<Candidate>,
    output: &mut Output,
) -> Result<Vec<Candidate>, RedisError> {
    let (mut measured, collections): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(|it| it.access.kind == Kind::String);
    let mut commands = Commands::default();
    collections
        .iter()
        .for_each(|it| commands.push(&[b"MEMORY", b"USAGE", &it.key, b"SAMPLES", b"0"]));
    let replies = connection.call_all(commands, collections.len()).await?;
    for (candidate, reply) in collections.into_iter().zip(replies) {
        // Old and hosted servers may not offer the command.
        let memory = size(&reply).unwrap_or(0);
        measured.extend(output.admit(Candidate { memory, ..candidate }).await);
    }
    Ok(measured)
}

/// Splits the candidates into runs of about [`GROUP_BYTES`].
fn groups(candidates: &[Candidate]) -> impl Iterator<Item = &[Candidate]> {
    let mut bytes = 0;
    candidates.split_inclusive(move |it| {
        bytes += it.length.max(it.memory);
        let is_full = bytes >= GROUP_BYTES;
        if is_full {
            bytes = 0;
        }
        is_full
    })
}

async fn read_values(
    connection: &mut Connection,
    group: &[Candidate],
    output: &mut Output,
) -> Result<(), RedisError> {
    let mut commands = Commands::default();
    for Candidate { key, access, .. } in group {
        commands.push(&[b"MULTI"]);
        commands.push(&[b"TYPE", key]);
        commands.push(&[b"PTTL", key]);
        commands.push(&access.read_command(key));
        commands.push(&[b"EXEC"]);
    }
    // TTLs count from before the request, so that no copy outlives its original.
    let asked_ms = unix_ms();
    let (sending, replies) = connection.send(commands);
    let reading = async {
        for candidate in group {
            read_value(replies, candidate, asked_ms, output).await?;
        }
        Ok(())
    };
    tokio::try_join!(sending, reading).map(drop)
}

/// Reads the replies to one transaction.
async fn read_value(
    replies: &mut Replies,
    Candidate { key, access, .. }: &Candidate,
    asked_ms: u64,
    output: &mut Output,
) -> Result<(), RedisError> {
    for command in ["MULTI", "TYPE", "PTTL", access.read] {
        match replies.next(0).await? {
            Reply::Status(_) => {}
            // The last command is the only one that needs the right to read the key's content.
            denied if command == access.read && is_forbidden(&denied) => {
                replies.next(0).await?;
                return output.failed(key.clone(), command, denied).await;
            }
            other => return Err(other.unexpected(command)),
        }
    }
    expect_array(replies, 3, "EXEC").await?;
    let (Reply::Status(name), Reply::Integer(ttl_ms)) =
        (replies.next(0).await?, replies.next(0).await?)
    else {
        return Err(RedisError::Protocol);
    };
    let budget = output.capacity.whole_bytes(access.kind, key) * access.expansion;
    let reply = if access.kind == Kind::Stream {
        read_stream(replies, budget, output.capacity.pair_bytes).await?
    } else {
        replies.next(budget).await?
    };
    // Before Redis 7, a key can also expire between the commands of a transaction.
    let is_gone = reply == Reply::Nil || reply == Reply::Strings(Vec::new());
    if name == "none" || is_gone {
        output.send(Found::Vanished(key.clone())).await;
    } else if name != access.kind.name() {
        output.changed.push(key.clone());
    } else if reply == Reply::TooLarge {
        output.too_large(key.clone(), access.kind).await;
    } else {
        let expiry = u64::try_from(ttl_ms)
            .map_or(Expiry::Unspecified, |ttl_ms| Expiry::At(asked_ms.saturating_add(ttl_ms)));
        let hash = match &reply {
            Reply::Strings(elements) if access.kind == Kind::Hash => Some(Hash::new(key, elements)),
            _ => None,
        };
        let value = match access.encode(reply) {
            Ok(encoded) => Value::typed(access.kind.tag(), encoded, expiry),
            Err(reason) => {
                output.skip(key.clone(), reason).await;
                return Ok(());
            }
        };
        let record = Record::new(key.clone(), vec![value]);
        if record.size() > output.capacity.pair_bytes && !output.capacity.needs_builder(&record) {
            output.too_large(record.key, access.kind).await;
        } else if let Some(hash) = hash {
            output.hashes.push((hash, record));
        } else {
            output.send(Found::Record(record)).await;
        }
    }
    Ok(())
}

/// Reads the reply to `XINFO STREAM FULL`, and returns the encoded stream as a string. A stream
/// that cannot be had in this way counts as too large, and so is read in parts, which also works
/// on Redis 5.
async fn read_stream(
    replies: &mut Replies,
    budget: usize,
    longest_string: usize,
) -> Result<Reply, RedisError> {
    let header = replies.header().await?;
    if matches!(header, Header::Complete(_)) {
        return Ok(Reply::TooLarge);
    }
    let mut room = Room { bytes: Some(budget), longest_string };
    let info = Nested::read(replies, header, &mut room, 0).await?;
    if room.bytes.is_none() {
        return Ok(Reply::TooLarge);
    }
    Ok(large::stream::from_full_info(&info).map_or(Reply::TooLarge, Reply::String))
}

/// Passes on the hashes that were read, unless a field would lose its TTL.
async fn check_hashes(connection: &mut Connection, output: &mut Output) -> Result<(), RedisError> {
    let (hashes, records): (Vec<_>, Vec<_>) = mem::take(&mut output.hashes).into_iter().unzip();
    let results = output.field_ttls.check(connection, &hashes).await?;
    for (record, fields) in records.into_iter().zip(results) {
        match fields {
            Fields::Permanent => output.send(Found::Record(record)).await,
            Fields::Changed => output.changed.push(record.key),
            Fields::Expiring => output.skip(record.key, SkipReason::FieldTtl).await,
        }
    }
    Ok(())
}

async fn expect_array(
    replies: &mut Replies,
    length: usize,
    command: &'static str,
) -> Result<(), RedisError> {
    match replies.header().await? {
        Header::Array(found) if found == length => Ok(()),
        Header::Complete(reply) => Err(reply.unexpected(command)),
        _ => Err(RedisError::Protocol),
    }
}

fn size(reply: &Reply) -> Option<usize> {
    if let Reply::Integer(size) = reply { usize::try_from(*size).ok() } else { None }
}

/// Whether an ACL denies the key, as opposed to the command.
pub(super) fn is_forbidden(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(it) if it.starts_with("NOPERM") && it.contains("to access"))
}

impl Output {
    async fn send(&self, found: Found) {
        // The receiver is dropped only together with the walk.
        let _ = self.found.send(found).await;
    }

    async fn skip(&self, key: Bytes, reason: SkipReason) {
        self.send(Found::Skipped(key, reason)).await;
    }

    async fn too_large(&mut self, key: Bytes, kind: Kind) {
        if self.capacity.has_journals && kind != Kind::String {
            self.large.push((key, kind));
        } else {
            self.skip(key, SkipReason::TooLarge(self.capacity.whole_bytes(kind, &[]))).await;
        }
    }

    /// Returns the candidate, unless it is certainly too large for one reply.
    async fn admit(&mut self, candidate: Candidate) -> Option<Candidate> {
        let room = self
            .capacity
            .whole_bytes(candidate.access.kind, &candidate.key)
            .saturating_sub(candidate.key.len());
        if candidate.access.may_fit(candidate.length, candidate.memory, room) {
            return Some(candidate);
        }
        self.too_large(candidate.key, candidate.access.kind).await;
        None
    }

    /// Handles a failure that concerns only this key, and returns any other.
    async fn failed(
        &mut self,
        key: Bytes,
        command: &'static str,
        reply: Reply,
    ) -> Result<(), RedisError> {
        match reply {
            Reply::Error(error) if error.starts_with("WRONGTYPE") => self.changed.push(key),
            denied if is_forbidden(&denied) => self.skip(key, SkipReason::Forbidden).await,
            other => return Err(other.unexpected(command)),
        }
        Ok(())
    }
}
