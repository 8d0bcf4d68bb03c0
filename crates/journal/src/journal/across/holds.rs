//! Delays the handover of a range while clients upload the pages of large values.
//!
//! Staged pages do not move, so such an upload would have to start again. A *hold* only avoids that
//! work; no result depends on it. Overlapping uploads would hold a range forever, so a handover
//! that waits *drains* them: for a moment, no new one begins.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::format::Change;
use crate::journal::Journal;
use crate::{Range, Row};

/// After pages were staged for a key, the handover of that key waits this long for more pages or
/// for their root.
const UPLOAD_HOLD: Duration = Duration::from_secs(10);
/// A drain lasts this long, which is well within a client's timeout. The next one begins only after
/// as much time again, in which the refused uploads can begin.
const DRAIN_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Holds {
    /// The uploads in progress, by the register of their hidden row: the key that the value is for,
    /// and the end of the hold.
    uploads: BTreeMap<Bytes, (Bytes, Duration)>,
    /// When the last drain began.
    drained_at: Option<Duration>,
}

impl<C> Journal<C> {
    /// Notes that a request for `key` has changed the hidden row of an extent. If it has staged
    /// pages, the key's move is held off; otherwise any hold for that extent ends.
    pub(in crate::journal) fn note_upload(&mut self, key: &Bytes, change: &Change) {
        let now = self.conditions.now;
        let unix_ms = self.conditions.unix_ms;
        let Some(across) = &mut self.across else { return };
        let uploads = &mut across.holds.uploads;
        uploads.retain(|register, (_, until)| *until > now && *register != change.key);
        let is_running = |row: &Row| row.is_staged() && !row.is_expired(Some(unix_ms));
        if change.row.as_deref().is_some_and(is_running) {
            uploads.insert(change.key.clone(), (Bytes::copy_from_slice(key), now + UPLOAD_HOLD));
        }
    }

    pub(super) fn is_held(&self, range: &Range) -> bool {
        let now = self.conditions.now;
        let mut uploads = self.across.iter().flat_map(|across| across.holds.uploads.values());
        uploads.any(|(key, until)| now < *until && range.contains(key))
    }

    /// Begins a drain of a range whose handover is held, unless the last one is too recent.
    pub(super) fn drain_uploads(&mut self, range: Option<Range>) {
        let now = self.conditions.now;
        let across = self.across();
        if across.holds.drained_at.is_none_or(|at| now >= at + 2 * DRAIN_TIME) {
            across.holds.drained_at = Some(now);
            across.site.draining = range;
        }
    }

    pub(super) fn end_overdue_drain(&mut self) {
        let now = self.conditions.now;
        let across = self.across();
        if across.holds.drained_at.is_some_and(|at| now >= at + DRAIN_TIME) {
            across.site.draining = None;
        }
    }
}
