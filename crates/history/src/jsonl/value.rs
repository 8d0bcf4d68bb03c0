//! Canonicalises and interns JSON values. Values are compared as text and never evaluated.

use std::sync::Arc;

use foldhash::fast::FixedState;
use serde_json::value::RawValue;

/// Returns the canonical form of a value: no whitespace between tokens, and minimal string escapes.
pub(super) fn canonicalize(value: &RawValue) -> Result<String, String> {
    let text = value.get();
    let mut canonical = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(['"', ' ', '\t', '\r', '\n']) {
        canonical.push_str(&rest[..at]);
        if rest.as_bytes()[at] != b'"' {
            rest = &rest[at + 1..];
            continue;
        }
        let end = at + 1 + closing_quote(&rest[at + 1..]) + 1;
        let string = &rest[at..end];
        if string.contains('\\') {
            let plain: String = serde_json::from_str(string)
                .map_err(|_| "broken JSON: a string contains an unpaired surrogate")?;
            canonical.push_str(&serde_json::to_string(&plain).map_err(|error| error.to_string())?);
        } else {
            canonical.push_str(string);
        }
        rest = &rest[end..];
    }
    canonical.push_str(rest);
    Ok(canonical)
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
    texts_by_id: Vec<Arc<str>>,
}

impl Values {
    pub(super) fn number(&mut self, canonical: String) -> usize {
        if let Some(number) = self.numbers.get(&*canonical) {
            return *number;
        }
        let number = self.texts_by_id.len();
        let canonical: Arc<str> = canonical.into();
        self.texts_by_id.push(canonical.clone());
        self.numbers.insert(canonical, number);
        number
    }

    pub(super) fn into_texts(self) -> Arc<[Arc<str>]> {
        self.texts_by_id.into()
    }
}
