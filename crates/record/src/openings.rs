//! The openings of a store, which make its sequence numbers unambiguous.
//!
//! A store that goes back in time uses sequence numbers again. So each opening has a random id,
//! and the store records the sequence number at which it began.

use bytes::{Buf, BufMut, Bytes};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use crate::{ActorId, HINTS_KEYSPACE, Record, StoredKey};

const MAX_OPENINGS: usize = 64;

/// Another layout of the saved state needs another text, so that older files fail the checksum.
const SAVED_FORMAT: &str = "kvorum saved trees 1";
const SAVEPOINT_FORMAT: &str = "kvorum savepoint 1";

/// A sequence number of a store, in one of its openings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreSeq {
    /// The id of the opening of the store.
    pub opening: u64,
    /// The sequence number within that opening.
    pub sequence: u64,
}

impl StoreSeq {
    /// Appends the encoding to `out`.
    pub fn encode(self, out: &mut Vec<u8>) {
        out.put_u64(self.opening);
        out.put_u64(self.sequence);
    }

    /// Takes an encoding from the start of `input`; `None` if that is too short.
    pub fn decode(input: &mut Bytes) -> Option<Self> {
        Some(Self { opening: input.try_get_u64().ok()?, sequence: input.try_get_u64().ok()? })
    }
}

/// The last 64 openings of a store whose entries have sequence numbers.
#[derive(Clone, Debug)]
pub struct Openings {
    /// Where each began, newest first.
    starts: Vec<StoreSeq>,
}

impl Openings {
    /// The key under which they are stored.
    #[must_use]
    pub fn key() -> StoredKey {
        StoredKey::new(HINTS_KEYSPACE, PartitionId(0), &[6])
    }

    /// Adds an opening to the `stored` ones. `id` must be random, and `sequence` the last sequence
    /// number of the store that has just been opened.
    #[must_use]
    pub fn new(stored: Option<&Record>, id: u64, sequence: u64) -> Self {
        let mut stored =
            stored.and_then(|record| record.versions().next()?.value).unwrap_or_default();
        let mut starts = vec![StoreSeq { opening: id, sequence }];
        starts.extend(core::iter::from_fn(|| StoreSeq::decode(&mut stored)).take(MAX_OPENINGS - 1));
        Self { starts }
    }

    /// The record to store under [`Self::key`], before any other write and before a shard starts.
    #[must_use]
    pub fn record(&self) -> Record {
        let mut value = Vec::new();
        self.starts.iter().for_each(|start| start.encode(&mut value));
        Record::lww(Dot { time: Timestamp::MIN, actor: ActorId(0) }, Some(&value), None)
    }

    /// Where the current opening began.
    pub fn start(&self) -> StoreSeq {
        self.starts[0]
    }

    /// Of the writes up to `sequence` in that opening, the last that is part of this store's past.
    #[doc(hidden)]
    #[must_use]
    pub fn cap(&self, opening: u64, sequence: u64) -> u64 {
        let Some(at) = self.starts.iter().position(|start| start.opening == opening) else {
            return 0;
        };
        self.starts[..at].iter().map(|later| later.sequence).fold(sequence, u64::min)
    }

    /// Packs each shard's saved state into a file, after the store has been closed at `sequence`.
    #[must_use]
    pub fn seal(&self, sequence: u64, shards: &[Vec<u8>]) -> Vec<u8> {
        let mut file = Vec::new();
        StoreSeq { sequence, ..self.start() }.encode(&mut file);
        for shard in shards {
            put_bytes(&mut file, shard);
        }
        file.extend(blake3::derive_key(SAVED_FORMAT, &file));
        file
    }

    /// Unpacks such a file, unless it is damaged or the store has been written since. Do not use it
    /// if the store may have lost data, or with another number of shards.
    #[must_use]
    pub fn unseal(&self, file: Bytes) -> Option<Vec<Bytes>> {
        let mut file = checked(file, SAVED_FORMAT)?;
        let closed = StoreSeq::decode(&mut file)?;
        let is_current = self.starts.get(1)?.opening == closed.opening
            && self.start().sequence == closed.sequence;
        is_current.then(|| core::iter::from_fn(|| take_bytes(&mut file)).collect())
    }
}

/// The states of running shards, from which they recover after a crash.
#[derive(Clone, Debug)]
pub struct Savepoint {
    opening: u64,
    shards: Vec<(u64, Bytes)>,
}

impl Savepoint {
    /// Takes each shard's state, with the sequence number that it belongs to.
    #[must_use]
    pub fn new(openings: &Openings, shards: Vec<(u64, Bytes)>) -> Self {
        Self { opening: openings.start().opening, shards }
    }

