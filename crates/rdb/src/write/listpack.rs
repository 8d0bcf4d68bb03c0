//! Writes the listpacks that hold the entries of a stream.

use super::primitives::put_length;

const HEADER_BYTES: usize = 6;
const TERMINATOR: u8 = 0xff;
/// The sizes of items that older servers state in one more byte than newer ones do. Neither kind of
/// server reads the other's form, and no form fits both.
const DISPUTED_SIZES: [usize; 3] = [(1 << 14) - 1, (1 << 21) - 1, (1 << 28) - 1];

/// Consecutive items.
#[derive(Debug)]
pub(super) struct Items {
    bytes: Vec<u8>,
    count: usize,
    has_short_sizes: bool,
    pub(super) has_disputed_size: bool,
}

impl Items {
    pub(super) fn new(has_short_sizes: bool) -> Self {
        Self { bytes: Vec::new(), count: 0, has_short_sizes, has_disputed_size: false }
    }

    pub(super) fn size(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn integer(&mut self, number: i64) {
        let start = self.bytes.len();
        if let Ok(small @ ..=0x7f) = u8::try_from(number) {
            self.bytes.push(small);
        } else if let Ok(number) = i16::try_from(number) {
            self.bytes.push(0xf1);
            self.bytes.extend_from_slice(&number.to_le_bytes());
        } else {
            self.bytes.push(0xf4);
            self.bytes.extend_from_slice(&number.to_le_bytes());
        }
        self.end_item(start);
    }

    pub(super) fn string(&mut self, string: &[u8]) {
        let start = self.bytes.len();
        let length = u32::try_from(string.len()).expect("a string is shorter than 4 GiB");
        if length < 1 << 6 {
            self.bytes.push(0x80 | length as u8);
        } else if length < 1 << 12 {
            self.bytes.extend_from_slice(&(0xe000 | length as u16).to_be_bytes());
        } else {
            self.bytes.push(0xf0);
            self.bytes.extend_from_slice(&length.to_le_bytes());
        }
        self.bytes.extend_from_slice(string);
        self.end_item(start);
    }

    /// Appends the item's size in groups of 7 bits.
    fn end_item(&mut self, start: usize) {
        let size = self.bytes.len() - start;
        let is_disputed = DISPUTED_SIZES.contains(&size);
        self.has_disputed_size |= is_disputed;
        let groups = size.ilog2() / 7 + 1 + u32::from(is_disputed && !self.has_short_sizes);
        self.bytes.push((size >> (7 * (groups - 1))) as u8);
        for group in (0..groups - 1).rev() {
            self.bytes.push((size >> (7 * group)) as u8 | 0x80);
        }
        self.count += 1;
    }
}

/// Writes a string that is one listpack of all these items.
pub(super) fn put_listpack(out: &mut Vec<u8>, parts: &[&Items]) {
    let size = HEADER_BYTES + parts.iter().map(|items| items.size()).sum::<usize>() + 1;
    let size = u32::try_from(size).expect("an entry is smaller than 4 GiB");
    let count: usize = parts.iter().map(|items| items.count).sum();
    put_length(out, size.into());
    out.extend_from_slice(&size.to_le_bytes());
    out.extend_from_slice(&u16::try_from(count).unwrap_or(u16::MAX).to_le_bytes());
    for items in parts {
        out.extend_from_slice(&items.bytes);
    }
    out.push(TERMINATOR);
}
