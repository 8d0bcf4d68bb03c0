//! Canonicalises and interns JSON values. Values are compared as text and never evaluated.

use std::sync::Arc;

use foldhash::fast::FixedState;
use serde_json::value::RawValue;

/// Returns the canonical form of a value: no whitespace between tokens, and minimal string escapes.
pub(super) fn spell(value: &RawValue) -> Result<String, String> {
    let text = value.get();
    let mut spelled = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(['"', ' ', '\t', '\r', '\n']) {
        spelled.push_str(&rest[..at]);
        if rest.as_bytes()[at] != b'"' {
            rest = &rest[at + 1..];
            continue;
        }
        let end = at + 1 + closing_quote(&rest[at + 1..]) + 1;
        let string = &rest[at..end];
        if string.contains('\\') {
            let plain: String = serde_json::from_str(string)
                .map_err(|_| "broken JSON: a string contains an unpaired surrogate")?;
            spelled.push_str(&serde_json::to_string(&plain).map_err(|error| error.to_string())?);
        } else {
            spelled.push_str(string);
        }
        rest = &rest[end..];
    }
    spelled.push_str(rest);
    Ok(spelled)
}

/// Finds the closing quote in a text that starts inside a string.
fn closing_quote(text: &str) -> usize {
    let mut is_escaped = false;
    let is_closing = |byte: u8| {
        let closes = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        closes
    };
    text.bytes().position(is_closing).expect("a parsed JSON text closes its strings")
}

#[expect(clippy::disallowed_types, reason = "the hasher is fixed, and the map is never iterated")]
type Numbers = std::collections::HashMap<Arc<str>, usize, FixedState>;

/// An interner for canonical values.
#[derive(Debug, Default)]
pub(super) struct Values {
    numbers: Numbers,
    spellings: Vec<Arc<str>>,
}

impl Values {
    pub(super) fn number(&mut self, spelling: String) -> usize {
        if let Some(number) = self.numbers.get(&*spelling) {
            return *number;
        }
        let number = self.spellings.len();
        let spelling: Arc<str> = spelling.into();
        self.spellings.push(spelling.clone());
        self.numbers.insert(spelling, number);
        number
    }

    pub(super) fn into_spellings(self) -> Arc<[Arc<str>]> {
        self.spellings.into()
    }
}
