//! The library `cmsgpack`. Like Redis's, it knows neither binary nor extension types.

use kvorum_redis::Reason;
use mlua::{LuaString, MultiValue, Table, Value};

use crate::arguments::Arguments;
use crate::convert::{VALUE_HEAP_BYTES, VALUE_STEPS};
use crate::fault::Fault;
use crate::host::Module;
use crate::meter::Meter;

/// Tables that are nested deeper are packed as nil, which also ends cycles.
const MAX_PACKED_DEPTH: usize = 16;
const MAX_UNPACKED_DEPTH: usize = 127;
/// The most values that one call returns. mlua has room for about 8000 at a time.
pub(super) const MAX_RESULTS: usize = 7000;

pub(super) fn install(module: &Module<'_>) -> mlua::Result<()> {
    module.define("pack", pack)?;
    module.define("unpack", |args| Ok(unpack(args, 0, i64::MAX)?.1))?;
    module.define("unpack_one", |args| unpack(args, args.integer_or(1, 0)?, 1))?;
    module.define("unpack_limit", |args| unpack(args, args.integer_or(2, 0)?, args.integer(1)?))
}

fn pack(args: &Arguments<'_>) -> Result<LuaString, Fault> {
    if args.values.is_empty() {
        return Err(Fault::message("bad argument #0 to 'pack' (MessagePack pack needs input.)"));
    }
    let mut packer = Packer { meter: args.meter(), out: Vec::new() };
    args.values.iter().try_for_each(|value| packer.value(value, 0))?;
    Ok(args.lua.create_string(packer.out)?)
}

struct Packer<'a> {
    meter: &'a Meter,
    out: Vec<u8>,
}

impl Packer<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<(), Fault> {
        self.meter.charge(VALUE_STEPS)?;
        match value {
            Value::Boolean(is_true) => self.put(0xc2 + u8::from(*is_true), 0, 0),
            Value::Integer(number) => self.integer(*number),
            Value::Number(0.0) => self.integer(0),
            Value::Number(number) if f64::from(*number as f32) == *number => {
                self.put(0xca, (*number as f32).to_bits().into(), 4)
            }
            Value::Number(number) => self.put(0xcb, number.to_bits(), 8),
            Value::String(string) => {
                let bytes = string.as_bytes();
                match bytes.len() as u64 {
                    length @ 0..32 => self.put(0xa0 | length as u8, 0, 0),
                    length @ 32..256 => self.put(0xd9, length, 1),
                    length => self.length(0xda, length),
                }?;
                self.meter.append(&mut self.out, &bytes)
            }
            Value::Table(table) if depth < MAX_PACKED_DEPTH => self.table(table, depth + 1),
            _ => self.put(0xc0, 0, 0),
        }
    }

    fn integer(&mut self, number: i64) -> Result<(), Fault> {
        let (marker, width) = match number {
            -32..=0x7f => (number as u8, 0),
            0x80..=0xff => (0xcc, 1),
            0x100..=0xffff => (0xcd, 2),
            0x1_0000..=0xffff_ffff => (0xce, 4),
            0x1_0000_0000.. => (0xcf, 8),
            -0x80..-32 => (0xd0, 1),
            -0x8000..-0x80 => (0xd1, 2),
            -0x8000_0000..-0x8000 => (0xd2, 4),
            _ => (0xd3, 8),
        };
        self.put(marker, number.cast_unsigned(), width)
    }

    /// A table is an array if its keys are 1 to n.
    fn table(&mut self, table: &Table, depth: usize) -> Result<(), Fault> {
        let (mut count, mut largest) = (0, 0);
        for pair in table.pairs::<Value, Value>() {
            self.meter.charge(VALUE_STEPS)?;
            let index = pair?.0.as_u64().filter(|index| *index > 0);
            (count, largest) = (count + 1, index.unwrap_or(u64::MAX).max(largest));
        }
        let is_array = largest == count;
        match count {
            0..16 => self.put(if is_array { 0x90 } else { 0x80 } | count as u8, 0, 0),
            _ => self.length(if is_array { 0xdc } else { 0xde }, count),
        }?;
        if is_array {
            return (1..=count).try_for_each(|index| self.value(&table.raw_get(index)?, depth));
        }
        table.pairs().try_for_each(|pair| {
            let (key, value) = pair?;
            self.value(&key, depth)?;
            self.value(&value, depth)
        })
    }

    /// A length of 16 bits after `marker`, or one of 32 bits after the next marker.
    fn length(&mut self, marker: u8, length: u64) -> Result<(), Fault> {
        if length <= 0xffff { self.put(marker, length, 2) } else { self.put(marker + 1, length, 4) }
    }

    /// A marker, and the low `width` bytes of `bits`.
    fn put(&mut self, marker: u8, bits: u64, width: usize) -> Result<(), Fault> {
        self.out.push(marker);
        self.meter.append(&mut self.out, &bits.to_be_bytes()[8 - width..])
    }
}

