//! Reads a WAL segment after a crash or shutdown. It returns every complete batch in order, then
//! determines whether the rest is a torn tail or corruption. It never modifies the file, and
//! buffers at most one frame.

use std::path::Path;
use std::sync::Arc;

use super::frame::{ALIGNMENT, FRAME_HEADER, FrameHeader, NUMBER_AT};
use super::{BadHeader, HEADER, Header, u64_at};
use crate::batch::BatchView;
use crate::disk::{Disk, DiskFile};
use crate::error::{Error, Result};
use crate::key::Sequence;

/// Read size in bytes.
const CHUNK: u64 = 256 << 10;
/// Minimum encoded size of an operation: a delete with a one-byte key.
const MIN_OPERATION_BYTES: u64 = 3;

/// A summary of a recovered segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Recovered {
    /// The sequence number at which the segment starts. `None` if a crash interrupted its creation,
    /// in which case it is empty.
    pub(crate) first_sequence: Option<Sequence>,
    /// The sequence number of the last operation. In an empty segment this is `first_sequence - 1`,
    /// or 0 if that is unknown.
    pub(crate) last_sequence: Sequence,
    /// The segment claims that all writes up to this sequence number are durable. 0 if it has no
    /// frames.
    pub(crate) durable: Sequence,
    /// End offset of the last complete frame.
    pub(crate) upto: u64,
    /// The frames show that the segment was synced up to this offset. 0 if there are none.
    pub(crate) synced_bytes: u64,
    /// The length of the file, including preallocated space.
    pub(crate) file_bytes: u64,
    /// How the segment ends.
    pub(crate) end: End,
}

/// How a segment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// No data of this segment follows the last frame.
    Clean,
    /// The last complete frame is followed by remains of writes that were never durable.
    TornTail {
        /// Offset of the torn tail.
        offset: u64,
        /// Length of the torn tail, up to the end of the last recognisable frame.
        dropped_bytes: u64,
    },
}

/// Reads a segment, calling `each` with every batch and the sequence number of its first operation.
///
/// `synced` is the sequence number up to which this segment is known from other sources to be
/// durable, or 0.
///
/// # Errors
/// Returns [`Error::Corruption`] if durable data is corrupt; earlier batches have already been
/// passed to `each`. Errors from `each` are propagated. Do not read obsolete segments: a crash may
/// have interrupted their recycling.
pub(crate) fn recover(
    disk: &dyn Disk,
    path: &Path,
    number: u64,
    synced: Sequence,
    mut each: impl FnMut(Sequence, BatchView<'_>) -> Result<()>,
) -> Result<Recovered> {
    let mut window = Window::open(disk, path)?;
    let Some(header) = window.header(number)? else {
        return window.unfinished(number, synced);
    };
    let (mut at, mut next) = (HEADER as u64, header.first);
    let mut claimed = header.synced_upto;
    let mut synced_bytes = 0;
    let mut is_sealed = false;
    while let Some(frame) = window.frame(at, number)? {
        if frame.first != next {
            return Err(window
                .corruption(at, "a frame's sequence number does not follow the previous frame"));
        }
        if frame.synced_upto < claimed {
            return Err(window.corruption(
                at,
                "a frame's durable sequence number is lower than the previous frame's",
            ));
        }
        // The header is synced before the first frame, and only a sync raises the claim.
        if at == HEADER as u64 || frame.synced_upto > claimed {
            synced_bytes = at;
        }
        let Some(operations) = window.operations(at, frame)? else { break };
        let batch = BatchView::decode(&operations[..frame.len as usize], frame.count).map_err(
            |malformed| {
                Error::corruption(
                    path,
                    at + FRAME_HEADER as u64 + malformed.offset as u64,
                    malformed.what,
                )
            },
        )?;
        is_sealed = frame.count == 0;
        if !is_sealed {
            each(frame.first, batch)?;
        }
        (at, next, claimed) = (at + frame_len(frame), frame.next(), frame.synced_upto);
    }
    // Nothing is written after the empty frame of a clean close, so the rest need not be read.
    let remains = if is_sealed { Remains::default() } else { window.remains(at, next, number)? };
    if remains.durable {
        return Err(
            window.corruption(at, "a frame is corrupt although a later frame marks it as durable")
        );
    }
    if next <= synced {
        return Err(window.corruption(at, "the WAL ends before the last write known to be durable"));
    }
    let end = match remains.upto {
        Some(upto) => End::TornTail { offset: at, dropped_bytes: upto - at },
        None => End::Clean,
    };
    let is_used = at > HEADER as u64 || remains.upto.is_some();
    let durable = if is_used { claimed } else { 0 };
    Ok(Recovered {
        first_sequence: Some(header.first),
        last_sequence: next - 1,
        durable,
        upto: at,
        synced_bytes,
        file_bytes: window.len,
        end,
    })
}

/// The start of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentStart {
    /// The sequence number of its first operation.
    pub(crate) first: Sequence,
    /// The header's claim that all writes up to this sequence number are durable. Only valid if
    /// `is_used`.
    pub(crate) synced_upto: Sequence,
    /// Whether the segment has a frame. If not, a crash may have interrupted the open that created
    /// it, before the header's claim became true.
    pub(crate) is_used: bool,
}

