//! The record of the last successful backup in the cluster state. The backups themselves are
//! elsewhere, and no node reads them.

use std::sync::Arc;

use super::{ChangeId, Cluster};

const MAX_ID_BYTES: usize = 64;
/// Clocks that differ by less than this count as equal.
const CLOCK_TOLERANCE_MS: u64 = 1000;
/// No correct clock reports an end further in the future.
const MAX_AHEAD_MS: u64 = 60_000;

/// A successful backup. Its times are milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupRecord {
    id: Arc<str>,
    started_ms: u64,
    ended_ms: u64,
}

/// Why a backup cannot be recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadBackupRecord {
    /// The id is invalid.
    #[error("invalid backup id: use 1 to {MAX_ID_BYTES} letters, digits, `-`, `_` or `.`")]
    Id,
    /// The end is missing, or precedes the start.
    #[error("the backup has no end time, or ends before it starts; give Unix times in ms")]
    Times,
    /// The end is in the future.
    #[error("the backup ends {seconds} s in the future; check the clock of its machine")]
    Future {
        /// How far, in seconds.
        seconds: u64,
    },
}

impl BackupRecord {
    /// Builds a record from received or stored parts.
    ///
    /// # Errors
    /// Fails if the id is invalid, or the times are out of order.
    pub fn new(id: &str, started_ms: u64, ended_ms: u64) -> Result<Self, BadBackupRecord> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=MAX_ID_BYTES).contains(&id.len()) || !id.bytes().all(is_allowed) {
            return Err(BadBackupRecord::Id);
        }
        if ended_ms == 0 || ended_ms < started_ms {
            return Err(BadBackupRecord::Times);
        }
        Ok(Self { id: id.into(), started_ms, ended_ms })
    }

    /// Converts the times from a client's clock, which reads `client_ms`, to one that reads
    /// `now_ms`. They only ever move back, so no clock makes a backup look younger than it is.
    ///
    /// # Errors
    /// Fails if the backup still ends well after `now_ms`.
    pub fn on_own_clock(self, client_ms: u64, now_ms: u64) -> Result<Self, BadBackupRecord> {
        let lead = |time_ms: u64| {
            Some(time_ms.saturating_sub(now_ms)).filter(|ms| *ms > CLOCK_TOLERANCE_MS).unwrap_or(0)
        };
        let clock_lead_ms = lead(client_ms);
        let end_lead_ms = lead(self.ended_ms.saturating_sub(clock_lead_ms));
        if end_lead_ms > MAX_AHEAD_MS {
            return Err(BadBackupRecord::Future { seconds: end_lead_ms / 1000 });
        }
        let back = |time_ms: u64| time_ms.saturating_sub(clock_lead_ms + end_lead_ms);
        Self::new(&self.id, back(self.started_ms), back(self.ended_ms))
    }

    /// The backup's id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// When it started.
    #[must_use]
    pub fn started_ms(&self) -> u64 {
        self.started_ms
    }

    /// When it ended.
    #[must_use]
    pub fn ended_ms(&self) -> u64 {
        self.ended_ms
    }

    /// The time since it ended, in milliseconds.
    #[must_use]
    pub fn age_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.ended_ms)
    }

    /// A record from the future was made before the clocks were set back, and must not block the
    /// later ones.
    fn replaces(&self, last: &Self, now_ms: u64) -> bool {
        let is_from_future = last.ended_ms > now_ms.saturating_add(MAX_AHEAD_MS);
        self.id != last.id && (self.ended_ms > last.ended_ms || is_from_future)
    }
}

impl Cluster {
    /// The next version, with this last backup; the current one if that or a later backup is
    /// recorded. The caller checks the peer protocol.
    pub fn with_backup(&self, id: ChangeId, backup: &BackupRecord, now_ms: u64) -> Self {
        if self.catalog.last_backup().is_some_and(|last| !backup.replaces(last, now_ms)) {
            return self.clone();
        }
        let next = self.next();
        let catalog = Arc::unwrap_or_clone(next.catalog).with_last_backup(Some(backup.clone()));
        Self { catalog: Arc::new(catalog), ..next }.with_change_id(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const HOUR: u64 = 3_600_000;

    fn backup(id: &str, ended_ms: u64) -> BackupRecord {
        BackupRecord::new(id, ended_ms - 5000, ended_ms).unwrap()
    }

    #[test]
    fn invalid_ids_and_times_are_refused() {
        for id in ["", "a b", "a\n", &"a".repeat(65)] {
            assert_eq!(BackupRecord::new(id, 1, 2), Err(BadBackupRecord::Id), "{id:?}");
        }
        assert_eq!(BackupRecord::new("a", 2, 1), Err(BadBackupRecord::Times));
        assert_eq!(BackupRecord::new("a", 0, 0), Err(BadBackupRecord::Times));
    }

    #[test]
    fn no_clock_makes_a_backup_look_younger() {
        let converted = |ended_ms, client_ms| backup("a", ended_ms).on_own_clock(client_ms, NOW);
        assert_eq!(converted(NOW - 7, NOW + 3), Ok(backup("a", NOW - 7)), "the clocks agree");
        assert_eq!(converted(NOW + HOUR, NOW + 3 * HOUR), Ok(backup("a", NOW - 2 * HOUR)));
        assert_eq!(converted(NOW - HOUR, NOW - HOUR), Ok(backup("a", NOW - HOUR)));
        assert_eq!(converted(NOW + 30_000, 0), Ok(backup("a", NOW)));
        assert_eq!(converted(NOW + HOUR, NOW), Err(BadBackupRecord::Future { seconds: 3600 }));
        assert!(converted(u64::MAX, 0).is_err() && converted(NOW, u64::MAX).is_err());
    }

    #[test]
    fn only_a_later_backup_replaces_the_last_unless_that_is_from_the_future() {
        let last = backup("b", NOW - HOUR);
        assert!(backup("c", NOW).replaces(&last, NOW));
        assert!(!backup("a", NOW - 2 * HOUR).replaces(&last, NOW));
        assert!(!backup("b", NOW).replaces(&last, NOW), "a repeat is no new backup");
        assert!(backup("c", NOW).replaces(&backup("b", NOW + HOUR), NOW));
    }
}
