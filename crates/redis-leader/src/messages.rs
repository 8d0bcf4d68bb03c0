//! Encodes pub/sub messages, for other nodes and for subscribers. Also defines the questions that
//! nodes ask each other for `PUBSUB` and `SCRIPT KILL`.

use std::io::Write;

use bytes::Bytes;
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Attribute, Command, Error, Message, Reason};

const MAX_PAYLOAD_BYTES: usize = 8 << 20;
/// The limit on a channel or pattern. It fits the keyspace notification channel of the longest key.
const MAX_NAME_BYTES: usize = 2 << 10;
/// The limit on the total size of the channel names in a [`Question`] or an [`Answer`].
pub const MAX_LIST_BYTES: usize = 4 << 20;

/// What a client can subscribe to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum Kind {
    Channel = 0,
    Pattern = 1,
    Shard = 2,
}

impl Kind {
    /// Whether the arguments of a pub/sub command are channels, patterns or shard channels.
    pub fn named_by(command: &Command) -> Self {
        if command.has(Attribute::OfPatterns) {
            Self::Pattern
        } else if command.has(Attribute::OfShardChannels) {
            Self::Shard
        } else {
            Self::Channel
        }
    }

    pub fn of(message: &Message) -> Self {
        if message.is_sharded { Self::Shard } else { Self::Channel }
    }
}

/// Asks another node about its subscribers, among the clients that may read `database`.
#[derive(prost::Message)]
pub struct Question {
    #[prost(uint32, tag = "1")]
    pub database: u32,
    #[prost(enumeration = "Kind", tag = "2")]
    pub kind: i32,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub counted: Vec<Bytes>,
    /// If set, the answer lists the subscribed names that match this pattern.
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub listed: Option<Bytes>,
    /// For `SCRIPT KILL`: the numbers of the databases whose scripts the node should stop.
    #[prost(bytes = "vec", tag = "5")]
    pub kill_in: Vec<u8>,
}

#[derive(prost::Message)]
pub struct Answer {
    #[prost(uint64, repeated, tag = "1")]
    pub counts: Vec<u64>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub names: Vec<Bytes>,
    #[prost(bool, tag = "3")]
    pub is_complete: bool,
    #[prost(bool, tag = "4")]
    pub has_killed: bool,
}

/// Encodes a message as the sender's database (1 byte), the kind (1), the channel's length (2), the
/// channel and the payload. Journals store this format, so it must stay readable.
pub fn encode(database: u8, message: &Message) -> Result<Bytes, Error> {
    check_name(&message.channel)?;
    if message.payload.len() > MAX_PAYLOAD_BYTES {
        let error = Error::fixed("ERR the message exceeds the limit of 8 MiB; send it in parts");
        return Err(error.with_reason(Reason::RequestSize));
    }
    let [high, low] = (message.channel.len() as u16).to_be_bytes();
    let header = [database, Kind::of(message) as u8, high, low];
    Ok([&header[..], &message.channel, &message.payload].concat().into())
}

pub fn check_name(name: &[u8]) -> Result<(), Error> {
    if name.len() > MAX_NAME_BYTES {
        let error = Error::fixed("ERR the channel or pattern exceeds the limit of 2 KiB");
        return Err(error.with_reason(Reason::RequestSize));
    }
    Ok(())
}

pub struct Published<'a> {
    pub database: u8,
    pub kind: Kind,
    pub channel: &'a [u8],
    payload: &'a [u8],
}

impl<'a> Published<'a> {
    pub fn decode(bytes: &'a [u8]) -> Option<Self> {
        let [database, kind, high, low, ref rest @ ..] = *bytes else { return None };
        let channel = rest.get(..u16::from_be_bytes([high, low]).into())?;
        let kind = Kind::try_from(i32::from(kind)).ok()?;
        Some(Self { database, kind, channel, payload: &rest[channel.len()..] })
    }

    /// The key, if this is a keyspace notification of database 0.
    pub fn notified_key(&self) -> Option<&'a [u8]> {
        if self.channel.starts_with(b"__keyevent@0__:") {
            return Some(self.payload);
        }
        self.channel.strip_prefix(b"__keyspace@0__:")
    }

    pub fn has_same_receivers(&self, other: &Self) -> bool {
        self.database == other.database && self.kind == other.kind && self.channel == other.channel
    }
}

/// Encodes messages of one channel in RESP: for the subscribers of that channel, or with `pattern`
/// for the subscribers of that pattern.
pub fn pushes(messages: &[Published<'_>], pattern: Option<&[u8]>, protocol: Protocol) -> Vec<u8> {
    let mut header = vec![if protocol == Protocol::Resp3 { b'>' } else { b'*' }];
    header.extend_from_slice(match pattern {
        Some(_) => b"4\r\n$8\r\npmessage\r\n",
        None if messages[0].kind == Kind::Shard => b"3\r\n$8\r\nsmessage\r\n",
        None => b"3\r\n$7\r\nmessage\r\n",
    });
    if let Some(pattern) = pattern {
        bulk(pattern, &mut header);
    }
    bulk(messages[0].channel, &mut header);
    let size = |message: &Published<'_>| header.len() + message.payload.len() + 12;
    let mut out = Vec::with_capacity(messages.iter().map(size).sum());
    for message in messages {
        out.extend_from_slice(&header);
        bulk(message.payload, &mut out);
    }
    out
}

fn bulk(bytes: &[u8], out: &mut Vec<u8>) {
    write!(out, "${}\r\n", bytes.len()).expect("writing to a vector cannot fail");
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}
