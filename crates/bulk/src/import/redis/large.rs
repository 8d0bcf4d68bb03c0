//! Reads a stream or a large collection in parts, under `WATCH`. The last part has no elements, and
//! is sent only if the key has not changed.

pub(super) mod stream;

use kvorum_client::Bytes;
use kvorum_dump::{Expiry, Record, Value};
use kvorum_redis::Kind;
use kvorum_redis::collections::Collection;
use tokio::sync::mpsc;

use super::connection::{Commands, Connection, Header, Reply};
use super::field_ttls::{FieldTtls, Fields, Hash};
use super::nested::{Malformed, Nested, Room};
use super::value::collection;
use super::walk::{Found, is_forbidden};
use super::{RedisError, SkipReason};
use crate::import::store::unix_ms;

/// The number of elements in a request adapts, so that replies have about this size.
const PART_BYTES: usize = 256 << 10;
const FIRST_COUNT: usize = 8;
const MAX_COUNT: usize = 1024;
const MAX_REPLY_BYTES: usize = 32 << 20;
/// How errors start if the key or a group was removed meanwhile.
const CHANGED: [&str; 3] = ["WRONGTYPE", "NOGROUP", "ERR no such key"];

/// Why a value has no last part.
pub(super) enum Fault {
    Changed,
    Skipped(SkipReason),
    Source(RedisError),
}

impl From<RedisError> for Fault {
    fn from(error: RedisError) -> Fault {
        Fault::Source(error)
    }
}

impl From<Malformed> for Fault {
    fn from(malformed: Malformed) -> Fault {
        Fault::Skipped(malformed.into())
    }
}

/// Sends the parts of a key. No element may exceed `limit` bytes.
pub(super) async fn read(
    connection: &mut Connection,
    key: &Bytes,
    kind: Kind,
    limit: usize,
    field_ttls: &mut FieldTtls,
    found: &mpsc::Sender<Found>,
) -> Result<(), Fault> {
    let mut reader = Reader {
        connection,
        key,
        kind,
        limit,
        field_ttls,
        found,
        parts: 0,
        count: FIRST_COUNT,
        reply_bytes: 0,
    };
    let result = reader.read().await;
    if matches!(result, Err(Fault::Changed | Fault::Skipped(_))) {
        reader.call("UNWATCH", &[]).await?;
    }
    result
}

struct Reader<'a> {
    connection: &'a mut Connection,
    key: &'a Bytes,
    kind: Kind,
    limit: usize,
    field_ttls: &'a mut FieldTtls,
    found: &'a mpsc::Sender<Found>,
    /// The number of parts that were sent.
    parts: u64,
    /// The number of elements to ask for.
    count: usize,
    /// The size of the last reply.
    reply_bytes: usize,
}

