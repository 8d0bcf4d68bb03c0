//! Stores stamps, and the descriptions of abandoned copies. All are in partition 0 of the internal
//! keyspace, so that one scan loads them. The values are protobuf.
//!
//! ```text
//! 8 | partition (2) | storage id (4) | 0            a `StoredStamp`
//! 8 | partition (2) | storage id (4) | 1            a `ShortStamp` that raises it
//! 8 | partition (2) | storage id (4) | 2 | id (8)   an `Abandoned`
//! ```

use bytes::Buf;
use kvorum_journal::history::Stamp;
use kvorum_record::{ActorId, HINTS_KEYSPACE, KeyRange, KeyspaceId, Record, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};
use prost::{Enumeration, Message};

use super::Histories;
use crate::message::history::ShortStamp;
use crate::shard::context::Context;
use crate::shard::context::journals::Name;
use crate::shard::store::Store;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::write::Before;

const PREFIX: u8 = 8;
pub(super) const WHOLE: u8 = 0;
pub(super) const SHORT: u8 = 1;
const ABANDONED: u8 = 2;

#[derive(Clone, Message)]
pub(super) struct StoredStamp {
    #[prost(message, required, tag = "1")]
    pub(super) stamp: Stamp,
    /// The replica set version under which it was last used.
    #[prost(uint64, tag = "2")]
    pub(super) row: u64,
}

/// A copy of a journal that was found to be foreign.
#[derive(Clone, Message)]
pub(crate) struct Abandoned {
    #[prost(fixed64, tag = "1")]
    pub(crate) id: u64,
    #[prost(string, tag = "2")]
    pub(crate) keyspace: String,
    #[prost(uint32, tag = "3")]
    pub(crate) storage_id: u32,
    #[prost(uint32, tag = "4")]
    pub(crate) partition: u32,
    /// The replica set version of that verdict.
    #[prost(uint64, tag = "5")]
    pub(crate) row: u64,
    #[prost(uint32, tag = "6")]
    pub(crate) slots: u32,
    #[prost(message, required, tag = "7")]
    pub(crate) stamp: Stamp,
    #[prost(enumeration = "Phase", tag = "8")]
    pub(crate) phase: i32,
    /// The size of the registers that are set aside.
    #[prost(uint64, tag = "9")]
    pub(crate) bytes: u64,
    #[prost(bool, tag = "10")]
    pub(crate) is_dropped: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Enumeration)]
pub(crate) enum Phase {
    /// Its registers are being moved out of their keyspace.
    Moving = 0,
    /// The cluster has yet to record that the replica must stream again.
    Moved = 1,
    /// Its values are being offered to the journal's leader.
    Offering = 2,
    Kept = 3,
    Adopted = 4,
}

impl Abandoned {
    pub(crate) fn name(&self) -> Name {
        (PartitionId(self.partition as u16), KeyspaceId(self.storage_id))
    }

    pub(super) fn key(&self) -> StoredKey {
        key(self.name(), &[&[ABANDONED][..], &self.id.to_be_bytes()].concat())
    }
}

pub(super) fn key((partition, storage_id): Name, rest: &[u8]) -> StoredKey {
    let key = [&[PREFIX][..], &partition.0.to_be_bytes(), &storage_id.0.to_be_bytes(), rest];
    StoredKey::new(HINTS_KEYSPACE, PartitionId(0), &key.concat())
}

/// The records of all shards.
pub(crate) fn range(after: Option<&[u8]>) -> KeyRange {
    KeyRange::of_partition(HINTS_KEYSPACE, PartitionId(0), &[PREFIX], after)
}

/// Appends a record of the internal keyspace. The log position makes it supersede the last one.
pub(crate) fn put(cx: &mut Context, store: &mut Store, key: &StoredKey, value: &impl Message) {
    if store.log().failure().is_none() {
        let dot = Dot { time: Timestamp::from_bits(store.log().appended().0), actor: ActorId(0) };
        let record = Record::lww(dot, Some(&value.encode_to_vec()), None);
        store.append(cx, key, Before::default(), &record, AfterDurable::Nothing);
    }
}

pub(crate) fn erase(cx: &mut Context, store: &mut Store, key: &StoredKey) {
    if store.log().failure().is_none() && store.overlay().can_erase(key) {
        store.erase(cx, key, AfterDurable::Nothing);
    }
}

impl Histories {
    /// Takes the next record of [`range`]. Returns `None` if it is corrupt.
    pub(crate) fn load(&mut self, cx: &Context, key: &StoredKey, record: &Record) -> Option<()> {
        let mut key = key.key().slice(1..);
        let name = (PartitionId(key.try_get_u16().ok()?), KeyspaceId(key.try_get_u32().ok()?));
        if !cx.owns(name.0) {
            return Some(());
        }
        let value = record.versions().next()?.value?;
        match key.try_get_u8().ok()? {
            WHOLE => {
                self.stamps.insert(name, StoredStamp::decode(value).ok()?);
            }
            SHORT => {
                let ShortStamp { link_id, progress } = ShortStamp::decode(value).ok()?;
                if let Some(stored) = self.stamps.get_mut(&name) {
                    // If it is from an earlier link, the whole stamp includes it.
                    stored.stamp.admit_write(link_id, progress);
                }
            }
            _ => {
                let copy = Abandoned::decode(value).ok()?;
                self.abandoned.insert(copy.id, copy);
            }
        }
        Some(())
    }
}
