//! Objects as files. The local store of `object_store` is not used, because it cannot restrict
//! permissions, and backups hold all of a cluster's data.

use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, fchown, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{MAX_OBJECT_BYTES, Object, StorageError, StorageErrorKind, unix_ms};

/// Starts the name of a file that is being written.
const TEMPORARY: &str = ".kvorum-tmp-";

#[derive(Clone)]
pub(super) struct Directory(Arc<Path>);

impl Directory {
    pub(super) fn open(root: &Path) -> Result<Self, StorageError> {
        if root.metadata().is_ok_and(|metadata| !metadata.is_dir()) {
            return Err(StorageError::usage(format!(
                "{} is not a directory; give a directory or s3://bucket/path",
                root.display()
            )));
        }
        Ok(Self(root.into()))
    }

    pub(super) fn root(&self) -> &Path {
        &self.0
    }

    pub(super) async fn require_existing(&self) -> Result<(), StorageError> {
        if blocking("read", self.0.to_path_buf(), Path::try_exists).await? {
            return Ok(());
        }
        let root = self.0.display();
        Err(StorageError::usage(format!("the directory {root} does not exist; check the path")))
    }

    pub(super) async fn put(&self, name: &str, data: Bytes) -> Result<(), StorageError> {
        let root = Arc::clone(&self.0);
        blocking("write", self.0.join(name), move |path| {
            let folder = parent(path);
            create_folder(folder, &root)?;
            // The file has mode 0600, and is removed if a step fails.
            let mut file = tempfile::Builder::new().prefix(TEMPORARY).tempfile_in(folder)?;
            inherit_owner(folder, |user, group| fchown(file.as_file(), user, group))?;
            file.as_file_mut().write_all(&data)?;
            file.as_file().sync_all()?;
            file.persist(path)?;
            sync_folder(folder)
        })
        .await
    }

    pub(super) async fn get_range(
        &self,
        name: &str,
        range: Range<u64>,
    ) -> Result<Bytes, StorageError> {
        blocking("read", self.0.join(name), move |path| {
            let mut file = File::open(path)?;
            let end = range.end.min(file.metadata()?.len());
            let start = range.start.min(end);
            if end - start > MAX_OBJECT_BYTES as u64 {
                return Err(ErrorKind::FileTooLarge.into());
            }
            let mut data = Vec::new();
            data.try_reserve_exact((end - start) as usize)?;
            file.seek(SeekFrom::Start(start))?;
            file.take(end - start).read_to_end(&mut data)?;
            Ok(data.into())
        })
        .await
    }

    pub(super) async fn exists(&self, name: &str) -> Result<bool, StorageError> {
        blocking("read", self.0.join(name), Path::try_exists).await
    }

    pub(super) async fn list(&self, folder: &str) -> Result<Vec<Object>, StorageError> {
        blocking("list", self.0.join(folder), |folder| {
            let mut objects = Vec::new();
            for (name, metadata) in entries(folder)? {
                if !metadata.is_dir() && !name.starts_with(TEMPORARY) {
                    let modified_ms = unix_ms(metadata.modified()?);
                    objects.push(Object { name, size: metadata.len(), modified_ms });
                }
            }
            Ok(objects)
        })
        .await
    }

    /// Durable, so that a crash cannot bring back a manifest whose packs were deleted after it.
    pub(super) async fn delete(&self, name: &str) -> Result<(), StorageError> {
        blocking("delete", self.0.join(name), |path| {
            if_present(fs::remove_file(path))?.map_or(Ok(()), |()| sync_folder(parent(path)))
        })
        .await
    }

    pub(super) async fn clear_temporary(&self, older_than: Duration) -> Result<u64, StorageError> {
        blocking("remove temporary files from", self.0.to_path_buf(), move |root| {
            let mut bytes = clear_folder(root, older_than)?;
            for (name, metadata) in entries(root)? {
                if metadata.is_dir() {
                    bytes += match clear_folder(&root.join(name), older_than) {
                        // Someone else's folder, such as `lost+found`.
                        Err(error) if error.kind() == ErrorKind::PermissionDenied => 0,
                        cleared => cleared?,
                    };
                }
            }
            Ok(bytes)
        })
        .await
    }
}

