//! Decides which writes are stored while disk space is low. Values are rejected. Deletes are
//! accepted, because they are how a user frees space, until they threaten the space that
//! compaction needs.

use super::{Common, Shard};
use crate::{Failure, FailureKind, Operation, Record};

/// The reason and remedy reported when a node rejects writes for lack of disk space.
pub const DISK_LOW: &str = "its disk is almost full, so it rejects writes but still serves \
    reads and deletes; delete keys, truncate a keyspace, run `kvctl compact`, add nodes or free up \
    space there, and writes resume automatically";

const DISK_CRITICAL: &str = "its disk is almost full, and compaction needs the remaining space, \
    so it rejects deletes too; retry when compaction has caught up, truncate a keyspace or free up \
    space there";

impl Shard {
    /// Sets whether disk space is so low that deletes are rejected too. This has an effect only
    /// while [`Input::DiskLow`](super::Input::DiskLow) is `true`.
    pub fn set_disk_critical(&mut self, is_critical: bool) {
        self.common.disk_is_critical = is_critical;
    }
}

impl Common {
    /// The reason why the disk has no space for a write, if there is one.
    pub(super) fn disk_shortage(&self, is_delete: impl FnOnce() -> bool) -> Option<&'static str> {
        match () {
            () if !self.disk_is_low => None,
            () if !is_delete() => Some(DISK_LOW),
            () => self.disk_is_critical.then_some(DISK_CRITICAL),
        }
    }

    /// Checks that there is space to coordinate a client's operation.
    pub(super) fn admit_to_disk(&self, operation: &Operation) -> Result<(), Failure> {
        let is_delete = || matches!(operation, Operation::Delete { .. });
        let shortage = self.disk_shortage(is_delete).filter(|_| operation.is_write());
        shortage.map_or(Ok(()), |why| {
            let message = format!("{}: {why}; write through another node", self.my_name());
            Err(Failure::new(FailureKind::Rejected, message))
        })
    }

    /// The reason why there is no space for a coordinator's record. A causal delete carries the
    /// siblings that it keeps, so [`Common::shortage_for_merge`] checks it again.
    pub(super) fn shortage_for_record(&self, record: &Record) -> Option<&'static str> {
        self.disk_shortage(|| record.versions().any(|version| version.value.is_none()))
    }

    /// The reason why there is no space to merge `record` into `stored`. A read of a strong key may
    /// write the stored value again, which adds nothing.
    pub(super) fn shortage_for_merge(
        &self,
        stored: Option<&Record>,
        record: &Record,
    ) -> Option<&'static str> {
        self.disk_shortage(|| {
            let mut values = record.versions().filter(|version| version.value.is_some());
            values.all(|value| stored.is_some_and(|stored| stored.has_seen(value.dot)))
        })
    }
}
