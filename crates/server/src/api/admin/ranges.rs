//! Chooses the journals of a new keyspace with placement `range`, and reports on existing ones.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kvorum_frontend::Right;
use kvorum_journal::{Range, RangeMap};
use kvorum_node::control::ChangeErrorKind;
use kvorum_node::{ClientOperation, FailureKind, KeyspaceId, MAX_RANGE_JOURNALS, View, ViewMember};
use kvorum_ring::PartitionId;

use super::{Action, Admin, AdminError, layout_of};
use crate::api::data;

/// A range, and what is known about it. `admin.proto` describes the fields.
pub(crate) struct RangeStatus {
    pub(crate) range: Range,
    pub(crate) partition: PartitionId,
    pub(crate) leader: Option<String>,
    pub(crate) keys: Option<u64>,
    pub(crate) bytes: Option<u64>,
}

impl Admin {
    /// The ranges of a keyspace, if it exists and has placement `range`.
    pub(crate) fn range_map(&self, name: &str) -> Option<Arc<RangeMap>> {
        let catalog = &self.view().catalog;
        catalog.ranges(catalog.by_name(name)?.id).cloned()
    }

    /// Gives each range a journal of its own. If there are too few, they take turns.
    /// Each boundary must be a valid key.
    pub(crate) fn new_range_map(&self, name: &str, boundaries: BTreeSet<Bytes>) -> Arc<RangeMap> {
        let count = MAX_RANGE_JOURNALS.min(boundaries.len() + 1);
        let partitions = self.view().least_used_partitions(name, count);
        let journals = partitions.iter().map(|partition| u32::from(partition.0)).cycle();
        let starts = iter::once(Bytes::new()).chain(boundaries);
        let ranges = RangeMap::new(starts.zip(journals).collect());
        Arc::new(ranges.expect("the boundaries are valid keys in ascending order"))
    }

    /// The ranges of a keyspace in order. A journal that does not respond only lacks its figures.
    pub(crate) async fn ranges(
        &self,
        name: &str,
        timeout: Duration,
    ) -> Result<Vec<RangeStatus>, AdminError> {
        let view = self.authorize(Action::new("keyspace.ranges", Right::Monitor))?.view();
        // Before the bootstrap, a node cannot know whether the keyspace exists.
        layout_of(&view)?;
        let keyspace = data::keyspace(&view, name).map_err(|error| match error.kind {
            FailureKind::Invalid => AdminError::change(ChangeErrorKind::Missing, error.message),
            _ => error.into(),
        })?;
        let Some(map) = view.catalog.ranges(keyspace.id) else {
            return Err(AdminError::invalid(format!(
                "keyspace `{}` has placement `{}`, and only placement `range` has ranges; see \
                 `kvctl keyspace create --help`",
                keyspace.name,
                view.catalog.placement(keyspace.id)
            )));
        };
        let (keys, bytes) = tokio::join!(
            count_keys(&view, keyspace.id, timeout / 2),
            self.live_bytes(&keyspace.name, timeout / 2)
        );

        let mut ranges_of_journal = BTreeMap::new();
        for (_, journal) in map.ranges() {
            *ranges_of_journal.entry(journal).or_insert(0) += 1;
        }
        let mut ranges = Vec::new();
        for (range, journal) in map.ranges() {
            let partition = PartitionId(journal as u16);
            let leader = preferred_leader(&view, partition);
            let mut status = RangeStatus { range, partition, leader, keys: None, bytes: None };
            // A journal knows only its totals.
            if ranges_of_journal[&journal] == 1 {
                status.keys = keys.get(&partition).copied();
                status.bytes = bytes.get(&journal).copied();
            }
            ranges.push(status);
        }
        Ok(ranges)
    }

    /// The largest size that a replica reports for each journal, because some may be behind.
    async fn live_bytes(&self, keyspace: &str, timeout: Duration) -> BTreeMap<u32, u64> {
        let mut largest = BTreeMap::new();
        let Ok(Ok(disk)) = tokio::time::timeout(timeout, self.disk(None, None)).await else {
            return largest;
        };
        for journal in disk.content.nodes.iter().flat_map(|node| &node.journals) {
            if journal.keyspace == keyspace {
                let bytes = largest.entry(journal.partition).or_default();
                *bytes = journal.live.max(*bytes);
            }
        }
        largest
    }
}

async fn count_keys(
    view: &View,
    keyspace: KeyspaceId,
    timeout: Duration,
) -> BTreeMap<PartitionId, u64> {
    let storage_id = view.catalog.storage_id(keyspace).unwrap_or(keyspace);
    let count = async |partition| {
        let operation = ClientOperation::count(storage_id, partition);
        let counts = data::call_internal(keyspace, timeout, operation).await.into_counts().ok()?;
        Some((partition, counts.keys))
    };
    let requests: Vec<_> =
        view.catalog.chosen_partitions(keyspace).into_iter().map(count).collect();
    join_all(requests).await.into_iter().flatten().collect()
}

fn preferred_leader(view: &View, partition: PartitionId) -> Option<String> {
    let layout = view.layout.as_ref()?;
    for index in layout.holders(partition) {
        let member = &layout.members()[usize::from(index)];
        if view.members.get(&member.id).is_some_and(ViewMember::is_usable) {
            return Some(member.name.to_string());
        }
    }
    None
}
