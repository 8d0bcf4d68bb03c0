//! Outbound data connections. Each [`Lane`] to a peer has its own outbox and connection, which
//! avoids head-of-line blocking between them. It uses raw TCP, or gRPC if the peer supports only
//! that. Responses arrive on the peer's own outbound connections, so these only ever receive the
//! end of the stream.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_core::Stream;
use kvorum_node::{Address, ClusterId, Lane, NodeId, ShardIndex};
use kvorum_wire::plain::{self, Call};
use kvorum_wire::v1;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use v1::peer_client::PeerClient;

use crate::codec;
use crate::host::clock::Clock;
use crate::net::outbox::Outbox;
use crate::peer::seal::Seal;

/// Send queue limits per peer, in bytes: for reads and writes, and for bulk traffic.
const REQUESTS_LIMIT: usize = 16 << 20;
const BULK_LIMIT: usize = 16 << 20;
/// A peer that does not accept a connection within this time counts as unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const FIRST_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// The maximum retry delay for a peer that is up but does not know this node yet.
const UNKNOWN_CALLER_BACKOFF: Duration = Duration::from_millis(100);

/// The maximum size of a frame or message between nodes.
pub(crate) const MAX_MESSAGE: usize = 8 << 20;
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 4 << 20;

/// Headers with the range of protocol versions that the caller supports.
pub(crate) const NEWEST: &str = "kvorum-protocol";
pub(crate) const OLDEST: &str = "kvorum-protocol-least";

/// Names the process that accepts a control stream, so that a node can recognise itself.
pub(crate) const PROCESS: &str = "kvorum-process";

/// The metadata of every call on the peer port.
pub(crate) fn peer_metadata(
    protocols: &RangeInclusive<u32>,
    seal: &Seal,
    cluster: Option<ClusterId>,
    node: NodeId,
    shard: ShardIndex,
) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    metadata.insert(NEWEST, MetadataValue::from(*protocols.end()));
    metadata.insert(OLDEST, MetadataValue::from(*protocols.start()));
    metadata.insert("kvorum-shard", MetadataValue::from(u32::from(shard.0)));
    let mut hexadecimal = |key, id: String| {
        metadata.insert(key, id.parse().expect("hexadecimal digits are valid metadata"));
    };
    hexadecimal("kvorum-node", node.to_string());
    if let Some(cluster) = cluster {
        hexadecimal("kvorum-cluster", cluster.to_string());
    }
    if let Some(seal) = seal.of_lane(cluster, node, shard) {
        hexadecimal("kvorum-seal", seal);
    }
    metadata
}

/// Connects to a peer's port.
pub(crate) async fn connect(address: &str) -> Result<PeerClient<Channel>, String> {
    let endpoint =
        Endpoint::from_shared(format!("http://{address}")).map_err(|error| error.to_string())?;
    let channel = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keep_alive_interval(Duration::from_secs(10))
        .keep_alive_timeout(Duration::from_secs(5))
        .keep_alive_while_idle(true)
        .connect()
        .await
        .map_err(|error| describe(&error))?;
    Ok(PeerClient::new(channel)
        .max_encoding_message_size(MAX_MESSAGE)
        .max_decoding_message_size(MAX_MESSAGE))
}

/// Formats an error with its causes, since a transport error alone gives no detail.
pub(crate) fn describe(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let mut messages: Vec<String> = causes.map(ToString::to_string).collect();
    messages.dedup();
    messages.join(": ")
}

/// The delay before the next attempt.
#[derive(Debug)]
pub(crate) struct Backoff(Duration);

impl Backoff {
    pub(crate) fn new() -> Self {
        Self(FIRST_BACKOFF)
    }

    pub(crate) fn reset(&mut self) {
        self.0 = FIRST_BACKOFF;
    }

    fn at_most(&mut self, delay: Duration) {
        self.0 = self.0.min(delay);
    }

    /// Waits until the next attempt is due. `began` is the start of the previous one.
    pub(crate) async fn wait(&mut self, began: Instant) {
        tokio::time::sleep(self.next(began.elapsed())).await;
    }

    /// The delay after an attempt that lasted `took`, which counts towards it. Attempts on a dead
    /// address are slow, but a node that returns there must hear from this one within a second, or
    /// it may bootstrap a new cluster.
    fn next(&mut self, took: Duration) -> Duration {
        let wait = self.0.saturating_sub(took);
        self.0 = (self.0 * 2).min(MAX_BACKOFF);
        wait
    }
}

