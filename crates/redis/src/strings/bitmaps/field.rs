//! `BITFIELD`: integers of any width, at any offset of a string.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{bit_at, parse_offset, put_bit};
use crate::number::parse_integer;
use crate::strings::stored::{self, Patch};
use crate::{Error, Key, Reply};

/// An operation handles up to 64 bits one by one, and may do so twice.
const STEPS_PER_OPERATION: u64 = 16;
/// 64 bits that start within a byte.
const MAX_FIELD_BYTES: usize = 9;

#[derive(Clone, Copy)]
struct Field {
    is_signed: bool,
    width: u64,
    offset: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy)]
enum Operation {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

/// With `OVERFLOW FAIL`, a write is conditional.
pub(super) fn is_blind(args: &[Bytes]) -> bool {
    !args.iter().skip(2).any(|arg| arg.eq_ignore_ascii_case(b"fail"))
}

pub(super) fn bitfield(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    run(slot, &parse(&args[2..])?)
}

pub(super) fn bitfield_ro(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let operations = parse(&args[2..])?;
    match end_of_writes(&operations) {
        Some(_) => Err(Error::fixed("ERR BITFIELD_RO only supports the GET subcommand")),
        None => run(slot, &operations),
    }
}

fn parse(mut args: &[Bytes]) -> Result<Vec<(Field, Operation)>, Error> {
    let mut overflow = Overflow::Wrap;
    let mut operations = Vec::new();
    while let [name, rest @ ..] = args {
        let name = name.to_ascii_lowercase();
        args = match (&name[..], rest) {
            (b"overflow", [mode, rest @ ..]) => {
                overflow = match &mode.to_ascii_lowercase()[..] {
                    b"wrap" => Overflow::Wrap,
                    b"sat" => Overflow::Saturate,
                    b"fail" => Overflow::Fail,
                    _ => return Err(Error::fixed("ERR Invalid OVERFLOW type specified")),
                };
                rest
            }
            (b"get", [kind, offset, rest @ ..]) => {
                operations.push((Field::parse(kind, offset)?, Operation::Get));
                rest
            }
            (b"set" | b"incrby", [kind, offset, number, rest @ ..]) => {
                let field = Field::parse(kind, offset)?;
                let write = if name == b"set" { Operation::Set } else { Operation::Add };
                operations.push((field, write(parse_integer(number)?, overflow)));
                rest
            }
            _ => return Err(Error::SYNTAX),
        };
    }
    Ok(operations)
}

/// The length in bytes that the writes need, if there are any.
fn end_of_writes(operations: &[(Field, Operation)]) -> Option<usize> {
    let writes = operations.iter().filter(|(_, operation)| !matches!(operation, Operation::Get));
    writes.map(|(field, _)| (field.offset + field.width).div_ceil(8) as usize).max()
}

fn run(slot: &mut Key<'_>, operations: &[(Field, Operation)]) -> Result<Reply, Error> {
    let old_length = stored::length(slot)?.unwrap_or(0);
    slot.budget().spend(operations.len() as u64 * STEPS_PER_OPERATION)?;
    let length = end_of_writes(operations).unwrap_or(0).max(old_length);
    // The changed bytes by their index, so that the string is written only once.
    let mut changed = BTreeMap::new();
    let mut is_touched = false;
    let mut replies = Vec::with_capacity(operations.len());
    for &(field, operation) in operations {
        let start = (field.offset / 8) as usize;
        let range = start..(field.offset + field.width).div_ceil(8) as usize;
        let mut bytes = [0; MAX_FIELD_BYTES];
        let old = stored::part(slot, range.clone())?;
        bytes[..old.len()].copy_from_slice(&old);
        for (index, byte) in changed.range(range.clone()) {
            bytes[index - start] = *byte;
        }
        let before = bytes;
        let result = Field { offset: field.offset % 8, ..field }.apply(operation, &mut bytes);
        if bytes != before {
            changed.extend(range.zip(bytes));
        }
        let has_written = result.is_some() && !matches!(operation, Operation::Get);
        is_touched |= has_written && (length > old_length || bytes != before);
        replies.push(result.map_or(Reply::Null, Reply::Integer));
    }
    if length > old_length || !changed.is_empty() {
        let patches =
            changed.iter().map(|(index, byte)| Patch { offset: *index, bytes: vec![*byte].into() });
        stored::patch(slot, length, &Vec::from_iter(patches))?;
    }
    slot.is_touched = is_touched;
    Ok(Reply::Array(replies))
}

impl Field {
    fn parse(kind: &[u8], offset: &[u8]) -> Result<Self, Error> {
        let width = kind.get(1..).and_then(|width| parse_integer(width).ok());
        let (is_signed, width) = match (kind.first(), width) {
            (Some(b'i'), Some(width @ 1..=64)) => (true, width.unsigned_abs()),
            (Some(b'u'), Some(width @ 1..=63)) => (false, width.unsigned_abs()),
            _ => {
                return Err(Error::fixed(
                    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not \
                     supported but i64 is.",
                ));
            }
        };
        let offset = match offset {
            [b'#', index @ ..] => parse_offset(index, width)?,
            bits => parse_offset(bits, 1)?,
        };
        Ok(Self { is_signed, width, offset })
    }

    /// Returns the operation's result, or nothing if its number was refused.
    fn apply(self, operation: Operation, value: &mut [u8]) -> Option<i64> {
        let before = self.read(value);
        match operation {
            Operation::Get => Some(before),
            Operation::Set(number, overflow) => {
                // For an unsigned field, Redis takes a negative number as a very large one.
                let wide = if self.is_signed { number.into() } else { (number as u64).into() };
                self.write(value, wide, overflow).map(|_| before)
            }
            Operation::Add(increment, overflow) => {
                self.write(value, i128::from(before) + i128::from(increment), overflow)
            }
        }
    }

    fn read(self, value: &[u8]) -> i64 {
        let sign = -i64::from(self.is_signed && bit_at(value, self.offset));
        let offsets = self.offset..self.offset + self.width;
        offsets.fold(sign, |number, offset| (number << 1) | i64::from(bit_at(value, offset)))
    }

    /// Returns what the field now holds, or nothing if the number was refused.
    fn write(self, value: &mut [u8], number: i128, overflow: Overflow) -> Option<i64> {
        let min = if self.is_signed { -1 << (self.width - 1) } else { 0 };
        let fitted = number.clamp(min, min + (1 << self.width) - 1);
        if overflow == Overflow::Fail && fitted != number {
            return None;
        }
        let bits = if overflow == Overflow::Saturate { fitted } else { number };
        for (place, offset) in (self.offset..self.offset + self.width).rev().enumerate() {
            put_bit(value, offset, (bits >> place) & 1 == 1);
        }
        Some(self.read(value))
    }
}
