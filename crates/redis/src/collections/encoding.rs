//! Reads and writes the elements of an encoded collection.

use std::cmp::Ordering;

use bytes::Bytes;

use crate::Kind;

/// The content of an element. The parts that its type does not have are empty or zero.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item<'a> {
    /// A hash's field, a set's member or a list's element.
    pub(super) name: &'a [u8],
    pub(super) value: &'a [u8],
    pub(super) score: f64,
}

impl<'a> Item<'a> {
    pub(super) fn plain(name: &'a [u8]) -> Self {
        Self { name, value: &[], score: 0.0 }
    }

    pub(super) fn field(name: &'a [u8], value: &'a [u8]) -> Self {
        Self { name, value, score: 0.0 }
    }

    pub(super) fn scored(name: &'a [u8], score: f64) -> Self {
        Self { name, value: &[], score }
    }

    /// The order of a set or a sorted set.
    pub(super) fn order(&self, other: &Self, kind: Kind) -> Ordering {
        if kind != Kind::SortedSet {
            return member_order(self.name, other.name);
        }
        let by_score = stored_score(self.score).total_cmp(&stored_score(other.score));
        by_score.then_with(|| self.name.cmp(other.name))
    }

    pub(super) fn size(&self, kind: Kind) -> usize {
        let string = |bytes: &[u8]| number_size(bytes.len()) + bytes.len();
        match kind {
            Kind::Hash => string(self.name) + string(self.value),
            Kind::SortedSet => string(self.name) + size_of::<f64>(),
            _ => string(self.name),
        }
    }

    pub(super) fn write(&self, kind: Kind, out: &mut Vec<u8>) {
        write_string(self.name, out);
        match kind {
            Kind::Hash => write_string(self.value, out),
            Kind::SortedSet => out.extend_from_slice(&stored_score(self.score).to_le_bytes()),
            _ => {}
        }
    }
}

/// An element, and its offsets in the encoded value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Element<'a> {
    pub(super) item: Item<'a>,
    pub(super) start: usize,
    pub(super) end: usize,
}

/// The elements of an encoded value. They end early at malformed bytes.
#[derive(Clone, Debug)]
pub(super) struct Elements<'a> {
    kind: Kind,
    rest: &'a [u8],
    size: usize,
}

impl<'a> Elements<'a> {
    /// The stated number of elements, and the elements; `None` if that number is impossible.
    pub(super) fn open(kind: Kind, bytes: &'a [u8]) -> Option<(usize, Self)> {
        let mut rest = bytes;
        let count = match bytes {
            [] => 0,
            _ => read_number(&mut rest).filter(|count| (1..=rest.len()).contains(count))?,
        };
        Some((count, Self::at(kind, bytes, bytes.len() - rest.len())))
    }

    /// The elements from this offset on.
    pub(super) fn at(kind: Kind, bytes: &'a [u8], offset: usize) -> Self {
        Self { kind, rest: &bytes[offset..], size: bytes.len() }
    }

    /// The offset of the next element.
    pub(super) fn offset(&self) -> usize {
        self.size - self.rest.len()
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        let (start, mut rest) = (self.offset(), self.rest);
        let mut item = Item::plain(read_string(&mut rest)?);
        match self.kind {
            Kind::Hash => item.value = read_string(&mut rest)?,
            Kind::SortedSet => {
                let (score, tail) = rest.split_first_chunk()?;
                (item.score, rest) = (f64::from_le_bytes(*score), tail);
            }
            _ => {}
        }
        self.rest = rest;
        Some(Element { item, start, end: self.offset() })
    }
}

/// Encodes items that are in the order of their type.
pub(super) fn encode(kind: Kind, items: &[Item<'_>]) -> Bytes {
    let body_size = items.iter().map(|item| item.size(kind)).sum::<usize>();
    let mut out = Vec::with_capacity(header_size(items.len()) + body_size);
    write_header(items.len(), &mut out);
    for item in items {
        item.write(kind, &mut out);
    }
    out.into()
}

/// The order of a set's members.
pub(super) fn member_order(left: &[u8], right: &[u8]) -> Ordering {
    let by_length = || left.len().cmp(&right.len()).then_with(|| left.cmp(right));
    match (left.starts_with(b"-"), right.starts_with(b"-")) {
        (true, true) => by_length().reverse(),
        (true, false) => Ordering::Less,
        (false, true) => Ordering::Greater,
        (false, false) => by_length(),
    }
}

/// Turns negative zero into zero, as Redis does in a small sorted set.
pub(super) fn stored_score(score: f64) -> f64 {
    if score == 0.0 { 0.0 } else { score }
}

pub(super) fn header_size(count: usize) -> usize {
    if count == 0 { 0 } else { number_size(count) }
}

pub(super) fn write_header(count: usize, out: &mut Vec<u8>) {
    if count > 0 {
        write_number(count, out);
    }
}

fn number_size(number: usize) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

fn write_number(mut number: usize, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn write_string(bytes: &[u8], out: &mut Vec<u8>) {
    write_number(bytes.len(), out);
    out.extend_from_slice(bytes);
}

/// Reads a number of at most five bytes, which is more than any value needs.
#[inline]
fn read_number(bytes: &mut &[u8]) -> Option<usize> {
    let (mut number, mut shift) = (0u64, 0);
    loop {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        match (byte, shift) {
            (0, 1..) | (0x80.., 28) => return None,
            (..0x80, _) => return usize::try_from(number).ok(),
            _ => shift += 7,
        }
    }
}

#[inline]
fn read_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = read_number(bytes)?;
    bytes.split_off(..length)
}
