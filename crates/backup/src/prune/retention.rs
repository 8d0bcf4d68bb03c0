//! Decides which complete backups to keep.

use std::collections::BTreeSet;

use super::PruneOptions;
use crate::BackupId;

const DAY_MS: u64 = 86_400_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub(super) id: BackupId,
    pub(super) ended_ms: u64,
    /// Whether none of its packs is known to be missing or corrupt.
    pub(super) is_intact: bool,
}

/// Returns the backups that no rule keeps. `backups` are oldest first. A damaged one is kept like
/// any other, but does not take the place of an intact one.
pub(super) fn expired(backups: &[Candidate], options: &PruneOptions, now_ms: u64) -> Vec<BackupId> {
    let PruneOptions { keep_last, keep_within, keep_daily, .. } = *options;
    if keep_last.is_none() && keep_within.is_none() && keep_daily.is_none() {
        return Vec::new();
    }
    let mut days = BTreeSet::new();
    let mut expired = Vec::new();
    let mut newer = 0;
    for &Candidate { id, ended_ms, is_intact } in backups.iter().rev() {
        let age_ms = u128::from(now_ms.saturating_sub(ended_ms));
        let day = ended_ms / DAY_MS;
        let is_daily = !days.contains(&day) && days.len() < keep_daily.unwrap_or(0);
        let is_kept = newer < keep_last.unwrap_or(0).max(1)
            || is_daily
            || keep_within.is_some_and(|within| age_ms < within.as_millis());
        if !is_kept {
            expired.push(id);
        }
        if is_intact {
            newer += 1;
            days.insert(day);
        }
    }
    expired.reverse();
    expired
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_backup_stays_if_any_rule_keeps_it_and_the_newest_always() {
        const HOUR_MS: u64 = 3_600_000;
        let hours = [1, 2, 25, 26, 97, 98];
        let backups = hours.map(|hour| Candidate {
            id: BackupId::new(hour, None, 0),
            ended_ms: hour * HOUR_MS,
            is_intact: true,
        });
        let removed = |keep_last, within_hours: Option<u64>, keep_daily| -> Vec<u64> {
            let keep_within = within_hours.map(|hours| Duration::from_millis(hours * HOUR_MS));
            let options = PruneOptions { keep_last, keep_within, keep_daily, ..Default::default() };
            expired(&backups, &options, 100 * HOUR_MS).into_iter().map(BackupId::unix_ms).collect()
        };
        assert_eq!(removed(None, None, None), [0; 0]);
        assert_eq!(removed(Some(0), None, None), [1, 2, 25, 26, 97]);
        assert_eq!(removed(Some(3), None, None), [1, 2, 25]);
        assert_eq!(removed(None, Some(1), None), [1, 2, 25, 26, 97]);
        assert_eq!(removed(None, Some(4), None), [1, 2, 25, 26]);
        assert_eq!(removed(None, None, Some(2)), [1, 2, 25, 97]);
        assert_eq!(removed(Some(2), None, Some(3)), [1, 25]);
    }
}
