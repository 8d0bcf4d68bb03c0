//! CSV as spreadsheets write it: cells separated by commas, semicolons, tabs or bars, quoted if
//! they contain a separator or a line break, with a header that names the columns. `csv/dialect.rs`
//! determines the separator, `csv/rows.rs` finds row boundaries, and `csv/header.rs` maps the
//! columns.

mod cqlsh;
mod dialect;
mod header;
mod key;
mod rows;

use std::io::{self, BufRead};

use bytes::Bytes;

use dialect::Dialect;
pub use dialect::{BadSeparator, Separator};
use header::{Header, Layout, Repetition};
use rows::{Row, Rows, first_rows};

use crate::error::malformed;
use crate::format::content::{
    LEGACY_TEXT_NOTE, TOTAL_NOTE, looks_like_legacy_text, looks_like_total,
};
use crate::read::Parser;
use crate::{BadLine, Entry, Expiry, Format, ReadOptions, Record, Value, expiry};

const BACKSLASH_QUOTE: &str = "\
    has a backslash before a quote, but CSV doubles its quotes; use --format cqlsh for the output \
    of cqlsh, or --no-escapes if the backslashes are data";
const BACKSLASHES_NOTE: &str = "\
    doubled backslashes are stored unchanged; if cqlsh wrote the file, --format cqlsh decodes them";
const SPACES_NOTE: &str = "the key starts or ends with a space, which is stored";
const HEADER_NOTE: &str = "a repetition of the header is skipped, here and below";

/// Reads a file row by row.
pub(crate) struct CsvReader<R> {
    /// The rows that were read in the search for the header, and the others.
    rows: std::iter::Chain<std::vec::IntoIter<io::Result<Row>>, Rows<R>>,
    header: Header,
    from_line: u64,
    /// Whether a backslash before a stray quote is data.
    has_literal_backslashes: bool,
    /// The notes for the next entry.
    notes: Vec<String>,
    /// The notes that are not given again.
    noted: Vec<&'static str>,
}

impl<R: BufRead> CsvReader<R> {
    /// # Errors
    /// If the separator, or the key and value columns cannot be determined.
    pub(crate) fn open(
        text: R,
        head: &[u8],
        format: Format,
        options: &ReadOptions,
    ) -> io::Result<CsvReader<R>> {
        let dialect = match format {
            Format::Cqlsh => Dialect::of_cqlsh(options),
            _ => Dialect::of(head, options).map_err(malformed)?,
        };
        let may_have_escapes = !dialect.is_cqlsh && !options.no_escapes && head.contains(&b'\\');
        if may_have_escapes
            && let Some(row) = dialect.rows_in(head).find(|row| row.quotes.after_backslash)
        {
            return Err(malformed(format!("line {} {BACKSLASH_QUOTE}", row.line)));
        }
        let mut rows = Rows::new(text, dialect);
        let first = first_rows(&mut rows, options.from_line)?;
        let (mut header, above) = Header::find(&first, options).map_err(malformed)?;
        let mut notes = std::mem::take(&mut header.notes);
        if may_have_escapes && head.windows(3).any(|text| matches!(text, br"\\\" | br"\\n")) {
            notes.push(BACKSLASHES_NOTE.into());
        }
        let first: Vec<_> = first.into_iter().skip(above).map(Ok).collect();
        Ok(CsvReader {
            rows: first.into_iter().chain(rows),
            header,
            from_line: options.from_line,
            has_literal_backslashes: options.no_escapes,
            notes,
            noted: Vec::new(),
        })
    }

    fn note_once(&mut self, note: &'static str) {
        if !self.noted.contains(&note) {
            self.noted.push(note);
            self.notes.push(note.into());
        }
    }

    fn entry(&mut self, row: &Row) -> Entry {
        let record = self.record(row);
        if let Ok(Record { key, .. }) = &record {
            if looks_like_total(key) || looks_like_total(&row.cells[0]) {
                self.note_once(TOTAL_NOTE);
            }
            if key.starts_with(b" ") || key.ends_with(b" ") {
                self.note_once(SPACES_NOTE);
            }
            if !row.cells.as_slice().is_ascii() && row.cells.iter().any(looks_like_legacy_text) {
                self.note_once(LEGACY_TEXT_NOTE);
            }
        }
        let note = (!self.notes.is_empty()).then(|| std::mem::take(&mut self.notes).join("; "));
        Entry { line: row.line, next_line: row.line + 1, record, note }
    }

    fn record(&self, row: &Row) -> Result<Record, BadLine> {
        if row.quotes.after_backslash && !self.has_literal_backslashes {
            return Err(BadLine(format!("the row {BACKSLASH_QUOTE}")));
        }
        if row.quotes.before_text {
            let message = "text follows a closing quote; quote the whole cell, and double the \
                           quotes within it";
            return Err(BadLine(message.into()));
        }
        let columns = self.header.names.len();
        if !row.fits(columns) {
            return Err(BadLine(format!(
                "the row has {} cells, but there are {columns} columns; quote cells that contain \
                 the separator or a quote",
                row.cells.len()
            )));
        }
        let cell = |column: usize| &row.cells[column];
        let key =
            self.header.key.of(&row.cells).ok_or_else(|| BadLine("the key is empty".into()))?;
        let (bytes, expiry) = match &self.header.layout {
            Layout::Value { value, end } => {
                let expiry = end.map_or(Ok(Expiry::Unspecified), |end| parse_expiry(cell(end)))?;
                (Bytes::copy_from_slice(cell(*value)), expiry)
            }
            Layout::Object(names) => (object(names, cell)?.into(), Expiry::Unspecified),
        };
        Ok(Record { key: key.into(), values: vec![Value::new(bytes, expiry)] })
    }
}

impl<R: BufRead + Send> Parser for CsvReader<R> {
    fn next(&mut self) -> io::Result<Option<Entry>> {
        while let Some(row) = self.rows.next().transpose()? {
            match self.header.repetition(&row) {
                // This applies to skipped rows too: the rows below would be read with their
                // columns swapped.
                Some(Repetition::Reordered) => {
                    return Err(malformed(format!(
                        "line {} is a header with the columns in another order; import the table \
                         below it from a file of its own",
                        row.line
                    )));
                }
                _ if row.line < self.from_line => {}
                Some(Repetition::Same) if self.header.line.is_some() => self.note_once(HEADER_NOTE),
                _ => return Ok(Some(self.entry(&row))),
            }
        }
        Ok(None)
    }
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
mod saved;
#[cfg(test)]
mod tests;
