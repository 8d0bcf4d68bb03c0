//! Writes logs in the format of HdrHistogram's own tools. Each interval has a tagged histogram for
//! each kind of operation, then their sum without a tag. A failed operation counts as one that took
//! an hour, as in reports. A separate thread writes them.

pub(crate) mod reader;

use std::fs::File;
use std::io::{self, LineWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use hdrhistogram::serialization::V2DeflateSerializer;
use hdrhistogram::serialization::interval_log::{
    IntervalLogWriterBuilder, IntervalLogWriterError, Tag,
};

use crate::Error;
use crate::stats::latencies::Latencies;

/// The number of intervals that may be queued for the writer thread.
const QUEUE_CAPACITY: usize = 64;
/// HdrHistogram's tools expect the maximum latency in milliseconds.
const NANOS_PER_MILLI: f64 = 1e6;

/// A log that is being written.
#[derive(Debug)]
pub(crate) struct HdrLog {
    slices: SyncSender<Slice>,
    thread: JoinHandle<io::Result<()>>,
    path: PathBuf,
}

/// The operations that ended in one interval.
#[derive(Debug, Clone)]
pub(crate) struct Slice {
    /// The offset from the start of the log.
    pub(crate) start: Duration,
    pub(crate) length: Duration,
    pub(crate) kinds: Vec<(&'static str, Latencies)>,
}

impl HdrLog {
    pub(crate) fn create(path: &Path) -> Result<HdrLog, Error> {
        let file = File::create(path).map_err(|error| unwritable(path, &error))?;
        let (slices, waiting) = sync_channel(QUEUE_CAPACITY);
        let thread = std::thread::spawn(move || write(file, &waiting));
        Ok(HdrLog { slices, thread, path: path.to_owned() })
    }

    pub(crate) fn add(&self, slice: Slice) {
        // If the writer has failed, `finish` reports the error.
        let _ = self.slices.send(slice);
    }

    /// Waits until everything is written.
    pub(crate) fn finish(self) -> Result<(), Error> {
        let HdrLog { slices, thread, path } = self;
        drop(slices);
        let written = thread.join().expect("writing a log does not panic");
        written.map_err(|error| unwritable(&path, &error))
    }
}

fn write(file: File, slices: &Receiver<Slice>) -> io::Result<()> {
    // The log's base time is derived from the first interval.
    let Ok(first) = slices.recv() else { return Ok(()) };
    let begin = SystemTime::now() - first.start - first.length;
    // Each line is flushed, so that a run that is killed keeps its intervals.
    let (mut file, mut serializer) = (LineWriter::new(file), V2DeflateSerializer::new());
    {
        let mut log = IntervalLogWriterBuilder::new()
            .add_comment("kvbench: latencies in nanoseconds; a failed operation took an hour")
            .add_comment(reader::SUMS)
            .with_start_time(begin)
            .with_base_time(begin)
            .with_max_value_divisor(NANOS_PER_MILLI)
            .begin_log_with(&mut file, &mut serializer)?;
        for slice in std::iter::once(first).chain(slices) {
            let mut write = |tag, latencies: &Latencies| {
                let histogram = latencies.to_histogram();
                log.write_histogram(&histogram, slice.start, slice.length, tag).map_err(|error| {
                    match error {
                        IntervalLogWriterError::IoError(error) => error,
                        IntervalLogWriterError::SerializeError(error) => io::Error::other(error),
                    }
                })
            };
            let mut sum = Latencies::new();
            for (kind, latencies) in &slice.kinds {
                write(Tag::new(kind), latencies)?;
                sum.add(latencies);
            }
            write(None, &sum)?;
        }
    }
    file.flush()
}

fn unwritable(path: &Path, error: &io::Error) -> Error {
    Error::Other(format!(
        "cannot write the log to {}: {error}; choose another path with --hdr-log",
        path.display()
    ))
}

#[cfg(test)]
mod tests;
