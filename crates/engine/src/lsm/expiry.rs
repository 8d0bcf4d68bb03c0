//! The compaction filter for expired values: it drops the value and keeps the version.
//!
//! An expired cell reads as a tombstone with the same dot. It cannot be dropped entirely, because
//! another replica may still hold an older version, which would be resurrected. Without its value
//! the cell takes a few bytes, still sorts above every older version, and keeps its expiry time.
//! Wall clocks differ, so a value is dropped only once every clock within the allowed drift agrees
//! that it has expired.
//!
//! The filter also tells the store which records may go to value tables, and which die soon. It
//! summarises the large rows of journals, for reads that need no values.

use bytes::Bytes;
use kvorum_journal::{ENTRY_PREFIX, Row};
use kvorum_lsm::{CompactionFilter, Decision, Hint};
use kvorum_record::{RECORD_OVERHEAD, Record};

use super::MIN_SEPARATED_BYTES;
use crate::Expiry;

/// A large value that expires within this time is short-lived.
const SHORT_LIFE_MS: u64 = 3600 * 1000;
/// The header of a strong record, or a list of retryable writes, usually ends within this size.
const LONG_HEADER_BYTES: usize = 1 << 10;

impl CompactionFilter for Expiry {
    fn decide(&self, _key: &[u8], value: &[u8]) -> Decision {
        stripped(value, self).map_or(Decision::Keep, Decision::Replace)
    }

    fn hint(&self, key: &[u8], stored: &[u8]) -> Hint {
        let Some(record) = outline(stored) else { return Hint::default() };
        let cut_off = stored.len() - record.as_bytes().len();
        // Of several siblings, report the last expiry: by then all of these bytes are removable.
        let (mut has_value, mut last_expiry, mut bytes) = (false, None, cut_off);
        for version in record.versions() {
            let Some(value) = version.value else { continue };
            has_value = true;
            // Only a strong value's leader removes it.
            if version.expires_at_ms.is_some() && !record.is_strong() {
                last_expiry = last_expiry.max(version.expires_at_ms);
                bytes += value.len();
            }
        }
        match last_expiry {
            Some(at) => {
                let hint = Hint::default().expires(at, bytes as u64);
                let is_large = stored.len() >= MIN_SEPARATED_BYTES;
                if is_large && at <= self.now().saturating_add(SHORT_LIFE_MS) {
                    hint.short_lived()
                } else {
                    hint
                }
            }
            None if has_value && record.is_strong() && is_entry(key) => {
                Hint::default().short_lived()
            }
            None if has_value => Hint::default(),
            None => Hint::default().deletion_marker(),
        }
    }

    fn header_len(&self, _key: &[u8], stored: &[u8]) -> Option<usize> {
        let record = outline(stored)?;
        let mut values = record.versions().filter(|version| version.value.is_some());
        let Some(expiring) = values.find(|version| version.expires_at_ms.is_some()) else {
            return Some(0);
        };
        if record.is_strong() {
            return Some(0);
        }
        // The filter would have to copy the siblings that have not expired.
        if record.is_causal() {
            return None;
        }
        // Everything before the value is a record with an empty value, and is stripped alike.
        Some(record.as_bytes().len() - expiring.value?.len())
    }

    fn summary(&self, key: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
        if stored.len() < MIN_SEPARATED_BYTES || !is_row(key) {
            return None;
        }
        Record::summary_of_row(stored)
    }

    fn hint_id(&self) -> Option<&str> {
        // Raise the number when `hint` changes for existing records.
        Some("expiry 1")
    }

    fn now(&self) -> u64 {
        (self.unix_ms)().saturating_sub(self.grace_ms)
    }
}

/// Whether a stored key looks like the register of a journal's entry, which is deleted within
/// minutes: a storage id, a partition, the prefix and a slot.
fn is_entry(key: &[u8]) -> bool {
    matches!(key, [_, _, _, _, _, _, ENTRY_PREFIX, _, _, _, _])
}

/// Whether a stored key looks like the register of a journal's row. A key of placement `key` may
/// look the same, which is harmless: only journals ask for summaries.
fn is_row(key: &[u8]) -> bool {
    matches!(key, [_, _, _, _, _, _, register @ ..] if Row::key_of_register(register).is_some())
}

/// Parses a record, possibly with a truncated value. A prefix of an `lww` record is itself a valid
/// record, so most values need not be copied.
fn outline(stored: &[u8]) -> Option<Record> {
    for len in [RECORD_OVERHEAD, LONG_HEADER_BYTES].into_iter().filter(|len| *len < stored.len()) {
        match Record::parse(Bytes::copy_from_slice(&stored[..len])) {
            Ok(record) if !record.is_causal() => return Some(record),
            _ => {}
        }
    }
    Record::parse(Bytes::copy_from_slice(stored)).ok()
}