/// A queued frame and its deadline.
#[derive(Debug)]
pub(crate) struct Outgoing {
    pub(crate) until: Duration,
    pub(crate) frame: v1::Frame,
}

impl Outgoing {
    pub(crate) fn is_request(&self) -> bool {
        codec::data::is_request(&self.frame)
    }

    /// Sets the frame's remaining timeout for sending now. Returns `None` if the deadline has
    /// passed.
    fn into_frame(self, now: Duration) -> Option<v1::Frame> {
        let left = self.until.checked_sub(now).filter(|left| !left.is_zero())?;
        // Round up, since 0 would mean expired. A timeout that overflows `u32` is sent as
        // unlimited.
        let timeout_ms = u32::try_from(left.as_nanos().div_ceil(1_000_000)).ok();
        Some(v1::Frame { timeout_ms, ..self.frame })
    }
}

/// Called with the unsent frames when a connection breaks or cannot be established.
pub(crate) type OnLost = fn(NodeId, Lane, Vec<Outgoing>);

/// The connections from one shard thread to one peer. Dropping this closes them.
pub(crate) struct PeerConnections {
    address: Address,
    requests: (Arc<Outbox<Outgoing>>, JoinHandle<()>),
    bulk: (Arc<Outbox<Outgoing>>, JoinHandle<()>),
}

impl PeerConnections {
    pub(crate) fn start(
        node: NodeId,
        address: Address,
        metadata: MetadataMap,
        clock: Clock,
        on_lost: OnLost,
    ) -> Self {
        let start = |lane, limit| {
            // Responses wait for a connection, since the requester is evidently up. Requests are
            // better sent to another replica.
            let outbox = Outbox::with_waiting(limit, |it: &Outgoing| !it.is_request());
            let (address, metadata) = (Arc::clone(&address), metadata.clone());
            let task = tokio::spawn(keep_connected(
                node,
                lane,
                address,
                metadata,
                Arc::clone(&outbox),
                clock,
                on_lost,
            ));
            (outbox, task)
        };
        let (requests, bulk) =
            (start(Lane::Requests, REQUESTS_LIMIT), start(Lane::Bulk, BULK_LIMIT));
        Self { address, requests, bulk }
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    pub(crate) fn outbox(&self, lane: Lane) -> &Arc<Outbox<Outgoing>> {
        if lane == Lane::Bulk { &self.bulk.0 } else { &self.requests.0 }
    }
}

impl Drop for PeerConnections {
    fn drop(&mut self) {
        self.requests.1.abort();
        self.bulk.1.abort();
    }
}

/// Keeps one connection open for as long as its peer is a member.
async fn keep_connected(
    node: NodeId,
    lane: Lane,
    address: Address,
    metadata: MetadataMap,
    outbox: Arc<Outbox<Outgoing>>,
    clock: Clock,
    on_lost: OnLost,
) {
    let mut backoff = Backoff::new();
    let mut logged = false;
    loop {
        let began = Instant::now();
        match plain::connect(&address, CONNECT_TIMEOUT).await {
            Ok(socket) => {
                outbox.open();
                let ended = carry(socket, &address, &metadata, &outbox, clock, &mut backoff).await;
                tracing::debug!(peer = %address, ?lane, ?ended, "the data connection ended");
                if matches!(&ended, Err(status) if status.code() == tonic::Code::Unavailable) {
                    backoff.at_most(UNKNOWN_CALLER_BACKOFF);
                }
                if let Err(status) = &ended
                    && status.code() == tonic::Code::FailedPrecondition
                    && !logged
                {
                    logged = true;
                    tracing::error!(
                        peer = %address,
                        "the peer rejects this node: {}",
                        status.message()
                    );
                }
            }
            Err(error) => {
                let error = describe(&*error);
                tracing::debug!(peer = %address, ?lane, error, "cannot connect");
            }
        }
        let unsent = outbox.close();
        on_lost(node, lane, unsent);
        backoff.wait(began).await;
    }
}

/// Streams the outbox until the connection ends.
async fn carry(
    socket: TcpStream,
    address: &str,
    metadata: &MetadataMap,
    outbox: &Arc<Outbox<Outgoing>>,
    clock: Clock,
    backoff: &mut Backoff,
) -> Result<(), Status> {
    let mut accepted = || {
        outbox.accept();
        backoff.reset();
    };
    let mut frames = messages(outbox, clock);
    if let Some(call) = Call::open(socket, plain::LANE, metadata, MAX_MESSAGE).await? {
        let mut call: Call<v1::Nothing> = call.into_inner();
        accepted();
        while call.answer(&mut frames).await?.is_some() {}
    } else {
        let mut client = connect(address).await.map_err(Status::unknown)?;
        let mut request = Request::new(messages(outbox, clock));
        *request.metadata_mut() = metadata.clone();
        let mut nothing = client.lane(request).await?.into_inner();
        tracing::info!(peer = %address,
            "the peer does not support raw TCP streams; falling back to gRPC");
        accepted();
        while nothing.message().await?.is_some() {}
    }
    Ok(())
}

/// The outgoing messages of a connection that is being requested now.
fn messages(
    outbox: &Arc<Outbox<Outgoing>>,
    clock: Clock,
) -> impl Stream<Item = v1::Frames> + Unpin + use<> {
    let asked = clock.elapsed();
    outbox.stream(move |waiting| {
        let now = clock.elapsed();
        let mut frames = Vec::with_capacity(1 + waiting.len());
        frames.push(codec::data::leaving(now - asked));
        frames.extend(waiting.filter_map(|it| it.into_frame(now)));
        v1::Frames { frames }
    })
}

#[cfg(test)]
mod tests {
    use tonic::transport::server::TcpIncoming;
    use tonic::{Response, Streaming};

