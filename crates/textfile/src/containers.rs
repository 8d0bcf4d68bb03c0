//! Recognises and rejects archives and binary formats, which would be garbage if read as text.

use crate::Error;

/// The length of a tar header.
pub(crate) const TAR_HEADER: usize = 512;

/// The magic bytes, the name of the compression, and the command that decompresses it.
const COMPRESSED: [(&[u8], &str, &str); 8] = [
    (b"\xfd7zXZ\0", "xz", "xz -d"),
    (b"\x04\x22\x4d\x18", "lz4", "lz4 -d"),
    (b"\x02\x21\x4c\x18", "lz4", "lz4 -d"),
    (b"7z\xbc\xaf\x27\x1c", "7-Zip", "7z x"),
    (b"\x1f\x9d\x90", "compress", "gzip -d"),
    (b"LZIP\x01", "lzip", "lzip -d"),
    (b"\x89LZO\0", "lzop", "lzop -d"),
    (b"\xff\x06\0\0sNaPpY", "Snappy", "snzip -d"),
];

/// The magic bytes, the kind of file, and advice.
const CONTAINERS: [(&[u8], &str, &str); 6] = [
    (b"Rar!\x1a\x07", "a RAR archive", "extract the file first, with `unrar x`"),
    (b"!<arch>\n", "an ar archive", "extract the file first, with `ar x`"),
    (b"MSCF\0\0\0\0", "a cabinet archive", "extract the file first, with `cabextract`"),
    (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "an Office document (xls)", "save the sheet as CSV"),
    (b"SQLite format 3\0", "an SQLite database", "export the table as CSV"),
    (b"PAR1\x15", "a Parquet file", "convert it to CSV or JSON lines"),
];

/// Returns the error for a file that starts with these bytes, if it is rejected.
pub(crate) fn rejection(first: &[u8]) -> Option<Error> {
    let compressed = |with, unpack| Some(Error::Compressed { with, unpack });
    let container = |kind, advice| Some(Error::Container { kind, advice });
    if let Some(&(_, with, unpack)) = COMPRESSED.iter().find(|row| first.starts_with(row.0)) {
        return compressed(with, unpack);
    }
    if let Some(&(_, kind, advice)) = CONTAINERS.iter().find(|row| first.starts_with(row.0)) {
        return container(kind, advice);
    }
    match first {
        [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, 0, 0, ..] => Some(Error::Archive),
        _ if first.starts_with(b"BZh") && first.get(4..10) == Some(b"1AY&SY") => {
            compressed("bzip2", "bzip2 -d")
        }
        _ if first.starts_with(b"]\0\0") && first.get(5..13) == Some(&[0xff; 8]) => {
            compressed("lzma", "xz -d")
        }
        _ if is_tar(first) => container("a tar archive", "extract the file first, with `tar -xf`"),
        _ if is_cpio(first) => {
            container("a cpio archive", "extract the file first, with `cpio -i`")
        }
        _ => None,
    }
}

/// Whether these bytes may start a tar header, whose first field is a file name without tabs.
pub(crate) fn may_be_tar(first: &[u8]) -> bool {
    !first.iter().take(100).any(|byte| *byte == b'\t')
}

/// Checks the header's checksum, which every tar variant has. Text may contain `ustar` anywhere.
fn is_tar(first: &[u8]) -> bool {
    let Some(header) = first.get(..TAR_HEADER) else { return false };
    let field = &header[148..156];
    let sum = |bytes: &[u8]| bytes.iter().copied().map(u32::from).sum::<u32>();
    let stated = str::from_utf8(field)
        .ok()
        .and_then(|digits| u32::from_str_radix(digits.trim_matches([' ', '\0']), 8).ok());
    // The checksum field itself counts as spaces.
    may_be_tar(header)
        && header.contains(&0)
        && stated == Some(sum(header) - sum(field) + sum(&[b' '; 8]))
}

/// Checks for a header of hex digits, followed by a NUL-terminated file name.
fn is_cpio(first: &[u8]) -> bool {
    let name = first.iter().position(|byte| *byte == 0);
    matches!(first, [b'0', b'7', b'0', b'7', b'0', b'1' | b'2' | b'7', ..])
        && first.get(..76).is_some_and(|header| header.iter().all(u8::is_ascii_hexdigit))
        && name.is_some_and(|end| !first[..end].contains(&b'\t'))
}
