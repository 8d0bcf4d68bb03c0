//! Reads a request's body, within limits on its size, its time and the memory of all bodies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use kvorum_frontend::HttpBody;
use kvorum_frontend::memory::{Allowance, BodyCharge};
use kvorum_wire::MAX_REQUEST_BYTES;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::error::{ApiError, Code};

/// A body of up to this size needs no permit, so that large ones cannot hold it up.
const SMALL_BYTES: usize = 16 << 10;
/// The part of `--memory` for larger bodies. Their decoded form takes about as much again.
const MEMORY_SHARE: u64 = 16;
const MEMORY_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a body checks whether the commands of other ports have freed their memory.
const MEMORY_TICK: Duration = Duration::from_millis(10);
/// The longest pause within a body, and the time for all of it.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(10);
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);
/// A request that takes no body may have an empty JSON object, which some libraries always send.
const EMPTY_OBJECT_BYTES: usize = 16;
/// The most conditions and operations in a body, as in gRPC.
pub(crate) const MAX_ITEMS: usize = 1000;

#[derive(Clone, Copy)]
pub(crate) enum BodyLimit {
    None,
    /// The body is a value, which shares a limit with its key.
    Pair {
        key_bytes: usize,
        max_bytes: usize,
    },
    Json,
}

impl BodyLimit {
    fn bytes(self) -> usize {
        match self {
            Self::None => EMPTY_OBJECT_BYTES,
            Self::Pair { key_bytes, max_bytes } => max_bytes.saturating_sub(key_bytes),
            Self::Json => MAX_REQUEST_BYTES,
        }
    }

    fn exceeded(self) -> ApiError {
        let message = match self {
            Self::None => return ApiError::invalid("this request takes no body; use parameters"),
            Self::Pair { max_bytes, .. } => format!(
                "the key and the value exceed the limit of {max_bytes} bytes; split the value, or \
                 raise the limit with `kvctl keyspace alter --max-pair`"
            ),
            Self::Json => format!("the body exceeds {MAX_REQUEST_BYTES} bytes; split the request"),
        };
        ApiError::new(&Code::TOO_LARGE, message)
    }
}

/// The memory for the bodies of all connections. A body reserves it as it arrives, so a stalled one
/// holds at most twice what it has sent.
pub(crate) struct Uploads {
    /// A permit stands for a byte.
    shared: Semaphore,
    /// The one permit stands for the largest body. Bodies that each hold a part of `shared` could
    /// otherwise wait for each other, but the one with this permit can always finish.
    reserve: Semaphore,
    allowance: Arc<Allowance>,
}

#[derive(Debug, Default)]
pub(crate) struct Upload<'a> {
    pub(crate) bytes: Bytes,
    /// How long it has waited for memory.
    pub(crate) waited: Duration,
    permits: Vec<SemaphorePermit<'a>>,
    has_reserve: bool,
    charge: Option<BodyCharge>,
}

impl Uploads {
    pub(crate) fn new(memory_budget: u64, allowance: &Arc<Allowance>) -> Self {
        let bytes = (2 * MAX_REQUEST_BYTES).max((memory_budget / MEMORY_SHARE) as usize);
        Self {
            shared: Semaphore::new(bytes - MAX_REQUEST_BYTES),
            reserve: Semaphore::new(1),
            allowance: Arc::clone(allowance),
        }
    }

    pub(crate) async fn read(
        &self,
        body: &mut HttpBody,
        limit: BodyLimit,
    ) -> Result<Upload<'_>, ApiError> {
        let mut upload = Upload::default();
        let declared = body.size_hint().exact();
        if declared.is_some_and(|length| length > limit.bytes() as u64) {
            return Err(limit.exceeded());
        }
        let most = declared.map_or(limit.bytes(), |length| length as usize);
        let deadline = Instant::now() + BODY_TIMEOUT;
        let mut bytes = Vec::new();
        while let Some(chunk) = next_chunk(body, deadline).await? {
            let length = bytes.len() + chunk.len();
            if length > most {
                return Err(limit.exceeded());
            }
            if length > SMALL_BYTES.max(upload.charge.as_ref().map_or(0, BodyCharge::bytes)) {
                let capacity = most.min(2 * length);
                let started = Instant::now();
                self.grow(&mut upload, capacity).await?;
                upload.waited += started.elapsed();
                bytes.reserve_exact(capacity - bytes.len());
            }
            bytes.extend_from_slice(&chunk);
        }
        if matches!(limit, BodyLimit::None) && !matches!(bytes.trim_ascii(), b"" | b"{}") {
            return Err(limit.exceeded());
        }
        bytes.shrink_to_fit();
        upload.bytes = bytes.into();
        Ok(upload)
    }

    async fn grow<'a>(&'a self, upload: &mut Upload<'a>, capacity: usize) -> Result<(), ApiError> {
        let patience = MEMORY_TIMEOUT.saturating_sub(upload.waited);
        let growing = async {
            let charge = upload.charge.get_or_insert_with(|| BodyCharge::new(&self.allowance));
            let more = capacity - charge.bytes();
            if !upload.has_reserve {
                let permit = tokio::select! {
                    biased;
                    permit = self.shared.acquire_many(more as u32) => permit,
                    permit = self.reserve.acquire() => {
                        upload.has_reserve = true;
                        permit
                    }
                };
                upload.permits.push(permit.expect("the semaphores are never closed"));
            }
            while !charge.has_room_for(more) {
                sleep(MEMORY_TICK).await;
            }
            charge.add(more);
        };
        match timeout(patience, growing).await {
            Ok(()) => Ok(()),
            Err(_) => Err(ApiError::new(
                &Code::OVERLOADED,
                "too many large requests are arriving; try again, or use another node",
            )),
        }
    }
}

