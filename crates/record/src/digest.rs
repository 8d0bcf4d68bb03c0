//! Digests of records.

use crate::{Record, StoredKey};

/// A 128-bit digest of a record or a page of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub [u8; 16]);

impl Digest {
    /// Hashes byte strings together with their lengths.
    pub fn of<'a>(parts: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut hasher = blake3::Hasher::new();
        for part in parts {
            hasher.update(&(part.len() as u64).to_be_bytes());
            hasher.update(part);
        }
        let mut digest = [0; 16];
        digest.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
        Self(digest)
    }

    /// The digest of a page of entries.
    #[must_use]
    pub fn of_rows(rows: &[(StoredKey, Record)]) -> Self {
        Self::of(
            rows.iter()
                .flat_map(|(key, record)| [key.as_bytes().as_ref(), record.as_bytes().as_ref()]),
        )
    }
}
