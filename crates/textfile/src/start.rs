//! Detects a file's encoding or compression from its first bytes. It performs no I/O.

use encoding_rs::{UTF_8, UTF_16BE, UTF_16LE};

use crate::{Error, containers};

/// The UTF-8 byte-order mark. The bytes after it are read unchanged.
pub const MARK: &[u8] = b"\xef\xbb\xbf";

/// The number of bytes that identify an encoding or a compression.
pub(crate) const SNIFF_BYTES: usize = 64;

const GZIP: &[u8] = b"\x1f\x8b\x08";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";

/// The kind of a file, according to its first bytes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Start {
    /// No signature: the bytes are the text.
    Plain,
    /// Text in this encoding, after a byte-order mark of this length.
    Marked(&'static encoding_rs::Encoding, usize),
    Gzip,
    Zstd,
    /// The magic number of a skippable zstd frame. What follows the frame decides.
    Skippable,
}

impl Start {
    /// `first` holds at least [`SNIFF_BYTES`] bytes, a whole header if it may be tar, or the entire
    /// input.
    pub(crate) fn of(first: &[u8]) -> Result<Self, Error> {
        // Check UTF-32 first: its little-endian mark starts with that of UTF-16. An empty UTF-16
        // file does not match.
        if first.starts_with(b"\xff\xfe\0\0") || first.starts_with(b"\0\0\xfe\xff") {
            return Err(Error::Utf32);
        }
        if let Some((encoding, length)) = encoding_rs::Encoding::for_bom(first) {
            return Ok(Self::Marked(encoding, length));
        }
        if let Some(rejection) = containers::rejection(first) {
            return Err(rejection);
        }
        let first = &first[..first.len().min(SNIFF_BYTES)];
        match first {
            _ if first.starts_with(GZIP) => Ok(Self::Gzip),
            _ if first.starts_with(ZSTD) => Ok(Self::Zstd),
            [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Ok(Self::Skippable),
            _ if has_alternating_zeros(first, 1) => Ok(Self::Marked(UTF_16LE, 0)),
            _ if has_alternating_zeros(first, 0) => Ok(Self::Marked(UTF_16BE, 0)),
            _ => Ok(Self::Plain),
        }
    }
}

/// Whether exactly every second byte, starting at `zero`, is 0, as for Latin letters in UTF-16. No
/// UTF-8 text has that pattern.
fn has_alternating_zeros(first: &[u8], zero: usize) -> bool {
    let alternate = |(at, byte): (usize, &u8)| (*byte == 0) == (at % 2 == zero);
    first.len() >= 4 && first.len().is_multiple_of(2) && first.iter().enumerate().all(alternate)
}

/// Whether a file that starts with these bytes needs a [`MARK`] to be read back unchanged. A few
/// bytes suffice; with too few, the result errs on the safe side.
///
/// ```
/// use kvorum_textfile::needs_mark;
///
/// assert!(!needs_mark(b"key\tvalue"));
/// assert!(needs_mark(b"\x1f\x8b\x08\tvalue"), "it would be taken for gzip");
/// ```
#[must_use]
pub fn needs_mark(first: &[u8]) -> bool {
    let few = &first[..first.len().min(4)];
    has_alternating_zeros(few, 0)
        || has_alternating_zeros(few, 1)
        || !matches!(Start::of(first), Ok(Start::Plain))
}

impl Start {
    /// Whether the text needs no conversion.
    pub(crate) fn is_utf8(self) -> bool {
        matches!(self, Self::Marked(encoding, _) if encoding == UTF_8)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn unsupported_archives_are_rejected_with_advice() {
        for (first, advice) in [
            (&b"\xfd7zXZ\0\0\x04"[..], "`xz -d`"),
            (b"BZh91AY&SY", "`bzip2 -d`"),
            (b"\x04\x22\x4d\x18", "`lz4 -d`"),
            (b"7z\xbc\xaf\x27\x1c", "`7z x`"),
            (b"PK\x03\x04\x14\0", "save the sheet as CSV"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
            (b"\0\0\xfe\xff\0\0\0a", "UTF-32"),
        ] {
            let error = Start::of(first).unwrap_err().to_string();
            assert!(error.contains(advice), "{error}");
            assert!(needs_mark(first));
        }
    }

    #[test]
    fn text_that_resembles_a_magic_number_is_text() {
        for first in
            [&b"BZhang\tx"[..], b"7zip\tx", b"PKW\tx", b"(\xb5\tx", b"a\0", b"", b"\x1f\x8b"]
        {
            assert_eq!(Start::of(first).unwrap(), Start::Plain, "{}", first.escape_ascii());
        }
    }

    proptest! {
        /// If a prefix needs no mark, it is read unchanged regardless of the bytes that follow.
        #[test]
        fn a_prefix_that_needs_no_mark_stays_plain_with_any_suffix(
            first in prop::collection::vec(
                prop_oneof![Just(0), Just(b'a'), Just(0xff), Just(0xfe), any::<u8>()],
                4..20,
            ),
            suffix in prop::collection::vec(prop_oneof![Just(0), Just(b'a'), any::<u8>()], 0..44),
        ) {
            prop_assume!(!needs_mark(&first));
            // Signatures longer than four bytes do not start a line of text.
            prop_assume!(
                !first.starts_with(b"BZh")
                    && !first.starts_with(b"7z")
                    && !first.starts_with(b"\xfd7zX")
            );
            prop_assert_eq!(Start::of(&[first, suffix].concat()).unwrap(), Start::Plain);
        }
    }
}
