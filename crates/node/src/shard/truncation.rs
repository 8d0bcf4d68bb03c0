//! Requests that race with a truncation. Nodes learn of a keyspace's new storage id at different
//! times, which is handled like a replica set change (`replica_sets.rs`):
//!
//! - A replica that has retired a request's storage id responds with `RowChanged`, and so never
//!   serves the old data. One that does not know the id yet parks the request.
//! - A coordinator that learns of the truncation starts its requests again under the new id. What a
//!   write had stored under the old id is gone, so it still takes effect only once.

use core::cmp::Ordering;

use super::{Common, Shard};
use crate::{Catalog, Failure, FailureKind, KeyspaceId, Message};

impl Shard {
    /// Restarts or fails the operations whose storage id has been retired since `before`.
    pub(super) fn leave_retired_ids(&mut self, before: &Catalog) {
        for op in self.ops.iter_mut().map(|(op, _)| op).collect::<Vec<_>>() {
            self.dispatch(op, |it, common| {
                let keyspace = it.storage_id().and_then(|id| before.by_storage_id(id));
                let Some(keyspace) = keyspace else { return };
                let successor = common.storage_id(keyspace.id);
                if successor.as_ref().ok() != it.storage_id().as_ref() {
                    it.on_retired(common, successor);
                }
            });
        }
    }
}

impl Common {
    /// The storage id for a client's request to a keyspace.
    ///
    /// # Errors
    /// The keyspace does not exist in this node's catalog.
    pub(super) fn storage_id(&self, keyspace: KeyspaceId) -> Result<KeyspaceId, Failure> {
        self.view.catalog.storage_id(keyspace).ok_or_else(|| self.no_keyspace(keyspace))
    }

    /// Checks that a storage id is live in this node's catalog.
    pub(super) fn admit_keyspace(&self, id: KeyspaceId) -> Result<(), Failure> {
        self.view.catalog.by_storage_id(id).map(drop).ok_or_else(|| self.no_keyspace(id))
    }

    fn no_keyspace(&self, id: KeyspaceId) -> Failure {
        let catalog = &self.view.catalog;
        if id.0 < catalog.next_id() || catalog.is_retired(id) {
            return Failure::new(FailureKind::Invalid, format!("keyspace {} was dropped", id.0));
        }
        let message = format!("{} does not know keyspace {} yet; retry", self.my_name(), id.0);
        Failure::new(FailureKind::Rejected, message)
    }

    /// Whether the storage id of a coordinator's request is older or newer than this node's.
    pub(super) fn compare_storage_id(&self, message: &Message) -> Ordering {
        let id = match message {
            Message::Write { key, .. }
            | Message::Relayed { key, .. }
            | Message::Read { key, .. } => Some(key.keyspace()),
            Message::Scan { range, fetches: false, .. } => range.place().map(|(id, _)| id),
            _ => None,
        };
        let catalog = &self.view.catalog;
        match id.filter(|id| catalog.is_from_truncation(*id)) {
            Some(id) if catalog.is_retired(id) => Ordering::Less,
            Some(id) if catalog.by_storage_id(id).is_none() => Ordering::Greater,
            _ => Ordering::Equal,
        }
    }
}
