//! Opens a file, and strips its compression and encoding layers. `start.rs` detects them.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use encoding_rs::UTF_8;
use flate2::bufread::MultiGzDecoder;

use crate::convert::Converted;
use crate::start::{SNIFF_BYTES, Start};
use crate::{Encoding, Error, zstd};

const BUFFER: usize = 64 * 1024;

type Source = Box<dyn BufRead + Send>;

/// A file's text, decompressed and converted to UTF-8, without a byte-order mark.
pub struct TextFile {
    text: Source,
    has_mark: bool,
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
    /// [`Error::Io`], [`Error::Compressed`], [`Error::Archive`], [`Error::Container`],
    /// [`Error::Utf32`] and [`Error::UnmarkedUtf16`].
    pub fn new(source: impl Read + Send + 'static, encoding: Encoding) -> Result<Self, Error> {
        let position = Position::default();
        let source = Counted { source, position: position.clone() };
        let source: Source = Box::new(BufReader::with_capacity(BUFFER, source));
        if encoding == Encoding::Bytes {
            return Ok(Self { text: source, has_mark: false, length: None, position });
        }
        let (start, source) = decompressed(source)?;
        let has_mark = matches!(start, Start::Marked(..));
        Ok(Self { text: decoded(source, start, encoding)?, has_mark, length: None, position })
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

    /// Whether a byte-order mark was removed from the start of the text.
    #[must_use]
    pub fn has_mark(&self) -> bool {
        self.has_mark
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

/// Removes one layer of compression, if there is any, and classifies the content.
fn decompressed(source: Source) -> Result<(Start, Source), Error> {
    let (start, source) = sniff(source)?;
    match start {
        Start::Gzip => sniff(buffered(MultiGzDecoder::new(source))),
        Start::Zstd => sniff(buffered(zstd::Decoder::new(source)?)),
        _ => Ok((start, source)),
    }
}

fn decoded(mut source: Source, start: Start, encoding: Encoding) -> Result<Source, Error> {
    match (start, encoding) {
        (Start::Gzip, _) => Err(Error::Compressed { with: "gzip, twice", unpack: "gzip -d" }),
        (Start::Zstd, _) => Err(Error::Compressed { with: "zstd, twice", unpack: "zstd -d" }),
        (Start::Marked(found, length), _) => {
            io::copy(&mut source.by_ref().take(length as u64), &mut io::sink())?;
            Ok(if found == UTF_8 { source } else { buffered(Converted::new(source, found)) })
        }
        (_, Encoding::Named(named)) => Ok(buffered(Converted::new(source, named))),
        (Start::Unmarked(likely), _) => {
            Err(Error::UnmarkedUtf16 { likely: Encoding::Named(likely) })
        }
        (Start::Plain, _) => Ok(source),
    }
}

/// Classifies the first bytes, and returns the source with them unconsumed.
fn sniff(mut source: Source) -> Result<(Start, Source), Error> {
    // One complete line is enough, unless it may be UTF-16, which has NUL bytes and may start with
    // an empty line.
    let is_line = |first: &[u8]| first.len() > 1 && first.ends_with(b"\n") && !first.contains(&0);
    let first = first(&mut source, |first| first.len() >= SNIFF_BYTES || is_line(first))?;
    Ok((Start::of(&first)?, Box::new(Cursor::new(first).chain(source))))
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
