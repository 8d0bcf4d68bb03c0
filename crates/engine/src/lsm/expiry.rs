//! The compaction filter for expired values: it drops the value and keeps the version.
//!
//! An expired cell reads as a tombstone with the same dot. It cannot be dropped entirely, because
//! another replica may still hold an older version, which would be resurrected. Without its value
//! the cell takes a few bytes, still sorts above every older version, and keeps its expiry time.
//! Wall clocks differ, so a value is dropped only once every clock within the allowed drift agrees
//! that it has expired.

use bytes::Bytes;
use kvorum_lsm::{CompactionFilter, Decision, Hint};
use kvorum_record::{RECORD_OVERHEAD, Record};

use crate::Expiry;

impl CompactionFilter for Expiry {
    fn decide(&self, _key: &[u8], value: &[u8]) -> Decision {
        stripped(value, self).map_or(Decision::Keep, Decision::Replace)
    }

    fn hint(&self, _key: &[u8], stored: &[u8]) -> Hint {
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
            Some(at) => Hint::default().expires(at, bytes as u64),
            None if has_value => Hint::default(),
            None => Hint::default().deletion_marker(),
        }
    }

    fn hint_id(&self) -> Option<&str> {
        // Raise the number when `hint` changes for existing records.
        Some("expiry 1")
    }

    fn now(&self) -> u64 {
        (self.unix_ms)().saturating_sub(self.grace_ms)
    }
}

/// Parses a record, possibly with a truncated value. A prefix of an `lww` record is itself a valid
/// record, so most values need not be copied.
fn outline(stored: &[u8]) -> Option<Record> {
    let head = &stored[..stored.len().min(RECORD_OVERHEAD)];
    match Record::parse(Bytes::copy_from_slice(head)) {
        Ok(record) if !record.is_causal() || head.len() == stored.len() => Some(record),
        _ => Record::parse(Bytes::copy_from_slice(stored)).ok(),
    }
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
        assert_eq!(hint(Some(&[7; 5000]), Some(9)), Hint::default().expires(9, 5000));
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
        }
    }

    #[test]
    fn invalid_records_are_kept() {
        let expiry = Expiry { unix_ms: Arc::new(|| NOW), grace_ms: GRACE };
        for stored in [&b""[..], b"x", &[9; 40], &[1, 255, 0]] {
            assert_eq!(expiry.decide(b"key", stored), Decision::Keep);
        }
    }
}
