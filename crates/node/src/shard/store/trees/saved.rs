//! Encodes the trees for a clean stop.

use bytes::{Buf, BufMut, Bytes};
use kvorum_merkle::Tree;
use kvorum_record::{KeyspaceId, put_bytes, take_bytes};
use kvorum_ring::PartitionId;
use kvorum_vclock::Timestamp;

use super::slots::Slot;
use super::{Trees, is_outgrown};

const MISSING: u8 = 0;
const EMPTY: u8 = 1;
const COMPLETE: u8 = 2;

impl Trees {
    /// Lists the keyspaces, and the bounds on what their trees have seen.
    pub(crate) fn save_keyspaces(&self, out: &mut Vec<u8>) {
        out.put_u64(self.overwrites.highest().to_bits());
        out.put_u32(self.slots.len() as u32);
        for keyspace in self.slots.keys() {
            out.put_u32(keyspace.0);
            out.put_u64(self.overwrites.ids_until_ms.get(keyspace).copied().unwrap_or(0));
        }
    }

    pub(crate) fn restore_keyspaces(&mut self, input: &mut Bytes) -> Option<Vec<KeyspaceId>> {
        self.overwrites.set_all(Timestamp::from_bits(input.try_get_u64().ok()?));
        let keyspaces = (0..input.try_get_u32().ok()?).map(|_| {
            let keyspace = KeyspaceId(input.try_get_u32().ok()?);
            self.overwrites.ids_until_ms.insert(keyspace, input.try_get_u64().ok()?);
            Some(keyspace)
        });
        keyspaces.collect()
    }

    /// A partition's trees in the order of the keyspaces, without those that may be wrong.
    pub(crate) fn save(&self, partition: PartitionId) -> Vec<u8> {
        let mut out = Vec::new();
        let unread: Vec<_> = self.awaiting_loads().filter(|name| name.1 == partition).collect();
        for name in self.slots.keys().map(|keyspace| (*keyspace, partition)) {
            let is_right = !unread.contains(&name) && !self.outdated.contains(&name);
            match self.tree(name).filter(|_| is_right).zip(self.secret.as_ref()) {
                None => out.put_u8(MISSING),
                Some((tree, _)) if tree.is_empty() => out.put_u8(EMPTY),
                Some((tree, secret)) => {
                    out.put_u8(COMPLETE);
                    put_bytes(&mut out, &tree.to_bytes(secret));
                }
            }
        }
        out
    }

    pub(crate) fn restore(
        &mut self,
        partition: PartitionId,
        keyspaces: &[KeyspaceId],
        mut input: Bytes,
    ) -> Option<()> {
        let index = self.index(partition);
        for keyspace in keyspaces {
            let kind = input.try_get_u8().ok()?;
            let saved = if kind == COMPLETE { take_bytes(&mut input) } else { None };
            let Some(slots) = self.slots.get_mut(keyspace) else { continue };
            if let Some(saved) = saved {
                let mut tree = Tree::from_bytes(&saved, self.secret.as_ref()?).ok()?;
                // A tree that had no room to grow would otherwise be rebuilt at its next write.
                if is_outgrown(&tree) {
                    self.finest = self.finest.min(tree.level());
                }
                tree.coarsen(self.finest);
                self.bytes += tree.heap_bytes();
                slots.set(index, Slot::Complete(tree));
            } else if kind == EMPTY {
                slots.set_empty(index);
            }
        }
        self.save_memory();
        Some(())
    }
}
