//! Lua 5.1's patterns (reference manual, section 5.4.1), in a matcher that pays for every step.
//! The hook cannot interrupt Lua's own matcher, whose backtracking takes exponential time.

use std::ops::Range;

use kvorum_redis::Reason;

use crate::fault::Fault;
use crate::meter::Meter;

const MAX_CAPTURES: usize = 32;
/// The most items of a pattern that can wait to backtrack, each in a frame of the Rust stack.
const MAX_DEPTH: usize = 200;

#[derive(Clone, Copy)]
pub(crate) enum Capture {
    /// A group that starts here and has not ended.
    Open(usize),
    Text(usize, usize),
    /// The offset at `()`.
    Position(usize),
}

pub(crate) struct Matcher<'a> {
    meter: &'a Meter,
    text: &'a [u8],
    pattern: &'a [u8],
    is_anchored: bool,
    captures: Vec<Capture>,
}

/// The end of a match, if there is one.
type Attempt = Result<Option<usize>, Fault>;

impl<'a> Matcher<'a> {
    /// A matcher for which a leading `^` is an ordinary character, as in `gmatch`.
    pub(crate) fn new(meter: &'a Meter, text: &'a [u8], pattern: &'a [u8]) -> Result<Self, Fault> {
        meter.charge_bytes(pattern.len())?;
        // In Lua 5.1 a pattern ends at its first NUL.
        let pattern = &pattern[..memchr::memchr(0, pattern).unwrap_or(pattern.len())];
        Ok(Self { meter, text, pattern, is_anchored: false, captures: Vec::new() })
    }

    /// Makes a leading `^` an anchor.
    pub(crate) fn with_anchor(self) -> Self {
        match self.pattern.strip_prefix(b"^") {
            Some(pattern) => Self { pattern, is_anchored: true, ..self },
            None => self,
        }
    }

    pub(crate) fn is_anchored(&self) -> bool {
        self.is_anchored
    }