impl Reader<'_> {
    async fn read(&mut self) -> Result<(), Fault> {
        let key = self.key;
        self.call("WATCH", &[key]).await?;
        match self.kind {
            Kind::Hash => self.scan("HSCAN").await?,
            Kind::Set => self.scan("SSCAN").await?,
            Kind::SortedSet => self.scan("ZSCAN").await?,
            Kind::Stream => stream::read(self).await?,
            _ => self.list().await?,
        }
        let asked_ms = unix_ms();
        let expiry = match self.call("PTTL", &[key]).await? {
            Nested::Integer(-2) => return Err(Fault::Changed),
            Nested::Integer(-1) => Expiry::Unspecified,
            ttl_ms => Expiry::At(asked_ms.saturating_add(ttl_ms.number()?)),
        };
        self.call("MULTI", &[]).await?;
        self.call("EXEC", &[]).await?.items().map_err(|_| Fault::Changed)?;
        self.send_part(Bytes::new(), expiry, true).await;
        Ok(())
    }

    /// An element may come twice, which does no harm in these types.
    async fn scan(&mut self, command: &'static str) -> Result<(), Fault> {
        let mut cursor = Bytes::from_static(b"0");
        loop {
            let reply = self.fetch(command, &[&cursor, b"COUNT"], |count| count).await?;
            let [next, elements] = reply.tuple::<2>()?;
            let elements = elements.strings()?;
            if self.kind == Kind::Hash {
                self.check_fields(&elements).await?;
            }
            self.send(collection(self.kind, elements)?).await?;
            cursor = next.string()?;
            if cursor == "0" {
                return Ok(());
            }
        }
    }

    async fn check_fields(&mut self, elements: &[Bytes]) -> Result<(), Fault> {
        let hash = Hash::new(self.key, elements);
        match self.field_ttls.check(self.connection, &[hash]).await?[0] {
            Fields::Permanent => Ok(()),
            Fields::Changed => Err(Fault::Changed),
            Fields::Expiring => Err(Fault::Skipped(SkipReason::FieldTtl)),
        }
    }

    async fn list(&mut self) -> Result<(), Fault> {
        let key = self.key;
        // A fixed end, because a producer could stay ahead forever.
        let length = self.call("LLEN", &[key]).await?.number()? as usize;
        let mut start: usize = 0;
        while start < length {
            let first = start.to_string();
            let reply =
                self.fetch("LRANGE", &[first.as_bytes()], |count| start + count - 1).await?;
            let elements = reply.strings()?;
            if elements.is_empty() {
                return Err(Fault::Changed);
            }
            start += elements.len();
            self.send(Collection::List(elements)).await?;
        }
        Ok(())
    }

    /// Runs `command KEY arguments LAST`, where `last` asks for a number of elements.
    async fn fetch(
        &mut self,
        command: &'static str,
        arguments: &[&[u8]],
        last: impl Fn(usize) -> usize,
    ) -> Result<Nested, Fault> {
        let key: &[u8] = self.key;
        loop {
            let last = last(self.count).to_string();
            let words = [&[key][..], arguments, &[last.as_bytes()]].concat();
            match self.call(command, &words).await {
                Err(Fault::Skipped(SkipReason::ElementTooLarge(_))) if self.count > 1 => {
                    self.count = 1;
                }
                result => {
                    let fitting = self.count * PART_BYTES / self.reply_bytes.max(1);
                    self.count = fitting.clamp(1, MAX_COUNT.min(4 * self.count));
                    return result;
                }
            }
        }
    }

    async fn call(&mut self, command: &'static str, arguments: &[&[u8]]) -> Result<Nested, Fault> {
        let mut commands = Commands::default();
        commands.push(&[&[command.as_bytes()][..], arguments].concat());
        let (sending, replies) = self.connection.send(commands);
        sending.await?;
        let header = match replies.header().await? {
            Header::Complete(denied) if is_forbidden(&denied) => {
                return Err(Fault::Skipped(SkipReason::Forbidden));
            }
            Header::Complete(Reply::Error(error)) => {
                if CHANGED.iter().any(|start| error.starts_with(start)) {
                    return Err(Fault::Changed);
                }
                // The other error codes describe the server or the user, not this key.
                if error.starts_with("ERR ") {
                    return Err(Fault::Skipped(SkipReason::Unreadable(error)));
                }
                return Err(RedisError::refused(command, error).into());
            }
            header => header,
        };
        let mut room = Room { bytes: Some(MAX_REPLY_BYTES), longest_string: self.limit };
        let reply = Nested::read(replies, header, &mut room, 0).await?;
        let left = room.bytes.ok_or(Fault::Skipped(SkipReason::ElementTooLarge(self.limit)))?;
        self.reply_bytes = MAX_REPLY_BYTES - left;
        Ok(reply)
    }

    async fn send(&mut self, elements: Collection) -> Result<(), Fault> {
        let encoded = elements.encode().map_err(|_| Malformed)?;
        self.send_part(encoded, Expiry::Unspecified, false).await;
        Ok(())
    }

    async fn send_part(&mut self, encoded: Bytes, expiry: Expiry, is_last: bool) {
        self.parts += 1;
        let value = Value::typed(self.kind.tag(), encoded, expiry).into_part(self.parts, is_last);
        // The receiver is dropped only together with the walk.
        let _ = self.found.send(Found::Record(Record::new(self.key.clone(), vec![value]))).await;
    }
}
