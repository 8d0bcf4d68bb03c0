//! The peer port, which accepts connections from other nodes. As with a session, the transport
//! drives each stream by polling it. The stream delivers incoming frames and never sends any.

mod guard;
mod monitor;

use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use futures_core::Stream;
use kvorum_control::ControlMessage;
use kvorum_frontend::arrival::StallWatch;
use kvorum_frontend::remote::Remote;
use kvorum_record::{ActorId, ClusterId, NodeId, PeerShard, ShardIndex};
use kvorum_wire::limits::Limited;
use kvorum_wire::plain;
use kvorum_wire::v1;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};
use v1::peer_monitor_server::PeerMonitorServer;
use v1::peer_server::PeerServer;

use super::grpc::{builder, relay};
use crate::api::admin::NodeHandle;
use crate::codec;
use crate::net::accept::{Accepted, ConnectionInfo};
use crate::net::arrivals::Arrivals;
use crate::net::meter::Meter;
use crate::net::outbox::ResponseStream;
use crate::net::transit::Transit;
use crate::net::wrong_port::WrongPort;
use crate::peer::compression::{self, Turn};
use crate::peer::credentials::PeerCredentials;
use crate::peer::lane::{MAX_DATA_MESSAGE, MAX_MESSAGE, NEWEST, OLDEST, PROCESS};
use crate::peer::protocols::Protocols;
use crate::peer::rejection::Rejection;
use crate::peer::relay::PATH_PREFIX;
use crate::peer::task::Task;
use crate::peer::traffic::{Traffic, claimed_sender};
use crate::runtime::control_inbox::PeerInlet;
use crate::runtime::control_loop::Snapshot;
use crate::runtime::monitor::Monitor;
use crate::runtime::shard_loop;
use crate::runtime::usage::Port;
use guard::Guard;

/// Serves the data connections of one shard thread, until it is aborted.
pub(crate) async fn serve_lanes(
    mut connections: mpsc::Receiver<Accepted>,
    stalls: Arc<StallWatch>,
    peer_service: Arc<PeerService>,
) {
    let meter = shard_loop::with(|shard| shard.meter(Port::PEER));
    while let Some(accepted) = connections.recv().await {
        let lanes = Arc::clone(&peer_service);
        accepted.metered(&meter).spawn(&stalls, move |socket, remote, backlog| {
            let open = move |metadata: &_, frames: plain::Incoming<_, _>| {
                lanes.open_lane(remote, metadata, Arrivals::plain(frames.limited(), backlog))
            };
            plain::serve_stream(socket, plain::LANE, MAX_DATA_MESSAGE, open)
        });
    }
}

/// Serves the gRPC connections, which carry gossip and consensus. This must not run on a shard
/// thread: while that is busy, all peers would seem silent.
pub(crate) async fn serve_grpc(
    connections: mpsc::Receiver<Accepted>,
    stalls: Arc<StallWatch>,
    peer_service: Arc<PeerService>,
    shards: Vec<Handle>,
    meter: Arc<Meter>,
    wrong_port: WrongPort,
) {
    let peers = ReceiverStream::new(connections)
        .map(move |accepted| std::io::Result::Ok(accepted.metered(&meter).into_grpc(&stalls)));
    let monitor = PeerMonitorServer::from_arc(Arc::clone(&peer_service))
        .max_decoding_message_size(monitor::MAX_REQUEST_BYTES);
    let relayed = relay::member::routes(Arc::clone(&peer_service));
    let peer_service = PeerServer::new(GrpcPeer { service: peer_service, shards })
        .max_decoding_message_size(MAX_MESSAGE)
        .max_encoding_message_size(MAX_MESSAGE);
    let peer_routes = Routes::new(peer_service).add_service(monitor).into_axum_router();
    let peer_routes = wrong_port.explain(peer_routes.nest_service(PATH_PREFIX, relayed), "peer");
    let _ = builder().add_routes(peer_routes.into()).serve_with_incoming(peers).await;
}

/// What all connections of the peer port share.
pub(crate) struct PeerService {
    /// The peer protocol versions that this node supports.
    pub(crate) protocols: RangeInclusive<u32>,
    pub(crate) process: ActorId,
    pub(crate) control: mpsc::Sender<ControlMessage>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    pub(crate) credentials: PeerCredentials,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) monitor: Monitor,
    /// For the calls that other nodes relay.
    pub(crate) node: Arc<NodeHandle>,
}

impl PeerService {
    fn protocols(&self) -> Protocols {
        let in_use = self.snapshot.borrow().protocol;
        Protocols { known: self.protocols.clone(), in_use }
    }

    fn guard(&self, remote: Remote) -> Guard {
        Guard::new(remote, self.credentials.clone())
    }
}

