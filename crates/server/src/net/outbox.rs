//! The send queue of one stream. When the transport polls the stream, all queued frames are sent as
//! one message, so the cost per frame falls as load rises.

use std::collections::vec_deque::{Drain, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use futures_core::Stream;
use tonic::Status;

/// The maximum total size of the frames in one message.
pub(crate) const MESSAGE_BYTES: usize = 256 << 10;
const RETAINED_FRAMES: usize = 32;

/// A bounded queue of frames with the weights they were pushed with.
#[derive(Debug)]
pub(crate) struct Outbox<F> {
    state: Mutex<State<F>>,
    limit_bytes: usize,
    may_wait: fn(&F) -> bool,
}

#[derive(Debug)]
struct State<F> {
    frames: VecDeque<Queued<F>>,
    bytes: usize,
    waker: Option<Waker>,
    /// A closed outbox has no connection and no recent connection attempt. It only accepts frames
    /// for which `may_wait` is true.
    open: bool,
    /// Whether the peer has accepted the stream. Frames are held until then, so that after a
    /// rejection they are known to be unsent.
    accepted: bool,
    /// The number of the current stream. Earlier streams end.
    stream: u64,
    /// Number of times that the outbox has been closed.
    closings: u64,
}

#[derive(Debug)]
struct Queued<F> {
    weight: usize,
    /// The outbox's `closings` when this frame was queued.
    closings: u64,
    frame: F,
}

/// The frames of one outgoing message.
pub(crate) struct Batch<'a, F>(Drain<'a, Queued<F>>);

impl<F> Iterator for Batch<'_, F> {
    type Item = F;

    fn next(&mut self) -> Option<F> {
        self.0.next().map(|queued| queued.frame)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl<F> ExactSizeIterator for Batch<'_, F> {}

impl<F> State<F> {
    /// Takes frames up to the size of one message.
    fn take(&mut self) -> Batch<'_, F> {
        let (mut count, mut bytes) = (0, 0);
        for Queued { weight, .. } in &self.frames {
            if bytes > 0 && bytes + weight > MESSAGE_BYTES {
                break;
            }
            (count, bytes) = (count + 1, bytes + weight);
        }
        self.bytes -= bytes;
        Batch(self.frames.drain(..count))
    }
}

impl<F> Outbox<F> {
    pub(crate) fn new(limit_bytes: usize) -> Arc<Self> {
        Self::with_waiting(limit_bytes, |_| false)
    }

    /// Creates an outbox that keeps `may_wait` frames while disconnected, for up to two connection
    /// attempts.
    pub(crate) fn with_waiting(limit_bytes: usize, may_wait: fn(&F) -> bool) -> Arc<Self> {
        let state = State {
            frames: VecDeque::new(),
            bytes: 0,
            waker: None,
            open: true,
            accepted: false,
            stream: 0,
            closings: 0,
        };
        Arc::new(Self { state: Mutex::new(state), limit_bytes, may_wait })
    }

    fn state(&self) -> MutexGuard<'_, State<F>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a frame, and returns whether it was accepted. An empty outbox accepts a frame of any
    /// size.
    pub(crate) fn push(&self, weight: usize, frame: F) -> bool {
        let mut state = self.state();
        let fits = state.bytes == 0 || state.bytes + weight <= self.limit_bytes;
        if !fits || !state.open && !(self.may_wait)(&frame) {
            return false;
        }
        let closings = state.closings;
        state.bytes += weight;
        state.frames.push_back(Queued { weight, closings, frame });
        let waker = state.waker.take();
        drop(state);
        waker.into_iter().for_each(Waker::wake);
        true
    }

