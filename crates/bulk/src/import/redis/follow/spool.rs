//! A queue of bytes in temporary files. It holds the source's commands while the snapshot loads or
//! the cluster is slow, because the source disconnects a replica that does not read.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};

use tokio::sync::Notify;

const SEGMENT_BYTES: u64 = if cfg!(test) { 8 } else { 64 << 20 };
/// With this many segments, the writer waits.
const MAX_SEGMENTS: usize = 64;
const READ_BYTES: u64 = 64 << 10;

/// One writer and one reader, in the same task. File operations block.
#[derive(Default)]
pub(super) struct Spool {
    segments: RefCell<VecDeque<Segment>>,
    pushed: Notify,
    freed: Notify,
}

struct Segment {
    file: File,
    read: u64,
    written: u64,
}

impl Spool {
    /// Appends bytes, after waiting for room.
    pub(super) async fn push(&self, bytes: &[u8]) -> io::Result<()> {
        while self.segments.borrow().len() >= MAX_SEGMENTS {
            self.freed.notified().await;
        }
        let mut segments = self.segments.borrow_mut();
        if segments.back().is_none_or(|last| last.written >= SEGMENT_BYTES) {
            segments.push_back(Segment { file: tempfile::tempfile()?, read: 0, written: 0 });
        }
        let last = segments.back_mut().expect("a segment has just been added");
        last.file.seek(SeekFrom::Start(last.written))?;
        last.file.write_all(bytes)?;
        last.written += bytes.len() as u64;
        self.pushed.notify_one();
        Ok(())
    }

    /// Removes some of the oldest bytes. The result is empty only if the queue is.
    pub(super) fn take(&self) -> io::Result<Vec<u8>> {
        let mut segments = self.segments.borrow_mut();
        let is_last = segments.len() == 1;
        let Some(first) = segments.front_mut().filter(|first| first.read < first.written) else {
            return Ok(Vec::new());
        };
        let mut bytes = vec![0; READ_BYTES.min(first.written - first.read) as usize];
        first.file.seek(SeekFrom::Start(first.read))?;
        first.file.read_exact(&mut bytes)?;
        first.read += bytes.len() as u64;
        if first.read == first.written && is_last {
            first.read = 0;
            first.written = 0;
        } else if first.read == first.written {
            segments.pop_front();
            self.freed.notify_one();
        }
        Ok(bytes)
    }

    /// Waits until bytes have been pushed since the last such wait.
    pub(super) async fn pushed(&self) {
        self.pushed.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn bytes_keep_their_order_and_a_full_spool_makes_the_writer_wait() {
        let spool = Spool::default();
        spool.push(b"first").await.unwrap();
        assert_eq!(spool.take().unwrap(), b"first");
        for number in 0..MAX_SEGMENTS as u64 {
            spool.push(&number.to_be_bytes()).await.unwrap();
        }
        let mut last = pin!(spool.push(b"last"));
        assert!(last.as_mut().now_or_never().is_none());
        for number in 0..MAX_SEGMENTS as u64 {
            assert_eq!(spool.take().unwrap(), number.to_be_bytes());
        }
        last.await.unwrap();
        assert_eq!(spool.take().unwrap(), b"last");
        assert!(spool.take().unwrap().is_empty());
    }
}
