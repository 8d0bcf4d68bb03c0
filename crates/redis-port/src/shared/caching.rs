//! What the calls of a connection mean for caches, until their replies are queued. An invalidation
//! that overtook a reply would be lost, and the client would keep the stale value.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_redis_leader::Database;
use kvorum_redis_leader::footprint::Footprint;

use crate::shared::tracking::{OwnWrite, Tracker, Tracking};

/// The connection's settings for its running jobs.
#[derive(Clone, Default)]
pub(crate) struct CacheMode {
    pub(crate) tracking: Option<Arc<Tracking>>,
    pub(crate) tracks_reads: bool,
    /// `NOLOOP`.
    pub(crate) skips_own_writes: bool,
    /// `CLIENT NO-TOUCH`.
    pub(crate) is_no_use: bool,
}

#[derive(Default)]
pub(crate) struct Caching {
    pub(crate) mode: CacheMode,
    writes: Vec<Write>,
    reads: Vec<(Database, Footprint)>,
    /// Keys that were read where no feed shows their changes.
    pub(crate) unfollowed: Vec<Bytes>,
}

struct Write {
    database: Database,
    footprint: Footprint,
    own: Option<OwnWrite>,
}

impl CacheMode {
    /// Whether a call may be part of a combined procedure.
    pub(crate) fn allows_combining(&self, writes: bool) -> bool {
        !(self.is_no_use || self.tracks_reads || writes && self.tracking.is_some())
    }

    pub(crate) fn begin_write(&self) -> Option<OwnWrite> {
        self.tracking.as_ref().filter(|_| self.skips_own_writes).map(Tracking::begin_write)
    }
}

impl Caching {
    pub(crate) fn add(
        &mut self,
        database: Database,
        mut footprint: Footprint,
        own: Option<OwnWrite>,
    ) {
        if footprint.version_after > footprint.version_before {
            self.writes.push(Write { database, footprint: footprint.clone(), own });
        }
        if self.mode.skips_own_writes {
            footprint.overwritten.clear();
            // The read may have come after the write, so the next change must invalidate it.
            footprint.reads.append(&mut footprint.outdated);
        }
        if self.mode.tracks_reads {
            self.reads.push((database, footprint));
        }
    }

    /// For a blocking command that tries again. The client has not seen what it has read so far.
    pub(crate) fn forget_reads(&mut self) {
        self.reads.clear();
        self.unfollowed.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.reads.is_empty() && self.unfollowed.is_empty()
    }

    /// Hands the writes to the tracker, and the reads too if their replies are queued.
    pub(crate) fn report(&mut self, tracker: &Tracker, has_replied: bool) {
        for Write { database, footprint, own } in self.writes.drain(..) {
            tracker.on_write(database, &footprint, own);
        }
        if !has_replied {
            return;
        }
        if let Some(tracking) = &self.mode.tracking {
            tracking.invalidate(&self.unfollowed);
            for (database, footprint) in &self.reads {
                tracking.register(*database, footprint);
            }
        }
        self.forget_reads();
    }
}
