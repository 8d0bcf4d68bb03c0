//! The elements of a Redis collection, as JSON and as a line for people.

use std::borrow::Cow;
use std::fmt::{self, Write as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kvorum_redis::Kind;
use kvorum_redis::collections::{Collection, StreamPart};
use serde::ser::{Error as _, SerializeMap as _};
use serde::{Serialize, Serializer};

use crate::stream::Element;

/// A decoded hash, list, set, sorted set or stream.
///
/// It serialises as an object with `type`, `value` and `encoding`, which loses nothing. If one
/// element is not UTF-8, all are base64; the field names of a hash have their own `field_encoding`.
/// Scores are strings, because JSON has no infinity and many parsers round numbers.
///
/// It is displayed as one line without tabs, such as `(hash) {"name": "Ada", "pin": "\xff"}`.
/// For a stream, that line has only the entries.
#[derive(Debug, Clone, PartialEq)]
pub struct Elements {
    kind: Kind,
    /// The field names of a hash, or the elements of another type.
    names: Vec<Bytes>,
    /// The values of a hash, or the scores of a sorted set as text.
    values: Option<Vec<Bytes>>,
    /// A stream has these instead.
    stream: Vec<StreamPart>,
}

impl Elements {
    /// The number of elements; for a stream, that of its entries.
    #[must_use]
    pub fn length(&self) -> usize {
        let entries = self.stream.iter().filter(|part| matches!(part, StreamPart::Entry { .. }));
        self.names.len() + entries.count()
    }

    /// Decodes a stored value. `None` if it is a string, of an unknown type, or malformed.
    #[must_use]
    pub fn decode(tag: u8, bytes: &Bytes) -> Option<Elements> {
        let kind = Kind::from_tag(tag)?;
        let paired = |(names, values)| (names, Some(values));
        let (names, values) = match Collection::decode(kind, bytes).ok()? {
            Collection::List(names) | Collection::Set(names) => (names, None),
            Collection::Hash(fields) => paired(fields.into_iter().unzip()),
            Collection::SortedSet(members) => {
                paired(members.into_iter().map(|(name, it)| (name, score(it))).unzip())
            }
            Collection::Stream(stream) => {
                return Some(Elements { kind, names: Vec::new(), values: None, stream });
            }
            _ => return None,
        };
        Some(Elements { kind, names, values, stream: Vec::new() })
    }

    /// The elements of a stream, and their encoding.
    fn stream_as_json(&self) -> Option<(Vec<Element>, &'static str)> {
        let all = |text: fn(&[u8]) -> Option<String>| -> Option<Vec<_>> {
            self.stream.iter().map(|part| Element::of(part, text)).collect()
        };
        match all(|bytes| String::from_utf8(bytes.to_vec()).ok()) {
            Some(elements) => Some((elements, "utf8")),
            None => Some((all(|bytes| Some(STANDARD.encode(bytes)))?, "base64")),
        }
    }

    fn show_stream(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(stream) {")?;
        let mut separator = "";
        for part in &self.stream {
            let StreamPart::Entry { id, fields } = part else { continue };
            let fields =
                fields.iter().map(|(name, value)| format!("{}: {}", Quoted(name), Quoted(value)));
            write!(f, "{separator}{id}: {{{}}}", fields.collect::<Vec<_>>().join(", "))?;
            separator = ", ";
        }
        f.write_char('}')
    }
}

impl Serialize for Elements {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let names = Texts::of(&self.names);
        let values = self.values.as_deref().map(Texts::of);
        let mut object = serializer.serialize_map(None)?;
        object.serialize_entry("type", self.kind.name())?;
        if self.kind == Kind::Stream {
            let unknown = || S::Error::custom("the stream has an element of an unknown kind");
            let (elements, encoding) = self.stream_as_json().ok_or_else(unknown)?;
            object.serialize_entry("value", &elements)?;
            object.serialize_entry("encoding", encoding)?;
            return object.end();
        }
        object.serialize_entry("value", &Content { names, values })?;
        let hash_values = values.filter(|_| self.kind == Kind::Hash);
        object.serialize_entry("encoding", hash_values.unwrap_or(names).encoding())?;
        if hash_values.is_some() && names.is_base64 {
            object.serialize_entry("field_encoding", names.encoding())?;
        }
        object.end()
    }
}

impl fmt::Display for Elements {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind == Kind::Stream {
            return self.show_stream(f);
        }
        let (open, close) = if self.values.is_some() { ('{', '}') } else { ('[', ']') };
        write!(f, "({}) {open}", self.kind.name())?;
        for (index, name) in self.names.iter().enumerate() {
            write!(f, "{}{}", if index == 0 { "" } else { ", " }, Quoted(name))?;
            match self.values.as_ref().map(|values| &values[index]) {
                Some(value) if self.kind == Kind::Hash => write!(f, ": {}", Quoted(value))?,
                Some(score) => write!(f, ": {}", score.escape_ascii())?,
                None => {}
            }
        }
        f.write_char(close)
    }
}

