//! The causal context token that clients hold: opaque bytes that identify the versions of a key
//! that a client has read. It is authenticated with a MAC, because a forged context could overwrite
//! versions that no client has seen.
//!
//! ```text
//! 1 | storage id (4, BE) | entries, as `kvorum-vclock` encodes a context | MAC (8)
//! MAC: the first 8 bytes of blake3, keyed with the cluster's secret, over "kvorum context", the
//! length of the stored key (4, BE), the stored key, and all that stands before the MAC
//! ```
//!
//! The MAC also covers the key, which is not in the token: a context is valid for one key only.

use bytes::Bytes;
use kvorum_vclock::Context;

use crate::{KeyspaceId, Secret, StoredKey};

const VERSION: u8 = 1;
const HEAD: usize = 1 + 4;
const MAC: usize = 8;

/// Maximum accepted length of a context, in bytes. Issued contexts are far shorter.
pub const MAX_CONTEXT_BYTES: usize = 16 << 10;

/// Why a context was rejected. Nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadContext {
    /// The context is too short or too long.
    #[error("a context of {len} bytes is invalid; use the context returned by a read of this key")]
    Length {
        /// The length in bytes.
        len: usize,
    },
    /// The context was issued by a newer version, or is corrupt.
    #[error("the context has unknown format version {version}; read the key again")]
    Version {
        /// The context's first byte.
        version: u8,
    },
    /// The context was issued for another keyspace.
    #[error(
        "the context belongs to another keyspace (id {theirs}, not {ours}); use the context \
         returned by a read of this key"
    )]
    Keyspace {
        /// The id of the keyspace that it was issued for.
        theirs: u32,
        /// The id of the keyspace that it was used in.
        ours: u32,
    },
    /// The MAC does not match.
    #[error(
        "the context is corrupt, or belongs to another key or cluster; use the context returned by \
         a read of this key"
    )]
    Signature,
}

/// Encodes and authenticates the causal context of a read of `key`.
#[must_use]
pub fn seal(secret: &Secret, key: &StoredKey, context: &Context<u64>) -> Bytes {
    let mut token = Vec::with_capacity(HEAD + 20 * context.len() + 8 + MAC);
    token.push(VERSION);
    token.extend_from_slice(&key.keyspace().0.to_be_bytes());
    context.encode(&mut token);
    let mac = mac(secret, key, &token);
    token.extend_from_slice(&mac);
    Bytes::from(token)
}

/// Verifies and decodes a context from a client.
///
/// # Errors
/// Fails if this cluster did not issue the context for this key.
pub fn open(secret: &Secret, key: &StoredKey, token: &[u8]) -> Result<Context<u64>, BadContext> {
    if token.len() < HEAD + 1 + MAC || token.len() > MAX_CONTEXT_BYTES {
        return Err(BadContext::Length { len: token.len() });
    }
    if token[0] != VERSION {
        return Err(BadContext::Version { version: token[0] });
    }
    let theirs = KeyspaceId(u32::from_be_bytes([token[1], token[2], token[3], token[4]]));
    if theirs != key.keyspace() {
        return Err(BadContext::Keyspace { theirs: theirs.0, ours: key.keyspace().0 });
    }
    let (signed, signature) = token.split_at(token.len() - MAC);
    // Not constant-time: each guess costs a request, so the timing leak is negligible. blake3's
    // constant-time comparison works only on whole hashes.
    if signature != mac(secret, key, signed) {
        return Err(BadContext::Signature);
    }
    // A context with a valid MAC was encoded by this cluster, so decoding should not fail.
    Context::decode(&signed[HEAD..]).map_err(|_| BadContext::Signature)
}

fn mac(secret: &Secret, key: &StoredKey, signed: &[u8]) -> [u8; MAC] {
    let key = key.as_bytes();
    let mut hasher = blake3::Hasher::new_keyed(&secret.0);
    hasher.update(b"kvorum context");
    hasher.update(&(key.len() as u32).to_be_bytes());
    hasher.update(key);
    hasher.update(signed);
    let mut mac = [0; MAC];
    mac.copy_from_slice(&hasher.finalize().as_bytes()[..MAC]);
    mac
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_ring::PartitionId;
    use kvorum_vclock::Timestamp;
    use proptest::prelude::*;

    fn key(keyspace: u32, name: &str) -> StoredKey {
        StoredKey::new(KeyspaceId(keyspace), PartitionId(3), name.as_bytes())
    }

    fn context(entries: usize) -> Context<u64> {
        (0..entries as u64)
            .map(|i| (0xdead_beef_0000_0001 + i, Timestamp::from_parts(1_790_000_000_000 + i, 3)))
            .collect()
    }

    #[test]
    fn a_context_is_valid_only_for_its_key_and_cluster() {
        let secret = Secret([7; 32]);
        let token = seal(&secret, &key(2, "cart"), &context(3));
        assert_eq!(open(&secret, &key(2, "cart"), &token), Ok(context(3)));
        assert_eq!(
            open(&secret, &key(3, "cart"), &token),
            Err(BadContext::Keyspace { theirs: 2, ours: 3 })
        );
        for other in ["other", "cast"] {
            assert_eq!(
                open(&secret, &key(2, other), &token),
                Err(BadContext::Signature),
                "{other}"
            );
        }
        assert_eq!(open(&Secret([8; 32]), &key(2, "cart"), &token), Err(BadContext::Signature));
    }

    #[test]
    fn any_flipped_or_missing_byte_is_noticed() {
        let secret = Secret([7; 32]);
        let token = seal(&secret, &key(2, "cart"), &context(3));
        for at in 0..token.len() {
            for bit in 0..8 {
                let mut bytes = token.to_vec();
                bytes[at] ^= 1 << bit;
                assert!(open(&secret, &key(2, "cart"), &bytes).is_err());
            }
            assert!(open(&secret, &key(2, "cart"), &token[..at]).is_err());
        }
    }

    #[test]
    fn three_entries_fit_into_64_bytes() {
        let token = seal(&Secret([7; 32]), &key(2, "cart"), &context(3));
        assert!(token.len() <= 64, "{} bytes", token.len());
    }

    proptest! {
        #[test]
        fn forged_bytes_are_rejected(bytes in prop::collection::vec(any::<u8>(), 1..80)) {
            prop_assert!(open(&Secret([7; 32]), &key(2, "cart"), &bytes).is_err());
        }
    }
}
