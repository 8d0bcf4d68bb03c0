//! Writes a dump in one go, for sources that have no position to resume from.

use std::{fmt, io};

use super::sink::{Destination, Sink};

/// An open [`Destination`]. A file gets its name when it is finished, and is removed if this is
/// dropped before.
pub struct DumpWriter {
    /// `None` once it is finished.
    sink: Option<Sink>,
}

impl DumpWriter {
    /// Opens the destination from its start. Blocks until a named pipe has a reader.
    ///
    /// # Errors
    /// If it cannot be opened.
    pub fn open(mut destination: Destination) -> io::Result<DumpWriter> {
        if let Destination::File { resume, .. } = &mut destination {
            *resume = false;
        }
        Sink::open(destination).map(|(sink, _)| DumpWriter { sink: Some(sink) })
    }

    /// Appends lines. A full pipe blocks another thread, so the call can be abandoned.
    ///
    /// # Errors
    /// If the destination cannot be written.
    pub async fn write(&mut self, lines: Vec<u8>) -> io::Result<()> {
        self.sink.as_mut().expect("finishing consumes the writer").write(lines).await
    }

    /// Flushes a stream, or makes a file durable under its name.
    ///
    /// # Errors
    /// As [`DumpWriter::write`].
    pub fn finish(mut self) -> io::Result<()> {
        self.sink.take().map_or(Ok(()), Sink::finish)
    }
}

impl Drop for DumpWriter {
    fn drop(&mut self) {
        self.sink.iter_mut().for_each(Sink::discard);
    }
}

impl fmt::Debug for DumpWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DumpWriter").finish_non_exhaustive()
    }
}
