//! The data directory: its lock, the node's identity, and small state files that are replaced
//! atomically.
//!
//! ```text
//! LOCK            held while a node runs on the directory
//! identity.toml   the node's id, its boot count, and whether it may have lost
//!                 acknowledged writes
//! cluster.state   the agreed cluster state, this node's votes since then, and the last known
//!                 addresses of the other members
//! clock.ceiling   the clock high-water mark, which rises while the node runs; an older copy of
//!                 the directory has a lower one
//! peers.ceiling   the last known marks of the other members
//! duplicate-of    only on a node that was started with a live member's name: that member's id
//! trees.cache     only after a clean stop: the Merkle trees, which can be rebuilt
//! lsm/, sled/     the store, named after its engine
//! ```
//!
//! A file is replaced by writing a temporary file, syncing it, renaming it and syncing the
//! directory, so a crash leaves either the old or the new state. Binary files have a checksum.

mod peer_ceilings;
mod run;

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use kvorum_cluster::{OLDEST_PROTOCOL, SAFE_DEFAULTS_PROTOCOL};
use kvorum_control::{SavedState, UpgradeHold};
use kvorum_record::{DirectoryId, NodeId};
use kvorum_vclock::Timestamp;
use kvorum_wire::v1;
use prost::Message;
use serde::{Deserialize, Serialize};

pub(crate) use run::Run;

use crate::codec::cluster::{saved_state_from_wire, saved_state_to_wire};
use crate::storage::data_loss::Lossy;
use crate::storage::lost_keys::LostKeys;

/// The largest file that is read: several times the largest cluster state that nodes can exchange.
const MAX_FILE_BYTES: u64 = 64 << 20;
const IDENTITY: &str = "identity.toml";
const STATE: &str = "cluster.state";
const DUPLICATE_OF: &str = "duplicate-of";
const UPGRADE_HOLD: &str = "upgrade-hold";
/// Files that an interrupted first start can leave behind. The identity is written before any other
/// node state, so other files without it are foreign or belong to a node that lost its identity.
const BEFORE_IDENTITY: [&str; 2] = ["LOCK", "identity.toml.new"];
/// Entries that file systems and their tools create in the root of a volume.
const VOLUME_ENTRIES: [&str; 9] = [
    "lost+found",
    ".snapshot",
    ".snapshots",
    ".zfs",
    ".Trash-0",
    "aquota.user",
    "aquota.group",
    "quota.user",
    "quota.group",
];

/// Format 9 marks a directory whose cluster uses peer protocol 16. Earlier builds would apply their
/// own defaults, and serve partitions that have lost all copies as empty.
const FORMAT: u32 = 9;
/// Format 8 marks a directory whose cluster uses peer protocol 15. Earlier builds would write to
/// journals without their stamps, and take a copy that is half set aside for a whole one.
const HISTORY_FORMAT: u32 = 8;
/// The format of a directory without a cluster state. Formats up to 7 belong to outdated states,
/// and stay until the switch, so that their release can open them again. In format 1 the bootstrap
/// node decided alone, and from format 2 on the cluster state is agreed by vote.
const ROLLBACK_FORMAT: u32 = 2;
const OLDEST_FORMAT: u32 = 1;
const CHECKSUM: usize = 16;