/// Reads the rest of a refused body, unless that takes long.
pub(crate) async fn discard(mut body: HttpBody) {
    let deadline = Instant::now() + DISCARD_TIMEOUT;
    while Instant::now() < deadline && matches!(next_chunk(&mut body, deadline).await, Ok(Some(_)))
    {
    }
}

async fn next_chunk(body: &mut HttpBody, deadline: Instant) -> Result<Option<Bytes>, ApiError> {
    if body.is_end_stream() {
        return Ok(None);
    }
    match timeout_at(deadline.min(Instant::now() + PAUSE_TIMEOUT), body.frame()).await {
        Ok(None) => Ok(None),
        // Trailers mean nothing here.
        Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
        Ok(Some(Err(error))) => Err(ApiError::invalid(format!("cannot read the body: {error}"))),
        Err(_) => Err(ApiError::new(
            &Code::INCOMPLETE,
            "the body did not arrive in time; check Content-Length, and send it again",
        )),
    }
}

/// The text of a transaction or a batch, once it is known to be cheap to parse.
pub(crate) fn json_text(body: &[u8]) -> Result<&str, ApiError> {
    let text = str::from_utf8(body).map_err(|_| {
        ApiError::invalid("the body is not UTF-8; convert it, and use base64 for binary values")
    })?;
    // Editors on Windows begin a file with a byte order mark.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    if !text.trim_start().starts_with('{') {
        return Err(ApiError::invalid("the body must be a JSON object; see /v1/openapi.json"));
    }
    let items = kvorum_json::count_items(text)
        .map_err(|why| ApiError::invalid(format!("the body is not the expected JSON: {why}")))?;
    if items > MAX_ITEMS {
        return Err(ApiError::invalid(format!(
            "the body has {items} conditions and operations, but the limit is {MAX_ITEMS}; split it"
        )));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use futures_util::stream::{self, StreamExt as _};
    use http_body::Frame;
    use http_body_util::{Full, StreamBody};

    use super::*;

    fn whole(bytes: usize) -> HttpBody {
        Full::from(vec![0; bytes]).map_err(Into::into).boxed_unsync()
    }

    /// A body without a declared length, which never goes on after these bytes.
    fn stalled(bytes: usize) -> HttpBody {
        let start = stream::iter([Ok(Frame::data(vec![0; bytes].into()))]);
        StreamBody::new(start.chain(stream::pending())).boxed_unsync()
    }

    async fn read(uploads: &Uploads, mut body: HttpBody) -> Result<usize, &'static str> {
        let upload = uploads.read(&mut body, BodyLimit::Json).await;
        upload.map(|upload| upload.bytes.len()).map_err(|error| error.code.name)
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_is_refused_as_soon_as_it_passes_its_limit() {
        let uploads = Uploads::new(0, &Allowance::new(0));
        assert_eq!(read(&uploads, whole(MAX_REQUEST_BYTES)).await, Ok(MAX_REQUEST_BYTES));
        assert_eq!(read(&uploads, whole(MAX_REQUEST_BYTES + 1)).await, Err("too_large"));
        assert_eq!(read(&uploads, stalled(MAX_REQUEST_BYTES + 1)).await, Err("too_large"));
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_bodies_hold_only_what_they_have_sent_and_only_for_a_while() {
        let uploads = Uploads::new(0, &Allowance::new(0));
        let large = SMALL_BYTES + 1;
        let half = MAX_REQUEST_BYTES / 2;
        for (sent, expected) in [(large, Ok(large)), (half, Err("overloaded"))] {
            let bodies = [stalled(sent), stalled(sent), whole(large), whole(SMALL_BYTES)];
            let results = join_all(bodies.map(|body| read(&uploads, body))).await;
            assert_eq!(results, [Err("incomplete"), Err("incomplete"), expected, Ok(SMALL_BYTES)]);
        }
        assert_eq!(read(&uploads, whole(large)).await, Ok(large));
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_that_arrive_together_do_not_wait_for_each_other_for_ever() {
        let uploads = Uploads::new(0, &Allowance::new(0));
        let in_parts = || {
            let parts = stream::iter(0..64).then(|_| async {
                sleep(Duration::from_millis(1)).await;
                Ok(Frame::data(vec![0; MAX_REQUEST_BYTES / 64].into()))
            });
            StreamBody::new(parts).boxed_unsync()
        };
        let results = join_all((0..8).map(|_| read(&uploads, in_parts()))).await;
        assert_eq!(results, [Ok(MAX_REQUEST_BYTES); 8]);
    }
}