/// Returns the record without its expired values, or `None` if there are none to drop.
fn stripped(stored: &[u8], expiry: &Expiry) -> Option<Vec<u8>> {
    let record = outline(stored)?;
    // Most records never expire, and need no reading of the clock.
    record.versions().find_map(|version| version.expires_at_ms)?;
    let expired_by = (expiry.unix_ms)().checked_sub(expiry.grace_ms)?;
    Some(record.without_expired(expired_by)?.as_bytes().to_vec())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvorum_record::ActorId;
    use kvorum_vclock::{Dot, Timestamp};

    use super::*;

    const NOW: u64 = 1_000_000;
    const GRACE: u64 = 60_000;

    fn decide(value: Option<&[u8]>, expires_at_ms: Option<u64>) -> (Record, Decision) {
        let expiry = Expiry { unix_ms: Arc::new(|| NOW), grace_ms: GRACE };
        let dot = Dot { time: Timestamp::from_bits(7), actor: ActorId(3) };
        let record = Record::lww(dot, value, expires_at_ms);
        let decision = expiry.decide(b"key", record.as_bytes());
        (record, decision)
    }

    #[test]
    fn only_values_past_the_grace_period_are_dropped() {
        for value in [&b"v"[..], b"", &[7; 5000]] {
            let (record, decision) = decide(Some(value), Some(NOW - GRACE));
            let Decision::Replace(stored) = decision else { panic!("{decision:?}") };
            let left = Record::parse(stored.into()).unwrap();
            let version =
                kvorum_record::Version { value: None, ..record.versions().next().unwrap() };
            assert_eq!(left.versions().collect::<Vec<_>>(), [version]);
            assert!(
                left.covers(&record) && !record.covers(&left),
                "replicas must converge on the stripped record"
            );
            assert!(!record.is_live(NOW) && !left.is_live(NOW));
            assert_eq!(
                decide(Some(value), Some(NOW - GRACE + 1)).1,
                Decision::Keep,
                "still within the grace period"
            );
            assert_eq!(decide(Some(value), None).1, Decision::Keep, "it never expires");
        }
        assert_eq!(decide(None, Some(1)).1, Decision::Keep, "the value is already gone");
        assert_eq!(decide(Some(b"v"), Some(u64::MAX)).1, Decision::Keep);
    }

    #[test]
    fn hints_announce_tombstones_and_expiring_values() {
        let expiry = Expiry { unix_ms: Arc::new(|| NOW), grace_ms: GRACE };
        let hint = |value, at| expiry.hint(b"key", decide(value, at).0.as_bytes());
        assert_eq!(expiry.now(), NOW - GRACE);
        assert_eq!(hint(Some(&[7; 5000]), Some(9)), Hint::default().expires(9, 5000).short_lived());
        assert_eq!(hint(Some(&[7; 500]), Some(9)), Hint::default().expires(9, 500));
        let late = NOW + SHORT_LIFE_MS;
        assert_eq!(hint(Some(&[7; 5000]), Some(late)), Hint::default().expires(late, 5000));
        assert_eq!(hint(Some(&[7; 5000]), None), Hint::default());
        assert_eq!(hint(None, None), Hint::default().deletion_marker());
        assert_eq!(hint(None, Some(9)), Hint::default().deletion_marker());
        assert_eq!(expiry.hint(b"key", b"x"), Hint::default());
    }

    #[test]
    fn an_expired_strong_value_is_kept() {
        let expiry = Expiry { unix_ms: Arc::new(|| NOW), grace_ms: GRACE };
        // A ballot, a type tag and an empty lineage.
        let header = [5, 0, 0, 0, 10, 1, 1, 0, 1, 0, 0, 0, 0, 0, 0];
        for value in [&b""[..], &[7; 5000]] {
            let stored = [&header[..], decide(Some(value), Some(1)).0.as_bytes()].concat();
            assert!(Record::parse(stored.clone().into()).unwrap().is_strong());
            assert_eq!(expiry.decide(b"key", &stored), Decision::Keep);
            assert_eq!(expiry.hint(b"key", &stored), Hint::default());
            assert_eq!(expiry.header_len(b"key", &stored), Some(0));
            let entry = [0, 0, 0, 1, 0, 0, ENTRY_PREFIX, 255, 255, 255, 254];
            assert_eq!(expiry.hint(&entry, &stored), Hint::default().short_lived());
        }
    }

    #[test]
    fn the_header_of_a_value_gets_the_decision_of_the_whole() {
        let expiry = Expiry { unix_ms: Arc::new(|| NOW), grace_ms: GRACE };
        for expires_at_ms in [NOW - GRACE, NOW] {
            let (record, decision) = decide(Some(&[7; 5000]), Some(expires_at_ms));
            let stored = record.as_bytes();
            assert_eq!(expiry.header_len(b"key", stored), Some(stored.len() - 5000));
            assert_eq!(expiry.decide(b"key", &stored[..stored.len() - 5000]), decision);
        }
        let (lasting, _) = decide(Some(&[7; 5000]), None);
        assert_eq!(expiry.header_len(b"key", lasting.as_bytes()), Some(0));
        assert_eq!(expiry.header_len(b"key", &[9; 5000]), None);
    }

    #[test]
    fn invalid_records_are_kept() {
        let expiry = Expiry { unix_ms: Arc::new(|| NOW), grace_ms: GRACE };
        for stored in [&b""[..], b"x", &[9; 40], &[1, 255, 0]] {
            assert_eq!(expiry.decide(b"key", stored), Decision::Keep);
        }
    }
}