/// Reads the start of a segment. Returns `None` if a crash interrupted its creation.
pub(crate) fn segment_start(
    disk: &dyn Disk,
    path: &Path,
    number: u64,
) -> Result<Option<SegmentStart>> {
    let mut window = Window::open(disk, path)?;
    let Some(Header { first, synced_upto, .. }) = window.header(number)? else { return Ok(None) };
    // The first frame may be lost while a later one survives.
    let is_used =
        window.search(HEADER as u64, number, |at, frame| is_plausible_at(at, frame, first))?;
    Ok(Some(SegmentStart { first, synced_upto, is_used }))
}

/// A summary of the frames that survive in a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FrameSummary {
    /// The frames claim that all writes up to this sequence number are durable. 0 if there are no
    /// frames.
    pub(crate) durable: Sequence,
    /// Number of bytes up to the end of the last frame.
    pub(crate) bytes: u64,
}

/// Scans a segment that starts after a gap for frames at any offset, and collects their durability
/// claims.
pub(crate) fn frame_summary(disk: &dyn Disk, path: &Path, number: u64) -> Result<FrameSummary> {
    let mut window = Window::open(disk, path)?;
    let Some(header) = window.header(number)? else {
        return window.unfinished(number, 0).map(|_| FrameSummary::default());
    };
    let (len, mut frame_summary) = (window.len, FrameSummary::default());
    window.search(HEADER as u64, number, |at, frame| {
        if is_plausible_at(at, frame, header.first) {
            // Each frame's claim includes the header's.
            frame_summary.durable = frame_summary.durable.max(frame.synced_upto);
            frame_summary.bytes =
                frame_summary.bytes.max((at + frame_len(frame)).min(len) - HEADER as u64);
        }
        false
    })?;
    Ok(frame_summary)
}

/// Returns whether `frame` is plausible at offset `at` in a segment that starts at `first`: the
/// skipped operations must fit in the preceding bytes. This rejects data that only looks like a
/// frame.
fn is_plausible_at(at: u64, frame: FrameHeader, first: Sequence) -> bool {
    frame.first >= first && frame.first - first <= (at - HEADER as u64) / MIN_OPERATION_BYTES
}

fn frame_len(frame: FrameHeader) -> u64 {
    (FRAME_HEADER + frame.padded_len()) as u64
}

/// The data after the last complete frame.
#[derive(Default)]
struct Remains {
    /// Whether a later frame claims that the next operation was durable.
    durable: bool,
    /// End offset of the last recognisable frame.
    upto: Option<u64>,
}

/// A file with a read buffer.
struct Window<'a> {
    path: &'a Path,
    file: Arc<dyn DiskFile>,
    len: u64,
    start: u64,
    /// Number of valid bytes in `buffer`.
    filled: usize,
    buffer: Vec<u8>,
}

impl<'a> Window<'a> {
    fn open(disk: &dyn Disk, path: &'a Path) -> Result<Self> {
        let file = disk.open(path).map_err(|error| Error::io("open", path, error))?;
        let len = file.len().map_err(|error| Error::io("read", path, error))?;
        Ok(Self { path, file, len, start: 0, filled: 0, buffer: Vec::new() })
    }

    fn corruption(&self, offset: u64, what: &'static str) -> Error {
        Error::corruption(self.path, offset, what)
    }