/// Why a data directory cannot be used. Each message suggests a remedy.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The directory cannot be created, read or written. The cause is the error's source.
    #[error("cannot {what} {path} (check the path, its permissions and free disk space)")]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file or directory on which it failed.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A running node holds the directory's lock.
    #[error(
        "the data directory {0} is in use by another kvnode; stop that one, or choose another \
         --data-dir"
    )]
    Locked(PathBuf),
    /// The directory holds unrelated files. The path is one of them.
    #[error(
        "the directory {} is not empty and holds no Kvorum data (found `{}`); choose another \
         --data-dir, or a new subdirectory",
        .0.parent().unwrap_or(.0).display(),
        .0.file_name().unwrap_or_default().display()
    )]
    Foreign(PathBuf),
    /// The directory holds a node's data, but no identity file.
    #[error(
        "{0} is missing, so the node that owns this data is unknown; restore it from a copy, or \
         restart this node with an empty --data-dir"
    )]
    NoIdentity(PathBuf),
    /// The directory was written by a newer version.
    #[error(
        "the data directory {path} has format {format}, but this version supports up to {FORMAT}; \
         use a newer kvnode"
    )]
    Format {
        /// The directory.
        path: PathBuf,
        /// Its format.
        format: u32,
    },
    /// A file in the directory is corrupt.
    #[error(
        "{path} is corrupt: {why}; restore it from a copy, or restart this node with an empty \
         --data-dir"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the corruption.
        why: String,
    },
    /// The data was written with another engine.
    #[error(
        "the data in {path} was written with --engine {made}; use that engine, or choose another \
         --data-dir"
    )]
    Engine {
        /// The directory.
        path: PathBuf,
        /// The engine that wrote the data.
        made: String,
    },
}

/// A node's persistent identity, stored in `identity.toml`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Identity {
    format: u32,
    node: String,
    /// The engine that the data was written with.
    pub(crate) engine: String,
    /// Number of times that the node has been started.
    pub(crate) boot: u64,
    /// The id of the store, which is also recorded in the store's directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) store: Option<String>,
    /// If the node is recovering from possible data loss, the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) in_doubt: Option<String>,
    /// Whether the store was created empty in place of a lost one, and has not finished resyncing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_blank: bool,
    /// Corrupt tables that have yet to be set aside.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) damaged: Vec<String>,
    /// The OS boot id under which the last process ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) machine: Option<String>,
    /// The kind of crash in which the last process could lose acknowledged writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lossy: Option<Lossy>,
    /// Whether the last process made all writes durable before it exited.
    #[serde(default)]
    pub(crate) stopped_cleanly: bool,
    /// The id of this directory, to which the node's votes are tied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) directory: Option<String>,
    /// The partitions in which corrupt blocks were dropped. Only in format 9.
    #[serde(default, skip_serializing_if = "LostKeys::is_empty")]
    pub(crate) lost_keys: LostKeys,
    /// The bootstrap node's decisions in format 1. No longer used.
    #[serde(default, skip_serializing)]
    founding: Option<toml::Value>,
}

impl Identity {
    /// Takes the identity of a node whose data is lost, and whose last known boot count is `boot`.
    pub(crate) fn take_over(&mut self, node: NodeId, boot: u64) {
        (self.node, self.boot) = (node.to_string(), boot);
        self.in_doubt = Some("it took the place of a node whose data directory is lost".to_owned());
        self.is_blank = true;
    }

    /// The node's id.
    #[must_use]
    pub(crate) fn node(&self) -> NodeId {
        NodeId(u64::from_str_radix(&self.node, 16).expect("checked when it was read"))
    }

    /// The id of the data directory, or 0 if it has none yet.
    #[must_use]
    pub(crate) fn directory(&self) -> DirectoryId {
        let digits = self.directory.as_deref().unwrap_or_default();
        DirectoryId(u64::from_str_radix(digits, 16).unwrap_or(0))
    }
}

/// A locked data directory.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    /// The OS releases this lock when the file is dropped or the process exits, even in a crash.
    _lock: File,
    /// Held during a read-modify-write of the identity.
    changing_identity: Mutex<()>,
    /// Number of runs that have started. Held while a run saves.
    runs: Mutex<u64>,
}

