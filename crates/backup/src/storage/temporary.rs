//! Packs in one file without a name, so that even a killed process leaves nothing behind.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::{StorageError, StorageErrorKind};
use crate::lock;

#[derive(Clone)]
pub(super) struct Temporary(Arc<Mutex<Packs>>);

struct Packs {
    file: File,
    offsets: BTreeMap<String, u64>,
}

impl Temporary {
    pub(super) fn new() -> Result<Self, StorageError> {
        let file = tempfile::tempfile().map_err(explain)?;
        Ok(Self(Arc::new(Mutex::new(Packs { file, offsets: BTreeMap::new() }))))
    }

    pub(super) async fn put(&self, name: String, data: Bytes) -> Result<(), StorageError> {
        self.blocking(move |packs| {
            let offset = packs.file.seek(SeekFrom::End(0))?;
            packs.offsets.insert(name, offset);
            packs.file.write_all(&data)
        })
        .await
    }

    /// The range must lie within a pack that was put.
    pub(super) async fn get_range(
        &self,
        name: String,
        range: Range<u64>,
    ) -> Result<Bytes, StorageError> {
        self.blocking(move |packs| {
            let mut data = vec![0_u8; (range.end - range.start) as usize];
            packs.file.seek(SeekFrom::Start(packs.offsets[&name] + range.start))?;
            packs.file.read_exact(&mut data)?;
            Ok(Bytes::from(data))
        })
        .await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Packs) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StorageError> {
        let packs = Arc::clone(&self.0);
        let outcome = tokio::task::spawn_blocking(move || work(&mut lock(&packs))).await;
        outcome.unwrap_or_else(|error| Err(error.into())).map_err(explain)
    }
}

fn explain(error: io::Error) -> StorageError {
    let message = format!(
        "cannot sort keys in {}: {error}; set TMPDIR to a directory with room for twice the \
         keyspace to restore, or twice the writes during a backup",
        std::env::temp_dir().display()
    );
    StorageError::new(StorageErrorKind::Other, message)
}
