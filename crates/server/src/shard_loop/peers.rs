//! The connections of a shard thread to the other nodes: what a turn has for each leaves together.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kvorum_node::{
    Input, Lane, Message, NodeId, Op, PeerShard, RowVersion, ShardIndex, View, partition_of_message,
};
use kvorum_wire::v1;

use super::ShardLoop;
use crate::clock::Clock;
use crate::peer::codec::{self, Unpacked};
use crate::peer::lane::{Outgoing, PeerLanes, peer_metadata};
use crate::peer::seal::Seal;
use crate::transit::Transit;

pub(super) struct Peers {
    me: PeerShard,
    clock: Clock,
    seal: Seal,
    protocols: RangeInclusive<u32>,
    members: BTreeMap<NodeId, Peer>,
    /// Those that the turn has something for.
    addressed: Vec<NodeId>,
}

struct Peer {
    lanes: PeerLanes,
    requests: Vec<(usize, Outgoing)>,
    bulk: Vec<(usize, Outgoing)>,
}

impl Peers {
    pub(super) fn new(
        me: PeerShard,
        clock: Clock,
        seal: Seal,
        protocols: RangeInclusive<u32>,
    ) -> Self {
        Self { me, clock, seal, protocols, members: BTreeMap::new(), addressed: Vec::new() }
    }

    /// Connects to the members of a new view, at their present addresses.
    pub(super) fn connect(&mut self, view: &View) {
        self.members.retain(|id, peer| {
            view.members.get(id).is_some_and(|member| member.peer == *peer.lanes.address())
        });
        let Some(cluster) = view.cluster else { return };
        let PeerShard { node, shard } = self.me;
        for (id, member) in &view.members {
            if *id != node && !member.peer.is_empty() && !self.members.contains_key(id) {
                let metadata =
                    peer_metadata(&self.protocols, &self.seal, Some(cluster), node, shard);
                let lanes = PeerLanes::start(*id, Arc::clone(&member.peer), metadata, self.clock);
                self.members.insert(*id, Peer { lanes, requests: Vec::new(), bulk: Vec::new() });
            }
        }
    }

    /// Keeps a message until the turn ends; says whether there is a connection for it.
    pub(super) fn send(
        &mut self,
        to: PeerShard,
        lane: Lane,
        row: RowVersion,
        until: Duration,
        message: Message,
    ) -> bool {
        let Some(peer) = self.members.get_mut(&to.node) else { return false };
        if peer.requests.is_empty() && peer.bulk.is_empty() {
            self.addressed.push(to.node);
        }
        let weight = message.weight();
        let frames = if lane == Lane::Bulk { &mut peer.bulk } else { &mut peer.requests };
        frames.push((weight, Outgoing { until, frame: codec::frame(to, row, message) }));
        true
    }

    /// One push for each outbox; what of it is refused, and asks for something, is unsent.
    pub(super) fn flush(&mut self) -> Vec<Input> {
        let mut unsent = Vec::new();
        for node in self.addressed.drain(..) {
            let Some(peer) = self.members.get_mut(&node) else { continue };
            for (lane, frames) in
                [(Lane::Requests, &mut peer.requests), (Lane::Bulk, &mut peer.bulk)]
            {
                if !frames.is_empty() {
                    let refused = peer.lanes.outbox(lane).push(frames.drain(..));
                    unsent.extend(unsent_requests(node, refused));
                }
            }
        }
        unsent
    }
}

fn unsent_requests(
    to: NodeId,
    left: impl IntoIterator<Item = Outgoing>,
) -> impl Iterator<Item = Input> {
    let requests = left.into_iter().filter(Outgoing::is_request);
    requests.map(move |it| Input::Unsent { to, op: Op::from_bits(it.frame.op) })
}

impl ShardLoop {
    /// Frames of a peer, as many as came in one message on a lane.
    pub(crate) fn peer_frames(
        &mut self,
        from: PeerShard,
        transit: &mut Transit,
        frames: Vec<v1::Frame>,
    ) {
        let (view, now) = (Arc::clone(self.shard.view()), self.elapsed());
        let mut left = now;
        for frame in frames {
            if let Some(told) = codec::left_ms(&frame) {
                left = transit.moment(told, now);
                continue;
            }
            match codec::unpack(frame) {
                Ok(Unpacked { shard, row, timeout, message }) => {
                    let partition = partition_of_message(&message, &view);
                    let by_key = message.is_request() || partition.is_some();
                    let owner: ShardIndex = if by_key { self.owner(partition) } else { shard };
                    let until =
                        timeout.map_or(Duration::MAX, |timeout| left.saturating_add(timeout));
                    if timeout.is_some() {
                        transit.note(until, now);
                    }
                    self.route(owner, Input::Peer { from, row, until, message });
                }
                Err(bad) => tracing::warn!(peer = %view.name_of(from.node), "{bad}; it is ignored"),
            }
        }
        self.run();
    }

    /// A lane's connection broke, or could not be made: what was queued is unsent, what was sent
    /// may be lost.
    pub(crate) fn lane_lost(&mut self, node: NodeId, lane: Lane, unsent: Vec<Outgoing>) {
        self.inputs.extend(unsent_requests(node, unsent));
        if lane == Lane::Requests {
            self.inputs.push_back(Input::PeerLost(node));
        }
        self.run();
    }
}
