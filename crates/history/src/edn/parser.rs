//! The syntax of EDN, and of what Clojure prints beyond it: `#object[...]`, `##Inf`, `#'var`,
//! regular expressions, and the string escapes `\b`, `\f` and `\uXXXX`.
//!
//! A history may be one vector of a gigabyte, so the parser yields its elements one at a time, each
//! with its line number and within fixed limits. The EDN crates parse a whole form at once.

use std::io::{BufRead, ErrorKind};

use super::form::Form;
use crate::jsonl::{Error, LONGEST_LINE};

/// The maximum nesting of collections, tags and discards, which bounds all recursion over a form.
const MAX_DEPTH: usize = 64;

pub(super) struct Parser<R> {
    source: R,
    line: usize,
    /// The number of bytes consumed since the current event began.
    length: usize,
    /// The closing bracket and first line of the vector or list that holds the events.
    outer: Option<(u8, usize)>,
}

impl<R: BufRead> Parser<R> {
    pub(super) fn new(source: R) -> Self {
        Self { source, line: 1, length: 0, outer: None }
    }

    /// Returns the next element of the history, and the line on which it starts.
    pub(super) fn next_event(&mut self) -> Result<Option<(usize, Form)>, Error> {
        loop {
            self.length = 0;
            let next = self.skip_blanks()?;
            let line = self.line;
            self.length = 0;
            match (next, self.outer) {
                (None, None) => return Ok(None),
                (None, Some((close, line))) => return Err(unclosed(close, line)),
                (Some(b'['), None) => self.outer = Some((b']', line)),
                (Some(b'('), None) => self.outer = Some((b')', line)),
                (Some(byte), Some((close, _))) if byte == close => self.outer = None,
                (Some(_), _) => match self.element(0)? {
                    Some(form) => return Ok(Some((line, form))),
                    None => continue,
                },
            }
            self.advance()?;
        }
    }

    /// Parses a text that consists of one form.
    pub(super) fn only_form(mut self) -> Result<Form, Error> {
        let form = self.form(0)?;
        match self.skip_blanks()? {
            None => Ok(form),
            Some(_) => Err(self.error("expected only one value")),
        }
    }

    /// Parses the next form that is not discarded.
    fn form(&mut self, depth: usize) -> Result<Form, Error> {
        loop {
            if let Some(form) = self.element(depth)? {
                return Ok(form);
            }
        }
    }

    /// Parses one form. Returns `None` if `#_` discards it.
    fn element(&mut self, depth: usize) -> Result<Option<Form>, Error> {
        if depth >= MAX_DEPTH {
            return Err(self.error(format!("expected at most {MAX_DEPTH} levels of nesting")));
        }
        let form = match self.skip_blanks()? {
            None => return Err(self.error("expected a value, but the text ends")),
            Some(b'[') => Form::Sequence(self.items(b']', depth)?),
            Some(b'(') => Form::Sequence(self.items(b')', depth)?),
            Some(b'{') => self.map(depth)?,
            Some(b'"') => Form::String(self.string(true)?),
            Some(b'#') => return self.dispatch(depth),
            Some(byte @ (b']' | b')' | b'}')) => {
                return Err(self.error(format!("expected a value, not {}", char::from(byte))));
            }
            Some(_) => Form::atom(self.token()?),
        };
        Ok(Some(form))
    }

    /// Parses a form that starts with `#`.
    fn dispatch(&mut self, depth: usize) -> Result<Option<Form>, Error> {
        self.advance()?;
        let form = match self.peek()? {
            Some(b'_') => {
                self.advance()?;
                return self.form(depth + 1).map(|_| None);
            }
            Some(b'{') => {
                let mut items = self.items(b'}', depth)?;
                items.sort_unstable();
                Form::Set(items)
            }
            Some(b'"') => Form::Tagged("regex".into(), Form::String(self.string(false)?).into()),
            Some(b'#' | b'\'') => Form::Atom(format!("#{}", self.token()?)),
            Some(byte) if !ends_token(byte) => {
                Form::Tagged(self.token()?, self.form(depth + 1)?.into())
            }
            _ => return Err(self.error("expected a tag or a set after #")),
        };
        Ok(Some(form))
    }

    /// Parses a collection, from its opening bracket.
    fn items(&mut self, close: u8, depth: usize) -> Result<Vec<Form>, Error> {
        let line = self.line;
        self.advance()?;
        let mut items = Vec::new();
        while self.skip_blanks()?.ok_or_else(|| unclosed(close, line))? != close {
            items.extend(self.element(depth + 1)?);
        }
        self.advance()?;
        Ok(items)
    }

