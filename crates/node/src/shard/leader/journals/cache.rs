//! Lets a journal read this replica's records at once, if they are in memory.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::Cache;

use super::Name;
use crate::strong::Interpreter;
use crate::{Record, StoredKey};

/// Valid only once the replica has caught up. A journal keeps a row until it is durable here.
#[derive(Clone, Debug)]
pub(super) struct LocalRows {
    pub(super) name: Name,
    pub(super) interpreter: Arc<dyn Interpreter>,
}

/// The same records for a thread that may wait.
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
