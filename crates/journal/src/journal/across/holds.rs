//! Delays the handover of a range while clients read or upload the pages of large values.
//!
//! A move gives those pages new ids, so a backup, an export or an upload would have to start again.
//! A *hold* only avoids that work; no result depends on it.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::Range;
use crate::format::Change;
use crate::journal::Journal;

/// After a client has scanned or watched pages, handovers wait for at most this long.
const READ_HOLD: Duration = Duration::from_secs(10);
/// After pages were staged for a key, the handover of that key waits this long for more pages or
/// for their root.
const UPLOAD_HOLD: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Holds {
    pub(super) until: Duration,
    /// The uploads in progress, by the register of their hidden row: the key that the value is for,
    /// and the end of the hold.
    uploads: BTreeMap<Bytes, (Bytes, Duration)>,
}

impl<C> Journal<C> {
    pub(in crate::journal) fn hold_moves(&mut self, now: Duration) {
        if let Some(across) = &mut self.across {
            across.holds.until = self.images_until.min(now + READ_HOLD);
        }
    }

    /// Notes that a request for `key` has changed the hidden row of an extent. If it has staged
    /// pages, the key's move is held off; otherwise any hold for that extent ends.
    pub(in crate::journal) fn note_upload(&mut self, key: &Bytes, change: &Change) {
        let now = self.conditions.now;
        let Some(across) = &mut self.across else { return };
        let uploads = &mut across.holds.uploads;
        uploads.retain(|register, (_, until)| *until > now && *register != change.key);
        if change.row.as_ref().is_some_and(|row| row.is_staged()) {
            uploads.insert(change.key.clone(), (Bytes::copy_from_slice(key), now + UPLOAD_HOLD));
        }
    }

    pub(super) fn is_held(&self, range: &Range) -> bool {
        let now = self.conditions.now;
        let Some(Holds { until, uploads }) = self.across.as_ref().map(|across| &across.holds)
        else {
            return false;
        };
        now < *until || uploads.values().any(|(key, until)| now < *until && range.contains(key))
    }
}
