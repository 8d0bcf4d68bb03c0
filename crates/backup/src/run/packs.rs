//! Collects the blocks of all partitions of one backup into packs, and uploads the packs.

use std::collections::BTreeSet;
use std::sync::Mutex;

use tokio::sync::Semaphore;

use crate::format::pack::{Block, Compressed, Pack};
use crate::id::{BackupId, PackId};
use crate::{Error, Repository, lock};

/// Limit on appends and uploads in progress, each of which may hold a full pack.
const MAX_UPLOADS: usize = 2;

/// What a block holds. Indexes have packs of their own, because every backup reads them.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Content {
    Index,
    Values,
}

#[derive(Debug)]
pub(crate) struct PackWriter {
    repository: Repository,
    pub(crate) backup: BackupId,
    state: Mutex<State>,
    uploads: Semaphore,
}

#[derive(Debug, Default)]
struct State {
    /// By [`Content`].
    open: [Option<Pack>; 2],
    next_number: u32,
    uploaded: BTreeSet<u32>,
    uploaded_bytes: u64,
}

impl Content {
    /// The size at which a block is complete, before compression. A reader holds one block of each
    /// kind for each run. Unit tests cross all boundaries with little data.
    pub(crate) fn block_bytes(self) -> usize {
        match self {
            _ if cfg!(test) => 64,
            Content::Index => 256 << 10,
            Content::Values => 1 << 20,
        }
    }

    /// The size at which a pack is complete. Its last block takes it to about 16 blocks.
    fn pack_bytes(self) -> usize {
        15 * self.block_bytes()
    }
}

impl PackWriter {
    pub(crate) fn new(repository: &Repository, backup: BackupId) -> PackWriter {
        PackWriter {
            repository: repository.clone(),
            backup,
            state: Mutex::default(),
            uploads: Semaphore::new(MAX_UPLOADS),
        }
    }

    /// Adds a block to the open pack, and uploads that if it is complete. If this fails or is
    /// cancelled, the pack may never become [stored](Self::is_stored).
    pub(crate) async fn append(&self, content: Content, bytes: &[u8]) -> Result<Block, Error> {
        let _permit = self.uploads.acquire().await;
        let compressed = Compressed::new(bytes).map_err(Error::Encoding)?;
        let (block, complete) = {
            let State { open, next_number, .. } = &mut *lock(&self.state);
            let open = &mut open[content as usize];
            let pack = open.get_or_insert_with(|| {
                *next_number += 1;
                Pack { id: PackId { backup: self.backup, number: *next_number }, bytes: Vec::new() }
            });
            let block = pack.append(self.repository.seal(), compressed).map_err(Error::Encoding)?;
            (block, open.take_if(|pack| pack.bytes.len() >= content.pack_bytes()))
        };
        self.upload(complete).await?;
        Ok(block)
    }

    /// Uploads the open packs.
    pub(crate) async fn flush(&self) -> Result<(), Error> {
        for content in [Content::Values, Content::Index] {
            let _permit = self.uploads.acquire().await;
            let pack = lock(&self.state).open[content as usize].take();
            self.upload(pack).await?;
        }
        Ok(())
    }

    /// Makes all blocks so far readable: also waits for the uploads that others have begun.
    pub(crate) async fn sync(&self) -> Result<(), Error> {
        self.flush().await?;
        let _permits = self.uploads.acquire_many(MAX_UPLOADS as u32).await;
        Ok(())
    }

    /// Whether a pack has been uploaded, by this backup or an earlier one.
    pub(crate) fn is_stored(&self, pack: PackId) -> bool {
        pack.backup != self.backup || lock(&self.state).uploaded.contains(&pack.number)
    }

    pub(crate) fn uploaded_bytes(&self) -> u64 {
        lock(&self.state).uploaded_bytes
    }

    async fn upload(&self, pack: Option<Pack>) -> Result<(), Error> {
        let Some(Pack { id, bytes }) = pack else { return Ok(()) };
        let size = bytes.len() as u64;
        self.repository.storage().put(&id.object(), bytes.into()).await?;
        let mut state = lock(&self.state);
        state.uploaded.insert(id.number);
        state.uploaded_bytes += size;
        Ok(())
    }
}
