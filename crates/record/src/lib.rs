//! The data model of a Kvorum node: ids, stored keys, records and causal contexts, with their
//! encodings. Start at [`Record`], and at [`merge`], by which replicas converge.

#![forbid(unsafe_code)]

pub mod context;
mod digest;
mod entry;
mod id;
mod key;
mod openings;
mod record;
mod secret;

pub use digest::Digest;
pub use entry::{Entry, PLAIN, Status, Unapplied, dot_of};
pub use id::{
    ActorId, ClusterId, DirectoryId, HINTS_KEYSPACE, KeyspaceId, NodeId, PeerShard, Phase,
    RowVersion, ShardIndex,
};
pub use key::{BadStoredKey, KeyRange, StoredKey};
pub use openings::{Openings, Savepoint, StoreSeq, put_bytes, take_bytes};
pub use record::{
    Attempted, BadRecord, CONTEXT_ENTRIES, History, MAX_SIBLINGS, Outline, Pruned, RECORD_OVERHEAD,
    Receipt, Receipts, Record, UNPURGED_RECEIPTS_MS, Unwritable, Version, digest_of_dot, merge,
    merge_telling, merge_two,
};
pub use secret::Secret;
