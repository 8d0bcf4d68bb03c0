//! The parts of a stream, as tools see them.

use bytes::Bytes;

use super::StreamId;

/// An element of a [`Collection::Stream`](crate::collections::Collection::Stream).
///
/// Parts may come in any order, and replace earlier ones with the same id or name. A group or a
/// consumer that is only mentioned is created. Reads return parts in the order of the variants.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamPart {
    /// The state that `XSETID` sets. It alone makes an empty stream.
    Metadata {
        /// The highest id that was ever added.
        last_id: StreamId,
        /// The highest id that `XDEL` has removed.
        max_deleted_id: StreamId,
        /// The number of entries that were ever added.
        entries_added: u64,
    },
    /// An entry.
    Entry {
        /// Its id.
        id: StreamId,
        /// Its fields and their values.
        fields: Vec<(Bytes, Bytes)>,
    },
    /// A consumer group.
    Group {
        /// Its name.
        name: Bytes,
        /// The id after which it reads on.
        last_delivered_id: StreamId,
        /// The number of entries that were added up to that id, if it is known.
        entries_read: Option<u64>,
    },
    /// A member of a group.
    Consumer {
        /// The name of its group.
        group: Bytes,
        /// Its name.
        name: Bytes,
        /// When it was last active, in milliseconds since the Unix epoch.
        seen_at_ms: u64,
    },
    /// An entry that a consumer has received, but not acknowledged.
    Pending {
        /// The name of the group.
        group: Bytes,
        /// The id of the entry, which may have been deleted.
        id: StreamId,
        /// The name of the consumer.
        consumer: Bytes,
        /// When it was last delivered, in milliseconds since the Unix epoch.
        delivered_at_ms: u64,
        /// How often it was delivered.
        deliveries: u64,
    },
}
