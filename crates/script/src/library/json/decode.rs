//! `cjson.decode`. It builds Lua values while it parses, so that the memory limit applies.

use std::cell::Cell;
use std::fmt;

use mlua::Value;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::arguments::Arguments;
use crate::convert::VALUE_STEPS;
use crate::fault::Fault;

pub(super) fn decode(args: &Arguments<'_>) -> Result<Value, Fault> {
    if args.len() != 1 {
        return Err(args.bad(0, "expected 1 argument"));
    }
    let text = args.string(0)?.as_bytes();
    args.meter().charge(text.len() as u64 / 8)?;
    let fault = Cell::new(None);
    let mut parser = serde_json::Deserializer::from_slice(&text);
    let value = Builder { args, fault: &fault }.deserialize(&mut parser);
    value.and_then(|value| parser.end().map(|()| value)).map_err(|error| {
        fault.take().unwrap_or_else(|| Fault::Message(format!("Expected valid JSON: {error}")))
    })
}

#[derive(Clone, Copy)]
struct Builder<'a> {
    args: &'a Arguments<'a>,
    /// The cause of a failure that is not the text's fault; serde's errors cannot carry it.
    fault: &'a Cell<Option<Fault>>,
}

impl Builder<'_> {
    fn check<T, E: Error>(self, result: Result<T, impl Into<Fault>>) -> Result<T, E> {
        result.map_err(|fault| {
            self.fault.set(Some(fault.into()));
            E::custom("interrupted")
        })
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Value, D::Error> {
        self.check::<_, D::Error>(self.args.meter().charge(2 * VALUE_STEPS))?;
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::NULL)
    }

    fn visit_bool<E: Error>(self, is_true: bool) -> Result<Value, E> {
        Ok(Value::Boolean(is_true))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Value, E> {
        Ok(Value::Number(number as f64))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        Ok(Value::Number(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        self.check(self.args.lua.create_string(text).map(Value::String))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let table = self.check::<_, A::Error>(self.args.lua.create_table())?;
        while let Some(item) = items.next_element_seed(self)? {
            self.check::<_, A::Error>(table.raw_push(item))?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let table = self.check::<_, A::Error>(self.args.lua.create_table())?;
        while let Some((name, value)) = fields.next_entry_seed(self, self)? {
            self.check::<_, A::Error>(table.raw_set(name, value))?;
        }
        Ok(Value::Table(table))
    }
}
