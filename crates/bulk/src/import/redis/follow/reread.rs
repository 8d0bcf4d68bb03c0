//! Reads the stale keys of one mirror from the source again.
//!
//! The source is ahead of the stream, so a value is held until the stream has reached the offset
//! at which it was read. It then replaces whatever the commands before that offset have left.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use kvorum_client::Bytes;

use super::link::{offset_in_info, source_offset};
use super::mirror::{Mirror, Position, STALE_SAMPLE};
use super::plan::Call;
use super::{FollowError, Run, Session};
use crate::import::redis::connection::{Commands, Header, Replies, Reply};
use crate::import::redis::walk::Keys;
use crate::import::redis::{RedisImportEvent, copy};
use crate::import::store::unix_ms;
use crate::{RedisError, RedisSource, SkipReason};

/// The limit on the values that are dumped together. A larger value is read in parts.
const GROUP_BYTES: usize = 4 << 20;
const MAX_INFO_BYTES: usize = 64 << 10;
/// The stream waits while values are read in parts, so those get a fifth of the time.
const WALK_PAUSE_FACTOR: u32 = 4;
const MAX_REMEMBERED_KEYS: usize = 8 * STALE_SAMPLE;

#[derive(Default)]
pub(super) struct Rereader {
    source: Option<RedisSource>,
    /// In the order of their offsets.
    held: VecDeque<Held>,
    /// Keys that `DUMP` and `RESTORE` could not copy.
    needs_walk: BTreeSet<Bytes>,
    next_walk_at: Option<Instant>,
}

/// The calls that make some keys fresh.
struct Held {
    calls: BTreeMap<Bytes, Vec<Call>>,
    offset: u64,
    /// Whether the values are those at `offset`. Otherwise they are from some earlier time, and
    /// are right only for the keys that no command up to `offset` changes.
    is_exact: bool,
}

impl Rereader {
    /// Reads some stale keys, unless others are held. `reached` is the position of the mirror,
    /// which must have no queued calls. With `is_last_chance`, an unstable key is skipped.
    pub(super) async fn read(
        &mut self,
        session: &Session<'_>,
        mirror: &mut Mirror,
        reached: &Position,
        is_last_chance: bool,
    ) -> Result<(), FollowError> {
        if !self.held.is_empty() || mirror.stale_sample.is_empty() {
            return Ok(());
        }
        assert!(!mirror.has_queued(), "only a committed sample has nothing but stale keys");
        let result = self.try_read(session, mirror, reached, is_last_chance).await;
        if result.is_err() {
            self.source = None;
        }
        result
    }

    /// Notes that the stream has a command that changes a key.
    pub(super) fn note_change(&mut self, key: &Bytes) {
        if let Some(held) = self.held.front_mut().filter(|held| !held.is_exact) {
            held.calls.remove(key);
        }
    }

    /// Drops the held values. Their keys stay stale.
    pub(super) fn forget(&mut self) {
        self.held.clear();
    }

    /// Queues the held values if the stream has reached their offset. Without a position, the
    /// stream is not followed any further, and they need not wait.
    pub(super) fn release(&mut self, mirror: &mut Mirror, position: Option<&Position>) {
        let is_due = |held: &Held| position.is_none_or(|at| at.offset >= held.offset);
        while self.held.front().is_some_and(is_due)
            && let Some(held) = self.held.pop_front()
        {
            for calls in held.calls.into_values() {
                mirror.push(calls, position);
            }
        }
    }

    async fn try_read(
        &mut self,
        session: &Session<'_>,
        mirror: &mut Mirror,
        reached: &Position,
        is_last_chance: bool,
    ) -> Result<(), FollowError> {
        if self.needs_walk.len() > MAX_REMEMBERED_KEYS {
            self.needs_walk.clear();
        }
        self.needs_walk.append(&mut mirror.refused);
        let source = session.connected(&mut self.source, mirror.database).await?;
        let sample = &mirror.stale_sample;
        let started = Instant::now();
        let may_walk = is_last_chance || self.next_walk_at.is_none_or(|at| at <= started);
        if !may_walk || sample.is_disjoint(&self.needs_walk) {
            let keys: Vec<_> = sample.difference(&self.needs_walk).cloned().collect();
            self.held = dump(source, &keys, reached, &mut self.needs_walk).await?;
        }
        if !self.held.is_empty() || !may_walk {
            return Ok(());
        }
        // A walk stores values at once, so it must not touch a key that is not stale.
        let keys: Vec<_> = sample.intersection(&self.needs_walk).cloned().collect();
        self.needs_walk.retain(|key| !sample.contains(key));
        source_offset(source, reached).await?;
        let mut calls = walk(session.run, source, mirror, &keys, is_last_chance).await?;
        let offset = source_offset(source, reached).await?;
        calls.retain(|_, calls| !calls.is_empty());
        self.held.push_back(Held { calls, offset, is_exact: false });
        self.next_walk_at = Some(Instant::now() + started.elapsed() * WALK_PAUSE_FACTOR);
        Ok(())
    }
}

