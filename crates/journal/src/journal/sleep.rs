//! An idle journal *sleeps*: it need not be advanced until a row expires or an entry is due to be
//! trimmed.

use super::{Journal, Stage};
use crate::Config;

/// The time at which an idle journal has work again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sleep {
    expiry_ms: u64,
    trim_ms: u64,
}

impl Sleep {
    /// The end of the sleep, in milliseconds since the Unix epoch; `u64::MAX` for never.
    #[must_use]
    pub fn until_ms(self) -> u64 {
        self.expiry_ms.min(self.trim_ms)
    }
}

impl<C> Journal<C> {
    /// Like [`new`](Self::new), for a journal that was closed while it slept, in the same term.
    /// `sleep` tells it when the next row expires. That saves the sweep with which a new journal
    /// finds out, and the entry that the sweep would commit.
    #[must_use]
    pub fn wake(config: Config, sleep: Sleep) -> Self {
        let mut journal = Self::new(config);
        journal.sweep.due_ms = sleep.expiry_ms;
        journal.has_slept = true;
        journal
    }

    /// Returns how long the journal can sleep, or `None` if it has requests or background work.
    ///
    /// A sleeping journal needs no [`advance`](Self::advance) until the sleep ends, an input comes,
    /// or its limits or its eviction policy change. It may also be closed, and reopened with
    /// [`wake`](Self::wake).
    #[must_use]
    pub fn sleep(&self) -> Option<Sleep> {
        let head = &self.head;
        let is_at_rest = self.stage != Stage::Recovering
            && self.outstanding() == 0
            && self.across.as_ref().is_none_or(|across| across.is_at_rest())
            && self.adoption().is_none()
            && !self.sent.awaits_slots()
            && !self.flush.is_running()
            && !self.has_backlog()
            && !self.needs_eviction()
            && !self.has_work_on_uses()
            && head.flushed.position == self.applied.position
            && head.deleted == head.trimmed.position;
        if !is_at_rest {
            return None;
        }
        let mut sleep = Sleep { expiry_ms: u64::MAX, trim_ms: u64::MAX };
        if self.state.expiring + self.state.unowned > 0 {
            sleep.expiry_ms = self.sweep.due_ms;
        }
        if head.trimmed.position < head.flushed.position {
            let times = head.marks.iter().map(|mark| mark.state.unix_ms);
            let oldest_ms = times.fold(head.flushed.state.unix_ms, u64::min);
            sleep.trim_ms = oldest_ms.saturating_add(self.config.retention.as_millis() as u64);
        }
        Some(sleep)
    }
}
