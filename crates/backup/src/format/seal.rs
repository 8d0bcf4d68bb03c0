//! Protects stored bytes, with a checksum or with authenticated encryption. Both cover the place of
//! the bytes, so that data which was moved or swapped counts as corrupt.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use aws_lc_rs::aead::{Aad, NONCE_LEN, Nonce};

use super::key::{Cipher, Key, KeyId};

const CHECKSUM_BYTES: usize = 16;

/// How the objects of a location are protected.
#[derive(Debug, Clone)]
pub(crate) struct Seal {
    key: Option<Key>,
    /// Whether a document of the location has the [undecoded](Key::undecoded) key. New backups then
    /// get that key too, because they share packs with the old ones.
    has_undecoded_key: Arc<AtomicBool>,
}

impl Seal {
    pub(crate) fn new(key: Option<Key>) -> Seal {
        Seal { key, has_undecoded_key: Arc::default() }
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.key.is_some()
    }

    /// The id of the key that [`Self::close`] uses.
    pub(crate) fn key_id(&self) -> KeyId {
        self.cipher().map_or_else(KeyId::default, |cipher| cipher.id)
    }

    /// Takes note of the key id in a document of the location. Returns whether this seal opens it.
    pub(crate) fn adopt(&self, id: KeyId) -> bool {
        let Some(key) = &self.key else { return id == KeyId::default() };
        if id == key.undecoded.id {
            self.has_undecoded_key.store(true, Relaxed);
        }
        key.ciphers().any(|cipher| cipher.id == id)
    }

    /// Whether the key may encrypt a new backup, given the documents that have been read.
    pub(crate) fn is_fit_for_backups(&self) -> bool {
        self.has_undecoded_key.load(Relaxed)
            || self.key.as_ref().is_none_or(|key| key.for_new_locations.is_some())
    }

    /// Protects `bytes` that will be stored at `place`.
    pub(crate) fn close(&self, place: &str, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let Some(cipher) = self.cipher() else {
            let checksum = checksum(place, &bytes);
            bytes.extend(checksum);
            return Ok(bytes);
        };
        let mut nonce = [0; NONCE_LEN];
        getrandom::fill(&mut nonce)?;
        cipher
            .aead
            .seal_in_place_append_tag(Nonce::from(&nonce), Aad::from(place), &mut bytes)
            .map_err(io::Error::other)?;
        bytes.extend(nonce);
        Ok(bytes)
    }

    /// Returns the bytes that [`Self::close`] protected; `None` if they are corrupt.
    pub(crate) fn open(&self, place: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let Some(key) = &self.key else {
            let (bytes, stored) = sealed.split_last_chunk::<CHECKSUM_BYTES>()?;
            return (*stored == checksum(place, bytes)).then(|| bytes.to_vec());
        };
        let (encrypted, nonce) = sealed.split_last_chunk::<NONCE_LEN>()?;
        key.ciphers().find_map(|cipher| {
            let mut bytes = encrypted.to_vec();
            let plain = cipher.aead.open_in_place(Nonce::from(nonce), Aad::from(place), &mut bytes);
            let length = plain.ok()?.len();
            bytes.truncate(length);
            Some(bytes)
        })
    }

    fn cipher(&self) -> Option<&Cipher> {
        let key = self.key.as_ref()?;
        match &key.for_new_locations {
            Some(cipher) if !self.has_undecoded_key.load(Relaxed) => Some(cipher),
            _ => Some(&key.undecoded),
        }
    }
}

fn checksum(place: &str, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut checksum = [0; CHECKSUM_BYTES];
    let mut hasher = blake3::Hasher::new();
    hasher.update(place.as_bytes()).update(&[0]).update(bytes).finalize_xof().fill(&mut checksum);
    checksum
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    fn keyed(secret: &str) -> Seal {
        Seal::new(Some(Key::from_secret(secret.as_bytes()).unwrap()))
    }

    #[test]
    fn every_flipped_bit_truncation_and_move_is_noticed() {
        for seal in [Seal::new(None), keyed(SECRET)] {
            let sealed = seal.close("here", b"content".to_vec()).unwrap();
            assert_eq!(seal.open("here", &sealed).unwrap(), b"content");
            assert_eq!(seal.open("there", &sealed), None);
            for bit in 0..sealed.len() * 8 {
                let mut flipped = sealed.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(seal.open("here", &flipped), None);
                assert_eq!(seal.open("here", &sealed[..bit / 8]), None);
            }
        }
    }

    #[test]
    fn encryption_hides_the_content_and_never_repeats() {
        let close = || keyed(SECRET).close("here", b"content".to_vec()).unwrap();
        assert!(!close().starts_with(b"content"));
        assert_ne!(close()[..7], close()[..7]);
        assert_eq!(keyed(&SECRET.replace('0', "1")).open("here", &close()), None);
    }
}
