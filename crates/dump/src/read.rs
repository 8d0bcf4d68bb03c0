//! Reads a dump of any format: opens it, checks the options against it, and runs its parser.

use std::path::Path;
use std::{fmt, io};

use kvorum_rdb::{SIGNATURE_BYTES, is_rdb};
use kvorum_textfile::{Encoding, Position, TextFile, has_old_line_ends};

use crate::csv::CsvReader;
use crate::error::malformed;
use crate::format::content::{HEAD, looks_like, mentions_expiry};
use crate::jsonl::{JsonReader, foreign};
use crate::limits::shortened;
use crate::tsv::{self, TsvReader};
use crate::{Error, Format, Record, Separator};

/// How a dump is read.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ReadOptions {
    /// The format; by default the one that the file's extension implies. Without such an extension,
    /// input is CSV if an option for CSV is set, JSON if it starts like that, and otherwise TSV.
    /// By default, an export of etcd is recognised by its fields, and JSON that looks like
    /// an export of Consul is refused.
    pub format: Option<Format>,
    /// The text encoding; detected by default.
    pub encoding: Encoding,
    /// CSV: the character between cells; by default the only usual one that fits.
    pub separator: Option<Separator>,
    /// CSV: the names of the columns, for a table without a header.
    pub column_names: Option<Vec<String>>,
    /// CSV: the column that holds the keys; `key` by default. A template such as `{a}/{b}` combines
    /// columns, and in it `{{` and `}}` stand for braces.
    pub key_column: Option<String>,
    /// CSV: the column that holds the values. If only the key column is named, the value is a JSON
    /// object of all other columns.
    pub value_column: Option<String>,
    /// TSV and CSV: reads every backslash literally.
    pub no_escapes: bool,
    /// JSON: drops unknown fields with a note. By default, an object that has any is a bad line.
    /// Also accepts an export of etcd that lacks values or keys.
    pub ignore_unknown_fields: bool,
    /// Skips entries that start before this line. Lines count from 1.
    pub from_line: u64,
}

/// One record of a dump, or the bad line in its place.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The line on which the entry starts, from 1.
    pub line: u64,
    /// The line to resume from after the entry; the same line if that may hold further entries.
    pub next_line: u64,
    /// The record, or the reason why the line is invalid.
    pub record: Result<Record, BadLine>,
    /// A warning that the input may have been misinterpreted. Each kind is given once.
    pub note: Option<String>,
}

/// Why a line holds no record. Reading continues after it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadLine(pub(crate) String);

/// Iterates over the entries of a dump, with bounded memory and blocking reads. It skips blank
/// lines and ends after the first error.
pub struct Reader {
    parser: Option<Box<dyn Parser>>,
    /// The input, if it is an RDB file.
    rdb: Option<TextFile>,
    from_line: u64,
    format: Format,
    looks_like: Option<Format>,
    has_expiries: bool,
    length: Option<u64>,
    position: Position,
}

/// The parser of one format.
pub(crate) trait Parser: Send {
    /// The next entry; none at the end.
    fn next(&mut self) -> io::Result<Option<Entry>>;
}

impl Reader {
    /// Opens a file, which may be compressed with gzip or zstd.
    ///
    /// # Errors
    /// If it cannot be read, or its start does not fit the format or the options.
    pub fn open(path: &Path, options: ReadOptions) -> Result<Reader, Error> {
        let text = TextFile::open(path, options.encoding).map_err(Error::opening)?;
        Reader::start(text, Format::of(path), options)
    }

    /// Reads from a stream.
    ///
    /// # Errors
    /// As [`Reader::open`].
    pub fn new(
        input: impl io::Read + Send + 'static,
        options: ReadOptions,
    ) -> Result<Reader, Error> {
        let text = TextFile::new(input, options.encoding).map_err(Error::opening)?;
        Reader::start(text, None, options)
    }

    /// The format that is read.
    #[must_use]
    pub fn format(&self) -> Format {
        self.format
    }

    /// The format that the content suggests, if it differs from the one that was specified.
    #[must_use]
    pub fn suspected_format(&self) -> Option<Format> {
        self.looks_like
    }

