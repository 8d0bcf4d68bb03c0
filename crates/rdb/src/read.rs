//! Reads a file item by item. `read/value.rs` decodes the values.

mod foreign;
mod input;
mod node;
mod output;
mod payload;
mod stream;
mod text;
mod value;

use std::fmt;
use std::io::Read;
use std::ops::ControlFlow;

use bytes::Bytes;

use crate::format::{FIRST_VALKEY_VERSION, opcode, version_of};
use crate::{Element, Error, Kind};
use input::Input;
pub use output::Outcome;
use output::Output;
pub use payload::Payload;
use text::Text;
use value::Encoding;

/// The most that is kept of a key or an auxiliary field.
const MAX_NAME_BYTES: usize = 64 << 10;
const FIRST_VERSION_WITH_CHECKSUM: u16 = 5;
/// A snapshot that was sent without a disk ends with this many random hexadecimal digits.
const END_MARK_BYTES: usize = 40;

/// Reads an RDB file or a replica's snapshot. It buffers its source.
pub struct Reader<R> {
    input: Input<R>,
    version: u16,
    database: u32,
    /// The encoding of the last key's value, until that is read.
    unread: Option<Encoding>,
    is_finished: bool,
}

/// A part of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Item {
    /// A fact about the snapshot, such as `redis-ver` or `repl-offset`.
    Aux {
        /// Its name.
        name: Bytes,
        /// The first 64 KiB of its value. A number is decimal text.
        value: Bytes,
    },
    /// A key, whose value [`Reader::read_value`] reads.
    Key {
        /// The key.
        key: Key,
        /// The type of its value.
        kind: Kind,
    },
    /// A key with a module's type or an array, whose value was skipped.
    Foreign {
        /// The key.
        key: Key,
        /// The name that `TYPE` returns for it.
        type_name: String,
    },
    /// A library of functions, which was skipped.
    Library {
        /// Its name.
        name: String,
    },
    /// Data that a module keeps outside keys, which was skipped.
    ModuleData {
        /// The name of the module's type.
        module: String,
    },
}

/// A key in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Key {
    /// The number of its database.
    pub database: u32,
    /// The first 64 KiB of its name.
    pub name: Bytes,
    /// The length of its whole name.
    pub name_bytes: u64,
    /// When it expires, in milliseconds since the Unix epoch. That may be in the past.
    pub expires_at_ms: Option<u64>,
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// [`Error::NotRdb`], or the source fails.
    pub fn new(source: R) -> Result<Self, Error> {
        let mut input = Input::of_file(source);
        let version = match input.array() {
            Ok(header) => version_of(&header).ok_or(Error::NotRdb)?,
            Err(Error::Truncated) => return Err(Error::NotRdb),
            Err(error) => return Err(error),
        };
        Ok(Self { input, version, database: 0, unread: None, is_finished: false })
    }

    /// The next item. It skips the last key's value, unless that was read. `None` means that the
    /// checksum is right, or was switched off, and that the source has ended.
    ///
    /// # Errors
    /// The source fails, or is not an intact file.
    pub fn next_item(&mut self) -> Result<Option<Item>, Error> {
        if let Some(encoding) = self.unread.take() {
            encoding.read(&mut self.input, &mut Output::closed())?;
        }
        let mut expires_at_ms = None;
        while !self.is_finished {
            let input = &mut self.input;
            match input.byte()? {
                opcode::END => self.finish()?,
                opcode::SELECT => {
                    self.database = u32::try_from(input.length()?)
                        .map_err(|_| Error::Corrupt("the number of a database is too high"))?;
                }
                opcode::EXPIRY_MS => expires_at_ms = Some(input.time()?),
                opcode::EXPIRY_SECONDS => {
                    expires_at_ms = Some(u64::from(u32::from_le_bytes(input.array()?)) * 1000);
                }
                opcode::RESIZE => input.skip_lengths(2)?,
                opcode::SLOT_INFO => input.skip_lengths(3)?,
                opcode::IDLE => input.skip_lengths(1)?,
                opcode::FREQUENCY => input.skip(1)?,
                opcode::KEY_METADATA if self.version >= FIRST_VALKEY_VERSION => {
                    foreign::skip_slot_migration(input)?;
                }
                opcode::KEY_METADATA => foreign::skip_key_metadata(input)?,
                opcode::AUX => {
                    let name = Text::open(input)?.start(MAX_NAME_BYTES)?;
                    let value = Text::open(input)?.start(MAX_NAME_BYTES)?;
                    return Ok(Some(Item::Aux { name, value }));
                }
                opcode::LIBRARY => {
                    return Ok(Some(Item::Library { name: foreign::skip_library(input)? }));
                }
                opcode::MODULE_DATA => {
                    return Ok(Some(Item::ModuleData { module: foreign::skip_module(input)? }));
                }
                code => return self.read_key(code, expires_at_ms).map(Some),
            }
        }
        Ok(None)
    }

    /// Passes the elements of the last key's value to `visit`, until that breaks or an element
    /// exceeds `element_bytes`. The limit applies to each string of a collection, and to the sum
    /// of a stream entry. Either way, [`next_item`](Self::next_item) can follow.
    ///
    /// # Errors
    /// The source fails, or the value is corrupt. Some elements may have been visited.
    ///
    /// # Panics
    /// Unless the last item was an [`Item::Key`] whose value has not been read.
    pub fn read_value(
        &mut self,
        element_bytes: usize,
        mut visit: impl FnMut(Element) -> ControlFlow<()>,
    ) -> Result<Outcome, Error> {
        let encoding = self.unread.take().expect("a value follows its key, and is read once");
        let mut output = Output::new(element_bytes, &mut visit);
        encoding.read(&mut self.input, &mut output)?;
        Ok(output.outcome())
    }

    fn read_key(&mut self, code: u8, expires_at_ms: Option<u64>) -> Result<Item, Error> {
        let encoding = Encoding::of(code, self.version);
        if encoding.is_none() && !foreign::is_value(code, self.version) {
            return Err(Error::UnknownType { code, version: self.version });
        }
        let name = Text::open(&mut self.input)?;
        let name_bytes = name.remaining();
        let name = name.start(MAX_NAME_BYTES)?;
        let key = Key { database: self.database, name, name_bytes, expires_at_ms };
        self.unread = encoding;
        Ok(match encoding {
            Some(encoding) => Item::Key { key, kind: encoding.kind() },
            None => Item::Foreign { key, type_name: foreign::skip_value(&mut self.input, code)? },
        })
    }

    fn finish(&mut self) -> Result<(), Error> {
        if self.version >= FIRST_VERSION_WITH_CHECKSUM {
            let computed = self.input.take_checksum();
            let stated = u64::from_le_bytes(self.input.array()?);
            // A server with `rdbchecksum no` writes zero.
            if stated != 0 && stated != computed {
                return Err(Error::Checksum);
            }
        }
        if !self.input.is_at_end()? {
            // `redis-cli --rdb -` cannot remove the mark from its output.
            let is_marked = match self.input.array::<END_MARK_BYTES>() {
                Ok(mark) => mark.iter().all(u8::is_ascii_hexdigit),
                Err(Error::Truncated) => false,
                Err(error) => return Err(error),
            };
            if !is_marked || !self.input.is_at_end()? {
                return Err(Error::TrailingData);
            }
        }
        self.is_finished = true;
        Ok(())
    }
}

impl<R> fmt::Debug for Reader<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("version", &self.version).finish_non_exhaustive()
    }
}
