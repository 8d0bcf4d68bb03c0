//! The output of an export: a stream, or a resumable file with its checkpoints.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use kvorum_client::Cursor;
use kvorum_dump::{Checkpoint, PartialFile};

/// Where an export writes.
#[non_exhaustive]
pub enum Destination {
    /// A stream, which cannot be resumed.
    Stream(Box<dyn Write + Send>),
    /// A file that is replaced when the export is complete. A pipe or a device is a stream.
    File {
        /// Its path.
        path: PathBuf,
        /// Continue an unfinished export to this path, if there is one.
        resume: bool,
    },
}

impl fmt::Debug for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Destination::Stream(_) => f.write_str("Stream"),
            Destination::File { path, resume } => {
                f.debug_struct("File").field("path", path).field("resume", resume).finish()
            }
        }
    }
}

pub(super) enum Sink {
    Stream(Box<dyn Write + Send>),
    File {
        partial: PartialFile,
        /// The file's length at the last stored checkpoint.
        saved: u64,
        /// The checkpoint after the last page, stored or not.
        last: Option<Box<Checkpoint>>,
    },
}

impl Sink {
    /// Opens the sink, and returns it with the checkpoint to resume from.
    pub(super) fn open(destination: Destination) -> io::Result<(Sink, Option<Checkpoint>)> {
        let (path, resume) = match destination {
            Destination::Stream(stream) => return Ok((Sink::Stream(stream), None)),
            Destination::File { path, resume } => (path, resume),
        };
        if path.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir()) {
            let stream = fs::OpenOptions::new().write(true).open(path)?;
            return Ok((Sink::Stream(Box::new(stream)), None));
        }
        let (partial, checkpoint) = if resume {
            PartialFile::resume(&path, |it| it.cursor.parse::<Cursor>().is_ok())?
        } else {
            (PartialFile::create(&path)?, None)
        };
        let saved = partial.written();
        Ok((Sink::File { partial, saved, last: checkpoint.clone().map(Box::new) }, checkpoint))
    }

    pub(super) fn partial_path(&self) -> Option<&Path> {
        match self {
            Sink::Stream(_) => None,
            Sink::File { partial, .. } => Some(partial.path()),
        }
    }

    pub(super) async fn write(&mut self, lines: Vec<u8>) -> io::Result<()> {
        match self {
            _ if lines.is_empty() => Ok(()),
            Sink::Stream(stream) => write_stream(stream, lines).await,
            Sink::File { partial, .. } => partial.write(&lines),
        }
    }

    /// Records the progress, and persists it if at least `min_bytes` were written since the last
    /// time.
    pub(super) fn checkpoint(
        &mut self,
        mut progress: Checkpoint,
        min_bytes: u64,
    ) -> io::Result<()> {
        let Sink::File { partial, saved, last } = self else { return Ok(()) };
        progress.length = partial.written();
        let progress = last.insert(Box::new(progress));
        if progress.length - *saved < min_bytes {
            return Ok(());
        }
        *saved = progress.length;
        partial.checkpoint(progress)
    }

    /// After a failed write, frees its space and tries to store the last checkpoint in it. Returns
    /// the partial file if there is progress to resume from.
    pub(super) fn salvage(&mut self) -> Option<&Path> {
        let Sink::File { partial, last: Some(last), .. } = self else { return None };
        // If this fails too, or a value is unfinished, an earlier checkpoint stays valid.
        if partial.discard_failed_write().is_ok() && last.length == partial.written() {
            let _ = partial.checkpoint(last);
        }
        Some(partial.path())
    }

    /// Removes an unfinished file that resuming could not complete.
    pub(super) fn discard(&mut self) {
        if let Sink::File { partial, .. } = self {
            // If this fails, the next export replaces the file.
            let _ = partial.discard();
        }
    }

    pub(super) fn finish(self) -> io::Result<()> {
        match self {
            Sink::Stream(mut stream) => stream.flush(),
            Sink::File { partial, .. } => partial.finish(),
        }
    }
}

/// Writes on another thread, so that a stop request is noticed while a full pipe blocks.
async fn write_stream(stream: &mut Box<dyn Write + Send>, lines: Vec<u8>) -> io::Result<()> {
    let mut taken = std::mem::replace(stream, Box::new(io::sink()));
    let writing = tokio::task::spawn_blocking(move || taken.write_all(&lines).map(|()| taken));
    *stream = writing.await??;
    Ok(())
}
