//! Admin calls: infrequent unary RPCs, each on its own connection. Reads try each known node once
//! until one responds. Calls about a specific node, and the wait for the next topology, go to one
//! node only.

use core::time::Duration;

use bytes::Bytes;
use kvorum_wire::v1::admin_client::AdminClient;
use kvorum_wire::v1::cluster_client::ClusterClient;
use kvorum_wire::v1::maintenance_client::MaintenanceClient;
use kvorum_wire::v1::{
    CheckStopRequest, CheckStopResponse, ListKeyspacesRequest, ListKeyspacesResponse,
    RecoverClusterRequest, RingRequest, RingResponse, ShowClusterRequest, ShowClusterResponse,
    ShowHealthRequest, ShowHealthResponse, ShowLayoutRequest, ShowLayoutResponse, StatusRequest,
    StatusResponse, TopologyRequest, TopologyResponse, TraceRequest, WatchStatusRequest,
    WatchStatusResponse, WhyRequest, WhyResponse,
};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Response, Status, Streaming};

use crate::Trace;
use crate::convert::timeout_ms;
use crate::error::without_outcome;
use crate::error::{Error, Outcome};
use crate::retry::failures::{Failures, turned_away, unreachable};
use crate::retry::perform::{TRY_ANOTHER, refusal, silence};
use crate::routing::node::Node;
use crate::routing::route::{Routes, Target};
use crate::transport::channel::Channel;
use crate::transport::dialer::CONNECT_TIMEOUT;
use crate::transport::identity::{is_wrong_cluster, reported};
use crate::transport::session::{Failure, OPEN_TIMEOUT, wrong_port};

/// The limit on a response. A page of a journal's history, for example, ends with the register that
/// fills it, which can be a large part of a commit.
pub(crate) const MAX_RESPONSE_BYTES: usize = 64 << 20;

pub(crate) async fn status(routes: &Routes, timeout: Duration) -> Result<StatusResponse, Error> {
    let call = async |mut node: AdminClient<Channel>| node.status(StatusRequest {}).await;
    ask(routes, timeout, call).await
}

pub(crate) async fn ring(
    routes: &Routes,
    timeout: Duration,
    keyspace: String,
    key: Option<&[u8]>,
) -> Result<RingResponse, Error> {
    let request = RingRequest { key: key.map(|key| key.to_vec().into()), keyspace };
    let call = async move |mut node: AdminClient<Channel>| node.ring(request.clone()).await;
    ask(routes, timeout, call).await
}

pub(crate) async fn topology(
    routes: &Routes,
    timeout: Duration,
) -> Result<TopologyResponse, Error> {
    let call = async |mut node: AdminClient<Channel>| node.topology(TopologyRequest {}).await;
    ask(routes, timeout, call).await
}

/// Like [`topology`], with the cluster id that the node reports.
pub(crate) async fn topology_with_cluster(
    routes: &Routes,
    timeout: Duration,
) -> Result<(TopologyResponse, String), Error> {
    let call = async |mut node: AdminClient<Channel>| {
        let response = node.topology(TopologyRequest {}).await?;
        let cluster = reported(response.metadata()).unwrap_or_default().to_owned();
        Ok(response.map(|topology| (topology, cluster)))
    };
    ask(routes, timeout, call).await
}

/// Waits for a topology newer than `epoch`. Returns `None` if the node ends the wait without one.
pub(crate) async fn topology_after(node: &Node, epoch: u64) -> Option<TopologyResponse> {
    let mut request = tonic::Request::new(TopologyRequest {});
    request.metadata_mut().insert(kvorum_wire::AFTER_EPOCH_HEADER, epoch.into());
    let mut admin = connect(node, Instant::now() + OPEN_TIMEOUT).await.ok()?;
    let topology = admin.topology(request).await.ok()?.into_inner();
    (topology.epoch > epoch).then_some(topology)
}

pub(crate) async fn why(
    routes: &Routes,
    timeout: Duration,
    keyspace: String,
    key: Bytes,
) -> Result<WhyResponse, Error> {
    let request = WhyRequest { keyspace, key, timeout_ms: timeout_ms(timeout) };
    // With a borrowed request, the compiler cannot prove that the future is `Send`.
    let call = async move |mut node: AdminClient<Channel>| node.why(request.clone()).await;
    ask(routes, timeout, call).await
}