impl DataDir {
    /// Opens or creates a directory and locks it.
    ///
    /// # Errors
    /// The directory cannot be used; see [`DataDirError`].
    pub fn open(path: &Path) -> Result<Self, DataDirError> {
        let io = |what, path: &Path| {
            let path = path.to_owned();
            move |source| DataDirError::Io { what, path, source }
        };
        create_durably(path).map_err(io("create", path))?;
        if let Some(foreign) = foreign_entry(path).map_err(io("read", path))? {
            let is_a_node = path.join(STATE).is_file();
            return Err(match is_a_node {
                true => DataDirError::NoIdentity(path.join(IDENTITY)),
                false => DataDirError::Foreign(path.join(foreign)),
            });
        }
        let lock_path = path.join("LOCK");
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(&lock_path);
        let lock = lock.map_err(io("open", &lock_path))?;
        match lock.try_lock() {
            Ok(()) => {
                let (changing_identity, runs) = (Mutex::default(), Mutex::default());
                Ok(Self { path: path.to_owned(), _lock: lock, changing_identity, runs })
            }
            Err(TryLockError::WouldBlock) => Err(DataDirError::Locked(path.to_owned())),
            Err(TryLockError::Error(source)) => {
                Err(DataDirError::Io { what: "lock", path: lock_path, source })
            }
        }
    }

