//! Strings as arrays of bits. Bit 0 is the most significant bit of the first byte.

mod field;
#[cfg(test)]
mod tests;

use std::ops::{BitAnd, BitOr, BitXor};

use bytes::Bytes;

use super::stored::{self, Patch};
use crate::number::parse_integer;
use crate::paged::StringRoot;
use crate::strings::{REDIS_MAX_BYTES, clamp_range};
use crate::table::{Command, Keys};
use crate::{Entry, Error, Key, KeySet, Kind, Reply};

pub(crate) const COMMANDS: &[Command] = &[
    Command::write("setbit", 4, setbit, "Sets or clears a bit, and returns its old value.")
        .blind()
        .differs("The offset must be within the limit on a string's size."),
    Command::read("getbit", 3, getbit, "Returns a bit.").fast(),
    Command::read("bitcount", -2, bitcount, "Counts the set bits in a range."),
    Command::read("bitpos", -3, bitpos, "Finds the first set or clear bit in a range."),
    Command::write("bitfield", -2, field::bitfield, "Reads and changes integers of any width.")
        .blind_if(field::is_blind),
    Command::read("bitfield_ro", -2, field::bitfield_ro, "Reads integers of any width.").fast(),
    Command::gathered_write(
        "bitop",
        -4,
        Keys::range(2, -1, 1),
        bitop,
        "Stores the AND, OR, XOR or NOT of strings.",
    ),
];

const BAD_OFFSET: Error = Error::fixed("ERR bit offset is not an integer or out of range");

/// A long range is read in parts of this many bits. They stay in the processor's cache, and a
/// search reads none after its match.
const WINDOW_BITS: u64 = 8 * StringRoot::PAGE_BYTES as u64;

/// The bytes of a string that hold a range of bits.
struct Window {
    bytes: Bytes,
    /// The offset of their first bit in the string.
    start: u64,
    /// The range, relative to that.
    first: u64,
    last: u64,
}

impl Window {
    fn read(slot: &mut Key<'_>, first: u64, last: u64) -> Result<Self, Error> {
        let bytes = stored::part(slot, (first / 8) as usize..(last / 8) as usize + 1)?;
        let start = first - first % 8;
        Ok(Self { bytes, start, first: first - start, last: last - start })
    }

    fn count_ones(&self) -> usize {
        let Self { bytes, first, last, .. } = self;
        let (words, rest) = bytes.as_chunks();
        let words = words.iter().map(|word| u64::from_ne_bytes(*word));
        let words = words.chain(rest.iter().copied().map(u64::from));
        let in_bytes: usize = words.map(|word| word.count_ones() as usize).sum();
        let outside = (first & !7..*first).chain(last + 1..=last | 7);
        in_bytes - outside.filter(|&offset| bit_at(bytes, offset)).count()
    }

    /// The offset in the string of the first bit with this value.
    fn find(&self, wanted: bool) -> Option<u64> {
        const BLOCK_BYTES: usize = 32;

        let &Self { ref bytes, start, first, last } = self;
        // Looks at the bits of the first byte, and then at those from the next block with a match.
        let without_match = [if wanted { 0x00 } else { 0xff }; BLOCK_BYTES];
        let (blocks, _) = bytes[1..].as_chunks::<BLOCK_BYTES>();
        let skipped = blocks.iter().take_while(|block| **block == without_match).count();
        let later = 8 * (1 + skipped * BLOCK_BYTES) as u64..=last;
        let mut candidates = (first..=last.min(7)).chain(later);
        candidates.find(|&offset| bit_at(bytes, offset) == wanted).map(|offset| start + offset)
    }
}

/// Divides a range of bits into the first and last bit of each window.
fn windows(first: u64, last: u64) -> impl Iterator<Item = (u64, u64)> {
    (first / WINDOW_BITS..=last / WINDOW_BITS).map(move |number| {
        (first.max(number * WINDOW_BITS), last.min((number + 1) * WINDOW_BITS - 1))
    })
}

/// Parses an offset that counts in units of this many bits.
fn parse_offset(text: &[u8], unit: u64) -> Result<u64, Error> {
    let count = parse_integer(text).ok().and_then(|count| u64::try_from(count).ok());
    let offset = count.and_then(|count| count.checked_mul(unit));
    offset.filter(|offset| offset / 8 < REDIS_MAX_BYTES).ok_or(BAD_OFFSET)
}

/// Bits beyond the end are clear.
fn bit_at(value: &[u8], offset: u64) -> bool {
    value.get((offset / 8) as usize).is_some_and(|byte| byte & (0x80 >> (offset % 8)) != 0)
}

fn put_bit(value: &mut [u8], offset: u64, is_set: bool) {
    let (byte, mask) = (&mut value[(offset / 8) as usize], 0x80 >> (offset % 8));
    *byte = if is_set { *byte | mask } else { *byte & !mask };
}

