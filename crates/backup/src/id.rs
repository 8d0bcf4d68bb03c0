//! The ids of backups and packs, and the names of their objects.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, NaiveDateTime, Utc};
use serde::{Deserialize, Serialize};

/// Bits of an id that are random. Those above them are the millisecond.
const RANDOM_BITS: u32 = 20;
/// The end of the year 9999, which is the last that an id can name.
const MAX_MS: u64 = 253_402_300_799_999;
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// Identifies a backup. Ids sort by the start of their backups, also as text.
///
/// ```
/// let id: kvorum_backup::BackupId = "20261226T160103Z-1a2b3c4d".parse()?;
/// assert_eq!(id.to_string(), "20261226T160103Z-1a2b3c4d");
/// # Ok::<(), kvorum_backup::BadBackupId>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct BackupId {
    unix_ms: u64,
    random: u32,
}

/// The text is not a backup id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a backup id; it looks like 20261226T160103Z-1a2b3c4d, and `backup list` shows them")]
#[non_exhaustive]
pub struct BadBackupId;

/// Identifies a pack: the backup that wrote it, and its number within that backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct PackId {
    pub(crate) backup: BackupId,
    pub(crate) number: u32,
}

impl BackupId {
    /// The id of a backup that starts now. It sorts after `newest` even if the clock is behind.
    pub(crate) fn new(now_ms: u64, newest: Option<BackupId>, random: u32) -> BackupId {
        let unix_ms = newest.map_or(now_ms, |newest| now_ms.max(newest.unix_ms + 1));
        BackupId { unix_ms: unix_ms.min(MAX_MS), random: random % (1 << RANDOM_BITS) }
    }

    /// The time in the id: the start of the backup, unless the clock was behind.
    pub(crate) fn unix_ms(self) -> u64 {
        self.unix_ms
    }

    /// The object that makes a backup complete.
    pub(crate) fn manifest(self) -> String {
        format!("backups/{self}.manifest")
    }

    /// The object that a running backup writes once. Removing it cancels the backup.
    pub(crate) fn marker(self) -> String {
        format!("backups/{self}.started")
    }

    /// The partial manifest of a running backup.
    pub(crate) fn progress(self) -> String {
        format!("backups/{self}.progress")
    }
}

impl PackId {
    pub(crate) fn object(self) -> String {
        format!("packs/{self}")
    }

    /// The object that records that this pack is corrupt.
    pub(crate) fn damage_note(self) -> String {
        format!("damaged/{self}")
    }
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = utc(self.unix_ms).format(TIME_FORMAT);
        f.pad(&format!("{time}-{:03x}{:05x}", self.unix_ms % 1000, self.random))
    }
}

impl fmt::Debug for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for BackupId {
    type Err = BadBackupId;

    fn from_str(text: &str) -> Result<BackupId, BadBackupId> {
        if text.len() != 25 || !text.is_ascii() {
            return Err(BadBackupId);
        }
        let time =
            NaiveDateTime::parse_from_str(&text[..16], TIME_FORMAT).map_err(|_| BadBackupId)?;
        let seconds = u64::try_from(time.and_utc().timestamp()).map_err(|_| BadBackupId)?;
        let suffix = u32::from_str_radix(&text[17..], 16).map_err(|_| BadBackupId)?;
        let id = BackupId::new(seconds * 1000 + u64::from(suffix >> RANDOM_BITS), None, suffix);
        if id.to_string() == text { Ok(id) } else { Err(BadBackupId) }
    }
}

impl fmt::Display for PackId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.backup, self.number)
    }
}

impl FromStr for PackId {
    type Err = BadBackupId;

    fn from_str(text: &str) -> Result<PackId, BadBackupId> {
        let (backup, digits) = text.rsplit_once('-').ok_or(BadBackupId)?;
        let number = digits.parse().ok().filter(|number: &u32| number.to_string() == digits);
        Ok(PackId { backup: backup.parse()?, number: number.ok_or(BadBackupId)? })
    }
}

/// A time in milliseconds since the Unix epoch, or the end of the year 9999 if that is earlier.
pub(crate) fn utc(unix_ms: u64) -> DateTime<Utc> {
    let time = DateTime::from_timestamp_millis(unix_ms.min(MAX_MS) as i64);
    time.expect("chrono covers the year 9999")
}

macro_rules! stored_as_text {
    ($($id:ty),*) => {$(
        impl From<$id> for String {
            fn from(id: $id) -> String {
                id.to_string()
            }
        }

        impl TryFrom<String> for $id {
            type Error = BadBackupId;

            fn try_from(text: String) -> Result<Self, BadBackupId> {
                text.parse()
            }
        }
    )*};
}
stored_as_text!(BackupId, PackId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_sort_as_their_texts_and_round_trip() {
        let times = [0, 9, 10, 999, 1000, 1_798_300_863_418, MAX_MS];
        let ids = times.map(|ms| BackupId::new(ms, None, u32::MAX - ms as u32));
        assert!(ids.is_sorted() && ids.map(|id| id.to_string()).is_sorted());
        for backup in ids {
            let pack = PackId { backup, number: 12 };
            assert_eq!(pack.to_string().parse(), Ok(pack));
        }
    }

    #[test]
    fn a_clock_that_is_behind_does_not_reorder_backups() {
        let newest = BackupId::new(5000, None, 9);
        assert!(BackupId::new(1000, Some(newest), 0) > newest);
    }

    #[test]
    fn other_names_are_not_ids() {
        for text in ["", "latest", "20261226T160103Z-fffb3c4d", "20261226T160103Z-1A2B3C4D"] {
            assert_eq!(text.parse::<BackupId>(), Err(BadBackupId), "{text}");
        }
        for text in ["20261226T160103Z-1a2b3c4d-01", "20261226T160103Z-1a2b3c4d-1#1"] {
            assert_eq!(text.parse::<PackId>(), Err(BadBackupId), "{text}");
        }
    }
}
