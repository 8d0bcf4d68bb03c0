//! The bytes of a connection. An idle one has no buffers, and a large request waits for memory.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use kvorum_frontend::arrival::{Backlog, CATCH_UP_TICK, STALL, StallGuard, Verdict};
use kvorum_frontend::memory::{Account, Cost, Reservation, STUCK_TIMEOUT};
use kvorum_frontend::socket::Socket;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::time::timeout;

use crate::arrival::ArrivalBound;
use crate::client::{Port, acquire};

/// The size of one read, and the replies that are collected for one write.
const CHUNK_BYTES: usize = 16 << 10;
/// What a connection reads or collects without counting it, and while memory is short.
const FLOOR_BYTES: usize = 512;
/// How much input is read after a stall, to see whether it ends with a close.
const CATCH_UP_BYTES: usize = 1 << 20;

pub(crate) struct Stream {
    port: Arc<Port>,
    shard: usize,
    socket: Socket,
    guard: StallGuard,
    unread: ArrivalBound,
    /// The earliest time at which the complete requests in `input` have arrived.
    pub(crate) arrived: Instant,
    account: Account,
    pub(crate) input: BytesMut,
    /// For the input, and for the commands that share its memory.
    memory: Option<Reservation>,
    is_at_end: bool,
    pub(crate) output: Vec<u8>,
    /// Commands still run then, since a client may send them and close.
    has_lost_reader: bool,
    is_abandoned: bool,
}

impl Stream {
    pub(crate) fn new(
        port: Arc<Port>,
        shard: usize,
        socket: Socket,
        backlog: Backlog,
        account: Account,
    ) -> Self {
        let arrived = backlog.delayed_since().unwrap_or_else(Instant::now);
        Self {
            port,
            shard,
            socket,
            guard: StallGuard::new(backlog),
            unread: ArrivalBound::new(arrived),
            arrived,
            account,
            input: BytesMut::new(),
            memory: None,
            is_at_end: false,
            output: Vec::new(),
            has_lost_reader: false,
            is_abandoned: false,
        }
    }

    pub(crate) fn has_input(&self) -> bool {
        !self.input.is_empty() || self.socket.has_unread_bytes()
    }

    /// Frees the memory of the requests that have been answered.
    pub(crate) fn release(&mut self) {
        self.input = BytesMut::from(&self.input[..]);
        self.memory = None;
        self.account.on_replies(0);
    }

    /// Notes whether input has arrived while the connection was busy, and returns that.
    pub(crate) fn check_unread(&mut self) -> bool {
        self.unread.on_check(Instant::now(), self.socket.has_unread_bytes());
        self.unread.is_behind()
    }

