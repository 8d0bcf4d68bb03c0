//! Finds row boundaries, given that a quoted cell may contain line breaks. Rows are passed to the
//! `csv` parser one at a time, so that each row's line number is known, and an unclosed quote
//! cannot swallow the file.

use std::io::{self, BufRead, Read};

use ::csv::{ByteRecord, ReaderBuilder};
use kvorum_textfile::MARK;

use super::cqlsh;
use super::dialect::{Dialect, Padding, named_separator};
use crate::error::malformed;
use crate::limits::{MAX_COLUMNS, MAX_HEADER};
use crate::lines::MAX_LINE_BYTES;

/// The header must be within this many rows of the start, unless the rows above it are skipped.
pub(super) const HEADER_WITHIN: usize = 10;
/// The number of skipped rows among which the header is sought.
const MAX_FIRST_ROWS: usize = 1000;

/// A row with at least one cell that is not blank.
#[derive(Debug)]
pub(super) struct Row {
    /// The line on which the row starts.
    pub(super) line: u64,
    pub(super) cells: ByteRecord,
    pub(super) quotes: StrayQuotes,
}

/// The quotes of a row that neither enclose a cell nor are doubled.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct StrayQuotes {
    /// A cell without enclosing quotes has one, as in `5" pipe`. The parser keeps it.
    pub(super) in_bare_cell: bool,
    /// Text follows a closing quote. The parser drops both quotes.
    pub(super) before_text: bool,
    /// A stray quote follows a backslash, which was probably meant to escape it.
    pub(super) after_backslash: bool,
}

impl Row {
    /// The number of cells that are not blank.
    pub(super) fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !is_blank(cell)).count()
    }

    /// The number of cells, without the blank ones that spreadsheets add at the end.
    pub(super) fn width(&self) -> usize {
        self.cells.len() - self.cells.iter().rev().take_while(|cell| is_blank(cell)).count()
    }

    /// Whether the row belongs to a table with this many columns.
    pub(super) fn fits(&self, columns: usize) -> bool {
        self.width() <= columns && columns <= self.cells.len()
    }
}

fn is_blank(cell: &[u8]) -> bool {
    cell.iter().all(u8::is_ascii_whitespace)
}

/// Iterates over the rows of a text.
pub(super) struct Rows<R>(::csv::Reader<Scanner<R>>);

impl<R: BufRead> Rows<R> {
    pub(super) fn new(text: R, dialect: Dialect) -> Rows<R> {
        let scanner = Scanner {
            text,
            dialect,
            line: 0,
            next_line: 1,
            input: Vec::new(),
            row: Vec::new(),
            at: 0,
            state: ScanState::CellStart,
            cells: 1,
            quotes: StrayQuotes::default(),
        };
        let mut builder = ReaderBuilder::new();
        builder.has_headers(false).flexible(true).delimiter(dialect.separator);
        Rows(builder.from_reader(scanner))
    }

    fn read(&mut self) -> io::Result<Option<Row>> {
        let mut cells = ByteRecord::new();
        while self.0.read_byte_record(&mut cells).map_err(io_error)? {
            if !is_blank(cells.as_slice()) {
                let scanner = self.0.get_ref();
                return Ok(Some(Row { line: scanner.line, cells, quotes: scanner.quotes }));
            }
        }
        Ok(None)
    }
}

impl<R: BufRead> Iterator for Rows<R> {
    type Item = io::Result<Row>;

    fn next(&mut self) -> Option<io::Result<Row>> {
        self.read().transpose()
    }
}

/// The csv crate's own conversion would hide the error kind.
fn io_error(error: ::csv::Error) -> io::Error {
    match error.into_kind() {
        ::csv::ErrorKind::Io(error) => error,
        other => malformed(format!("{other:?}")),
    }
}

/// Takes the rows from which a file's layout is determined: the skipped ones, which may include the
/// header, and ten more.
pub(super) fn first_rows<E>(
    rows: impl Iterator<Item = Result<Row, E>>,
    from_line: u64,
) -> Result<Vec<Row>, E> {
    let mut first = Vec::new();
    let mut bytes = 0;
    let mut imported = 0;
    for row in rows {
        let row = row?;
        bytes += row.cells.as_slice().len() + row.cells.len();
        if row.line >= from_line {
            imported += 1;
        }
        first.push(row);
        if imported == HEADER_WITHIN || first.len() == MAX_FIRST_ROWS || bytes > MAX_HEADER {
            break;
        }
    }
    Ok(first)
}

/// The part of [`first_rows`] that is imported. If all are skipped, the last ones stand for the
/// rest of the file.
pub(super) fn imported_rows(first: &[Row], from_line: u64) -> &[Row] {
    let start = first.iter().position(|row| row.line >= from_line);
    &first[start.unwrap_or(first.len().saturating_sub(HEADER_WITHIN))..]
}

/// A reader that yields one newline-terminated row at a time, without its padding.
struct Scanner<R> {
    text: R,
    dialect: Dialect,
    /// The line on which the current row starts.
    line: u64,
    next_line: u64,
    /// The line that is being scanned.
    input: Vec<u8>,
    /// The current row, unread from `at` on.
    row: Vec<u8>,
    at: usize,
    state: ScanState,
    cells: usize,
    quotes: StrayQuotes,
}

