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

    /// Describes an entry, so that the database can reclaim space without waiting for a regular
    /// compaction. It is called for every value that is written to a table, and should be fast. A
    /// wrong hint costs space or I/O, but never data.
    fn hint(&self, _key: &[u8], _value: &[u8]) -> Hint {
        Hint::default()
    }

    /// Returns the length of a value's *header*, if the value may go to a
    /// [value table](crate#large-values). Compactions then pass only the header to
    /// [`decide`](Self::decide) and [`hint`](Self::hint), and the decision applies to the whole
    /// value. With an empty header, they keep the value without asking.
    ///
    /// With `None`, the default, the filter needs the whole value, which therefore stays with its
    /// key.
    fn header_len(&self, _key: &[u8], _value: &[u8]) -> Option<usize> {
        None
    }

    /// Returns a value's *summary*: a short substitute for readers that need only some facts about
    /// it; see [`Db::try_get_summary`](crate::Db::try_get_summary). The default is none.
    ///
    /// A stub keeps the summary if its header is empty. Readers call this for all other values, so
    /// it must be fast.
    fn summary(&self, _key: &[u8], _value: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// Names the behaviour of [`hint`](Self::hint), so that the database can save its summary of
    /// the hints. Change the name whenever a stored entry would get another hint. With `None`, the
    /// default, every table is sampled again after each open.
    fn hint_id(&self) -> Option<&str> {
        None
    }

    /// Returns the time on the clock that [`Hint::expires`] refers to, in any unit.
    fn now(&self) -> u64 {
        0
    }
}

/// What a [`CompactionFilter`] knows about the garbage that an entry creates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hint {
    pub(crate) is_marker: bool,
    pub(crate) is_short_lived: bool,
    /// When how many bytes become removable.
    pub(crate) expiry: Option<(u64, u64)>,
}

impl Hint {
    /// Marks the entry as the application's own tombstone: a small value that probably replaces a
    /// large one.
    #[must_use]
    pub fn deletion_marker(self) -> Self {
        Self { is_marker: true, ..self }
    }

    /// States that the value will soon be deleted or expire, along with those written at about the
    /// same time. Such values get [value tables](crate#large-values) of their own, from 256 bytes
    /// on.
    #[must_use]
    pub fn short_lived(self) -> Self {
        Self { is_short_lived: true, ..self }
    }

    /// States that the filter removes `bytes` of the entry once [`CompactionFilter::now`] reaches
    /// `at`.
    #[must_use]
    pub fn expires(self, at: u64, bytes: u64) -> Self {
        Self { expiry: Some((at, bytes)), ..self }
    }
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
