//! Named objects in a directory or an S3-compatible bucket. Knows nothing of the backup format.

mod directory;
mod error;
mod location;
mod memory;
mod s3;
mod temporary;
#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::directory::Directory;
pub use self::error::{StorageError, StorageErrorKind};
pub use self::location::Location;
use self::location::Place;
use self::memory::Memory;
use self::s3::Bucket;
use self::temporary::Temporary;

/// Limit on one read, so that a corrupt object cannot exhaust memory. Manifests grow with the data,
/// and buckets of version 0.1.1 may hold one of this size.
pub(crate) const MAX_OBJECT_BYTES: usize = 256 << 20;

/// How to reach a bucket. What is not set here comes from the `AWS_*` variables, and then from the
/// AWS profile. A directory needs none of it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StorageOptions {
    /// The URL of an S3-compatible server. AWS by default.
    pub endpoint: Option<String>,
    /// The bucket's region. `us-east-1` by default.
    pub region: Option<String>,
    /// A PEM file with the CAs to trust instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// Where credentials come from.
    pub credentials: Credentials,
}

/// Where the credentials for a bucket come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Credentials {
    /// The `AWS_*` variables, then `~/.aws/credentials` and `~/.aws/config`. Never the network.
    #[default]
    Auto,
    /// The machine's or the pod's role: web identity, container credentials or instance metadata.
    Instance,
}

/// An entry of [`Storage::list`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Object {
    /// The name within the folder.
    pub name: String,
    /// In bytes.
    pub size: u64,
    /// The time of the last write in Unix milliseconds, by the storage's clock.
    pub modified_ms: u64,
}

/// The objects under a [`Location`], with names such as `folder/name`. Cheap to clone.
///
/// Requests to a bucket are retried, so an error is final. A write that failed may have been
/// applied, but never in part.
#[derive(Clone)]
pub struct Storage(Backend);

#[derive(Clone)]
enum Backend {
    Directory(Directory),
    Bucket(Arc<Bucket>),
    Memory(Arc<Memory>),
    Temporary(Temporary),
}

impl Storage {
    /// Reads the settings for `location`. Makes no connection, and creates nothing.
    ///
    /// # Errors
    ///
    /// If a setting is invalid, or a bucket has no credentials.
    pub fn open(location: &Location, options: &StorageOptions) -> Result<Self, StorageError> {
        Self::open_in(location, options, &|name| std::env::var(name).ok())
    }