/// Sends the trace to the first reachable node only, so that a write is never applied twice.
pub(crate) async fn trace(
    routes: &Routes,
    timeout: Duration,
    request: TraceRequest,
) -> Result<Trace, Error> {
    let is_read = request.value.is_none();
    let request = TraceRequest { timeout_ms: timeout_ms(timeout), ..request };
    let (deadline, mut failures) = (Instant::now() + timeout, Failures::default());
    let mut candidates = routes.candidates(Target::Anything);
    while let Some(node) = candidates.next() {
        match candidate_channel(&node, deadline, candidates.has_next()).await {
            Ok(channel) => {
                let mut client = MaintenanceClient::new(channel);
                let left = deadline.saturating_duration_since(Instant::now());
                let response = match timeout_at(deadline, client.trace(request.clone())).await {
                    Ok(Err(status)) if is_wrong_cluster(&status) => {
                        failures.add(refused(node.address(), status));
                        continue;
                    }
                    response => convert_result(&node, left, response),
                };
                let response = response.map_err(|error| match error {
                    Error::TimedOut { endpoint, message } if !is_read => {
                        Error::Indeterminate { endpoint, message }
                    }
                    error @ Error::Connect { .. } if !is_read && !error.is_tls_failure() => {
                        Error::Indeterminate {
                            endpoint: node.address().to_owned(),
                            message: error.to_string(),
                        }
                    }
                    error => error,
                })?;
                return Ok(Trace::new(response, |error| refusal(&node, error, is_read)));
            }
            Err(error) => failures.add(error),
        }
    }
    Err(failures.into_error())
}

pub(crate) async fn keyspaces(
    routes: &Routes,
    timeout: Duration,
) -> Result<ListKeyspacesResponse, Error> {
    let call =
        async |mut node: AdminClient<Channel>| node.list_keyspaces(ListKeyspacesRequest {}).await;
    ask(routes, timeout, call).await
}

/// Opens a status stream, and returns it with the node's address. The stream itself has no timeout.
pub(crate) async fn watch_status(
    routes: &Routes,
    timeout: Duration,
) -> Result<(String, Streaming<WatchStatusResponse>), Error> {
    let call =
        async |mut node: AdminClient<Channel>| node.watch_status(WatchStatusRequest {}).await;
    ask_one(routes, timeout, call).await
}

/// Converts the status that ended a node's stream to an error.
pub(crate) fn lost(endpoint: &str, status: Status) -> Error {
    match status.code() {
        Code::Unimplemented => refused(endpoint, status),
        _ => unreachable(endpoint, Failure::from(status)),
    }
}

/// Fetches the cluster metadata from any node.
pub(crate) async fn cluster_state(
    routes: &Routes,
    timeout: Duration,
) -> Result<ShowClusterResponse, Error> {
    let call =
        async |mut node: ClusterClient<Channel>| node.show_cluster(ShowClusterRequest {}).await;
    ask_on(routes, timeout, ClusterClient::new, call).await.map(|(_, answer)| answer)
}

/// Fetches the layout from any node.
pub(crate) async fn layout(
    routes: &Routes,
    timeout: Duration,
) -> Result<ShowLayoutResponse, Error> {
    let call =
        async |mut node: ClusterClient<Channel>| node.show_layout(ShowLayoutRequest {}).await;
    ask_on(routes, timeout, ClusterClient::new, call).await.map(|(_, answer)| answer)
}

/// Fetches the cluster's health from any node.
pub(crate) async fn health(
    routes: &Routes,
    timeout: Duration,
) -> Result<ShowHealthResponse, Error> {
    let call =
        async |mut node: ClusterClient<Channel>| node.show_health(ShowHealthRequest {}).await;
    ask_on(routes, timeout, ClusterClient::new, call).await.map(|(_, answer)| answer)
}

/// Asks any node whether these nodes may be stopped.
pub(crate) async fn check_stop(
    routes: &Routes,
    timeout: Duration,
    request: CheckStopRequest,
) -> Result<CheckStopResponse, Error> {
    let call = async |mut node: ClusterClient<Channel>| node.check_stop(request.clone()).await;
    ask_on(routes, timeout, ClusterClient::new, call).await.map(|(_, answer)| answer)
}

/// Asks one node to recover from loss of the metadata quorum.
pub(crate) async fn recover(
    node: &Node,
    force: bool,
    deadline: Instant,
) -> Result<ShowClusterResponse, Error> {
    let now = Instant::now();
    let channel = channel(node, deadline).await?;
    let mut client = ClusterClient::new(channel);
    let request = RecoverClusterRequest { force };
    let answer = timeout_at(deadline, client.recover_cluster(request)).await;
    convert_result(node, deadline.saturating_duration_since(now), answer)
}

async fn ask<T>(
    routes: &Routes,
    timeout: Duration,
    call: impl AsyncFn(AdminClient<Channel>) -> Result<Response<T>, Status>,
) -> Result<T, Error> {
    ask_one(routes, timeout, call).await.map(|(_, answer)| answer)
}

/// Like [`ask`], but also returns the address of the node that responded.
async fn ask_one<T>(
    routes: &Routes,
    timeout: Duration,
    call: impl AsyncFn(AdminClient<Channel>) -> Result<Response<T>, Status>,
) -> Result<(String, T), Error> {
    ask_on(routes, timeout, admin, call).await
}

