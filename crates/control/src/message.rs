//! Messages between control planes.

use std::sync::Arc;

use kvorum_cluster::{Address, Candidate, Cluster, ClusterVersion};
use kvorum_gossip as gossip;
use kvorum_paxos::Ballot;
use kvorum_record::{ActorId, ClusterId, DirectoryId, NodeId};

use crate::Remembered;

/// A message between the control planes of two nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct ControlMessage {
    /// The sender's cluster; `None` until it has joined one.
    pub cluster: Option<ClusterId>,
    /// The sender.
    pub from: NodeId,
    /// The address for responses.
    pub reply_to: Address,
    /// The sender's wall clock at the time of sending, in milliseconds since the Unix epoch.
    pub clock_ms: u64,
    /// The content.
    pub body: ControlBody,
}

/// The content of a [`ControlMessage`].
#[derive(Clone, Debug, PartialEq)]
pub enum ControlBody {
    /// A gossip message.
    Gossip(gossip::Message<NodeId, Address>),
    /// Sent to a seed by a node without a cluster. Marks the seed as an initial member, and asks it
    /// to identify itself.
    Greet {
        /// The address by which the sender knows the receiver.
        at: Address,
    },
    /// The response to [`ControlBody::Greet`].
    Greeted {
        /// The address from the greeting.
        at: Address,
        /// The sender.
        founder: Candidate,
        /// The sender's seeds, which are initial members too.
        seeds: Vec<Address>,
        /// The newest peer protocol that the sender supports; 0 if it is too old to tell.
        protocol: u32,
    },
    /// Requests the last known address of the member with this name. The requester may be that
    /// member, after losing its data directory.
    Locate {
        /// The member's name.
        name: Arc<str>,
    },
    /// The response to [`ControlBody::Locate`].
    Located {
        /// The requested name; empty if the address is known only as a seed.
        name: Arc<str>,
        /// The peer address.
        address: Address,
    },
    /// Requests the cluster state if it is newer than the requester's.
    FetchCluster {
        /// The requester's version.
        have: ClusterVersion,
    },
    /// A decided cluster state.
    Cluster(Arc<Cluster>),
    /// A Paxos prepare or accept request.
    AskVote {
        /// The version being decided.
        version: ClusterVersion,
        /// The voter's data directory. A node running on a different one does not vote.
        directory: DirectoryId,
        /// The request.
        request: VoteRequest,
    },
    /// The response to [`ControlBody::AskVote`].
    Vote {
        /// The version being decided.
        version: ClusterVersion,
        /// The voter's response.
        answer: VoteAnswer,
    },
    /// Requests the receiver's record of the earlier processes of the sender's node.
    Recall {
        /// The actor id of the requesting process.
        actor: ActorId,
    },
    /// The response to [`ControlBody::Recall`].
    Recalled(Remembered),
}

/// A Paxos request to a voter.
pub type VoteRequest = kvorum_paxos::Request<Ballot<ActorId>, Arc<Cluster>>;
/// A voter's response.
pub type VoteAnswer = kvorum_paxos::Answer<Ballot<ActorId>, Arc<Cluster>>;

impl ControlBody {
    /// Whether this message is exchanged between nodes that have no cluster yet.
    pub(crate) fn is_bootstrap_message(&self) -> bool {
        matches!(
            self,
            Self::Greet { .. } | Self::Greeted { .. } | Self::AskVote { .. } | Self::Vote { .. }
        )
    }
}