#[derive(Clone, Copy, PartialEq)]
enum ScanState {
    /// Directly after a separator.
    Separator,
    CellStart,
    Bare,
    Quoted,
    /// After a quote in a quoted cell: either the closing quote, or the first half of an escaped
    /// one.
    Quote,
    /// After a closing quote and spaces.
    Closed,
}

impl<R: BufRead> Scanner<R> {
    /// Reads the next row. Leaves `row` empty at the end of the input.
    fn advance(&mut self) -> io::Result<()> {
        self.row.clear();
        self.at = 0;
        self.line = self.next_line;
        self.state = ScanState::CellStart;
        self.cells = 1;
        self.quotes = StrayQuotes::default();
        loop {
            self.input.clear();
            let left = MAX_LINE_BYTES.saturating_sub(self.row.len());
            read_line(&mut self.text.by_ref().take(left as u64 + 1), &mut self.input)?;
            let read = self.input.len();
            if read == 0 && self.state == ScanState::Quoted {
                return Err(self.unclosed("has no end"));
            }
            if read == 0 {
                return Ok(());
            }
            if read > left {
                return Err(self.unclosed("is too long for any entry"));
            }
            self.next_line += 1;
            self.scan_line()?;
            if self.state != ScanState::Quoted {
                while matches!(self.row.last(), Some(b'\n' | b'\r')) {
                    self.row.pop();
                }
                self.row.push(b'\n');
                return Ok(());
            }
        }
    }

    fn unclosed(&self, why: &str) -> io::Error {
        let line = self.line;
        malformed(format!("the row that starts on line {line} {why}; is a closing quote missing?"))
    }

    /// Appends `input` to `row`.
    fn scan_line(&mut self) -> io::Result<()> {
        let line = self.line;
        if self.row.is_empty() {
            // Joined files have a mark at the start of each.
            if self.input.starts_with(MARK) {
                self.input.drain(..MARK.len());
            }
            if line == 1 && named_separator(&self.input).is_some() {
                return Ok(());
            }
            if self.dialect.is_cqlsh {
                self.input = cqlsh::to_csv(&self.input, self.dialect.separator)
                    .map_err(|error| malformed(format!("line {line} {error}")))?;
            }
            let is_plain = self.dialect.padding == Padding::None && !self.input.contains(&b'"');
            if is_plain && self.input.len() < MAX_COLUMNS {
                std::mem::swap(&mut self.row, &mut self.input);
                return Ok(());
            }
        }
        for at in 0..self.input.len() {
            self.scan(self.input[at]);
        }
        if self.state == ScanState::Bare {
            self.trim_cell();
        }
        if self.cells > MAX_COLUMNS {
            return Err(malformed(format!(
                "line {line} has more than {MAX_COLUMNS} cells; is it the right file?"
            )));
        }
        Ok(())
    }

    /// Appends a byte to `row`, unless it is padding.
    fn scan(&mut self, byte: u8) {
        use ScanState::{Bare, CellStart, Closed, Quote, Quoted, Separator};
        let padding = self.dialect.padding;
        self.state = match (self.state, byte) {
            (Quoted, b'"') => Quote,
            (Quoted, _) | (Separator | CellStart | Quote, b'"') => Quoted,
            _ if byte == self.dialect.separator => {
                self.trim_cell();
                self.cells += 1;
                Separator
            }
            (_, b'\r' | b'\n') => {
                self.trim_cell();
                CellStart
            }
            (Separator | CellStart, b' ') if padding == Padding::Aligned => return,
            (Separator, b' ') if padding == Padding::OneSpace => {
                self.state = CellStart;
                return;
            }
            (Quote | Closed, b' ') => {
                self.state = Closed;
                return;
            }
            (Quote | Closed, _) => {
                self.quotes.before_text = true;
                self.quotes.after_backslash |= self.row.ends_with(b"\\\"");
                if self.state == Closed {
                    // Without the space, the parser would take `" "` for a doubled quote.
                    self.row.push(b' ');
                }
                Bare
            }
            (Bare, b'"') => {
                // After an unescaped quote, the backslash is part of the cell, as in JSON.
                self.quotes.after_backslash |=
                    !self.quotes.in_bare_cell && self.row.ends_with(b"\\");
                self.quotes.in_bare_cell = true;
                Bare
            }
            (Separator | CellStart | Bare, _) => Bare,
        };
        self.row.push(byte);
    }

    /// Removes the padding at the end of a cell.
    fn trim_cell(&mut self) {
        if self.dialect.padding == Padding::Aligned && self.state == ScanState::Bare {
            while self.row.ends_with(b" ") {
                self.row.pop();
            }
        }
    }
}

/// Appends a line with its terminator: LF, CRLF or CR. A file whose rows end with CR may have LF in
/// its cells.
fn read_line(text: &mut impl BufRead, line: &mut Vec<u8>) -> io::Result<()> {
    loop {
        let bytes = match text.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            result => result?,
        };
        if bytes.is_empty() || (line.ends_with(b"\r") && bytes[0] != b'\n') {
            return Ok(());
        }
        let length = memchr::memchr2(b'\n', b'\r', bytes).map_or(bytes.len(), |end| end + 1);
        line.extend_from_slice(&bytes[..length]);
        text.consume(length);
        if line.ends_with(b"\n") {
            return Ok(());
        }
    }
}

impl<R: BufRead> Read for Scanner<R> {
    /// Never returns bytes of two rows in one call.
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.at == self.row.len() {
            self.advance()?;
        }
        let read = (&self.row[self.at..]).read(into)?;
        self.at += read;
        Ok(read)
    }
}