    /// Whether the pattern has no special characters.
    pub(crate) fn is_literal(&self) -> Result<bool, Fault> {
        self.meter.charge(self.pattern.len() as u64 / 4)?;
        Ok(!self.is_anchored && !self.pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte)))
    }

    /// The captures of the last match.
    pub(crate) fn captures(&self) -> &[Capture] {
        &self.captures
    }

    /// The first match that starts at or after `offset`.
    pub(crate) fn search(&mut self, offset: usize) -> Result<Option<Range<usize>>, Fault> {
        let starts = if self.is_anchored { 1 } else { usize::MAX };
        for start in (offset..=self.text.len()).take(starts) {
            self.captures.clear();
            if let Some(end) = self.attempt(start, 0, 0)? {
                return Ok(Some(start..end));
            }
        }
        Ok(None)
    }

    /// Matches the pattern from `item` on against the text from `at` on.
    fn attempt(&mut self, mut at: usize, mut item: usize, depth: usize) -> Attempt {
        if depth > MAX_DEPTH {
            return Err(self.meter.refuse(Reason::ScriptLimit, "pattern too complex"));
        }
        let pattern = self.pattern;
        loop {
            self.meter.charge(1)?;
            let (end, next) = match pattern[item..] {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [b'(', b')', ..] => return self.open(Capture::Position(at), at, item + 2, depth),
                [b'(', ..] => return self.open(Capture::Open(at), at, item + 1, depth),
                [b')', ..] => return self.close(at, item + 1, depth),
                [b'%', b'b', open, close, ..] => (self.balanced(at, open, close)?, item + 4),
                [b'%', b'b', ..] => return Err(Fault::message("unbalanced pattern")),
                [b'%', b'f', ..] => self.frontier(at, item + 2)?,
                [b'%', digit @ b'0'..=b'9', ..] => (self.back_reference(at, digit)?, item + 2),
                _ => {
                    let class = self.class(item)?;
                    let next = item + class.len();
                    match pattern.get(next) {
                        Some(b'*') => return self.longest(class, at, 0, next + 1, depth),
                        Some(b'+') => return self.longest(class, at, 1, next + 1, depth),
                        Some(b'-') => return self.shortest(class, at, next + 1, depth),
                        Some(b'?') => {
                            if self.accepts(class, at)?
                                && let Some(end) = self.attempt(at + 1, next + 1, depth + 1)?
                            {
                                return Ok(Some(end));
                            }
                            (Some(at), next + 1)
                        }
                        _ => (self.accepts(class, at)?.then_some(at + 1), next),
                    }
                }
            };
            let Some(end) = end else { return Ok(None) };
            (at, item) = (end, next);
        }
    }

    fn longest(
        &mut self,
        class: &[u8],
        at: usize,
        min: usize,
        rest: usize,
        depth: usize,
    ) -> Attempt {
        let mut end = at;
        while self.accepts(class, end)? {
            end += 1;
        }
        for end in (at + min..=end).rev() {
            if let Some(end) = self.attempt(end, rest, depth + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn shortest(&mut self, class: &[u8], mut at: usize, rest: usize, depth: usize) -> Attempt {
        loop {
            let end = self.attempt(at, rest, depth + 1)?;
            if end.is_some() || !self.accepts(class, at)? {
                return Ok(end);
            }
            at += 1;
        }
    }

    fn open(&mut self, capture: Capture, at: usize, rest: usize, depth: usize) -> Attempt {
        if self.captures.len() == MAX_CAPTURES {
            return Err(Fault::message("too many captures"));
        }
        self.captures.push(capture);
        let end = self.attempt(at, rest, depth + 1)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close(&mut self, at: usize, rest: usize, depth: usize) -> Attempt {
        let innermost = self.captures.iter().enumerate().rev().find_map(|(index, it)| match it {
            Capture::Open(start) => Some((index, *start)),
            _ => None,
        });
        let (index, start) = innermost.ok_or_else(|| Fault::message("invalid pattern capture"))?;
        self.captures[index] = Capture::Text(start, at);
        let end = self.attempt(at, rest, depth + 1)?;
        if end.is_none() {
            self.captures[index] = Capture::Open(start);
        }
        Ok(end)
    }

    fn balanced(&self, at: usize, open: u8, close: u8) -> Attempt {
        if self.text.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut unclosed = 1_usize;
        for (index, byte) in self.text.iter().enumerate().skip(at + 1) {
            self.meter.charge(1)?;
            if *byte == close {
                unclosed -= 1;
            } else if *byte == open {
                unclosed += 1;
            }
            if unclosed == 0 {
                return Ok(Some(index + 1));
            }
        }
        Ok(None)
    }

    /// Matches `%f[set]`, whose set is at `item`. Also returns the next item.
    fn frontier(&self, at: usize, item: usize) -> Result<(Option<usize>, usize), Fault> {
        if self.pattern.get(item) != Some(&b'[') {
            return Err(Fault::message("missing '[' after '%f' in pattern"));
        }
        let set = self.class(item)?;
        let before = at.checked_sub(1).map_or(0, |index| self.text[index]);
        let after = self.text.get(at).copied().unwrap_or(0);
        Ok(((!contains(set, before) && contains(set, after)).then_some(at), item + set.len()))
    }

    fn back_reference(&self, at: usize, digit: u8) -> Attempt {
        match digit.checked_sub(b'1').and_then(|index| self.captures.get(usize::from(index))) {
            Some(Capture::Text(start, end)) => {
                let captured = &self.text[*start..*end];
                self.meter.charge_bytes(captured.len())?;
                Ok(self.text[at..].starts_with(captured).then_some(at + captured.len()))
            }
            Some(Capture::Position(_)) => Ok(None),
            Some(Capture::Open(_)) | None => Err(Fault::message("invalid capture index")),
        }
    }

    /// The item at `item` that matches one character: itself, `.`, `%x` or `[set]`.
    fn class(&self, item: usize) -> Result<&'a [u8], Fault> {
        let rest = &self.pattern[item..];
        let mut length = match rest {
            [b'%'] => return Err(Fault::message("malformed pattern (ends with '%')")),
            [b'%', ..] => return Ok(&rest[..2]),
            [b'[', b'^', ..] => 2,
            [b'[', ..] => 1,
            _ => return Ok(&rest[..1]),
        };
        // The first member may be `]`.
        while let Some(member) = rest.get(length) {
            self.meter.charge(1)?;
            length += if *member == b'%' { 2 } else { 1 };
            if rest.get(length) == Some(&b']') {
                return Ok(&rest[..=length]);
            }
        }
        Err(Fault::message("malformed pattern (missing ']')"))
    }

    fn accepts(&self, class: &[u8], at: usize) -> Result<bool, Fault> {
        self.meter.charge(1 + class.len() as u64 / 4)?;
        Ok(self.text.get(at).is_some_and(|byte| contains(class, *byte)))
    }
}

fn contains(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => is_in_named_class(*letter, byte),
        [b'[', b'^', members @ .., b']'] => !is_member(members, byte),
        [b'[', members @ .., b']'] => is_member(members, byte),
        _ => class == [byte],
    }
}

fn is_member(mut members: &[u8], byte: u8) -> bool {
    loop {
        let (is_found, rest) = match members {
            [] => return false,
            [b'%', letter, rest @ ..] => (is_in_named_class(*letter, byte), rest),
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [member, rest @ ..] => (*member == byte, rest),
        };
        if is_found {
            return true;
        }
        members = rest;
    }
}

fn is_in_named_class(letter: u8, byte: u8) -> bool {
    let is_in = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_in == letter.is_ascii_lowercase()
}
