//! What replicas tell each other about the histories of their journals.

use bytes::Bytes;
use kvorum_journal::history::{Progress, Stamp};
use prost::Message;

/// What a replica knows about its copy of one journal.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Standing {
    #[prost(uint32, tag = "1")]
    pub(crate) storage_id: u32,
    /// `None` while the copy is being set aside. It then agrees with no other.
    #[prost(message, optional, tag = "2")]
    pub(crate) stamp: Option<Stamp>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) lacks: Vec<Lack>,
}

/// A register below the floor, whose value a peer has and this replica does not.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Lack {
    #[prost(fixed64, tag = "1")]
    pub(crate) peer: u64,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) register: Bytes,
}

/// One for each journal that the sender's catalog has in a partition, even an unused one.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Standings {
    #[prost(message, repeated, tag = "1")]
    pub(crate) journals: Vec<Standing>,
}

/// Stands for a leader's stamp, on a replica that has its chain.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct ShortStamp {
    #[prost(fixed64, tag = "1")]
    pub(crate) link_id: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) progress: Progress,
}

/// The history that a leader's write belongs to.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum WriteStamp {
    Short(ShortStamp),
    Whole(Box<Stamp>),
}
