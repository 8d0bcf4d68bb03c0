//! The arguments of a library function, with Lua's coercions and error messages.

use mlua::{Lua, LuaString, MultiValue, Value};

use crate::fault::Fault;
use crate::host::Host;
use crate::meter::Meter;

/// The cost of formatting or parsing a number of ordinary length.
pub(crate) const NUMBER_STEPS: u64 = 30;

/// One call of a library function. Indexes start at 0.
pub(crate) struct Arguments<'a> {
    pub(crate) lua: &'a Lua,
    pub(crate) host: &'a Host,
    pub(crate) name: &'static str,
    pub(crate) values: MultiValue,
}

impl Arguments<'_> {
    pub(crate) fn meter(&self) -> &Meter {
        &self.host.meter
    }

    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }

    /// An argument, or nil if there are too few.
    pub(crate) fn get(&self, index: usize) -> &Value {
        self.values.get(index).unwrap_or(&Value::Nil)
    }

    pub(crate) fn is_true(&self, index: usize) -> bool {
        !matches!(self.get(index), Value::Nil | Value::Boolean(false))
    }

    /// A string, or a number as one.
    pub(crate) fn string(&self, index: usize) -> Result<LuaString, Fault> {
        self.try_string(index)?.ok_or_else(|| self.wrong_type(index, "string"))
    }

    pub(crate) fn try_string(&self, index: usize) -> Result<Option<LuaString>, Fault> {
        match self.get(index) {
            Value::String(string) => Ok(Some(string.clone())),
            value @ (Value::Integer(_) | Value::Number(_)) => {
                self.meter().charge(NUMBER_STEPS)?;
                Ok(self.lua.coerce_string(value.clone())?)
            }
            _ => Ok(None),
        }
    }

    /// A number, or a string that is one.
    pub(crate) fn number(&self, index: usize) -> Result<f64, Fault> {
        self.try_number(index)?.ok_or_else(|| self.wrong_type(index, "number"))
    }

    pub(crate) fn try_number(&self, index: usize) -> Result<Option<f64>, Fault> {
        match self.get(index) {
            value @ Value::String(string) => {
                self.meter().charge(NUMBER_STEPS + string.as_bytes().len() as u64 / 4)?;
                Ok(self.lua.coerce_number(value.clone())?)
            }
            value => Ok(as_number(value)),
        }
    }

    pub(crate) fn integer(&self, index: usize) -> Result<i64, Fault> {
        self.number(index).map(truncate)
    }

    pub(crate) fn integer_or(&self, index: usize, default: i64) -> Result<i64, Fault> {
        if self.get(index).is_nil() { Ok(default) } else { self.integer(index) }
    }

    pub(crate) fn bad(&self, index: usize, reason: &str) -> Fault {
        Fault::Message(format!("bad argument #{} to '{}' ({reason})", index + 1, self.name))
    }

    fn wrong_type(&self, index: usize, expected: &str) -> Fault {
        let found = self.values.get(index).map_or("no value", type_name);
        self.bad(index, &format!("{expected} expected, got {found}"))
    }
}

/// Lua 5.1 has only floats, but mlua presents the whole ones as integers.
pub(crate) fn as_number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Drops the fraction. NaN and numbers out of range give the minimum, as in Redis on x86-64.
pub(crate) fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

/// The name that Lua's `type` gives.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        other => other.type_name(),
    }
}