/// The shortest text that is read back as the same number.
fn score(score: f64) -> Bytes {
    let is_short = score == 0.0 || (1e-5..1e21).contains(&score.abs());
    if is_short { score.to_string() } else { format!("{score:e}") }.into()
}

/// Strings that share an encoding.
#[derive(Clone, Copy)]
struct Texts<'a> {
    strings: &'a [Bytes],
    is_base64: bool,
}

impl<'a> Texts<'a> {
    fn of(strings: &'a [Bytes]) -> Texts<'a> {
        Texts { strings, is_base64: strings.iter().any(|it| str::from_utf8(it).is_err()) }
    }

    fn encoding(self) -> &'static str {
        if self.is_base64 { "base64" } else { "utf8" }
    }

    fn iter(self) -> impl Iterator<Item = Cow<'a, str>> {
        self.strings.iter().map(move |it| {
            if self.is_base64 { STANDARD.encode(it).into() } else { String::from_utf8_lossy(it) }
        })
    }
}

/// An array of names, or an object from names to values.
struct Content<'a> {
    names: Texts<'a>,
    values: Option<Texts<'a>>,
}

impl Serialize for Content<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.values {
            Some(values) => serializer.collect_map(self.names.iter().zip(values.iter())),
            None => serializer.collect_seq(self.names.iter()),
        }
    }
}

/// Bytes in quotes, with control characters and invalid UTF-8 escaped as `redis-cli` reads them.
struct Quoted<'a>(&'a [u8]);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        for chunk in self.0.utf8_chunks() {
            for c in chunk.valid().chars() {
                if c.is_control() || matches!(c, '"' | '\\') {
                    c.encode_utf8(&mut [0; 4]).as_bytes().escape_ascii().fmt(f)?;
                } else {
                    f.write_char(c)?;
                }
            }
            chunk.invalid().escape_ascii().fmt(f)?;
        }
        f.write_char('"')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(collection: &Collection) -> String {
        let bytes = collection.encode().unwrap();
        Elements::decode(collection.kind().tag(), &bytes).unwrap().to_string()
    }

    #[test]
    fn a_collection_is_one_line_with_its_type_and_any_bytes_escaped() {
        let odd = Bytes::from_static(b"\xc3\xbc\t\"\\\xff\x1b\n");
        let hash = Collection::Hash(vec![("it's".into(), odd)]);
        assert_eq!(shown(&hash), r#"(hash) {"it's": "ü\t\"\\\xff\x1b\n"}"#);
        assert_eq!(shown(&Collection::List(vec!["b".into(), "".into()])), r#"(list) ["b", ""]"#);
        let scores = [("a", f64::NEG_INFINITY), ("b", 0.1), ("c", 3.0), ("d", 1e300)];
        let sorted = Collection::SortedSet(scores.map(|(name, it)| (name.into(), it)).into());
        assert_eq!(shown(&sorted), r#"(zset) {"a": -inf, "b": 0.1, "c": 3, "d": 1e300}"#);
    }
}
