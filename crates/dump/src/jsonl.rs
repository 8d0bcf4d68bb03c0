//! JSON Lines: one object per line. It can represent any bytes, expiry times and siblings.
//! `jsonl/document.rs` splits arrays and multi-line objects, `jsonl/loose.rs` parses objects that
//! deviate from the export format, and `jsonl/collection.rs` has the lines of Redis collections.
//! `jsonl/foreign.rs` has the objects of etcd and Consul.

pub(crate) mod collection;
mod document;
pub(crate) mod foreign;
mod loose;
mod text;

use std::io::{self, BufRead, Cursor, Read};

use bytes::Bytes;
use kvorum_textfile::MARK;
use serde::{Deserialize, Deserializer, Serialize};

use crate::error::malformed;
use crate::format::content::HEAD;
use crate::limits::{MAX_VALUES, check_json};
use crate::lines::Lines;
use crate::read::Parser;
use crate::{BadLine, Entry, Expiry, Format, Loss, Record, expiry};
use document::Documents;
use text::Text;

/// One line. A single value's fields are next to the key; siblings are in `values`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Object {
    key: String,
    #[serde(default, skip_serializing_if = "Encoding::is_utf8")]
    key_encoding: Encoding,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encoding: Option<Encoding>,
    #[serde(default, deserialize_with = "explicit_null", skip_serializing_if = "Option::is_none")]
    expires_at: Option<Option<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memcached_flags: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_part: Option<ValuePart>,
}

/// A part of a large string. It is not in `value`, where an earlier version would take it for all.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ValuePart {
    number: u64,
    last: bool,
    value: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Value {
    value: String,
    #[serde(default, skip_serializing_if = "Encoding::is_utf8")]
    encoding: Encoding,
    #[serde(default, deserialize_with = "explicit_null", skip_serializing_if = "Option::is_none")]
    expires_at: Option<Option<u64>>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    #[default]
    Utf8,
    Base64,
}

/// Reads a file of JSON objects.
pub(crate) struct JsonReader<R> {
    objects: Objects<R>,
    format: Format,
    ignores_unknown_fields: bool,
    has_noted_fields: bool,
}

enum Objects<R> {
    /// The first line has not been read yet.
    Unread(Option<R>),
    Lines(Lines<Rewound<R>>),
    /// In an array, or spread over lines.
    Spread(Documents<Rewound<R>>),
}

/// The input, with its already consumed first line put back.
type Rewound<R> = io::Chain<Cursor<Vec<u8>>, R>;

impl<R: BufRead> JsonReader<R> {
    pub(crate) fn new(text: R, ignores_unknown_fields: bool) -> JsonReader<R> {
        let objects = Objects::Unread(Some(text));
        let format = Format::Jsonl;
        JsonReader { objects, format, ignores_unknown_fields, has_noted_fields: false }
    }

    /// Reads an export of etcd or Consul that starts with `head`.
    ///
    /// # Errors
    /// If the export seems to lack its values, and the loss is not accepted.
    pub(crate) fn foreign(
        text: R,
        head: &[u8],
        format: Format,
        ignores_unknown_fields: bool,
    ) -> io::Result<JsonReader<R>> {
        if !ignores_unknown_fields && foreign::has_only_keys(head) {
            let message = "its entries have no values, as from `etcdctl get --keys-only`; export \
                           them again, or pass --accept-loss to store empty values";
            return Err(malformed(message.into()));
        }
        let mut documents = Documents::new(Cursor::new(Vec::new()).chain(text), 0);
        if foreign::is_etcd_response(head) {
            documents.keep_envelope();
        }
        let objects = Objects::Spread(documents);
        Ok(JsonReader { objects, format, ignores_unknown_fields, has_noted_fields: false })
    }

    /// After the last object, returns a bad line if etcd's output says that it is incomplete.
    fn check_envelope(&mut self) -> Option<Entry> {
        let Objects::Spread(documents) = &mut self.objects else { return None };
        let bad = match foreign::is_partial(&documents.take_envelope()?) {
            Ok(true) if !self.ignores_unknown_fields => BadLine(
                "etcd has more keys than this export; repeat it without --limit, or pass \
                 --accept-loss"
                    .into(),
            ),
            Ok(_) => return None,
            Err(bad) => bad,
        };
        let line = documents.line();
        Some(Entry { line, next_line: line, record: Err(bad), note: None })
    }

