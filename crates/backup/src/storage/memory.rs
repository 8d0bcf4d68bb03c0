//! Objects in memory, for tests.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use bytes::Bytes;

use super::{Object, StorageError, StorageErrorKind, unix_ms};

/// Each object with the time of its last write.
type Objects = BTreeMap<String, (Bytes, u64)>;

#[derive(Default)]
pub(super) struct Memory(Mutex<Objects>);

impl Memory {
    pub(super) fn put(&self, name: &str, data: Bytes) {
        self.objects().insert(name.to_owned(), (data, unix_ms(SystemTime::now())));
    }

    pub(super) fn get(&self, name: &str) -> Result<Bytes, StorageError> {
        let data = self.objects().get(name).map(|(data, _)| data.clone());
        data.ok_or_else(|| {
            StorageError::new(StorageErrorKind::NotFound, format!("{name} does not exist"))
        })
    }

    pub(super) fn list(&self, folder: &str) -> Vec<Object> {
        let in_folder = |(name, (data, modified_ms)): (&String, &(Bytes, u64))| {
            let (_, name) = name.rsplit_once('/').filter(|(parent, _)| *parent == folder)?;
            let size = data.len() as u64;
            Some(Object { name: name.to_owned(), size, modified_ms: *modified_ms })
        };
        self.objects().iter().filter_map(in_folder).collect()
    }

    pub(super) fn delete(&self, name: &str) {
        self.objects().remove(name);
    }

    fn objects(&self) -> MutexGuard<'_, Objects> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
