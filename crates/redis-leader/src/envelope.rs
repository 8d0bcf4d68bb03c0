//! The header of a call in a database with placement `key`, which has no journal. The node sends a
//! *program*, the commands for one key, with the memory that it has reserved for the replies. The
//! key's leader reports how much the call needs.
//!
//! ```text
//! call    0xff | 1 if contended | memory for the replies (4) | program
//! output  0xff | memory that the call needs (4) | outcome, unless the replies do not fit
//! ```
//!
//! No program or outcome starts with that byte. The output for a small value is only its outcome.

use bytes::{Buf, Bytes};

const MARKER: u8 = 0xff;

#[derive(Clone, Copy)]
pub struct Envelope {
    /// Whether the program gets a larger budget on the leader. Set if running it on the client's
    /// node keeps failing, because other clients change the key before the result is stored.
    pub is_contended: bool,
    /// The memory that the caller has reserved for the replies. A program whose replies would
    /// exceed it has no effect, because the reply to a committed write must not be lost.
    pub reply_bytes: usize,
}

impl Envelope {
    pub const BYTES: usize = 6;

    pub fn wrap(self, program: &[u8]) -> Bytes {
        let reply_bytes = (self.reply_bytes as u32).to_be_bytes();
        [&[MARKER, self.is_contended.into()][..], &reply_bytes, program].concat().into()
    }

    /// Splits a call into its envelope and its program.
    pub(crate) fn open(call: &Bytes) -> Option<(Self, Bytes)> {
        let &[MARKER, flag, reply_bytes @ ..] = call.first_chunk::<{ Self::BYTES }>()? else {
            return None;
        };
        let reply_bytes = u32::from_be_bytes(reply_bytes) as usize;
        Some((Self { is_contended: flag == 1, reply_bytes }, call.slice(Self::BYTES..)))
    }
}

pub(crate) fn wrap_output(needed_bytes: usize, outcome: &[u8]) -> Bytes {
    [&[MARKER][..], &(needed_bytes as u32).to_be_bytes(), outcome].concat().into()
}

/// Removes the header from a call's output, and returns the memory that the call needs. Returns
/// `None` if the output has no header.
pub fn take_needed_bytes(output: &mut Bytes) -> Option<usize> {
    let bytes = output.strip_prefix(&[MARKER])?.try_get_u32().ok()?;
    output.advance(1 + size_of_val(&bytes));
    Some(bytes as usize)
}
