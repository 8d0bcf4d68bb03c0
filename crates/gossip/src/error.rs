//! The crate's errors. A decoded message never causes an error: invalid contents are ignored.

use core::time::Duration;

use crate::envelope::ClusterTag;

/// An invalid [`Config`](crate::Config) or [`Setup`](crate::Setup). No state was changed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// `round_interval` is below 1 ms.
    #[error("the round interval must be at least 1 ms, not {0:?}")]
    RoundIntervalTooShort(Duration),
    /// `fan_out` is zero.
    #[error("the fan-out must be at least 1")]
    FanOutZero,
    /// `watchers` exceeds the maximum number of rings.
    #[error("there can be at most {limit} watchers of a member, not {watchers}")]
    TooManyWatchers {
        /// The configured number.
        watchers: usize,
        /// The maximum allowed.
        limit: usize,
    },
    /// `phi` is not a number between 0.5 and 100.
    #[error("the phi threshold must be a number between 0.5 and 100, not {0}")]
    PhiOutOfRange(f64),
    /// The minimum suspicion timeout is so short that healthy members would be suspected between
    /// heartbeats, or it exceeds the maximum.
    #[error(
        "the minimum suspicion timeout ({min:?}) must not exceed the maximum ({max:?}), and must \
         be at least two round intervals of {round_interval:?}"
    )]
    SuspectAfterOutOfRange {
        /// The configured `suspect_after_min`.
        min: Duration,
        /// The configured `suspect_after_max`.
        max: Duration,
        /// The configured `round_interval`.
        round_interval: Duration,
    },
    /// `witnesses` is neither 1 nor 2.
    #[error("the number of witnesses must be 1 or 2, not {0}")]
    WitnessesOutOfRange(u32),
    /// A member could be forgotten before all nodes have detected its failure.
    #[error(
        "the time after which members are forgotten ({forget_after:?}) must be at least the \
         maximum suspicion timeout ({max:?})"
    )]
    ForgetAfterTooShort {
        /// The configured `forget_after`.
        forget_after: Duration,
        /// The configured `suspect_after_max`.
        max: Duration,
    },
    /// `retry_every`, `seed_every` or `retell` is zero.
    #[error("`retry_every`, `seed_every` and `retell` must be at least 1")]
    Zero,
    /// `message_bytes` is too small for the largest entry.
    #[error("the message size limit must be at least {limit} bytes, not {message_bytes}")]
    MessageBytesTooFew {
        /// The configured size.
        message_bytes: usize,
        /// The minimum allowed.
        limit: usize,
    },
    /// This node's encoded id is too long.
    #[error("an id takes at most {limit} bytes, not {len}")]
    IdTooLong {
        /// The encoded length.
        len: usize,
        /// The maximum length.
        limit: usize,
    },
    /// This node's encoded address is too long.
    #[error("an address takes at most {limit} bytes, not {len}")]
    AddressTooLong {
        /// The encoded length.
        len: usize,
        /// The maximum length.
        limit: usize,
    },
}

/// A metadata entry could not be set. No state was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SetError {
    /// The key is too long.
    #[error("a key takes at most {limit} bytes, not {len}")]
    KeyTooLong {
        /// The key's length.
        len: usize,
        /// The maximum key length.
        limit: usize,
    },
    /// The value is too long.
    #[error("a value takes at most {limit} bytes, not {len}")]
    ValueTooLong {
        /// The value's length.
        len: usize,
        /// The maximum value length.
        limit: usize,
    },
    /// The member already has the maximum number of keys.
    #[error("a member has at most {limit} keys")]
    TooManyKeys {
        /// The maximum number of keys.
        limit: usize,
    },
}

/// The input is not a valid message, because of a faulty sender or network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The input ends prematurely.
    #[error("unexpected end of input")]
    Truncated,
    /// Extra bytes follow the message.
    #[error("{0} trailing bytes after the end of the message")]
    TrailingBytes(usize),
    /// A number does not fit its type.
    #[error("a number does not fit its type")]
    NumberTooLarge,
    /// A field exceeds its maximum length.
    #[error("a field is longer than its limit of {limit} bytes")]
    TooLong {
        /// The maximum length.
        limit: usize,
    },
    /// A string is not UTF-8.
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// A tag byte has an unknown value.
    #[error("unknown tag {0}")]
    UnknownTag(u8),
    /// An entry's version is outside the version range of its delta.
    #[error("an entry is outside the version range of its delta")]
    VersionOutOfRange,
}

/// Why [`Envelope::open`](crate::Envelope::open) rejected a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The first byte is an unsupported format version.
    #[error("unsupported message format version {0}")]
    UnknownVersion(u8),
    /// The message belongs to another cluster.
    #[error("the message belongs to cluster {0}")]
    OtherCluster(ClusterTag),
    /// The MAC is missing or was not made with this node's key.
    #[error("the message is not authenticated with the key of this cluster")]
    NotAuthenticated,
    /// The message has a MAC, but this node has no key to verify it.
    #[error("the message is authenticated, and no key is set here")]
    NoKeyHere,
    /// The message cannot be decoded.
    #[error("the message is malformed: {0}")]
    Malformed(#[from] DecodeError),
}
