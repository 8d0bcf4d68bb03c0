//! Keyed hashes of keys and versions. The secret makes it hard to choose keys whose hashes cancel
//! out; the README says how hard.

use core::fmt;
use core::hash::Hasher;

use siphasher::sip::{SipHasher13, SipHasher24};

/// The hash key that both sides share. Hashes made with different secrets are not comparable.
#[derive(Clone)]
pub struct Secret {
    keys: SipHasher13,
    versions: [u64; 2],
    digest: Digest,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Digest {
    Folded,
    SipHash24,
}

/// The first byte of an input to SipHash-2-4, which keeps its uses apart.
#[derive(Clone, Copy)]
enum Domain {
    Key = 0,
    Item = 1,
    Checksum = 2,
}

/// A key's hash, which determines its bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyHash(pub(crate) u64);

/// The hash of a key and its version: the element of a [`Tree`](crate::Tree).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Item {
    pub(crate) key: KeyHash,
    pub(crate) digest: u64,
}

impl Secret {
    /// Creates a secret from 16 random bytes, which must be the same on both sides.
    ///
    /// Keys are hashed with SipHash-1-3, and versions are mixed in by multiplications that have had
    /// no cryptanalysis. If untrusted parties choose versions, use [`Self::siphash24`].
    #[must_use]
    pub fn new(secret: &[u8; 16]) -> Self {
        let keys = SipHasher13::new_with_key(secret);
        let versions = [keys.hash(b"version"), keys.hash(b"versions")];
        Self { keys, versions, digest: Digest::Folded }
    }

    /// Like [`Self::new`], but hashes both keys and versions with SipHash-2-4, a pseudorandom
    /// function with published cryptanalysis. Its hashes are not comparable with those of `new`.
    ///
    /// A tree still combines digests by XOR. Whoever knows the secret, or learns the digests of 65
    /// items, can find a set of items that cancels out.
    #[must_use]
    pub fn siphash24(secret: &[u8; 16]) -> Self {
        Self { digest: Digest::SipHash24, ..Self::new(secret) }
    }

    /// Hashes a key.
    #[must_use]
    pub fn key(&self, key: &[u8]) -> KeyHash {
        if self.digest == Digest::SipHash24 {
            return KeyHash(self.hash24(Domain::Key, &[], key));
        }
        let hash = self.keys.hash(key);
        // If the key's hash equalled one of the version constants, the digest could collapse to
        // zero.
        let is_constant = self.versions.contains(&hash);
        KeyHash(if is_constant { hash.rotate_left(32) } else { hash })
    }

    /// Hashes a key and its version. The version can be any bytes that are equal for equal
    /// contents.
    ///
    /// With [`Self::new`], the version is folded into the key's unpredictable hash, so overwriting
    /// a key costs one SipHash instead of three.
    #[must_use]
    pub fn item(&self, key: KeyHash, version: &[u8]) -> Item {
        if self.digest == Digest::SipHash24 {
            return Item { key, digest: self.hash24(Domain::Item, &key.0.to_le_bytes(), version) };
        }
        let [first, last] = self.versions;
        let (blocks, rest) = version.as_chunks::<16>();
        let mut digest = blocks.iter().fold(key.0, |digest, block| fold_in(digest, block, first));
        if !rest.is_empty() {
            let mut block = [0; 16];
            block[..rest.len()].copy_from_slice(rest);
            digest = fold_in(digest, &block, first);
        }
        digest = fold(digest ^ version.len() as u64, key.0 ^ last);
        Item { key, digest }
    }

    /// The checksum of a saved tree, which also depends on the kind of digest.
    pub(crate) fn checksum(&self, bytes: &[u8]) -> u64 {
        self.hash24(Domain::Checksum, &[u8::from(self.digest == Digest::SipHash24)], bytes)
    }

    /// `prefix` must have one length per domain, so that different inputs stay different.
    fn hash24(&self, domain: Domain, prefix: &[u8], bytes: &[u8]) -> u64 {
        let mut hasher = SipHasher24::new_with_key(&self.keys.key());
        hasher.write(&[domain as u8]);
        hasher.write(prefix);
        hasher.write(bytes);
        hasher.finish()
    }
}

fn fold_in(digest: u64, block: &[u8; 16], secret: u64) -> u64 {
    let block = u128::from_le_bytes(*block);
    fold(digest ^ block as u64, secret ^ (block >> 64) as u64)
}

/// A folded multiply: the XOR of the two halves of the 128-bit product, which mixes all bits of
/// both inputs.
fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Item {
    /// The hash of the item's key.
    #[must_use]
    pub fn key(&self) -> KeyHash {
        self.key
    }
}