fn setbit(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let offset = parse_offset(&args[2], 1)?;
    let (b"0" | b"1") = &args[3][..] else {
        return Err(Error::fixed("ERR bit is not an integer or out of range"));
    };
    let index = (offset / 8) as usize;
    let old = stored::part(slot, index..index + 1)?;
    let mut byte = [old.first().copied().unwrap_or(0)];
    put_bit(&mut byte, offset % 8, args[3] == "1");
    if byte[..] != old {
        stored::patch(slot, index + 1, &[Patch { offset: index, bytes: byte.to_vec().into() }])?;
    }
    Ok(Reply::Integer(bit_at(&old, offset % 8).into()))
}

fn getbit(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let offset = parse_offset(&args[2], 1)?;
    let window = Window::read(slot, offset, offset)?;
    Ok(Reply::Integer(bit_at(&window.bytes, window.first).into()))
}

fn bitcount(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let Some(length) = stored::length(slot)? else { return Ok(Reply::Integer(0)) };
    let (start, end) = match &args[2..] {
        [] => (0, -1),
        [start, end] | [start, end, _] => (parse_integer(start)?, parse_integer(end)?),
        _ => return Err(Error::SYNTAX),
    };
    if end < start && start < 0 {
        return Ok(Reply::Integer(0));
    }
    let Some((first, last)) = bit_range(length, start, end, parse_unit(args.get(4))?) else {
        return Ok(Reply::Integer(0));
    };
    let mut count = 0;
    for (first, last) in windows(first, last) {
        count += Window::read(slot, first, last)?.count_ones();
    }
    Ok(Reply::count(count))
}

fn bitpos(slot: &mut Key<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let wanted = match parse_integer(&args[2])? {
        bit @ (0 | 1) => bit == 1,
        _ => return Err(Error::fixed("ERR The bit argument must be 1 or 0.")),
    };
    let Some(length) = stored::length(slot)? else {
        return Ok(Reply::Integer(-i64::from(wanted)));
    };
    if args.len() > 6 {
        return Err(Error::SYNTAX);
    }
    let bound = |at: usize| args.get(at).map(|bound| parse_integer(bound)).transpose();
    let (start, unit, end) = (bound(3)?, parse_unit(args.get(5))?, bound(4)?);
    let Some((first, last)) = bit_range(length, start.unwrap_or(0), end.unwrap_or(-1), unit) else {
        return Ok(Reply::Integer(-1));
    };
    for (first, last) in windows(first, last) {
        if let Some(offset) = Window::read(slot, first, last)?.find(wanted) {
            return Ok(Reply::Integer(offset.cast_signed()));
        }
    }
    // Without an explicit end, the string goes on with clear bits.
    Ok(Reply::Integer(if !wanted && end.is_none() { (last + 1).cast_signed() } else { -1 }))
}

/// The number of bits that a bound of a range counts in.
fn parse_unit(word: Option<&Bytes>) -> Result<u64, Error> {
    match word {
        Some(word) if word.eq_ignore_ascii_case(b"bit") => Ok(1),
        Some(word) if !word.eq_ignore_ascii_case(b"byte") => Err(Error::SYNTAX),
        _ => Ok(8),
    }
}

/// The first and last bit of a range, unless it is empty.
fn bit_range(length: usize, start: i64, end: i64, unit: u64) -> Option<(u64, u64)> {
    let (first, last) = clamp_range(start, end, length as u64 * 8 / unit)?;
    Some((first * unit, (last + 1) * unit - 1))
}

/// Combines a source into the result, which is at least as long.
type Operation = fn(&mut [u8], &[u8]);

fn bitop(slots: &mut KeySet<'_>, args: &[Bytes]) -> Result<Reply, Error> {
    let (initial, combine): (u8, Operation) = match &args[1].to_ascii_lowercase()[..] {
        b"and" => (0xff, |result, source| apply(result, source, u8::bitand)),
        b"or" => (0, |result, source| apply(result, source, u8::bitor)),
        b"xor" => (0, |result, source| apply(result, source, u8::bitxor)),
        b"not" if args.len() == 4 => (0xff, |result, source| apply(result, source, u8::bitxor)),
        b"not" => {
            return Err(Error::fixed("ERR BITOP NOT must be called with a single source key."));
        }
        _ => return Err(Error::SYNTAX),
    };
    let mut shortest = usize::MAX;
    let mut longest = 0;
    for key in &args[3..] {
        let length = stored::length(slots.source(key))?.unwrap_or(0);
        shortest = shortest.min(length);
        longest = longest.max(length);
    }
    let destination = slots.get(&args[2]);
    if longest == 0 {
        destination.delete();
        return Ok(Reply::Integer(0));
    }
    if longest > destination.context().max_value_bytes {
        destination.budget().fit::<u8>(2 * longest)?;
    }
    // Shorter strings go on with zeros, and so does their AND.
    let mut result = vec![0; longest];
    result[..shortest].fill(initial);
    for key in &args[3..] {
        combine(&mut result, &stored::part(&mut slots.open(key), 0..longest)?);
    }
    let destination = slots.get(&args[2]);
    destination.set(Entry::new(Kind::String, result.into(), destination.default_expiry()))?;
    Ok(Reply::count(longest))
}

fn apply(result: &mut [u8], source: &[u8], operator: impl Fn(u8, u8) -> u8) {
    for (byte, &other) in result.iter_mut().zip(source) {
        *byte = operator(*byte, other);
    }
}
