//! Encodes an index for a clean stop.

use bytes::{Buf, BufMut, Bytes};
use kvorum_record::{KeyspaceId, StoredKey, put_bytes, take_bytes};

use super::{Index, Tally};

impl Index {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u64(self.clean_up_to);
        for list in [&self.purges, &self.strong_values] {
            out.put_u32(list.keys.len() as u32);
            for (due_ms, key) in &list.keys {
                put_bytes(&mut out, key.as_bytes());
                out.put_u64(*due_ms);
            }
            out.put_u32(list.unlisted_ms.len() as u32);
            for (keyspace, due_ms) in &list.unlisted_ms {
                out.put_u32(keyspace.0);
                out.put_u64(*due_ms);
            }
        }
        for (keyspace, tally) in &self.keyspaces {
            out.put_u32(keyspace.0);
            out.put_u64(tally.tombstones);
            out.put_u64(tally.expiring);
        }
        out
    }

    pub(crate) fn decode(mut input: Bytes) -> Option<Self> {
        let mut index = Self { clean_up_to: input.try_get_u64().ok()?, ..Self::default() };
        for list in [&mut index.purges, &mut index.strong_values] {
            for _ in 0..input.try_get_u32().ok()? {
                let key = StoredKey::parse(take_bytes(&mut input)?).ok()?;
                list.insert(&key, input.try_get_u64().ok()?, usize::MAX);
            }
            for _ in 0..input.try_get_u32().ok()? {
                let keyspace = KeyspaceId(input.try_get_u32().ok()?);
                list.unlisted_ms.insert(keyspace, input.try_get_u64().ok()?);
            }
        }
        while let Ok(keyspace) = input.try_get_u32() {
            let tombstones = input.try_get_u64().ok()?;
            let tally = Tally { tombstones, expiring: input.try_get_u64().ok()? };
            index.keyspaces.insert(KeyspaceId(keyspace), tally);
        }
        Some(index)
    }
}
