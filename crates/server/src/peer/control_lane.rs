//! Control connections: one to each address that the control plane sends to. Connection state
//! changes go to the control plane, and rejections are logged.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_cluster::Address;
use kvorum_control::{ControlInput, ControlMessage};
use kvorum_record::{ActorId, NodeId, ShardIndex};
use kvorum_wire::v1;
use prost::Message as _;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::Request;
use tonic::metadata::MetadataMap;

use crate::codec;
use crate::host::clock::Clock;
use crate::net::outbox::Outbox;
use crate::peer::call::{self, Deferred, Opened};
use crate::peer::credentials::PeerCredentials;
use crate::peer::dial::{self, DialError, describe};
use crate::peer::lane::{Backoff, Introduction, PROCESS};
use crate::peer::seeds::{Contact, Seeds};
use crate::peer::traffic::Traffic;

/// The send queue limit per address, in bytes.
const CONTROL_LIMIT: usize = 4 << 20;
/// A control connection that has been unused for this long is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The minimum interval between logged errors about a peer that keeps rejecting this node.
const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The control connections, keyed by address because a seed's id is unknown until it responds.
pub(crate) struct ControlConnections {
    me: NodeId,
    watch: SeedWatch,
    /// Reports connection state changes to the control loop.
    own: mpsc::Sender<ControlInput>,
    credentials: PeerCredentials,
    protocols: RangeInclusive<u32>,
    traffic: Arc<Traffic>,
    connections: BTreeMap<Address, ControlConnection>,
}

/// Collects the outcomes of connections to seeds, from any task.
#[derive(Clone)]
pub(crate) struct SeedWatch {
    /// The id of this process, as its own peer port reports it.
    pub(crate) process: ActorId,
    pub(crate) clock: Clock,
    pub(crate) seeds: Arc<Mutex<Seeds>>,
}

impl SeedWatch {
    fn on_contact(&self, address: &Address, contact: Contact) {
        let mut seeds = self.seeds.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(notice) = seeds.on_contact(address, contact, self.clock.now().elapsed) {
            notice.log();
        }
    }

    /// Identifies the responder from a control stream's response headers.
    fn identify(&self, metadata: &MetadataMap) -> Contact {
        let text =
            |key| metadata.get(key).and_then(|value| value.to_str().ok()).unwrap_or_default();
        if !text("content-type").starts_with("application/grpc") {
            Contact::NotAPeer("it speaks HTTP without gRPC".to_owned())
        } else if text(PROCESS) == self.process.to_string() {
            Contact::Itself
        } else {
            Contact::Node
        }
    }
}

struct ControlConnection {
    /// Encoded frames.
    outbox: Arc<Outbox<Bytes>>,
    task: JoinHandle<()>,
}

impl ControlConnections {
    pub(crate) fn new(
        me: NodeId,
        watch: SeedWatch,
        own: mpsc::Sender<ControlInput>,
        credentials: PeerCredentials,
        protocols: RangeInclusive<u32>,
        traffic: Arc<Traffic>,
    ) -> Self {
        Self { me, watch, own, credentials, protocols, traffic, connections: BTreeMap::new() }
    }

    pub(crate) fn send(&mut self, to: &Address, message: ControlMessage) {
        if self.connections.get(to).is_none_or(|lane| lane.task.is_finished()) {
            let dialer = Dialer {
                address: Arc::clone(to),
                introduction: Introduction {
                    protocols: self.protocols.clone(),
                    cluster: message.cluster,
                    node: self.me,
                    shard: ShardIndex::default(),
                },
                credentials: self.credentials.clone(),
                outbox: Outbox::new(CONTROL_LIMIT),
                watch: self.watch.clone(),
            };
            let outbox = Arc::clone(&dialer.outbox);
            let task = tokio::spawn(keep_connected(dialer, self.own.clone()));
            self.connections.insert(Arc::clone(to), ControlConnection { outbox, task });
        }
        let frame = codec::control::control_frame(message);
        let sealed = v1::SealedFrame { frame: frame.encode_to_vec().into() };
        let weight = sealed.encoded_len();
        self.traffic.sent.count(&frame, weight);
        if let Some(lane) = self.connections.get(to) {
            // Drop the message if the queue is full or disconnected: gossip retransmits.
            lane.outbox.push(weight, sealed.frame);
        }
        self.connections.retain(|address, lane| address == to || !lane.task.is_finished());
    }
}

