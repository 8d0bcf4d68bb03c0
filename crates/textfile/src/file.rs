//! Opens a file, and strips its compression and encoding layers. `start.rs` detects them.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::containers::{TAR_HEADER, may_be_tar};
use crate::convert::Converted;
use crate::frames::Frames;
use crate::members::Members;
use crate::start::{SNIFF_BYTES, Start};
use crate::{Encoding, Error};

const BUFFER: usize = 64 * 1024;
/// How far to look for the end of a skippable zstd frame at the start of a file.
const LOOKAHEAD: usize = 16 << 20;

type Source = Box<dyn BufRead + Send>;

/// A file's text, decompressed and converted to UTF-8, without a byte-order mark.
pub struct TextFile {
    text: Source,
    length: Option<u64>,
    position: Position,
}

/// A shared count of the bytes read from a file, for progress displays.
#[derive(Clone, Debug, Default)]
pub struct Position(Arc<AtomicU64>);

impl Position {
    /// The number of bytes read from the file, before decompression.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl TextFile {
    /// Opens a file.
    ///
    /// # Errors
    /// [`Error::Io`], and those of [`TextFile::new`].
    pub fn open(path: &Path, encoding: Encoding) -> Result<Self, Error> {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            return Err(io::Error::from(io::ErrorKind::IsADirectory).into());
        }
        let length = metadata.is_file().then_some(metadata.len());
        Ok(Self { length, ..Self::new(file, encoding)? })
    }

    /// Reads text from any source, such as standard input. Blocks until the first few bytes arrive.
    ///
    /// # Errors
    /// [`Error::Io`], [`Error::Compressed`], [`Error::Archive`], [`Error::Container`] and
    /// [`Error::Utf32`].
    pub fn new(source: impl Read + Send + 'static, encoding: Encoding) -> Result<Self, Error> {
        let position = Position::default();
        let source = Counted { source, position: position.clone() };
        let source: Source = Box::new(BufReader::with_capacity(BUFFER, source));
        let text = if encoding == Encoding::Bytes { source } else { text(source, encoding)? };
        Ok(Self { text, length: None, position })
    }

    /// Peeks at up to `length` bytes at the start of the text, without consuming them.
    ///
    /// # Errors
    /// If the input cannot be read.
    pub fn head(&mut self, length: usize) -> io::Result<Vec<u8>> {
        self.head_until(length, |_| false)
    }

    /// Like [`head`](Self::head), but stops waiting as soon as `suffices` returns true, because a
    /// pipe may be slow.
    ///
    /// # Errors
    /// If the input cannot be read.
    pub fn head_until(
        &mut self,
        length: usize,
        suffices: impl Fn(&[u8]) -> bool,
    ) -> io::Result<Vec<u8>> {
        let mut head = first(&mut self.text, |head| head.len() >= length || suffices(head))?;
        let rest = std::mem::replace(&mut self.text, Box::new(io::empty()));
        self.text = Box::new(Cursor::new(head.clone()).chain(rest));
        head.truncate(length);
        Ok(head)
    }

    /// Converts each carriage return to a newline, for files with CR line endings
    /// ([`has_old_line_ends`]).
    #[must_use]
    pub fn with_newlines(self) -> Self {
        Self { text: buffered(Newlines(self.text)), ..self }
    }

    /// The size of the file in bytes, before decompression; `None` unless it is a regular file.
    #[must_use]
    pub fn length(&self) -> Option<u64> {
        self.length
    }

    /// Returns a live count of the bytes read.
    #[must_use]
    pub fn position(&self) -> Position {
        self.position.clone()
    }
}

/// Whether lines end with a lone carriage return, as on classic Mac OS and in some spreadsheets:
/// the text has a carriage return and no newline.
#[must_use]
pub fn has_old_line_ends(text: &[u8]) -> bool {
    text.contains(&b'\r') && !text.contains(&b'\n')
}

/// Reads a small file that must be valid text throughout, such as a configuration file.
///
/// # Errors
/// Those of [`TextFile::open`], [`Error::NotText`], and [`Error::TooLong`] if it has more than
/// `longest` bytes.
pub fn read_to_string(path: &Path, longest: u64) -> Result<String, Error> {
    let mut bytes = Vec::new();
    TextFile::open(path, Encoding::Detect)?
        .take(longest.saturating_add(1))
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > longest {
        return Err(Error::TooLong { longest });
    }
    String::from_utf8(bytes).map_err(|error| {
        let text = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        Error::NotText { line: text.iter().filter(|byte| **byte == b'\n').count() + 1 }
    })
}

