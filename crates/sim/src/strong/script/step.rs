//! The steps of a script, and the traffic that they can select.

use kvorum_control::ControlInput;
use kvorum_record::Record;
use kvorum_register::Message::{Confirm, Floor, Spread};
use kvorum_ring::Placement;

use crate::environment::event::{Event, HostIndex, Local};
use crate::environment::packet::{Content, Part};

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
    PutIfAbsent,
    Delete,
    /// A put that expires after five seconds.
    PutWithTtl,
    /// A delete whose anchor puts its version ahead of all clocks.
    DeleteAhead,
    /// Writes another key with an id, so that the partition has a leader.
    Touch,
    /// Runs a procedure that announces a message.
    Publish,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// Sends a request to a node, and waits until it succeeds, fails or times out.
    Call(Node, Action),
    /// The same, and the request must succeed.
    Expect(Node, Action),
    /// Sends one with a long timeout, and goes on.
    Begin(Node, Action),
    /// Lets this many seconds pass.
    Wait(u64),
    WaitMillis(u64),
    /// The node must have received every message.
    ExpectMessages(Node),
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
    /// All disks become almost full, until the script ends.
    FillDisks,
    /// An operator asks for a placement, and waits a few seconds for all nodes to begin the copy.
    Convert(Placement),
    /// An operator decommissions a node.
    Leave(Node),
    /// An operator moves the first node's replica to the second.
    Replace(Node, Node),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Forwarded commands, elections, probes, term confirmations, per-key reads and proposals.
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
    /// The frames with messages for subscribers.
    Broadcasts,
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
            (_, Event::Peer { route, packet, .. }) => {
                self.includes(packet.first()).then_some((route.from.0, route.to.0))
            }
            (
                Self::Progress,
                Event::Local {
                    host, local: Local::Control(ControlInput::Reported(reports)), ..
                },
            ) if reports.has_pulls() => Some((*host, *host)),
            (Self::Cleanups, Event::Local { host, local: Local::RangeDelete { .. }, .. }) => {
                Some((*host, *host))
            }
            _ => None,
        }
    }

    fn includes(self, part: &Part) -> bool {
        match part.content {
            Content::Leadership(Some(Floor(_))) => matches!(self, Self::Checkpoints | Self::Floors),
            Content::Leadership(Some(Spread { .. } | Confirm(_))) => self == Self::Checkpoints,
            Content::Write { .. } if part.record.as_ref().is_some_and(Record::is_strong) => {
                matches!(self, Self::Requests | Self::Accepts)
            }
            Content::Write { .. }
            | Content::Leadership(_)
            | Content::TermConfirmation
            | Content::Forward => self == Self::Requests,
            Content::ForwardReply => self == Self::Results,
            Content::Broadcast => self == Self::Broadcasts,
            Content::Pull => self == Self::Pulls,
            Content::Relayed | Content::Checkpoint(_) | Content::Rejection | Content::Other => {
                false
            }
        }
    }
}
