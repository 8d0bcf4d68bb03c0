//! Size limits for decoding.

/// Limits on the input that a decoder accepts. Untrusted input is cheap to produce and expensive to
/// keep: one megabyte can hold 40,000 entries, which every later merge would have to process.
///
/// ```
/// use kvorum_vclock::{Context, Error, Limits, Timestamp};
///
/// let context = Context::from_iter((1..=3_u64).map(|actor| (actor, Timestamp::from_parts(5, 0))));
/// let mut bytes = Vec::new();
/// context.encode(&mut bytes);
/// assert_eq!(Context::decode_within(&bytes, Limits { bytes: 1024, entries: 3 }), Ok(context));
/// assert_eq!(
///     Context::decode_within(&bytes, Limits { bytes: 1024, entries: 2 }),
///     Err(Error::LimitExceeded { what: "entries", limit: 2 })
/// );
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Limits {
    /// Maximum input size in bytes, including values.
    pub bytes: usize,
    /// Maximum number of entries: one per actor and, in a record, one per live dot.
    pub entries: usize,
}

impl Limits {
    /// No limits. A decoded value still uses at most a small multiple of the input's size.
    pub const NONE: Self = Self { bytes: usize::MAX, entries: usize::MAX };
}

impl Default for Limits {
    /// [`Limits::NONE`].
    fn default() -> Self {
        Self::NONE
    }
}