/// Decompresses the source, then decodes it.
fn text(source: Source, encoding: Encoding) -> Result<Source, Error> {
    let (start, source) = sniff(source)?;
    let (start, source) = match start {
        Start::Gzip => sniff(buffered(Members::new(source)))?,
        Start::Zstd => sniff(buffered(Frames::new(source)))?,
        _ => (start, source),
    };
    Ok(match (start, encoding) {
        (Start::Gzip, _) => {
            return Err(Error::Compressed { with: "gzip, twice", unpack: "gzip -d" });
        }
        (Start::Zstd | Start::Skippable, _) => {
            return Err(Error::Compressed { with: "zstd, twice", unpack: "zstd -d" });
        }
        (Start::Marked(found, length), _) => {
            let mut source = source;
            io::copy(&mut source.by_ref().take(length as u64), &mut io::sink())?;
            if start.is_utf8() { source } else { buffered(Converted::new(source, found)) }
        }
        (Start::Plain, Encoding::Named(named)) => buffered(Converted::new(source, named)),
        (Start::Plain, _) => source,
    })
}

/// Classifies the first bytes, and returns the source with them unconsumed.
fn sniff(mut source: Source) -> Result<(Start, Source), Error> {
    // One complete line is enough, unless it may be UTF-16, which has NUL bytes and may start with
    // an empty line.
    let is_line = |first: &[u8]| first.len() > 1 && first.ends_with(b"\n") && !first.contains(&0);
    let needed = |first: &[u8]| if may_be_tar(first) { TAR_HEADER } else { SNIFF_BYTES };
    let mut first = first(&mut source, |first| first.len() >= needed(first) || is_line(first))?;
    let start = match Start::of(&first)? {
        Start::Skippable => after_skippable(&mut first, &mut source)?,
        start => start,
    };
    Ok((start, Box::new(Cursor::new(first).chain(source))))
}

/// Distinguishes zstd that starts with a skippable frame, as `pzstd` writes it, from text that
/// starts with the same four bytes. Appends the bytes that it reads to `head`.
fn after_skippable(head: &mut Vec<u8>, source: &mut Source) -> Result<Start, Error> {
    let Some(&[a, b, c, d]) = head.get(4..8) else { return Ok(Start::Plain) };
    let end = (u32::from_le_bytes([a, b, c, d]) as usize).saturating_add(8);
    if end > LOOKAHEAD {
        // In text, the length's highest byte would be a tab or above.
        return Ok(if d < b'\t' { Start::Zstd } else { Start::Plain });
    }
    let missing = (end + 4).saturating_sub(head.len());
    head.extend(first(source, |more| more.len() >= missing)?);
    Ok(match head.get(end..).map(Start::of).transpose()? {
        Some(Start::Zstd | Start::Skippable) => Start::Zstd,
        _ => Start::Plain,
    })
}

/// Reads the available bytes repeatedly, until `suffices` returns true or the input ends.
fn first(source: &mut Source, suffices: impl Fn(&[u8]) -> bool) -> io::Result<Vec<u8>> {
    let mut first = Vec::new();
    while !suffices(&first) {
        let read = match source.fill_buf() {
            Ok(bytes) => {
                first.extend_from_slice(bytes);
                bytes.len()
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        source.consume(read);
        if read == 0 {
            break;
        }
    }
    Ok(first)
}

fn buffered(source: impl Read + Send + 'static) -> Source {
    Box::new(BufReader::with_capacity(BUFFER, source))
}

impl Read for TextFile {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.text.read(into)
    }
}

impl BufRead for TextFile {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.text.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        self.text.consume(count);
    }
}

impl std::fmt::Debug for TextFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TextFile")
            .field("length", &self.length)
            .field("position", &self.position)
            .finish()
    }
}

/// Counts the bytes read.
struct Counted<R> {
    source: R,
    position: Position,
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(into)?;
        self.position.0.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}

struct Newlines(Source);

impl Read for Newlines {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(into)?;
        into[..read].iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
        Ok(read)
    }
}

#[cfg(test)]
mod tests;
