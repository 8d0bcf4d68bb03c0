//! The lines of Redis collections: a `type`, and a `value` that is an array or an object. No other
//! line has such a value, so a `type` next to a string stays an unknown field, and a reader that
//! predates collections rejects these lines. One that predates `part` rejects it as unknown.
//!
//! A collection can have far more elements than `check_json` allows, so it is parsed without a
//! tree.

use std::fmt;

use bytes::Bytes;
use kvorum_redis::Kind;
use kvorum_redis::collections::Collection;
use kvorum_redis::number::parse_float;
use serde::de::{self, DeserializeOwned, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{Encoding, bytes, expires_at, explicit_null, text};
use crate::limits::MAX_COLLECTION;
use crate::stream::Element;
use crate::{BadLine, Elements, Expiry, Record, Value, expiry};

#[derive(Serialize)]
struct Written {
    key: String,
    #[serde(skip_serializing_if = "Encoding::is_utf8")]
    key_encoding: Encoding,
    #[serde(skip_serializing_if = "Option::is_none")]
    part: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last: Option<bool>,
    #[serde(flatten)]
    elements: Elements,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<Option<u64>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line<V> {
    key: String,
    #[serde(default)]
    key_encoding: Encoding,
    #[serde(rename = "type")]
    _kind: IgnoredAny,
    part: Option<u64>,
    last: Option<bool>,
    value: V,
    #[serde(default)]
    encoding: Encoding,
    field_encoding: Option<Encoding>,
    #[serde(default, deserialize_with = "explicit_null")]
    expires_at: Option<Option<Scalar>>,
}

enum Content {
    Array(Vec<String>),
    Object(Vec<(String, Scalar)>),
}

enum Scalar {
    Text(String),
    Number(String),
}

/// Appends the line of a collection, and returns whether it could.
pub(crate) fn write(record: &Record, out: &mut Vec<u8>) -> bool {
    let [value] = &record.values[..] else { return false };
    let Some(elements) = Elements::decode(value.tag, &value.bytes) else { return false };
    let (key, key_encoding) = text(&record.key);
    let part = value.part.map(|part| part.number);
    let last = value.part.map(|part| part.is_last);
    let line =
        Written { key, key_encoding, part, last, elements, expires_at: expires_at(value.expiry) };
    serde_json::to_writer(&mut *out, &line).expect("strings and numbers always serialise");
    out.push(b'\n');
    true
}

/// Whether the text is an object with a `type`, and a `value` that is an array or an object.
pub(super) fn is_collection(text: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Outline {
        #[serde(rename = "type")]
        _kind: IgnoredAny,
        #[serde(rename = "value")]
        _value: Container,
    }
    text.trim_ascii_start().starts_with(b"{") && serde_json::from_slice::<Outline>(text).is_ok()
}

pub(super) fn parse(text: &[u8]) -> Result<Record, BadLine> {
    #[derive(Deserialize)]
    struct Named {
        r#type: String,
    }
    let Named { r#type: name } = from_json(text)?;
    match Kind::from_name(name.as_bytes()) {
        None | Some(Kind::String) => {
            Err(BadLine(format!("\"type\" is \"{name}\"; use hash, list, set, zset or stream")))
        }
        Some(Kind::Stream) => to_record(Kind::Stream, text, |all: Vec<Element>, encoding, _| {
            let decode = |text| bytes("element", text, encoding);
            each(all, |element| element.into_part(decode)).map(Collection::Stream)
        }),
        Some(kind) => to_record(kind, text, |content, encoding, field_encoding| {
            collection(kind, content, encoding, field_encoding)
        }),
    }
}

fn from_json<T: DeserializeOwned>(text: &[u8]) -> Result<T, BadLine> {
    serde_json::from_slice(text).map_err(|error| {
        // The parser counts lines from the start of this object.
        let message = error.to_string();
        let why = message.rsplit_once(" at line ").map_or(&*message, |(why, _)| why);
        BadLine(format!("the collection is malformed: {why}"))
    })
}

fn to_record<V: DeserializeOwned>(
    kind: Kind,
    text: &[u8],
    convert: impl Fn(V, Encoding, Encoding) -> Result<Collection, BadLine>,
) -> Result<Record, BadLine> {
    let line: Line<V> = from_json(text)?;
    if line.field_encoding.is_some() && kind != Kind::Hash {
        return Err(BadLine("only a hash has a \"field_encoding\"; use \"encoding\"".into()));
    }
    let field_encoding = line.field_encoding.unwrap_or_default();
    let encoded = convert(line.value, line.encoding, field_encoding)?.encode();
    let encoded = encoded.map_err(|error| BadLine(error.to_string()))?;
    if encoded.is_empty() {
        return Err(BadLine(format!("the {} is empty, so it cannot be stored", kind.name())));
    }
    let expiry = match line.expires_at {
        None => Expiry::Unspecified,
        Some(None) => Expiry::Never,
        Some(Some(Scalar::Text(time) | Scalar::Number(time))) => expiry::parse(&time)?,
    };
    let key = bytes("key", line.key, line.key_encoding)?;
    let value = Value::typed(kind.tag(), encoded, expiry);
    let value = match (line.part, line.last) {
        (Some(number), Some(is_last)) => value.into_part(number, is_last),
        (None, None) => value,
        _ => return Err(BadLine("\"part\" and \"last\" need each other".into())),
    };
    Ok(Record::new(key, vec![value]))
}

fn collection(
    kind: Kind,
    content: Content,
    encoding: Encoding,
    field_encoding: Encoding,
) -> Result<Collection, BadLine> {
    let element = |text| bytes("element", text, encoding);
    let field = |(name, value)| match value {
        Scalar::Text(text) => {
            Ok((bytes("field name", name, field_encoding)?, bytes("value", text, encoding)?))
        }
        Scalar::Number(number) => {
            Err(BadLine(format!("the field \"{name}\" is {number}; write it in quotes")))
        }
    };
    let member = |(name, Scalar::Text(score) | Scalar::Number(score))| -> Result<(Bytes, _), _> {
        let wrong = |_| BadLine(format!("the score of \"{name}\" is \"{score}\", not a number"));
        let score = parse_float(score.as_bytes()).map_err(wrong)?;
        Ok((element(name)?, score))
    };
    let wrong = |shape| Err(BadLine(format!("the \"value\" of a {} must be {shape}", kind.name())));
    match (kind, content) {
        (Kind::List, Content::Array(all)) => each(all, element).map(Collection::List),
        (Kind::Set, Content::Array(all)) => each(all, element).map(Collection::Set),
        (Kind::Hash, Content::Object(all)) => each(all, field).map(Collection::Hash),
        (Kind::SortedSet, Content::Object(all)) => each(all, member).map(Collection::SortedSet),
        (_, Content::Array(_)) => wrong("an object, such as {\"a\":\"1\"}"),
        (_, Content::Object(_)) => wrong("an array, such as [\"a\",\"b\"]"),
    }
}

fn each<T, U>(all: Vec<T>, convert: impl Fn(T) -> Result<U, BadLine>) -> Result<Vec<U>, BadLine> {
    all.into_iter().map(convert).collect()
}

/// Any array or object, which is skipped.
struct Container;

impl<'de> Deserialize<'de> for Container {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Container)
    }
}

impl<'de> Visitor<'de> for Container {
    type Value = Container;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array or an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, array: A) -> Result<Container, A::Error> {
        IgnoredAny.visit_seq(array).map(|_| self)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<Container, A::Error> {
        IgnoredAny.visit_map(object).map(|_| self)
    }
}

struct ContentVisitor;

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ContentVisitor)
    }
}

