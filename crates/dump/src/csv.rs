//! CSV as spreadsheets write it: cells separated by commas, semicolons, tabs or bars, quoted if
//! they contain a separator or a line break, with a header that names the columns. `csv/rows.rs`
//! finds row boundaries, and `csv/header.rs` maps the columns.

mod header;
mod rows;

use std::io::{self, BufRead};

use ::csv::{ByteRecord, ReaderBuilder};
use bytes::Bytes;

pub(crate) use header::Columns;
use header::{Header, Layout};
use rows::Rows;

use crate::format::content::{
    LEGACY_TEXT_NOTE, TOTAL_NOTE, looks_like_legacy_text, looks_like_total,
};
use crate::limits::MAX_HEADER;
use crate::read::Parser;
use crate::{BadLine, Entry, Expiry, Record, Value, expiry};

/// The header must be within this many rows of the start, after any title rows.
const HEADER_WITHIN: usize = 10;

/// Reads a file row by row.
pub(crate) struct CsvReader<R> {
    rows: ::csv::Reader<Rows<R>>,
    header: Header,
    /// Rows read ahead while searching for the header, in reverse order.
    read: Vec<(u64, ByteRecord)>,
    note: Option<String>,
    has_noted_legacy_text: bool,
    has_noted_total: bool,
}

impl<R: BufRead> CsvReader<R> {
    /// # Errors
    /// If the key and value columns cannot be determined.
    pub(crate) fn open(text: R, head: &[u8], columns: Columns) -> io::Result<CsvReader<R>> {
        let separator = rows::separator(head);
        // `Rows` yields one row at a time, without preceding blank lines.
        let mut builder = ReaderBuilder::new();
        let builder = builder.has_headers(false).flexible(true).delimiter(separator);
        let mut rows = builder.from_reader(Rows::new(text, separator));
        let (mut first, mut bytes) = (Vec::new(), 0);
        while first.len() < HEADER_WITHIN && bytes <= MAX_HEADER {
            let Some(row) = next_row(&mut rows)? else { break };
            bytes += row.1.as_slice().len();
            first.push(row);
        }
        let (header, above) = Header::find(&first, &columns)
            .map_err(|message| io::Error::new(io::ErrorKind::InvalidData, message))?;
        let note = header.note(&first, above);
        let read = first.split_off(above).into_iter().rev().collect();
        Ok(CsvReader {
            rows,
            header,
            read,
            note,
            has_noted_legacy_text: false,
            has_noted_total: false,
        })
    }

    fn note(&mut self, row: &ByteRecord) -> Option<String> {
        let mut labels = [0, self.header.key].into_iter().filter_map(|column| row.get(column));
        if self.note.is_none() && !self.has_noted_total && labels.any(looks_like_total) {
            self.has_noted_total = true;
            return Some(TOTAL_NOTE.into());
        }
        let is_first = self.note.is_none()
            && !self.has_noted_legacy_text
            && row.iter().any(looks_like_legacy_text);
        self.has_noted_legacy_text |= is_first;
        self.note.take().or_else(|| is_first.then(|| LEGACY_TEXT_NOTE.into()))
    }
}

fn next_row<R: BufRead>(
    rows: &mut ::csv::Reader<Rows<R>>,
) -> io::Result<Option<(u64, ByteRecord)>> {
    let mut row = ByteRecord::new();
    let is_there = rows.read_byte_record(&mut row).map_err(|error| match error.into_kind() {
        // The csv crate's own conversion would hide the error kind.
        ::csv::ErrorKind::Io(error) => error,
        other => io::Error::new(io::ErrorKind::InvalidData, format!("{other:?}")),
    })?;
    Ok(is_there.then(|| (rows.get_ref().line(), row)))
}

impl<R: BufRead + Send> Parser for CsvReader<R> {
    fn next(&mut self) -> io::Result<Option<Entry>> {
        loop {
            let next =
                self.read.pop().map_or_else(|| next_row(&mut self.rows), |row| Ok(Some(row)))?;
            let Some((line, row)) = next else { return Ok(None) };
            if row.iter().any(|cell| !cell.is_empty()) {
                let note = self.note(&row);
                return Ok(Some(Entry {
                    line,
                    next_line: line + 1,
                    record: self.header.pair(&row),
                    note,
                }));
            }
        }
    }
}

impl Header {
    fn pair(&self, row: &ByteRecord) -> Result<Record, BadLine> {
        let filled = row.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1);
        if filled > self.width || row.len() < self.width {
            let cells = row.len();
            let message = format!(
                "the row has {cells} cells, but there are {} columns; quote cells that contain the \
                 separator or a quote",
                self.width
            );
            return Err(BadLine(message));
        }
        let without_blanks: ByteRecord;
        let row = if self.is_spaced {
            without_blanks = row.iter().map(strip_leading_space).collect();
            &without_blanks
        } else {
            row
        };
        let cell = |column: usize| row.get(column).unwrap_or_default();
        let key = Bytes::copy_from_slice(cell(self.key));
        if key.is_empty() {
            return Err(BadLine("the key is empty".into()));
        }
        let (bytes, expiry) = match &self.layout {
            Layout::Value { value, end } => {
                let expiry = end.map_or(Ok(Expiry::Unspecified), |end| parse_expiry(cell(end)))?;
                (Bytes::copy_from_slice(cell(*value)), expiry)
            }
            Layout::Object(names) => (object(names, cell)?.into(), Expiry::Unspecified),
        };
        Ok(Record { key, values: vec![Value::new(bytes, expiry)] })
    }
}

/// Strips a cell's leading space, and the quotes that the space hid from the parser.
fn strip_leading_space(cell: &[u8]) -> Vec<u8> {
    let cell = cell.strip_prefix(b" ").unwrap_or(cell);
    let Some(inner) = cell.strip_prefix(b"\"").and_then(|cell| cell.strip_suffix(b"\"")) else {
        return cell.to_vec();
    };
    let mut after_quote = false;
    let is_kept = |byte: &u8| {
        // Collapse doubled quotes.
        after_quote = *byte == b'"' && !after_quote;
        *byte != b'"' || after_quote
    };
    inner.iter().copied().filter(is_kept).collect()
}

fn parse_expiry(cell: &[u8]) -> Result<Expiry, BadLine> {
    match String::from_utf8_lossy(cell).trim() {
        "" => Ok(Expiry::Unspecified),
        text if ["null", "never"].contains(&&*text.to_lowercase()) => Ok(Expiry::Never),
        text => expiry::parse(text),
    }
}

/// Converts a row to a JSON object, in column order. Every cell becomes a string, because an
/// apparent number may be a postcode.
fn object<'a>(
    names: &[(usize, String)],
    cell: impl Fn(usize) -> &'a [u8],
) -> Result<Vec<u8>, BadLine> {
    let mut object = Vec::from(b"{");
    for (column, name) in names {
        let text = str::from_utf8(cell(*column)).map_err(|_| {
            BadLine(format!(
                "column `{name}` is not valid UTF-8; --encoding windows-1252 would convert a \
                 legacy code page"
            ))
        })?;
        if object.len() > 1 {
            object.push(b',');
        }
        for (text, behind) in [(name.as_str(), &b":"[..]), (text, b"")] {
            serde_json::to_writer(&mut object, text).expect("a string always serialises");
            object.extend(behind);
        }
    }
    object.push(b'}');
    Ok(object)
}

#[cfg(test)]
mod tests;
