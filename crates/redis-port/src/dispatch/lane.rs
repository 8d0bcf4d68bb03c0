//! What consecutive commands must share in order to run as one job.

use bytes::Bytes;
use kvorum_redis_leader::DATABASES;

/// A pipeline orders commands by a database number and a key. These numbers stand for no database.
const FIRST_GROUP: u8 = DATABASES;
const CACHED_READS: u8 = u8::MAX - 1;
const CHANNELS: u8 = u8::MAX;

pub(super) enum Lane {
    Key {
        db: u8,
        key: Bytes,
    },
    /// The name is a slot or a partition, or is empty for a whole database.
    Group {
        db: u8,
        name: Bytes,
    },
    /// The [reads of a client that caches](super::cached_reads).
    CachedReads,
    /// All channels.
    Channels,
}

impl Lane {
    pub(super) fn into_key(self) -> (u8, Bytes) {
        match self {
            Self::Key { db, key } => (db, key),
            Self::Group { db, name } => (FIRST_GROUP + db, name),
            Self::CachedReads => (CACHED_READS, Bytes::new()),
            Self::Channels => (CHANNELS, Bytes::new()),
        }
    }

    pub(super) fn of_key((number, bytes): (u8, Bytes)) -> Self {
        match number {
            ..FIRST_GROUP => Self::Key { db: number, key: bytes },
            CACHED_READS => Self::CachedReads,
            CHANNELS => Self::Channels,
            _ => Self::Group { db: number - FIRST_GROUP, name: bytes },
        }
    }
}
