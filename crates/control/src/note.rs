//! Events that the control plane reports to the operator. The I/O layer formats the log messages.

use kvorum_cluster::{Address, ClockFault, StoreError};
use kvorum_gossip::State;
use kvorum_record::{ClusterId, NodeId};

use super::DoubtEnd;

/// An event to log for the operator.
#[derive(Clone, Debug, PartialEq)]
pub enum Note {
    /// A member was seen for the first time, or again after a restart.
    MemberJoined {
        /// The member's name.
        name: String,
        /// The member's id.
        id: NodeId,
    },
    /// The failure detector changed a member's state.
    MemberChanged {
        /// The member's name.
        name: String,
        /// The previous state.
        from: State,
        /// The new state.
        to: State,
    },
    /// A live member answers none of this node's probes.
    LinkCut {
        /// The member's name.
        name: String,
    },
    /// That member answers again.
    LinkRestored {
        /// The member's name.
        name: String,
    },
    /// This node's settings differ from its entry in the layout, which takes precedence.
    StandsOtherwise {
        /// Each in the form `setting: layout value, not configured value`.
        differences: Vec<String>,
    },
    /// This node now belongs to a cluster.
    Joined {
        /// The cluster's id.
        cluster: ClusterId,
    },
    /// This node has adopted its first layout.
    LayoutAdopted {
        /// The layout's epoch.
        epoch: u64,
        /// The number of partitions.
        partitions: u32,
        /// The number of partitions that this node holds.
        share: usize,
    },
    /// This node has adopted a changed set of keyspaces.
    CatalogAdopted {
        /// The cluster version now in force.
        version: u64,
        /// The number of keyspaces.
        keyspaces: usize,
    },
    /// A message from a node of another cluster was ignored.
    ForeignCluster {
        /// The sender's address.
        address: Address,
        /// The sender's cluster.
        theirs: ClusterId,
    },
    /// Another member has this node's name, and is alive or was seen alive.
    NameTaken {
        /// The name.
        name: String,
        /// The other member.
        by: NodeId,
        /// The other member's address.
        address: Address,
    },
    /// Peers considered this node dead or had forgotten it, and it has refuted that.
    Refuted,
    /// A younger process uses or used this node's id, and was refuted.
    Contested {
        /// That process's address.
        address: Address,
    },
    /// This process is a duplicate of an older one, and has stopped gossiping and serving.
    Twin {
        /// The older process's address.
        address: Address,
    },
    /// This node may have lost acknowledged writes, and is recovering.
    InDoubt {
        /// The human-readable reason.
        why: String,
    },
    /// This node has finished recovering.
    DoubtEnded {
        /// How the recovery ended.
        how: DoubtEnd,
    },
    /// This node coordinates no writes, because of its clock.
    ClockOff(ClockFault),
    /// This node's clock is correct again, and it resumes coordinating writes.
    ClockMended,
    /// State could not be saved.
    SaveFailed {
        /// The I/O error.
        error: String,
    },
    /// A peer's clock, or this node's, is wrong.
    ClockDrift {
        /// The peer's name.
        name: String,
        /// How far its timestamp was ahead of this node's wall clock, in milliseconds.
        ahead_ms: u64,
    },
    /// A shard's store failed; this node serves no more data.
    StoreFailed {
        /// The storage engine's error.
        error: StoreError,
    },
    /// A layout could not be computed, or a received one is invalid.
    BadLayout {
        /// The reason.
        error: String,
    },
}
