//! The steps of a script, and the traffic that they can select.

use kvorum_node::{ControlInput, HINTS_KEYSPACE, Message, Record, Report};

use crate::environment::event::{Event, HostIndex, Local};
use crate::gc::faults;

/// A node by its part at the start: A, B and C are the replicas, in order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Node {
    A,
    B,
    C,
    D,
}

/// A request. An update with an id survives a change of the leader, but its receipt delays a purge.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    Get,
    /// Has an id.
    Add(i64),
    Put,
    PutWithId,
    Delete,
    /// Writes another key with an id, so that the partition has a leader.
    Touch,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Sends a request to a node, and waits until it succeeds, fails or times out.
    Call(Node, Action),
    /// Sends one with a long timeout, and goes on.
    Begin(Node, Action),
    /// Lets this many seconds pass.
    Wait(u64),
    /// Starts dropping the traffic from the first nodes to the second. The newest rule wins.
    Drop(Traffic, &'static [Node], &'static [Node]),
    /// Starts holding it back.
    Hold(Traffic, &'static [Node], &'static [Node]),
    /// Ends all rules for this traffic, and delivers what they have held back.
    Allow(Traffic),
    Restart(Node),
    LoseDisk(Node),
    BackUp(Node),
    /// Restarts a node from its backup.
    Restore(Node),
    /// The node can no longer save the cluster state, so it keeps its replica sets.
    StickState(Node),
    /// It can again.
    UnstickState(Node),
    /// An operator raises the keyspace's version floor through a node.
    RaiseVersionFloor(Node),
    /// An operator decommissions a node.
    Leave(Node),
    /// An operator moves the first node's replica to the second.
    Replace(Node, Node),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Forwarded commands, elections, probes, per-key reads and proposals.
    Requests,
    /// Only the proposals.
    Accepts,
    /// The responses to forwarded commands.
    Results,
    /// The messages of the leaders' checkpoints.
    Checkpoints,
    /// Only those that announce a floor.
    Floors,
    /// The requests of all pulls, anti-entropy and streaming.
    Pulls,
    /// Gossip, and the consensus on the cluster state.
    Control,
    /// Inside a node: the reports that it has streamed a partition.
    Progress,
    /// Inside a node: the deletion of a partition that it no longer holds.
    Cleanups,
}

impl Traffic {
    /// The source and the destination of an event, if it is of this kind.
    pub(crate) fn ends_of(self, event: &Event) -> Option<(HostIndex, HostIndex)> {
        match (self, event) {
            (Self::Control, Event::Control { route, .. }) => Some((route.from.0, route.to.0)),
            (Self::Pulls, Event::Peer { route, lane, message, .. }) => faults::Traffic::Pulls
                .includes(*lane, message)
                .then_some((route.from.0, route.to.0)),
            (_, Event::Peer { route, message, .. }) => {
                self.includes(message).then_some((route.from.0, route.to.0))
            }
            (
                Self::Progress,
                Event::Local {
                    host,
                    local: Local::Control(ControlInput::Reported(Report::Pull { .. })),
                    ..
                },
            )
            | (Self::Cleanups, Event::Local { host, local: Local::RangeDelete { .. }, .. }) => {
                Some((*host, *host))
            }
            _ => None,
        }
    }

    fn includes(self, message: &Message) -> bool {
        let (key, record) = match message {
            Message::Write { key, record, .. } => (key, record),
            Message::Forward { .. } => return self == Self::Requests,
            Message::ForwardReply { .. } => return self == Self::Results,
            _ => return false,
        };
        // The format is that of `shard/strong/message.rs` in `kvorum-node`.
        let is_internal = key.keyspace() == HINTS_KEYSPACE;
        match (is_internal.then(|| key.key()).as_deref(), content(record).as_deref()) {
            (Some([4]), Some([0, 6, ..])) => matches!(self, Self::Checkpoints | Self::Floors),
            (Some([4]), Some([0, 4 | 5, ..])) => self == Self::Checkpoints,
            (None, _) if record.is_strong() => matches!(self, Self::Requests | Self::Accepts),
            (Some([4]) | None, _) => self == Self::Requests,
            _ => false,
        }
    }
}

fn content(record: &Record) -> Option<bytes::Bytes> {
    record.versions().next()?.value
}
