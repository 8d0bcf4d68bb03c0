//! Replies with nested arrays, of bounded size and depth.

use kvorum_client::Bytes;
use kvorum_redis::collections::StreamId;

use super::RedisError;
use super::connection::{Header, Replies, Reply};

const MAX_DEPTH: usize = 8;

#[derive(Debug, Hash)]
pub(super) enum Nested {
    Nil,
    Integer(i64),
    String(Bytes),
    Array(Vec<Nested>),
}

/// A reply was read to its end, but lacks the expected form. The connection is still usable.
#[derive(Debug)]
pub(super) struct Malformed;

/// What may still be kept of a reply.
pub(super) struct Room {
    /// `None` once something has been discarded.
    pub(super) bytes: Option<usize>,
    pub(super) longest_string: usize,
}

impl Room {
    fn take(&mut self, bytes: usize) -> bool {
        self.bytes = self.bytes.and_then(|left| left.checked_sub(bytes));
        self.bytes.is_some()
    }
}

impl Nested {
    /// Reads the rest of the reply that starts with `header`, even if it has no room.
    pub(super) async fn read(
        replies: &mut Replies,
        header: Header,
        room: &mut Room,
        depth: usize,
    ) -> Result<Nested, RedisError> {
        Ok(match header {
            Header::Complete(Reply::Nil) => Nested::Nil,
            Header::Complete(Reply::Integer(number)) => Nested::Integer(number),
            Header::Complete(Reply::Status(text)) => {
                room.take(text.len());
                Nested::String(text.into())
            }
            Header::String(length) => {
                let fits =
                    room.take(if length > room.longest_string { usize::MAX } else { length });
                Nested::String(replies.body(length, if fits { length } else { 0 }).await?)
            }
            Header::Array(count) if depth < MAX_DEPTH => {
                let mut items = Vec::new();
                for _ in 0..count {
                    let header = replies.header().await?;
                    let item = Box::pin(Nested::read(replies, header, room, depth + 1)).await?;
                    items.extend(room.take(size_of::<Nested>()).then_some(item));
                }
                Nested::Array(items)
            }
            _ => return Err(RedisError::Protocol),
        })
    }

    pub(super) fn items(&self) -> Result<&[Nested], Malformed> {
        if let Nested::Array(items) = self { Ok(items) } else { Err(Malformed) }
    }

    pub(super) fn tuple<const N: usize>(&self) -> Result<&[Nested; N], Malformed> {
        self.items()?.try_into().map_err(|_| Malformed)
    }

    /// The value after `name` in an array of names and values.
    pub(super) fn field(&self, name: &str) -> Result<&Nested, Malformed> {
        let mut pairs = self.items()?.chunks(2);
        let pair = pairs.find(|pair| matches!(&pair[0], Nested::String(text) if text == name));
        pair.and_then(|pair| pair.get(1)).ok_or(Malformed)
    }

    pub(super) fn string(&self) -> Result<Bytes, Malformed> {
        if let Nested::String(text) = self { Ok(text.clone()) } else { Err(Malformed) }
    }

    pub(super) fn strings(&self) -> Result<Vec<Bytes>, Malformed> {
        self.items()?.iter().map(Nested::string).collect()
    }

    pub(super) fn number(&self) -> Result<u64, Malformed> {
        let Nested::Integer(number) = *self else { return Err(Malformed) };
        u64::try_from(number).map_err(|_| Malformed)
    }

    pub(super) fn id(&self) -> Result<StreamId, Malformed> {
        StreamId::parse(&self.string()?).map_err(|_| Malformed)
    }
}
