//! The configuration, inputs and effects of the control plane. Types only, no logic.

use core::net::IpAddr;
use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{Address, Cluster, ClusterVersion, ConversionReport, GcReport, Report, View};
use kvorum_gossip as gossip;
use kvorum_record::{ActorId, ClusterId, DirectoryId, NodeId};
use kvorum_ring::Placement;
use kvorum_vclock::Timestamp;

use super::{
    ChangeOutcome, ClusterChange, Founding, MergedReports, Note, PartitionUsage, Proposal, Seat,
    UpgradeHold, UsageUnit,
};
use crate::ControlMessage;
use crate::PeerCeilings;

/// A node's load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Requests per second, from clients and other coordinators.
    pub operations: u64,
    /// How long a request is queued before the node handles it, in microseconds.
    pub queue_us: u64,
    /// Disk usage, in thousandths.
    pub disk_permille: u32,
    /// Memory usage, in thousandths of the limit.
    pub memory_permille: u32,
    /// Disk capacity in bytes; 0 if unknown.
    pub disk_bytes: u64,
}

/// The metadata that a node announces by gossip.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberMeta {
    /// The node's name.
    pub name: Arc<str>,
    /// The address that clients connect to.
    pub client: Address,
    /// The node's data centre.
    pub dc: Arc<str>,
    /// The node's rack.
    pub rack: Arc<str>,
    /// The node's share of the data relative to other members; 0 for none.
    pub weight: u32,
    /// Whether the node joins the layout automatically.
    pub joins: bool,
    /// The actor id of this incarnation, as used in dots. It maps actors to nodes.
    pub actor: ActorId,
    /// When this incarnation started, in Unix milliseconds, but no earlier than the clock
    /// high-water mark on disk. Of two processes with one node id, the younger is fenced.
    pub since_ms: u64,
    /// The wall clock at startup. Breaks ties in `since_ms`, which occur because a copy of the data
    /// directory has the same high-water mark.
    pub began_ms: u64,
    /// The durable clock high-water mark. A later process that starts with a lower one runs on an
    /// older copy of the data directory.
    pub ceiling: Timestamp,
    /// Why the node may have lost acknowledged writes, if it is recovering.
    pub in_doubt: Option<Arc<str>>,
    /// The cluster version that the node has adopted.
    pub version: ClusterVersion,
    /// The id of its data directory, to which its votes are tied.
    pub directory: DirectoryId,
    /// The newest peer protocol version that the node supports.
    pub protocol: u32,
    /// Number of partitions resynced so far during recovery.
    pub pulled: u32,
    /// Total number of partitions to resync during recovery.
    pub to_pull: u32,
    /// The size of the node's store, in bytes.
    pub bytes: u64,
    /// The node's disk is almost full, so it rejects writes.
    pub disk_low: bool,
    /// The node's store has failed, so it serves no data until the store is reopened.
    pub store_failed: bool,
    /// The node's clock is wrong, so it coordinates no writes.
    pub clock_wrong: bool,
    /// The node is being decommissioned, but still holds hints that counted towards W.
    pub owes_hints: bool,
    /// The node's load.
    pub load: Load,
}

/// The state that a node persists, apart from its data, identity and clock high-water mark.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SavedState {
    /// The agreed cluster state.
    pub cluster: Option<Arc<Cluster>>,
    /// The node's votes on the next state.
    pub votes: Option<Seat>,
    /// The last known addresses of the other members.
    pub known: BTreeMap<NodeId, Address>,
}

