//! Write attempts stored in a record: the dots that were issued for writes that clients may retry.
//! They remain after their versions are replaced, so that a late retry finds that its write was
//! applied. Once an attempt is forgotten, a retry can no longer be confirmed, but it is not applied
//! again either.
//!
//! ```text
//! 4 | count | { id (8, BE) | timestamp (8, BE) | actor (8, BE) }, newest first | the record, of
//! another kind
//! ```

use core::cmp::Reverse;

use bytes::{BufMut, Bytes, BytesMut};
use kvorum_vclock::{Dot, Timestamp};

use super::{BadRecord, Record};
use crate::ActorId;

pub(super) const ATTEMPTED: u8 = 4;
/// Maximum number of attempts in a record.
pub(super) const MAX_ATTEMPTS: usize = 32;
/// Attempts this much older than the record's newest version are dropped.
pub(super) const ATTEMPTS_KEPT_MS: u64 = 10 * 60 * 1000;

const HEADER: usize = 2;
const ENTRY_BYTES: usize = 3 * 8;

/// The id of a retryable write, and the dot that was issued for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempted {
    /// The dot of the version that the write has created.
    pub dot: Dot<ActorId>,
    /// The id that the client has given the write.
    pub id: u64,
}

/// The offset of the inner record.
pub(super) fn body(bytes: &[u8]) -> usize {
    if bytes[0] == ATTEMPTED { HEADER + usize::from(bytes[1]) * ENTRY_BYTES } else { 0 }
}

/// Validates the list of attempts in untrusted bytes, and returns the offset of the inner record.
pub(super) fn check(bytes: &[u8]) -> Result<usize, BadRecord> {
    let truncated = BadRecord::Truncated { len: bytes.len() };
    let count = *bytes.get(1).ok_or(truncated)?;
    let start = HEADER + usize::from(count) * ENTRY_BYTES;
    match bytes.get(start) {
        None => Err(truncated),
        Some(&ATTEMPTED) => Err(BadRecord::UnknownKind { kind: ATTEMPTED }),
        Some(_) if count == 0 || usize::from(count) > MAX_ATTEMPTS => {
            Err(BadRecord::BadFlags { flags: count })
        }
        Some(_) => Ok(start),
    }
}

impl Record {
    /// The stored attempts, newest first.
    #[inline]
    pub fn attempts(&self) -> impl Iterator<Item = Attempted> + '_ {
        let entries = if self.0[0] == ATTEMPTED { &self.0[HEADER..body(&self.0)] } else { &[] };
        entries.as_chunks::<ENTRY_BYTES>().0.iter().map(|entry| {
            let word = |at: usize| {
                u64::from_be_bytes(entry[at..at + 8].try_into().expect("the slice has eight bytes"))
            };
            Attempted {
                id: word(0),
                dot: Dot { time: Timestamp::from_bits(word(8)), actor: ActorId(word(16)) },
            }
        })
    }

    /// A copy with exactly these attempts, limited to the newest by count and by age.
    pub fn remembering(&self, attempts: impl Iterator<Item = Attempted>) -> Self {
        let record = &self.0[body(&self.0)..];
        let mut kept: Vec<Attempted> = attempts.collect();
        kept.sort_unstable_by_key(|attempt| Reverse((attempt.dot, attempt.id)));
        kept.dedup();
        let newest =
            kept.first().map_or(self.dot(), |first| first.dot.max(self.dot())).time.millis();
        kept.retain(|attempt| attempt.dot.time.millis().saturating_add(ATTEMPTS_KEPT_MS) >= newest);
        kept.truncate(MAX_ATTEMPTS);
        if kept.is_empty() {
            return Self(self.0.slice_ref(record));
        }
        let mut bytes = BytesMut::with_capacity(HEADER + kept.len() * ENTRY_BYTES + record.len());
        bytes.put_u8(ATTEMPTED);
        bytes.put_u8(kept.len() as u8);
        for Attempted { dot, id } in kept {
            bytes.put_u64(id);
            bytes.put_u64(dot.time.to_bits());
            bytes.put_u64(dot.actor.0);
        }
        bytes.put_slice(record);
        Self(Bytes::from(bytes))
    }

    /// The dot that was issued for the write `id`, if the record still has it.
    pub fn attempt(&self, id: u64) -> Option<Dot<ActorId>> {
        self.attempts().find(|attempt| attempt.id == id).map(|attempt| attempt.dot)
    }
}
