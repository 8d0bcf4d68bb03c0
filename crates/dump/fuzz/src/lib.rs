//! The checks behind the fuzz targets of `kvorum-dump`.

use bytes::Bytes;
use kvorum_dump::{OutputFormat, laws};

/// Checks the bytes as a TSV file, and as a record that is exported to one.
pub fn tsv(bytes: &[u8]) {
    check(OutputFormat::Tsv, bytes);
}

/// Checks the bytes as a JSON Lines file, and as a record that is exported to one.
pub fn jsonl(bytes: &[u8]) {
    check(OutputFormat::Jsonl, bytes);
}

fn check(dump: OutputFormat, bytes: &[u8]) {
    laws::any_file(dump, bytes);
    let (key, value) = bytes.split_at(bytes.len() / 2);
    laws::round_trip(dump, &[(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))]);
}
