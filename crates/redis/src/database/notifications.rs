//! Messages on channels, and the setting that selects keyspace notifications.

use std::fmt::{self, Write};

use bytes::Bytes;

use crate::Error;

/// The letter of each bit. The bits are stored, so their positions never change.
const LETTERS: &[u8] = b"g$lshzxetdnKEm";
/// The classes that `A` stands for.
const ALL: u32 = (1 << Class::New as u32) - 1;
const KEYSPACE: u32 = 1 << 11;
const KEYEVENT: u32 = 1 << 12;

/// A message for the subscribers of a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The name of the channel.
    pub channel: Bytes,
    /// The contents.
    pub payload: Bytes,
    /// Whether it is for a shard channel, which `SSUBSCRIBE` listens to.
    pub is_sharded: bool,
}

impl Message {
    /// Creates a message.
    #[must_use]
    pub fn new(channel: Bytes, payload: Bytes, is_sharded: bool) -> Self {
        Self { channel, payload, is_sharded }
    }
}

/// A class of events, and its position in [`LETTERS`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Generic = 0,
    String = 1,
    List = 2,
    Set = 3,
    Hash = 4,
    SortedSet = 5,
    Expired = 6,
    Evicted = 7,
    Stream = 8,
    New = 10,
    Miss = 13,
}

/// The value of `notify-keyspace-events`, which displays as in `CONFIG GET`. The default is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Notifications(u32);

impl Notifications {
    /// Parses letters such as `KEA`.
    ///
    /// # Errors
    /// A letter is unknown. The error is the reply to `CONFIG SET`.
    pub fn parse(letters: &[u8]) -> Result<Self, Error> {
        let bits = letters.iter().try_fold(0, |bits, letter| match letter {
            b'A' => Some(bits | ALL),
            _ => Some(bits | 1 << LETTERS.iter().position(|known| known == letter)?),
        });
        bits.map(Self).ok_or(Error::fixed(
            "ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - \
             Invalid event class character. Use 'Ag$lshzxeKEtmdn'.",
        ))
    }

    /// Letters that [`parse`](Self::parse) turns into this setting again. `Display` omits an `n`
    /// beside an `A`, as Redis 7.0 does.
    #[must_use]
    pub fn letters(self) -> String {
        let mut letters = self.to_string();
        if self.0 & 1 << Class::New as u32 != 0 && !letters.contains('n') {
            letters.push('n');
        }
        letters
    }

    /// The form to store, which never changes. It is 0 for none.
    #[must_use]
    pub fn bits(self) -> u32 {
        self.0
    }

    /// The setting with these [`bits`](Self::bits).
    #[must_use]
    pub fn from_bits(bits: u32) -> Self {
        Self(bits)
    }

    /// The messages that announce the expiry of a key in the database `number`.
    #[must_use]
    pub fn expired(self, number: u8, key: &[u8]) -> Vec<Message> {
        self.messages(Class::Expired, "expired", number, key).collect()
    }

    /// The same for an evicted key.
    #[must_use]
    pub fn evicted(self, number: u8, key: &[u8]) -> Vec<Message> {
        self.messages(Class::Evicted, "evicted", number, key).collect()
    }

    /// The same for the source of a `MOVE`.
    #[must_use]
    pub fn moved_from(self, number: u8, key: &[u8]) -> Vec<Message> {
        self.messages(Class::Generic, "move_from", number, key).collect()
    }

    /// The same for its destination.
    #[must_use]
    pub fn moved_to(self, number: u8, key: &[u8]) -> Vec<Message> {
        self.messages(Class::New, "new", number, key)
            .chain(self.messages(Class::Generic, "move_to", number, key))
            .collect()
    }

    /// The same for the destination of a `COPY` from another database.
    #[must_use]
    pub fn copied(self, number: u8, key: &[u8]) -> Vec<Message> {
        self.messages(Class::New, "new", number, key)
            .chain(self.messages(Class::Generic, "copy_to", number, key))
            .collect()
    }

    /// The same for its source, if that is absent.
    #[must_use]
    pub fn missed(self, number: u8, key: &[u8]) -> Vec<Message> {
        self.messages(Class::Miss, "keymiss", number, key).collect()
    }

    /// Whether events have a channel to go to.
    pub(crate) fn is_on(self) -> bool {
        self.0 & (KEYSPACE | KEYEVENT) != 0
    }

    pub(crate) fn has(self, class: Class) -> bool {
        self.is_on() && self.0 & 1 << class as u32 != 0
    }

    pub(crate) fn messages<'a>(
        self,
        class: Class,
        event: &'a str,
        number: u8,
        key: &'a [u8],
    ) -> impl Iterator<Item = Message> {
        let event = event.as_bytes();
        [(KEYSPACE, "keyspace", key, event), (KEYEVENT, "keyevent", event, key)]
            .into_iter()
            .filter(move |(bit, ..)| self.has(class) && self.0 & bit != 0)
            .map(move |(_, family, subject, payload)| {
                let channel = [format!("__{family}@{number}__:").as_bytes(), subject].concat();
                Message::new(channel.into(), Bytes::copy_from_slice(payload), false)
            })
    }
}

impl fmt::Display for Notifications {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut first = 0;
        if self.0 & ALL == ALL {
            formatter.write_char('A')?;
            // Redis 7.0 omits `n` too, although `A` does not include it.
            first = Class::New as usize + 1;
        }
        let mut set = (first..LETTERS.len()).filter(|bit| self.0 & 1 << bit != 0);
        set.try_for_each(|bit| formatter.write_char(LETTERS[bit].into()))
    }
}
