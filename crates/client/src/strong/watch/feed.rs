//! The task behind a watch. It streams from one node, and resumes on another after a failure.

use core::time::Duration;
use std::sync::Arc;

use kvorum_wire::v1::strong_client::StrongClient;
use kvorum_wire::v1::watch_request::Keys;
use kvorum_wire::v1::{WatchRequest, WatchResponse};
use tokio::sync::mpsc::Sender;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::{Code, Status, Streaming};

use crate::admin::calls::{self, MAX_RESPONSE_BYTES};
use crate::error::without_outcome;
use crate::retry::backoff::Backoff;
use crate::retry::failures::Failures;
use crate::routing::node::Node;
use crate::routing::route::Target;
use crate::strong::lock::may_pass;
use crate::transport::identity::is_wrong_cluster;
use crate::{Client, Error, Retry, WatchCursor, WatchError};

/// A node that sends no heartbeat for this long is paused or cut off.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a watch tries to resume before it reports an outage.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

type Received = Result<WatchResponse, WatchError>;

struct Feed {
    client: Client,
    /// Its cursor is that of the last response.
    request: WatchRequest,
    stream: Option<(Arc<Node>, Streaming<WatchResponse>)>,
}

/// Establishes a watch, and returns its start. The task ends when the receiver is dropped.
pub(super) async fn start(
    client: Client,
    request: WatchRequest,
    sender: Sender<Received>,
) -> Result<WatchCursor, WatchError> {
    let deadline = Instant::now() + client.timeout();
    let retry = client.core().config.retry;
    let mut feed = Feed { client, request, stream: None };
    let first = feed.open(deadline, retry).await?;
    tokio::spawn(async move {
        while let Ok(permit) = sender.reserve().await {
            tokio::select! {
                received = feed.next() => permit.send(received),
                () = sender.closed() => break,
            }
        }
    });
    Ok(WatchCursor::from_wire(first.cursor.unwrap_or_default()))
}

impl Feed {
    async fn next(&mut self) -> Received {
        if let Some((node, stream)) = self.stream.take() {
            match timeout(HEARTBEAT_TIMEOUT, self.receive(&node, stream)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) if !error.is_transient() => return Err(error),
                _ => node.avoid(),
            }
        }
        // A node that ends every stream at once must not cause a busy loop.
        sleep(INITIAL_BACKOFF).await;
        self.open(Instant::now() + RESUME_TIMEOUT, Retry::UntilTimeout).await
    }

    /// Tries the nodes in turn, and returns the first response, which has no events.
    async fn open(&mut self, deadline: Instant, retry: Retry) -> Received {
        let client = self.client.clone();
        let routes = &client.core().routes;
        let mut backoff = Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF);
        let mut failures = Failures::default();
        loop {
            let mut candidates = routes.candidates_in(client.keyspace_name(), self.target(), true);
            while let Some(node) = candidates.next() {
                let left = deadline.saturating_duration_since(Instant::now());
                let left = left.min(2 * HEARTBEAT_TIMEOUT);
                let wait = if candidates.has_next() { left / 2 } else { left };
                match self.open_on(&node, wait).await {
                    Err(WatchError::Failed(error)) if may_pass(&error) => failures.add(error),
                    received => return received,
                }
            }
            let pause = backoff.pause();
            if retry != Retry::UntilTimeout || Instant::now() + pause >= deadline {
                return Err(failures.into_error().into());
            }
            sleep(pause).await;
        }
    }

    async fn open_on(&mut self, node: &Arc<Node>, wait: Duration) -> Received {
        let deadline = Instant::now() + wait;
        let channel = calls::channel(node, deadline).await?;
        let mut service = StrongClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let first = timeout_at(deadline, async {
            let opened = service.watch(self.request.clone()).await;
            let stream = opened.map_err(|status| refused(node, status))?.into_inner();
            self.receive(node, stream).await
        });
        first.await.map_err(|_| calls::no_response(node, wait))?
    }

    /// Keeps the stream only if it yields a response.
    async fn receive(
        &mut self,
        node: &Arc<Node>,
        mut stream: Streaming<WatchResponse>,
    ) -> Received {
        let message = stream.message().await.map_err(|status| refused(node, status))?;
        let response = message
            .ok_or_else(|| refused(node, Status::unavailable("the node is shutting down")))?;
        self.request.cursor.clone_from(&response.cursor);
        self.stream = Some((Arc::clone(node), stream));
        Ok(response)
    }

    fn target(&self) -> Target<'_> {
        let positions = self.request.cursor.as_ref().map(|cursor| &cursor.positions[..]);
        match (positions, &self.request.keys) {
            (Some([only]), _) => Target::Partition(only.partition),
            (_, Some(Keys::Key(key) | Keys::Prefix(key))) => Target::Leader(key),
            (_, None) => Target::Partition(0),
        }
    }
}

fn refused(node: &Node, status: Status) -> WatchError {
    let message = without_outcome(status.message().to_owned());
    match status.code() {
        Code::OutOfRange => WatchError::Expired { message },
        Code::FailedPrecondition if !is_wrong_cluster(&status) => {
            Error::Precondition { endpoint: node.address().into(), message, needs_context: false }
                .into()
        }
        _ => calls::refused(node.address(), status).into(),
    }
}