/// Copies keys as an import does. Returns for each the calls that complete this, or none if the key
/// keeps changing and is to be tried again.
pub(super) async fn walk(
    run: &Run<'_>,
    source: &mut RedisSource,
    mirror: &Mirror,
    keys: &[Bytes],
    is_last_chance: bool,
) -> Result<BTreeMap<Bytes, Vec<Call>>, FollowError> {
    let stored = |key: &Bytes| (key.clone(), vec![Call::fresh(key, Vec::new())]);
    let mut calls: BTreeMap<_, _> = keys.iter().map(stored).collect();
    let on_event = |event: RedisImportEvent<'_>| {
        let (key, reason) = match event {
            RedisImportEvent::Vanished { key } => (key, None),
            RedisImportEvent::Skipped { key, reason } => (key, Some(reason)),
            _ => return,
        };
        let key = Bytes::copy_from_slice(key);
        let own = match reason {
            None => vec![Call::delete(&key)],
            Some(SkipReason::Unstable) if !is_last_chance => Vec::new(),
            Some(reason) => vec![Call::delete(&key), mirror.skip(run, &key, reason)],
        };
        calls.insert(key, own);
    };
    let Mirror { client, keyspace, .. } = mirror;
    copy(client, keyspace, source, Keys::Listed(keys), &run.import_options, on_event).await?;
    Ok(calls)
}

/// Reads some of the keys in transactions that also return the source's offset. Adds to
/// `needs_walk` the keys that cannot be read in this way.
async fn dump(
    source: &mut RedisSource,
    keys: &[Bytes],
    reached: &Position,
    needs_walk: &mut BTreeSet<Bytes>,
) -> Result<VecDeque<Held>, RedisError> {
    let group = choose_group(source, keys, needs_walk).await?;
    // A Redis Cluster refuses a transaction across slots.
    let keys_per_transaction = if source.info().is_cluster_node { 1 } else { STALE_SAMPLE };
    let has_absolute_times = source.info().major_version >= 7;
    let expiry_command = if has_absolute_times { "PEXPIRETIME" } else { "PTTL" };
    let mut commands = Commands::default();
    for keys in group.chunks(keys_per_transaction) {
        commands.push(&[b"MULTI"]);
        for key in keys {
            commands.push(&[b"DUMP", key]);
            commands.push(&[expiry_command.as_bytes(), key]);
        }
        commands.push(&[b"INFO", b"replication"]);
        commands.push(&[b"EXEC"]);
    }
    let (sending, replies) = source.connection.send(commands);
    let origin_ms = if has_absolute_times { 0 } else { unix_ms() };
    // The sizes were estimates, and values may have grown since.
    let mut dumps = Dumps { replies, origin_ms, room: 2 * GROUP_BYTES };
    let reading = async {
        let mut all = VecDeque::new();
        for keys in group.chunks(keys_per_transaction) {
            let held = dumps.read(keys, reached).await?;
            let is_read =
                |key: &Bytes| held.as_ref().is_some_and(|held| held.calls.contains_key(key));
            needs_walk.extend(keys.iter().filter(|key| !is_read(key)).cloned());
            all.extend(held.filter(|held| !held.calls.is_empty()));
        }
        Ok(all)
    };
    Ok(tokio::try_join!(sending, reading)?.1)
}

/// The replies to the transactions of [`dump`].
struct Dumps<'a> {
    replies: &'a mut Replies,
    /// The time from which the expiry times count.
    origin_ms: u64,
    /// The bytes of payloads that may still be kept.
    room: usize,
}

impl Dumps<'_> {
    /// Returns `None` if the user may not run `DUMP`, or may not read one of the keys.
    async fn read(
        &mut self,
        keys: &[Bytes],
        reached: &Position,
    ) -> Result<Option<Held>, RedisError> {
        let replies = &mut *self.replies;
        let count = 2 * keys.len() + 1;
        match replies.next(0).await? {
            Reply::Status(_) => {}
            other => return Err(other.unexpected("MULTI")),
        }
        for _ in 0..count {
            replies.next(0).await?;
        }
        match replies.header().await? {
            Header::Array(found) if found == count => {}
            Header::Complete(_) => return Ok(None),
            _ => return Err(RedisError::Protocol),
        }
        let mut calls = BTreeMap::new();
        for key in keys {
            let call = match (replies.next(self.room).await?, replies.next(0).await?) {
                (Reply::Nil, _) | (_, Reply::Integer(-2)) => Call::delete(key),
                (Reply::String(payload), Reply::Integer(time_ms)) => {
                    self.room -= payload.len();
                    let time_ms = u64::try_from(time_ms).ok();
                    restore(key, time_ms.map(|ms| self.origin_ms.saturating_add(ms)), payload)
                }
                _ => continue,
            };
            calls.insert(key.clone(), vec![call]);
        }
        let offset = offset_in_info(replies.next(MAX_INFO_BYTES).await?, reached)?;
        Ok(Some(Held { calls, offset, is_exact: true }))
    }
}

/// Chooses keys that are small enough to dump, which blocks the source.
async fn choose_group(
    source: &mut RedisSource,
    keys: &[Bytes],
    needs_walk: &mut BTreeSet<Bytes>,
) -> Result<Vec<Bytes>, RedisError> {
    let mut commands = Commands::default();
    for key in keys {
        commands.push(&[b"MEMORY", b"USAGE", key]);
    }
    let sizes = source.connection.call_all(commands, keys.len()).await?;
    let mut group = Vec::new();
    let mut room = GROUP_BYTES;
    for (key, size) in keys.iter().zip(sizes) {
        let size = if let Reply::Integer(size) = size { size.unsigned_abs() as usize } else { 0 };
        if size > GROUP_BYTES {
            needs_walk.insert(key.clone());
        } else if size <= room {
            room -= size;
            group.push(key.clone());
        }
    }
    Ok(group)
}

fn restore(key: &Bytes, expires_at_ms: Option<u64>, payload: Bytes) -> Call {
    let at = expires_at_ms.unwrap_or(0).to_string().into();
    Call::fresh(
        key,
        vec!["RESTORE".into(), key.clone(), at, payload, "REPLACE".into(), "ABSTTL".into()],
    )
}
