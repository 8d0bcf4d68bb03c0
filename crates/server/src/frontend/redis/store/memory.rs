//! Limits the data that commands over many keys hold while they run.

use std::sync::atomic::{AtomicUsize, Ordering};

use kvorum_redis::Reply;

use super::fault::Fault;

const COMMAND_BYTES: usize = 64 << 20;
const NODE_BYTES: usize = 256 << 20;

#[derive(Default)]
pub(super) struct Memory {
    used: AtomicUsize,
}

/// The share of one command, which ends when this is dropped.
pub(super) struct Reservation<'a> {
    memory: &'a Memory,
    bytes: usize,
    /// What the client can do about a command that is too large.
    remedy: &'static str,
}

impl Memory {
    pub(super) fn reserve(&self, remedy: &'static str) -> Reservation<'_> {
        Reservation { memory: self, bytes: 0, remedy }
    }
}

impl Reservation<'_> {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), Fault> {
        if self.bytes + bytes > COMMAND_BYTES {
            let (mib, remedy) = (COMMAND_BYTES >> 20, self.remedy);
            return Err(Fault::refused(format_args!(
                "the command reads more than the limit of {mib} MiB; {remedy}"
            )));
        }
        let add = |used| Some(used + bytes).filter(|used| *used <= NODE_BYTES);
        if self.memory.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).is_err() {
            let why = "this node is at its memory limit for commands over many keys";
            return Err(Fault::Unavailable(why.to_owned()));
        }
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.memory.used.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// The approximate memory of a reply.
pub(super) fn weight(reply: &Reply) -> usize {
    size_of::<Reply>()
        + match reply {
            Reply::Bulk(bytes) | Reply::Text(bytes) => bytes.len(),
            Reply::Status(text) => text.len(),
            Reply::Error(error) => error.as_str().len(),
            Reply::Array(items) | Reply::Set(items) => items.iter().map(weight).sum(),
            Reply::Map(pairs) | Reply::Pairs(pairs) => {
                pairs.iter().map(|(left, right)| weight(left) + weight(right)).sum()
            }
            _ => 0,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_and_the_node_are_limited_until_the_memory_is_released() {
        let memory = Memory::default();
        let mut full: Vec<_> =
            (0..NODE_BYTES / COMMAND_BYTES).map(|_| memory.reserve("")).collect();
        for reservation in &mut full {
            reservation.grow(COMMAND_BYTES).unwrap();
            assert!(matches!(reservation.grow(1), Err(Fault::Refused(_))));
        }
        assert!(matches!(memory.reserve("").grow(1), Err(Fault::Unavailable(_))));
        full.pop();
        assert_eq!(memory.reserve("").grow(COMMAND_BYTES), Ok(()));
    }
}
