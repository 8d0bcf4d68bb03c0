//! A lenient parser for objects that deviate from the export format: field names in another case,
//! unknown fields, or other time formats. It also produces readable errors for invalid objects.

use serde::Deserialize;
use serde_json::{Map, Value as Json};

use super::{BadLine, Encoding, Object, Record, Value, ValuePart, expiry, pair};
use crate::Expiry;

const SHAPE: &str = "such as {\"key\":\"a\",\"value\":\"b\"}";
/// The fields of `kvctl get -o json` that describe the read or a version, and hold no data.
const READ_METADATA: &[&str] = &["found", "context", "replicas", "version"];
const VERSION_METADATA: &[&str] = &["actor", "timestamp", "version", "expires_in_ms"];

/// Returns the record, and the names of the fields whose data it lacks. `error` is the strict
/// parser's error.
pub(super) fn parse(text: &[u8], error: &str) -> Result<(Record, Vec<String>), BadLine> {
    if str::from_utf8(text).is_err() {
        let message =
            "the line is not valid UTF-8; --encoding windows-1252 would convert a legacy code page";
        return Err(BadLine(message.into()));
    }
    let twice =
        error.split("duplicate field `").nth(1).and_then(|rest| rest.split('`').next().map(quote));
    if let Some(name) = twice {
        return Err(BadLine(format!("{name} occurs twice")));
    }
    match serde_json::from_slice(text) {
        Ok(Json::Object(fields)) => {
            let mut ignored = Vec::new();
            let object = object(fields, &mut ignored)?;
            Ok((pair(object)?, ignored))
        }
        Ok(other) => {
            Err(BadLine(format!("found {}, but expected an object, {SHAPE}", named(&other))))
        }
        Err(error) if error.is_eof() => {
            Err(BadLine(format!("the JSON is truncated: expected an object, {SHAPE}")))
        }
        Err(error) => Err(BadLine(format!(
            "invalid JSON at column {}: expected an object, {SHAPE}",
            error.column()
        ))),
    }
}

fn object(fields: Map<String, Json>, ignored: &mut Vec<String>) -> Result<Object, BadLine> {
    let mut object = Object::default();
    let mut has_key = false;
    let metadata = if fields.contains_key("replicas") { READ_METADATA } else { &[] };
    for (name, field) in fields {
        match name.to_lowercase().as_str() {
            "key" => (object.key, has_key) = (text(&name, field)?, true),
            "key_encoding" => object.key_encoding = encoding(&name, &field)?,
            "value" => object.value = Some(text(&name, field)?),
            "encoding" => object.encoding = Some(encoding(&name, &field)?),
            "expires_at" => object.expires_at = Some(end(&field)?),
            "memcached_flags" if let Ok(flags) = u32::deserialize(&field) => {
                object.memcached_flags = Some(flags);
            }
            "value_part" if let Ok(part) = ValuePart::deserialize(&field) => {
                object.value_part = Some(part);
            }
            "values" => object.values = Some(values(field, ignored)?),
            _ if field.is_null() || metadata.contains(&name.as_str()) => {}
            _ => ignored.push(name),
        }
    }
    if has_key {
        Ok(object)
    } else {
        Err(BadLine(format!("there is no \"key\": expected an object {SHAPE}")))
    }
}

fn values(field: Json, ignored: &mut Vec<String>) -> Result<Vec<Value>, BadLine> {
    let wrong = |found: &Json| {
        BadLine(format!(
            "\"values\" has {}, but must be an array of objects, such as [{{\"value\":\"a\"}}]",
            named(found)
        ))
    };
    let Json::Array(elements) = field else { return Err(wrong(&field)) };
    let value = |element: Json| {
        let Json::Object(fields) = element else { return Err(wrong(&element)) };
        let (mut value, mut encoded, mut expires_at) = (None, Encoding::Utf8, None);
        let metadata = if fields.contains_key("actor") { VERSION_METADATA } else { &[] };
        for (name, field) in fields {
            match name.to_lowercase().as_str() {
                "value" => value = Some(text(&name, field)?),
                "encoding" => encoded = encoding(&name, &field)?,
                "expires_at" => expires_at = Some(end(&field)?),
                _ if field.is_null() || metadata.contains(&name.as_str()) => {}
                _ => ignored.push(name),
            }
        }
        let value = value.ok_or_else(|| BadLine("one of \"values\" has no \"value\"".into()))?;
        Ok(Value { value, encoding: encoded, expires_at })
    };
    elements.into_iter().map(value).collect()
}

fn text(name: &str, field: Json) -> Result<String, BadLine> {
    match field {
        Json::String(text) => Ok(text),
        Json::Number(_) | Json::Bool(_) => Err(BadLine(format!(
            "{} is {}; write it in quotes: \"{field}\"",
            quote(name),
            named(&field)
        ))),
        _ => Err(BadLine(format!(
            "{} is {}, but must be text in quotes",
            quote(name),
            named(&field)
        ))),
    }
}

fn encoding(name: &str, field: &Json) -> Result<Encoding, BadLine> {
    match field.as_str().map(str::to_lowercase).as_deref() {
        Some("utf8" | "utf-8") => Ok(Encoding::Utf8),
        Some("base64") => Ok(Encoding::Base64),
        _ => {
            Err(BadLine(format!("{} is {field}; use \"base64\", or omit it for text", quote(name))))
        }
    }
}

fn end(field: &Json) -> Result<Option<u64>, BadLine> {
    let expiry_text = match field {
        Json::Null => return Ok(None),
        Json::String(text) => text.clone(),
        other => other.to_string(),
    };
    match expiry::parse(&expiry_text)? {
        Expiry::At(unix_ms) => Ok(Some(unix_ms)),
        Expiry::Never | Expiry::Unspecified => Ok(None),
    }
}

fn quote(name: &str) -> String {
    format!("\"{name}\"")
}

fn named(json: &Json) -> String {
    match json {
        Json::Null => "null".into(),
        Json::Bool(value) => format!("{value}"),
        Json::Number(number) => format!("the number {number}"),
        Json::String(_) => "text".into(),
        Json::Array(_) => "an array".into(),
        Json::Object(_) => "an object".into(),
    }
}
