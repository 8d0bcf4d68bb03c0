//! The messages between replicas, and their encoding.

use alloc::vec::Vec;

use crate::Marks;
use crate::marks::word;

/// A message of a checkpoint. `round` is the [id](crate::Round::id) of that checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Message {
    /// Asks a replica to close a time.
    Close {
        /// The checkpoint.
        round: u64,
        /// The time to close.
        time: u64,
    },
    /// The sender has closed the time.
    Closed {
        /// The checkpoint.
        round: u64,
        /// The sender's [schema version](crate::Pull::schema).
        schema: u64,
        /// The sender's marks.
        marks: Marks,
    },
    /// Asks a replica to pull from the coordinator.
    Spread {
        /// The checkpoint.
        round: u64,
        /// The newest schema version of any replica.
        schema: u64,
    },
    /// The sender has pulled from the coordinator.
    Confirmed {
        /// The checkpoint.
        round: u64,
    },
    /// The floor has risen.
    Floor(Marks),
}

impl Message {
    /// The encoding: a kind byte, then the fields as big-endian numbers.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let (kind, words, marks): (u8, &[u64], _) = match *self {
            Self::Close { round, time } => (1, &[round, time], None),
            Self::Closed { round, schema, marks } => (2, &[round, schema], Some(marks)),
            Self::Spread { round, schema } => (3, &[round, schema], None),
            Self::Confirmed { round } => (4, &[round], None),
            Self::Floor(marks) => (5, &[], Some(marks)),
        };
        let words = words.iter().flat_map(|word| word.to_be_bytes());
        let marks = marks.into_iter().flat_map(Marks::to_bytes);
        [kind].into_iter().chain(words).chain(marks).collect()
    }

    /// Decodes a message; `None` if it is truncated or of an unknown kind. Trailing bytes are
    /// ignored, so that a later version can add fields.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (kind, body) = bytes.split_first()?;
        Some(match kind {
            1 => Self::Close { round: word(body, 0)?, time: word(body, 1)? },
            2 => Self::Closed {
                round: word(body, 0)?,
                schema: word(body, 1)?,
                marks: Marks::from_bytes(body.get(16..)?)?,
            },
            3 => Self::Spread { round: word(body, 0)?, schema: word(body, 1)? },
            4 => Self::Confirmed { round: word(body, 0)? },
            5 => Self::Floor(Marks::from_bytes(body)?),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip_and_truncated_ones_are_rejected() {
        let marks = Marks { closed: u64::MAX, floor: 2, rebuilt: 1 };
        for message in [
            Message::Close { round: 1, time: 2 },
            Message::Closed { round: 3, schema: 4, marks },
            Message::Spread { round: 5, schema: 6 },
            Message::Confirmed { round: 7 },
            Message::Floor(marks),
        ] {
            let bytes = message.to_bytes();
            assert_eq!(Message::from_bytes(&bytes), Some(message));
            assert_eq!(Message::from_bytes(&[&bytes[..], &[9]].concat()), Some(message));
            assert!((0..bytes.len()).all(|len| Message::from_bytes(&bytes[..len]).is_none()));
        }
    }
}
