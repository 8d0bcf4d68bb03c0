//! The compact containers that are stored as one string: listpacks, ziplists and intsets.

use std::io::Read;

use bytes::Bytes;

use super::input::Input;
use super::output::Output;
use super::text::Text;
use crate::{Element, Error};

const TERMINATOR: u8 = 0xff;
/// A header has this count if the node has too many items for it.
const UNCOUNTED: u64 = 0xffff;
const UNKNOWN_ITEM: Error = Error::Corrupt("a packed item has an unknown encoding");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    Listpack,
    Ziplist,
    Intset,
}

/// An item of a node. Strings that look like integers are stored as those.
pub(super) enum Packed {
    Integer(i64),
    String(Bytes),
}

/// Why a node is not read to its end.
pub(super) enum Halt {
    /// The output takes no more elements.
    Closed,
    Failed(Error),
}

pub(super) struct Node<'a, 'o, R> {
    text: Text<'a, R>,
    output: &'a mut Output<'o>,
    layout: Layout,
    /// The size of each item of an intset.
    width: u32,
    stated_count: u64,
    count: u64,
    /// Whether strings are passed over, whatever their size, and returned empty.
    pub(super) is_discarding: bool,
}

/// Reads one node with `read_items`, which must call [`Node::next`] until that returns `None`.
pub(super) fn read<R: Read>(
    input: &mut Input<R>,
    output: &mut Output<'_>,
    layout: Layout,
    read_items: impl FnOnce(&mut Node<'_, '_, R>) -> Result<(), Halt>,
) -> Result<(), Error> {
    let text = Text::open(input)?;
    if !output.is_open() {
        return text.skip_rest();
    }
    let mut node =
        Node { text, output, layout, width: 0, stated_count: 0, count: 0, is_discarding: false };
    node.read_header()?;
    match read_items(&mut node) {
        Ok(()) if node.stated_count == node.count => node.text.finish(),
        Ok(()) if node.stated_count == UNCOUNTED => node.text.finish(),
        Ok(()) => Err(Error::Corrupt("a node has another number of items than it states")),
        Err(Halt::Closed) => node.text.skip_rest(),
        Err(Halt::Failed(error)) => Err(error),
    }
}

impl<R: Read> Node<'_, '_, R> {
    fn read_header(&mut self) -> Result<(), Error> {
        let text = &mut self.text;
        let size = text.remaining();
        let first = u32::from_le_bytes(text.array()?);
        if self.layout == Layout::Intset {
            self.width = first;
            self.stated_count = u32::from_le_bytes(text.array()?).into();
            return Ok(());
        }
        if u64::from(first) != size {
            return Err(Error::Corrupt("a node has another size than it states"));
        }
        if self.layout == Layout::Ziplist {
            // The offset of the last item.
            text.array::<4>()?;
        }
        self.stated_count = u16::from_le_bytes(text.array()?).into();
        Ok(())
    }

