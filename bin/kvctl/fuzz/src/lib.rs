//! The file readers of `kvctl`, included by path because a binary cannot be a dependency.
#![allow(dead_code, unused_imports, reason = "the rest of kvctl uses them")]

#[path = "../../src"]
mod kvctl {
    pub(crate) mod format;
    pub(crate) mod lines;
}
#[path = "../../src/format/laws.rs"]
mod laws;
#[path = "../../src/output/text.rs"]
mod output;

use kvctl::{format, lines};
use kvorum_client::Bytes;

/// Checks the bytes as a TSV file, and as a pair that is exported to one.
pub fn tsv(bytes: &[u8]) {
    check(format::Dump::Tsv, bytes);
}

/// Checks the bytes as a file of JSON lines, and as a pair that is exported to one.
pub fn jsonl(bytes: &[u8]) {
    check(format::Dump::Jsonl, bytes);
}

fn check(dump: format::Dump, bytes: &[u8]) {
    laws::any_file(dump, bytes);
    let (key, value) = bytes.split_at(bytes.len() / 2);
    laws::round_trip(dump, &[(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))]);
}