    fn map(&mut self, depth: usize) -> Result<Form, Error> {
        let line = self.line;
        let problem = |problem| Error::Line { line, problem };
        let mut items = self.items(b'}', depth)?.into_iter();
        let mut entries = Vec::new();
        while let Some(key) = items.next() {
            let missing = || problem(format!("the map has no value for {}", key.excerpt()));
            let value = items.next().ok_or_else(missing)?;
            entries.push((key, value));
        }
        entries.sort_unstable();
        match entries.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            Some(pair) => Err(problem(format!("the map has {} twice", pair[0].0.excerpt()))),
            None => Ok(Form::Map(entries)),
        }
    }

    /// Parses a string, from its opening quote. A regular expression keeps its escapes.
    fn string(&mut self, decodes_escapes: bool) -> Result<String, Error> {
        let line = self.line;
        self.advance()?;
        let mut bytes = Vec::new();
        let mut is_escaped = false;
        loop {
            let byte = self.advance()?.ok_or_else(|| unclosed(b'"', line))?;
            if byte == b'"' && !is_escaped {
                break;
            }
            is_escaped = byte == b'\\' && !is_escaped;
            bytes.push(byte);
        }
        let text = self.utf8(bytes)?;
        if !decodes_escapes || !text.contains('\\') {
            return Ok(text);
        }
        unescape(&text).ok_or_else(|| Error::Line {
            line,
            problem: r#"bad escape in a string: expected \", \\, \n, \r, \t, \b, \f or \uXXXX"#
                .into(),
        })
    }

    fn token(&mut self) -> Result<String, Error> {
        let mut bytes = Vec::from_iter(self.advance()?);
        // A character may be a delimiter, such as `\]`.
        if bytes == b"\\" {
            bytes.extend(self.advance()?);
        }
        while self.peek()?.is_some_and(|byte| !ends_token(byte)) {
            bytes.extend(self.advance()?);
        }
        self.utf8(bytes)
    }

    /// Skips whitespace and comments, and returns the byte after them without consuming it.
    fn skip_blanks(&mut self) -> Result<Option<u8>, Error> {
        let mut is_comment = false;
        while let Some(byte) = self.peek()? {
            is_comment = byte == b';' || (is_comment && byte != b'\n');
            if !is_comment && !is_blank(byte) {
                return Ok(Some(byte));
            }
            self.advance()?;
        }
        Ok(None)
    }

    fn peek(&mut self) -> Result<Option<u8>, Error> {
        loop {
            match self.source.fill_buf() {
                Ok(buffer) => return Ok(buffer.first().copied()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(source) => return Err(Error::Io { line: self.line, source }),
            }
        }
    }

    fn advance(&mut self) -> Result<Option<u8>, Error> {
        let Some(byte) = self.peek()? else { return Ok(None) };
        self.length += 1;
        if self.length > LONGEST_LINE {
            return Err(self.error(format!("expected at most {LONGEST_LINE} bytes in an event")));
        }
        self.source.consume(1);
        self.line += usize::from(byte == b'\n');
        Ok(Some(byte))
    }

    fn utf8(&self, bytes: Vec<u8>) -> Result<String, Error> {
        String::from_utf8(bytes).map_err(|error| self.error(format!("expected UTF-8: {error}")))
    }

    fn error(&self, problem: impl Into<String>) -> Error {
        Error::Line { line: self.line, problem: problem.into() }
    }
}

fn unclosed(close: u8, line: usize) -> Error {
    let close = char::from(close);
    Error::Line { line, problem: format!("no closing {close} follows; is the text truncated?") }
}

fn is_blank(byte: u8) -> bool {
    byte.is_ascii_whitespace() || byte == b','
}

fn ends_token(byte: u8) -> bool {
    is_blank(byte) || b"()[]{}\";\\".contains(&byte)
}

/// Decodes through UTF-16, because a pair of `\u` escapes may form one character.
fn unescape(text: &str) -> Option<String> {
    let mut units = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((plain, escape)) = rest.split_once('\\') {
        units.extend(plain.encode_utf16());
        let (unit, length) = match escape.bytes().next()? {
            b'n' => (0x0a, 1),
            b'r' => (0x0d, 1),
            b't' => (0x09, 1),
            b'b' => (0x08, 1),
            b'f' => (0x0c, 1),
            byte @ (b'"' | b'\\') => (byte.into(), 1),
            b'u' => {
                let digits = escape.get(1..5).filter(|digits| !digits.starts_with('+'))?;
                (u16::from_str_radix(digits, 16).ok()?, 5)
            }
            _ => return None,
        };
        units.push(unit);
        rest = &escape[length..];
    }
    units.extend(rest.encode_utf16());
    String::from_utf16(&units).ok()
}
