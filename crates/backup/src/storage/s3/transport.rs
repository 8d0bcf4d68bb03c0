//! The HTTP client under `object_store`, built from the crates that gRPC already needs. It reads
//! whole responses, and turns every error into a [`Failure`]. It follows no redirects.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http_body_util::BodyExt;
use http_body_util::combinators::BoxBody;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use tokio::time::{Instant, timeout, timeout_at};

use super::connect::Connector;
use super::failure::{Failure, root_cause};
use crate::storage::MAX_OBJECT_BYTES;

/// How long a server may be silent.
const SILENCE: Duration = Duration::from_secs(30);
/// The same until a request has succeeded, so that a wrong endpoint is reported soon.
const FIRST_SILENCE: Duration = Duration::from_secs(10);
/// The bytes of an upload that may still be in buffers when the last chunk has been handed over.
const BUFFERED_BYTES: u64 = 1 << 20;
const SLOW_LINK_BYTES_PER_SECOND: u64 = 8 << 10;
/// Shorter than the 20 seconds after which AWS closes an idle connection.
const IDLE_CONNECTION: Duration = Duration::from_secs(15);
const MAX_ERROR_BYTES: usize = 16 << 10;

#[derive(Clone)]
pub(super) struct Transport {
    client: Client<Connector, BoxBody<Bytes, HttpError>>,
    has_worked: Arc<AtomicBool>,
}

impl Transport {
    pub(super) fn new(connector: Connector, has_worked: Arc<AtomicBool>) -> Self {
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_CONNECTION)
            .build(connector);
        Self { client, has_worked }
    }

    /// Sends a request, and reads the response. An error status is a failure.
    pub(super) async fn exchange(
        &self,
        request: HttpRequest,
    ) -> Result<http::Response<Bytes>, Failure> {
        let silence = if self.has_worked.load(Relaxed) { SILENCE } else { FIRST_SILENCE };
        let size = request.body().content_length() as u64;
        let is_head = request.method() == http::Method::HEAD;
        let start = Instant::now();
        let last_chunk_ms = Arc::new(AtomicU64::new(0));
        let progress = Arc::clone(&last_chunk_ms);
        let request = request.map(|body| {
            let watched = body.map_frame(move |chunk| {
                progress.store(start.elapsed().as_millis() as u64, Relaxed);
                chunk
            });
            watched.boxed()
        });
        let deadline = || {
            start + silence + upload_time(size, Duration::from_millis(last_chunk_ms.load(Relaxed)))
        };
        let mut pending = self.client.request(request);
        let response = loop {
            match timeout_at(deadline(), &mut pending).await {
                Ok(response) => break response.map_err(|error| Failure::from_transport(&error))?,
                Err(_) if deadline() <= Instant::now() => return Err(Failure::Timeout),
                Err(_) => {}
            }
        };
        let (mut head, mut body) = response.into_parts();
        let limit = if head.status.is_success() { MAX_OBJECT_BYTES } else { MAX_ERROR_BYTES };
        let length = head.headers.get(CONTENT_LENGTH).filter(|_| !is_head);
        let length = length.and_then(|length| length.to_str().ok()?.parse().ok()).unwrap_or(0);
        if head.status.is_success() && length > limit {
            return Err(Failure::TooLarge);
        }
        let mut data = Vec::with_capacity(limit.min(length));
        while data.len() <= limit
            && let Some(frame) =
                timeout(silence, body.frame()).await.map_err(|_| Failure::Timeout)?
        {
            let frame = frame.map_err(|error| Failure::Broken(root_cause(&error)))?;
            data.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        if !head.status.is_success() {
            return Err(Failure::from_response(&head, &data));
        }
        if data.len() > limit {
            return Err(Failure::TooLarge);
        }
        // `object_store` requires the length, which a proxy that streams leaves out.
        head.headers.entry(CONTENT_LENGTH).or_insert(data.len().into());
        Ok(http::Response::from_parts(head, data.into()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        match self.exchange(request).await {
            Ok(response) => Ok(response.map(Into::into)),
            Err(failure) => Err(HttpError::new(HttpErrorKind::Unknown, failure)),
        }
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").finish_non_exhaustive()
    }
}

/// How long an upload may take if its latest chunk was handed over after `last_chunk`. The limit
/// grows with progress, so a slow link is not cut off, and a stalled server is noticed in minutes.
fn upload_time(size: u64, last_chunk: Duration) -> Duration {
    2 * last_chunk + Duration::from_secs(size.min(BUFFERED_BYTES) / SLOW_LINK_BYTES_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_has_time_while_it_makes_progress() {
        const PACK: u64 = 16 << 20;
        assert_eq!(upload_time(0, Duration::ZERO), Duration::ZERO);
        assert!(upload_time(PACK, Duration::ZERO) < Duration::from_secs(180));
        // At 8 KiB/s, with 4 MiB in buffers.
        let at = |bytes: u64| Duration::from_secs(bytes >> 13);
        assert!(upload_time(PACK, at(PACK - (4 << 20))) > at(PACK));
    }
}
