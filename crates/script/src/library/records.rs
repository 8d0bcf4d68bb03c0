//! The library `struct`, which packs values into binary records. Sizes and byte order are those
//! of x86-64 on every machine.

use kvorum_redis::Reason;
use mlua::{LuaString, MultiValue, Value};

use super::msgpack::MAX_RESULTS;
use crate::arguments::{Arguments, as_number, truncate};
use crate::convert::VALUE_STEPS;
use crate::fault::Fault;
use crate::host::Module;

const MAX_INTEGER_BYTES: usize = 32;

pub(super) fn install(module: &Module<'_>) -> mlua::Result<()> {
    module.define("pack", pack)?;
    module.define("unpack", unpack)?;
    module.define("size", size)
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Signed,
    Unsigned,
    Float,
    Padding,
    /// A string of a fixed size. Size 0 packs a whole string, and unpacks as many bytes as the
    /// previous value says.
    Chars,
    /// A string that ends with a NUL.
    Terminated,
}

struct Field {
    kind: Kind,
    size: usize,
    alignment: usize,
    is_big_endian: bool,
}

/// Reads a format, field by field.
struct Format<'a> {
    args: &'a Arguments<'a>,
    rest: &'a [u8],
    max_alignment: usize,
    is_big_endian: bool,
}

impl<'a> Format<'a> {
    fn new(args: &'a Arguments<'a>, format: &'a [u8]) -> Self {
        Self { args, rest: format, max_alignment: 1, is_big_endian: false }
    }

    fn next_field(&mut self) -> Result<Option<Field>, Fault> {
        while let Some(&option) = self.rest.split_off_first() {
            self.args.meter().charge(VALUE_STEPS)?;
            let integer = if option.is_ascii_lowercase() { Kind::Signed } else { Kind::Unsigned };
            let (kind, size) = match option {
                b'b' | b'B' => (integer, 1),
                b'h' | b'H' => (integer, 2),
                b'l' | b'L' | b'T' => (integer, 8),
                b'i' | b'I' => (integer, self.integer_size()?),
                b'f' => (Kind::Float, 4),
                b'd' => (Kind::Float, 8),
                b'x' => (Kind::Padding, 1),
                b'c' => (Kind::Chars, self.count(1)?),
                b's' => (Kind::Terminated, 0),
                _ => {
                    self.apply_setting(option)?;
                    continue;
                }
            };
            let alignment = if kind == Kind::Chars { 1 } else { size.clamp(1, self.max_alignment) };
            return Ok(Some(Field { kind, size, alignment, is_big_endian: self.is_big_endian }));
        }
        Ok(None)
    }

    fn apply_setting(&mut self, option: u8) -> Result<(), Fault> {
        match option {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = option == b'>',
            b'!' => match self.count(8)? {
                alignment if alignment.is_power_of_two() => self.max_alignment = alignment,
                other => {
                    return Err(Fault::Message(format!("alignment {other} is not a power of 2")));
                }
            },
            _ => {
                let reason = format!("invalid format option '{}'", char::from(option));
                return Err(self.args.bad(0, &reason));
            }
        }
        Ok(())
    }

    fn integer_size(&mut self) -> Result<usize, Fault> {
        match self.count(4)? {
            size @ ..=MAX_INTEGER_BYTES => Ok(size),
            size => Err(Fault::Message(format!(
                "integral size {size} is larger than limit of {MAX_INTEGER_BYTES}"
            ))),
        }
    }

    /// The number after an option.
    fn count(&mut self, default: usize) -> Result<usize, Fault> {
        let length = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.args.meter().charge(length as u64)?;
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        match String::from_utf8_lossy(digits).parse::<i32>() {
            Ok(count) => Ok(count as usize),
            Err(_) if digits.is_empty() => Ok(default),
            Err(_) => Err(Fault::message("integral size overflow")),
        }
    }
}

