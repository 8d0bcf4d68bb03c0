//! The encoding of a record with `u64` actors and byte values. `cursor` has the parser.

use alloc::vec::Vec;

use super::Siblings;
use super::cursor::{Cursor, Item, head};
use super::entry::Entry;
use crate::codec::{FIXED, Times, put_fixed, put_varint, varint_len};
use crate::{Error, Limits, Timestamp};

impl<V: AsRef<[u8]>> Siblings<u64, V> {
    /// Appends the canonical encoding. Equal records have equal bytes. O(n).
    ///
    /// The encoding starts with the number of actors. Unless that is 0, the newest of all
    /// timestamps follows (8 bytes, big-endian), and then each actor in ascending order.
    ///
    /// An actor's entry consists of its id (8 bytes, big-endian), its *head* (twice the number of
    /// live dots, plus 1 if it has a discard timestamp), the discard timestamp if any, and its live
    /// dots in ascending order. A live dot consists of its time, its value's length and the value.
    /// Times are deltas below the newest. All integers except the 8-byte ones are LEB128 varints.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let newest = self.newest_time();
        let times = Times::up_to(newest);
        out.reserve(self.encoded_len_up_to(&times));
        put_varint(out, self.entries.len() as u64);
        if self.entries.is_empty() {
            return;
        }
        put_fixed(out, newest.to_bits());
        for Entry { actor, discard, live } in &self.entries {
            put_fixed(out, *actor);
            put_varint(out, head(live.len(), *discard));
            if *discard > Timestamp::MIN {
                put_varint(out, times.difference(*discard));
            }
            for (time, value) in live {
                let value = value.as_ref();
                put_varint(out, times.difference(*time));
                put_varint(out, value.len() as u64);
                out.extend_from_slice(value);
            }
        }
    }

    /// Returns the number of bytes that [`Siblings::encode`] appends. O(n).
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        self.encoded_len_up_to(&Times::up_to(self.newest_time()))
    }

    fn encoded_len_up_to(&self, times: &Times) -> usize {
        let time_len = |time: Timestamp| varint_len(times.difference(time));
        let newest = if self.entries.is_empty() { 0 } else { FIXED };
        let entries = self.entries.iter().map(|Entry { discard, live, .. }| {
            let discarded = if *discard > Timestamp::MIN { time_len(*discard) } else { 0 };
            let values = live.iter().map(|(time, value)| {
                let len = value.as_ref().len();
                time_len(*time) + varint_len(len as u64) + len
            });
            FIXED + varint_len(head(live.len(), *discard)) + discarded + values.sum::<usize>()
        });
        varint_len(self.entries.len() as u64) + newest + entries.sum::<usize>()
    }

    fn newest_time(&self) -> Timestamp {
        self.entries.iter().map(Entry::reached).max().unwrap_or_default()
    }
}

impl<'a, V: From<&'a [u8]>> Siblings<u64, V> {
    /// Decodes the output of [`Siblings::encode`], which must span all of `input`. O(n), and
    /// allocates at most 20 times the input's length, excluding values (a live dot takes at least
    /// two bytes).
    ///
    /// With `V = &[u8]`, the values borrow from the input, and [`Siblings::try_map`] can then
    /// decode them. A [`SiblingsView`](crate::SiblingsView) does not allocate at all.
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the input is not a canonical encoding.
    pub fn decode(input: &'a [u8]) -> Result<Self, Error> {
        Self::decode_within(input, Limits::NONE)
    }

    /// Like [`decode`](Self::decode), with limits: an entry is an actor or a live dot.
    ///
    /// # Errors
    ///
    /// Those of [`Siblings::decode`], and [`Error::LimitExceeded`].
    pub fn decode_within(input: &'a [u8], limits: Limits) -> Result<Self, Error> {
        let mut cursor = Cursor::new(input, limits)?;
        let mut entries: Vec<Entry<u64, V>> = Vec::with_capacity(cursor.actors_left());
        while let Some(item) = cursor.next_item()? {
            match item {
                Item::Entry { actor, discard, live } => {
                    entries.push(Entry { actor, discard, live: Vec::with_capacity(live) });
                }
                Item::Live { time, value, .. } => {
                    let entry = entries.last_mut().expect("a live dot follows its actor");
                    entry.live.push((time, V::from(&input[value])));
                }
            }
        }
        let decoded = Self { entries };
        debug_assert!(
            decoded.is_canonical(),
            "decoded records are sorted, unique and above their discards"
        );
        Ok(decoded)
    }
}
