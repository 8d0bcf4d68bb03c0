//! The format of the file `PROFILES`. It holds the estimates but not the samples, which are large.
//!
//! ```text
//! file    = profiles, checksum: 4 bytes
//! profile = table number, fingerprint, spent tombstones, expiries: list, shadowed: list
//! list    = count, pairs of numbers;   all numbers have 8 bytes and are little-endian
//! ```
//!
//! The checksum is a CRC-32, salted with the format's name and the filter's hint id.

use std::collections::BTreeMap;

use super::Profile;
use crate::version::{FileMeta, Version};

const FORMAT: &[u8] = b"kvlsmPR1";

/// Encodes the profiles that are complete. Returns `None` if none is.
pub(crate) fn encode<'a>(
    profiles: impl Iterator<Item = (&'a FileMeta, &'a Profile)>,
    hint_id: &str,
) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut push =
        |numbers: &[u64]| bytes.extend(numbers.iter().copied().flat_map(u64::to_le_bytes));
    for (meta, profile) in profiles {
        if profile.is_unprobed || profile.is_unknown {
            continue;
        }
        push(&[meta.number, fingerprint(meta), profile.spent_tombstones]);
        push(&[profile.expiries.len() as u64]);
        profile.expiries.iter().for_each(|(at, size)| push(&[*at, *size]));
        push(&[profile.shadowed.len() as u64]);
        profile.shadowed.iter().for_each(|(table, size)| push(&[*table, *size]));
    }
    if bytes.is_empty() {
        return None;
    }
    bytes.extend(checksum(&bytes, hint_id));
    Some(bytes)
}

/// Returns the profiles that belong to tables of `version`, or `None` if the file is invalid.
pub(crate) fn decode(
    file: &[u8],
    hint_id: &str,
    version: &Version,
) -> Option<BTreeMap<u64, Profile>> {
    let mut input = file.get(..file.len().checked_sub(4)?)?;
    if !file.ends_with(&checksum(input, hint_id)) {
        return None;
    }
    let live: BTreeMap<_, _> =
        version.files().map(|(_, file)| (file.meta.number, fingerprint(&file.meta))).collect();
    let mut profiles = BTreeMap::new();
    while !input.is_empty() {
        let table = number(&mut input)?;
        let is_live = live.get(&table) == Some(&number(&mut input)?);
        let profile = Profile {
            spent_tombstones: number(&mut input)?,
            expiries: list(&mut input)?,
            shadowed: list(&mut input)?,
            ..Profile::default()
        };
        if is_live {
            profiles.insert(table, profile);
        }
    }
    Some(profiles)
}

fn number(input: &mut &[u8]) -> Option<u64> {
    input.split_off(..8)?.try_into().ok().map(u64::from_le_bytes)
}

fn list<T: FromIterator<(u64, u64)>>(input: &mut &[u8]) -> Option<T> {
    (0..number(input)?).map(|_| Some((number(input)?, number(input)?))).collect()
}

/// Tells tables with the same number apart. Numbers recur if the other files are restored.
fn fingerprint(meta: &FileMeta) -> u64 {
    let mut hasher = crc32fast::Hasher::new();
    for number in [meta.size, meta.entries, meta.tombstones, meta.oldest, meta.newest] {
        hasher.update(&number.to_le_bytes());
    }
    hasher.update(&meta.smallest);
    hasher.update(&meta.largest);
    hasher.finalize().into()
}

fn checksum(bytes: &[u8], hint_id: &str) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    for part in [FORMAT, hint_id.as_bytes(), bytes] {
        hasher.update(part);
    }
    hasher.finalize().to_le_bytes()
}
