//! Identifiers. The I/O layer generates the 64-bit ids at random; this module generates none.

use core::fmt;

macro_rules! identifier {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({:016x})"), self.0)
            }
        }
    };
}

identifier! {
    /// Identifies a cluster member for the lifetime of its data directory.
    NodeId
}
identifier! {
    /// Identifies a cluster. Generated at bootstrap; messages from other clusters are rejected.
    ClusterId
}
identifier! {
    /// Identifies a data directory. It survives restarts, and changes if the directory is lost.
    DirectoryId
}
identifier! {
    /// Identifies the issuer of dots: one incarnation of a node. It is generated at every process
    /// start, so no two processes share one, as the prefix rule of dotted version vectors requires.
    ActorId
}

impl kvorum_ring::NodeKey for NodeId {
    fn node_key(&self) -> Vec<u8> {
        self.0.to_be_bytes().to_vec()
    }
}

/// A fixed eight-byte encoding. Equal ids must encode equally, because gossip orders watchers by
/// it.
impl kvorum_gossip::Codec for NodeId {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.to_be_bytes().encode(out);
    }

    fn encoded_len(&self) -> usize {
        size_of::<u64>()
    }

    fn decode(reader: &mut kvorum_gossip::Reader<'_>) -> Result<Self, kvorum_gossip::DecodeError> {
        <[u8; 8]>::decode(reader).map(|bytes| Self(u64::from_be_bytes(bytes)))
    }
}

/// Identifies a keyspace. Ids are never reused after a keyspace is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyspaceId(pub u32);

/// The internal keyspace that stores hints. The catalog never assigns this id.
pub const HINTS_KEYSPACE: KeyspaceId = KeyspaceId(0);

/// The number of one data shard within its node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardIndex(pub u16);

/// One shard of one node: the source or destination of a peer message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PeerShard {
    /// The node.
    pub node: NodeId,
    /// The shard. Requests carry the sender's shard; the receiver picks its own by the key.
    pub shard: ShardIndex,
}

/// The version of a partition's replica set: the number of the cluster state in which it last
/// changed. Messages about a partition carry it, so that responses given under another version do
/// not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowVersion(pub u64);

/// Whether the cluster is rebalancing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// No layout change is in progress.
    #[default]
    Stable,
    /// Partitions are moving between nodes.
    Moving,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stable => "stable",
            Self::Moving => "moving",
        })
    }
}
