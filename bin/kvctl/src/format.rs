//! Owns what an import reads and an export writes: pairs, whatever the format. Each format reads a
//! file by itself, behind one interface; which format a file has is `format/name.rs`'s and
//! `format/content.rs`'s to say.

mod content;
mod csv;
mod document;
mod dump;
mod expiry;
mod jsonl;
#[cfg(test)]
mod laws;
mod limits;
mod name;
mod tsv;

use std::fmt;
use std::io;

use clap::ValueEnum;
use kvorum_client::Bytes;
use kvorum_textfile::{TextFile, has_old_line_ends};

pub(crate) use content::{HEAD, looks_like, names_expiry};
pub(crate) use csv::Columns;
pub(crate) use dump::{Dump, Loss, write_key};
pub(crate) use limits::shortened;
pub(crate) use name::UnwritableEnding;
pub(crate) use tsv::TsvOptions;

/// How a file that is imported is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Tsv,
    #[value(aliases = ["json", "ndjson"])]
    Jsonl,
    Csv,
}

/// A key and its values; several are concurrent ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pair {
    pub(crate) key: Bytes,
    pub(crate) values: Vec<Value>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Value {
    pub(crate) bytes: Bytes,
    pub(crate) expiry: Expiry,
}

/// What a file says of when a value ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expiry {
    Unsaid,
    Never,
    /// Milliseconds since the Unix epoch.
    At(u64),
}

/// Why there is no pair where one should be.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BadLine(pub(crate) String);

impl Pair {
    /// The bytes of its key and values.
    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.values.iter().map(|value| value.bytes.len()).sum::<usize>()
    }
}

impl BadLine {
    fn too_long() -> BadLine {
        BadLine("it is too long for any pair".into())
    }
}

/// What stands in one place of a file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Where it begins, from 1.
    pub(crate) line: u64,
    /// Where the one behind it may begin: on the same line, if there are several on one.
    pub(crate) next: u64,
    pub(crate) pair: Result<Pair, BadLine>,
    /// What a person should know of the file. Each reader says the same thing once.
    pub(crate) note: Option<String>,
}

/// A file in one of the formats.
pub(crate) trait Reader: Send {
    /// The next pair, or what stands in its place; nothing at the end. Blank lines are passed over.
    ///
    /// # Errors
    /// When the file cannot be read any further.
    fn next(&mut self) -> io::Result<Option<Entry>>;
}

impl Format {
    /// Reads a file of which `head` is the first part.
    ///
    /// # Errors
    /// When it can be seen at once that the file cannot be understood: what is wrong, and what to
    /// do.
    pub(crate) fn read(
        self,
        text: TextFile,
        head: &[u8],
        columns: Columns,
        options: TsvOptions,
    ) -> io::Result<Box<dyn Reader>> {
        let is_old =
            has_old_line_ends(head) && (self != Format::Tsv || tsv::has_old_line_ends(head));
        let text = if is_old { text.with_newlines() } else { text };
        Ok(match self {
            Format::Tsv => Box::new(tsv::TsvReader::new(text, head, options)),
            Format::Jsonl => Box::new(jsonl::JsonReader::new(text)),
            Format::Csv => Box::new(csv::CsvReader::open(text, head, columns)?),
        })
    }
}

/// As `--format` takes it.
impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::Tsv => "tsv",
            Format::Jsonl => "jsonl",
            Format::Csv => "csv",
        })
    }
}

/// Whether a line looks like text of a time before UTF-8. It is no more than a suspicion: any bytes
/// may be stored.
fn looks_like_old_text(line: &[u8]) -> bool {
    str::from_utf8(line).is_err()
        && !line.iter().any(|byte| byte.is_ascii_control() && *byte != b'\t')
}

const OLD_TEXT: &str = "this is no UTF-8 and looks like an old code page; it is stored as it is, \
                        --encoding windows-1252 would convert it";

/// What the tests of all formats need.
#[cfg(test)]
mod testing {
    use kvorum_client::{Row, Version};

    use super::*;

    /// A row as a scan would find it.
    pub(super) fn row(key: &[u8], values: &[(&[u8], Option<u64>)]) -> Row {
        let version = |&(value, expires_at_ms): &(&[u8], Option<u64>)| Version {
            value: Bytes::copy_from_slice(value),
            actor: 1,
            timestamp: kvorum_client::Timestamp(1),
            expires_at_ms,
        };
        Row { key: Bytes::copy_from_slice(key), versions: values.iter().map(version).collect() }
    }

    pub(super) fn pair(key: &[u8], value: &[u8], expiry: Expiry) -> Pair {
        let bytes = Bytes::copy_from_slice(value);
        Pair { key: Bytes::copy_from_slice(key), values: vec![Value { bytes, expiry }] }
    }

    /// All that a file holds, with the numbers of its lines.
    pub(super) fn read(format: Format, file: &[u8], columns: Columns) -> io::Result<Vec<Entry>> {
        let text = TextFile::new(io::Cursor::new(file.to_vec()), kvorum_textfile::Encoding::Bytes)
            .unwrap();
        let options = TsvOptions { has_escapes: true, from_line: 1 };
        let mut reader = format.read(text, &file[..file.len().min(HEAD)], columns, options)?;
        std::iter::from_fn(|| reader.next().transpose()).collect()
    }

    /// The lines, keys and first values of all pairs; a bad line is told in the place of its value.
    pub(super) fn shown(
        format: Format,
        file: &[u8],
        columns: Columns,
    ) -> Vec<(u64, String, String)> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let show = |entry: Entry| match entry.pair {
            Ok(pair) => (entry.line, text(&pair.key), text(&pair.values[0].bytes)),
            Err(BadLine(reason)) => (entry.line, "-".into(), reason),
        };
        read(format, file, columns).unwrap().into_iter().map(show).collect()
    }
}
