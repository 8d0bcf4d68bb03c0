//! `cjson.encode`. It does not use serde_json, because Lua's strings need not be UTF-8.

use kvorum_redis::number::format_general;
use mlua::{LuaString, Table, Value};

use crate::arguments::{Arguments, NUMBER_STEPS, as_number, type_name};
use crate::convert::VALUE_STEPS;
use crate::fault::Fault;
use crate::meter::Meter;

/// The deepest nesting, which is also the most that serde_json reads.
const MAX_DEPTH: usize = 127;
/// An array up to this length may have any number of holes; a longer one must be half full.
const MAX_SPARSE_LENGTH: i64 = 10;

pub(super) fn encode(args: &Arguments<'_>) -> Result<LuaString, Fault> {
    if args.len() != 1 {
        return Err(args.bad(0, "expected 1 argument"));
    }
    let mut encoder = Encoder { meter: args.meter(), out: Vec::new() };
    encoder.value(args.get(0), 0)?;
    Ok(args.lua.create_string(encoder.out)?)
}

struct Encoder<'a> {
    meter: &'a Meter,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<(), Fault> {
        self.meter.charge(VALUE_STEPS)?;
        match value {
            _ if value.is_nil() || value.is_null() => self.put("null"),
            Value::Boolean(is_true) => self.put(if *is_true { "true" } else { "false" }),
            Value::String(string) => self.string(&string.as_bytes()),
            Value::Table(_) if depth == MAX_DEPTH => {
                Err(Fault::Message(format!("Cannot serialise, excessive nesting ({})", depth + 1)))
            }
            Value::Table(table) => match self.array_length(table)? {
                Some(length) => self.array(table, length, depth + 1),
                None => self.object(table, depth + 1),
            },
            _ => self.number(as_number(value).ok_or_else(|| refuse(value, "type not supported"))?),
        }
    }

    /// The largest key, if there is one and all keys are positive integers.
    fn array_length(&self, table: &Table) -> Result<Option<i64>, Fault> {
        let (mut length, mut count) = (0, 0);
        for pair in table.pairs::<Value, Value>() {
            self.meter.charge(VALUE_STEPS)?;
            let (Value::Integer(index @ 1..), _) = pair? else { return Ok(None) };
            (length, count) = (length.max(index), count + 1);
        }
        if length > MAX_SPARSE_LENGTH.max(2 * count) {
            return Err(Fault::message("Cannot serialise table: excessively sparse array"));
        }
        Ok((length > 0).then_some(length))
    }

    fn array(&mut self, table: &Table, length: i64, depth: usize) -> Result<(), Fault> {
        for index in 1..=length {
            self.put(if index == 1 { "[" } else { "," })?;
            self.value(&table.raw_get(index)?, depth)?;
        }
        self.put("]")
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<(), Fault> {
        self.put("{")?;
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            self.put(if index == 0 { "" } else { "," })?;
            match (&key, as_number(&key)) {
                (Value::String(name), _) => self.string(&name.as_bytes())?,
                (_, Some(number)) => {
                    self.put("\"")?;
                    self.number(number)?;
                    self.put("\"")?;
                }
                (_, None) => return Err(refuse(&key, "table key must be a number or string")),
            }
            self.put(":")?;
            self.value(&value, depth)?;
        }
        self.put("}")
    }

    fn number(&mut self, number: f64) -> Result<(), Fault> {
        if !number.is_finite() {
            return Err(Fault::message("Cannot serialise number: must not be NaN or Inf"));
        }
        self.meter.charge(NUMBER_STEPS)?;
        self.put(format_general(number, 14))
    }

    fn string(&mut self, mut bytes: &[u8]) -> Result<(), Fault> {
        let is_escaped = |byte: &u8| byte.is_ascii_control() || matches!(byte, b'"' | b'\\' | b'/');
        self.meter.charge(bytes.len() as u64 / 8)?;
        self.put("\"")?;
        while let Some(index) = bytes.iter().position(is_escaped) {
            self.put(&bytes[..index])?;
            match bytes[index] {
                0x08 => self.put("\\b"),
                b'\t' => self.put("\\t"),
                b'\n' => self.put("\\n"),
                0x0c => self.put("\\f"),
                b'\r' => self.put("\\r"),
                byte if byte.is_ascii_control() => self.put(format!("\\u{byte:04x}")),
                byte => self.put([b'\\', byte]),
            }?;
            bytes = &bytes[index + 1..];
        }
        self.put(bytes)?;
        self.put("\"")
    }

    fn put(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), Fault> {
        self.meter.append(&mut self.out, bytes.as_ref())
    }
}

fn refuse(value: &Value, reason: &str) -> Fault {
    Fault::Message(format!("Cannot serialise {}: {reason}", type_name(value)))
}
