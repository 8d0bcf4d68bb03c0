//! The file `trees.cache`, which carries the shards' Merkle trees from a clean stop or a
//! savepoint to the next start. Without it, they are rebuilt from the store.
//!
//! The file ends with the node's boot count. An older version may change the store without
//! recording an opening or removing the file, but it does raise that count.

use std::fs::{self, File};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_record::Savepoint;

use crate::storage::bounded_file;
use crate::storage::data_dir::{DataDir, replace_in};
use crate::storage::disk_space::Reading;
use kvorum_engine::Engine;

const NAME: &str = "trees.cache";
/// The temporary file of [`replace_in`].
const PARTIAL: &str = "trees.cache.new";

/// Why a start uses no saved trees.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unusable {
    #[error("none were saved")]
    Absent,
    #[error("{NAME} is corrupt or stale")]
    Stale,
    #[error("the store has lost data")]
    LostData,
    #[error("the number of shards has changed")]
    Resharded,
    #[error("cannot read and remove {NAME}: {0}")]
    Io(#[from] io::Error),
}

/// Writes the file, unless the next start might then lack disk space.
pub(crate) fn write(data_dir: &DataDir, mut content: Vec<u8>) -> io::Result<()> {
    let directory = data_dir.path();
    if Reading::of(directory)?.free / 2 < content.len() as u64 {
        return Err(io::ErrorKind::StorageFull.into());
    }
    content.extend(boot(data_dir)?.to_be_bytes());
    replace_in(directory, NAME, &content).inspect_err(|_| {
        let _ = fs::remove_file(directory.join(PARTIAL));
    })
}

/// Reads the previous run's file, and removes it durably. Call it before opening the store, which
/// may set tables aside or drop writes.
pub(crate) fn take(data_dir: &DataDir, limit_bytes: u64) -> Result<Bytes, Unusable> {
    let directory = data_dir.path();
    let _ = fs::remove_file(directory.join(PARTIAL));
    let path = directory.join(NAME);
    if !path.try_exists()? {
        return Err(Unusable::Absent);
    }
    let read = bounded_file::read(&path, limit_bytes);
    remove(data_dir)?;
    let file = Bytes::from(read?);
    let previous_boot = boot(data_dir)?.wrapping_sub(1).to_be_bytes();
    let content = file.strip_suffix(&previous_boot).ok_or(Unusable::Stale)?;
    Ok(file.slice_ref(content))
}

fn remove(data_dir: &DataDir) -> io::Result<()> {
    match fs::remove_file(data_dir.path().join(NAME)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::open(data_dir.path())?.sync_all(),
    }
}

/// Keeps the file of a running node consistent with its engine's baselines: whichever savepoint
/// a crash may leave, the engine still has its records. All methods block.
#[derive(Default)]
pub(crate) struct Savepoints(Mutex<State>);

#[derive(Default)]
struct State {
    /// Weak, so that it does not keep the directory locked.
    data_dir: Weak<DataDir>,
    may_exist: bool,
    /// Whether a savepoint is being collected, and nothing has invalidated it.
    is_begun: bool,
}

impl Savepoints {
    pub(crate) fn new(data_dir: &Arc<DataDir>) -> Self {
        Self(Mutex::new(State { data_dir: Arc::downgrade(data_dir), ..State::default() }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Call before the first shard saves its state.
    pub(crate) fn begin(&self) {
        self.state().is_begun = true;
    }

    pub(crate) fn exists(&self) -> bool {
        self.state().may_exist
    }

    /// Replaces the file, unless [`Self::invalidate`] has come in between.
    pub(crate) fn commit(&self, engine: &dyn Engine, savepoint: Savepoint) -> io::Result<()> {
        let mut state = self.state();
        let Some(data_dir) = state.data_dir.upgrade().filter(|_| state.is_begun) else {
            return state.discard(engine);
        };
        state.may_exist = true;
        let baselines = savepoint.baselines();
        if let Err(error) = write(&data_dir, savepoint.into_file()) {
            return state.discard(engine).and(Err(error));
        }
        engine.retain_baselines(&baselines);
        Ok(())
    }

    /// Call before a change that no scan of changes shows. The baselines stay until the next
    /// attempt to save, because the shards may still be replaying their changes.
    pub(crate) fn invalidate(&self) -> Result<(), StoreError> {
        self.state().invalidate().map_err(cannot_remove)
    }

    /// Also frees the space of the old records.
    pub(crate) fn discard(&self, engine: &dyn Engine) -> Result<(), StoreError> {
        self.state().discard(engine).map_err(cannot_remove)
    }

    /// Leaves the file to the clean stop, or to the next run. The engine must be closed.
    pub(crate) fn close(&self) {
        self.state().data_dir = Weak::new();
    }
}

impl State {
    fn discard(&mut self, engine: &dyn Engine) -> io::Result<()> {
        self.invalidate()?;
        engine.retain_baselines(&[]);
        Ok(())
    }

    fn invalidate(&mut self) -> io::Result<()> {
        self.is_begun = false;
        if let Some(data_dir) = self.data_dir.upgrade().filter(|_| self.may_exist) {
            remove(&data_dir)?;
        }
        self.may_exist = false;
        Ok(())
    }
}

fn cannot_remove(error: io::Error) -> StoreError {
    StoreError::Io(format!("cannot remove {NAME}: {error}"))
}

fn boot(data_dir: &DataDir) -> io::Result<u64> {
    Ok(data_dir.identity().map_err(io::Error::other)?.map_or(0, |identity| identity.boot))
}

#[cfg(test)]
mod tests {
    use kvorum_record::NodeId;

    use super::*;

    #[test]
    fn a_discard_removes_the_savepoint_and_the_one_that_is_being_collected() {
        let temp = tempfile::tempdir().unwrap();
        let data_dir = Arc::new(DataDir::open(temp.path()).unwrap());
        let engine = kvorum_engine::MemoryEngine::default();
        let savepoint = Savepoint::new(&kvorum_record::Openings::new(None, 1, 0), Vec::new());
        let savepoints = Savepoints::new(&data_dir);
        savepoints.begin();
        savepoints.commit(&engine, savepoint.clone()).unwrap();
        assert!(temp.path().join(NAME).exists());
        savepoints.begin();
        savepoints.discard(&engine).unwrap();
        savepoints.commit(&engine, savepoint).unwrap();
        assert!(!temp.path().join(NAME).exists());
    }

    #[test]
    fn only_the_next_start_gets_the_file_and_any_start_removes_it() {
        let temp = tempfile::tempdir().unwrap();
        let data_dir = DataDir::open(temp.path()).unwrap();
        data_dir.save_identity(&DataDir::new_identity(NodeId(1), "lsm".to_owned())).unwrap();
        let take_after = |starts: u64, limit_bytes: u64| {
            write(&data_dir, b"trees".to_vec()).unwrap();
            data_dir.change_identity(|identity| identity.boot += starts).unwrap();
            let taken = take(&data_dir, limit_bytes);
            assert!(matches!(take(&data_dir, limit_bytes), Err(Unusable::Absent)));
            taken
        };
        assert_eq!(take_after(1, 100).unwrap(), "trees");
        assert!(matches!(take_after(2, 100), Err(Unusable::Stale)));
        assert!(matches!(take_after(1, 4), Err(Unusable::Io(_))));
    }
}
