//! The contents of values, independent of their encodings.

use bytes::Bytes;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// One or more [`Element::Piece`]s.
    String,
    /// [`Element::Member`]s, from head to tail.
    List,
    /// [`Element::Member`]s.
    Set,
    /// [`Element::Scored`] members.
    SortedSet,
    /// [`Element::Field`]s.
    Hash,
    /// [`Element::Entry`]s and one [`Element::Metadata`]. Each [`Element::Group`] is followed by
    /// its consumers and pending entries.
    Stream,
}

/// The id of a stream entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    /// The part before the dash.
    pub ms: u64,
    /// The part after it.
    pub sequence: u64,
}

/// A part of a value. Times are milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq)]
pub enum Element {
    /// The next bytes of a string. The reader returns up to 256 KiB at a time.
    Piece(Bytes),
    /// An element of a list, or a member of a set.
    Member(Bytes),
    /// A member of a sorted set.
    Scored {
        /// The member.
        member: Bytes,
        /// Its score, which is not NaN.
        score: f64,
    },
    /// A field of a hash.
    Field {
        /// Its name.
        name: Bytes,
        /// Its value.
        value: Bytes,
        /// The end of its own TTL. The encoder does not write this.
        expires_at_ms: Option<u64>,
    },
    /// An entry of a stream.
    Entry {
        /// Its id.
        id: StreamId,
        /// Its fields and their values; at least one.
        fields: Vec<(Bytes, Bytes)>,
    },
    /// The state of a stream that `XSETID` sets.
    Metadata {
        /// The highest id that was ever added.
        last_id: StreamId,
        /// The highest id that `XDEL` has removed.
        max_deleted_id: StreamId,
        /// The number of entries that were ever added.
        entries_added: u64,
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
        /// When it was last active.
        seen_at_ms: u64,
    },
    /// An entry that was delivered, but not acknowledged.
    Pending {
        /// The name of the group.
        group: Bytes,
        /// The id of the entry, which may have been deleted.
        id: StreamId,
        /// The name of its consumer, which is empty if `XNACK` has released the entry.
        consumer: Bytes,
        /// When it was last delivered.
        delivered_at_ms: u64,
        /// How often it was delivered.
        deliveries: u64,
    },
}

impl StreamId {
    /// The form in node keys and in lists of pending entries.
    pub(crate) fn to_raw(self) -> [u8; 16] {
        (u128::from(self.ms) << 64 | u128::from(self.sequence)).to_be_bytes()
    }

    pub(crate) fn from_raw(raw: [u8; 16]) -> Self {
        let number = u128::from_be_bytes(raw);
        Self { ms: (number >> 64) as u64, sequence: number as u64 }
    }
}
