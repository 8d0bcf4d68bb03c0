//! What a shard knows about the histories of its journals: their stamps, the copies that it has set
//! aside, and the disputes with other replicas. `docs/internals/histories.md` has the rules.

pub(crate) mod format;
pub(crate) mod stamps;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::Store;
use crate::message::history::Lack;
use crate::shard::context::Context;
use crate::shard::context::journals::{Name, config};
use crate::{FailureKind, RequestError};
use format::{Abandoned, Phase, StoredStamp};

#[derive(Debug, Default)]
pub(crate) struct Histories {
    /// Until the stamps are read from the store, no journal's registers are sent or received.
    pub(crate) is_loaded: bool,
    stamps: BTreeMap<Name, StoredStamp>,
    /// By id.
    abandoned: BTreeMap<u64, Abandoned>,
    /// The partitions to compare with their other replicas, and whether to alarm those.
    pub(crate) doubted: BTreeMap<PartitionId, bool>,
    pub(crate) disputes: BTreeMap<Name, Dispute>,
    /// What verification has found under the current replica set version.
    pub(crate) lacks: BTreeMap<Name, Vec<Lack>>,
    /// The journals that this node has failed to recover, as their leader.
    pub(crate) torn: BTreeMap<Name, Torn>,
    /// The journals that this node leads, and that have one side of a move or of a transaction.
    pub(crate) incomplete: BTreeSet<Name>,
    /// Whether any of this has changed since the layer `histories` last looked.
    pub(crate) has_news: bool,
}

/// A difference between copies that no majority decides.
#[derive(Debug)]
pub(crate) struct Dispute {
    pub(crate) opponents: Vec<NodeId>,
    /// Whether their histories differ, and not only some registers.
    pub(crate) is_split: bool,
}

#[derive(Debug)]
pub(crate) struct Torn {
    pub(crate) since: Duration,
    /// Repair may bring the missing entries, so the leader tries again.
    pub(crate) retry_at: Duration,
    pub(crate) accepts_gaps: bool,
}

impl Histories {
    pub(crate) fn abandoned(&self) -> &BTreeMap<u64, Abandoned> {
        &self.abandoned
    }

    /// The journals whose copies are being set aside. They take part in nothing.
    pub(crate) fn foreign(&self) -> impl Iterator<Item = Name> {
        self.abandoned.values().filter(|copy| copy.phase() < Phase::Offering).map(Abandoned::name)
    }

    pub(crate) fn is_foreign(&self, name: Name) -> bool {
        self.foreign().any(|foreign| foreign == name)
    }

    /// Has a partition's copies compared with those of all other replicas.
    pub(crate) fn doubt(&mut self, partition: PartitionId, is_alarm: bool) {
        self.has_news |= !self.doubted.contains_key(&partition);
        *self.doubted.entry(partition).or_default() |= is_alarm;
    }

    pub(crate) fn add_lack(&mut self, name: Name, lack: Lack) {
        let lacks = self.lacks.entry(name).or_default();
        lacks.retain(|known| known.peer != lack.peer);
        lacks.push(lack);
        self.doubt(name.0, true);
    }

    /// Notes that a partition is the same as a peer's.
    pub(crate) fn forget_lacks(&mut self, partition: PartitionId, peer: NodeId) {
        for (name, lacks) in &mut self.lacks {
            lacks.retain(|lack| name.0 != partition || lack.peer != peer.0);
        }
    }

    /// Why this node cannot lead a journal.
    pub(crate) fn obstacle(&self, cx: &Context, name: Name) -> Option<RequestError> {
        let why = if !self.is_loaded {
            "has not loaded the state of its journals yet; retry"
        } else if self.is_foreign(name) {
            "is setting aside a copy from another history of that keyspace; retry"
        } else if self.disputes.get(&name).is_some_and(|dispute| dispute.is_split) {
            "the replicas have different histories of that keyspace, and none has a majority; \
             start those that are down, or see `kvctl history list`"
        } else {
            return None;
        };
        Some(cx.own(RequestError::new(FailureKind::Rejected, why)))
    }
}

/// Declares this replica's copy of a journal foreign.
pub(crate) fn abandon(cx: &mut Context, store: &mut Store, name @ (partition, storage_id): Name) {
    let Some(mut stamp) = stamps::own(cx, store, name).cloned() else { return };
    stamp.floor = Default::default();
    let keyspace = cx.view().catalog.by_storage_id(storage_id);
    let copy = Abandoned {
        keyspace: keyspace.map_or_default(|keyspace| keyspace.name.to_string()),
        id: cx.draw().max(1),
        storage_id: storage_id.0,
        partition: partition.0.into(),
        row: cx.view().row_version(partition).0,
        slots: config(cx, name).slots,
        stamp,
        ..Abandoned::default()
    };
    store.histories.disputes.remove(&name);
    store.histories.lacks.remove(&name);
    let id = copy.id;
    store.histories.abandoned.insert(id, copy);
    update_copy(cx, store, id, |_| {});
}

/// Changes and stores the description of an abandoned copy, if it exists.
pub(crate) fn update_copy(
    cx: &mut Context,
    store: &mut Store,
    id: u64,
    change: impl FnOnce(&mut Abandoned),
) {
    let Some(copy) = store.histories.abandoned.get_mut(&id) else { return };
    change(copy);
    let copy = copy.clone();
    store.histories.has_news = true;
    format::put(cx, store, &copy.key(), &copy);
}

/// Removes the description of a copy whose registers are deleted.
pub(crate) fn forget_copy(cx: &mut Context, store: &mut Store, id: u64) {
    if let Some(copy) = store.histories.abandoned.remove(&id) {
        store.histories.has_news = true;
        format::erase(cx, store, &copy.key());
    }
}