/// The initial configuration of the control plane.
#[derive(Clone, Debug)]
pub struct ControlConfig {
    /// This node.
    pub me: NodeId,
    /// The number of times the node has been started; persisted before use.
    pub boot: u64,
    /// The number of shards. Members keep the first replicas even over nodes and shards.
    pub shards: usize,
    /// The address that peers connect to.
    pub peer: Address,
    /// The metadata to announce. The control plane fills in the fields that change over time.
    pub meta: MemberMeta,
    /// Why the node may have lost acknowledged writes, if the I/O layer has detected that.
    pub in_doubt: Option<Arc<str>>,
    /// Whether the store was created empty in place of a lost one, and has not finished resyncing.
    /// A store that keeps nothing across restarts is never blank.
    pub is_blank: bool,
    /// The addresses of some members.
    pub seeds: Vec<Address>,
    /// The state saved by the previous process.
    pub saved: SavedState,
    /// The id of the data directory.
    pub directory: DirectoryId,
    /// The supported peer protocol versions.
    pub protocols: RangeInclusive<u32>,
    /// The clock high-water mark saved by the previous process.
    pub clock_floor: Timestamp,
    /// The peers' marks that the previous process has saved.
    pub peer_ceilings: PeerCeilings,
    /// The parameters for bootstrapping a cluster; `None` if this node can only join one.
    pub founding: Option<Founding>,
    /// The settings of gossip and failure detection.
    pub gossip: gossip::Config,
    /// The seed of the random number generator.
    pub seed: u64,
    /// The minimum age of a tombstone before it is purged; `None` purges nothing.
    pub gc_grace: Option<Duration>,
    /// The previous process's [`Control::upgrade_hold`](super::Control::upgrade_hold).
    pub upgrade_hold: UpgradeHold,
    /// The previous process's [`Control::duplicate_of`](super::Control::duplicate_of).
    pub duplicate_of: Option<NodeId>,
    /// The seeds that are host names. The node does not bootstrap a cluster before each has had a
    /// [`ControlInput::SeedResolved`].
    pub seed_names: Vec<Address>,
    /// Whether this node has credentials for mutual TLS with its peers. Once all members do, the
    /// cluster agrees to require it. The caller may then pass in messages from unauthenticated
    /// peers only while [`Cluster::is_open_to_peers`] holds.
    pub offers_peer_tls: bool,
    /// Whether a first cluster state that this node proposes requires TLS of clients and peers, and
    /// gives `anonymous` no rights. The caller must have another admin, such as a cluster key.
    pub bootstraps_closed: bool,
    /// Whether this node may bootstrap a cluster at once if its seeds name no other node.
    /// Otherwise it waits until there is a node in contact for each replica, and takes no part in
    /// a bootstrap through a seed that stands for several nodes.
    pub may_bootstrap_alone: bool,
    /// This node's placement for new Redis databases. Status warns if members disagree.
    pub redis_placement: Option<Placement>,
    /// What each shard may use for the changed rows of journals, on top of its limits. A journal
    /// uses the least that any of its replicas has announced.
    pub journal_bytes: Option<u32>,
    /// The names and texts of this node's first [labels](ControlInput::Label).
    pub labels: Vec<(&'static str, String)>,
}

/// An input to the control plane.
#[derive(Clone, Debug)]
pub enum ControlInput {
    /// A message from a peer.
    Message(ControlMessage),
    /// A [`ControlEffect::Save`] is durable.
    Saved {
        /// The version from that effect.
        version: u64,
    },
    /// A [`ControlEffect::Save`] or [`ControlEffect::SaveCeiling`] failed, and will be retried.
    SaveFailed {
        /// The version from the [`ControlEffect::Save`]; `None` for a
        /// [`ControlEffect::SaveCeiling`].
        version: Option<u64>,
        /// The I/O error.
        error: String,
    },
    /// A [`ControlEffect::SaveCeiling`] is durable.
    CeilingSaved(Timestamp),
    /// The result of a [`ControlEffect::SaveIdentity`]. A failed save is retried.
    IdentitySaved(Result<(), String>),
    /// Reports from the shards.
    Reported(Box<MergedReports>),
    /// The content of a `ShardEffect::GcReport`.
    GcReport(GcReport),
    /// A `ShardEffect::ConversionReport`.
    ConversionReport(ConversionReport),
    /// This node's largest or busiest partitions, every few seconds. From them, every node's status
    /// names a partition that is far larger or busier than the others.
    Usage(UsageUnit, PartitionUsage),
    /// The name and text of a label that this node has in every member's view, until it restarts.
    /// A text above 512 bytes is ignored.
    Label(&'static str, String),
    /// This process is about to end. The members send it no further requests that others can serve,
    /// and it hands over what it leads.
    Stopping,
    /// This node has a certificate for clients, and these are the addresses of its active anonymous
    /// or unencrypted clients. TLS can be required only once all members have announced that, and
    /// without force only while they name no client.
    InsecureClients(Vec<IpAddr>),
    /// The time, as in `Now::elapsed`, since which the log or the store's reads have waited for the
    /// disk without any progress; `None` if nothing waits. It must precede each
    /// [`Control::handle_timeout`](super::Control::handle_timeout).
    DiskWait(Option<Duration>),
    /// The current addresses of one of the [`ControlConfig::seed_names`].
    SeedResolved {
        /// The seed.
        seed: Address,
        /// Its addresses, each as `IP:PORT`.
        addresses: Vec<Address>,
    },
    /// The size of the store, in bytes.
    StoreSize(u64),
    /// The node's current load.
    Load(Load),
    /// Whether free disk space is so low that the shards reject writes.
    DiskLow(bool),
    /// A control connection to this address was established.
    LaneUp(Address),
    /// A control connection to this address broke, or could not be established.
    LaneDown(Address),
    /// Requests a change of the cluster state. The outcome is a [`ControlEffect::Changed`].
    Propose {
        /// Identifies the outcome. Must be unique among this node's changes, across restarts too.
        ticket: u64,
        /// The change to apply.
        proposal: Box<Proposal>,
        /// How long to try.
        timeout: Duration,
    },
}

impl ControlInput {
    /// A [`ControlInput::Propose`] of a change whose requester needs no rights.
    #[must_use]
    pub fn propose(ticket: u64, change: ClusterChange, timeout: Duration) -> Self {
        Self::Propose { ticket, proposal: Box::new(Proposal::new(change, None)), timeout }
    }
}

impl From<Report> for ControlInput {
    fn from(report: Report) -> Self {
        Self::Reported(Box::new(report.into()))
    }
}

/// An action that the control plane requests from the I/O layer.
#[derive(Clone, Debug, PartialEq)]
pub enum ControlEffect {
    /// Send a message on the control connection. Delivery is not guaranteed.
    Send {
        /// The recipient's address. Ids cannot be used, since a seed's id is not known yet.
        to: Address,
        /// The message.
        message: ControlMessage,
    },
    /// Persist this state, replacing the previous one.
    Save {
        /// The version to report in [`ControlInput::Saved`].
        version: u64,
        /// The complete state.
        state: SavedState,
    },
    /// Persist clock high-water marks.
    SaveCeiling {
        /// This node's mark.
        ceiling: Timestamp,
        /// Those of its peers, for [`ControlConfig::peer_ceilings`].
        peers: PeerCeilings,
    },
    /// Persist these fields in the node's identity file.
    SaveIdentity {
        /// The next process must use a higher boot number.
        boot: u64,
        /// The reason for a possible data loss that the cluster has not recorded yet.
        in_doubt: Option<Arc<str>>,
        /// The next process's [`ControlConfig::is_blank`].
        is_blank: bool,
        /// The id of the data directory.
        directory: DirectoryId,
    },
    /// Take over the identity of a member that is down: persist its id, a higher boot number and
    /// the fact that its data is lost, then restart.
    TakeOver {
        /// The member's id.
        id: NodeId,
        /// The member's last boot number known to its peers.
        boot: u64,
    },
    /// Split brain: the node bootstrapped a second cluster while its own was unreachable. If it has
    /// stored no data, discard the second cluster and restart. Otherwise alert the operator.
    Strayed {
        /// The cluster that the node belongs to.
        cluster: ClusterId,
    },
    /// Pass this view to every shard.
    Publish(Arc<View>),
    /// The outcome of a [`ControlInput::Propose`].
    Changed {
        /// The ticket from that input.
        ticket: u64,
        /// The result of the change.
        outcome: ChangeOutcome,
    },
    /// Log an event for the operator.
    Note(Note),
}
