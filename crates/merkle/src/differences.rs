//! The result of comparing two maps. `summary.rs` finds it.

use alloc::vec::Vec;

use crate::{DecodeError, FromKey};

/// The keys in which two maps differ. Each list is sorted.
///
/// A comparison returns the keys as bytes, and [`decode`](Self::decode) converts them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Differences<K = Vec<u8>> {
    /// The keys that the other map lacks.
    pub only_mine: Vec<K>,
    /// The keys that only the other map has.
    pub only_theirs: Vec<K>,
    /// The keys that both have, with different values.
    pub changed: Vec<K>,
}

impl<K> Differences<K> {
    /// Whether the maps are equal.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.keys().next().is_none()
    }

    /// The keys of `only_mine`, `only_theirs` and `changed`, in that order.
    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.only_mine.iter().chain(&self.only_theirs).chain(&self.changed)
    }
}

impl Differences {
    /// Converts the keys back to the type that they have in the maps.
    ///
    /// # Errors
    /// [`DecodeError::KeyType`] if a key is no `K`.
    pub fn decode<K: FromKey>(self) -> Result<Differences<K>, DecodeError> {
        Ok(Differences {
            only_mine: decode_all(self.only_mine)?,
            only_theirs: decode_all(self.only_theirs)?,
            changed: decode_all(self.changed)?,
        })
    }
}

impl Default for Differences {
    fn default() -> Self {
        Self { only_mine: Vec::new(), only_theirs: Vec::new(), changed: Vec::new() }
    }
}

fn decode_all<K: FromKey>(keys: Vec<Vec<u8>>) -> Result<Vec<K>, DecodeError> {
    let decoded: Option<Vec<K>> = keys.into_iter().map(K::from_key).collect();
    let mut decoded = decoded.ok_or(DecodeError::KeyType(core::any::type_name::<K>()))?;
    // As bytes, negative numbers sort after the others.
    decoded.sort_unstable();
    Ok(decoded)
}
