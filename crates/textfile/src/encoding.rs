//! Text encodings and their names.

use std::fmt;
use std::str::FromStr;

/// How the bytes of a file are decoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    /// Detect compression and encoding. A file with neither is read unchanged.
    #[default]
    Detect,
    /// Read the bytes unchanged: keep any byte-order mark, and do not decompress.
    Bytes,
    /// Use this encoding, unless a byte-order mark indicates another. gzip and zstd are
    /// decompressed first.
    Named(&'static encoding_rs::Encoding),
}

/// The name is not a known encoding.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "there is no encoding `{0}`; use auto, bytes, or a name such as utf-8, utf-16le, windows-1252 \
     or shift_jis"
)]
pub struct UnknownEncoding(pub String);

/// Parses `auto`, `bytes`, or a [WHATWG label](https://encoding.spec.whatwg.org/#names-and-labels),
/// ignoring case.
impl FromStr for Encoding {
    type Err = UnknownEncoding;

    fn from_str(name: &str) -> Result<Self, UnknownEncoding> {
        match name.to_ascii_lowercase().as_str() {
            "auto" => Ok(Self::Detect),
            "bytes" => Ok(Self::Bytes),
            _ => encoding_rs::Encoding::for_label_no_replacement(name.as_bytes())
                .map(Self::Named)
                .ok_or_else(|| UnknownEncoding(name.to_owned())),
        }
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Detect => f.pad("auto"),
            Self::Bytes => f.pad("bytes"),
            Self::Named(encoding) => f.pad(&encoding.name().to_ascii_lowercase()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoding_is_found_by_each_of_its_names_and_shows_one() {
        for (name, shown) in [
            ("auto", "auto"),
            ("BYTES", "bytes"),
            ("UTF8", "utf-8"),
            ("utf-16", "utf-16le"),
            ("Latin1", "windows-1252"),
            ("cp1251", "windows-1251"),
        ] {
            let encoding: Encoding = name.parse().unwrap();
            assert_eq!(encoding.to_string(), shown);
            assert_eq!(shown.parse(), Ok(encoding));
        }
        let unknown = "ebcdic".parse::<Encoding>().unwrap_err().to_string();
        assert!(unknown.contains("`ebcdic`") && unknown.contains("windows-1252"), "{unknown}");
    }
}
