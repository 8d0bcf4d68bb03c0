//! A shard thread's outbound peer connections, and the delivery of inbound frames.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_cluster::View;
use kvorum_node::codec::BadFrame;
use kvorum_node::{FailureKind, Lane, Op, PeerMessage, RequestError, ShardInput};
use kvorum_record::{NodeId, PeerShard, RowVersion, ShardIndex};

use super::{ShardLoop, with};
use crate::codec::data::{Received, Unpacked};
use crate::host::clock::Clock;
use crate::net::transit::Transit;
use crate::peer::credentials::PeerCredentials;
use crate::peer::lane::{Introduction, Outgoing, PeerConnections};
use crate::peer::traffic::Traffic;

const MAX_PREFETCHED_KEYS: usize = 256;

pub(super) struct Peers {
    me: PeerShard,
    clock: Clock,
    credentials: PeerCredentials,
    protocols: RangeInclusive<u32>,
    traffic: Arc<Traffic>,
    members: BTreeMap<NodeId, PeerConnections>,
}

impl Peers {
    pub(super) fn new(
        me: PeerShard,
        clock: Clock,
        credentials: PeerCredentials,
        protocols: RangeInclusive<u32>,
        traffic: Arc<Traffic>,
    ) -> Self {
        Self { me, clock, credentials, protocols, traffic, members: BTreeMap::new() }
    }

    /// Connects to the members of a new view at their current addresses.
    pub(super) fn connect(&mut self, view: &View) {
        self.members.retain(|id, connections| {
            view.members.get(id).is_some_and(|member| member.peer == *connections.address())
        });
        let Some(cluster) = view.cluster else { return };
        let PeerShard { node, shard } = self.me;
        for (id, member) in &view.members {
            if *id != node && !member.peer.is_empty() && !self.members.contains_key(id) {
                let protocols = self.protocols.clone();
                let me = Introduction { protocols, cluster: Some(cluster), node, shard };
                let address = Arc::clone(&member.peer);
                let on_lost =
                    |node, lane, unsent| with(|it| it.on_connection_lost(node, lane, unsent));
                let connections = PeerConnections::start(
                    *id,
                    address,
                    &me,
                    &self.credentials,
                    self.clock,
                    on_lost,
                );
                self.members.insert(*id, connections);
            }
            if let Some(connections) = self.members.get_mut(id) {
                connections.follow(member.is_usable().then_some(member.actor));
                connections.centre().set(self.traffic.centres.towards(view, *id));
            }
        }
    }

    /// Queues a message. Returns `false` if there is no connection or its queue is full.
    pub(super) fn send(
        &self,
        to: PeerShard,
        lane: Lane,
        row: RowVersion,
        until: Duration,
        message: PeerMessage,
    ) -> bool {
        let Some(connections) = self.members.get(&to.node) else { return false };
        let push = |message: PeerMessage| {
            let weight = message.weight();
            let frame = message.into_frame(to, row);
            connections.outbox(lane).push(weight, Outgoing { until, frame })
        };
        let op = message.op();
        let may_refuse = message.has_changed_nothing();
        let is_queued = push(message);
        if !is_queued && may_refuse {
            // A refusal usually still fits, and saves the coordinator from waiting for a timeout.
            let why = "too many responses are queued between two nodes; slow down and retry";
            push(PeerMessage::refusal(op, RequestError::new(FailureKind::Overloaded, why)));
        }
        is_queued
    }
}

impl ShardLoop {
    /// Prepares the engine for reads of these stored keys.
    pub(crate) fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        // With more shards, most of the keys are read on another core.
        if self.shared.mailboxes.len() == 1 {
            let keys = self.shard.without_cached_version(keys.take(MAX_PREFETCHED_KEYS).collect());
            if keys.len() > 1 {
                self.shared.engine.prefetch(&keys);
            }
        }
    }

    /// Delivers the frames of one message from a peer.
    pub(crate) fn peer_frames(
        &mut self,
        from: PeerShard,
        transit: &mut Transit,
        frames: impl Iterator<Item = Result<Received, BadFrame>>,
        arrived: Instant,
    ) {
        self.adopt_posted_view();
        let (view, now) = (Arc::clone(self.shard.view()), self.shared.clock.now());
        let arrived = self.shared.clock.elapsed_at(arrived);
        self.count_queueing(now.elapsed.saturating_sub(self.arrival(arrived, now.elapsed)));
        let mut left = arrived;
        for frame in frames {
            match frame {
                Ok(Received::LeftAt(ms)) => left = transit.moment(ms, arrived, now.elapsed),
                Ok(Received::Message(Unpacked { shard, row, timeout, message })) => {
                    let partition = message.partition(&view);
                    let by_key = message.is_request() || partition.is_some();
                    let mut owner: ShardIndex = if by_key { self.owner(partition) } else { shard };
                    let until =
                        timeout.map_or(Duration::MAX, |timeout| left.saturating_add(timeout));
                    if timeout.is_some() {
                        transit.note(until, now.elapsed);
                    }
                    let shards = self.shared.mailboxes.len();
                    if shards > 1
                        && let [first, ref others @ ..] = message.batch_shards(shards)[..]
                    {
                        owner = first;
                        for other in others {
                            let message = message.clone();
                            self.route(*other, ShardInput::Peer { from, row, until, message });
                        }
                    }
                    self.route(owner, ShardInput::Peer { from, row, until, message });
                    self.work(now);
                }
                Err(bad) => tracing::warn!(peer = %view.name_of(from.node), "{bad}; it is ignored"),
            }
        }
        self.end_turn();
    }

    /// Handles a broken or failed connection. Queued frames are known to be unsent; sent ones may
    /// be lost.
    fn on_connection_lost(&mut self, node: NodeId, lane: Lane, unsent: Vec<Outgoing>) {
        // The outbox is closed, so batches that are still open become known as unsent too.
        self.flush();
        let requests = unsent.iter().filter(|it| it.is_request());
        let ops = requests.map(|it| Op::from_bits(it.frame.op));
        self.inputs.extend(ops.map(|op| ShardInput::Unsent { to: node, op }));
        self.waits.on_peer_lost(node);
        if lane == Lane::Requests {
            self.inputs.push_back(ShardInput::PeerLost(node));
        }
        self.run();
    }
}
