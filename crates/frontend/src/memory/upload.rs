//! The memory of a request, from its first byte until it is answered. It is reserved as the bytes
//! arrive, so a client that stalls holds little more than it has sent.
//!
//! Requests that each hold a part of the memory could wait for each other for ever. So one of them
//! at a time has *precedence*, in the order of asking: it grows as soon as there is nothing left to
//! wait for but other uploads.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::{Instant, Sleep, sleep};

use super::{Allowance, Charge, SMALL_MESSAGE_BYTES, Share};

/// A request of up to this size is covered by the charge of its connection or call.
const FREE_BYTES: usize = 256;
/// A request with at most the largest entry does not wait behind batches of megabytes.
const MEDIUM_BYTES: usize = (1 << 20) + SMALL_MESSAGE_BYTES;
/// A request is in memory as it was received, as it is decoded, and in the records that it writes.
const COPIES: usize = 3;
/// A waiting upload checks for room after these pauses, which double.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// The same for the one with precedence.
const SHORT_PAUSE: Duration = Duration::from_millis(4);

/// What the uploads of a node share.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    precedence: Arc<Mutex<()>>,
    /// What the waiting uploads hold.
    pub(super) bytes: AtomicUsize,
}

/// Reserves memory for the requests of one connection or stream, one after another.
pub struct Upload {
    charge: Charge,
    window_bytes: usize,
    patience: Duration,
    /// When the current request was first charged, and how long it has waited since.
    started: Option<Instant>,
    waited: Duration,
    precedence: Option<OwnedMutexGuard<()>>,
    wait: Option<Box<Wait>>,
}

/// Why a request was not received. None of it has run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UploadError {
    NoMemory,
    TooSlow,
}

impl UploadError {
    pub fn message(self) -> &'static str {
        match self {
            Self::NoMemory => {
                "too many large requests are arriving for the node's --memory; try again, send \
                 fewer at a time, or use another node"
            }
            Self::TooSlow => {
                "the request did not arrive in time; check its length, and send it again"
            }
        }
    }
}

struct Wait {
    since: Instant,
    /// What the client may go on sending meanwhile.
    window: Charge,
    /// This upload's part of [`Waiting::bytes`].
    bytes: usize,
    precedence: BoxFuture<'static, OwnedMutexGuard<()>>,
    timer: Pin<Box<Sleep>>,
    pause: Duration,
}

impl Upload {
    /// The longest pause of a client within a request. The transport has to check it.
    pub const PAUSE_TIMEOUT: Duration = Duration::from_secs(10);
    /// The time that a client has for a whole request.
    pub const TIMEOUT: Duration = Duration::from_secs(60);
    /// What each operation in a request takes once it is decoded, however short it is.
    pub const OPERATION_BYTES: usize = 512;

    /// For a connection that is not read while its request waits, for at most `patience`.
    pub fn on_connection(allowance: &Arc<Allowance>, patience: Duration) -> Self {
        Self {
            charge: Charge::new(allowance, 0),
            window_bytes: 0,
            patience,
            started: None,
            waited: Duration::ZERO,
            precedence: None,
            wait: None,
        }
    }

    /// For an HTTP/2 stream, whose window fills while it waits. Without memory even for that, a
    /// request is refused at once.
    pub fn on_stream(allowance: &Arc<Allowance>, patience: Duration) -> Self {
        Self { window_bytes: allowance.limits.window, ..Self::on_connection(allowance, patience) }
    }

    /// Waits until `bytes` of a request with this `length` may be buffered.
    pub fn poll_buffer(
        &mut self,
        cx: &mut Context<'_>,
        bytes: usize,
        length: usize,
    ) -> Poll<Result<(), UploadError>> {
        if length <= FREE_BYTES {
            return Poll::Ready(Ok(()));
        }
        let started = *self.started.get_or_insert_with(Instant::now);
        if self.wait.is_none() && started.elapsed() > Self::TIMEOUT + self.waited {
            return Poll::Ready(Err(UploadError::TooSlow));
        }
        self.poll_grow(cx, bytes, length)
    }

    /// Waits until a whole request may be decoded. Returns its charge, which must be kept until it
    /// is answered, and how long it has waited. The upload is then ready for the next request.
    pub fn poll_finish(
        &mut self,
        cx: &mut Context<'_>,
        length: usize,
    ) -> Poll<Result<(Option<Charge>, Duration), UploadError>> {
        if length <= FREE_BYTES {
            return Poll::Ready(Ok((None, Duration::ZERO)));
        }
        ready!(self.poll_grow(cx, COPIES * length, length))?;
        self.started = None;
        self.precedence = None;
        let next = Charge::new(&self.charge.allowance, 0);
        let charge = std::mem::replace(&mut self.charge, next);
        Poll::Ready(Ok((Some(charge), std::mem::take(&mut self.waited))))
    }

