//! An in-memory disk that simulates the failures of a real one. It loses unsynced sectors and
//! directory entries, crashes in the middle of a call, returns errors, fills up, and can ignore
//! syncs. All behaviour derives from one seed, so every run is reproducible. This module implements
//! the calls; `content` models file data, `names` models directories, and `faults` schedules
//! failures.
//!
//! The model is at least as harsh as a real file system:
//!
//! - After a crash, each 512-byte sector of a file independently reverts to any state it had since
//!   the last sync. So does the file length.
//! - A crash keeps any subset of a directory's unsynced changes, except that changes to the same
//!   name persist in order. A rename is one change. Syncing a file does not make its name durable.
//! - After a failed sync, readers see either the new or the old state of each unsynced sector.
//!   Later syncs succeed without persisting that sector, until it is written again ("Can
//!   Applications Recover from fsync Failures?", Rebello et al., 2020).
//! - A call that is interrupted by a crash takes partial effect, like unsynced data. An interrupted
//!   sync may have completed.
//! - Reads are never short. Used space is the sum of the file lengths. The space of a removed file
//!   is freed once the removal is durable.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Disk, DiskFile};

mod content;
mod faults;
mod file;
mod names;
pub(crate) mod random;
#[cfg(test)]
mod tests;

use content::Content;
pub use faults::{Call, Operation, SyncCall};
use faults::{Faults, Outcome};
use file::{Inode, SimFile};
use names::{DirId, Names};
use random::Random;

/// A simulated disk. Clones share the same disk.
///
/// ```
/// use std::path::Path;
/// use kvorum_lsm::disk::{Disk, sim::SimDisk};
///
/// let disk = SimDisk::new(7);
/// let file = disk.create(Path::new("note"))?;
/// file.write_all_at(&[b"kept"], 0)?;
/// file.sync()?;
/// disk.sync_dir(Path::new(""))?;
/// file.write_all_at(&[b"lost?"], 0)?;
/// let after = disk.crash(1).read(Path::new("note"))?;
/// assert!([&b"kept"[..], b"lost", b"lost?", b"kept\0"].contains(&&after[..]));
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone)]
pub struct SimDisk {
    machine: Arc<Mutex<Machine>>,
}

struct Machine {
    seed: u64,
    names: Names,
    faults: Faults,
    locks: BTreeSet<PathBuf>,
    last_inode: u64,
    /// Sum of the file lengths.
    used: Arc<AtomicU64>,
    /// The sync that the crash interrupted, if any.
    interrupted: Option<Interrupted>,
}

enum Interrupted {
    Sync(Arc<Inode>),
    SyncDir(DirId),
}