    /// Whether this is JSON with an `expires_at` field in its first 64 KiB. In such a dump, a value
    /// without the field was exported without an expiry.
    #[must_use]
    pub fn has_expiries(&self) -> bool {
        self.has_expiries
    }

    /// The first line that is not skipped.
    #[must_use]
    pub fn start_line(&self) -> u64 {
        self.from_line
    }

    /// The size of the file in bytes, before decompression; none for a stream.
    #[must_use]
    pub fn file_size(&self) -> Option<u64> {
        self.length
    }

    /// A live count of the input bytes read, for a progress display on another thread.
    #[must_use]
    pub fn input_position(&self) -> Position {
        self.position.clone()
    }

    /// The decompressed bytes of an RDB file, for `kvorum_rdb::Reader`. Such a file has several
    /// databases, so iterating over it is an error. For any other format, there are no bytes.
    #[must_use]
    pub fn into_rdb(self) -> Box<dyn io::Read + Send> {
        match self.rdb {
            Some(bytes) => Box::new(bytes),
            None => Box::new(io::empty()),
        }
    }

    /// `named` is the format that the input's name implies.
    fn start(
        mut text: TextFile,
        named: Option<Format>,
        options: ReadOptions,
    ) -> Result<Reader, Error> {
        let describes_table = options.key_column.is_some()
            || options.value_column.is_some()
            || options.column_names.is_some()
            || options.separator.is_some();
        let has_line = |head: &[u8]| head.contains(&b'\n');
        let is_rdb = is_rdb(&text.head_until(SIGNATURE_BYTES, has_line).map_err(Error::reading)?);
        // Read as text, such a file would give keys of debris wherever it has a tab.
        if let Some(expected) = options.format.filter(|format| is_rdb && *format != Format::Rdb) {
            return Err(Error::FormatMismatch { expected, found: Format::Rdb });
        }
        let mut format = match options.format.or(named) {
            _ if is_rdb => Format::Rdb,
            Some(format) => format,
            None if describes_table => Format::Csv,
            None => detect(&mut text).map_err(Error::reading)?,
        };
        // TSV may arrive line by line through a pipe, and must not wait for more. The other formats
        // need the whole head to find a header or an expiry.
        let suffices = |head: &[u8]| format == Format::Tsv && head.contains(&b'\n');
        let head = text.head_until(HEAD, suffices).map_err(Error::reading)?;
        if describes_table && !matches!(format, Format::Csv | Format::Cqlsh) {
            return Err(Error::ColumnsNeedCsv(format));
        }
        if options.no_escapes && !matches!(format, Format::Tsv | Format::Csv) {
            return Err(Error::EscapesNeedTsv(format));
        }
        let looks_like = looks_like(&head, format);
        if let Some(found) = looks_like.filter(|_| options.format.is_none()) {
            return Err(Error::FormatMismatch { expected: format, found });
        }
        if options.format.is_none() && format == Format::Jsonl {
            format = foreign::detect(&head).map_err(Error::reading)?;
        }
        let from_line = options.from_line.max(1);
        let length = text.length();
        let position = text.position();
        let mut rdb = None;
        let parser = if format == Format::Rdb {
            rdb = Some(text);
            Box::new(NoLines)
        } else {
            parser(format, text, &head, &options).map_err(Error::reading)?
        };
        let has_expiries = format == Format::Jsonl && mentions_expiry(&head);
        Ok(Reader {
            parser: Some(parser),
            rdb,
            from_line,
            format,
            looks_like,
            has_expiries,
            length,
            position,
        })
    }
}

impl Iterator for Reader {
    type Item = Result<Entry, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.parser.as_mut()?.next() {
                Ok(Some(entry)) if entry.line < self.from_line => {}
                Ok(Some(entry)) => {
                    let record = entry.record.map_err(|BadLine(why)| BadLine(shortened(why)));
                    return Some(Ok(Entry { record, note: entry.note.map(shortened), ..entry }));
                }
                end => {
                    self.parser = None;
                    return end.map_err(Error::reading).transpose();
                }
            }
        }
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("format", &self.format).finish_non_exhaustive()
    }
}