    /// Returns the record, unless it lacks the data of fields and that loss is not accepted.
    fn record(&mut self, text: &[u8], note: &mut Option<String>) -> Result<Record, BadLine> {
        let (record, lost) = match self.format {
            Format::Etcd => foreign::parse_etcd(text)?,
            Format::Consul => foreign::parse_consul(text)?,
            _ => parse(text)?,
        };
        if lost.is_empty() || self.has_noted_fields {
            return Ok(record);
        }
        let names = lost.join(", ");
        let is_ours = self.format == Format::Jsonl;
        let advice = if is_ours { foreign::advice(&lost) } else { "" };
        if self.ignores_unknown_fields {
            self.has_noted_fields = true;
            *note = Some(format!("unknown fields are ignored: {names}{advice}"));
            return Ok(record);
        }
        // Without a field such as `ttl`, a session would be stored forever.
        Err(BadLine(if is_ours {
            format!(
                "unknown fields would be lost: {names}; an expiry belongs in \"expires_at\", and \
                 --accept-loss ignores the fields{advice}"
            )
        } else {
            format!(
                "these fields of `{}` would be lost: {names}; --accept-loss ignores them",
                record.key.escape_ascii()
            )
        }))
    }

    /// Returns the line number and text of the next object, or of the invalid input in its place.
    fn next_text(&mut self) -> io::Result<Option<(u64, Option<Vec<u8>>)>> {
        loop {
            match &mut self.objects {
                Objects::Unread(text) => {
                    self.objects = Objects::detect(text.take().expect("the input is taken once"))?;
                }
                Objects::Spread(documents) => return documents.next(),
                Objects::Lines(lines) => {
                    let Some(mut line) = lines.next().transpose()? else { return Ok(None) };
                    // Joined files have a mark at the start of each.
                    if let Some(text) = line.text.as_mut().filter(|text| text.starts_with(MARK)) {
                        text.drain(..MARK.len());
                    }
                    if line.text.as_ref().is_none_or(|text| !text.trim_ascii().is_empty()) {
                        return Ok(Some((line.number, line.text)));
                    }
                }
            }
        }
    }
}

impl<R: BufRead> Objects<R> {
    /// Chooses the layout from the first non-blank line.
    fn detect(mut text: R) -> io::Result<Objects<R>> {
        let mut first = Vec::new();
        let mut blank = 0;
        while first.trim_ascii().is_empty() {
            blank += u64::from(!first.is_empty());
            first.clear();
            if text.by_ref().take(HEAD as u64).read_until(b'\n', &mut first)? == 0 {
                break;
            }
        }
        let is_spread = is_spread(&first);
        let text = Cursor::new(first).chain(text);
        Ok(if is_spread {
            Objects::Spread(Documents::new(text, blank))
        } else {
            Objects::Lines(Lines::new(text, blank))
        })
    }
}

/// Whether the first line starts an array or a multi-line object. A merely truncated line typically
/// ends inside a string.
fn is_spread(first: &[u8]) -> bool {
    let is_cut_off = first.len() == HEAD;
    let first = first.trim_ascii();
    // The end of such a long line is not visible, so assume one object per line.
    if is_cut_off {
        return first.starts_with(b"[");
    }
    first.starts_with(b"[")
        || (first.starts_with(b"{") && matches!(first.last(), Some(b'{' | b'[' | b',' | b':')))
}

impl<R: BufRead + Send> Parser for JsonReader<R> {
    fn next(&mut self) -> io::Result<Option<Entry>> {
        let Some((line, text)) = self.next_text()? else { return Ok(self.check_envelope()) };
        let next_line = match &self.objects {
            Objects::Spread(documents) => documents.line(),
            Objects::Unread(_) | Objects::Lines(_) => line + 1,
        };
        let Some(text) = text else {
            return Ok(Some(Entry {
                line,
                next_line,
                record: Err(BadLine::too_long()),
                note: None,
            }));
        };
        let mut note = None;
        let record = self.record(&text, &mut note);
        Ok(Some(Entry { line, next_line, record, note }))
    }
}

/// Returns the record, and the names of the fields whose data it lacks.
fn parse(text: &[u8]) -> Result<(Record, Vec<String>), BadLine> {
    let strict = check_json(text).map(|()| serde_json::from_slice::<Object>(text));
    if !matches!(strict, Ok(Ok(_))) && collection::is_collection(text) {
        return Ok((collection::parse(text)?, Vec::new()));
    }
    match strict? {
        // The value is missing or null, and only the loose parser can distinguish the two.
        Ok(Object { value: None, values: None, value_part: None, .. }) => loose::parse(text, ""),
        Ok(object) => Ok((pair(object)?, Vec::new())),
        Err(error) => loose::parse(text, &error.to_string()),
    }
}