impl SimDisk {
    /// Creates an empty disk with a root directory. The seed determines the effects of failing
    /// calls.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::with(seed, Names::default(), Arc::default(), 0)
    }

    fn with(seed: u64, names: Names, used: Arc<AtomicU64>, last_inode: u64) -> Self {
        let machine = Machine {
            seed,
            names,
            faults: Faults::none(seed),
            locks: BTreeSet::new(),
            last_inode,
            used,
            interrupted: None,
        };
        Self { machine: Arc::new(Mutex::new(machine)) }
    }

    /// Returns the number of mutating calls so far. These are numbered from 1; other calls have no
    /// number. See [`Operation::changes_something`].
    #[must_use]
    pub fn calls(&self) -> u64 {
        self.machine().faults.calls
    }

    /// Returns the number of bytes written, including by failed calls.
    #[must_use]
    pub fn bytes_written(&self) -> u64 {
        self.machine().faults.bytes_written
    }

    /// Returns the number of file and directory syncs.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.machine().faults.syncs
    }

    /// Returns the sum of the file lengths in bytes.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.machine().used.load(Ordering::Relaxed)
    }

    /// Schedules a crash during the call with this number, or during the next call if that number
    /// has passed. That call and all later ones fail.
    pub fn crash_at(&self, number: u64) {
        self.machine().faults.crash_at = Some(number);
    }

    /// Whether the machine has crashed.
    #[must_use]
    pub fn crashed(&self) -> bool {
        self.machine().faults.crashed
    }

    /// Returns a possible state of the disk after the scheduled crash, or after a crash right now.
    /// The seed determines which state. The new disk has no faults, and all its data is durable.
    /// The original disk is unchanged.
    #[must_use]
    pub fn crash(&self, seed: u64) -> Self {
        let machine = self.machine();
        let seed = machine.seed ^ seed.rotate_left(32);
        let mut random = Random::new(seed, 0);
        // An interrupted sync may have completed without returning.
        let interrupted = machine.interrupted.as_ref().filter(|_| random.coin());
        let mut names = machine.names.clone();
        if let Some(Interrupted::SyncDir(dir)) = interrupted {
            names.sync(*dir);
        }
        let used = Arc::default();
        let names = names.survivors(&mut random, |inode| {
            let mut content = inode.body().content.clone();
            if matches!(interrupted, Some(Interrupted::Sync(synced)) if synced.id == inode.id) {
                content.sync();
            }
            // Each file has its own random stream, so its fate is independent of the others. Inode
            // The ids start at 1.
            let survivor = content.survivor(&mut Random::new(seed, inode.id));
            Inode::new(inode.id, survivor, inode.body().path.clone(), &used)
        });
        Self::with(seed, names, used, machine.last_inode)
    }

    /// Makes `operation` fail once, after `after` more successful calls. A failed write is partly
    /// applied, and a failed sync loses data as described in the module documentation.
    pub fn fail(&self, operation: Operation, after: u64, kind: io::ErrorKind) {
        self.machine().faults.failures.push((operation, after, kind));
    }

    /// Makes the disk full ([`io::ErrorKind::StorageFull`]) once files have grown by another
    /// `bytes`. Writes within a file's current length, including preallocated space, still succeed.
    pub fn fill_after(&self, bytes: u64) {
        let mut machine = self.machine();
        machine.faults.capacity = machine.used.load(Ordering::Relaxed).saturating_add(bytes);
    }

    /// Removes the capacity limit.
    pub fn make_room(&self) {
        self.machine().faults.capacity = u64::MAX;
    }

    /// Makes the syncs that match `filter` succeed without effect. Use this to check that a test
    /// detects a missing sync.
    pub fn ignore_syncs(&self, filter: impl Fn(&SyncCall<'_>) -> bool + Send + Sync + 'static) {
        self.machine().faults.ignored = Some(Box::new(filter));
    }

    /// Flips one bit of a file, both on the medium and in the page cache.
    ///
    /// # Errors
    /// Fails if the file does not exist.
    ///
    /// # Panics
    /// Panics if the bit is outside the file.
    pub fn flip_bit(&self, path: &Path, offset: u64, bit: u8) -> io::Result<()> {
        self.machine().names.file(path)?.body().content.flip(offset, bit);
        Ok(())
    }

    /// Returns the contents of a file, bypassing fault injection.
    ///
    /// # Errors
    /// Fails if the file does not exist.
    pub fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let machine = self.machine();
        let body = machine.names.file(path)?.body();
        let mut bytes =
            vec![0; usize::try_from(body.content.len()).map_err(|_| io::ErrorKind::FileTooLarge)?];
        body.content.read(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Starts recording all calls.
    pub fn record_calls(&self) {
        self.machine().faults.log.get_or_insert_default();
    }

    /// Returns the calls made since [`Self::record_calls`].
    #[must_use]
    pub fn recorded_calls(&self) -> Vec<Call> {
        self.machine().faults.log.clone().unwrap_or_default()
    }

    fn machine(&self) -> MutexGuard<'_, Machine> {
        self.machine.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn handle(&self, inode: Arc<Inode>) -> Arc<dyn DiskFile> {
        Arc::new(SimFile::new(self.clone(), inode))
    }

    /// Runs a directory operation, which either applies fully or fails. An interrupted one is
    /// applied but left unsynced.
    fn name_call<T>(
        &self,
        operation: Operation,
        path: &Path,
        act: impl FnOnce(&mut Machine) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut machine = self.machine();
        match machine.faults.decide(operation, path, 0, 0)? {
            Outcome::Done | Outcome::Ignored => act(&mut machine),
            Outcome::Failed(kind) => Err(kind.into()),
            Outcome::Torn => {
                act(&mut machine)?;
                Err(faults::crashed())
            }
        }
    }
}

impl Machine {
    fn create(&mut self, path: &Path) -> io::Result<Arc<Inode>> {
        self.last_inode += 1;
        let inode = Inode::new(self.last_inode, Content::default(), path.to_owned(), &self.used);
        self.names.add(path, inode.clone())?;
        Ok(inode)
    }

    /// Returns `len`, capped at the length that the free space allows the file to reach.
    fn max_len(&self, content: &Content, len: u64) -> u64 {
        let free = self.faults.capacity.saturating_sub(self.used.load(Ordering::Relaxed));
        len.min(content.len().saturating_add(free))
    }
}

impl Disk for SimDisk {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.name_call(Operation::Create, path, |machine| machine.create(path))
            .map(|inode| self.handle(inode))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.name_call(Operation::Open, path, |machine| machine.names.file(path).cloned())
            .map(|inode| self.handle(inode))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.name_call(Operation::Rename, from, |machine| {
            machine.names.rename(from, to)?;
            if let Ok(inode) = machine.names.file(to) {
                inode.body().path = to.to_owned();
            }
            Ok(())
        })
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.name_call(Operation::Link, from, |machine| {
            let inode = machine.names.file(from)?.clone();
            machine.names.add(to, inode.clone())?;
            inode.body().path = to.to_owned();
            Ok(())
        })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.name_call(Operation::Remove, path, |machine| machine.names.remove(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.name_call(Operation::CreateDir, path, |machine| machine.names.create_dir(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.name_call(Operation::List, dir, |machine| machine.names.list(dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut machine = self.machine();
        let id = machine.names.dir(dir)?;
        match machine.faults.decide(Operation::SyncDir, dir, 0, 0)? {
            Outcome::Done => machine.names.sync(id),
            Outcome::Ignored => {}
            Outcome::Failed(kind) => return Err(kind.into()),
            Outcome::Torn => {
                machine.interrupted = Some(Interrupted::SyncDir(id));
                return Err(faults::crashed());
            }
        }
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        if self.open(path).is_err() {
            self.create(path)?;
        }
        if !self.machine().locks.insert(path.to_owned()) {
            return Err(super::HeldHere::error());
        }
        Ok(Box::new(Lock { disk: self.clone(), path: path.to_owned() }))
    }
}

struct Lock {
    disk: SimDisk,
    path: PathBuf,
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.disk.machine().locks.remove(&self.path);
    }
}