    /// See [`Self::poll_buffer`].
    pub async fn buffer(&mut self, bytes: usize, length: usize) -> Result<(), UploadError> {
        poll_fn(|cx| self.poll_buffer(cx, bytes, length)).await
    }

    /// See [`Self::poll_finish`].
    pub async fn finish(
        &mut self,
        length: usize,
    ) -> Result<(Option<Charge>, Duration), UploadError> {
        poll_fn(|cx| self.poll_finish(cx, length)).await
    }

    fn poll_grow(
        &mut self,
        cx: &mut Context<'_>,
        bytes: usize,
        length: usize,
    ) -> Poll<Result<(), UploadError>> {
        let more = bytes.saturating_sub(self.charge.bytes());
        while more > 0 && !self.has_room(more, length) {
            if self.must_exceed() {
                self.charge.mark_excess(more);
                break;
            }
            if let Err(error) = ready!(self.poll_wait(cx)) {
                // The caller may go on to answer earlier requests, and must not hold up others.
                self.wait = None;
                self.precedence = None;
                return Poll::Ready(Err(error));
            }
        }
        if let Some(wait) = self.wait.take() {
            self.waited += wait.since.elapsed();
        }
        self.charge.set(self.charge.bytes() + more);
        Poll::Ready(Ok(()))
    }

    fn has_room(&self, more: usize, length: usize) -> bool {
        let allowance = &*self.charge.allowance;
        let is_small = length <= SMALL_MESSAGE_BYTES;
        if self.precedence.is_none() {
            let large = if length <= MEDIUM_BYTES { Share::Half } else { Share::Quarter };
            return allowance.has_room(more, if is_small { Share::All } else { large });
        }
        allowance.make_room(more, if is_small { Share::All } else { Share::ThreeQuarters })
    }

    /// Waiting frees only what running requests and responses hold. If that is little, the memory
    /// is with uploads or an account that wait for the upload with precedence, so that must go on.
    fn must_exceed(&self) -> bool {
        let allowance = &*self.charge.allowance;
        let own = if self.wait.is_some() { 0 } else { self.charge.bytes() };
        let waiting = allowance.uploads.bytes.load(Ordering::Relaxed) + own;
        let running = allowance.messages.load(Ordering::Relaxed).saturating_sub(waiting);
        self.precedence.is_some() && running <= allowance.current_limits().messages() / 4
    }

    /// Is ready when the upload should check for room again.
    fn poll_wait(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), UploadError>> {
        let allowance = &self.charge.allowance;
        if self.wait.is_none() {
            if self.precedence.is_none() {
                self.precedence = Arc::clone(&allowance.uploads.precedence).try_lock_owned().ok();
                if self.precedence.is_some() {
                    return Poll::Ready(Ok(()));
                }
                let window = self.window_bytes;
                if window > 0 && !allowance.has_room(window, Share::ThreeQuarters) {
                    return Poll::Ready(Err(UploadError::NoMemory));
                }
            }
            self.wait = Some(Box::new(Wait::begin(&self.charge, self.window_bytes)));
        }
        let wait = self.wait.as_mut().expect("the wait has begun");
        if self.precedence.is_none()
            && let Poll::Ready(precedence) = wait.precedence.as_mut().poll(cx)
        {
            self.precedence = Some(precedence);
            return Poll::Ready(Ok(()));
        }
        if self.precedence.is_some() && wait.pause > SHORT_PAUSE {
            wait.pause = SHORT_PAUSE;
            wait.timer.as_mut().reset(Instant::now() + SHORT_PAUSE);
        }
        ready!(wait.timer.as_mut().poll(cx));
        if self.waited + wait.since.elapsed() >= self.patience {
            return Poll::Ready(Err(UploadError::NoMemory));
        }
        // The upload with precedence may belong to a client that does not read, and so never runs.
        allowance.make_room(0, Share::Quarter);
        wait.pause = LONGEST_PAUSE.min(2 * wait.pause);
        wait.timer.as_mut().reset(Instant::now() + wait.pause);
        Poll::Ready(Ok(()))
    }
}

impl Wait {
    fn begin(held: &Charge, window_bytes: usize) -> Self {
        let waiting = &held.allowance.uploads;
        let bytes = held.bytes() + window_bytes;
        waiting.bytes.fetch_add(bytes, Ordering::Relaxed);
        Self {
            since: Instant::now(),
            window: Charge::new(&held.allowance, window_bytes),
            bytes,
            precedence: Box::pin(Arc::clone(&waiting.precedence).lock_owned()),
            timer: Box::pin(sleep(FIRST_PAUSE)),
            pause: FIRST_PAUSE,
        }
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.window.allowance.uploads.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
