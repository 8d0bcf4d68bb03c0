//! The records of strong keyspaces: a header, followed by an `lww` record whose timestamp is the
//! version. The ballot orders them, not the timestamp.
//!
//! ```text
//! 5 | length of the header (4, BE) | header | lww record
//! header:  ballot | type tag | lineage | receipts (`record/receipts.rs`)
//! ```

use bytes::{BufMut, Bytes};
use kvorum_register::{Ballot, Lineage};
use kvorum_vclock::Timestamp;

use super::receipts::Receipts;
use super::{BadRecord, HEADER, LWW, RECORD_OVERHEAD, Record};
use crate::entry::{Entry, PLAIN, dot_of};

pub(super) const STRONG: u8 = 5;
const PREFIX: usize = 1 + 4;

/// The history of a key that its record carries.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// The ballots of the writes that the value derives from.
    pub lineage: Lineage,
    /// The results of the latest commands.
    pub receipts: Receipts,
}

/// The offset of the inner record.
pub(super) fn body(bytes: &[u8]) -> usize {
    PREFIX + u32::from_be_bytes([bytes[1], bytes[2], bytes[3], bytes[4]]) as usize
}

/// Validates the header in untrusted bytes, and returns the offset of the inner record.
pub(super) fn check(bytes: &[u8]) -> Result<usize, BadRecord> {
    let truncated = BadRecord::Truncated { len: bytes.len() };
    let start = bytes.get(..PREFIX).map(body).ok_or(truncated)?;
    match *bytes.get(start).ok_or(truncated)? {
        LWW => {}
        kind => return Err(BadRecord::UnknownKind { kind }),
    }
    let receipts = split(&bytes[PREFIX..start]).map(|(.., receipts)| receipts);
    receipts.filter(|it| Receipts::are_valid(it)).map(|_| start).ok_or(truncated)
}

/// Splits a header into the ballot, the type tag, the lineage and the encoded receipts.
fn split(mut header: &[u8]) -> Option<(Ballot, u8, Lineage, &[u8])> {
    let (ballot, tag) = (Ballot::decode(&mut header)?, *header.split_off_first()?);
    Some((ballot, tag, Lineage::decode(&mut header)?, header))
}

impl Record {
    /// Creates a strong record; without an entry, a tombstone.
    pub fn strong(
        ballot: Ballot,
        history: &History,
        version: Timestamp,
        entry: Option<&Entry>,
    ) -> Self {
        const USUAL_HEADER: usize = 48;
        let value = entry.map(|entry| &entry.value[..]);
        let room = USUAL_HEADER + history.receipts.bytes() + RECORD_OVERHEAD;
        let mut bytes = Vec::with_capacity(room + value.map_or(0, <[u8]>::len));
        bytes.put_slice(&[STRONG, 0, 0, 0, 0]);
        ballot.encode(&mut bytes);
        bytes.push(entry.map_or(0, |entry| entry.tag));
        history.lineage.encode(&mut bytes);
        history.receipts.encode(&mut bytes);
        let length = u32::try_from(bytes.len() - PREFIX).expect("receipts are bounded");
        bytes[1..PREFIX].copy_from_slice(&length.to_be_bytes());
        super::put_lww(&mut bytes, dot_of(version), value, entry.and_then(|it| it.expires_at_ms));
        debug_assert!(bytes.len() >= body(&bytes) + HEADER);
        Self(Bytes::from(bytes))
    }

    /// Whether this is a record of a strong keyspace.
    #[must_use]
    #[inline]
    pub fn is_strong(&self) -> bool {
        self.0[0] == STRONG
    }

    /// Whether this may be a journal's row whose value has pages. It costs a few instructions.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn may_be_root(&self) -> bool {
        self.is_strong() && kvorum_journal::Row::may_have_extent(&self.0[body(&self.0) + HEADER..])
    }

    /// For an encoded record that holds a journal's row: the same record with the
    /// [summary](kvorum_journal::Row::summary) of that row. It does not read the row's value.
    #[must_use]
    pub fn summary_of_row(encoded: &[u8]) -> Option<Vec<u8>> {
        if encoded.first() != Some(&STRONG) {
            return None;
        }
        let start = check(encoded).ok()?;
        let (head, row) = encoded.split_at_checked(start + HEADER)?;
        // A row's record has no flags: it is no tombstone, and its expiry is within the row.
        if head[start + 1] != 0 {
            return None;
        }
        Some([head, &kvorum_journal::Row::summary(row)?].concat())
    }

    /// The ballot of a strong record.
    #[must_use]
    #[inline]
    pub fn ballot(&self) -> Option<Ballot> {
        Ballot::decode(&mut self.header()?)
    }

    /// The encoded ballot of a strong record.
    #[inline]
    pub(super) fn ballot_bytes(&self) -> Option<&[u8]> {
        let header = self.header()?;
        let mut rest = header;
        Ballot::decode(&mut rest)?;
        Some(&header[..header.len() - rest.len()])
    }

    /// The value of a strong or `lww` record, even if it has expired.
    #[must_use]
    #[inline]
    pub fn entry(&self) -> Option<Entry> {
        let version = self.versions().next().filter(|_| !self.is_causal())?;
        Some(Entry { value: version.value?, tag: self.tag(), expires_at_ms: version.expires_at_ms })
    }

    /// The type tag of the value; 0 for plain bytes, and outside strong keyspaces.
    #[must_use]
    #[inline]
    pub fn tag(&self) -> u8 {
        let after_ballot =
            |mut header: &[u8]| Ballot::decode(&mut header).and(header.first().copied());
        self.header().and_then(after_ballot).unwrap_or(PLAIN)
    }

    /// The version of a strong record, as `Condition::Version` takes it.
    #[must_use]
    #[inline]
    pub fn version(&self) -> u64 {
        self.time().to_bits()
    }

    /// The history of a strong record.
    #[inline]
    pub fn history(&self) -> Option<History> {
        let (.., lineage, receipts) = split(self.header()?)?;
        Some(History { lineage, receipts: Receipts::decode(receipts)? })
    }

    /// The time of the newest receipt of a strong record.
    pub(super) fn newest_receipt(&self) -> Option<Timestamp> {
        split(self.header()?).and_then(|(.., receipts)| Receipts::newest(receipts))
    }

    fn header(&self) -> Option<&[u8]> {
        self.is_strong().then(|| &self.0[PREFIX..body(&self.0)])
    }
}
