//! Converts between replies and Lua values, by the rules of Redis 7.2.

use bytes::Bytes;
use kvorum_redis::number::{format_coordinate, format_double};
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Error, MAX_REPLY_DEPTH, Reason, Reply};
use mlua::{IntoLua, Lua, Table, Value};

use crate::arguments::{NUMBER_STEPS, as_number, truncate};
use crate::fault::{self, Fault};
use crate::meter::Meter;

/// The cost of moving one value into or out of Lua, besides its bytes.
pub(crate) const VALUE_STEPS: u64 = 10;
/// More than a value takes of Lua's heap, with its place in a table and besides its bytes.
pub(crate) const VALUE_HEAP_BYTES: usize = 256;
/// The deepest nesting of a result. It leaves room for the arrays that enclose a script's reply.
const MAX_DEPTH: usize = MAX_REPLY_DEPTH - 8;

/// A table with one field, such as `{ok = "OK"}`.
pub(crate) fn field(lua: &Lua, name: &str, value: impl IntoLua) -> mlua::Result<Value> {
    lua.create_table_from([(name, value)]).map(Value::Table)
}

/// Converts the reply of a command, for a script that has selected `protocol`.
pub(crate) fn to_lua(
    lua: &Lua,
    meter: &Meter,
    protocol: Protocol,
    reply: &Reply,
) -> Result<Value, Fault> {
    let is_resp3 = protocol == Protocol::Resp3;
    let convert = |reply| to_lua(lua, meter, protocol, reply);
    let string = |bytes: &[u8]| {
        meter.charge_bytes(bytes.len())?;
        Ok::<_, Fault>(Value::String(lua.create_string(bytes)?))
    };
    meter.charge(VALUE_STEPS)?;
    Ok(match reply {
        Reply::Integer(number) => Value::Number(*number as f64),
        Reply::Status(text) => field(lua, "ok", text.as_ref())?,
        Reply::Error(error) => field(lua, "err", error.as_str())?,
        Reply::Coordinate(degrees) if is_resp3 => {
            // Near zero, the written form has fewer digits than the number.
            meter.charge(NUMBER_STEPS)?;
            field(lua, "double", format_coordinate(*degrees).parse().unwrap_or(*degrees))?
        }
        Reply::Double(number) if is_resp3 => field(lua, "double", *number)?,
        Reply::Coordinate(degrees) => {
            meter.charge(NUMBER_STEPS)?;
            string(format_coordinate(*degrees).as_bytes())?
        }
        Reply::Double(number) => {
            meter.charge(NUMBER_STEPS)?;
            string(format_double(*number).as_bytes())?
        }
        Reply::Bool(is_true) if is_resp3 => Value::Boolean(*is_true),
        Reply::Bool(is_true) => Value::Integer((*is_true).into()),
        Reply::Text(text) if is_resp3 => {
            let fields = [("format", string(b"txt")?), ("string", string(text)?)];
            field(lua, "verbatim_string", lua.create_table_from(fields)?)?
        }
        Reply::Bulk(bytes) | Reply::Text(bytes) => string(bytes)?,
        Reply::Set(members) if is_resp3 => {
            let set = lua.create_table()?;
            for member in members {
                set.raw_set(convert(member)?, true)?;
            }
            field(lua, "set", set)?
        }
        Reply::Map(pairs) | Reply::NestedMap(pairs) if is_resp3 => {
            let map = lua.create_table()?;
            for (key, value) in pairs {
                map.raw_set(convert(key)?, convert(value)?)?;
            }
            field(lua, "map", map)?
        }
        Reply::Map(pairs) | Reply::Pairs(pairs) if !is_resp3 => {
            array(lua, pairs.iter().flat_map(|(first, second)| [first, second]).map(convert))?
        }
        Reply::Pairs(pairs) | Reply::NestedMap(pairs) => {
            let pair = |(first, second): &'_ (Reply, Reply)| {
                array(lua, [first, second].into_iter().map(|it| to_lua(lua, meter, protocol, it)))
            };
            array(lua, pairs.iter().map(pair))?
        }
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            array(lua, items.iter().map(convert))?
        }
        _ if is_resp3 => Value::Nil,
        _ => Value::Boolean(false),
    })
}

fn array(lua: &Lua, items: impl Iterator<Item = Result<Value, Fault>>) -> Result<Value, Fault> {
    let table = lua.create_table_with_capacity(items.size_hint().0, 0)?;
    for (index, item) in items.enumerate() {
        table.raw_set(index + 1, item?)?;
    }
    Ok(Value::Table(table))
}