/// The peer that opened the connection.
struct Caller {
    from: PeerShard,
    cluster: Option<ClusterId>,
}

fn caller(metadata: &MetadataMap, protocols: &Protocols) -> Result<Caller, Status> {
    let text = |key: &str| metadata.get(key).and_then(|value| value.to_str().ok());
    let number =
        |key: &str, radix| text(key).and_then(|text| u64::from_str_radix(text, radix).ok());
    let newest = number(NEWEST, 10).ok_or_else(|| {
        Status::invalid_argument("this port is for Kvorum nodes; clients use the client port")
    })?;
    let theirs = number(OLDEST, 10).unwrap_or(newest)..=newest;
    protocols.check(&theirs).map_err(Status::failed_precondition)?;
    let node = number("kvorum-node", 16)
        .ok_or_else(|| Status::invalid_argument("the metadata kvorum-node is missing"))?;
    let shard = number("kvorum-shard", 10).and_then(|shard| u16::try_from(shard).ok());
    let shard =
        shard.ok_or_else(|| Status::invalid_argument("the metadata kvorum-shard is missing"))?;
    let cluster = number("kvorum-cluster", 16).map(ClusterId);
    Ok(Caller { from: PeerShard { node: NodeId(node), shard: ShardIndex(shard) }, cluster })
}

/// The `Peer` service.
struct GrpcPeer {
    service: Arc<PeerService>,
    shards: Vec<Handle>,
}

#[tonic::async_trait]
impl v1::peer_server::Peer for GrpcPeer {
    type ControlStream = ResponseStream<v1::Nothing>;
    type LaneStream = ResponseStream<v1::Nothing>;

    async fn control(
        &self,
        request: Request<Streaming<v1::ControlFrames>>,
    ) -> Result<Response<Self::ControlStream>, Status> {
        let service = &self.service;
        caller(request.metadata(), &service.protocols())?;
        let guard = service.guard(ConnectionInfo::of(&request).remote.clone());
        let watcher = guard.admit_control().map_err(|rejection| {
            service.traffic.reject(rejection, "a control connection", &guard.address(), None);
            Status::failed_precondition(rejection.to_string())
        })?;
        let control = service.control.clone();
        let traffic = Arc::clone(&service.traffic);
        let delivered = tokio_stream::once(request.into_inner()).then(move |incoming| {
            let _lives_with_the_stream = &watcher;
            deliver_control(incoming, control.clone(), guard.clone(), Arc::clone(&traffic))
        });
        let failure = delivered.filter_map(|ended| ended.err().map(Err));
        let mut response: Response<Self::ControlStream> = Response::new(Box::pin(failure));
        let process =
            service.process.to_string().parse().expect("hexadecimal digits are valid metadata");
        response.metadata_mut().insert(PROCESS, process);
        Ok(response)
    }

    /// The fallback for a data connection. A shard thread polls its frames.
    async fn lane(
        &self,
        request: Request<Streaming<v1::Frames>>,
    ) -> Result<Response<Self::LaneStream>, Status> {
        let ConnectionInfo { remote, backlog, .. } = ConnectionInfo::of(&request).clone();
        let (metadata, _, incoming) = request.into_parts();
        let service = Arc::clone(&self.service);
        let from = caller(&metadata, &service.protocols())?.from;
        let shard = &self.shards[usize::from(from.shard.0) % self.shards.len()];
        let opened = shard.spawn(async move {
            service.open_lane(remote, &metadata, Arrivals::grpc(incoming, backlog))
        });
        let opened = opened.await.map_err(|_| Status::unavailable("this node is stopping"))?;
        let (metadata, mut lane, extensions) = opened?.into_parts();
        let (end, ended) = mpsc::channel(1);
        shard.spawn(async move {
            if let Some(failure) = lane.next().await {
                let _ = end.send(failure).await;
            }
        });
        Ok(Response::from_parts(metadata, Box::pin(ReceiverStream::new(ended)), extensions))
    }
}

