//! The messages of a client's gRPC call, which reserve memory before they are buffered. The decoder
//! of `tonic` would take each whole, and keep a buffer of the largest until the call ends.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::Body as _;
use kvorum_frontend::memory::{Allowance, Charge, MEMORY_TIMEOUT, Upload, UploadError};
use kvorum_wire::limits::rejected;
use tokio::time::{Sleep, sleep};
use tonic::Status;
use tonic::body::Body;

/// A flag for compression, and the length.
const HEADER_BYTES: usize = 5;

pub(crate) struct GrpcMessages {
    body: Body,
    limit_bytes: usize,
    upload: Upload,
    /// What the transport has delivered, and is not in `partial` yet.
    chunk: Bytes,
    /// The start of a message that spans several chunks.
    partial: Vec<u8>,
    /// Runs while the client pauses within a message.
    pause: Option<Pin<Box<Sleep>>>,
}

pub(crate) struct Received {
    /// The message behind its header.
    pub(crate) frame: Bytes,
    /// To be kept until the message is answered.
    pub(crate) charge: Option<Charge>,
    /// How long it has waited for memory.
    pub(crate) waited: Duration,
}

impl Received {
    pub(crate) fn content(&self) -> Result<Bytes, Status> {
        if self.frame[0] != 0 {
            return Err(Status::unimplemented("a message is compressed; send it without that"));
        }
        Ok(self.frame.slice(HEADER_BYTES..))
    }
}

impl GrpcMessages {
    pub(crate) fn new(body: Body, limit_bytes: usize, allowance: &Arc<Allowance>) -> Self {
        let upload = Upload::on_stream(allowance, MEMORY_TIMEOUT);
        Self { body, limit_bytes, upload, chunk: Bytes::new(), partial: Vec::new(), pause: None }
    }

    /// Must not be called again after an error or the end.
    pub(crate) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Received>, Status>> {
        loop {
            let start = if self.partial.is_empty() { &self.chunk[..] } else { &self.partial[..] };
            let length = match start.first_chunk::<HEADER_BYTES>() {
                Some(&[_, length @ ..]) => u32::from_be_bytes(length) as usize,
                None => 0,
            };
            if length > self.limit_bytes {
                return Poll::Ready(Err(rejected(Status::out_of_range(format!(
                    "a message has {length} bytes, but the limit is {}; send less at a time",
                    self.limit_bytes
                )))));
            }
            let total = HEADER_BYTES + length;
            if start.len() >= total {
                let (charge, waited) =
                    ready!(self.upload.poll_finish(cx, total)).map_err(status_of)?;
                let frame = match self.partial.is_empty() {
                    true => self.chunk.split_to(total),
                    false => std::mem::take(&mut self.partial).into(),
                };
                return Poll::Ready(Ok(Some(Received { frame, charge, waited })));
            }
            if !self.chunk.is_empty() {
                ready!(self.poll_append(cx, total)).map_err(status_of)?;
            } else if !ready!(self.poll_chunk(cx))? {
                return Poll::Ready(match self.partial.is_empty() {
                    true => Ok(None),
                    false => Err(rejected(Status::internal("the call ends within a message"))),
                });
            }
        }
    }

    /// Moves what the chunk has of a message with this `total` size.
    fn poll_append(&mut self, cx: &mut Context<'_>, total: usize) -> Poll<Result<(), UploadError>> {
        let count = self.chunk.len().min(total - self.partial.len());
        let needed = self.partial.len() + count;
        let mut capacity = self.partial.capacity();
        if needed > capacity {
            capacity = total.min(2 * needed);
        }
        ready!(self.upload.poll_buffer(cx, capacity, total))?;
        self.partial.reserve_exact(capacity - self.partial.len());
        self.partial.extend_from_slice(&self.chunk.split_to(count));
        Poll::Ready(Ok(()))
    }

    /// Returns `false` at the end of the body.
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Result<bool, Status>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            self.pause = None;
            let Some(frame) = frame.transpose()? else { return Poll::Ready(Ok(false)) };
            // The trailers of a request mean nothing.
            self.chunk = frame.into_data().unwrap_or_default();
            return Poll::Ready(Ok(true));
        }
        if self.partial.is_empty() {
            return Poll::Pending;
        }
        let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(Upload::PAUSE_TIMEOUT)));
        ready!(pause.as_mut().poll(cx));
        Poll::Ready(Err(status_of(UploadError::TooSlow)))
    }
}

pub(crate) fn status_of(error: UploadError) -> Status {
    rejected(match error {
        UploadError::NoMemory => Status::resource_exhausted(error.message()),
        UploadError::TooSlow => Status::deadline_exceeded(error.message()),
    })
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::{StreamExt as _, stream};
    use http_body::Frame;
    use http_body_util::StreamBody;
    use tonic::Code;

    use super::*;

    fn framed(length: u32) -> Vec<u8> {
        [&[0][..], &length.to_be_bytes(), &vec![7; length as usize]].concat()
    }

    /// The lengths of the messages in `input`, and the error after them.
    async fn read(input: &[u8], chunk_bytes: usize, stalls: bool) -> (Vec<usize>, Option<Code>) {
        let frame = |chunk: &[u8]| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(chunk)));
        let chunks = stream::iter(Vec::from_iter(input.chunks(chunk_bytes).map(frame)));
        let end = if stalls { stream::pending().boxed() } else { stream::empty().boxed() };
        let body = Body::new(StreamBody::new(chunks.chain(end)));
        let mut messages = GrpcMessages::new(body, 1000, &Allowance::new(64 << 20));
        let mut lengths = Vec::new();
        loop {
            match poll_fn(|cx| messages.poll_next(cx)).await {
                Ok(Some(received)) => lengths.push(received.content().unwrap().len()),
                end => return (lengths, end.err().map(|status| status.code())),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn messages_may_be_cut_anywhere() {
        let input = [framed(0), framed(1000), framed(3), framed(0)].concat();
        for chunk_bytes in [1, 2, 4, 5, 6, 999, input.len()] {
            assert_eq!(read(&input, chunk_bytes, false).await, (vec![0, 1000, 3, 0], None));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_that_is_too_long_or_incomplete_fails_after_the_earlier_ones() {
        let input = [framed(3), framed(1001)].concat();
        assert_eq!(read(&input[..13], 4, true).await, (vec![3], Some(Code::OutOfRange)));
        assert_eq!(read(&input[..10], 4, true).await, (vec![3], Some(Code::DeadlineExceeded)));
        assert_eq!(read(&input[..10], 4, false).await, (vec![3], Some(Code::Internal)));
    }
}
