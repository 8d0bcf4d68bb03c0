//! The kinds of background work, and its statistics.

/// The state of a shard's background work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackgroundStats {
    /// The slots that bulk requests may have in flight.
    pub slots: u32,
    /// Number of bulk requests that wait for slots.
    pub bulk_waiting: usize,
    /// Number of bulk requests that have started since startup.
    pub bulk_started: u64,
    /// The slots of the steps that have started since startup, in the order of [`Work::ALL`].
    #[doc(hidden)]
    pub started_slots: [u64; Work::ALL.len()],
}

/// A kind of work that yields to ordinary requests. Each has its own slots and its own rate.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// Anti-entropy, the pulls of checkpoints and of new leaders, and the cleanup of partitions.
    Repair,
    /// Fetching the partitions that this node has gained or lost.
    Stream,
    /// Reading for another node's repair or stream.
    Source,
    /// Reading partitions from their files.
    Verification,
    /// Delivering hints.
    Hints,
    /// Erasing tombstones and expired values.
    Purge,
    /// Writing a journal's changed rows to their registers.
    Flush,
    /// Copying a range from one journal to another.
    Move,
    /// Copying a keyspace to another placement.
    Conversion,
    /// The bulk requests of this node's clients.
    Bulk,
    /// The bulk requests that other nodes have forwarded.
    ForwardedBulk,
}

impl Work {
    /// All kinds, in the order of their declaration.
    pub const ALL: [Self; 11] = [
        Self::Repair,
        Self::Stream,
        Self::Source,
        Self::Verification,
        Self::Hints,
        Self::Purge,
        Self::Flush,
        Self::Move,
        Self::Conversion,
        Self::Bulk,
        Self::ForwardedBulk,
    ];

    /// The name in reports. Both ends of the same work share one.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Repair | Self::Source => "repair",
            Self::Stream => "streaming",
            Self::Verification => "verification",
            Self::Hints => "hints",
            Self::Purge => "purge",
            Self::Flush => "flush",
            Self::Move => "move",
            Self::Conversion => "conversion",
            Self::Bulk | Self::ForwardedBulk => "bulk",
        }
    }
}
