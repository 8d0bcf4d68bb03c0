//! Helpers for the tests of all formats.

use std::io;

use bytes::Bytes;
use kvorum_textfile::TextFile;

use crate::format::content::HEAD;
use crate::read::parser;
use crate::{BadLine, Entry, Expiry, Format, ReadOptions, Record, Value};

/// A record from values and their optional expiry times.
pub(crate) fn row(key: &[u8], values: &[(&[u8], Option<u64>)]) -> Record {
    let value = |&(bytes, at): &(&[u8], Option<u64>)| {
        Value::new(Bytes::copy_from_slice(bytes), at.map_or(Expiry::Unspecified, Expiry::At))
    };
    Record::new(Bytes::copy_from_slice(key), values.iter().map(value).collect())
}

pub(crate) fn pair(key: &[u8], value: &[u8], expiry: Expiry) -> Record {
    let bytes = Bytes::copy_from_slice(value);
    Record { key: Bytes::copy_from_slice(key), values: vec![Value::new(bytes, expiry)] }
}

/// Reads all entries of a file.
pub(crate) fn read(format: Format, file: &[u8], options: ReadOptions) -> io::Result<Vec<Entry>> {
    let text =
        TextFile::new(io::Cursor::new(file.to_vec()), kvorum_textfile::Encoding::Bytes).unwrap();
    let options = ReadOptions { format: Some(format), ..options };
    let mut reader = parser(format, text, &file[..file.len().min(HEAD)], &options)?;
    std::iter::from_fn(|| reader.next().transpose()).collect()
}

/// Returns each entry's line, key and first value. For a bad line, the error replaces the value.
pub(crate) fn shown(
    format: Format,
    file: &[u8],
    options: ReadOptions,
) -> Vec<(u64, String, String)> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let show = |entry: Entry| match entry.record {
        Ok(pair) => (entry.line, text(&pair.key), text(&pair.values[0].bytes)),
        Err(BadLine(reason)) => (entry.line, "-".into(), reason),
    };
    read(format, file, options).unwrap().into_iter().map(show).collect()
}
