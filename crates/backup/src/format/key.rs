//! Derives the key that encrypts backups from a key file.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::{fmt, fs};

use aws_lc_rs::aead::{CHACHA20_POLY1305, LessSafeKey, UnboundKey};
use kvorum_textfile::{Encoding, TextFile};

use crate::Error;

const MIN_SECRET_BYTES: usize = 32;
const MAX_SECRET_BYTES: usize = 4096;
const UTF16_MARKS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// Identifies a key without revealing it. All zeros stand for no key.
pub(crate) type KeyId = [u8; 8];

/// The key that encrypts backups. Without it they cannot be restored.
#[derive(Clone)]
pub struct Key {
    /// Derived from the file's bytes. Version 0.1.2 encrypted with this even if they were UTF-16.
    pub(super) undecoded: Cipher,
    /// The same, unless the file is UTF-16: then it is derived from the text. `None` if the file
    /// would stop working once it is saved as UTF-8.
    pub(super) for_new_locations: Option<Cipher>,
}

#[derive(Clone)]
pub(super) struct Cipher {
    pub(super) aead: Arc<LessSafeKey>,
    pub(super) id: KeyId,
}

impl Key {
    /// Reads a key from a file with at least 32 random bytes, such as the output of
    /// `openssl rand -hex 32`. Text gives the same key in UTF-8 and in UTF-16 with a byte-order
    /// mark, and white space around it is ignored. The content is not stretched, so it must not be
    /// a password.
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
        let undecoded = Cipher::derive(content)?;
        let zeros = content.iter().filter(|byte| **byte == 0).count();
        let for_new_locations = if let Some(text) = decode_utf16(content) {
            Cipher::derive(text.as_bytes()).ok()
        } else if content.is_ascii() && 2 * zeros == content.len() {
            // UTF-16 without a mark.
            None
        } else {
            Some(undecoded.clone())
        };
        Ok(Key { undecoded, for_new_locations })
    }

    /// The key that version 0.1.2 derived from the same file.
    #[cfg(test)]
    pub(crate) fn without_decoding(&self) -> Key {
        Key { undecoded: self.undecoded.clone(), for_new_locations: Some(self.undecoded.clone()) }
    }

    /// The ciphers that a location with this key may have.
    pub(super) fn ciphers(&self) -> impl Iterator<Item = &Cipher> {
        self.for_new_locations.iter().chain([&self.undecoded])
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}

impl Cipher {
    fn derive(content: &[u8]) -> io::Result<Cipher> {
        // Binary keys are taken as they are, because they may start or end with such bytes.
        let secret = match str::from_utf8(content) {
            Ok(text) => text.trim_start_matches('\u{feff}').trim_ascii().as_bytes(),
            Err(_) => content,
        };
        if secret.len() < MIN_SECRET_BYTES || content.len() > MAX_SECRET_BYTES {
            return Err(io::Error::other(format!(
                "a key has {MIN_SECRET_BYTES} to {MAX_SECRET_BYTES} random bytes; create one with \
                 `openssl rand -hex 32`"
            )));
        }
        let key = blake3::derive_key("kvorum backup 1: encryption key", secret);
        let key = UnboundKey::new(&CHACHA20_POLY1305, &key).map_err(io::Error::other)?;
        let mut id = KeyId::default();
        id.copy_from_slice(&blake3::derive_key("kvorum backup 1: key id", secret)[..8]);
        Ok(Cipher { aead: Arc::new(LessSafeKey::new(key)), id })
    }
}

/// The text of a file that is valid UTF-16 with a mark. Nothing else is decoded, because a binary
/// key may start like a compressed file.
fn decode_utf16(content: &[u8]) -> Option<String> {
    if !UTF16_MARKS.iter().any(|mark| content.starts_with(mark)) {
        return None;
    }
    let file = TextFile::new(io::Cursor::new(content.to_vec()), Encoding::Detect).ok()?;
    io::read_to_string(file).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::marked_encodings;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    fn id_in_new_locations(content: &[u8]) -> Option<KeyId> {
        Key::from_secret(content).unwrap().for_new_locations.map(|cipher| cipher.id)
    }

    #[test]
    fn a_key_survives_an_editor_but_must_be_long_enough() {
        let expected = id_in_new_locations(SECRET.as_bytes()).unwrap();
        for saved in marked_encodings(&format!("{SECRET}\r\n")) {
            assert_eq!(id_in_new_locations(&saved), Some(expected));
        }
        assert!(Key::from_secret(format!("{}\n", &SECRET[1..]).as_bytes()).is_err());
        assert!(Key::from_secret(&[b" ".as_slice(), &[0xff; 31]].concat()).is_ok());
    }

    #[test]
    fn a_binary_key_is_taken_as_it_is_whatever_it_starts_with() {
        for start in [&b"\x1f\x8b\x08"[..], b"PK\x03\x04", b"\xff\xfe\x00\xdc"] {
            let content = [start, &[0xff; 32]].concat();
            assert_eq!(id_in_new_locations(&content), Some(Cipher::derive(&content).unwrap().id));
        }
    }

    #[test]
    fn utf16_that_is_too_short_or_has_no_mark_is_not_for_new_locations() {
        let [_, short, _] = marked_encodings(&SECRET[1..]);
        let [_, little_endian, big_endian] = marked_encodings(SECRET);
        for content in [&short[..], &little_endian[2..], &big_endian[2..]] {
            assert_eq!(id_in_new_locations(content), None);
        }
    }
}
