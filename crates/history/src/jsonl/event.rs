//! Parses and validates a single line, independently of the other lines.

use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::DataType;
use super::value::canonicalize;

/// The `type` field of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Invoke,
    Ok,
    Fail,
    Info,
}

/// The `f` field of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    Read,
    Write,
    Cas,
    Add,
    Append,
    Incr,
}

impl Function {
    /// Whether the `value` of an `ok` is a result, instead of the argument.
    pub(crate) fn has_result(self) -> bool {
        matches!(self, Self::Read | Self::Incr)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Cas => "cas",
            Self::Add => "add",
            Self::Append => "append",
            Self::Incr => "incr",
        }
    }
}

/// The `value` field of an event, in canonical form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// Absent or ignored.
    None,
    /// The argument of a write, add, append or increment, or a result other than a set.
    One(String),
    /// The old and new value of a compare-and-set.
    Pair([String; 2]),
    /// The result of reading a set.
    All(Vec<String>),
}

#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub(crate) process: u64,
    pub(crate) kind: Type,
    pub(crate) function: Function,
    pub(crate) key: Option<String>,
    pub(crate) value: Value,
    /// Present only in the `ok` of a compare-and-set.
    pub(crate) swapped: Option<bool>,
}

#[derive(Deserialize)]
struct Fields<'a> {
    #[serde(default, borrow, deserialize_with = "keep_null")]
    process: Option<&'a RawValue>,
    #[serde(default, borrow, deserialize_with = "keep_null", rename = "type")]
    kind: Option<&'a RawValue>,
    #[serde(default, borrow, deserialize_with = "keep_null")]
    f: Option<&'a RawValue>,
    #[serde(default, borrow, deserialize_with = "keep_null")]
    key: Option<&'a RawValue>,
    #[serde(default, borrow, deserialize_with = "keep_null")]
    value: Option<&'a RawValue>,
    #[serde(default, borrow, deserialize_with = "keep_null")]
    swapped: Option<&'a RawValue>,
}

/// Distinguishes an explicit `null` from a missing field.
fn keep_null<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(deserializer).map(Some)
}

/// Parses a non-blank line.
pub(super) fn parse(line: &str, object: DataType) -> Result<Event, String> {
    if line.trim_start().starts_with('[') {
        return Err(
            "expected a JSON object on each line, not an array: convert it with `jq -c '.[]'`"
                .into(),
        );
    }
    if !line.trim_start().starts_with('{') {
        return Err("expected a JSON object".into());
    }
    let fields: Fields<'_> = serde_json::from_str(line).map_err(|error| {
        // serde_json sees a single line, so its line number would be misleading.
        let text = error.to_string();
        format!("broken JSON: {}", text.replace(" at line 1 column ", " at column "))
    })?;
    let process = required(fields.process, "process")?;
    let process = decode(process, "process", "a number from 0")?;
    let written: String = decode(required(fields.kind, "type")?, "type", "a string")?;
    let kind = match written.to_ascii_lowercase().as_str() {
        "invoke" => Type::Invoke,
        "ok" => Type::Ok,
        "fail" => Type::Fail,
        "info" => Type::Info,
        _ => return Err(format!("unknown type {written:?}: expected invoke, ok, fail or info")),
    };
    let function = function(&decode::<String>(required(fields.f, "f")?, "f", "a string")?, object)?;
    let key = match fields.key {
        Some(key) => Some(self::key(key)?),
        None if kind == Type::Invoke => return Err("missing field key".into()),
        None => None,
    };
    let value = value(kind, function, object, fields.value)?;
    let swapped = match (function, kind) {
        (Function::Cas, Type::Ok) => {
            Some(decode(required(fields.swapped, "swapped")?, "swapped", "true or false")?)
        }
        _ => None,
    };
    Ok(Event { process, kind, function, key, value, swapped })
}

fn required<'a>(field: Option<&'a RawValue>, name: &str) -> Result<&'a RawValue, String> {
    field.ok_or_else(|| format!("missing field {name}"))
}

fn decode<T: for<'de> Deserialize<'de>>(
    field: &RawValue,
    name: &str,
    expected: &str,
) -> Result<T, String> {
    serde_json::from_str(field.get())
        .map_err(|_| format!("bad {name} {}: expected {expected}", excerpt(field)))
}

/// Truncates a field for an error message.
fn excerpt(field: &RawValue) -> String {
    const MAX_CHARS: usize = 60;
    let text = field.get();
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into(),
    }
}

fn function(name: &str, object: DataType) -> Result<Function, String> {
    let (object_name, functions) = match object {
        DataType::Register => ("register", &[Function::Read, Function::Write, Function::Cas][..]),
        DataType::Set => ("set", &[Function::Add, Function::Read][..]),
        DataType::String => ("string", &[Function::Read, Function::Write, Function::Append][..]),
        DataType::Counter => ("counter", &[Function::Incr, Function::Read][..]),
    };
    functions
        .iter()
        .copied()
        .find(|function| function.name().eq_ignore_ascii_case(name))
        .ok_or_else(|| {
            let names: Vec<_> = functions.iter().map(|function| function.name()).collect();
            format!("unknown f {name:?}: a {object_name} has {}", names.join(", "))
        })
}

fn key(key: &RawValue) -> Result<String, String> {
    let is_key =
        key.get().starts_with(|first: char| first == '"' || first == '-' || first.is_ascii_digit());
    if is_key {
        canonicalize(key)
    } else {
        Err(format!("bad key {}: expected a string or a number", excerpt(key)))
    }
}

fn value(
    kind: Type,
    function: Function,
    object: DataType,
    value: Option<&RawValue>,
) -> Result<Value, String> {
    let is_null = value.is_none_or(|value| value.get() == "null");
    match (kind, function) {
        (Type::Invoke, Function::Read) => match value {
            Some(value) if !is_null => {
                Err(format!("bad value {}: the invoke of a read takes no value", excerpt(value)))
            }
            _ => Ok(Value::None),
        },
        (Type::Fail | Type::Info, Function::Read) => Ok(Value::None),
        (Type::Fail | Type::Info, _) if is_null => Ok(Value::None),
        (Type::Invoke, _) | (Type::Ok, Function::Read | Function::Incr) => {
            contents(function, object, required(value, "value")?)
        }
        (Type::Ok | Type::Fail | Type::Info, _) => {
            value.map_or(Ok(Value::None), |value| contents(function, object, value))
        }
    }
}

fn contents(function: Function, object: DataType, value: &RawValue) -> Result<Value, String> {
    let bad = |expected| format!("bad value {}: expected {expected}", excerpt(value));
    match (object, function) {
        (DataType::Register, Function::Cas) => {
            let [old, new]: [&RawValue; 2] =
                serde_json::from_str(value.get()).map_err(|_| bad("[old, new]"))?;
            Ok(Value::Pair([canonicalize(old)?, canonicalize(new)?]))
        }
        (DataType::Set, Function::Read) => {
            let all: Vec<&RawValue> =
                serde_json::from_str(value.get()).map_err(|_| bad("an array of elements"))?;
            all.into_iter().map(canonicalize).collect::<Result<_, _>>().map(Value::All)
        }
        (DataType::String, _) if !value.get().starts_with('"') => Err(bad("a string")),
        (DataType::Counter, Function::Read) if value.get() == "null" => Ok(Value::One("0".into())),
        (DataType::Counter, _) => {
            let number: i64 = value.get().parse().map_err(|_| bad("a 64-bit integer"))?;
            Ok(Value::One(number.to_string()))
        }
        _ => canonicalize(value).map(Value::One),
    }
}