fn pack(args: &Arguments<'_>) -> Result<LuaString, Fault> {
    let (text, meter) = (args.string(0)?.as_bytes(), args.meter());
    let (mut format, mut out, mut index) = (Format::new(args, &text), Vec::new(), 0);
    while let Some(field) = format.next_field()? {
        out.resize(out.len().next_multiple_of(field.alignment), 0);
        index += usize::from(field.kind != Kind::Padding);
        match field.kind {
            Kind::Padding => meter.append(&mut out, &[0])?,
            Kind::Chars | Kind::Terminated => {
                let string = args.string(index)?.as_bytes();
                let size = if field.size == 0 { string.len() } else { field.size };
                let bytes =
                    string.get(..size).ok_or_else(|| args.bad(index, "string too short"))?;
                meter.append(&mut out, bytes)?;
                out.extend((field.kind == Kind::Terminated).then_some(0));
            }
            Kind::Signed | Kind::Unsigned | Kind::Float => {
                meter.append(&mut out, &write_number(&field, args.number(index)?))?;
            }
        }
    }
    Ok(args.lua.create_string(out)?)
}

fn write_number(field: &Field, number: f64) -> Vec<u8> {
    let bits = match field.kind {
        Kind::Float if field.size == 4 => (number as f32).to_bits().into(),
        Kind::Float => number.to_bits(),
        _ if number < 0.0 => truncate(number).cast_unsigned(),
        _ => number as u64,
    };
    let mut bytes = bits.to_le_bytes().to_vec();
    bytes.resize(field.size, 0);
    if field.is_big_endian {
        bytes.reverse();
    }
    bytes
}

/// Returns the values, and then the position after the record.
fn unpack(args: &Arguments<'_>) -> Result<MultiValue, Fault> {
    let (text, data) = (args.string(0)?.as_bytes(), args.string(1)?.as_bytes());
    let position = usize::try_from(args.integer_or(2, 1)?).ok().and_then(|it| it.checked_sub(1));
    let mut offset = position.ok_or_else(|| args.bad(2, "offset must be 1 or greater"))?;
    let (mut format, mut values) = (Format::new(args, &text), MultiValue::new());
    while let Some(field) = format.next_field()? {
        let too_short = || args.bad(1, "data string too short");
        offset = offset.next_multiple_of(field.alignment);
        let rest = data.get(offset..).ok_or_else(too_short)?;
        let size = match field.kind {
            Kind::Terminated => memchr::memchr(0, rest)
                .ok_or_else(|| Fault::message("unfinished string in data"))?,
            Kind::Chars if field.size == 0 => (values.pop_back().as_ref().and_then(as_number))
                .ok_or_else(|| Fault::message("format 'c0' needs a previous size"))?
                as usize,
            _ => field.size,
        };
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        offset += size + usize::from(field.kind == Kind::Terminated);
        args.meter().charge_bytes(size)?;
        match field.kind {
            Kind::Padding => {}
            _ if values.len() == MAX_RESULTS => {
                return Err(args.meter().refuse(Reason::ScriptLimit, "too many results"));
            }
            Kind::Chars | Kind::Terminated => {
                values.push_back(Value::String(args.lua.create_string(bytes)?));
            }
            _ => values.push_back(Value::Number(read_number(&field, bytes))),
        }
    }
    values.push_back(Value::Number((offset + 1) as f64));
    Ok(values)
}

fn read_number(field: &Field, bytes: &[u8]) -> f64 {
    let append = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
    let bits = match field.is_big_endian {
        true => bytes.iter().fold(0, append),
        false => bytes.iter().rev().fold(0, append),
    };
    let unused = 64 - 8 * field.size.clamp(1, 8);
    match field.kind {
        Kind::Float if field.size == 4 => f32::from_bits(bits as u32).into(),
        Kind::Float => f64::from_bits(bits),
        Kind::Signed => ((bits << unused).cast_signed() >> unused) as f64,
        _ => bits as f64,
    }
}

fn size(args: &Arguments<'_>) -> Result<f64, Fault> {
    let text = args.string(0)?.as_bytes();
    let (mut format, mut size) = (Format::new(args, &text), 0_usize);
    while let Some(field) = format.next_field()? {
        match (field.kind, field.size) {
            (Kind::Terminated, _) => return Err(args.bad(0, "option 's' has no fixed size")),
            (Kind::Chars, 0) => return Err(args.bad(0, "option 'c0' has no fixed size")),
            _ => size = size.next_multiple_of(field.alignment) + field.size,
        }
    }
    Ok(size as f64)
}
