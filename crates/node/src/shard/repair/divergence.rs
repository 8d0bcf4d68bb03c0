//! Finds values below the floor that a peer has and this replica does not. Complete replicas agree
//! there, so one of them has lost a value or a delete unnoticed.

use kvorum_cluster::Divergence;
use kvorum_record::{NodeId, Record, StoredKey};
use kvorum_ring::PartitionId;

use super::Env;
use crate::shard::context::Context;
use crate::shard::store::rules::Rules;
use crate::{Rows, Situation};

/// Accompanies one fetch from zero, whose source sends only the records that differ.
#[derive(Debug)]
pub(super) struct FloorCheck {
    peer: NodeId,
    rules: Rules,
    /// The local keys that may differ, in order: they have changed since, or have garbage.
    excused: Vec<StoredKey>,
}

impl FloorCheck {
    pub(super) fn new(env: &Env<'_>, partition: PartitionId, peer: NodeId) -> Option<Self> {
        let rules = env.store.rules(env.cx, partition);
        let applies =
            rules.has_floor() && !rules.is_incomplete && env.cx.is_complete(partition, peer);
        applies.then(|| Self { peer, rules, excused: Vec::new() })
    }

    pub(super) fn add_own(&mut self, key: &StoredKey, record: &Record) {
        // A peer with a higher floor may have purged an expired sibling.
        let may_shrink =
            record.is_causal() && record.versions().any(|version| version.expires_at_ms.is_some());
        if may_shrink || !self.is_settled_value(record) {
            self.excused.push(key.detached());
        }
    }

    pub(super) fn finish(self, cx: &mut Context, now: &Rules, sent: &Rows) -> Option<Divergence> {
        // A key may have been deleted and purged meanwhile.
        if now.marks != self.rules.marks || now.strong_floor != self.rules.strong_floor {
            return None;
        }
        let mut keys = Vec::new();
        for (key, record) in sent.iter().filter(|(_, record)| self.is_settled_value(record)) {
            if self.excused.binary_search(key).is_err() {
                keys.push(key);
            } else if record.is_causal() {
                cx.situations.insert(Situation::PeerMayHavePurgedSibling);
            }
        }
        let first = keys.first()?.detached();
        Some(Divergence { peer: self.peer, keys: keys.len() as u64, first })
    }

    fn is_settled_value(&self, record: &Record) -> bool {
        self.rules.is_settled_record(record)
            && record.versions().all(|version| version.is_live(self.rules.marks.floor))
    }
}