async fn blocking<T: Send + 'static>(
    action: &'static str,
    path: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, StorageError> {
    let target = path.clone();
    let outcome = tokio::task::spawn_blocking(move || work(&target)).await;
    outcome
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(|error| explain(action, &path, &error))
}

fn explain(action: &str, path: &Path, error: &io::Error) -> StorageError {
    use StorageErrorKind as Kind;
    let (kind, reason) = match error.kind() {
        ErrorKind::NotFound if action == "read" => (Kind::NotFound, "it does not exist".into()),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            (Kind::Other, "the disk is full; free some space or prune old backups".into())
        }
        ErrorKind::PermissionDenied => (Kind::Denied, denial(path)),
        ErrorKind::FileTooLarge if action == "read" => {
            (Kind::TooLarge, format!("it exceeds {} MiB", MAX_OBJECT_BYTES >> 20))
        }
        ErrorKind::NotADirectory => (Kind::Usage, "a part of the path is not a directory".into()),
        _ => (Kind::Other, error.to_string()),
    };
    StorageError::new(kind, format!("cannot {action} {}: {reason}", path.display()))
}

/// Names the owner of the innermost visible part of `path`, which may not be the location's.
fn denial(path: &Path) -> String {
    let visible = path.ancestors().find_map(|part| Some((part, part.metadata().ok()?)));
    let Some((part, metadata)) = visible else {
        return "permission denied; run as the directory's owner".to_owned();
    };
    format!(
        "permission denied; {} has the owner {} and mode {:o}. Run as that user, or correct the \
         location with `chown -R` or `chmod`",
        part.display(),
        metadata.uid(),
        metadata.mode() & 0o777
    )
}

/// Gives a new entry the owner of its folder, whom a run as root would otherwise lock out.
fn inherit_owner(
    folder: &Path,
    chown: impl FnOnce(Option<u32>, Option<u32>) -> io::Result<()>,
) -> io::Result<()> {
    let folder = folder.metadata()?;
    if folder.uid() != 0 {
        // Only root may give files away, and not on every file system. The backup is valid anyway.
        let _ = chown(Some(folder.uid()), Some(folder.gid()));
    }
    Ok(())
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates `folder` and its missing parents, durably and for the owner only. A new location
/// belongs to its creator, because the owner of its parent may have no right to the data.
fn create_folder(folder: &Path, root: &Path) -> io::Result<()> {
    if folder.try_exists()? {
        return Ok(());
    }
    create_folder(parent(folder), root)?;
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
        Ok(()) if parent(folder).starts_with(root) => {
            inherit_owner(parent(folder), |user, group| lchown(folder, user, group))?;
        }
        _ => {}
    }
    sync_folder(parent(folder))
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    match File::open(folder)?.sync_all() {
        // Some network file systems cannot sync a directory.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported) => {
            Ok(())
        }
        synced => synced,
    }
}

/// Skips entries that vanish meanwhile, and names that are not UTF-8, which are not ours. A link
/// whose target is missing has not vanished: it may lead to a disk that is not mounted.
fn entries(folder: &Path) -> io::Result<Vec<(String, Metadata)>> {
    let Some(listing) = if_present(fs::read_dir(folder))? else {
        if folder.is_symlink() {
            return Err(io::Error::other("it is a link whose target is missing"));
        }
        return Ok(Vec::new());
    };
    let mut found = Vec::new();
    for entry in listing {
        let entry = entry?;
        let Ok(name) = entry.file_name().into_string() else { continue };
        let metadata = match if_present(fs::metadata(entry.path()))? {
            Some(metadata) => Some(metadata),
            None => if_present(fs::symlink_metadata(entry.path()))?,
        };
        if let Some(metadata) = metadata {
            found.push((name, metadata));
        }
    }
    Ok(found)
}

fn clear_folder(folder: &Path, older_than: Duration) -> io::Result<u64> {
    let mut bytes = 0;
    for (name, metadata) in entries(folder)? {
        let age = metadata.modified()?.elapsed().unwrap_or_default();
        if name.starts_with(TEMPORARY) && age >= older_than {
            bytes += if_present(fs::remove_file(folder.join(name)))?.map_or(0, |()| metadata.len());
        }
    }
    Ok(bytes)
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
