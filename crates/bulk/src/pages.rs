//! The pages of one large value in temporary files, and their conversion to records.

use std::io::{self, Read, Seek, SeekFrom, Write};
use std::iter;

use kvorum_client::{Bytes, Root};
use kvorum_dump::{Expiry, Record, Value};
use kvorum_redis::paged::{self, Chunks, StringRoot};
use kvorum_redis::{Entry, Extent, Kind};
use tempfile::SpooledTempFile;

/// The size up to which each file stays in memory.
const MEMORY_BYTES: usize = 1 << 20;
/// The largest value that is a single record.
const WHOLE_BYTES: u64 = 1 << 20;
const PLACE_BYTES: u64 = 24;

/// The pages of a value by number, in files in `TMPDIR` that vanish with it. Calls block.
#[derive(Debug)]
pub struct PageFile {
    images: SpooledTempFile,
    /// For each page: its offset in `images`, its length, and its capacity, which is 0 if absent.
    places: SpooledTempFile,
    /// The end of the allocated part of `images`.
    end: u64,
    count: u32,
}

impl Default for PageFile {
    fn default() -> PageFile {
        let file = || SpooledTempFile::new(MEMORY_BYTES);
        PageFile { images: file(), places: file(), end: 0, count: 0 }
    }
}

impl PageFile {
    /// Adds or replaces a page, in any order.
    ///
    /// # Errors
    /// If a temporary file cannot be written.
    pub fn put(&mut self, number: u32, page: &[u8]) -> io::Result<()> {
        let length = page.len() as u64;
        let [mut offset, _, mut capacity] = self.place(number)?;
        if capacity < length.max(1) {
            // Doubling limits the space that a growing page leaves behind.
            capacity = length.max(2 * capacity).max(1);
            offset = self.end;
            self.end += capacity;
        }
        write_at(&mut self.images, offset, page)?;
        let place = [offset, length, capacity].map(u64::to_le_bytes);
        write_at(&mut self.places, u64::from(number) * PLACE_BYTES, place.as_flattened())?;
        self.count = self.count.max(number.saturating_add(1));
        Ok(())
    }

    /// The value as one record up to 1 MiB, and otherwise as [parts](kvorum_dump::Part).
    ///
    /// # Errors
    /// If its type is unknown. A missing or corrupt page gives an error as the last item.
    pub fn into_records(
        self,
        key: Bytes,
        root: &Root,
        expiry: Expiry,
    ) -> io::Result<impl Iterator<Item = io::Result<Record>> + use<>> {
        let extent = Extent::new(root.id, root.count);
        self.assemble(key, root.value_type.tag(), root.bytes.clone(), extent, expiry)
    }

    /// The same for the parts of a root.
    pub(crate) fn assemble(
        mut self,
        key: Bytes,
        tag: u8,
        root: Bytes,
        extent: Extent,
        expiry: Expiry,
    ) -> io::Result<impl Iterator<Item = io::Result<Record>> + use<>> {
        let kind = Kind::from_tag(tag).ok_or_else(|| io::Error::other("its type is unknown"))?;
        let string =
            StringRoot::decode(root.clone(), extent.count).filter(|_| kind == Kind::String);
        let flags = string.as_ref().map_or(0, |string| string.metadata.flags);
        let mut offset = 0;
        let mut entry = Entry::new(kind, root, None);
        entry.extent = Some(extent);
        let is_whole = paged::flat_bytes(&entry) <= WHOLE_BYTES;
        let mut remaining = Some(Chunks::new(&entry));
        let mut next = move || -> io::Result<Option<Bytes>> {
            let Some(mut chunks) = remaining.take() else { return Ok(None) };
            let mut page = |number| self.get(number).ok().flatten();
            if is_whole {
                return paged::flatten(&entry, &mut page).map(Some).map_err(io::Error::other);
            }
            if let Some(string) = &string {
                let start = offset;
                offset += WHOLE_BYTES as usize;
                let part = string.read(start..offset, |number| {
                    page(number).ok_or_else(|| io::Error::other("a page is missing"))
                })?;
                remaining = (offset < string.length()).then_some(chunks);
                return Ok(Some(part));
            }
            let chunk = chunks.next(&mut page).map_err(io::Error::other)?;
            let encoded =
                chunk.map(|chunk| chunk.encode()).transpose().map_err(io::Error::other)?;
            remaining = Some(chunks);
            Ok(encoded)
        };
        let mut encodings = iter::from_fn(move || next().transpose()).peekable();
        Ok((1..).map_while(move |number| {
            let encoded = encodings.next()?;
            let is_last = encodings.peek().is_none();
            Some(encoded.map(|bytes| {
                let mut value = Value::typed(tag, bytes, expiry);
                value.flags = flags;
                let value = if is_whole { value } else { value.into_part(number, is_last) };
                Record::new(key.clone(), vec![value])
            }))
        }))
    }

    /// One more than the highest page number.
    pub(crate) fn count(&self) -> u32 {
        self.count
    }

    pub(crate) fn get(&mut self, number: u32) -> io::Result<Option<Bytes>> {
        let [offset, length, 1..=u64::MAX] = self.place(number)? else { return Ok(None) };
        let mut page = vec![0; length as usize];
        read_at(&mut self.images, offset, &mut page)?;
        Ok(Some(page.into()))
    }

    fn place(&mut self, number: u32) -> io::Result<[u64; 3]> {
        let mut place = [[0_u8; 8]; 3];
        if number < self.count {
            read_at(&mut self.places, u64::from(number) * PLACE_BYTES, place.as_flattened_mut())?;
        }
        Ok(place.map(u64::from_le_bytes))
    }
}

fn read_at(file: &mut SpooledTempFile, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
    file.seek(SeekFrom::Start(offset)).and_then(|_| file.read_exact(bytes)).map_err(explained)
}

fn write_at(file: &mut SpooledTempFile, offset: u64, bytes: &[u8]) -> io::Result<()> {
    file.seek(SeekFrom::Start(offset)).and_then(|_| file.write_all(bytes)).map_err(explained)
}

pub(crate) fn explained(error: io::Error) -> io::Error {
    let why = format!("cannot use a temporary file: {error}; set TMPDIR to a directory with room");
    io::Error::new(error.kind(), why)
}
