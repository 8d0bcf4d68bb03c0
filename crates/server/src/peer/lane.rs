//! Outbound data connections. Each [`Lane`] to a peer has its own outbox and connection, which
//! avoids head-of-line blocking between them. It uses raw TCP, or gRPC if the peer supports only
//! that. Responses arrive on the peer's own outbound connections, so these only ever receive the
//! end of the stream.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_core::Stream;
use kvorum_cluster::Address;
use kvorum_node::Lane;
use kvorum_record::{ActorId, ClusterId, NodeId, ShardIndex};
use kvorum_wire::plain::{self, Call};
use kvorum_wire::v1;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tonic::Request;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::codec;
use crate::host::clock::Clock;
use crate::net::outbox::Outbox;
use crate::peer::call::{self, Deferred, Opened};
use crate::peer::centres::RemoteCentre;
use crate::peer::compression::{self, Compressing};
use crate::peer::credentials::PeerCredentials;
use crate::peer::dial::{self, DialError, Link};
use crate::peer::task::Task;

/// Send queue limits per peer, in bytes: for reads and writes, and for bulk traffic.
const REQUESTS_LIMIT: usize = 16 << 20;
const BULK_LIMIT: usize = 16 << 20;
const FIRST_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// The maximum retry delay for a peer that is up but does not know this node yet.
const UNKNOWN_CALLER_BACKOFF: Duration = Duration::from_millis(100);

/// The maximum size of a frame or message between nodes.
pub(crate) const MAX_MESSAGE: usize = 8 << 20;
/// The same on a raw data connection, which also carries Redis transactions and their replies.
pub(crate) const MAX_DATA_MESSAGE: usize = (256 << 20) + MAX_MESSAGE;

/// Headers with the range of protocol versions that the caller supports.
pub(crate) const NEWEST: &str = "kvorum-protocol";
pub(crate) const OLDEST: &str = "kvorum-protocol-least";

/// Names the process that accepts a control stream, so that a node can recognise itself.
pub(crate) const PROCESS: &str = "kvorum-process";

/// How this node introduces itself in calls to a peer port.
#[derive(Clone, Debug)]
pub(crate) struct Introduction {
    pub(crate) protocols: RangeInclusive<u32>,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) node: NodeId,
    pub(crate) shard: ShardIndex,
}

impl Introduction {
    pub(super) fn metadata(&self) -> MetadataMap {
        let Self { ref protocols, cluster, node, shard } = *self;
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
        metadata
    }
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
    /// The peer's process, while it is considered up.
    process: Option<ActorId>,
    centre: RemoteCentre,
    requests: Connection,
    bulk: Connection,
}

struct Connection {
    outbox: Arc<Outbox<Outgoing>>,
    /// Signals that the peer has restarted, or is up again.
    returned: Arc<Notify>,
    _task: Task<()>,
}

impl PeerConnections {
    pub(crate) fn start(
        node: NodeId,
        address: Address,
        introduction: &Introduction,
        credentials: &PeerCredentials,
        clock: Clock,
        on_lost: OnLost,
    ) -> Self {
        let centre = RemoteCentre::default();
        let start = |lane, limit| {
            // Responses wait for a connection, since the requester is evidently up. Requests are
            // better sent to another replica.
            let outbox = Outbox::with_waiting(limit, |it: &Outgoing| !it.is_request());
            let dialer = Dialer {
                address: Arc::clone(&address),
                introduction: introduction.clone(),
                credentials: credentials.clone(),
                outbox: Arc::clone(&outbox),
                centre: centre.clone(),
                clock,
            };
            let returned = Arc::new(Notify::new());
            let task = keep_connected(node, lane, dialer, Arc::clone(&returned), on_lost);
            Connection { outbox, returned, _task: Task::spawn(task) }
        };
        let (requests, bulk) =
            (start(Lane::Requests, REQUESTS_LIMIT), start(Lane::Bulk, BULK_LIMIT));
        Self { address, process: None, centre, requests, bulk }
    }

