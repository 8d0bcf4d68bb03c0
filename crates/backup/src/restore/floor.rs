//! The version floor of a restore, which keeps the fencing tokens of strong keyspaces rising.

use std::time::Duration;

use crate::BackupInfo;

/// How far the floor is ahead of every known clock: twice the drift that nodes tolerate.
const MARGIN_MS: u64 = 60_000;
/// Nodes accept a floor that is further ahead of their clock only from an admin.
const MAX_USUAL_LEAD_MS: u64 = 10 * 60_000;
/// The upper 48 bits of a version are a time in milliseconds.
const COUNTER_BITS: u32 = 16;

/// A floor above all versions that the source issued, also after the backup.
#[derive(Debug, Clone, Copy)]
pub(super) struct Floor {
    /// The latest time that the backup knows of.
    known_ms: u64,
}

impl Floor {
    /// Covers all keyspaces of the backup, because those of a partition share its highest version:
    /// after the backup, any of them may have issued versions above another's floor.
    pub(super) fn of(backup: &BackupInfo) -> Floor {
        Floor::above(backup.keyspaces.iter().map(|it| it.highest_version), backup.ended_ms)
    }

    fn above(versions: impl IntoIterator<Item = u64>, ended_ms: u64) -> Floor {
        let times = versions.into_iter().map(|version| version >> COUNTER_BITS);
        Floor { known_ms: times.fold(ended_ms, u64::max) }
    }

    pub(super) fn version(self, now_ms: u64) -> u64 {
        self.time_ms(now_ms).saturating_mul(1 << COUNTER_BITS)
    }

    /// A warning if the floor is unusually far ahead of the clock.
    pub(super) fn warning(self, now_ms: u64) -> Option<String> {
        let lead_ms = self.time_ms(now_ms) - now_ms;
        (lead_ms > MAX_USUAL_LEAD_MS).then(|| {
            let lead = humantime::format_duration(Duration::from_secs(lead_ms / 1000));
            format!(
                "the versions of strong keyspaces will be raised to {lead} ahead of this \
                 machine's clock; check the clocks. That needs an admin, cannot be undone, and \
                 delays the purge of deleted keys in all strong keyspaces for as long"
            )
        })
    }

    fn time_ms(self, now_ms: u64) -> u64 {
        self.known_ms.max(now_ms).saturating_add(MARGIN_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_floor_is_a_minute_after_the_latest_of_all_times() {
        for [first, second, ended, now] in [[9, 1, 2, 3], [1, 9, 2, 3], [1, 2, 9, 3], [1, 2, 3, 9]]
        {
            let floor = Floor::above([first << 16 | 7, second << 16], ended);
            assert_eq!(floor.version(now), 60_009 << 16);
        }
    }

    #[test]
    fn a_floor_more_than_ten_minutes_ahead_is_warned_of() {
        let floor = Floor::above([], 1_000_000);
        assert_eq!(floor.warning(460_000), None);
        assert!(floor.warning(459_000).unwrap().contains("10m 1s ahead"));
    }
}
