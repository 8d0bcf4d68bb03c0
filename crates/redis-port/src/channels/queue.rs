//! A subscriber's unsent messages. They stay shared until its socket takes them.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use kvorum_frontend::lock;
use kvorum_frontend::remote::Remote;
use kvorum_frontend::socket::Socket;
use tokio::io::AsyncWrite;

/// Smaller blocks are joined up to this size, to share a system call.
const WRITE_BYTES: usize = 64 << 10;
/// The memory of a block besides its content, and that of a place in a queue.
const BLOCK_BYTES: usize = 64;
const SLOT_BYTES: usize = 16;

/// Encoded messages, which count in `used` until the last queue has sent them.
pub(super) struct Block {
    bytes: Vec<u8>,
    used: Arc<AtomicUsize>,
}

impl Block {
    pub(super) fn new(bytes: Vec<u8>, used: &Arc<AtomicUsize>) -> Arc<Self> {
        used.fetch_add(BLOCK_BYTES + bytes.capacity(), Ordering::Relaxed);
        Arc::new(Self { bytes, used: Arc::clone(used) })
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        self.used.fetch_sub(BLOCK_BYTES + self.bytes.capacity(), Ordering::Relaxed);
    }
}

struct Slot(Arc<Block>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.used.fetch_sub(SLOT_BYTES, Ordering::Relaxed);
    }
}

pub(crate) struct Queue {
    remote: Remote,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    slots: VecDeque<Slot>,
    /// How much of the first block has been written.
    written: usize,
    /// The unwritten bytes, and those of them that have no place among the replies yet.
    bytes: usize,
    unclaimed: usize,
    waker: Option<Waker>,
    is_closed: bool,
}

impl Queue {
    pub(crate) fn new(remote: Remote) -> Arc<Self> {
        Arc::new(Self { remote, state: Mutex::default() })
    }

    pub(crate) fn bytes(&self) -> usize {
        lock(&self.state).bytes
    }

    /// Returns the new size, unless the queue is closed.
    pub(super) fn push(&self, block: &Arc<Block>) -> Option<usize> {
        let mut state = lock(&self.state);
        if state.is_closed {
            return None;
        }
        block.used.fetch_add(SLOT_BYTES, Ordering::Relaxed);
        state.slots.push_back(Slot(Arc::clone(block)));
        state.bytes += block.bytes.len();
        state.unclaimed += block.bytes.len();
        if let Some(waker) = state.waker.take() {
            waker.wake();
        }
        Some(state.bytes)
    }

    /// Frees the queue, and disconnects its client. Returns false if that has been done.
    pub(super) fn close(&self, reason: &'static str) -> bool {
        self.remote.disconnect(reason);
        let closed = State { is_closed: true, ..State::default() };
        !std::mem::replace(&mut *lock(&self.state), closed).is_closed
    }

    /// Wakes a task at the next message.
    pub(crate) fn register(&self, waker: &Waker) {
        lock(&self.state).waker.get_or_insert_with(|| waker.clone());
    }

    /// The bytes that have arrived since the last call.
    pub(crate) fn claim(&self) -> usize {
        std::mem::take(&mut lock(&self.state).unclaimed)
    }

    /// Writes some of the `claimed` bytes, and returns their number; 0 if the queue is closed.
    pub(crate) fn poll_write(
        &self,
        socket: &mut Socket,
        cx: &mut Context<'_>,
        claimed: usize,
    ) -> Poll<io::Result<usize>> {
        let state = &mut *lock(&self.state);
        let Some(Slot(first)) = state.slots.front() else { return Poll::Ready(Ok(0)) };
        let wanted = claimed.min(WRITE_BYTES);
        let mut bytes = &first.bytes[state.written..];
        let mut joined = Vec::new();
        if bytes.len() < wanted {
            joined.reserve_exact(wanted);
            joined.extend_from_slice(bytes);
            let mut later = state.slots.iter().skip(1);
            while joined.len() < wanted
                && let Some(Slot(block)) = later.next()
            {
                joined.extend_from_slice(
                    &block.bytes[..block.bytes.len().min(wanted - joined.len())],
                );
            }
            bytes = &joined;
        }
        let count = ready!(Pin::new(socket).poll_write(cx, bytes))?;
        state.bytes -= count;
        state.written += count;
        while let Some(slot) = state.slots.pop_front_if(|slot| slot.0.bytes.len() <= state.written)
        {
            state.written -= slot.0.bytes.len();
        }
        state.slots.shrink_to(16.max(4 * state.slots.len()));
        Poll::Ready(Ok(count))
    }
}