    /// The sequence numbers whose records the store must keep for as long as this may be used.
    #[must_use]
    pub fn baselines(&self) -> Vec<u64> {
        self.shards.iter().map(|(sequence, _)| *sequence).collect()
    }

    /// Encodes it with a checksum.
    #[must_use]
    pub fn into_file(self) -> Vec<u8> {
        let mut file = self.opening.to_be_bytes().to_vec();
        for (sequence, state) in self.shards {
            file.put_u64(sequence);
            put_bytes(&mut file, &state);
        }
        file.extend(blake3::derive_key(SAVEPOINT_FORMAT, &file));
        file
    }

    /// Returns `None` if the file is damaged, or of another kind.
    #[must_use]
    pub fn from_file(file: Bytes) -> Option<Self> {
        let mut file = checked(file, SAVEPOINT_FORMAT)?;
        let opening = file.try_get_u64().ok()?;
        let next = || Some((file.try_get_u64().ok()?, take_bytes(&mut file)?));
        Some(Self { opening, shards: core::iter::from_fn(next).collect() })
    }

    /// Returns the states, if they are from the previous opening and the store still has their
    /// writes. Do not use them if it may have lost other data, or with another number of shards.
    #[must_use]
    pub fn into_states(self, openings: &Openings) -> Option<Vec<(u64, Bytes)>> {
        let is_past = |(sequence, _): &(u64, _)| *sequence <= openings.start().sequence;
        let is_previous = openings.starts.get(1)?.opening == self.opening;
        Some(self.shards).filter(|shards| is_previous && shards.iter().all(is_past))
    }
}

/// Returns a file without its checksum, if that is right.
fn checked(mut file: Bytes, format: &str) -> Option<Bytes> {
    let checksum = file.split_off(file.len().checked_sub(blake3::OUT_LEN)?);
    Some(file).filter(|file| checksum[..] == blake3::derive_key(format, file))
}

/// Appends bytes with their length.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(bytes.len() as u32);
    out.put_slice(bytes);
}

/// Takes what [`put_bytes`] has appended; `None` if `input` is too short.
pub fn take_bytes(input: &mut Bytes) -> Option<Bytes> {
    let len = input.try_get_u32().ok()? as usize;
    (len <= input.len()).then(|| input.split_to(len))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reopen(before: &Openings, id: u64, sequence: u64) -> Openings {
        Openings::new(Some(&before.record()), id, sequence)
    }

    #[test]
    fn a_savepoint_fits_only_the_next_opening_and_only_with_its_writes() {
        let first = Openings::new(None, 1, 0);
        let states = vec![(40, Bytes::from("a")), (50, Bytes::from("b"))];
        let file = Bytes::from(Savepoint::new(&first, states.clone()).into_file());
        let load = |openings| Savepoint::from_file(file.clone())?.into_states(&openings);
        assert_eq!(load(reopen(&first, 2, 70)), Some(states));
        assert_eq!(load(reopen(&first, 2, 49)), None);
        assert_eq!(load(reopen(&reopen(&first, 2, 70), 3, 80)), None);
        assert!(Savepoint::from_file(file.slice(1..)).is_none());
        assert!(Savepoint::from_file(first.seal(50, &[]).into()).is_none());
    }

    #[test]
    fn a_cursor_holds_up_to_the_start_of_the_next_opening() {
        let openings = reopen(&Openings::new(None, 1, 0), 2, 50);
        let caps = [(1, 40), (1, 60), (2, 60), (3, 60)].map(|(id, at)| openings.cap(id, at));
        assert_eq!(caps, [40, 50, 60, 0]);
        let later = (3..=65).fold(openings, |before, id| reopen(&before, id, 100 + id));
        assert_eq!((later.cap(1, 40), later.cap(2, 60)), (0, 60));
    }

    #[test]
    fn saved_state_is_used_only_for_the_store_as_it_was_closed() {
        let first = Openings::new(None, 1, 0);
        let file = Bytes::from(first.seal(50, &[b"a".to_vec(), Vec::new()]));
        let second = reopen(&first, 2, 50);
        assert_eq!(second.unseal(file.clone()).unwrap(), ["a", ""]);
        for other in [reopen(&first, 2, 49), reopen(&second, 3, 50), Openings::new(None, 2, 50)] {
            assert!(other.unseal(file.clone()).is_none(), "{other:?}");
        }
        for at in 0..file.len() {
            let mut damaged = file.to_vec();
            damaged[at] ^= 1;
            assert!(second.unseal(damaged.into()).or(second.unseal(file.slice(..at))).is_none());
        }
    }
}
