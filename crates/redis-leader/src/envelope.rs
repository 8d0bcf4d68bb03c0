//! What a node and a key's leader tell each other about memory and work.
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
    /// Other clients keep the program from finishing elsewhere, so it gets a larger budget.
    pub is_contended: bool,
    /// The replies of a write cannot be dropped, so it does not run if they would exceed this.
    pub reply_bytes: usize,
}

impl Envelope {
    pub const BYTES: usize = 6;

    pub fn wrap(self, program: &[u8]) -> Bytes {
        let reply_bytes = (self.reply_bytes as u32).to_be_bytes();
        [&[MARKER, self.is_contended.into()][..], &reply_bytes, program].concat().into()
    }

    /// Splits a call into its envelope and its program.
    pub fn open(call: &Bytes) -> Option<(Self, Bytes)> {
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

/// Takes the memory that a call needs from the front of its output.
pub fn take_needed_bytes(output: &mut Bytes) -> Option<usize> {
    let bytes = output.strip_prefix(&[MARKER])?.try_get_u32().ok()?;
    output.advance(1 + size_of_val(&bytes));
    Some(bytes as usize)
}
