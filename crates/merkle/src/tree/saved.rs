//! The format of a saved tree.

use alloc::vec::Vec;

use super::{Tree, buckets};
use crate::encoding::Reader;
use crate::{DecodeError, MAX_LEVEL, Secret};

const MAGIC: [u8; 4] = *b"KVMT";
const VERSION: u8 = 1;
/// The magic number, version, level, number of items and checksum.
const OVERHEAD_BYTES: usize = 4 + 1 + 1 + 8 + 8;

impl Tree {
    /// Saves the tree, in 8 bytes per bucket plus 22. `secret` is the one that hashed its items,
    /// and is not stored. Save the tree atomically with its data: a stale tree hides differences.
    ///
    /// The format is `KVMT`, the version (the byte 1), the level (a byte), the number of items, the
    /// buckets unless all are zero, and a keyed SipHash-2-4 checksum. Numbers are 64-bit and
    /// big-endian. Later releases will read this version.
    #[must_use]
    pub fn to_bytes(&self, secret: &Secret) -> Vec<u8> {
        let is_zero = self.buckets.iter().all(|bucket| *bucket == 0);
        let buckets = if is_zero { &[][..] } else { &self.buckets[..] };
        let mut bytes = Vec::with_capacity(OVERHEAD_BYTES + size_of_val(buckets));
        bytes.extend(MAGIC);
        bytes.extend([VERSION, self.level]);
        bytes.extend(self.items.to_be_bytes());
        bytes.extend(buckets.iter().flat_map(|bucket| bucket.to_be_bytes()));
        let checksum = secret.checksum(&bytes);
        bytes.extend(checksum.to_be_bytes());
        bytes
    }

    /// Loads the output of [`Self::to_bytes`]. It never panics, and allocates less than the size of
    /// the input.
    ///
    /// # Errors
    /// Fails if the input is damaged, has an unknown version, or was saved with another secret or
    /// kind of digest. Rebuild the tree from the data then.
    pub fn from_bytes(bytes: &[u8], secret: &Secret) -> Result<Self, DecodeError> {
        let (content, checksum) = bytes.split_last_chunk().ok_or(DecodeError::Truncated)?;
        let mut input = Reader(content);
        if input.array()? != MAGIC {
            return Err(DecodeError::Invalid("magic number"));
        }
        let version = input.byte()?;
        if version != VERSION {
            return Err(DecodeError::Version(version));
        }
        let (level, items) = (input.byte()?, u64::from_be_bytes(input.array()?));
        if secret.checksum(content) != u64::from_be_bytes(*checksum) {
            return Err(DecodeError::Checksum);
        }
        if level > MAX_LEVEL {
            return Err(DecodeError::Invalid("level"));
        }
        // No real tree has that many, and later inserts must not overflow the count.
        if items > u64::MAX / 2 {
            return Err(DecodeError::Invalid("number of items"));
        }
        let (stored, rest) = input.0.as_chunks();
        if !rest.is_empty() || ![0, buckets(level)].contains(&stored.len()) {
            return Err(DecodeError::Invalid("number of buckets"));
        }
        let buckets: Vec<u64> = stored.iter().copied().map(u64::from_be_bytes).collect();
        let root = buckets.iter().fold(0, |sum, bucket| sum ^ bucket);
        Ok(Self { level, buckets, items, root })
    }
}