impl<'de> Visitor<'de> for ContentVisitor {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Container.expecting(f)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Content, A::Error> {
        bounded(|| array.next_element()).map(Content::Array)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Content, A::Error> {
        bounded(|| object.next_entry()).map(Content::Object)
    }
}

fn bounded<T, E: de::Error>(mut next: impl FnMut() -> Result<Option<T>, E>) -> Result<Vec<T>, E> {
    let mut all = Vec::new();
    while let Some(element) = next()? {
        if all.len() == MAX_COLLECTION {
            return Err(E::custom(format!("it has more than {MAX_COLLECTION} elements")));
        }
        all.push(element);
    }
    Ok(all)
}

struct ScalarVisitor;

impl<'de> Deserialize<'de> for Scalar {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ScalarVisitor)
    }
}

impl Visitor<'_> for ScalarVisitor {
    type Value = Scalar;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("text in quotes")
    }

    fn visit_str<E>(self, text: &str) -> Result<Scalar, E> {
        Ok(Scalar::Text(text.to_owned()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Scalar, E> {
        Ok(Scalar::Number(number.to_string()))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Scalar, E> {
        Ok(Scalar::Number(number.to_string()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Scalar, E> {
        Ok(Scalar::Number(format!("{number:?}")))
    }
}

#[cfg(test)]
mod tests;