/// Returns the offset of the rest, or -1 if there is none, and up to `limit` values.
fn unpack(args: &Arguments<'_>, offset: i64, limit: i64) -> Result<(i64, MultiValue), Fault> {
    let input = args.string(0)?.as_bytes();
    let rest = usize::try_from(offset).ok().and_then(|offset| input.get(offset..));
    let Some(rest) = rest.filter(|_| limit >= 0) else {
        let message = format!("Invalid request to unpack with offset {offset} and limit {limit}.");
        return Err(Fault::Message(message));
    };
    let (mut unpacker, mut values) = (Unpacker { args, rest }, MultiValue::new());
    while !unpacker.rest.is_empty() && (values.len() as i64) < limit {
        if values.len() == MAX_RESULTS {
            let message = "too many results; use unpack_one or unpack_limit";
            return Err(args.meter().refuse(Reason::ScriptLimit, message));
        }
        // Each value takes at least one byte of the input.
        let most_bytes = unpacker.rest.len() * VALUE_HEAP_BYTES;
        values.push_back(args.meter().within_heap(args.lua, most_bytes, || unpacker.value(0))?);
    }
    let left = unpacker.rest.len();
    Ok((if left == 0 { -1 } else { (input.len() - left) as i64 }, values))
}

struct Unpacker<'a> {
    args: &'a Arguments<'a>,
    rest: &'a [u8],
}

impl<'a> Unpacker<'a> {
    fn value(&mut self, depth: usize) -> Result<Value, Fault> {
        self.args.meter().charge(2 * VALUE_STEPS)?;
        if depth > MAX_UNPACKED_DEPTH {
            return Err(self
                .args
                .meter()
                .refuse(Reason::ScriptLimit, "Input is nested too deeply."));
        }
        let marker = self.take(1)?[0];
        let size = match marker {
            0x80..=0x9f => u64::from(marker & 0x0f),
            0xa0..=0xbf => u64::from(marker & 0x1f),
            0xcc | 0xd0 | 0xd9 => self.unsigned(1)?,
            0xcd | 0xd1 | 0xda | 0xdc | 0xde => self.unsigned(2)?,
            0xca | 0xce | 0xd2 | 0xdb | 0xdd | 0xdf => self.unsigned(4)?,
            0xcb | 0xcf | 0xd3 => self.unsigned(8)?,
            _ => 0,
        };
        Ok(match marker {
            0x00..=0x7f | 0xe0..=0xff => Value::Number(marker.cast_signed().into()),
            0xc0 => Value::Nil,
            0xc2 | 0xc3 => Value::Boolean(marker == 0xc3),
            0xca => Value::Number(f32::from_bits(size as u32).into()),
            0xcb => Value::Number(f64::from_bits(size)),
            0xcc..=0xcf => Value::Number(size as f64),
            0xd0..=0xd3 => {
                let unused = 64 - (8 << (marker - 0xd0));
                Value::Number(((size << unused).cast_signed() >> unused) as f64)
            }
            0xa0..=0xbf | 0xd9..=0xdb => {
                let bytes = self.take(size as usize)?;
                self.args.meter().charge_bytes(bytes.len())?;
                Value::String(self.args.lua.create_string(bytes)?)
            }
            0x80..=0x9f | 0xdc..=0xdf => {
                let is_array = matches!(marker, 0x90..=0x9f | 0xdc | 0xdd);
                Value::Table(self.table(size, is_array, depth + 1)?)
            }
            _ => return Err(Fault::message("Bad data format in input.")),
        })
    }

    fn table(&mut self, size: u64, is_array: bool, depth: usize) -> Result<Table, Fault> {
        let table = self.args.lua.create_table()?;
        for index in 1..=size {
            let key = if is_array { Value::Number(index as f64) } else { self.value(depth)? };
            if key.is_nil() || key.as_f64().is_some_and(f64::is_nan) {
                return Err(Fault::message("table index is nil or NaN"));
            }
            table.raw_set(key, self.value(depth)?)?;
        }
        Ok(table)
    }

    fn unsigned(&mut self, width: usize) -> Result<u64, Fault> {
        Ok(self.take(width)?.iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte)))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        self.rest.split_off(..length).ok_or_else(|| Fault::message("Missing bytes in input."))
    }
}
