//! An EDN value. `Display` gives its canonical form, which is the same for equal values.

use core::fmt;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    /// A keyword, symbol, number, character, boolean or `nil`.
    Atom(String),
    String(String),
    /// A vector or a list.
    Sequence(Vec<Form>),
    /// Sorted elements.
    Set(Vec<Form>),
    /// Sorted entries, with distinct keys.
    Map(Vec<(Form, Form)>),
    Tagged(String, Box<Form>),
}

impl Form {
    /// An atom. Integers lose a plus sign and the suffix of arbitrary precision.
    pub(super) fn atom(token: String) -> Self {
        let unsigned = token.strip_prefix(['+', '-']).unwrap_or(&token);
        let digits = unsigned.strip_suffix('N').unwrap_or(unsigned);
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Self::Atom(token);
        }
        let sign = if token.starts_with('-') && digits != "0" { "-" } else { "" };
        Self::Atom(format!("{sign}{digits}"))
    }

    pub(super) fn as_atom(&self) -> Option<&str> {
        match self {
            Self::Atom(atom) => Some(atom),
            _ => None,
        }
    }

    pub(super) fn as_pair(&self) -> Option<&[Form; 2]> {
        match self {
            Self::Sequence(items) => items.as_slice().try_into().ok(),
            _ => None,
        }
    }

    pub(super) fn is_nil(&self) -> bool {
        self.as_atom() == Some("nil")
    }

    /// The start of the canonical form, for an error message.
    pub(super) fn excerpt(&self) -> String {
        const MAX_CHARS: usize = 60;
        let text = self.to_string().replace(char::is_control, "?");
        match text.char_indices().nth(MAX_CHARS) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text,
        }
    }
}

impl fmt::Display for Form {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Atom(atom) => f.write_str(atom),
            // A recording holds strings as JSON, whose escapes Clojure reads too.
            Self::String(text) => {
                f.write_str(&serde_json::to_string(text).map_err(|_| fmt::Error)?)
            }
            Self::Sequence(items) => list(f, "[", items.iter(), "]"),
            Self::Set(items) => list(f, "#{", items.iter(), "}"),
            Self::Map(entries) => list(f, "{", entries.iter().flat_map(|(k, v)| [k, v]), "}"),
            Self::Tagged(tag, form) => write!(f, "#{tag} {form}"),
        }
    }
}

fn list<'a>(
    f: &mut fmt::Formatter<'_>,
    open: &str,
    items: impl Iterator<Item = &'a Form>,
    close: &str,
) -> fmt::Result {
    f.write_str(open)?;
    for (index, item) in items.enumerate() {
        write!(f, "{}{item}", if index == 0 { "" } else { " " })?;
    }
    f.write_str(close)
}