    /// Takes note of the peer's process, which is `None` while it is down. Once the peer is shown
    /// as up, an operator may stop the next node. So from then on requests wait for a new attempt
    /// to connect, instead of failing because of an earlier one.
    pub(crate) fn follow(&mut self, process: Option<ActorId>) {
        if process.is_some() && process != self.process {
            for connection in [&self.requests, &self.bulk] {
                connection.outbox.open();
                connection.returned.notify_one();
            }
        }
        self.process = process;
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    pub(crate) fn centre(&self) -> &RemoteCentre {
        &self.centre
    }

    pub(crate) fn outbox(&self, lane: Lane) -> &Arc<Outbox<Outgoing>> {
        if lane == Lane::Bulk { &self.bulk.outbox } else { &self.requests.outbox }
    }
}

/// Keeps one connection open for as long as its peer is a member.
async fn keep_connected(
    node: NodeId,
    lane: Lane,
    dialer: Dialer,
    returned: Arc<Notify>,
    on_lost: OnLost,
) {
    let Dialer { address, credentials, outbox, .. } = &dialer;
    let mut backoff = Backoff::new();
    let mut logged = false;
    loop {
        let began = Instant::now();
        let attempt = tokio::select! {
            biased;
            () = returned.notified() => {
                backoff.reset();
                continue;
            }
            attempt = dialer.open() => attempt,
        };
        let ended = match attempt {
            Ok(opened) => {
                backoff.reset();
                let running = opened.run(credentials, || returned.notified(), || dialer.open());
                running.await.map_err(DialError::Failed)
            }
            Err(error) => Err(error),
        };
        tracing::debug!(peer = %address, ?lane, ?ended, "the data connection ended");
        if let Err(DialError::Failed(status)) = ended {
            if status.code() == tonic::Code::Unavailable {
                backoff.at_most(UNKNOWN_CALLER_BACKOFF);
            }
            if status.code() == tonic::Code::FailedPrecondition && !logged {
                logged = true;
                tracing::error!(
                    peer = %address,
                    "the peer rejects this node: {}",
                    status.message()
                );
            }
        }
        let unsent = outbox.close();
        on_lost(node, lane, unsent);
        tokio::select! {
            () = backoff.wait(began) => {}
            () = returned.notified() => backoff.reset(),
        }
    }
}

/// Opens the calls of one lane.
struct Dialer {
    address: Address,
    introduction: Introduction,
    credentials: PeerCredentials,
    outbox: Arc<Outbox<Outgoing>>,
    centre: RemoteCentre,
    clock: Clock,
}

impl Dialer {
    async fn open(&self) -> Result<Opened, DialError> {
        let opened = match dial::secure(&self.address, self.credentials.trust()).await? {
            (link, Some(stream)) => self.open_plain(link, stream).await?,
            (link, None) => self.open_plain(link, dial::tcp(&self.address).await?).await?,
        };
        match opened {
            Some(opened) => Ok(opened),
            None => self.open_grpc().await,
        }
    }

    /// Returns `None` if the peer does not support raw TCP streams.
    async fn open_plain(
        &self,
        link: Link,
        socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Option<Opened>, DialError> {
        self.outbox.open();
        let (outbox, clock, asked) = (Arc::clone(&self.outbox), self.clock, self.clock.elapsed());
        let metadata = self.introduction.metadata();
        let call = Call::<v1::Nothing, _>::open_stream(socket, plain::LANE, &metadata, MAX_MESSAGE);
        let Some(call) = call.await.map_err(|status| link.explain(status))? else {
            return Ok(None);
        };
        let centre = self.centre.clone();
        let is_allowed = link.may_compress() && compression::is_offered(call.metadata());
        let mut call = call.into_inner();
        Ok(Some(Opened::new(link, async move {
            let mut frames = Compressing::new(messages(&outbox, clock, asked), centre, is_allowed);
            outbox.accept();
            while call.answer(&mut frames).await?.is_some() {}
            Ok(())
        })))
    }

    async fn open_grpc(&self) -> Result<Opened, DialError> {
        let (link, mut client) = dial::grpc(&self.address, self.credentials.trust()).await?;
        let (outbox, clock, asked) = (Arc::clone(&self.outbox), self.clock, self.clock.elapsed());
        let (supply, frames) = Deferred::new();
        let mut request = Request::new(frames);
        *request.metadata_mut() = self.introduction.metadata();
        let response = client.lane(request).await.map_err(|status| link.explain(status))?;
        tracing::info!(peer = %self.address,
            "the peer does not support raw TCP streams; falling back to gRPC");
        let centre = self.centre.clone();
        let is_allowed = link.may_compress() && compression::is_offered(response.metadata());
        Ok(Opened::new(link, async move {
            let _client = client;
            let frames = Compressing::new(messages(&outbox, clock, asked), centre, is_allowed);
            // Sending fails only if the call has ended, and then the response says why.
            let _ = supply.send(frames);
            outbox.accept();
            call::ended(response.into_inner()).await
        }))
    }
}

/// The outgoing messages of a connection that was requested at `asked`.
fn messages(
    outbox: &Arc<Outbox<Outgoing>>,
    clock: Clock,
    asked: Duration,
) -> impl Stream<Item = v1::Frames> + Unpin + use<> {
    outbox.stream(move |waiting| {
        let now = clock.elapsed();
        let mut frames = Vec::with_capacity(1 + waiting.len());
        frames.push(codec::data::leaving(now - asked));
        frames.extend(waiting.filter_map(|it| it.into_frame(now)));
        v1::Frames { frames, ..Default::default() }
    })
}

#[cfg(test)]
mod tests;
