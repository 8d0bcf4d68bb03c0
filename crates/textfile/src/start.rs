//! Detects a file's encoding or compression from its first bytes. It performs no I/O.

use encoding_rs::{UTF_16BE, UTF_16LE};

use crate::{Error, containers};

/// The UTF-8 byte-order mark. The bytes after it are read unchanged.
pub const MARK: &[u8] = b"\xef\xbb\xbf";

/// The number of bytes that identify an encoding, a compression or an archive.
pub(crate) const SNIFF_BYTES: usize = containers::TAR_HEADER;

const GZIP: &[u8] = b"\x1f\x8b\x08";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";

/// The kind of a file, according to its first bytes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Start {
    /// No signature: the bytes are the text.
    Plain,
    /// Text in this encoding, after a byte-order mark of this length.
    Marked(&'static encoding_rs::Encoding, usize),
    /// No signature, but the first line looks like UTF-16 in this byte order.
    Unmarked(&'static encoding_rs::Encoding),
    Gzip,
    Zstd,
}

impl Start {
    /// `first` holds at least [`SNIFF_BYTES`] bytes, whole lines, or the entire input.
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
        Ok(match first {
            _ if first.starts_with(GZIP) => Self::Gzip,
            _ if first.starts_with(ZSTD) => Self::Zstd,
            // `pzstd` starts with a skippable frame. In text, the highest byte of the frame's
            // length would not be 0.
            [0x50..=0x5f, 0x2a, 0x4d, 0x18, _, _, _, 0, ..] => Self::Zstd,
            _ if is_utf16_line(first, u16::from_le_bytes) => Self::Unmarked(UTF_16LE),
            _ if is_utf16_line(first, u16::from_be_bytes) => Self::Unmarked(UTF_16BE),
            _ => Self::Plain,
        })
    }
}

/// Whether the bytes start with a line of UTF-16 text. A NUL byte alone does not tell, because
/// tab-separated files may hold binary keys and values.
fn is_utf16_line(first: &[u8], to_unit: fn([u8; 2]) -> u16) -> bool {
    let line_bytes = first.iter().position(|byte| *byte == b'\n').unwrap_or(first.len());
    // Later lines must not count: a writer decides on the mark before it knows them. Only the byte
    // after the line feed does, which completes that character in little-endian order.
    let (pairs, _) = first[..first.len().min(line_bytes + 2)].as_chunks::<2>();
    // The characters of ASCII, and `None` for all others.
    let characters: Vec<Option<u8>> =
        pairs.iter().map(|pair| u8::try_from(to_unit(*pair)).ok().filter(u8::is_ascii)).collect();
    // In UTF-16, the tab of a tab-separated line is a whole character.
    let has_tab = characters.iter().take(line_bytes / 2).any(|found| *found == Some(b'\t'));
    if first[..line_bytes].contains(&b'\t') && !has_tab {
        return false;
    }
    let mut printable = 0;
    for character in characters.iter().flatten() {
        match character {
            // A line of UTF-8 can end in such a pair too, but has no other character of ASCII.
            b'\n' | b'\r' => return printable > 0 || characters[0].is_some(),
            b'\t' | b' '..=b'~' => printable += 1,
            _ => return false,
        }
    }
    // Without the end of a line, only text that is mostly ASCII is recognisable.
    line_bytes == first.len() && printable >= 2 && 2 * printable > characters.len()
}

/// Whether a file that starts with these whole lines needs a [`MARK`] to be read back unchanged.
///
/// ```
/// use kvorum_textfile::needs_mark;
///
/// assert!(!needs_mark(b"key\tvalue"));
/// assert!(needs_mark(b"\x1f\x8b\x08\tvalue"), "it would be taken for gzip");
/// ```
#[must_use]
pub fn needs_mark(first: &[u8]) -> bool {
    // The second line may start with a NUL byte.
    let line = first.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
    let may_look_like_utf16 =
        line.ends_with(b"\n") && is_utf16_line(&[line, b"\0"].concat(), u16::from_le_bytes);
    may_look_like_utf16 || !matches!(Start::of(first), Ok(Start::Plain))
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

    #[test]
    fn lines_with_binary_keys_and_values_are_not_taken_for_utf_16() {
        for first in [
            &b"key\tstring of C\0\n"[..],
            b"key\tstring of C.\0\n",
            b"\0\0\0\x01\tval\n\0\0\0\x02\tval\n",
            b"k1\t\0a\nk2\t\0b\n",
            b"key\th\0e\0l\0l\0o\0\n",
            b"id\t\0h\0e\0l\0l\0o\n",
        ] {
            assert_eq!(Start::of(first).unwrap(), Start::Plain, "{}", first.escape_ascii());
        }
    }

    proptest! {
        #[test]
        fn a_binary_line_without_a_mark_stays_plain_before_any_other(
            line in "[a\\x00]{1,4}\t[a\\x00]{0,4}\n",
            others in "[a\\x00\t\n]{0,12}",
        ) {
            if !needs_mark(line.as_bytes()) {
                let file = line + &others;
                prop_assert_eq!(Start::of(file.as_bytes()).unwrap(), Start::Plain);
            }
        }

        /// A writer decides on the mark before it knows the later lines.
        #[test]
        fn a_line_of_text_stays_plain_with_any_suffix(
            line in "[a-z]{1,5}\t[a-z]{0,5}\n",
            suffix in prop::collection::vec(
                prop_oneof![Just(0), Just(b'\t'), Just(b'\n'), any::<u8>()],
                0..44,
            ),
        ) {
            prop_assert!(!needs_mark(line.as_bytes()));
            let file = [line.into_bytes(), suffix].concat();
            prop_assert_eq!(Start::of(&file).unwrap(), Start::Plain);
        }
    }
}