    /// The next item, or `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Packed>, Halt> {
        let item = match self.layout {
            Layout::Intset if self.count == self.stated_count => return Ok(None),
            Layout::Intset => Packed::Integer(match self.width {
                2 => self.signed::<2>()?,
                4 => self.signed::<4>()?,
                8 => self.signed::<8>()?,
                _ => return Err(UNKNOWN_ITEM.into()),
            }),
            layout => match self.text.byte()? {
                TERMINATOR => return Ok(None),
                first if layout == Layout::Listpack => self.listpack_item(first)?,
                first => self.ziplist_item(first)?,
            },
        };
        self.count += 1;
        Ok(Some(item))
    }

    /// The next item, which must exist.
    pub(super) fn item(&mut self) -> Result<Packed, Halt> {
        Ok(self.next()?.ok_or(Error::Corrupt("a node ends within an element"))?)
    }

    pub(super) fn integer(&mut self) -> Result<i64, Halt> {
        Ok(self.item()?.into_integer()?)
    }

    pub(super) fn emit(&mut self, element: Element) -> Result<(), Halt> {
        self.output.emit(element);
        if self.output.is_open() { Ok(()) } else { Err(Halt::Closed) }
    }

    /// Checks the size of an element.
    pub(super) fn admit(&mut self, bytes: u64) -> Result<(), Halt> {
        if self.output.admit(bytes) { Ok(()) } else { Err(Halt::Closed) }
    }

    fn listpack_item(&mut self, first: u8) -> Result<Packed, Halt> {
        let before = self.text.remaining() + 1;
        let item = match first {
            0x00..=0x7f => Packed::Integer(first.into()),
            0x80..=0xbf => self.string((first & 0x3f).into())?,
            0xc0..=0xdf => {
                // The shifts extend the sign of 13 bits.
                let bits = i16::from_be_bytes([first, self.text.byte()?]);
                Packed::Integer((bits << 3 >> 3).into())
            }
            0xe0..=0xef => {
                let length = u16::from_be_bytes([first & 0x0f, self.text.byte()?]);
                self.string(length.into())?
            }
            0xf0 => {
                let length = u32::from_le_bytes(self.text.array()?);
                self.string(length)?
            }
            0xf1 => Packed::Integer(self.signed::<2>()?),
            0xf2 => Packed::Integer(self.signed::<3>()?),
            0xf3 => Packed::Integer(self.signed::<4>()?),
            0xf4 => Packed::Integer(self.signed::<8>()?),
            _ => return Err(UNKNOWN_ITEM.into()),
        };
        self.check_back_length(before - self.text.remaining())?;
        Ok(item)
    }

    /// An item ends with its size, in groups of 7 bits. Servers disagree on whether the sizes at
    /// the boundaries have a leading zero, so this reads groups until they add up.
    fn check_back_length(&mut self, size: u64) -> Result<(), Error> {
        let mut stated = 0;
        for _ in 0..5 {
            stated = stated << 7 | u64::from(self.text.byte()? & 0x7f);
            if stated == size {
                return Ok(());
            }
        }
        Err(Error::Corrupt("a packed item has another size than it states"))
    }

    /// An item starts with the size of the one before it, in one byte or in five.
    fn ziplist_item(&mut self, first: u8) -> Result<Packed, Halt> {
        if first == 0xfe {
            self.text.array::<4>()?;
        }
        let encoding = self.text.byte()?;
        Ok(match encoding {
            0x00..=0x3f => self.string(encoding.into())?,
            0x40..=0x7f => {
                let length = u16::from_be_bytes([encoding & 0x3f, self.text.byte()?]);
                self.string(length.into())?
            }
            0x80 => {
                let length = u32::from_be_bytes(self.text.array()?);
                self.string(length)?
            }
            0xc0 => Packed::Integer(self.signed::<2>()?),
            0xd0 => Packed::Integer(self.signed::<4>()?),
            0xe0 => Packed::Integer(self.signed::<8>()?),
            0xf0 => Packed::Integer(self.signed::<3>()?),
            0xf1..=0xfd => Packed::Integer((encoding - 0xf1).into()),
            0xfe => Packed::Integer(self.signed::<1>()?),
            _ => return Err(UNKNOWN_ITEM.into()),
        })
    }

    fn string(&mut self, length: u32) -> Result<Packed, Halt> {
        self.text.check_length(length.into())?;
        if self.is_discarding {
            self.text.discard(length.into())?;
            return Ok(Packed::String(Bytes::new()));
        }
        self.admit(length.into())?;
        Ok(Packed::String(self.text.bytes(length as usize)?))
    }

    /// A little-endian integer of `N` bytes.
    fn signed<const N: usize>(&mut self) -> Result<i64, Error> {
        let mut bytes = [0; 8];
        bytes[8 - N..].copy_from_slice(&self.text.array::<N>()?);
        Ok(i64::from_le_bytes(bytes) >> (8 * (8 - N)))
    }
}

impl Packed {
    pub(super) fn into_bytes(self) -> Bytes {
        match self {
            Self::Integer(number) => number.to_string().into(),
            Self::String(bytes) => bytes,
        }
    }

    pub(super) fn into_integer(self) -> Result<i64, Error> {
        match self {
            Self::Integer(number) => Ok(number),
            Self::String(_) => Err(Error::Corrupt("a string stands in place of a number")),
        }
    }
}

impl From<Error> for Halt {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}
