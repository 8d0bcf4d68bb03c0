//! Decides what a restore does with one key, from its values in the backup and in the target.

use std::time::Duration;

use kvorum_client::{Bytes, ValueType, Version};

use super::RestoreMode;

#[cfg(test)]
mod tests;

/// A key's values in the backup.
#[derive(Debug, Clone, Default)]
pub(super) struct Wanted {
    pub(super) value_type: ValueType,
    /// Newest first. Empty if the backup does not have the key.
    pub(super) values: Vec<Value>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Value {
    pub(super) bytes: Bytes,
    pub(super) expires_at_ms: Option<u64>,
}

/// A key's versions in the target; none if it does not exist.
#[derive(Debug, Clone, Default)]
pub(super) struct Held {
    pub(super) value_type: ValueType,
    pub(super) versions: Vec<Version>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    /// The backup has no live value, and the target stays as it is.
    Skip,
    Unchanged,
    /// The target's values differ, and stay.
    Keep,
    /// The target holds data that the mode does not allow.
    Conflict,
    /// The key does not exist.
    Create,
    /// The key has some of the backup's siblings, and gets the others.
    Complete,
    Overwrite,
    Delete,
}

/// One idempotent write of a sibling; see [`PutOptions::copy`](kvorum_client::PutOptions::copy).
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Sibling<'a> {
    pub(super) value: &'a Value,
    /// Its index among equal values.
    pub(super) number: u32,
    /// The number of newer siblings.
    pub(super) rank: u64,
}

pub(super) fn is_live(expires_at_ms: Option<u64>, now_ms: u64) -> bool {
    expires_at_ms.is_none_or(|at| at > now_ms)
}

/// Removes the backup's expired values, and their counterparts in the target. Those are still
/// listed if they expired after the read, or if the cluster's clock is behind.
pub(super) fn drop_expired(wanted: &mut Wanted, held: &mut Held, now_ms: u64) {
    for expired in wanted.values.extract_if(.., |value| !is_live(value.expires_at_ms, now_ms)) {
        held.versions.retain(|version| !expired.matches(version));
    }
}

/// Gives the backup's expired values a new TTL, and returns whether there are any.
///
/// An interrupted run has chosen other expiry times. Its copies must not count as conflicts, so an
/// equal value in the target keeps its expiry, unless the mode overwrites it.
pub(super) fn revive(
    mode: RestoreMode,
    wanted: &mut Wanted,
    held: &mut Held,
    now_ms: u64,
    ttl: Duration,
) -> bool {
    let saved = wanted.values.clone();
    drop_expired(wanted, held, now_ms);
    if wanted.values.len() == saved.len() {
        return false;
    }
    let live = std::mem::replace(&mut wanted.values, saved);
    let new_expiry = now_ms.saturating_add(ttl.as_millis().try_into().unwrap_or(u64::MAX));
    for value in wanted.values.iter_mut().filter(|value| !is_live(value.expires_at_ms, now_ms)) {
        let held_expiry = (held.versions.iter())
            .filter(|version| mode != RestoreMode::Replace && version.value == value.bytes)
            .filter(|version| !live.iter().any(|sibling| sibling.matches(version)))
            .find_map(|version| version.expires_at_ms);
        value.expires_at_ms = held_expiry.or(Some(new_expiry));
    }
    true
}

/// The bytes of `wanted` matter only if the key exists in the target.
pub(super) fn decide(mode: RestoreMode, wanted: &Wanted, held: &Held) -> Decision {
    match (wanted.values.is_empty(), held.versions.is_empty(), mode) {
        (true, true, _) | (true, false, RestoreMode::Missing) => return Decision::Skip,
        (true, false, RestoreMode::Empty) => return Decision::Conflict,
        (true, false, RestoreMode::Replace) => return Decision::Delete,
        (false, true, _) => return Decision::Create,
        (false, false, _) => {}
    }
    let absent = absent_siblings(wanted, &held.versions).len();
    let is_subset =
        wanted.value_type == held.value_type && held.versions.len() + absent == wanted.values.len();
    // An application that resolves siblings may well choose one of them, which is no partial copy.
    let is_partial_copy = || held.versions.iter().all(|version| is_copy(version, wanted));
    match mode {
        _ if is_subset && absent == 0 => Decision::Unchanged,
        RestoreMode::Empty | RestoreMode::Replace if is_subset => Decision::Complete,
        RestoreMode::Missing if is_subset && is_partial_copy() => Decision::Complete,
        RestoreMode::Empty => Decision::Conflict,
        RestoreMode::Missing => Decision::Keep,
        RestoreMode::Replace => Decision::Overwrite,
    }
}

/// The backup's values that are not among `held`, in write order: oldest first.
///
/// Of equal values, the held ones count as the oldest, because an interrupted run wrote those, and
/// a copy with the same number would add no sibling.
pub(super) fn absent_siblings<'a>(wanted: &'a Wanted, held: &[Version]) -> Vec<Sibling<'a>> {
    let mut unmatched: Vec<&Version> = held.iter().collect();
    let mut absent = Vec::new();
    for (rank, value) in wanted.values.iter().enumerate().rev() {
        if let Some(found) = unmatched.iter().position(|version| value.matches(version)) {
            unmatched.swap_remove(found);
            continue;
        }
        let equal = wanted.values[..rank].iter().filter(|newer| *newer == value).count();
        let number = u32::try_from(equal).unwrap_or(u32::MAX);
        absent.push(Sibling { value, number, rank: rank as u64 });
    }
    absent
}

/// Whether another client wrote the key between two reads.
pub(super) fn has_foreign_write(wanted: &Wanted, before: &[Version], after: &[Version]) -> bool {
    after.iter().any(|version| {
        !before.contains(version) && !wanted.values.iter().any(|value| value.matches(version))
    })
}

impl Value {
    fn matches(&self, version: &Version) -> bool {
        self.bytes == version.value && self.expires_at_ms == version.expires_at_ms
    }
}

/// Whether a restore or an import wrote this version as one of the backup's values.
fn is_copy(version: &Version, wanted: &Wanted) -> bool {
    let equal = wanted.values.iter().filter(|value| value.matches(version));
    (0..).zip(equal).any(|(number, value)| copy_actor(value, number) == version.actor)
}

/// The actor that nodes derive for a copy. All versions of the server must agree on it.
fn copy_actor(value: &Value, number: u32) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(b"kvorum copy").update(&number.to_be_bytes());
    hasher.update(&value.expires_at_ms.unwrap_or(0).to_be_bytes()).update(&value.bytes);
    let [a, b, c, d, e, f, g, h, ..] = *hasher.finalize().as_bytes();
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}
