//! Splits an input into numbered lines of bounded length, for the parsers.

use std::io::{self, BufRead, Read};

/// Maximum line length. It fits any entry that a cluster accepts, even fully escaped.
pub(crate) const MAX_LINE_BYTES: usize = 16 * 1024 * 1024;

/// Longer lines are skipped, but only up to this length, because the input may be infinite.
pub(crate) const MAX_SKIPPED_BYTES: u64 = 256 * 1024 * 1024;

/// Returns the error for an entry that starts on `line` and exceeds [`MAX_SKIPPED_BYTES`].
pub(crate) fn endless(line: u64) -> io::Error {
    let message = format!(
        "the entry that starts on line {line} has no end within {} MiB; is it the right file?",
        MAX_SKIPPED_BYTES >> 20
    );
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// The lines of an input.
#[derive(Debug)]
pub(crate) struct Lines<R> {
    input: R,
    number: u64,
    longest: usize,
}

/// One line, without its terminator.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Line {
    /// The line's number, from 1.
    pub(crate) number: u64,
    /// The line's length in bytes, including its terminator.
    pub(crate) length: u64,
    /// `None` if the line is too long.
    pub(crate) text: Option<Vec<u8>>,
}

impl<R: BufRead> Lines<R> {
    /// `lines` is the number of lines already consumed.
    pub(crate) fn new(input: R, lines: u64) -> Lines<R> {
        Lines { input, number: lines, longest: MAX_LINE_BYTES }
    }

    fn read(&mut self) -> io::Result<Option<Line>> {
        let mut text = Vec::new();
        let bound = self.longest as u64 + 2;
        let mut length = self.input.by_ref().take(bound).read_until(b'\n', &mut text)? as u64;
        if length == 0 {
            return Ok(None);
        }
        self.number += 1;
        let is_complete = text.last() == Some(&b'\n') || length < bound;
        if !is_complete {
            length += self.input.by_ref().take(MAX_SKIPPED_BYTES).skip_until(b'\n')? as u64;
            if length > MAX_SKIPPED_BYTES {
                return Err(endless(self.number));
            }
        }
        if text.last() == Some(&b'\n') {
            text.pop();
            // Carriage returns in values are escaped, so this one is part of the terminator.
            if text.last() == Some(&b'\r') {
                text.pop();
            }
        }
        let fits = is_complete && text.len() <= self.longest;
        Ok(Some(Line { number: self.number, length, text: fits.then_some(text) }))
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = io::Result<Line>;

    fn next(&mut self) -> Option<io::Result<Line>> {
        self.read().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(input: &[u8]) -> Vec<(u64, u64, Option<Vec<u8>>)> {
        let lines = Lines { input, number: 0, longest: 4 };
        lines.map(|line| line.map(|line| (line.number, line.length, line.text)).unwrap()).collect()
    }

    #[test]
    fn lines_end_with_a_newline_a_carriage_return_and_a_newline_or_the_input() {
        let text = |text: &str| Some(text.as_bytes().to_vec());
        assert_eq!(lines(b""), []);
        assert_eq!(lines(b"a"), [(1, 1, text("a"))]);
        assert_eq!(lines(b"a\n"), [(1, 2, text("a"))]);
        assert_eq!(
            lines(b"a\r\n\nb\r"),
            [(1, 3, text("a")), (2, 1, text("")), (3, 2, text("b\r"))]
        );
    }

    #[test]
    fn a_line_without_an_end_is_an_error() {
        let mut lines = Lines::new(io::BufReader::new(io::repeat(0)), 0);
        assert!(lines.next().unwrap().unwrap_err().to_string().contains("line 1 has no end"));
    }

    #[test]
    fn an_overlong_line_is_skipped() {
        let text = |text: &str| Some(text.as_bytes().to_vec());
        assert_eq!(
            lines(b"abcd\r\nabcde\nx\n"),
            [(1, 6, text("abcd")), (2, 6, None), (3, 2, text("x"))]
        );
        assert_eq!(lines(b"abcdefghijk\nx"), [(1, 12, None), (2, 1, text("x"))]);
        assert_eq!(lines(b"abcdefghijk"), [(1, 11, None)]);
        assert_eq!(lines(b"abcde"), [(1, 5, None)]);
        assert_eq!(lines(b"abcd"), [(1, 4, text("abcd"))]);
    }
}
