//! The file `trees.cache`, which carries the shards' Merkle trees from a clean stop to the next
//! start. It is disposable: without it, they are rebuilt from the store.
//!
//! The file ends with the node's boot count. An older version may change the store without
//! recording an opening or removing the file, but it does raise that count.

use std::fs::{self, File};
use std::io;

use bytes::Bytes;

use crate::storage::bounded_file;
use crate::storage::data_dir::{DataDir, replace_in};
use crate::storage::disk_space::Reading;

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
    fs::remove_file(path)?;
    File::open(directory)?.sync_all()?;
    let file = Bytes::from(read?);
    let previous_boot = boot(data_dir)?.wrapping_sub(1).to_be_bytes();
    let content = file.strip_suffix(&previous_boot).ok_or(Unusable::Stale)?;
    Ok(file.slice_ref(content))
}

fn boot(data_dir: &DataDir) -> io::Result<u64> {
    Ok(data_dir.identity().map_err(io::Error::other)?.map_or(0, |identity| identity.boot))
}

#[cfg(test)]
mod tests {
    use kvorum_node::NodeId;

    use super::*;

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
