//! `serde` for timestamps, vector clocks and contexts. Entries are lists of pairs rather than maps,
//! because JSON allows only strings as keys.

use alloc::vec::Vec;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Context, Timestamp, VClock};

/// The pair `[millis, counter]`. As one number, a current timestamp would exceed 2^53, and a JSON
/// parser that uses doubles would round it.
impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.millis(), self.counter()).serialize(serializer)
    }
}

/// Rejects milliseconds above [`Timestamp::MAX_MILLIS`].
impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (millis, counter) = <(u64, u16)>::deserialize(deserializer)?;
        if millis > Self::MAX_MILLIS {
            return Err(D::Error::custom(format_args!(
                "a timestamp has {millis} milliseconds; the largest is {}",
                Self::MAX_MILLIS
            )));
        }
        Ok(Self::from_parts(millis, counter))
    }
}

/// A list of `[actor, counter]`, ascending by actor.
impl<A: Serialize> Serialize for VClock<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

/// Accepts actors in any order and ignores counters of 0, but rejects a repeated actor.
impl<'de, A: Deserialize<'de> + Ord> Deserialize<'de> for VClock<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries = by_actor(deserializer, |entry: &(A, u64)| &entry.0)?;
        Ok(entries.into_iter().collect())
    }
}

/// A list of `[actor, timestamp]`, ascending by actor.
impl<A: Serialize> Serialize for Context<A> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

/// Accepts actors in any order and ignores [`Timestamp::MIN`], but rejects a repeated actor.
impl<'de, A: Deserialize<'de> + Ord> Deserialize<'de> for Context<A> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries = by_actor(deserializer, |entry: &(A, Timestamp)| &entry.0)?;
        Ok(entries.into_iter().collect())
    }
}

/// Reads a list with one entry per actor, and sorts it by actor.
pub(crate) fn by_actor<'de, D: Deserializer<'de>, T: Deserialize<'de>, A: Ord>(
    deserializer: D,
    actor: impl Fn(&T) -> &A,
) -> Result<Vec<T>, D::Error> {
    let mut entries = Vec::<T>::deserialize(deserializer)?;
    entries.sort_unstable_by(|left, right| actor(left).cmp(actor(right)));
    if !entries.is_sorted_by(|left, right| actor(left) < actor(right)) {
        return Err(D::Error::custom("an actor is listed twice; each must have one entry"));
    }
    Ok(entries)
}
