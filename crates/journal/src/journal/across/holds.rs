//! Puts handovers off while clients copy pages, whose ids a move would change. That affects no
//! result. It only spares a backup, an export or an upload a new start.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::Range;
use crate::format::Change;
use crate::journal::Journal;

/// For how long a request for pages holds all moves off, at most.
const READ_HOLD: Duration = Duration::from_secs(10);
/// For how long staged pages hold off the move of their key, unless their root comes sooner.
const UPLOAD_HOLD: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Holds {
    pub(super) until: Duration,
    /// By the register of the staged extent: its key, and the end of its hold.
    uploads: BTreeMap<Bytes, (Bytes, Duration)>,
}

impl<C> Journal<C> {
    pub(in crate::journal) fn hold_moves(&mut self, now: Duration) {
        if let Some(across) = &mut self.across {
            across.holds.until = self.images_until.min(now + READ_HOLD);
        }
    }

    /// Notes the change of a hidden row by the request for a key.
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