/// Passes the messages of one control stream to the control thread. A sender that floods this node
/// loses only its own messages.
async fn deliver_control(
    mut incoming: Streaming<v1::ControlFrames>,
    control: mpsc::Sender<ControlMessage>,
    guard: Guard,
    traffic: Arc<Traffic>,
) -> Result<(), Status> {
    const WHAT: &str = "a control message";
    let control = PeerInlet::open(control);
    while let Some(v1::ControlFrames { frames }) = incoming.message().await? {
        for sealed in frames {
            let (bytes, unverified) = (prost::Message::encoded_len(&sealed), sealed.clone());
            let frame = guard.check_frame().and_then(|()| {
                v1::ControlFrame::decode_limited(sealed.frame).map_err(|_| Rejection::Malformed)
            });
            let frame = frame.map_err(|rejection| {
                let (address, cluster) = claimed_sender(&unverified);
                traffic.reject(rejection, WHAT, &address, cluster);
                // Return the reason, so that the sender can log it.
                Status::failed_precondition(rejection.to_string())
            })?;
            traffic.received.count(&frame, bytes);
            let reply_to = frame.reply_to.clone();
            match codec::control::control_message(frame) {
                Ok(message) => control.send(message).await,
                Err(bad) => {
                    tracing::debug!("cannot decode a control frame: {bad}");
                    traffic.reject(
                        Rejection::Malformed,
                        WHAT,
                        &reply_to,
                        claimed_sender(&unverified).1,
                    );
                }
            }
        }
    }
    Ok(())
}

impl PeerService {
    /// Checks that the caller is an authenticated member of this cluster. `what` names its call for
    /// the log. The call must keep the watcher.
    pub(super) fn admit_member(
        &self,
        remote: Remote,
        metadata: &MetadataMap,
        what: &'static str,
    ) -> Result<(PeerShard, Option<Task<()>>), Status> {
        let Caller { from, cluster } = caller(metadata, &self.protocols())?;
        let watcher = self.guard(remote).admit_lane().map_err(|rejection| {
            let view = self.snapshot.borrow().view.clone();
            let address = view.members.get(&from.node).map_or("", |member| &*member.peer);
            self.traffic.reject(rejection, what, address, cluster.map(|cluster| cluster.0));
            Status::failed_precondition(rejection.to_string())
        })?;
        let view = Arc::clone(&self.snapshot.borrow().view);
        // Members can learn of a joining node before it has adopted their cluster. They retry soon.
        let Some(mine) = view.cluster else {
            return Err(Status::unavailable("this node does not belong to a cluster yet"));
        };
        if cluster != Some(mine) {
            let theirs = cluster.map_or_else(|| "none".to_owned(), |cluster| cluster.to_string());
            return Err(Status::failed_precondition(format!(
                "this node belongs to cluster {mine}, the caller to {theirs}"
            )));
        }
        // Shards cannot respond to an unknown node. The caller uses other replicas until gossip
        // introduces it.
        if !view.members.contains_key(&from.node) {
            return Err(Status::unavailable("this node has not heard of the caller yet"));
        }
        Ok((from, watcher))
    }

    /// Accepts a data connection over gRPC or raw TCP.
    fn open_lane(
        &self,
        remote: Remote,
        metadata: &MetadataMap,
        incoming: Arrivals<v1::Frames>,
    ) -> Result<Response<ResponseStream<v1::Nothing>>, Status> {
        let (from, watcher) = self.admit_member(remote, metadata, "a data connection")?;
        let mut transit = shard_loop::with(|shard_loop| {
            Transit::accepted(shard_loop.clock().elapsed(), incoming.is_delayed())
        });
        let deliver = move |(message, arrived): (v1::Frames, Instant), turn: &mut Turn| {
            let frames = compression::frames(message, turn)?;
            shard_loop::with(|shard_loop| {
                shard_loop.prefetch(frames.iter().flat_map(codec::data::keys_to_load));
                let frames = frames.into_iter().map(codec::data::receive);
                shard_loop.peer_frames(from, &mut transit, frames, arrived);
                if transit.is_always_late() {
                    return Err(Status::unavailable(
                        "all requests on this connection arrive after their deadline; reconnect",
                    ));
                }
                Ok(())
            })
        };
        let inbound = Inbound { incoming, deliver, turn: Turn::default(), _watcher: watcher };
        let mut response: Response<ResponseStream<v1::Nothing>> = Response::new(Box::pin(inbound));
        compression::offer(response.metadata_mut());
        Ok(response)
    }
}

struct Inbound<S, D> {
    incoming: S,
    deliver: D,
    turn: Turn,
    _watcher: Option<Task<()>>,
}

impl<M, S, D> Stream for Inbound<S, D>
where
    S: Stream<Item = Result<M, Status>> + Unpin,
    D: FnMut(M, &mut Turn) -> Result<(), Status> + Unpin,
{
    type Item = Result<v1::Nothing, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            ready!(this.turn.poll_continue(cx));
            match Pin::new(&mut this.incoming).poll_next(cx) {
                Poll::Ready(Some(Ok(message))) => {
                    if let Err(status) = (this.deliver)(message, &mut this.turn) {
                        return Poll::Ready(Some(Err(status)));
                    }
                }
                Poll::Ready(Some(Err(status))) => return Poll::Ready(Some(Err(status))),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}