    /// Returns `len` bytes at offset `at`, or `None` if the file is too short.
    fn get(&mut self, at: u64, len: usize) -> Result<Option<&[u8]>> {
        if at.checked_add(len as u64).is_none_or(|end| end > self.len) {
            return Ok(None);
        }
        let inside = at >= self.start && at - self.start + len as u64 <= self.filled as u64;
        if !inside {
            let fill = (self.len - at).min(CHUNK.max(len as u64)) as usize;
            if self.buffer.len() < fill {
                self.buffer.resize(fill, 0);
            }
            self.filled = 0;
            let read = self.file.read_exact_at(&mut self.buffer[..fill], at);
            read.map_err(|error| Error::io("read", self.path, error))?;
            (self.start, self.filled) = (at, fill);
        }
        let from = (at - self.start) as usize;
        Ok(Some(&self.buffer[from..from + len]))
    }

    /// Returns the segment header, if it is valid for segment `number`.
    fn header(&mut self, number: u64) -> Result<Option<Header>> {
        let Some(bytes) = self.get(0, HEADER)? else { return Ok(None) };
        match Header::decode(bytes.try_into().expect("it has that length"), number) {
            Ok(header) => Ok(Some(header)),
            Err(BadHeader::NotOurs) => Ok(None),
            Err(BadHeader::UnknownVersion) => Err(Error::Format { file: self.path.to_owned() }),
        }
    }

    /// Returns the frame header at offset `at`, if there is a valid one.
    fn frame(&mut self, at: u64, number: u64) -> Result<Option<FrameHeader>> {
        let bytes = self.get(at, FRAME_HEADER)?;
        Ok(bytes.and_then(|bytes| {
            FrameHeader::decode(bytes.try_into().expect("it has that length"), at, number)
        }))
    }

    /// Returns the padded operations of a frame, if their checksum matches.
    fn operations(&mut self, at: u64, frame: FrameHeader) -> Result<Option<&[u8]>> {
        let bytes = self.get(at + FRAME_HEADER as u64, frame.padded_len())?;
        Ok(bytes.filter(|bytes| crc32fast::hash(bytes) == frame.checksum))
    }

    /// Handles a segment without a valid header. Its creation was interrupted, unless it has frames
    /// or is known to hold durable writes.
    fn unfinished(&mut self, number: u64, synced: Sequence) -> Result<Recovered> {
        let first_frame = self.search(HEADER as u64, number, |_, _| true)?;
        if first_frame || synced > 0 {
            return Err(self.corruption(0, "the WAL segment header is corrupt"));
        }
        Ok(Recovered {
            first_sequence: None,
            last_sequence: 0,
            durable: 0,
            upto: 0,
            synced_bytes: 0,
            file_bytes: self.len,
            end: End::Clean,
        })
    }

    /// Scans the data after the last complete frame. `next` is the sequence number that should have
    /// followed.
    fn remains(&mut self, from: u64, next: Sequence, number: u64) -> Result<Remains> {
        let len = self.len;
        let mut remains = Remains::default();
        self.search(from, number, |at, frame| {
            // The skipped operations must fit in the bytes in between. This rejects data that only
            // looks like a frame.
            if frame.first >= next && frame.first - next <= (at - from) / MIN_OPERATION_BYTES {
                remains.upto = remains.upto.max(Some((at + frame_len(frame)).min(len)));
                remains.durable |= frame.synced_upto >= next;
            }
            remains.durable
        })?;
        Ok(remains)
    }

    /// Scans every aligned offset for frame headers of this segment, until the predicate accepts
    /// one.
    fn search(
        &mut self,
        from: u64,
        number: u64,
        mut matches: impl FnMut(u64, FrameHeader) -> bool,
    ) -> Result<bool> {
        let mut at = from;
        while at.saturating_add(FRAME_HEADER as u64) <= self.len {
            let step = (self.len - at).min(CHUNK) as usize;
            let Some(bytes) = self.get(at, step)? else { break };
            // Headers that cross the end of the chunk are checked with the next chunk.
            let slots = (step - FRAME_HEADER) / ALIGNMENT + 1;
            let numbers = bytes[NUMBER_AT..].as_chunks::<ALIGNMENT>().0.iter().take(slots);
            for (slot, candidate) in numbers.enumerate() {
                if u64_at(candidate, 0) == number {
                    let bytes = &bytes[slot * ALIGNMENT..][..FRAME_HEADER];
                    let offset = at + (slot * ALIGNMENT) as u64;
                    let frame = FrameHeader::decode(
                        bytes.try_into().expect("it has that length"),
                        offset,
                        number,
                    );
                    if frame.is_some_and(|frame| matches(offset, frame)) {
                        return Ok(true);
                    }
                }
            }
            at += (slots * ALIGNMENT) as u64;
        }
        Ok(false)
    }
}