    /// Takes the queued frames, or registers the waker if there are none.
    pub(crate) fn poll_take(&self, cx: &mut Context<'_>) -> Poll<Vec<F>> {
        let mut state = self.state();
        if state.frames.is_empty() {
            state.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(state.take().collect())
    }

    /// Frees the memory of a queue that has been long.
    pub(crate) fn shrink(&self) {
        let frames = &mut self.state().frames;
        if frames.capacity() > RETAINED_FRAMES {
            frames.shrink_to_fit();
        }
    }

    /// Wakes the stream without pushing a frame.
    pub(crate) fn wake(&self) {
        let waker = self.state().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.state().bytes
    }

    /// Closes the outbox after a lost or rejected connection, and returns the unsent frames.
    /// `may_wait` frames stay queued unless they have already survived one closing.
    pub(crate) fn close(&self) -> Vec<F> {
        let mut guard = self.state();
        let state = &mut *guard;
        let queued = std::mem::take(&mut state.frames);
        let stays = |queued: &Queued<F>| {
            queued.closings == state.closings && (self.may_wait)(&queued.frame)
        };
        let (held, unsent): (VecDeque<_>, VecDeque<_>) = queued.into_iter().partition(stays);
        state.bytes = held.iter().map(|queued| queued.weight).sum();
        state.frames = held;
        state.closings += 1;
        (state.open, state.accepted) = (false, false);
        state.waker = None;
        unsent.into_iter().map(|queued| queued.frame).collect()
    }

    pub(crate) fn open(&self) {
        self.state().open = true;
    }

    /// Creates the stream for a new connection, and ends earlier streams. It yields nothing until
    /// `accept` is called.
    pub(crate) fn stream<M, W>(self: &Arc<Self>, wrap: W) -> OutboxStream<F, W>
    where
        W: Fn(Batch<'_, F>) -> M,
    {
        let mut state = self.state();
        state.stream += 1;
        state.accepted = false;
        OutboxStream { outbox: Arc::clone(self), number: state.stream, has_greeted: false, wrap }
    }

    /// Starts sending, once the peer has accepted the stream.
    pub(crate) fn accept(&self) {
        self.state().accepted = true;
        self.wake();
    }
}

/// The messages of an outbox. The first is sent as soon as the peer accepts, even if it is empty,
/// so that the peer can calibrate the transit time.
pub(crate) struct OutboxStream<F, W> {
    outbox: Arc<Outbox<F>>,
    number: u64,
    has_greeted: bool,
    wrap: W,
}

impl<F, M, W: Fn(Batch<'_, F>) -> M + Unpin> Stream for OutboxStream<F, W> {
    type Item = M;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<M>> {
        let this = &mut *self;
        let mut state = this.outbox.state();
        if state.stream != this.number {
            return Poll::Ready(None);
        }
        if !state.accepted || this.has_greeted && state.frames.is_empty() {
            state.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        this.has_greeted = true;
        Poll::Ready(Some((this.wrap)(state.take())))
    }
}

/// A streaming response of a gRPC service.
pub(crate) type ResponseStream<M> = Pin<Box<dyn Stream<Item = Result<M, Status>> + Send>>;

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Wake;

    struct Counter(Mutex<usize>);
    impl Wake for Counter {
        fn wake(self: Arc<Self>) {
            *self.0.lock().unwrap() += 1;
        }
    }

    /// Pushes the frames, and returns those that were rejected.
    fn push<const N: usize>(outbox: &Outbox<char>, frames: [(usize, char); N]) -> Vec<char> {
        let rejected = frames.into_iter().filter(|(weight, frame)| !outbox.push(*weight, *frame));
        rejected.map(|(_, frame)| frame).collect()
    }

    #[test]
    fn queued_frames_are_batched_up_to_the_message_limit() {
        let outbox = Outbox::new(usize::MAX);
        assert!(push(&outbox, [(10, 'a'), (10, 'b'), (MESSAGE_BYTES, 'c')]).is_empty());
        let take = || outbox.state().take().collect::<Vec<_>>();
        assert_eq!(take(), ['a', 'b']);
        assert_eq!(take(), ['c'], "a frame larger than a message is sent alone");
        assert_eq!(outbox.bytes(), 0);
    }

    #[test]
    fn a_full_or_closed_outbox_rejects_frames() {
        let outbox = Outbox::new(100);
        assert_eq!(push(&outbox, [(60, 'a'), (60, 'b'), (40, 'c')]), ['b']);
        assert_eq!(outbox.close(), ['a', 'c']);
        assert_eq!(push(&outbox, [(1, 'd')]), ['d'], "a closed outbox rejects frames");
        outbox.open();
        assert!(
            push(&outbox, [(1000, 'e')]).is_empty(),
            "an empty outbox takes one frame of any size"
        );
    }

    #[test]
    fn a_push_wakes_the_stream_once_and_a_new_connection_ends_the_old_stream() {
        let outbox = Outbox::new(100);
        let counter = Arc::new(Counter(Mutex::new(0)));
        let waker = Waker::from(Arc::clone(&counter));
        let mut cx = Context::from_waker(&waker);
        let mut first = outbox.stream(|frames| frames.collect::<Vec<_>>());
        outbox.accept();
        assert_eq!(
            Pin::new(&mut first).poll_next(&mut cx),
            Poll::Ready(Some(vec![])),
            "the greeting"
        );
        assert_eq!(Pin::new(&mut first).poll_next(&mut cx), Poll::Pending);
        push(&outbox, [(1, 'a')]);
        push(&outbox, [(1, 'b')]);
        assert_eq!(*counter.0.lock().unwrap(), 1);
        let mut second = outbox.stream(|frames| frames.collect::<Vec<_>>());
        assert_eq!(Pin::new(&mut first).poll_next(&mut cx), Poll::Ready(None));
        assert_eq!(
            Pin::new(&mut second).poll_next(&mut cx),
            Poll::Pending,
            "the peer has not accepted yet"
        );
        outbox.accept();
        assert_eq!(*counter.0.lock().unwrap(), 2);
        assert_eq!(Pin::new(&mut second).poll_next(&mut cx), Poll::Ready(Some(vec!['a', 'b'])));
    }

    #[test]
    fn waiting_frames_are_held_for_two_attempts() {
        let outbox = Outbox::with_waiting(100, char::is_ascii_uppercase);
        assert!(push(&outbox, [(10, 'A'), (10, 'b')]).is_empty());
        assert_eq!(outbox.close(), ['b']);
        assert_eq!(
            push(&outbox, [(10, 'C'), (10, 'd'), (90, 'E')]),
            ['d', 'E'],
            "held frames count against the limit"
        );
        outbox.open();
        assert!(push(&outbox, [(10, 'F')]).is_empty());
        assert_eq!(outbox.close(), ['A'], "this frame has already survived one attempt");
        assert_eq!(outbox.bytes(), 20);
        assert_eq!(outbox.close(), ['C', 'F']);
        assert_eq!(outbox.bytes(), 0);
    }
}