/// Tries the nodes in turn until one responds. `open` creates the service client.
pub(crate) async fn ask_on<C, T>(
    routes: &Routes,
    timeout: Duration,
    open: fn(Channel) -> C,
    call: impl AsyncFn(C) -> Result<Response<T>, Status>,
) -> Result<(String, T), Error> {
    let deadline = Instant::now() + timeout;
    let mut failures = Failures::default();
    let mut candidates = routes.candidates(Target::Anything);
    while let Some(node) = candidates.next() {
        let now = Instant::now();
        let left = deadline.saturating_duration_since(now);
        if left.is_zero() {
            break;
        }
        let wait = if candidates.has_next() { left / 2 } else { left };
        let response = match candidate_channel(&node, now + wait, candidates.has_next()).await {
            Ok(channel) => {
                let answer = timeout_at(now + wait, call(open(channel))).await;
                convert_result(&node, wait, answer)
            }
            Err(error) => Err(error),
        };
        match response {
            Ok(answer) => return Ok((node.address().to_owned(), answer)),
            Err(error) if error.is_denied() => return Err(error),
            Err(error) => failures.add(error),
        }
    }
    Err(failures.into_error())
}

/// Converts the result of an RPC that was given `wait` to complete.
pub(crate) fn convert_result<T>(
    node: &Node,
    wait: Duration,
    answer: Result<Result<Response<T>, Status>, Elapsed>,
) -> Result<T, Error> {
    match answer {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(refused(node.address(), status)),
        Err(_) => Err(no_response(node, wait)),
    }
}

/// Returns the error for a node that did not respond within `wait`, and avoids that node.
pub(crate) fn no_response(node: &Node, wait: Duration) -> Error {
    node.avoid();
    let message = format!("{}. {TRY_ANOTHER}", silence(node, wait));
    Error::TimedOut { endpoint: node.address().into(), message }
}

/// Fails if a different member responds at the queried member's address. Otherwise one member would
/// be reported twice, and the other not at all.
pub(crate) fn expect_name(node: &Node, asked: &str, answered: &str) -> Result<(), Error> {
    if asked == answered {
        return Ok(());
    }
    let message = format!(
        "{answered} responds there, not {asked}; make sure that each node advertises a unique \
         address"
    );
    Err(Error::Protocol { endpoint: node.address().to_owned(), message })
}

/// Opens a dedicated connection to a node's `Admin` service.
pub(crate) async fn connect(node: &Node, by: Instant) -> Result<AdminClient<Channel>, Error> {
    channel(node, by).await.map(admin)
}

pub(crate) fn admin(channel: Channel) -> AdminClient<Channel> {
    AdminClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

/// Connects to one of several candidates. A busy node gets the whole time for its handshake only if
/// there is no other node to try. A slow lookup is awaited, because that of the next node's name
/// would be as slow.
pub(crate) async fn candidate_channel(
    node: &Node,
    deadline: Instant,
    has_next: bool,
) -> Result<Channel, Error> {
    if !has_next {
        return channel(node, deadline).await;
    }
    // Connecting reports a lookup that has failed or is unfinished.
    let _ = timeout_at(deadline, kvorum_wire::names::resolve(node.address())).await;
    channel(node, deadline.min(Instant::now() + CONNECT_TIMEOUT)).await
}

/// Opens a dedicated connection to a node.
pub(crate) async fn channel(node: &Node, by: Instant) -> Result<Channel, Error> {
    let connected = match timeout_at(by, Channel::connect(node.endpoint(), node.dialer())).await {
        Ok(connected) => connected.map_err(Failure::from),
        Err(_) => Err(Failure::Unaccepted),
    };
    connected.map_err(|failure| unreachable(node.address(), failure))
}

/// Explains an `UNIMPLEMENTED` status.
pub(crate) fn unknown_call(endpoint: String, status: &Status) -> Error {
    if let Some(message) = wrong_port(status) {
        return Error::Protocol { endpoint, message };
    }
    let message = "the endpoint is not a Kvorum node, or runs an older version".to_owned();
    Error::Unsupported { endpoint, message }
}

pub(crate) fn refused(endpoint: &str, status: Status) -> Error {
    if let Some(error) = turned_away(endpoint, &status) {
        return error;
    }
    let endpoint = endpoint.to_owned();
    let message = without_outcome(status.message().to_owned());
    match status.code() {
        _ if is_wrong_cluster(&status) => unreachable(&endpoint, Failure::from(status)),
        Code::InvalidArgument | Code::FailedPrecondition => Error::Invalid { endpoint, message },
        Code::NotFound => Error::NotFound { endpoint, message },
        Code::ResourceExhausted => Error::Overloaded { endpoint, message },
        Code::DeadlineExceeded => Error::TimedOut { endpoint, message },
        Code::DataLoss => Error::DataLoss { endpoint, message, outcome: Outcome::NotApplied },
        Code::Unavailable if status.metadata().contains_key("kvorum-outcome") => {
            Error::Rejected { endpoint, message }
        }
        Code::Unimplemented => unknown_call(endpoint, &status),
        // The connection, or an intermediary, failed.
        _ => unreachable(&endpoint, Failure::from(status)),
    }
}