    pub(crate) fn open_in(
        location: &Location,
        options: &StorageOptions,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, StorageError> {
        Ok(Self(match location.place() {
            Place::Directory(path) => Backend::Directory(Directory::open(path)?),
            Place::Bucket(path) => {
                Backend::Bucket(Arc::new(Bucket::open(path, options, variable)?))
            }
        }))
    }

    /// An empty storage in memory.
    pub fn in_memory() -> Self {
        Self(Backend::Memory(Arc::default()))
    }

    /// Space for a sort. It supports only [`Self::put`] and [`Self::get_range`].
    pub(crate) fn temporary() -> Result<Self, StorageError> {
        Ok(Self(Backend::Temporary(Temporary::new()?)))
    }

    /// Lets a command that only reads report a mistyped directory, which would look empty.
    ///
    /// # Errors
    ///
    /// If the location is a directory that does not exist. A missing bucket fails every request.
    pub async fn require_existing(&self) -> Result<(), StorageError> {
        match &self.0 {
            Backend::Directory(directory) => directory.require_existing().await,
            Backend::Bucket(_) | Backend::Memory(_) | Backend::Temporary(_) => Ok(()),
        }
    }

    /// Creates or replaces an object, atomically and durably.
    ///
    /// # Errors
    ///
    /// If the storage is full, refuses the write or cannot be reached.
    pub async fn put(&self, name: &str, data: Bytes) -> Result<(), StorageError> {
        check_name(name)?;
        match &self.0 {
            Backend::Directory(directory) => directory.put(name, data).await,
            Backend::Bucket(bucket) => bucket.put(name, data).await,
            Backend::Temporary(file) => file.put(name.into(), data).await,
            Backend::Memory(memory) => {
                memory.put(name, data);
                Ok(())
            }
        }
    }

    /// Reads a whole object.
    ///
    /// # Errors
    ///
    /// If the object is missing ([`StorageError::is_not_found`]), exceeds 256 MiB, or cannot be
    /// read.
    pub async fn get(&self, name: &str) -> Result<Bytes, StorageError> {
        check_name(name)?;
        match &self.0 {
            Backend::Directory(directory) => directory.get_range(name, 0..u64::MAX).await,
            Backend::Bucket(bucket) => bucket.get(name).await,
            Backend::Temporary(_) => unreachable!("a sort only writes packs and reads blocks"),
            Backend::Memory(memory) => memory.get(name),
        }
    }

    /// Reads the part of `range` that lies within an object. The result may come from a cache, so
    /// this is for objects that no other process replaces.
    ///
    /// # Errors
    ///
    /// As for [`Storage::get`].
    pub async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes, StorageError> {
        check_name(name)?;
        match &self.0 {
            Backend::Directory(directory) => directory.get_range(name, range).await,
            Backend::Bucket(bucket) => bucket.get_range(name, range).await,
            Backend::Temporary(file) => file.get_range(name.into(), range).await,
            Backend::Memory(memory) => Ok(copy_range(&memory.get(name)?, &range)),
        }
    }

    /// Whether an object exists.
    ///
    /// # Errors
    ///
    /// If the storage refuses the request or cannot be reached.
    pub async fn exists(&self, name: &str) -> Result<bool, StorageError> {
        check_name(name)?;
        match &self.0 {
            Backend::Directory(directory) => directory.exists(name).await,
            Backend::Bucket(bucket) => bucket.exists(name).await,
            Backend::Temporary(_) => unreachable!("a sort only writes packs and reads blocks"),
            Backend::Memory(memory) => Ok(memory.get(name).is_ok()),
        }
    }

    /// The objects directly in `folder`, sorted by name. A missing folder is empty. A bucket is
    /// listed at least twice, so that one wrong response cannot hide an object.
    ///
    /// # Errors
    ///
    /// If the storage refuses the request, cannot be reached, or lists only a part of the folder.
    pub async fn list(&self, folder: &str) -> Result<Vec<Object>, StorageError> {
        let folder = folder.trim_end_matches('/');
        check_name(folder)?;
        let mut objects = match &self.0 {
            Backend::Directory(directory) => directory.list(folder).await?,
            Backend::Bucket(bucket) => bucket.list(folder).await?,
            Backend::Temporary(_) => unreachable!("a sort only writes packs and reads blocks"),
            Backend::Memory(memory) => memory.list(folder),
        };
        objects.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(objects)
    }

    /// Deletes an object, if it exists.
    ///
    /// # Errors
    ///
    /// If the storage refuses the request or cannot be reached.
    pub async fn delete(&self, name: &str) -> Result<(), StorageError> {
        check_name(name)?;
        match &self.0 {
            Backend::Directory(directory) => directory.delete(name).await,
            Backend::Bucket(bucket) => bucket.delete(name).await,
            Backend::Temporary(_) => unreachable!("a sort only writes packs and reads blocks"),
            Backend::Memory(memory) => {
                memory.delete(name);
                Ok(())
            }
        }
    }

    /// Removes the temporary files that killed writes left in a directory, if they are at least
    /// `older_than` old. Returns their size in bytes.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read, or a file cannot be removed.
    pub(crate) async fn clear_temporary(&self, older_than: Duration) -> Result<u64, StorageError> {
        match &self.0 {
            Backend::Directory(directory) => directory.clear_temporary(older_than).await,
            Backend::Bucket(_) | Backend::Memory(_) | Backend::Temporary(_) => Ok(0),
        }
    }
}

impl fmt::Display for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Backend::Directory(directory) => directory.root().display().fmt(f),
            Backend::Bucket(bucket) => bucket.path().fmt(f),
            Backend::Memory(_) => f.write_str("memory"),
            Backend::Temporary(_) => f.write_str("a temporary file"),
        }
    }
}

impl fmt::Debug for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Storage({self})")
    }
}

/// Names may come from a manifest, so they must not lead out of the location.
fn check_name(name: &str) -> Result<(), StorageError> {
    if name.split('/').all(is_valid_segment) {
        return Ok(());
    }
    Err(StorageError::new(StorageErrorKind::Other, format!("{name:?} is not a valid object name")))
}

fn is_valid_segment(segment: &str) -> bool {
    !matches!(segment, "" | "." | "..") && !segment.contains(char::is_control)
}

/// Copies, because a slice would keep the whole object in memory.
fn copy_range(object: &[u8], range: &Range<u64>) -> Bytes {
    let end = range.end.min(object.len() as u64);
    Bytes::copy_from_slice(&object[range.start.min(end) as usize..end as usize])
}

fn unix_ms(time: std::time::SystemTime) -> u64 {
    time.duration_since(std::time::UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
