//! A compact list of the keys and versions that a replica has in some hash ranges.

use alloc::vec::Vec;

use siphasher::sip::SipHasher13;

use crate::Item;

/// A key fingerprint, a version and a content fingerprint.
const ENTRY_BYTES: usize = 4 + 8 + 2;
const WIDE_ENTRY_BYTES: usize = 8 + 8 + 8;

/// Describes a replica's keys in 14 bytes each, so that a peer can send the entries that are
/// missing or outdated.
///
/// A version is an increasing number, or 0 if versions are unordered. Keys have 32-bit
/// fingerprints, and contents 16-bit ones. If a key has different contents under the same version,
/// the difference is therefore missed with probability 1/65,536. Fingerprints depend on the salt,
/// so the next listing finds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    salt: u64,
    entries: Vec<Entry>,
    is_sorted: bool,
    pub(crate) is_wide: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    key: u64,
    version: u64,
    content: u64,
}

/// The state of a key in a peer's listing, relative to the local version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Held {
    /// The peer does not have the key.
    Nothing,
    /// The peer has the same version and content.
    Same,
    /// The peer has an older version.
    Older,
    /// The peer has a newer version.
    Newer,
    /// The peer has the same version with different content.
    Other,
}

/// The input is not a valid listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadListing {
    /// The length of the input.
    pub len: usize,
}

impl core::fmt::Display for BadListing {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(
            f,
            "invalid listing: its length must be a multiple of {ENTRY_BYTES} bytes, not {}",
            self.len
        )
    }
}

impl core::error::Error for BadListing {}

impl Listing {
    /// Creates an empty listing. Use a new salt for each listing; a counter is sufficient.
    #[must_use]
    pub fn new(salt: u64) -> Self {
        Self { salt, entries: Vec::new(), is_sorted: true, is_wide: false }
    }

    /// Like [`Self::new`], but with 64-bit fingerprints, in 24 bytes per key. Use it if no later
    /// listing would make up for a miss.
    #[must_use]
    pub fn wide(salt: u64) -> Self {
        Self { is_wide: true, ..Self::new(salt) }
    }

    /// Number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the listing has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Adds a key. `version` must rise with each write of the key, as a timestamp does. Without
    /// such a number, pass 0: a hash would make half of all changes look [`Held::Newer`].
    pub fn add(&mut self, item: Item, version: u64) {
        let entry = self.entry(item, version);
        self.is_sorted &= self.entries.last().is_none_or(|last| *last <= entry);
        self.entries.push(entry);
    }

    /// Sorts the listing, which [`look`](Self::look) requires.
    #[must_use]
    pub fn sorted(mut self) -> Self {
        if !self.is_sorted {
            self.entries.sort_unstable();
            self.is_sorted = true;
        }
        self
    }

    /// Compares the listing's entry for a key with the local `item` and `version`, which is as in
    /// [`Self::add`].
    ///
    /// # Panics
    /// If keys were added since it was [sorted](Self::sorted).
    #[must_use]
    pub fn look(&self, item: Item, version: u64) -> Held {
        assert!(self.is_sorted, "a listing must be sorted before lookups");
        let Entry { key, content, .. } = self.entry(item, version);
        let first = self.entries.partition_point(|entry| entry.key < key);
        match self.entries.get(first).filter(|entry| entry.key == key) {
            None => Held::Nothing,
            Some(theirs) if theirs.version < version => Held::Older,
            Some(theirs) if theirs.version > version => Held::Newer,
            Some(theirs) if theirs.content == content => Held::Same,
            Some(_) => Held::Other,
        }
    }

    /// Encodes the listing as its salt and 14 bytes per key, or 24 if it is [wide](Self::wide).
    #[must_use]
    pub fn to_bytes(&self) -> (u64, Vec<u8>) {
        let mut bytes = Vec::with_capacity(self.entries.len() * ENTRY_BYTES);
        let (key_bytes, content_bytes) = widths(self.is_wide);
        for Entry { key, version, content } in &self.entries {
            bytes.extend_from_slice(&key.to_be_bytes()[8 - key_bytes..]);
            bytes.extend_from_slice(&version.to_be_bytes());
            bytes.extend_from_slice(&content.to_be_bytes()[8 - content_bytes..]);
        }
        (self.salt, bytes)
    }

    /// Decodes the output of [`Self::to_bytes`].
    ///
    /// # Errors
    /// Fails if the length is not a multiple of 14.
    pub fn from_bytes(salt: u64, bytes: &[u8]) -> Result<Self, BadListing> {
        Self::decode(salt, bytes, false).ok_or(BadListing { len: bytes.len() })
    }

    /// Decodes a [wide](Self::wide) listing; `None` if the length is not a multiple of 24.
    #[must_use]
    pub fn from_wide_bytes(salt: u64, bytes: &[u8]) -> Option<Self> {
        Self::decode(salt, bytes, true)
    }

    pub(crate) fn decode(salt: u64, bytes: &[u8], is_wide: bool) -> Option<Self> {
        let entries = bytes.chunks_exact(if is_wide { WIDE_ENTRY_BYTES } else { ENTRY_BYTES });
        if !entries.remainder().is_empty() {
            return None;
        }
        let number = |bytes: &[u8]| bytes.iter().fold(0, |high, byte| high << 8 | u64::from(*byte));
        let entry = |bytes: &[u8]| {
            let (key, rest) = bytes.split_at(widths(is_wide).0);
            Entry { key: number(key), version: number(&rest[..8]), content: number(&rest[8..]) }
        };
        let entries: Vec<Entry> = entries.map(entry).collect();
        let is_sorted = entries.is_sorted();
        Some(Self { salt, entries, is_sorted, is_wide }.sorted())
    }

    fn entry(&self, item: Item, version: u64) -> Entry {
        // Keys in one bucket share their leading bits, so rehash before truncating.
        let hasher = SipHasher13::new_with_keys(self.salt, 0);
        let fingerprint =
            |number: u64, bytes: usize| hasher.hash(&number.to_le_bytes()) >> (64 - 8 * bytes);
        let (key_bytes, content_bytes) = widths(self.is_wide);
        let key = fingerprint(item.key.0, key_bytes);
        Entry { key, version, content: fingerprint(item.digest, content_bytes) }
    }
}

/// The bytes of a key's fingerprint, and of its content's.
fn widths(is_wide: bool) -> (usize, usize) {
    if is_wide { (8, 8) } else { (4, 2) }
}
