//! Splits JSON that is not one object per line, such as arrays and multi-line objects, into
//! objects. It buffers one object at a time; `jsonl.rs` interprets them.

use std::io::{self, BufRead};

use kvorum_textfile::MARK;

use crate::error::malformed;
use crate::limits::{MAX_DEPTH, MAX_HEADER};
use crate::lines::{MAX_LINE_BYTES, MAX_SKIPPED_BYTES, endless};

/// Iterates over the objects of an input, skipping the delimiters between them.
#[derive(Debug)]
pub(super) struct Documents<R> {
    text: R,
    line: u64,
    /// The starting lines of the currently open arrays.
    arrays: Vec<u64>,
    /// The text outside arrays, if only their elements are wanted.
    envelope: Option<Vec<u8>>,
}

/// The object being extracted.
#[derive(Default)]
struct Extractor {
    bytes: Vec<u8>,
    is_too_long: bool,
    /// The number of open brackets.
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl<R: BufRead> Documents<R> {
    /// `lines` is the number of lines already consumed.
    pub(super) fn new(text: R, lines: u64) -> Documents<R> {
        Documents { text, line: lines + 1, arrays: Vec::new(), envelope: None }
    }

    /// Returns only the elements of arrays, such as those in `{"kvs":[...]}`, and sets the other
    /// text aside. Its strings must not contain brackets.
    pub(super) fn keep_envelope(&mut self) {
        self.envelope = Some(Vec::new());
    }

    /// Takes the text that was set aside, in which the arrays are empty.
    pub(super) fn take_envelope(&mut self) -> Option<Vec<u8>> {
        self.envelope.take()
    }

    /// Returns the line that is read next, possibly from its middle.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Returns the next object's starting line and text, or no text if it is too long. Non-objects
    /// are returned too, so that the caller can report them.
    ///
    /// # Errors
    /// If the input cannot be read, or ends inside an array, which suggests a truncated file.
    pub(super) fn next(&mut self) -> io::Result<Option<(u64, Option<Vec<u8>>)>> {
        let Some(begin) = self.skip_to_object()? else { return Ok(None) };
        let (mut cut, mut length) = (Extractor::default(), 0);
        loop {
            let bytes = self.text.fill_buf()?;
            if bytes.is_empty() {
                break;
            }
            let (mut taken, mut is_complete) = (0, false);
            for &byte in bytes {
                if cut.ends_before(byte) {
                    is_complete = true;
                    break;
                }
                taken += 1;
                self.line += u64::from(byte == b'\n');
                if cut.take(byte) {
                    is_complete = true;
                    break;
                }
            }
            self.text.consume(taken);
            if is_complete {
                break;
            }
            length += taken as u64;
            if length > MAX_SKIPPED_BYTES {
                return Err(endless(begin));
            }
            if cut.is_too_long && cut.depth > MAX_DEPTH {
                return Err(too_deep(begin));
            }
        }
        Ok(Some((begin, (!cut.is_too_long).then_some(cut.bytes))))
    }

    /// Skips whitespace, commas and array brackets, and returns the line of the next value.
    fn skip_to_object(&mut self) -> io::Result<Option<u64>> {
        loop {
            let bytes = self.text.fill_buf()?;
            if bytes.is_empty() {
                return self.arrays.pop().map_or(Ok(None), |line| Err(unended(line)));
            }
            let (mut passed, mut is_found) = (0, false);
            for byte in bytes {
                let is_outside =
                    self.arrays.is_empty() || (self.arrays.len() == 1 && *byte == b']');
                let mut is_set_aside = false;
                if let Some(envelope) = self.envelope.as_mut().filter(|_| is_outside) {
                    if envelope.len() == MAX_HEADER {
                        return Err(large_envelope(self.line));
                    }
                    envelope.push(*byte);
                    is_set_aside = true;
                }
                match byte {
                    b'[' if self.arrays.len() == MAX_DEPTH => return Err(too_deep(self.line)),
                    b'[' => self.arrays.push(self.line),
                    b']' => drop(self.arrays.pop()),
                    b'\n' => self.line += 1,
                    b',' => {}
                    // Joined files have a mark at the start of each.
                    byte if byte.is_ascii_whitespace() || MARK.contains(byte) || is_set_aside => {}
                    _ => {
                        is_found = true;
                        break;
                    }
                }
                passed += 1;
            }
            self.text.consume(passed);
            if is_found {
                return Ok(Some(self.line));
            }
        }
    }
}

fn too_deep(line: u64) -> io::Error {
    let message =
        format!("line {line} is nested more than {MAX_DEPTH} levels deep; is it the right file?");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

fn large_envelope(line: u64) -> io::Error {
    malformed(format!(
        "more than {} MiB up to line {line} are outside the entries; is it the right file?",
        MAX_HEADER >> 20
    ))
}

fn unended(line: u64) -> io::Error {
    let message =
        format!("the array that starts on line {line} has no end; is the file truncated?");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

impl Extractor {
    /// Whether this byte follows the end of a bare value, such as a number.
    fn ends_before(&self, byte: u8) -> bool {
        let is_bare = self.depth == 0 && !self.is_in_string && !self.bytes.is_empty();
        is_bare && (byte.is_ascii_whitespace() || matches!(byte, b',' | b']'))
    }

    /// Appends a byte, and returns whether it completes an object.
    fn take(&mut self, byte: u8) -> bool {
        if self.bytes.len() < MAX_LINE_BYTES {
            self.bytes.push(byte);
        } else {
            self.is_too_long = true;
        }
        if self.is_in_string {
            let was_escaped = std::mem::take(&mut self.is_escaped);
            match byte {
                b'\\' => self.is_escaped = !was_escaped,
                b'"' if !was_escaped => self.is_in_string = false,
                _ => {}
            }
            return false;
        }
        match byte {
            b'"' => self.is_in_string = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => {
                self.depth = self.depth.saturating_sub(1);
                return self.depth == 0;
            }
            _ => {}
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(text: &str) -> Vec<(u64, String)> {
        // A three-byte buffer puts buffer boundaries everywhere.
        let mut documents = Documents::new(io::BufReader::with_capacity(3, text.as_bytes()), 0);
        std::iter::from_fn(|| documents.next().unwrap())
            .map(|(line, text)| (line, String::from_utf8(text.unwrap()).unwrap()))
            .collect()
    }

    #[test]
    fn objects_are_split_regardless_of_brackets_in_strings() {
        let objects = [r#"{"a":"}]\"{[\\"}"#, "{\"b\":\n[{}, \"x\"]\n}", "{}"];
        let [first, second, third] = objects;
        let found = [(1, first.to_owned()), (2, second.to_owned()), (4, third.to_owned())];
        assert_eq!(cut(&format!("[{first},\n{second},{third}]\n")), found);
        assert_eq!(cut(&format!("{first}\n{second}{third}")), found);
        assert_eq!(cut("[ ]"), []);
    }

    #[test]
    fn non_objects_are_returned_for_reporting() {
        let found = |text| cut(text).into_iter().map(|(_, text)| text).collect::<Vec<_>>();
        assert_eq!(found("1, \"a, b\", null, {\"a\":1"), ["1", "\"a, b\"", "null", "{\"a\":1"]);
    }

    #[test]
    fn an_unterminated_array_is_an_error() {
        for text in ["\n[{},{},", "\n[{},{}", "\n[", "[]\n[{}"] {
            let mut documents = Documents::new(text.as_bytes(), 0);
            let error = loop {
                match documents.next() {
                    Ok(found) => assert!(found.is_some(), "{text}"),
                    Err(error) => break error.to_string(),
                }
            };
            assert!(error.contains("line 2 has no end"), "{error}");
        }
    }
}
