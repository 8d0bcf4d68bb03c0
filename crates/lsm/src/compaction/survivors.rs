//! Decides which entries a compaction keeps. It discards versions that no reader can see,
//! tombstones that no longer shadow a value, entries in dropped ranges, and entries that the
//! compaction filter removes. Survivors keep their sequence numbers, which paged scans select by.

use super::filter::{CompactionFilter, Decision};
use crate::batch::MAX_VALUE;
use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::key::{self, Kind, Sequence};
use crate::version::dropped::covered;
use crate::version::{Dropped, Stub};

/// The inputs that determine which entries are kept.
pub(crate) struct Rules<'a> {
    /// Sequence numbers that readers may use, ascending. The last one applies to new readers.
    pub(crate) snapshots: &'a [Sequence],
    /// The newest live snapshot. The filter does not apply to entries at or below it.
    pub(crate) held: Option<Sequence>,
    pub(crate) dropped: &'a [Dropped],
    pub(crate) filter: Option<&'a dyn CompactionFilter>,
}

/// Counts of discarded entries, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Discarded {
    pub(crate) hidden: u64,
    pub(crate) tombstones: u64,
    pub(crate) dropped: u64,
    pub(crate) filtered: u64,
    /// Entries that were kept with a new value.
    pub(crate) replaced: u64,
    /// The size of the values whose stubs the filter removed or replaced.
    pub(crate) filtered_value_bytes: u64,
}

/// Calls `each` for every surviving entry from the cursor's position to its end. `lowest` returns
/// `true` if no lower table can hold an older version of the key; it is called with ascending keys.
pub(crate) fn survivors(
    cursor: &mut dyn Cursor,
    rules: &Rules<'_>,
    mut lowest: impl FnMut(&[u8]) -> bool,
    mut each: impl FnMut(&[u8], &[u8]) -> Result<()>,
) -> Result<Discarded> {
    let mut discarded = Discarded::default();
    let mut current: Vec<u8> = Vec::new();
    // The internal key of an entry whose kind the filter changes.
    let mut changed: Vec<u8> = Vec::new();
    // Index of the oldest snapshot that can see the previous version of the current key.
    let mut seen = None;
    while let Some((internal, value)) = cursor.entry() {
        let (user_key, trailer) = key::split(internal);
        let sequence = trailer >> 8;
        let kind = Kind::from_byte(trailer as u8)
            .ok_or(Error::Invalid("an entry has a kind that this version does not support"))?;
        if current != user_key || current.is_empty() {
            current.clear();
            current.extend_from_slice(user_key);
            seen = None;
        }
        let viewer = rules.snapshots.partition_point(|snapshot| *snapshot < sequence);
        let oldest = viewer == 0;
        if seen == Some(viewer) && viewer < rules.snapshots.len() {
            discarded.hidden += 1;
        } else if covered(rules.dropped, user_key, sequence) {
            discarded.dropped += 1;
        } else {
            seen = Some(viewer);
            let filter = rules.filter.filter(|_| rules.held.is_none_or(|held| sequence > held));
            let decision = match (filter, kind) {
                (Some(filter), Kind::Put) => filter.decide(user_key, value),
                (Some(filter), Kind::Stub) => {
                    let Stub { value_len, header, .. } = Stub::decode(value);
                    let decision = if header.is_empty() {
                        Decision::Keep
                    } else {
                        filter.decide(user_key, header)
                    };
                    if decision != Decision::Keep {
                        discarded.filtered_value_bytes += u64::from(value_len);
                    }
                    decision
                }
                _ => Decision::Keep,
            };
            match decision {
                Decision::Keep if kind == Kind::Delete && oldest && lowest(user_key) => {
                    discarded.tombstones += 1
                }
                Decision::Keep => each(internal, value)?,
                Decision::Remove => {
                    discarded.filtered += 1;
                    if !(oldest && lowest(user_key)) {
                        changed.clear();
                        key::encode(user_key, sequence, Kind::Delete, &mut changed);
                        each(&changed, &[])?;
                    }
                }
                Decision::Replace(value) if value.len() > MAX_VALUE => {
                    return Err(Error::Invalid(
                        "the compaction filter returned a value that is too long",
                    ));
                }
                Decision::Replace(value) => {
                    discarded.replaced += 1;
                    changed.clear();
                    key::encode(user_key, sequence, Kind::Put, &mut changed);
                    each(&changed, &value)?;
                }
            }
        }
        cursor.next()?;
    }
    Ok(discarded)
}
