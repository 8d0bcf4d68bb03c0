//! Finds row boundaries, given that a quoted cell may contain line breaks. Rows are passed on one
//! at a time, so that each row's line number is known, and an unclosed quote cannot swallow the
//! file.

use std::io::{self, BufRead, Read};

use crate::limits::MAX_COLUMNS;
use crate::lines::MAX_LINE_BYTES;

const SEPARATORS: &[u8] = b",;\t|";

/// Detects the separator: the most frequent candidate in the first line that has any.
pub(super) fn separator(head: &[u8]) -> u8 {
    let count = |line: &[u8], separator: u8| {
        let (mut is_quoted, mut count) = (false, 0);
        for &byte in line {
            is_quoted ^= byte == b'"';
            count += usize::from(byte == separator && !is_quoted);
        }
        count
    };
    if let Some(named) = named_separator(head) {
        return named;
    }
    let best = |line: &[u8]| {
        // `max_by_key` returns the last maximum, so reverse the list to prefer the comma.
        let counts = SEPARATORS.iter().rev().map(|separator| (count(line, *separator), *separator));
        counts.max_by_key(|(count, _)| *count).filter(|(count, _)| *count > 0)
    };
    head.split(|byte| *byte == b'\n').find_map(best).map_or(b',', |(_, separator)| separator)
}

/// Parses Excel's `sep=;` directive in the first line.
fn named_separator(first: &[u8]) -> Option<u8> {
    let line = first.split(|byte| matches!(byte, b'\r' | b'\n')).next()?;
    let name = line.get(..4).filter(|name| name.eq_ignore_ascii_case(b"sep="));
    name.and(line.get(4).copied()).filter(|_| line.len() == 5)
}

/// A reader that yields one newline-terminated row at a time.
#[derive(Debug)]
pub(super) struct Rows<R> {
    text: R,
    separator: u8,
    /// The line on which the current row starts.
    line: u64,
    next_line: u64,
    row: Vec<u8>,
    at: usize,
}

/// The state of the row scanner.
#[derive(Clone, Copy, PartialEq)]
enum ScanState {
    CellStart,
    Bare,
    Quoted,
    /// After a quote in a quoted cell: either the closing quote, or the first half of an escaped
    /// one.
    Quote,
}

impl<R: BufRead> Rows<R> {
    pub(super) fn new(text: R, separator: u8) -> Rows<R> {
        Rows { text, separator, line: 0, next_line: 1, row: Vec::new(), at: 0 }
    }

    /// Returns the line on which the last row read starts.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Reads the next non-blank row. Leaves `row` empty at the end of the input.
    fn advance(&mut self) -> io::Result<()> {
        (self.at, self.line) = (0, self.next_line);
        self.row.clear();
        let (mut state, mut cells) = (ScanState::CellStart, 1);
        loop {
            let begin = self.row.len();
            let left = (MAX_LINE_BYTES - begin) as u64 + 1;
            let read = self.text.by_ref().take(left).read_until(b'\n', &mut self.row)?;
            let unclosed = |why: &str| {
                let message = format!(
                    "the row that starts on line {} {why}; is a closing quote missing?",
                    self.line
                );
                Err(io::Error::new(io::ErrorKind::InvalidData, message))
            };
            if read == 0 {
                return if state == ScanState::Quoted { unclosed("has no end") } else { Ok(()) };
            }
            if self.row.len() > MAX_LINE_BYTES {
                return unclosed("is too long for any entry");
            }
            self.next_line += 1;
            for &byte in &self.row[begin..] {
                state = self.after(state, byte);
                cells += usize::from(state == ScanState::CellStart && byte == self.separator);
                if cells > MAX_COLUMNS {
                    let line = self.line;
                    let message = format!(
                        "line {line} has more than {MAX_COLUMNS} cells; is it the right file?"
                    );
                    return Err(io::Error::new(io::ErrorKind::InvalidData, message));
                }
            }
            if state == ScanState::Quoted {
                continue;
            }
            let is_named = self.line == 1 && named_separator(&self.row).is_some();
            let length = self.row.trim_ascii_end().len();
            if length > 0 && !is_named {
                while matches!(self.row.last(), Some(b'\n' | b'\r')) {
                    self.row.pop();
                }
                self.row.push(b'\n');
                return Ok(());
            }
            (self.line, state, cells) = (self.next_line, ScanState::CellStart, 1);
            self.row.clear();
        }
    }

    fn after(&self, state: ScanState, byte: u8) -> ScanState {
        match (state, byte) {
            (ScanState::CellStart | ScanState::Quote, b'"') => ScanState::Quoted,
            (ScanState::Quoted, b'"') => ScanState::Quote,
            (ScanState::Quoted, _) => ScanState::Quoted,
            // The parser starts a new row after a carriage return.
            _ if byte == self.separator || byte == b'\r' => ScanState::CellStart,
            _ => ScanState::Bare,
        }
    }
}

impl<R: BufRead> Read for Rows<R> {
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
