//! Recognises and rejects archives and binary formats, which would be garbage if read as text.

use crate::Error;

/// The length of a tar header.
pub(crate) const TAR_HEADER: usize = 512;

/// Returns the error for a file that starts with these bytes, if it is rejected.
pub(crate) fn rejection(first: &[u8]) -> Option<Error> {
    if first.starts_with(b"PK\x03\x04") || first.starts_with(b"PK\x05\x06\0\0") {
        Some(Error::Archive)
    } else if first.starts_with(b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1") {
        Some(Error::Container { kind: "an Office document (xls)", advice: "save the sheet as CSV" })
    } else if first.starts_with(b"\xfd7zXZ\0") {
        Some(Error::Compressed { with: "xz", unpack: "xz -d" })
    } else if first.starts_with(b"BZh") && first.get(4..10) == Some(b"1AY&SY") {
        Some(Error::Compressed { with: "bzip2", unpack: "bzip2 -d" })
    } else if is_tar(first) {
        let advice = "extract the file first, with `tar -xf`";
        Some(Error::Container { kind: "a tar archive", advice })
    } else {
        None
    }
}

/// Checks the header's checksum, which every tar variant has. Text may contain `ustar` anywhere.
fn is_tar(first: &[u8]) -> bool {
    let Some(header) = first.get(..TAR_HEADER) else { return false };
    let field = &header[148..156];
    let sum = |bytes: &[u8]| bytes.iter().copied().map(u32::from).sum::<u32>();
    let stated = str::from_utf8(field)
        .ok()
        .and_then(|digits| u32::from_str_radix(digits.trim_matches([' ', '\0']), 8).ok());
    // The first field is a file name, without tabs. The checksum field itself counts as spaces.
    !header[..100].contains(&b'\t')
        && header.contains(&0)
        && stated == Some(sum(header) - sum(field) + sum(&[b' '; 8]))
}
