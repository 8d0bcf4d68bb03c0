//! Decompresses concatenated zstd frames, as `cat` and parallel compressors produce them. Checksums
//! are verified where present.

use std::io::{self, BufRead, Read};

use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// The window of `zstd --long=28`. The decoder keeps this much of the text in memory.
const MAX_WINDOW: u64 = 256 << 20;
/// The error kind for corruption, the same as the gzip decoder's.
const CORRUPT: io::ErrorKind = io::ErrorKind::InvalidInput;

pub(crate) struct Frames<R> {
    source: R,
    decoder: FrameDecoder,
    /// Whether a frame has been started and not yet fully read.
    is_within: bool,
}

impl<R: BufRead> Frames<R> {
    pub(crate) fn new(source: R) -> Self {
        let mut decoder = FrameDecoder::new();
        decoder.set_max_window_size(MAX_WINDOW);
        Self { source, decoder, is_within: false }
    }

    /// Starts the next non-skippable frame, and returns whether there is one.
    fn start_frame(&mut self) -> io::Result<bool> {
        while !self.source.fill_buf()?.is_empty() {
            match self.decoder.init(&mut self.source) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    let length = u64::from(length);
                    let skipped = io::copy(&mut (&mut self.source).take(length), &mut io::sink())?;
                    if skipped < length {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
                Err(FrameDecoderError::WindowSizeTooBig { requested, .. }) => {
                    let why = format!(
                        "its zstd window is {} MiB, and the limit is {} MiB; unpack it first, \
                         with `zstd -d --long=31`",
                        requested >> 20,
                        MAX_WINDOW >> 20
                    );
                    return Err(io::Error::new(io::ErrorKind::InvalidData, why));
                }
                Err(FrameDecoderError::DictNotProvided { .. }) => {
                    let why = "it needs a zstd dictionary; unpack it first, with `zstd -d -D`";
                    return Err(io::Error::new(io::ErrorKind::InvalidData, why));
                }
                Err(error) => return Err(io::Error::new(CORRUPT, error)),
            }
        }
        Ok(false)
    }
}

impl<R: BufRead> Read for Frames<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            if !self.is_within {
                self.is_within = self.start_frame()?;
                if !self.is_within {
                    return Ok(0);
                }
            }
            while self.decoder.can_collect() == 0 && !self.decoder.is_finished() {
                let next = BlockDecodingStrategy::UptoBlocks(1);
                let decoded = self.decoder.decode_blocks(&mut self.source, next);
                decoded.map_err(|error| io::Error::new(CORRUPT, error))?;
            }
            let read = self.decoder.read(into)?;
            if read > 0 || into.is_empty() {
                return Ok(read);
            }
            let stored = self.decoder.get_checksum_from_data();
            if stored.is_some() && stored != self.decoder.get_calculated_checksum() {
                let why = "the zstd checksum does not match";
                return Err(io::Error::new(CORRUPT, why));
            }
            self.is_within = false;
        }
    }
}
