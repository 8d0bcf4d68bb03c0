//! Properties of the decoders of records and contexts that hold for any input. The targets in
//! `fuzz/` include this file.

use bytes::Bytes;
use kvorum_record::{KeyspaceId, Record, Secret, StoredKey, context, merge};
use kvorum_ring::PartitionId;
use kvorum_vclock::Context;

/// Any input that parses as a record can be read, and records derived from it parse too.
pub(crate) fn record(input: &[u8]) -> bool {
    let Ok(record) = Record::parse(Bytes::copy_from_slice(input)) else { return false };
    assert_eq!(record.as_bytes(), input);
    assert!(record.live_versions(1000).count() <= record.versions().count());
    assert_eq!(record.detached().digest(), record.digest());
    assert!(record.covers(&record));
    let merged =
        merge(Some(record.clone()), Some(record.clone())).expect("both inputs are present");
    assert_eq!(merged.context(), record.context());
    let derived = [Some(merged), Some(record.without_values()), record.without_expired(u64::MAX)];
    for derived in derived.into_iter().flatten() {
        assert!(Record::parse(derived.as_bytes().clone()).is_ok());
    }
    true
}

/// Unauthenticated input is rejected, and any decodable context survives a token round trip.
pub(crate) fn context(input: &[u8]) -> bool {
    let (secret, key) = (Secret([7; 32]), StoredKey::new(KeyspaceId(0), PartitionId(0), b"key"));
    assert!(context::open(&secret, &key, input).is_err());
    let Ok(decoded) = Context::<u64>::decode(input) else { return false };
    let token = context::seal(&secret, &key, &decoded);
    let expected = (token.len() <= context::MAX_CONTEXT_BYTES).then_some(decoded);
    assert_eq!(context::open(&secret, &key, &token).ok(), expected);
    true
}