impl Drop for ControlConnection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Keeps a control connection open while there are messages for the address. Unlike a data
/// connection, it queues messages while connecting, so that the first message to a seed is not
/// lost.
async fn keep_connected(dialer: Dialer, control: mpsc::Sender<ControlInput>) {
    let Dialer { address, credentials, outbox, watch, .. } = &dialer;
    let mut backoff = Backoff::new();
    let mut last_used = tokio::time::Instant::now();
    let mut rejection_logged: Option<Instant> = None;
    // Sending fails only when the node has stopped.
    let report = |input: fn(Address) -> ControlInput| control.send(input(Arc::clone(address)));
    loop {
        let began = Instant::now();
        let ended = match dialer.open().await {
            Ok((opened, contact)) => {
                let is_node = !matches!(contact, Contact::NotAPeer(_));
                watch.on_contact(address, contact);
                let _ = report(ControlInput::LaneUp).await;
                last_used = tokio::time::Instant::now();
                let reopen = || async { dialer.open().await.map(|(opened, _)| opened) };
                let ended = opened.run(credentials, std::future::pending, reopen).await;
                // Keep backing off if the peer rejects our messages or is not a node.
                if is_node && !is_rejection(&ended) {
                    backoff.reset();
                }
                ended
            }
            Err(DialError::Failed(status)) => {
                watch.on_contact(address, rejected(&status));
                Err(status)
            }
            Err(DialError::Unreachable(error)) => {
                watch.on_contact(address, Contact::Unreachable(error.clone()));
                Err(tonic::Status::unavailable(error))
            }
        };
        tracing::debug!(peer = %address, ?ended, "the control connection ended");
        if let Err(status) = &ended
            && is_rejection(&ended)
            && rejection_logged.is_none_or(|logged| logged.elapsed() > REJECTION_LOG_INTERVAL)
        {
            rejection_logged = Some(Instant::now());
            let why = status.message();
            tracing::error!(
                peer = %address,
                "the peer rejects this node's messages: {why}"
            );
        }
        let _ = report(ControlInput::LaneDown).await;
        drop(outbox.close());
        if last_used.elapsed() > IDLE_TIMEOUT {
            return;
        }
        backoff.wait(began).await;
        outbox.open();
    }
}

/// Opens the control calls to one address.
struct Dialer {
    address: Address,
    introduction: Introduction,
    credentials: PeerCredentials,
    outbox: Arc<Outbox<Bytes>>,
    watch: SeedWatch,
}

impl Dialer {
    async fn open(&self) -> Result<(Opened, Contact), DialError> {
        let (link, mut client) = dial::grpc(&self.address, self.credentials.trust()).await?;
        let (supply, frames) = Deferred::new();
        let mut request = Request::new(frames);
        *request.metadata_mut() = self.introduction.metadata();
        let response = client.control(request).await.map_err(|status| link.explain(status))?;
        let contact = self.watch.identify(response.metadata());
        let outbox = Arc::clone(&self.outbox);
        let send = async move {
            let _client = client;
            // Sending fails only if the call has ended, and then the response says why.
            let _ = supply.send(outbox.stream(move |frames| v1::ControlFrames {
                frames: frames.map(|frame| v1::SealedFrame { frame }).collect(),
            }));
            outbox.accept();
            call::ended(response.into_inner()).await
        };
        Ok((Opened::new(link, send), contact))
    }
}

fn is_rejection(ended: &Result<(), tonic::Status>) -> bool {
    matches!(ended, Err(status) if status.code() == tonic::Code::FailedPrecondition)
}

/// Identifies the responder from the status with which it rejected a control stream.
fn rejected(status: &tonic::Status) -> Contact {
    match status.code() {
        tonic::Code::FailedPrecondition => Contact::Node,
        tonic::Code::Unavailable => Contact::Unreachable(describe(status)),
        code if status.message().is_empty() => {
            Contact::NotAPeer(format!("it responds with `{}`", code.description()))
        }
        _ => Contact::NotAPeer(format!("it responds with `{}`", status.message())),
    }
}