    /// The path of the directory.
    #[must_use]
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, DataDirError> {
        let path = self.path.join(name);
        match crate::storage::bounded_file::read(&path, MAX_FILE_BYTES) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(DataDirError::Io { what: "read", path, source }),
        }
    }

    fn corrupt_file(&self, name: &str, why: impl Into<String>) -> DataDirError {
        DataDirError::Damaged { path: self.path.join(name), why: why.into() }
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        replace_in(&self.path, name, bytes)
    }

    /// Reads the identity. Returns `None` in a new directory.
    ///
    /// # Errors
    /// The file is unreadable, corrupt or in an unsupported format.
    pub(crate) fn identity(&self) -> Result<Option<Identity>, DataDirError> {
        let name = "identity.toml";
        let Some(bytes) = self.read(name)? else { return Ok(None) };
        let text =
            String::from_utf8(bytes).map_err(|_| self.corrupt_file(name, "it is not UTF-8"))?;
        let identity: Identity =
            toml::from_str(&text).map_err(|error| self.corrupt_file(name, error.message()))?;
        if !(OLDEST_FORMAT..=FORMAT).contains(&identity.format) {
            return Err(DataDirError::Format { path: self.path.clone(), format: identity.format });
        }
        let hexadecimal = |digits: &str| u64::from_str_radix(digits, 16).is_ok();
        if !hexadecimal(&identity.node) || !identity.directory.as_deref().is_none_or(hexadecimal) {
            return Err(self.corrupt_file(name, "an id is not hexadecimal"));
        }
        Ok(Some(identity))
    }

    /// The identity of a new node.
    #[must_use]
    pub(crate) fn new_identity(node: NodeId, engine: String) -> Identity {
        Identity {
            format: ROLLBACK_FORMAT,
            node: node.to_string(),
            engine,
            boot: 0,
            store: None,
            in_doubt: None,
            is_blank: false,
            damaged: Vec::new(),
            machine: None,
            lossy: None,
            stopped_cleanly: false,
            directory: None,
            lost_keys: LostKeys::default(),
            founding: None,
        }
    }

    /// Saves an identity durably.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn save_identity(&self, identity: &Identity) -> Result<(), DataDirError> {
        let name = "identity.toml";
        // The format never decreases, even if `identity` was read before it was raised.
        let saved = self.identity().ok().flatten().map_or(0, |saved| saved.format);
        let format = identity.format.max(saved).max(ROLLBACK_FORMAT);
        // Older versions refuse a field that they do not know, which would prevent a rollback.
        let is_blank = identity.is_blank && format >= FORMAT;
        let identity = Identity { format, is_blank, ..identity.clone() };
        let text = toml::to_string(&identity).expect("an identity is a table of plain values");
        let text = format!(
            "# This node's identity. Do not edit, and do not copy to another node.\n{text}"
        );
        self.replace(name, text.as_bytes()).map_err(|source| DataDirError::Io {
            what: "write",
            path: self.path.join(name),
            source,
        })
    }

    /// Changes the identity on disk.
    ///
    /// # Errors
    /// The file cannot be read or written.
    pub(crate) fn change_identity(
        &self,
        change: impl FnOnce(&mut Identity),
    ) -> Result<(), DataDirError> {
        let _whole =
            self.changing_identity.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let missing = || self.corrupt_file("identity.toml", "it is missing");
        let mut identity = self.identity()?.ok_or_else(missing)?;
        change(&mut identity);
        self.save_identity(&identity)
    }

    /// Reads the saved cluster state, which is empty in a new directory.
    ///
    /// # Errors
    /// The file is unreadable or corrupt.
    pub(crate) fn state(&self) -> Result<SavedState, DataDirError> {
        let name = "cluster.state";
        let Some(content) = self.checked(name)? else { return Ok(SavedState::default()) };
        let state = v1::SavedState::decode(&content[..])
            .map_err(|error| self.corrupt_file(name, error.to_string()))?;
        saved_state_from_wire(state).map_err(|bad| self.corrupt_file(name, bad.to_string()))
    }

    /// Whether there is a saved state.
    pub(crate) fn has_state(&self) -> bool {
        self.path.join(STATE).exists()
    }

    /// Saves the cluster state durably.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn save_state(&self, state: &SavedState) -> io::Result<()> {
        let accepted = state.votes.as_ref().and_then(|votes| votes.acceptor().accepted());
        let states = state.cluster.iter().chain(accepted.map(|(_, cluster)| cluster));
        match states.map(|cluster| cluster.protocol).max().unwrap_or(0) {
            SAFE_DEFAULTS_PROTOCOL.. => self.raise_format(FORMAT).map_err(io::Error::other)?,
            OLDEST_PROTOCOL => self.raise_format(HISTORY_FORMAT).map_err(io::Error::other)?,
            _ => {}
        }
        self.replace("cluster.state", &with_checksum(&saved_state_to_wire(state).encode_to_vec()))
    }

    /// Whether the directory has the newest format, which keeps all earlier releases out.
    pub(crate) fn has_current_format(&self) -> Result<bool, DataDirError> {
        Ok(self.identity()?.is_some_and(|identity| identity.format >= FORMAT))
    }

    fn raise_format(&self, format: u32) -> Result<(), DataDirError> {
        match self.identity()? {
            Some(identity) if identity.format < format => {
                self.change_identity(|identity| identity.format = format)
            }
            _ => Ok(()),
        }
    }

    /// Reads the clock high-water mark, which is zero in a new directory.
    ///
    /// # Errors
    /// The file is unreadable or corrupt.
    pub(crate) fn ceiling(&self) -> Result<Timestamp, DataDirError> {
        let name = "clock.ceiling";
        let Some(content) = self.checked(name)? else { return Ok(Timestamp::MIN) };
        let bits = <[u8; 8]>::try_from(&content[..])
            .map_err(|_| self.corrupt_file(name, "it is not eight bytes long"))?;
        Ok(Timestamp::from_bits(u64::from_be_bytes(bits)))
    }

    /// Saves the clock high-water mark durably.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(crate) fn save_ceiling(&self, ceiling: Timestamp) -> io::Result<()> {
        self.replace("clock.ceiling", &with_checksum(&ceiling.to_bits().to_be_bytes()))
    }

    /// The live member whose name this node was once started with, if any.
    pub(crate) fn duplicate_of(&self) -> Result<Option<NodeId>, DataDirError> {
        let Some(bytes) = self.read(DUPLICATE_OF)? else { return Ok(None) };
        let id = u64::from_str_radix(String::from_utf8_lossy(&bytes).trim(), 16);
        let id = id.map_err(|_| self.corrupt_file(DUPLICATE_OF, "it is not a hexadecimal id"))?;
        Ok(Some(NodeId(id)))
    }

    pub(crate) fn upgrade_hold(&self) -> Result<UpgradeHold, DataDirError> {
        let Some(bytes) = self.read(UPGRADE_HOLD)? else { return Ok(UpgradeHold::default()) };
        // Anything but a number holds, so that an operator can write the file.
        Ok(UpgradeHold::from_bits(String::from_utf8_lossy(&bytes).trim().parse().unwrap_or(1)))
    }

    /// Reads a file and verifies its checksum.
    fn checked(&self, name: &str) -> Result<Option<Vec<u8>>, DataDirError> {
        let Some(mut bytes) = self.read(name)? else { return Ok(None) };
        let content = bytes.split_off(CHECKSUM.min(bytes.len()));
        if bytes != checksum(&content) {
            return Err(self.corrupt_file(name, "its checksum does not match"));
        }
        Ok(Some(content))
    }
}

