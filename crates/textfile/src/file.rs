//! Opening: which layers a file has, and taking them off. What each looks like from outside is in
//! `start.rs`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::containers::{TAR_HEADER, may_be_tar};
use crate::convert::Converted;
use crate::frames::Frames;
use crate::members::Members;
use crate::start::{ENOUGH, Start};
use crate::{Encoding, Error};

const BUFFER: usize = 64 * 1024;
/// How far to look for the end of a skippable zstd frame at the start of a file.
const LOOKAHEAD: usize = 16 << 20;

type Source = Box<dyn BufRead + Send>;

/// A file's text, unpacked and as UTF-8, without a byte-order mark.
pub struct TextFile {
    text: Source,
    length: Option<u64>,
    position: Position,
}

/// How far a file has been read, for whoever shows it meanwhile.
#[derive(Clone, Debug, Default)]
pub struct Position(Arc<AtomicU64>);

impl Position {
    /// In bytes of the file itself, packed or not.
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

    /// Reads text from anywhere, such as standard input. Waits for the first few bytes.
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

    /// The first bytes of the text, at most so many. They are read again afterwards.
    ///
    /// # Errors
    /// Those of reading.
    pub fn head(&mut self, length: usize) -> io::Result<Vec<u8>> {
        self.head_until(length, |_| false)
    }

    /// Like [`head`](Self::head), but waits for no more once what there is suffices: a pipe may be
    /// slow.
    ///
    /// # Errors
    /// Those of reading.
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

    /// The same text with a newline for each carriage return: for lines that end with these alone
    /// ([`has_old_line_ends`]).
    #[must_use]
    pub fn with_newlines(self) -> Self {
        Self { text: buffered(Newlines(self.text)), ..self }
    }

    /// How many bytes the file has, if it is one: as it lies there, packed or not.
    #[must_use]
    pub fn length(&self) -> Option<u64> {
        self.length
    }

    /// How many of these have been read, now and later.
    #[must_use]
    pub fn position(&self) -> Position {
        self.position.clone()
    }
}

/// Whether lines end with a carriage return alone, as old Macs and some spreadsheets write them:
/// there is one, and no newline.
#[must_use]
pub fn has_old_line_ends(text: &[u8]) -> bool {
    text.contains(&b'\r') && !text.contains(&b'\n')
}

/// Reads a small file that must be text from beginning to end, such as one of settings.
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

/// Takes off what a file is packed in, then its encoding.
fn text(source: Source, encoding: Encoding) -> Result<Source, Error> {
    let (start, source) = started(source)?;
    let (start, source) = match start {
        Start::Gzip => started(buffered(Members::new(source)))?,
        Start::Zstd => started(buffered(Frames::new(source)))?,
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

/// What the first bytes tell, and the source as it was.
fn started(mut source: Source) -> Result<(Start, Source), Error> {
    // A whole line tells enough, unless it may be UTF-16: that has zeros, and may begin with an
    // empty line.
    let is_line = |first: &[u8]| first.len() > 1 && first.ends_with(b"\n") && !first.contains(&0);
    let needed = |first: &[u8]| if may_be_tar(first) { TAR_HEADER } else { ENOUGH };
    let mut first = first(&mut source, |first| first.len() >= needed(first) || is_line(first))?;
    let start = match Start::of(&first)? {
        Start::Skippable => after_skippable(&mut first, &mut source)?,
        start => start,
    };
    Ok((start, Box::new(Cursor::new(first).chain(source))))
}

/// Distinguishes zstd that begins with a skippable frame, as `pzstd` writes it, from text that
/// begins with the same four bytes. What it reads is added to `head`.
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

/// Reads until that suffices, or to the end; each time as much as there is.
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

/// Counts what is read.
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
