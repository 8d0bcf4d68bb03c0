//! `cjson.encode`. It uses no JSON library, because Lua's strings need not be UTF-8.

use kvorum_redis::number::format_general;
use mlua::{Function, LuaString, Table, Value};

use super::MAX_DEPTH;
use crate::arguments::{Arguments, NUMBER_STEPS, as_number, type_name};
use crate::convert::VALUE_STEPS;
use crate::fault::Fault;
use crate::meter::Meter;

/// An array up to this length may have any number of holes; a longer one must be half full.
const MAX_SPARSE_LENGTH: i64 = 10;

pub(super) fn encode(args: &Arguments<'_>) -> Result<LuaString, Fault> {
    if args.len() != 1 {
        return Err(args.bad(0, "expected 1 argument"));
    }
    let next = args.lua.globals().raw_get("next")?;
    let mut encoder = Encoder { meter: args.meter(), next, out: Vec::new() };
    encoder.document(args.get(0))?;
    Ok(args.lua.create_string(encoder.out)?)
}

struct Encoder<'a> {
    meter: &'a Meter,
    /// Lua's function of that name.
    next: Function,
    out: Vec<u8>,
}

/// A table whose encoding has begun.
enum Open {
    Array { table: Table, last_index: i64, length: i64 },
    Object { table: Table, last_key: Value },
}

impl Encoder<'_> {
    /// It does not recurse, so that it needs little stack on any thread.
    fn document(&mut self, root: &Value) -> Result<(), Fault> {
        let mut open = Vec::from_iter(self.begin(root.clone())?);
        while let Some(innermost) = open.last_mut() {
            match self.advance(innermost)? {
                Some(element) => open.extend(self.begin(element)?),
                None => drop(open.pop()),
            }
            if open.len() > MAX_DEPTH {
                return Err(Fault::Message(format!(
                    "Cannot serialise, excessive nesting ({})",
                    open.len()
                )));
            }
        }
        Ok(())
    }

    /// Writes the start of a table, or all of another value.
    fn begin(&mut self, value: Value) -> Result<Option<Open>, Fault> {
        self.meter.charge(VALUE_STEPS)?;
        let Value::Table(table) = value else { return self.scalar(&value).map(|()| None) };
        if let Some(length) = self.array_length(&table)? {
            self.put("[")?;
            return Ok(Some(Open::Array { table, last_index: 0, length }));
        }
        self.put("{")?;
        Ok(Some(Open::Object { table, last_key: Value::Nil }))
    }

    /// Writes what comes before a table's next element and returns that, or ends the table.
    fn advance(&mut self, open: &mut Open) -> Result<Option<Value>, Fault> {
        match open {
            Open::Array { table, last_index, length } => {
                if last_index == length {
                    return self.put("]").map(|()| None);
                }
                self.put(if *last_index == 0 { "" } else { "," })?;
                *last_index += 1;
                Ok(Some(table.raw_get(*last_index)?))
            }
            Open::Object { table, last_key } => {
                let (key, value): (Value, Value) = self.next.call((&*table, &*last_key))?;
                if key.is_nil() {
                    return self.put("}").map(|()| None);
                }
                self.put(if last_key.is_nil() { "" } else { "," })?;
                self.field_name(&key)?;
                *last_key = key;
                Ok(Some(value))
            }
        }
    }

    fn scalar(&mut self, value: &Value) -> Result<(), Fault> {
        match value {
            _ if value.is_nil() || value.is_null() => self.put("null"),
            Value::Boolean(is_true) => self.put(if *is_true { "true" } else { "false" }),
            Value::String(string) => self.string(&string.as_bytes()),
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

    fn field_name(&mut self, key: &Value) -> Result<(), Fault> {
        match (key, as_number(key)) {
            (Value::String(name), _) => self.string(&name.as_bytes())?,
            (_, Some(number)) => {
                self.put("\"")?;
                self.number(number)?;
                self.put("\"")?;
            }
            (_, None) => return Err(refuse(key, "table key must be a number or string")),
        }
        self.put(":")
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
