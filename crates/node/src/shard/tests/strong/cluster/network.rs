//! The messages between the shards, and the rules that drop or hold them.

use core::time::Duration;
use std::collections::VecDeque;

use kvorum_record::{NodeId, PeerShard, RowVersion, ShardIndex};
use kvorum_register::Message::Prepare;

use super::{Cluster, NODES};
use crate::message::strong::{KeyRequest, Leadership};
use crate::shard::ShardInput;
use crate::{Body, PeerMessage};

/// The purpose of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) enum Kind {
    /// A command on its way to the leader.
    Forward,
    /// A request for one key's promise and record.
    Prepare,
    Vote,
    Accept,
    Confirm,
    /// Elections, probes and checkpoints.
    Partition,
    /// A request of anti-entropy, streaming or a leader's pull.
    Pull,
    /// Any other request.
    Other,
    Response,
}

#[derive(Clone, Debug)]
pub(in super::super) struct Packet {
    pub(in super::super) from: u64,
    pub(in super::super) to: u64,
    pub(in super::super) kind: Kind,
    pub(in super::super) message: Body,
    row: RowVersion,
    until: Duration,
    due: Duration,
}

type Rule = Box<dyn Fn(&Packet) -> bool>;

#[derive(Default)]
pub(in super::super) struct Network {
    /// The time that each message takes.
    pub(in super::super) latency: Duration,
    /// Every message that was sent.
    pub(in super::super) log: Vec<Packet>,
    /// The messages that a rule has held.
    pub(in super::super) held: Vec<Packet>,
    in_flight: VecDeque<Packet>,
    drops: Vec<Rule>,
    holds: Vec<Rule>,
}

fn kind_of(message: &Body) -> Kind {
    match message {
        Body::Forward { .. } => Kind::Forward,
        Body::StrongKey { request: KeyRequest::Prepare(_), .. } => Kind::Prepare,
        Body::StrongKey { request: KeyRequest::Vote, .. } => Kind::Vote,
        Body::StrongKey { request: KeyRequest::Accept(_), .. } => Kind::Accept,
        Body::StrongKey { request: KeyRequest::Confirm(_), .. } => Kind::Confirm,
        Body::Batch { .. } => kind_of(&PeerMessage::new(message.clone()).unbatched()[0].0),
        Body::Leadership { .. } => Kind::Partition,
        Body::Compare { .. } | Body::Fetch { .. } => Kind::Pull,
        message if message.is_request() => Kind::Other,
        _ => Kind::Response,
    }
}

impl Packet {
    /// Whether the message asks for a promise for the whole partition, and cannot be declined.
    pub(in super::super) fn is_prepare(&self) -> bool {
        matches!(self.message, Body::Leadership { request: Leadership::Register(Prepare(_)), .. })
    }

    /// Whether the message goes from or to a node.
    pub(in super::super) fn touches(&self, node: u64) -> bool {
        self.from == node || self.to == node
    }
}

impl Network {
    pub(super) fn send(
        &mut self,
        now: Duration,
        (from, to): (u64, u64),
        row: RowVersion,
        until: Duration,
        message: Body,
    ) {
        let (kind, due) = (kind_of(&message), now + self.latency);
        let packet = Packet { from, to, kind, message, row, until, due };
        self.log.push(packet.clone());
        if self.holds.iter().any(|rule| rule(&packet)) {
            self.held.push(packet);
        } else if !self.drops.iter().any(|rule| rule(&packet)) {
            self.in_flight.push_back(packet);
        }
    }

    /// When the next message arrives.
    pub(super) fn next(&self, now: Duration) -> Option<Duration> {
        self.in_flight.iter().map(|packet| packet.due).filter(|due| *due > now).min()
    }
}

impl Cluster {
    /// Silently drops the matching messages that are sent from now on, unless they are held.
    pub(in super::super) fn drop_if(&mut self, rule: impl Fn(&Packet) -> bool + 'static) {
        self.network.drops.push(Box::new(rule));
    }

    /// Holds the matching messages that are sent from now on, until they are released.
    pub(in super::super) fn hold_if(&mut self, rule: impl Fn(&Packet) -> bool + 'static) {
        self.network.holds.push(Box::new(rule));
    }

    /// Drops a node's messages. The others notice at once, but the node itself does not.
    pub(in super::super) fn isolate(&mut self, node: u64) {
        self.drop_if(move |packet| packet.touches(node));
        for other in NODES.into_iter().filter(|other| *other != node) {
            self.handle(other, ShardInput::PeerLost(NodeId(node)));
        }
    }

    /// Removes all rules. Held messages stay held.
    pub(in super::super) fn heal(&mut self) {
        self.network.drops.clear();
        self.network.holds.clear();
    }

    /// Delivers the matching held messages, and runs.
    pub(in super::super) fn release(&mut self, rule: impl Fn(&Packet) -> bool) {
        let Network { held, in_flight, .. } = &mut self.network;
        let before = held.len();
        in_flight.extend(held.extract_if(.., |packet| rule(packet)));
        assert!(held.len() < before, "no such message is held: {held:#?}");
        self.run();
    }

    /// Delivers the oldest message that is due. Returns whether there was one.
    pub(super) fn deliver_next(&mut self) -> bool {
        let is_due = |it: &Packet| it.due <= self.elapsed && !self.at(it.to).is_paused;
        let next = self.network.in_flight.iter().position(is_due);
        let Some(packet) = next.and_then(|at| self.network.in_flight.remove(at)) else {
            return false;
        };
        let Packet { from, to, message, row, until, .. } = packet;
        if !self.at(to).is_dead {
            let message = PeerMessage::new(message);
            let from = PeerShard { node: NodeId(from), shard: ShardIndex(0) };
            self.handle(to, ShardInput::Peer { from, row, until, message });
        } else if message.is_request() {
            self.handle(from, ShardInput::Unsent { to: NodeId(to), op: message.op() });
        }
        true
    }
}
