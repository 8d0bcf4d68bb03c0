//! Reads a request's body, within limits on its size, its time and the memory of all bodies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Version;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use kvorum_frontend::HttpBody;
use kvorum_frontend::memory::{Allowance, Charge, SMALL_MESSAGE_BYTES, Upload, UploadError};
use kvorum_wire::MAX_REQUEST_BYTES;
use tokio::time::{Instant, timeout_at};

use crate::error::{ApiError, Code};

const MEMORY_TIMEOUT: Duration = Duration::from_secs(3);
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);
/// A request that takes no body may have an empty JSON object, which some libraries always send.
const EMPTY_OBJECT_BYTES: usize = 16;
/// The most conditions and operations in a body, as in gRPC.
pub(crate) const MAX_ITEMS: usize = 1000;
const MIN_ITEM_BYTES: usize = r#"{"get":{"key":"k"}},"#.len();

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

/// A whole body, which counts against the node's memory until this is dropped.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) bytes: Bytes,
    /// How long it has waited for memory.
    pub(crate) waited: Duration,
    _charge: Option<Charge>,
}

/// Reserves memory as the body arrives, so a stalled one holds at most twice what it has sent.
pub(crate) async fn read(
    body: &mut HttpBody,
    version: Version,
    limit: BodyLimit,
    allowance: &Arc<Allowance>,
) -> Result<Received, ApiError> {
    let declared = body.size_hint().exact();
    if declared.is_some_and(|length| length > limit.bytes() as u64) {
        return Err(limit.exceeded());
    }
    if body.is_end_stream() {
        return Ok(Received { bytes: Bytes::new(), waited: Duration::ZERO, _charge: None });
    }
    let mut upload = if version < Version::HTTP_2 {
        Upload::on_connection(allowance, MEMORY_TIMEOUT)
    } else {
        Upload::on_stream(allowance, MEMORY_TIMEOUT)
    };
    let most = declared.map_or(limit.bytes(), |length| length as usize);
    let deadline = Instant::now() + Upload::TIMEOUT;
    let mut bytes = Vec::new();
    while let Some(chunk) = next_chunk(body, deadline).await? {
        let length = bytes.len() + chunk.len();
        if length > most {
            return Err(limit.exceeded());
        }
        if length > bytes.capacity() {
            let capacity = most.min(2 * length);
            // A body without a declared length counts as small until it has grown.
            let is_small = declared.is_none() && length <= SMALL_MESSAGE_BYTES;
            upload.buffer(capacity, if is_small { length } else { most }).await?;
            bytes.reserve_exact(capacity - bytes.len());
        }
        bytes.extend_from_slice(&chunk);
    }
    if matches!(limit, BodyLimit::None) && !matches!(bytes.trim_ascii(), b"" | b"{}") {
        return Err(limit.exceeded());
    }
    let (mut charge, waited) = upload.finish(bytes.len()).await?;
    if let (BodyLimit::Json, Some(charge)) = (limit, &mut charge) {
        let items = MAX_ITEMS.min(bytes.len() / MIN_ITEM_BYTES);
        charge.set(charge.bytes() + items * Upload::OPERATION_BYTES);
    }
    bytes.shrink_to_fit();
    Ok(Received { bytes: bytes.into(), waited, _charge: charge })
}

impl From<UploadError> for ApiError {
    fn from(error: UploadError) -> Self {
        match error {
            UploadError::NoMemory => Self::new(&Code::OVERLOADED, error.message()),
            UploadError::TooSlow => Self::new(
                &Code::INCOMPLETE,
                "the body did not arrive in time; check Content-Length, and send it again",
            ),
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
    match timeout_at(deadline.min(Instant::now() + Upload::PAUSE_TIMEOUT), body.frame()).await {
        Ok(None) => Ok(None),
        // Trailers mean nothing here.
        Ok(Some(Ok(frame))) => Ok(Some(frame.into_data().unwrap_or_default())),
        Ok(Some(Err(error))) => Err(ApiError::invalid(format!("cannot read the body: {error}"))),
        Err(_) => Err(UploadError::TooSlow.into()),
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
    use tokio::time::sleep;

    use super::*;

    fn whole(bytes: usize) -> HttpBody {
        Full::from(vec![0; bytes]).map_err(Into::into).boxed_unsync()
    }

    /// A body without a declared length, which never goes on after these bytes.
    fn stalled(bytes: usize) -> HttpBody {
        let start = stream::iter([Ok(Frame::data(vec![0; bytes].into()))]);
        StreamBody::new(start.chain(stream::pending())).boxed_unsync()
    }

    async fn receive(
        allowance: &Arc<Allowance>,
        mut body: HttpBody,
    ) -> Result<usize, &'static str> {
        let received = read(&mut body, Version::HTTP_11, BodyLimit::Json, allowance).await;
        received.map(|received| received.bytes.len()).map_err(|error| error.code.name)
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_is_refused_as_soon_as_it_passes_its_limit() {
        let allowance = Allowance::new(64 << 20);
        assert_eq!(receive(&allowance, whole(MAX_REQUEST_BYTES)).await, Ok(MAX_REQUEST_BYTES));
        assert_eq!(receive(&allowance, whole(MAX_REQUEST_BYTES + 1)).await, Err("too_large"));
        assert_eq!(receive(&allowance, stalled(MAX_REQUEST_BYTES + 1)).await, Err("too_large"));
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_bodies_hold_only_what_they_have_sent_and_only_for_a_while() {
        let allowance = Allowance::new(64 << 20);
        let small = SMALL_MESSAGE_BYTES;
        let large = MAX_REQUEST_BYTES / 2;
        for (sent, expected) in [(small + 1, Ok(large)), (large, Err("overloaded"))] {
            let bodies = [stalled(sent), stalled(sent), whole(large), whole(small)];
            let results = join_all(bodies.map(|body| receive(&allowance, body))).await;
            assert_eq!(results, [Err("incomplete"), Err("incomplete"), expected, Ok(small)]);
        }
        assert_eq!(receive(&allowance, whole(large)).await, Ok(large));
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_that_arrive_together_do_not_wait_for_each_other_for_ever() {
        let allowance = Allowance::new(64 << 20);
        let in_parts = || {
            let parts = stream::iter(0..64).then(|_| async {
                sleep(Duration::from_millis(1)).await;
                Ok(Frame::data(vec![0; MAX_REQUEST_BYTES / 64].into()))
            });
            StreamBody::new(parts).boxed_unsync()
        };
        let results = join_all((0..8).map(|_| receive(&allowance, in_parts()))).await;
        assert_eq!(results, [Ok(MAX_REQUEST_BYTES); 8]);
    }
}