impl BadLine {
    pub(crate) fn too_long() -> BadLine {
        BadLine("the line is too long for any entry".into())
    }
}

/// Tells apart the two formats of an export. Every line of TSV has a tab, which JSON escapes.
fn detect(text: &mut TextFile) -> io::Result<Format> {
    let has_line = |head: &[u8]| head.trim_ascii_start().contains(&b'\n');
    let head = text.head_until(HEAD, has_line)?;
    Ok(match looks_like(&head, Format::Tsv) {
        Some(Format::Jsonl) => Format::Jsonl,
        _ => Format::Tsv,
    })
}

/// The parser for a text that starts with `head`.
pub(crate) fn parser(
    format: Format,
    mut text: TextFile,
    head: &[u8],
    options: &ReadOptions,
) -> io::Result<Box<dyn Parser>> {
    let mut head = head.to_vec();
    if has_old_line_ends(&head) && (format != Format::Tsv || tsv::has_old_line_ends(&head)) {
        text = text.with_newlines();
        head = text.head(HEAD)?;
    }
    Ok(match format {
        Format::Tsv => Box::new(TsvReader::open(text, &head, options)?),
        Format::Csv | Format::Cqlsh => Box::new(CsvReader::open(text, &head, format, options)?),
        Format::Jsonl => Box::new(JsonReader::new(text, options.ignore_unknown_fields)),
        Format::Etcd | Format::Consul => {
            Box::new(JsonReader::foreign(text, &head, format, options.ignore_unknown_fields)?)
        }
        Format::Rdb => Box::new(NoLines),
    })
}

/// The parser of an RDB file, for callers that expect lines.
struct NoLines;

impl Parser for NoLines {
    fn next(&mut self) -> io::Result<Option<Entry>> {
        Err(malformed("it is an RDB file, which has no lines; load it with import_rdb".to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_without_a_named_format_is_tsv_or_json_lines() {
        for (input, format, key) in [
            ("{\"key\":\"a\",\"value\":\"b\\tc\"}\n", Format::Jsonl, "a"),
            ("\n{\"key\":\"a\",\"value\":\"b\"}", Format::Jsonl, "a"),
            ("a\tb\n", Format::Tsv, "a"),
            ("{\"key\":1}\tb\n", Format::Tsv, "{\"key\":1}"),
        ] {
            let mut reader = Reader::new(input.as_bytes(), ReadOptions::default()).unwrap();
            assert_eq!(reader.format(), format, "{input}");
            assert_eq!(reader.next().unwrap().unwrap().record.unwrap().key, key);
        }
    }

    #[test]
    fn an_rdb_file_is_never_read_as_text() {
        let file = &b"REDIS0011\xfa\x01a\x05b\nc\td\n"[..];
        let mut reader = Reader::new(file, ReadOptions::default()).unwrap();
        assert_eq!(reader.format(), Format::Rdb);
        assert!(matches!(reader.next(), Some(Err(Error::Malformed(_)))));
        let mut bytes = Vec::new();
        io::copy(&mut reader.into_rdb(), &mut bytes).unwrap();
        assert_eq!(bytes, file);

        let as_tsv = ReadOptions { format: Some(Format::Tsv), ..Default::default() };
        let refused = Reader::new(file, as_tsv);
        assert!(matches!(refused, Err(Error::FormatMismatch { found: Format::Rdb, .. })));
        let text = Reader::new(&b"REDIS0011\tv\n"[..], ReadOptions::default()).unwrap();
        assert_eq!(text.format(), Format::Tsv);
    }

    #[test]
    fn reading_starts_at_the_requested_line_and_ends_after_an_error() {
        let options =
            ReadOptions { format: Some(Format::Jsonl), from_line: 2, ..Default::default() };
        let cut = b"[{\"key\":\"a\",\"value\":\"1\"},\n{\"key\":\"b\",\"value\":\"2\"},";
        let mut reader = Reader::new(&cut[..], options).unwrap();
        assert_eq!(reader.next().unwrap().unwrap().record.unwrap().key, "b");
        assert!(matches!(reader.next(), Some(Err(Error::Malformed(_)))));
        assert!(reader.next().is_none());
    }
}
