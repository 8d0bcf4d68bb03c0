//! Results of successful calls: versions, and the replica counts behind them.

use core::fmt;

use bytes::Bytes;

use crate::Error;
use crate::data::siblings::only_value;

/// The actor of every version in a `strong` keyspace, and of none elsewhere.
pub(crate) const STRONG_ACTOR: u64 = 0;

/// The result of a get. A missing key is a successful result, not an error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Got {
    /// The versions, newest first: none if the key does not exist, several if it has siblings.
    pub versions: Vec<Version>,
    /// The opaque causal context of this read, present even if the key is missing. A write with it
    /// replaces exactly these versions; see [`PutOptions::context`](crate::PutOptions::context).
    pub context: Bytes,
    /// The replica counts of the read.
    pub replicas: Replicas,
}

impl Got {
    /// Returns the value; `None` if the key does not exist.
    ///
    /// # Panics
    /// If the key has siblings that differ, which happens only in a `causal` keyspace. There, merge
    /// [`Got::versions`], or call [`Got::try_value`] or [`Got::newest`].
    #[must_use]
    #[track_caller]
    pub fn value(&self) -> Option<&Bytes> {
        match self.try_value() {
            Ok(value) => value,
            Err(error) => panic!("{error}. `Got::try_value` returns this as an error"),
        }
    }

    /// Returns the value; `None` if the key does not exist.
    ///
    /// # Errors
    /// [`Error::Siblings`] if the key has siblings that differ.
    pub fn try_value(&self) -> Result<Option<&Bytes>, Error> {
        only_value(&self.versions)
    }

    /// Returns the newest value, and ignores its siblings. A write with [`Got::context`] replaces
    /// those too.
    #[must_use]
    pub fn newest(&self) -> Option<&Bytes> {
        self.versions.first().map(|version| &version.value)
    }

    /// In a `strong` keyspace: the key's version, for
    /// [`Expected::Version`](crate::Expected::Version). It is 0 if the key does not exist.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.versions.first().map_or(0, |version| version.timestamp.0)
    }
}

/// One version of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// The value; empty in a keys-only scan.
    pub value: Bytes,
    /// The writer. An actor identifies one incarnation of a node, not the node itself. It is
    /// 0 in a `strong` keyspace.
    pub actor: u64,
    /// The time of the write.
    pub timestamp: Timestamp,
    /// The expiry time in milliseconds since the Unix epoch; `None` if the value never expires.
    pub expires_at_ms: Option<u64>,
}

/// The result of a put or a delete, which is durable on as many replicas as the consistency level
/// required.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    /// The actor of the version that this write created.
    pub actor: u64,
    /// The timestamp of that version.
    pub timestamp: Timestamp,
    /// The expiry time in milliseconds since the Unix epoch; `None` if the value never expires, and
    /// for a delete.
    pub expires_at_ms: Option<u64>,
    /// The replica counts of the write.
    pub replicas: Replicas,
}

impl Written {
    /// In a `strong` keyspace: the version that was written, which is a fencing token.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.timestamp.0
    }
}

/// The number of replicas that took part in a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Replicas {
    /// The number of responses that the consistency level required.
    pub wanted: u32,
    /// The number of replicas that responded before the coordinator replied.
    pub answered: u32,
    /// The number of those replicas that held the returned version.
    pub agreed: u32,
    /// Whether a fallback node responded for an unavailable replica (sloppy quorum).
    pub sloppy: bool,
}

/// A hybrid logical timestamp (Kulkarni et al., 2014). The upper 48 bits are milliseconds since the
/// Unix epoch, and the lower 16 bits are a counter. Displayed as `millis.counter`.
///
/// ```
/// use kvorum_client::Timestamp;
///
/// let timestamp = Timestamp(1_763_700_000_000 << 16 | 7);
/// assert_eq!(timestamp.to_string(), "1763700000000.7");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Milliseconds since the Unix epoch.
    #[must_use]
    pub fn millis(self) -> u64 {
        self.0 >> 16
    }

    /// The logical counter, which orders writes within one millisecond.
    #[must_use]
    pub fn counter(self) -> u16 {
        (self.0 & 0xffff) as u16
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.millis(), self.counter())
    }
}
