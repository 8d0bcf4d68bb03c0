//! One HTTP/1.1 connection: its limits, and how it ends.

use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::Request;
use http::header::CONNECTION;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use kvorum_frontend::arrival::SharedBacklog;
use kvorum_frontend::memory::{Allowance, ConnectionCharge};
use kvorum_frontend::socket::{Socket, poll_read_at_most};
use kvorum_frontend::{Accepted, lock};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::time::{Sleep, sleep, timeout};

use crate::api::{Api, Caller, MAX_HEADERS};

/// The request line with all headers. It holds the cursor of a watch on thousands of partitions.
const MAX_HEAD_BYTES: usize = 64 << 10;
/// Proxies keep an idle connection for a minute, or a minute and a half. They should close it
/// first, or a request could cross our close.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a client may read nothing of a response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the rest of a refused request is read and discarded.
const LINGER: Duration = Duration::from_secs(2);
/// Hyper would answer 431, as for headers that are too long.
const URL_TOO_LONG: &[u8] =
    b"HTTP/1.1 414 URI Too Long\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

const NO_MEMORY: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\nretry-after: 1\r\n\
    content-length: 0\r\nconnection: close\r\n\r\n";
/// The most that is read at a time. After each larger read, Hyper would double its buffer, and keep
/// it for as long as the connection lasts.
const READ_BYTES: usize = (16 << 10) - 1;

/// What has arrived of the head that is being read.
#[derive(Default)]
struct Head(Mutex<HeadState>);

#[derive(Default)]
struct HeadState {
    /// Its length, and that of its request line while this is incomplete.
    bytes: Option<usize>,
    line_bytes: Option<usize>,
    /// The buffer that a large head has made the connection keep.
    buffer: Option<ConnectionCharge>,
    /// The response that ends the connection.
    refusal: Option<&'static [u8]>,
}

impl Head {
    fn begin(&self) {
        let mut state = lock(&self.0);
        state.bytes = Some(0);
        state.line_bytes = Some(0);
    }

    /// Returns the refusal, if there is one.
    fn end(&self) -> Option<&'static [u8]> {
        let mut state = lock(&self.0);
        state.bytes = None;
        state.line_bytes = None;
        state.refusal.take()
    }

    /// Returns whether the connection may go on.
    fn add(&self, input: &[u8], allowance: &Arc<Allowance>) -> bool {
        let state = &mut *lock(&self.0);
        if let Some(before) = state.line_bytes {
            let end = input.iter().position(|byte| *byte == b'\n');
            let total = before + end.unwrap_or(input.len());
            state.line_bytes = end.is_none().then_some(total);
            if total >= MAX_HEAD_BYTES {
                state.refusal = Some(URL_TOO_LONG);
            }
        }
        state.bytes = state.bytes.map(|before| before + input.len());
        if state.bytes > Some(READ_BYTES) && state.buffer.is_none() {
            let buffer = state.buffer.insert(ConnectionCharge::new(allowance, 2 * MAX_HEAD_BYTES));
            if !buffer.fits() {
                state.refusal = Some(NO_MEMORY);
            }
        }
        state.refusal.is_none()
    }
}

pub(crate) async fn serve(api: Arc<Api>, accepted: Accepted) {
    let backlog = SharedBacklog::new(accepted.backlog);
    let caller = Caller::new(accepted.remote, backlog.clone());
    let head = Head::default();
    head.begin();
    let mut stream = Stream {
        socket: accepted.socket,
        backlog,
        caller: &caller,
        head: &head,
        allowance: &api.allowance,
        write_timer: None,
    };
    answer_requests(&api, &mut stream).await;

    // Closing with unread input would reset the connection, and discard the last response.
    let linger = async {
        if let Some(refusal) = head.end() {
            stream.write_all(refusal).await?;
        }
        stream.shutdown().await?;
        if !api.host.is_draining() {
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
        }
        io::Result::Ok(())
    };
    let _ = timeout(LINGER, linger).await;
}

/// Returns when the client has left or has broken the protocol, or the node stops.
async fn answer_requests(api: &Api, stream: &mut Stream<'_>) {
    let Stream { caller, head, .. } = *stream;
    let service = service_fn(|request: Request<Incoming>| {
        head.end();
        let request = request.map(|body| body.map_err(Into::into).boxed_unsync());
        async move {
            let response = api.answer(request, caller).await;
            // A response closes the connection if the rest of its request is still to come.
            if !response.headers().contains_key(CONNECTION) {
                head.begin();
            }
            Ok::<_, Infallible>(response)
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIMEOUT)
        .max_buf_size(MAX_HEAD_BYTES)
        // Hyper's own refusal has no body. Up to this many, the API's names the limit.
        .max_headers(4 * MAX_HEADERS)
        // A client that has finished sending still gets its response (RFC 9112, section 9.6).
        .half_close(true)
        // A copy of a response would outlive the guard that counts its memory.
        .writev(true)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    let mut stopped = api.host.stopped();
    tokio::select! {
        biased;
        _ = connection.as_mut() => return,
        _ = stopped.wait_for(|stopped| *stopped) => {}
    }
    connection.as_mut().graceful_shutdown();
    let _ = connection.await;
}

/// A socket that notes the input from stalls of this node, and fails once its client stops reading.
struct Stream<'a> {
    socket: Socket,
    backlog: SharedBacklog,
    caller: &'a Caller,
    head: &'a Head,
    allowance: &'a Arc<Allowance>,
    /// Runs while a write makes no progress.
    write_timer: Option<Pin<Box<Sleep>>>,
}

impl Stream<'_> {
    fn limit_wait<T>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.write_timer = None;
            return written;
        }
        let timer = self.write_timer.get_or_insert_with(|| Box::pin(sleep(WRITE_TIMEOUT)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Stream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = poll_read_at_most(&mut self.socket, cx, buf, READ_BYTES);
        let mut backlog = self.backlog.lock();
        backlog.record_read(None, || buf.filled().len() - before);
        backlog.check_drained(|| !self.socket.has_unread_bytes());
        if backlog.delayed_since().is_some() && self.socket.is_closed_by_peer() {
            self.caller.note_left_during_stall();
        }
        if !self.head.add(&buf.filled()[before..], self.allowance) {
            return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
        }
        polled
    }
}

impl AsyncWrite for Stream<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.limit_wait(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.socket).poll_flush(cx);
        self.limit_wait(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
