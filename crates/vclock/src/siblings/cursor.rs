//! The validating parser for encoded records, shared by `Siblings::decode` and `SiblingsView`.

use core::ops::Range;

use crate::codec::{FIXED, Reader, Times};
use crate::{Error, Limits, Timestamp};

/// Minimum encoded size of an actor's entry: its id, its head, and one timestamp.
const MIN_ENTRY_BYTES: usize = FIXED + 2;
/// Minimum encoded size of a live dot: its timestamp and its value's length.
const MIN_LIVE_BYTES: usize = 2;

/// An element of an encoded record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Item {
    /// An actor, its discard timestamp, and the number of live dots that follow.
    Entry { actor: u64, discard: Timestamp, live: usize },
    /// A live dot of the preceding actor, and the range of its value in the input.
    Live { actor: u64, time: Timestamp, value: Range<usize> },
}

/// Reads a record's items in order.
#[derive(Debug, Clone)]
pub(super) struct Cursor<'a> {
    reader: Reader<'a>,
    times: Times,
    actors_left: usize,
    live_left: usize,
    actor: Option<u64>,
    /// The current actor's discard timestamp or last live dot. The next dot must be above it.
    reached: Timestamp,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(input: &'a [u8], limits: Limits) -> Result<Self, Error> {
        let mut reader = Reader::new(input, limits)?;
        let actors_left = reader.count(MIN_ENTRY_BYTES)?;
        reader.spend(actors_left)?;
        let newest = if actors_left == 0 { 0 } else { reader.fixed()? };
        let times = Times::up_to(Timestamp::from_bits(newest));
        Ok(Self { reader, times, actors_left, live_left: 0, actor: None, reached: Timestamp::MIN })
    }

    /// Number of actors still to be read. It is bounded by the remaining input.
    pub(super) fn actors_left(&self) -> usize {
        self.actors_left
    }

    /// Returns the next item, or `None` after the last, where the input must end.
    #[inline]
    pub(super) fn next_item(&mut self) -> Result<Option<Item>, Error> {
        if self.live_left > 0 {
            return self.live().map(Some);
        }
        if self.actors_left > 0 {
            return self.entry().map(Some);
        }
        if self.actor.is_some() {
            self.times.finish(&self.reader)?;
        }
        self.reader.finish()?;
        Ok(None)
    }

    #[inline]
    fn entry(&mut self) -> Result<Item, Error> {
        self.actors_left -= 1;
        let actor = self.reader.actor(self.actor)?;
        self.actor = Some(actor);
        let head = self.reader.varint()?;
        if head == 0 {
            return Err(self.reader.malformed("an empty entry"));
        }
        let has_discard = head & 1 == 1;
        let live = self.reader.fitting(head >> 1, MIN_LIVE_BYTES)?;
        self.reader.spend(live)?;
        let discard = if has_discard { self.times.read(&mut self.reader)? } else { Timestamp::MIN };
        self.live_left = live;
        self.reached = discard;
        Ok(Item::Entry { actor, discard, live })
    }

    #[inline]
    fn live(&mut self) -> Result<Item, Error> {
        self.live_left -= 1;
        let time = self.times.read(&mut self.reader)?;
        if time <= self.reached {
            return Err(self.reader.malformed("dots out of order"));
        }
        self.reached = time;
        let value = self.reader.bytes()?;
        Ok(Item::Live { actor: self.actor.unwrap_or_default(), time, value })
    }
}

/// Packs the number of live dots and the presence of a discard timestamp into one integer.
pub(super) const fn head(live: usize, discard: Timestamp) -> u64 {
    let has_discard = discard.to_bits() > Timestamp::MIN.to_bits();
    // The shift cannot overflow, since a vector's length is below 2^63.
    ((live as u64) << 1) | has_discard as u64
}
