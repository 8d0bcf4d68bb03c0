//! Lets a journal read this replica's records at once, if they are in memory.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::Cache;

use super::Name;
use crate::StoredKey;
use crate::strong::Interpreter;

/// Valid only once the replica has caught up. A journal keeps a row until it is durable here.
#[derive(Debug)]
pub(super) struct LocalRows {
    pub(super) name: Name,
    pub(super) interpreter: Arc<dyn Interpreter>,
}

impl Cache for LocalRows {
    fn get(&self, register: &[u8]) -> Option<Option<Bytes>> {
        let record =
            self.interpreter.try_load(&StoredKey::new(self.name.1, self.name.0, register))?;
        Some(record.and_then(|record| record.entry()).map(|entry| entry.value))
    }
}