/// Converts a parsed object to a record.
fn pair(mut object: Object) -> Result<Record, BadLine> {
    let flags = object.memcached_flags.filter(|_| object.values.is_none()).unwrap_or(0);
    let mut part = None;
    if let Some(ValuePart { number, last, value }) = object.value_part
        && object.value.is_none()
    {
        object.value = Some(value);
        part = Some(crate::Part { number, is_last: last });
    }
    let key = bytes("key", object.key, object.key_encoding)?;
    let values = match (object.value, object.values) {
        (Some(value), None) => {
            let encoding = object.encoding.unwrap_or_default();
            vec![Value { value, encoding, expires_at: object.expires_at }]
        }
        (None, Some(values)) if object.encoding.is_none() && object.expires_at.is_none() => values,
        (None, None) => return Err(BadLine("there is no \"value\"".into())),
        (_, Some(_)) => {
            return Err(BadLine(
                "\"values\" and the fields of a single value exclude each other".into(),
            ));
        }
    };
    if values.is_empty() {
        return Err(BadLine("\"values\" is empty".into()));
    }
    if values.len() > MAX_VALUES {
        return Err(BadLine(format!("\"values\" has more than {MAX_VALUES} elements")));
    }
    let value = |Value { value, encoding, expires_at }| {
        let expiry = match expires_at {
            None => Expiry::Unspecified,
            Some(None) => Expiry::Never,
            Some(Some(unix_ms)) => expiry::checked(unix_ms)?,
        };
        Ok(crate::Value {
            flags,
            part,
            ..crate::Value::new(bytes("value", value, encoding)?, expiry)
        })
    };
    Ok(Record { key, values: values.into_iter().map(value).collect::<Result<_, _>>()? })
}

/// Writes a record losslessly. Writes nothing for a key without values.
pub(crate) fn write(record: &Record, out: &mut Vec<u8>) -> Loss {
    let (key, key_encoding) = text(&record.key);
    let mut object = Object { key, key_encoding, ..Object::default() };
    match record.values.as_slice() {
        [] => return Loss::default(),
        [only] => {
            let value = Value::of(only);
            match only.part {
                Some(part) => {
                    object.value_part = Some(ValuePart {
                        number: part.number,
                        last: part.is_last,
                        value: value.value,
                    });
                }
                None => object.value = Some(value.value),
            }
            object.memcached_flags = Some(only.flags).filter(|flags| *flags != 0);
            object.encoding = Some(value.encoding).filter(|encoding| !encoding.is_utf8());
            object.expires_at = value.expires_at;
        }
        values => {
            object.values = Some(values.iter().map(Value::of).collect());
        }
    }
    serde_json::to_writer(&mut *out, &object).expect("strings and numbers always serialise");
    out.push(b'\n');
    Loss::default()
}

impl Value {
    fn of(value: &crate::Value) -> Value {
        let expires_at = expires_at(value.expiry);
        let (value, encoding) = text(&value.bytes);
        Value { value, encoding, expires_at }
    }
}

impl Encoding {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
    fn is_utf8(&self) -> bool {
        *self == Encoding::Utf8
    }
}

/// The field for an expiry: missing, `null` or a time.
fn expires_at(expiry: Expiry) -> Option<Option<u64>> {
    match expiry {
        Expiry::Unspecified => None,
        Expiry::Never => Some(None),
        Expiry::At(unix_ms) => Some(Some(unix_ms)),
    }
}

/// Distinguishes an explicit `null` from a missing field.
fn explicit_null<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<Option<T>>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

fn text(bytes: &[u8]) -> (String, Encoding) {
    let Text { text, is_base64 } = Text::of(bytes);
    (text, if is_base64 { Encoding::Base64 } else { Encoding::Utf8 })
}

fn bytes(what: &str, text: String, encoding: Encoding) -> Result<Bytes, BadLine> {
    let text = Text { text, is_base64: encoding == Encoding::Base64 };
    let bytes =
        text.into_bytes().ok_or_else(|| BadLine(format!("the {what} is not valid base64")))?;
    Ok(bytes.into())
}

#[cfg(test)]
mod tests;
