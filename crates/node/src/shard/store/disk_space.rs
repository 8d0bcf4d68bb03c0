//! Decides which writes are stored while disk space is low. Values are rejected. Deletes are
//! accepted, because they are how a user frees space, until they threaten the space that
//! compaction needs.

use kvorum_cluster::DISK_LOW;
use kvorum_record::Record;

use crate::{Cause, DiskSpace, FailureKind, RequestError};

const DISK_CRITICAL: &str = "its disk is almost full, and compaction needs the remaining space, \
    so it rejects deletes too; retry when compaction has caught up, truncate a keyspace or free \
    up space there";

impl DiskSpace {
    pub(crate) fn is_low(self) -> bool {
        self != Self::Enough
    }

    /// The reason why the disk has no space for a write, if there is one.
    pub(crate) fn shortage(self, is_delete: impl FnOnce() -> bool) -> Option<RequestError> {
        let why = match self {
            Self::Enough => return None,
            _ if !is_delete() => DISK_LOW,
            Self::Low => return None,
            Self::Critical => DISK_CRITICAL,
        };
        Some(RequestError::new(FailureKind::Rejected, why).with_cause(Cause::DiskFull))
    }

    /// The reason why there is no space for a coordinator's record. A causal delete carries the
    /// siblings that it keeps, so [`DiskSpace::shortage_for_merge`] checks it again.
    pub(crate) fn shortage_for_record(self, record: &Record) -> Option<RequestError> {
        self.shortage(|| record.versions().any(|version| version.value.is_none()))
    }

    /// The reason why there is no space to merge `record` into `stored`. A read of a strong key may
    /// write the stored value again, which adds nothing.
    pub(crate) fn shortage_for_merge(
        self,
        stored: Option<&Record>,
        record: &Record,
    ) -> Option<RequestError> {
        self.shortage(|| {
            let mut values = record.versions().filter(|version| version.value.is_some());
            values.all(|value| stored.is_some_and(|stored| stored.has_seen(value.dot)))
        })
    }
}
