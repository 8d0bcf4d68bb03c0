//! What a control part starts from, what it can be told, and what it can want. It decides nothing.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_gossip as gossip;
use kvorum_vclock::Timestamp;

use super::{ChangeOutcome, Founding, NodeChange, Note, Seat};
use crate::{
    ActorId, Address, CatalogChange, Cluster, ClusterId, ClusterVersion, ControlMessage,
    DirectoryId, NodeId, Report, View,
};

/// How busy a node is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Requests in a second, of clients and of other coordinators.
    pub operations: u64,
    /// How long a request waits before the node comes to it, in microseconds.
    pub queue_us: u64,
    /// How full its disk is.
    pub disk_permille: u32,
    /// How much it uses of the memory that it may.
    pub memory_permille: u32,
    /// How large its disk is; 0 if that is not known.
    pub disk_bytes: u64,
}

/// What a node says of itself by gossip.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberMeta {
    /// Its name.
    pub name: Arc<str>,
    /// Where clients reach it.
    pub client: Address,
    /// Its data centre.
    pub dc: Arc<str>,
    /// Its rack.
    pub rack: Arc<str>,
    /// The share of the data it takes, relative to the others'; 0 takes none.
    pub weight: u32,
    /// Whether it takes that without being asked.
    pub joins: bool,
    /// The tenure its dots carry: tells which node an actor is.
    pub actor: ActorId,
    /// When that began, by its wall clock, in milliseconds since the Unix epoch: of two processes
    /// that are one node the younger gives way.
    pub since_ms: u64,
    /// The same, if two of them are equal: `since_ms` is no earlier than the ceiling that was found
    /// on disk, and a copy of the disk has the same one.
    pub began_ms: u64,
    /// The durable ceiling of its clock. A later process that finds a lower one runs on an older
    /// copy of its data.
    pub ceiling: Timestamp,
    /// Why it may have lost acknowledged writes, if it may.
    pub in_doubt: Option<Arc<str>>,
    /// The version of the cluster that it knows.
    pub version: ClusterVersion,
    /// The directory that it runs on, with which it votes.
    pub directory: DirectoryId,
    /// The newest version of the peer protocol that it speaks.
    pub protocol: u32,
    /// While it is in doubt: of how many partitions it has pulled what it may have lost, and of how
    /// many it must.
    pub pulled: u32,
    /// See [`MemberMeta::pulled`].
    pub to_pull: u32,
    /// The bytes its store takes.
    pub bytes: u64,
    /// Its disk is almost full, so it takes no writes.
    pub disk_low: bool,
    /// Its store has failed, so it serves nothing until that is opened again.
    pub store_failed: bool,
    /// Its clock is wrong, so it coordinates no writes.
    pub clock_wrong: bool,
    /// It is to hold nothing any more, and still has hints that stand in for a replica.
    pub owes_hints: bool,
    /// How busy it is.
    pub load: Load,
}

/// What a node keeps over restarts, apart from its data, identity and clock ceiling.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SavedState {
    /// What its cluster has agreed on.
    pub cluster: Option<Arc<Cluster>>,
    /// What it has voted for since.
    pub votes: Option<Seat>,
    /// Where the other members were last reached.
    pub known: BTreeMap<NodeId, Address>,
}

/// What a control part starts from.
#[derive(Clone, Debug)]
pub struct ControlConfig {
    /// This node.
    pub me: NodeId,
    /// How often it has been started; persisted before use.
    pub boot: u64,
    /// How many shards the node has.
    pub shards: usize,
    /// Where peers reach it.
    pub peer: Address,
    /// What it says of itself; all that changes with time is filled in.
    pub meta: MemberMeta,
    /// Why it may have lost acknowledged writes, as far as its shell can tell.
    pub in_doubt: Option<Arc<str>>,
    /// Where some members can be reached.
    pub seeds: Vec<Address>,
    /// What it saved before.
    pub saved: SavedState,
    /// Its data directory.
    pub directory: DirectoryId,
    /// The versions of the peer protocol that it speaks.
    pub protocols: RangeInclusive<u32>,
    /// The clock ceiling it saved before.
    pub clock_floor: Timestamp,
    /// What it brings if it has to found a cluster; none if it only joins one.
    pub founding: Option<Founding>,
    /// Membership.
    pub gossip: gossip::Config,
    /// What it draws from.
    pub seed: u64,
}

