//! Lets a journal read this replica's records synchronously, if the engine has them in memory.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::Cache;
use kvorum_record::{Record, StoredKey};

use super::Name;
use crate::strong::Interpreter;

/// Reads a journal's registers from this replica's storage engine.
///
/// Use it only once the replica has caught up. It then returns no stale row, because the journal
/// keeps each changed row in memory until the row is durable on this replica.
#[derive(Clone, Debug)]
pub(super) struct LocalRows {
    pub(super) name: Name,
    pub(super) interpreter: Arc<dyn Interpreter>,
}

/// [`LocalRows`] for a worker thread, which may block on the disk.
#[derive(Debug)]
struct Detached(LocalRows);

impl LocalRows {
    fn key(&self, register: &[u8]) -> StoredKey {
        StoredKey::new(self.name.1, self.name.0, register)
    }
}

impl Cache for LocalRows {
    fn get(&self, register: &[u8]) -> Option<Option<Bytes>> {
        self.interpreter.try_load(&self.key(register)).map(value_of)
    }

    fn get_summary(&self, register: &[u8]) -> Option<Option<Bytes>> {
        self.interpreter.try_load_summary(&self.key(register)).map(value_of)
    }

    fn detach(&self) -> Option<Arc<dyn Cache>> {
        Some(Arc::new(Detached(self.clone())))
    }
}

impl Cache for Detached {
    fn get(&self, register: &[u8]) -> Option<Option<Bytes>> {
        self.0.interpreter.load(&self.0.key(register)).map(value_of)
    }
}

fn value_of(record: Option<Record>) -> Option<Bytes> {
    record?.into_single_value()
}
