//! User-defined compaction filters.

/// Removes or rewrites entries during compaction, for example to expire them.
///
/// The filter is not called for values that a live snapshot can see, so a long-lived snapshot keeps
/// entries alive. It may be called at any time and from several threads. For a given entry it may
/// be called never or repeatedly, also on its own replacement value. Decisions must therefore be
/// based on the key and value, and an entry that was removable once must stay removable. Readers
/// see an entry unchanged until it is compacted.
pub trait CompactionFilter: Send + Sync + 'static {
    /// Decides whether to keep, remove or replace an entry.
    fn decide(&self, key: &[u8], value: &[u8]) -> Decision;
}

/// The decision of a [`CompactionFilter`] for one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Keep the entry.
    Keep,
    /// Remove the entry. Older versions of the key do not reappear.
    Remove,
    /// Replace the value with this one, of at most [`MAX_VALUE`](crate::MAX_VALUE) bytes. Readers
    /// may see either value for some time.
    Replace(Vec<u8>),
}

impl<F: Fn(&[u8], &[u8]) -> Decision + Send + Sync + 'static> CompactionFilter for F {
    fn decide(&self, key: &[u8], value: &[u8]) -> Decision {
        self(key, value)
    }
}
