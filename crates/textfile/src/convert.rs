//! Streaming conversion from another encoding to UTF-8.

use std::io::{self, BufRead, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding};

/// Decodes `source` to UTF-8. Invalid input is an error with its byte offset, never a replacement
/// character.
pub(crate) struct Converted<R> {
    source: R,
    decoder: Decoder,
    encoding: &'static Encoding,
    /// The number of source bytes converted.
    position: u64,
    /// Converted output, unread from `at` on.
    text: Vec<u8>,
    at: usize,
    is_done: bool,
}

impl<R: BufRead> Converted<R> {
    pub(crate) fn new(source: R, encoding: &'static Encoding) -> Self {
        let decoder = encoding.new_decoder_without_bom_handling();
        Self { source, decoder, encoding, position: 0, text: Vec::new(), at: 0, is_done: false }
    }

    fn convert(&mut self) -> io::Result<()> {
        let bytes = self.source.fill_buf()?;
        let is_last = bytes.is_empty();
        // Large enough to make progress, and bounded by a multiple of the input buffer.
        let max_len =
            self.decoder.max_utf8_buffer_length_without_replacement(bytes.len()).unwrap_or(1 << 16);
        self.text.resize(max_len, 0);
        let (result, read, written) =
            self.decoder.decode_to_utf8_without_replacement(bytes, &mut self.text, is_last);
        self.source.consume(read);
        self.position += read as u64;
        self.text.truncate(written);
        self.at = 0;
        match result {
            DecoderResult::InputEmpty => self.is_done = is_last,
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => {
                let (offset, name) = (self.position, self.encoding.name());
                let message = format!(
                    "the sequence that ends at byte {offset} is not valid {name}; is that the \
                     file's encoding?"
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
        }
        Ok(())
    }
}

impl<R: BufRead> Read for Converted<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.at == self.text.len() && !self.is_done {
            self.convert()?;
        }
        let read = (&self.text[self.at..]).read(into)?;
        self.at += read;
        Ok(read)
    }
}
