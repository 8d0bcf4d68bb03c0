//! The text that all keys of a dataset start with.

use std::fmt;
use std::str::FromStr;

use crate::Error;

const MAX_BYTES: usize = 128;

/// Text in front of every key, such as `bench:`. It has up to 128 visible ASCII characters, without
/// braces, quotes or backslashes. The default is empty.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct KeyPrefix {
    bytes: [u8; MAX_BYTES],
    length: usize,
}

impl KeyPrefix {
    pub(crate) fn as_str(&self) -> &str {
        str::from_utf8(self.as_bytes()).expect("a prefix is ASCII")
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

impl Default for KeyPrefix {
    fn default() -> KeyPrefix {
        KeyPrefix { bytes: [0; MAX_BYTES], length: 0 }
    }
}

impl FromStr for KeyPrefix {
    type Err = Error;

    fn from_str(text: &str) -> Result<KeyPrefix, Error> {
        // Braces would change the keys' tags, memcached allows no spaces, and histories write keys
        // into JSON as they are.
        let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"{}\"\\".contains(&byte);
        if text.len() > MAX_BYTES || !text.bytes().all(is_plain) {
            return Err(Error::Invalid(format!(
                "expected up to {MAX_BYTES} visible ASCII characters, without braces, quotes or \
                 backslashes"
            )));
        }
        let mut prefix = KeyPrefix { length: text.len(), ..KeyPrefix::default() };
        prefix.bytes[..text.len()].copy_from_slice(text.as_bytes());
        Ok(prefix)
    }
}

impl fmt::Debug for KeyPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KeyPrefix").field(&self.as_str()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_prefixes_that_every_protocol_takes_are_accepted() {
        for text in ["", "bench:", "a/b?c%", &"x".repeat(MAX_BYTES)] {
            assert_eq!(text.parse::<KeyPrefix>().unwrap().as_str(), text);
        }
        for text in ["a b", "{a}", "\"", "\\", "\u{e9}", "a\n", &"x".repeat(MAX_BYTES + 1)] {
            assert!(text.parse::<KeyPrefix>().is_err(), "{text}");
        }
    }
}