/// Everything a control part can be told.
#[derive(Clone, Debug)]
pub enum ControlInput {
    /// A peer says something.
    Message(ControlMessage),
    /// A [`ControlEffect::Save`] is durable.
    Saved {
        /// Of that effect.
        version: u64,
    },
    /// A [`ControlEffect::Save`] or [`ControlEffect::SaveCeiling`] failed; it is tried again.
    SaveFailed {
        /// Of that [`ControlEffect::Save`]; none when it was a [`ControlEffect::SaveCeiling`].
        version: Option<u64>,
        /// What the shell said of it.
        error: String,
    },
    /// A [`ControlEffect::SaveCeiling`] is durable.
    CeilingSaved(Timestamp),
    /// What became of a [`ControlEffect::SaveIdentity`]; a failed one is tried again.
    IdentitySaved(Result<(), String>),
    /// A shard reports.
    Reported(Report),
    /// The bytes the store takes.
    StoreSize(u64),
    /// How busy the node is.
    Load(Load),
    /// Whether the disk has so little room left that the shards take no writes.
    DiskLow(bool),
    /// A control lane to this address is connected.
    LaneUp(Address),
    /// A control lane to this address is broken, or could not be connected.
    LaneDown(Address),
    /// An operator asks for a change of the keyspaces; answered by [`ControlEffect::Changed`].
    ChangeCatalog {
        /// Of the answer. No other change that this node asks for, nor its earlier and later
        /// processes, has it.
        ticket: u64,
        /// What to change.
        change: CatalogChange,
        /// How long to try.
        timeout: Duration,
    },
    /// An operator asks for a change of who holds data; answered in the same way.
    ChangeNodes {
        /// By which the answer is known.
        ticket: u64,
        /// What to change.
        change: NodeChange,
        /// How long to try.
        timeout: Duration,
    },
}

/// Everything a control part can want.
#[derive(Clone, Debug, PartialEq)]
pub enum ControlEffect {
    /// Send a message on the control lane. It may be lost.
    Send {
        /// Whom, by address: a seed's id is not known yet.
        to: Address,
        /// What it is told.
        message: ControlMessage,
    },
    /// Keep this state over restarts, instead of what was saved before.
    Save {
        /// To be reported [`ControlInput::Saved`].
        version: u64,
        /// The whole of it.
        state: SavedState,
    },
    /// Keep this ceiling over restarts.
    SaveCeiling(Timestamp),
    /// Keep this over restarts, with the node's identity.
    SaveIdentity {
        /// The next process must be a later boot than this one.
        boot: u64,
        /// Why the node is in doubt, if it is.
        in_doubt: Option<Arc<str>>,
        /// What its data directory is called.
        directory: DirectoryId,
    },
    /// Become this node, which is down: keep its id, a boot above that one, and that its data is
    /// lost; then start anew.
    TakeOver {
        /// Whose place to take.
        id: NodeId,
        /// The last boot that its peers remember.
        boot: u64,
    },
    /// The node belongs to this cluster, and founded another while that was out of reach. If it has
    /// stored nothing, forget the other one and start anew; if it has, tell the operator.
    Strayed {
        /// Where it belongs.
        cluster: ClusterId,
    },
    /// Hand this view to every shard.
    Publish(Arc<View>),
    /// What became of a [`ControlInput::ChangeCatalog`] or [`ControlInput::ChangeNodes`].
    Changed {
        /// Of that input.
        ticket: u64,
        /// What became of the change.
        outcome: ChangeOutcome,
    },
    /// Tell the operator.
    Note(Note),
}