    /// Waits for the start of a request. Fails at the end of the input.
    pub(crate) async fn read_first(&mut self) -> io::Result<()> {
        if self.is_at_end {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.check_unread_after_delay();
        self.arrived = self.read_chunk(CHUNK_BYTES).await;
        Ok(())
    }

    /// Reads more of a request, whose size may be known. Fails at the end of the input.
    pub(crate) async fn read_more(&mut self, awaited_bytes: Option<usize>) -> io::Result<()> {
        if self.is_at_end {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // The buffer for a long line doubles, and is paid for before it does.
        let request_bytes = awaited_bytes.unwrap_or((self.input.len() + 1).next_power_of_two());
        let held = self.held_bytes();
        if request_bytes > held {
            let permit = acquire(&self.account, Cost::Known(request_bytes - held)).await;
            let permit = permit.map_err(|_| io::ErrorKind::OutOfMemory)?;
            self.memory.get_or_insert_with(|| self.account.hold(0)).add(permit.bytes);
            self.input.reserve(request_bytes.saturating_sub(self.input.len()));
        }
        self.check_unread_after_delay();
        // Reading beyond a large value would move all of it into a larger buffer.
        let missing = request_bytes.saturating_sub(self.input.len());
        let most = if request_bytes > CHUNK_BYTES && missing > 0 { missing } else { CHUNK_BYTES };
        loop {
            if let Ok(arrived) = timeout(STUCK_TIMEOUT, self.read_chunk(most)).await {
                self.arrived = arrived;
                return Ok(());
            }
            self.yield_if_contended()?;
        }
    }

    fn held_bytes(&self) -> usize {
        self.memory.as_ref().map_or(0, Reservation::bytes)
    }

    /// Limits a read that is not paid for yet. Thousands of connections can each wait with theirs.
    fn affordable_bytes(&self, wanted: usize) -> usize {
        let paid = self.held_bytes().saturating_sub(self.input.len());
        if wanted <= paid || self.account.can_spare(wanted) {
            return wanted;
        }
        wanted.min(paid.max(FLOOR_BYTES))
    }

    /// Input may also have arrived while the connection was waiting for memory, or for its client
    /// to read.
    fn check_unread_after_delay(&mut self) {
        if self.unread.earliest().elapsed() >= STALL {
            self.check_unread();
        }
    }

    /// Whether commands that expect a reply must not start, because their client has given up and
    /// may have written newer values elsewhere. The last ones have taken `waited`.
    pub(crate) async fn check_abandoned(&mut self, waited: Duration) -> bool {
        self.guard.record_read(0, &self.socket, self.is_at_end);
        while !self.is_abandoned {
            let can_read = !self.is_at_end
                && self.input.len() < CATCH_UP_BYTES
                && (self.input.len() < FLOOR_BYTES || self.account.can_spare(CHUNK_BYTES));
            match self.guard.judge(&self.socket, Instant::now(), waited, can_read) {
                Verdict::Proceed => return false,
                Verdict::Wait => drop(timeout(CATCH_UP_TICK, self.read_chunk(CHUNK_BYTES)).await),
                Verdict::Abandon { .. } => self.abandon().await,
            }
        }
        true
    }

    /// For how long the input may have waited unread, as of [`Self::check_abandoned`].
    pub(crate) fn delay(&self) -> Duration {
        self.guard.delay()
    }

    /// Sends the replies so far, and no later ones: the client could not tell which of its commands
    /// those answer.
    pub(crate) async fn abandon(&mut self) {
        self.is_abandoned = true;
        self.close().await;
        self.has_lost_reader = true;
    }

    /// Whether the node has just been paused for long, and the client has closed the connection.
    pub(crate) fn is_abandoned_after_pause(&mut self) -> bool {
        self.guard.record_read(0, &self.socket, self.is_at_end);
        let verdict = self.guard.judge(&self.socket, Instant::now(), Duration::ZERO, false);
        verdict == Verdict::Abandon { was_paused: true }
    }

    /// Adds bytes to the output, and writes that once it is large.
    pub(crate) async fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        let total = self.output.len() + bytes.len();
        if total > 4 * CHUNK_BYTES || !self.account.can_spare(total) {
            self.flush().await?;
            return self.write(bytes).await;
        }
        self.output.extend_from_slice(bytes);
        Ok(())
    }

    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        let output = std::mem::take(&mut self.output);
        let _memory = (output.len() > FLOOR_BYTES).then(|| self.account.hold(output.len()));
        self.write(&output).await
    }

    pub(crate) async fn close(&mut self) {
        let closing = async {
            let _ = self.flush().await;
            let _ = self.socket.shutdown().await;
        };
        let _ = timeout(STUCK_TIMEOUT, closing).await;
    }

    async fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() && !self.has_lost_reader {
            match timeout(STUCK_TIMEOUT, self.socket.write(bytes)).await {
                Ok(Ok(count @ 1..)) => {
                    let counters = &self.port.counters[self.shard];
                    counters.bytes_written.fetch_add(count as u64, Ordering::Relaxed);
                    bytes = &bytes[count..];
                }
                Ok(_) => self.has_lost_reader = true,
                Err(_) => self.yield_if_contended()?,
            }
        }
        while !self.has_lost_reader && timeout(STUCK_TIMEOUT, self.socket.flush()).await.is_err() {
            self.yield_if_contended()?;
        }
        Ok(())
    }

    fn yield_if_contended(&mut self) -> io::Result<()> {
        if self.account.is_contended() {
            self.has_lost_reader = true;
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }

    /// Returns the earliest time at which the bytes have arrived.
    async fn read_chunk(&mut self, most: usize) -> Instant {
        poll_fn(|cx| {
            let mut chunk = [MaybeUninit::uninit(); CHUNK_BYTES];
            let most = self.affordable_bytes(most.min(CHUNK_BYTES));
            let mut chunk = ReadBuf::uninit(&mut chunk[..most]);
            let poll = Pin::new(&mut self.socket).poll_read(cx, &mut chunk);
            let bytes = chunk.filled().len();
            self.is_at_end |= poll.is_ready() && bytes == 0;
            self.guard.record_read(bytes, &self.socket, self.is_at_end);
            let was_behind = self.unread.is_behind();
            let mut arrived = Poll::Pending;
            if poll.is_ready() {
                let now = Instant::now();
                let stalled_since = self.guard.delayed_since();
                arrived = Poll::Ready(self.unread.on_read(now, stalled_since, bytes));
                self.input.extend_from_slice(chunk.filled());
                if self.input.len() > FLOOR_BYTES.max(self.held_bytes()) {
                    let unpaid = self.input.len() - self.held_bytes();
                    self.memory.get_or_insert_with(|| self.account.hold(0)).add(unpaid);
                }
                self.port.counters[self.shard]
                    .bytes_read
                    .fetch_add(bytes as u64, Ordering::Relaxed);
            }
            // A busy connection must notice when it has caught up, or all its input would look old.
            if was_behind {
                self.check_unread();
            }
            arrived
        })
        .await
    }
}
