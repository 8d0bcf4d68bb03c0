//! Protects stored bytes, with a checksum or with authenticated encryption. Both cover the place of
//! the bytes, so that data which was moved or swapped counts as corrupt.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::{fmt, fs};

use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use crate::Error;

const CHECKSUM_BYTES: usize = 16;
const MIN_SECRET_BYTES: usize = 32;
const MAX_SECRET_BYTES: usize = 4096;

/// Identifies a key without revealing it. All zeros stand for no key.
pub(crate) type KeyId = [u8; 8];

/// The key that encrypts backups. Without it they cannot be restored.
#[derive(Clone)]
pub struct Key {
    cipher: Arc<LessSafeKey>,
    id: KeyId,
}

/// How the objects of a location are protected.
#[derive(Debug, Clone)]
pub(crate) struct Seal(pub(crate) Option<Key>);

impl Key {
    /// Reads a key from a file with at least 32 random bytes, such as the output of
    /// `openssl rand -hex 32`. White space around them, and a UTF-8 byte-order mark, are ignored.
    /// The content is not stretched, so it must not be a password.
    ///
    /// # Errors
    /// [`Error::KeyFile`] if the file is unreadable, too short, or longer than 4 KiB.
    pub fn from_file(path: &Path) -> Result<Key, Error> {
        let read = || {
            let mut content = Vec::new();
            fs::File::open(path)?.take(MAX_SECRET_BYTES as u64 + 1).read_to_end(&mut content)?;
            Key::from_secret(&content)
        };
        read().map_err(|source| Error::KeyFile { path: path.to_owned(), source })
    }

    pub(crate) fn from_secret(content: &[u8]) -> io::Result<Key> {
        if !(MIN_SECRET_BYTES..=MAX_SECRET_BYTES).contains(&content.len()) {
            return Err(bad_length());
        }
        // Binary keys are taken as they are, because they may start or end with such bytes.
        let secret = match str::from_utf8(content) {
            Ok(text) => text.trim_start_matches('\u{feff}').trim_ascii().as_bytes(),
            Err(_) => content,
        };
        if secret.len() < MIN_SECRET_BYTES {
            return Err(bad_length());
        }
        let key = blake3::derive_key("kvorum backup 1: encryption key", secret);
        let key = UnboundKey::new(&CHACHA20_POLY1305, &key).map_err(io::Error::other)?;
        let mut id = KeyId::default();
        id.copy_from_slice(&blake3::derive_key("kvorum backup 1: key id", secret)[..8]);
        Ok(Key { cipher: Arc::new(LessSafeKey::new(key)), id })
    }
}

fn bad_length() -> io::Error {
    io::Error::other(format!(
        "a key has {MIN_SECRET_BYTES} to {MAX_SECRET_BYTES} random bytes; create one with \
         `openssl rand -hex 32`"
    ))
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}

impl Seal {
    pub(crate) fn key_id(&self) -> KeyId {
        self.0.as_ref().map_or_else(KeyId::default, |key| key.id)
    }

    /// Protects `bytes` that will be stored at `place`.
    pub(crate) fn close(&self, place: &str, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let Some(key) = &self.0 else {
            let checksum = checksum(place, &bytes);
            bytes.extend(checksum);
            return Ok(bytes);
        };
        let mut nonce = [0; NONCE_LEN];
        getrandom::fill(&mut nonce)?;
        key.cipher
            .seal_in_place_append_tag(Nonce::from(&nonce), Aad::from(place), &mut bytes)
            .map_err(io::Error::other)?;
        bytes.extend(nonce);
        Ok(bytes)
    }

    /// Returns the bytes that [`Self::close`] protected; `None` if they are corrupt.
    pub(crate) fn open(&self, place: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let Some(key) = &self.0 else {
            let (bytes, stored) = sealed.split_last_chunk::<CHECKSUM_BYTES>()?;
            return (*stored == checksum(place, bytes)).then(|| bytes.to_vec());
        };
        let (encrypted, nonce) = sealed.split_last_chunk::<NONCE_LEN>()?;
        let mut bytes = encrypted.to_vec();
        let plain = key.cipher.open_in_place(Nonce::from(nonce), Aad::from(place), &mut bytes);
        let length = plain.ok()?.len();
        bytes.truncate(length);
        Some(bytes)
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
        Seal(Some(Key::from_secret(secret.as_bytes()).unwrap()))
    }

    #[test]
    fn every_flipped_bit_truncation_and_move_is_noticed() {
        for seal in [Seal(None), keyed(SECRET)] {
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

    #[test]
    fn a_key_survives_an_editor_but_must_be_long_enough() {
        assert_eq!(keyed(&format!("\u{feff}{SECRET}\r\n")).key_id(), keyed(SECRET).key_id());
        assert!(Key::from_secret(format!("{}\n", &SECRET[1..]).as_bytes()).is_err());
        assert!(Key::from_secret(&[[b' '].as_slice(), &[0xff; 31]].concat()).is_ok());
    }
}