/// Converts the result of a script. No metamethod is called.
pub(crate) fn to_reply(meter: &Meter, protocol: Protocol, value: &Value) -> Result<Reply, Fault> {
    ReplyBuilder { meter, protocol, bytes: 0 }.value(value, 0)
}

/// Counts the size of a reply. A table or a string that occurs many times is copied each time, so
/// the reply can be far larger than the Lua heap.
struct ReplyBuilder<'a> {
    meter: &'a Meter,
    protocol: Protocol,
    bytes: usize,
}

impl ReplyBuilder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<Reply, Fault> {
        self.grow(size_of::<Reply>())?;
        Ok(match value {
            Value::String(string) => self.bulk(&string.as_bytes())?,
            Value::Boolean(is_true) if self.protocol == Protocol::Resp3 => Reply::Bool(*is_true),
            Value::Boolean(true) => Reply::Integer(1),
            Value::Table(_) if depth >= MAX_DEPTH => {
                let error =
                    Error::fixed("ERR reached lua stack limit").with_reason(Reason::ScriptLimit);
                return Err(Fault::Redis(error));
            }
            Value::Table(table) => match self.tagged(table, depth + 1)? {
                Some(reply) => reply,
                None => self.array(table, depth + 1)?,
            },
            other => as_number(other).map_or(Reply::Null, |it| Reply::Integer(truncate(it))),
        })
    }

    /// Converts a table that has a field such as `err` or `map`.
    fn tagged(&mut self, table: &Table, depth: usize) -> Result<Option<Reply>, Fault> {
        self.meter.charge(7 * VALUE_STEPS)?;
        if let Value::String(error) = table.raw_get("err")? {
            let text = self.text(&error.as_bytes())?;
            return Ok(Some(self.meter.error(text.trim_matches(['\r', '\n'])).into()));
        }
        if let Value::String(status) = table.raw_get("ok")? {
            return Ok(Some(Reply::Status(self.text(&status.as_bytes())?.into())));
        }
        if let Some(number) = as_number(&table.raw_get("double")?) {
            return Ok(Some(Reply::Double(number)));
        }
        if let Value::String(digits) = table.raw_get("big_number")? {
            return self.bulk(&digits.as_bytes()).map(Some);
        }
        if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
            && let Value::String(_) = verbatim.raw_get("format")?
            && let Value::String(text) = verbatim.raw_get("string")?
        {
            return Ok(Some(Reply::Text(self.copy(&text.as_bytes())?)));
        }
        if let Value::Table(map) = table.raw_get("map")? {
            let mut pairs = Vec::new();
            for pair in map.pairs() {
                let (key, value) = pair?;
                pairs.push((self.value(&key, depth)?, self.value(&value, depth)?));
            }
            return Ok(Some(Reply::Map(pairs)));
        }
        if let Value::Table(set) = table.raw_get("set")? {
            let members = set.pairs::<Value, Value>().map(|pair| self.value(&pair?.0, depth));
            return Ok(Some(Reply::Set(members.collect::<Result<_, _>>()?)));
        }
        Ok(None)
    }

    /// Converts the elements before the first nil.
    fn array(&mut self, table: &Table, depth: usize) -> Result<Reply, Fault> {
        let mut items = Vec::new();
        loop {
            match table.raw_get(items.len() + 1)? {
                Value::Nil => return Ok(Reply::Array(items)),
                item => items.push(self.value(&item, depth)?),
            }
        }
    }

    fn bulk(&mut self, bytes: &[u8]) -> Result<Reply, Fault> {
        self.copy(bytes).map(Reply::Bulk)
    }

    fn copy(&mut self, bytes: &[u8]) -> Result<Bytes, Fault> {
        self.grow(bytes.len())?;
        Ok(Bytes::copy_from_slice(bytes))
    }

    fn text(&mut self, bytes: &[u8]) -> Result<String, Fault> {
        let text = fault::text(bytes);
        self.grow(text.len())?;
        Ok(text)
    }

    fn grow(&mut self, bytes: usize) -> Result<(), Fault> {
        self.bytes += bytes;
        self.meter.reserve(self.bytes)?;
        self.meter.charge(VALUE_STEPS / 2)?;
        self.meter.charge_bytes(bytes)
    }
}
