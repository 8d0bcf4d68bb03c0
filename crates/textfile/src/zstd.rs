//! The zstd decoder, with a bound on its memory and with errors that say what to do.

use std::io::{self, BufRead, Read};

/// The window of `zstd --long=28`. The decoder keeps this much of the text in memory.
const MAX_WINDOW_LOG: u32 = 28;

pub(crate) struct Decoder<R>(::zstd::Decoder<'static, R>);

impl<R: BufRead> Decoder<R> {
    pub(crate) fn new(source: R) -> io::Result<Self> {
        let mut decoder = ::zstd::Decoder::with_buffer(source)?;
        decoder.window_log_max(MAX_WINDOW_LOG)?;
        Ok(Self(decoder))
    }
}

impl<R: BufRead> Read for Decoder<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(explained)
    }
}

/// The library gives all its errors the kind `Other`, and distinguishes them only by their text.
fn explained(error: io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::Other {
        return error;
    }
    let advice = match error.to_string().as_str() {
        "Frame requires too much memory for decoding" => format!(
            "its zstd window is too large: the limit is {} MiB; unpack it first, with `zstd -d \
             --long=31`",
            1 << (MAX_WINDOW_LOG - 20)
        ),
        "Dictionary mismatch" => {
            "it needs a zstd dictionary; unpack it first, with `zstd -d -D`".to_owned()
        }
        // The gzip decoder reports corruption with this kind too.
        _ => return io::Error::new(io::ErrorKind::InvalidInput, error),
    };
    io::Error::new(io::ErrorKind::InvalidData, advice)
}
