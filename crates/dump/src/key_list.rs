//! Reads a list of keys, one on each line, escaped as in TSV.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use kvorum_textfile::{Encoding, TextFile};

use crate::{Error, tsv};

/// The whole list is kept in memory.
const MAX_LIST_BYTES: u64 = 64 << 20;

/// Reads the keys in a file, as [`write_tsv_key`](crate::write_tsv_key) writes them. Blank lines
/// and repeated keys are ignored.
///
/// # Errors
/// If the file cannot be read, exceeds 64 MiB, has no key, or has more than one column.
pub fn read_key_list(path: &Path) -> Result<BTreeSet<Bytes>, Error> {
    let mut text = Vec::new();
    let file = TextFile::open(path, Encoding::Detect).map_err(Error::opening)?;
    file.take(MAX_LIST_BYTES + 1).read_to_end(&mut text).map_err(Error::reading)?;
    if text.len() as u64 > MAX_LIST_BYTES {
        let limit = MAX_LIST_BYTES >> 20;
        return Err(Error::Malformed(format!("it exceeds {limit} MiB; divide it")));
    }
    parse(&text)
}

fn parse(text: &[u8]) -> Result<BTreeSet<Bytes>, Error> {
    let mut keys = BTreeSet::new();
    // Both line ends are escaped within a key, so each of them ends one.
    let lines = text.split(|byte| matches!(byte, b'\n' | b'\r'));
    for line in lines.filter(|line| !line.trim_ascii().is_empty()) {
        if line.contains(&b'\t') {
            return Err(Error::Malformed(format!(
                "the line `{}` has several columns; list only keys, and write a tab in one as \\t",
                line[..line.len().min(60)].escape_ascii()
            )));
        }
        keys.insert(tsv::unescape(line).into());
    }
    if keys.is_empty() {
        return Err(Error::Malformed("it has no keys; put one on each line".to_owned()));
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_as_they_are_written_whatever_ends_their_lines() {
        let keys = [&b" a b"[..], b"tab\t\r\n\\n", b"\xff"].map(Bytes::from_static);
        for line_end in [&b"\n"[..], b"\r\n", b"\r", b"\n \t\n"] {
            let mut text = Vec::new();
            for key in keys.iter().chain(&keys) {
                crate::write_tsv_key(key, &mut text);
                text.pop();
                text.extend(line_end);
            }
            assert_eq!(parse(&text).unwrap(), BTreeSet::from(keys.clone()));
        }
    }

    #[test]
    fn an_empty_list_and_a_table_are_refused() {
        assert!(parse(b"\r\n").unwrap_err().to_string().contains("no keys"));
        assert!(parse(b"key\tvalue\n").unwrap_err().to_string().contains("several columns"));
    }
}