    use super::*;
    use crate::net::outbox::ResponseStream;

    /// A gRPC-only peer that ends each stream with an error containing its first operation id.
    struct OnlyGrpc;

    type Opened = Result<Response<ResponseStream<v1::Nothing>>, Status>;

    #[tonic::async_trait]
    impl v1::peer_server::Peer for OnlyGrpc {
        type ControlStream = ResponseStream<v1::Nothing>;
        type LaneStream = ResponseStream<v1::Nothing>;

        async fn control(&self, _: Request<Streaming<v1::ControlFrames>>) -> Opened {
            Err(Status::unimplemented("only data connections are supported"))
        }

        async fn lane(&self, request: Request<Streaming<v1::Frames>>) -> Opened {
            let name =
                |it: Result<v1::Frames, _>| Err(Status::aborted(it?.frames[1].op.to_string()));
            Ok(Response::new(Box::pin(tokio_stream::StreamExt::map(request.into_inner(), name))))
        }
    }

    #[tokio::test]
    async fn a_grpc_only_peer_receives_the_queued_frames() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let peer = v1::peer_server::PeerServer::new(OnlyGrpc);
        let server = tonic::transport::Server::builder().add_service(peer);
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        let (outbox, frame) = (Outbox::new(100), v1::Frame { op: 7, ..Default::default() });
        outbox.push(1, Outgoing { until: Duration::MAX, frame });
        let socket = plain::connect(&address, CONNECT_TIMEOUT).await.unwrap();
        let (metadata, mut backoff) = (MetadataMap::new(), Backoff::new());
        let ended = carry(socket, &address, &metadata, &outbox, Clock::start(), &mut backoff).await;
        assert_eq!(ended.unwrap_err().message(), "7");
    }

    #[test]
    fn attempts_start_at_most_a_second_apart() {
        let mut backoff = Backoff::new();
        for _ in 0..10 {
            assert!(backoff.next(Duration::ZERO) <= MAX_BACKOFF);
        }
        assert_eq!(backoff.next(Duration::from_millis(300)), Duration::from_millis(700));
        assert_eq!(backoff.next(CONNECT_TIMEOUT), Duration::ZERO);
    }

    #[test]
    fn expired_frames_are_dropped_and_others_carry_their_timeout() {
        let ms = Duration::from_millis;
        let into_frame = |until, now| {
            Outgoing { until, frame: v1::Frame { op: 7, ..Default::default() } }.into_frame(now)
        };
        assert_eq!(into_frame(ms(50), ms(50)), None);
        assert_eq!(into_frame(ms(50), ms(51)), None);
        let left = |until, now| into_frame(until, now).map(|frame| (frame.op, frame.timeout_ms));
        assert_eq!(left(ms(50), ms(20)), Some((7, Some(30))));
        assert_eq!(
            left(ms(50), ms(50) - Duration::from_nanos(1)),
            Some((7, Some(1))),
            "rounded up"
        );
        assert_eq!(left(Duration::MAX, ms(50)), Some((7, None)));
    }
}