/// An entry that shows that the directory is used by other software. Returns `None` for a new
/// directory or a node's.
fn foreign_entry(path: &Path) -> io::Result<Option<OsString>> {
    let mut names =
        fs::read_dir(path)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    if names.iter().any(|name| name == IDENTITY) {
        return Ok(None);
    }
    names.sort();
    // Other databases also have a `LOCK` file, and some write to it. Ours is empty.
    let is_lock = |name: &OsString| {
        name == "LOCK" && fs::metadata(path.join(name)).is_ok_and(|lock| lock.len() > 0)
    };
    let is_known = |name: &OsString| {
        BEFORE_IDENTITY.iter().chain(&VOLUME_ENTRIES).any(|known| name == known) && !is_lock(name)
    };
    Ok(names.into_iter().find(|name| !is_known(name)))
}

/// Replaces a file atomically: a crash leaves either the old or the new content.
pub(crate) fn replace_in(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let (path, beside) = (directory.join(name), directory.join(format!("{name}.new")));
    let mut file = create_private(&beside)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&beside, &path)?;
    File::open(directory)?.sync_all()
}

/// Creates a directory that only its owner can enter, and its parents, so that a power failure
/// cannot undo it. An existing directory keeps its mode.
pub(crate) fn create_durably(directory: &Path) -> std::io::Result<()> {
    create_and_sync(directory, |parent| File::open(parent)?.sync_all())
}

/// Syncs every ancestor, since another program may have created some a moment ago. One that cannot
/// be opened or synced, such as a read-only root, was not changed for this directory either.
fn create_and_sync(
    directory: &Path,
    mut sync: impl FnMut(&Path) -> std::io::Result<()>,
) -> std::io::Result<()> {
    use std::io::ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem, Unsupported};
    directory.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    for parent in directory.canonicalize()?.ancestors().skip(1) {
        sync(parent).or_else(|error| match error.kind() {
            InvalidInput | PermissionDenied | ReadOnlyFilesystem | Unsupported => Ok(()),
            _ => Err(error),
        })?;
    }
    Ok(())
}

/// Creates or truncates a file that only its owner can read, since `cluster.state` holds the
/// cluster secret.
fn create_private(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).truncate(true).write(true);
    #[cfg(unix)]
    {
        use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
        let file = options.mode(0o600).open(path)?;
        // An older version may have left a world-readable file behind.
        file.set_permissions(fs::Permissions::from_mode(0o600))?;
        Ok(file)
    }
    #[cfg(not(unix))]
    options.open(path)
}

fn checksum(content: &[u8]) -> [u8; CHECKSUM] {
    let mut sum = [0; CHECKSUM];
    sum.copy_from_slice(&blake3::hash(content).as_bytes()[..CHECKSUM]);
    sum
}

fn with_checksum(content: &[u8]) -> Vec<u8> {
    [&checksum(content)[..], content].concat()
}

#[cfg(test)]
mod tests;
