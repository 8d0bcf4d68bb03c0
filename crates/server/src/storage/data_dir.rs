//! The data directory: its lock, the node's identity, and the small states that are replaced whole.
//!
//! ```text
//! LOCK            held while a node runs on the directory
//! identity.toml   who the node is, how often it has been started, and whether it may have lost
//!                 acknowledged writes
//! cluster.state   what the cluster has agreed on, what this node has voted for since, where the
//!                 other members were last reached
//! clock.ceiling   a time that rises as long as the node lives; an older copy of the directory has
//!                 a lower one
//! duplicate-of    only on a node that was started with a live member's name: that member's id
//! lsm/, sled/     the store, by the engine it was made with
//! ```
//!
//! A file is replaced by writing a new one beside it, syncing it, renaming it, and syncing the
//! directory: after a crash there is the old state or the new one. The binary ones carry a
//! checksum.

mod run;

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use kvorum_node::control::SavedState;
use kvorum_node::{DirectoryId, NodeId};
use kvorum_vclock::Timestamp;
use kvorum_wire::v1;
use prost::Message;
use serde::{Deserialize, Serialize};

pub(crate) use run::Run;

use crate::codec::cluster::{saved_state_from_wire, saved_state_to_wire};
use crate::storage::data_loss::Lossy;

/// The largest file that is read: several times the largest cluster state that nodes can exchange.
const MAX_FILE_BYTES: u64 = 64 << 20;
const IDENTITY: &str = "identity.toml";
const STATE: &str = "cluster.state";
const DUPLICATE_OF: &str = "duplicate-of";
/// What a start leaves behind that got no further: the identity comes first of all that tells of a
/// node. Where there is more without it, that is somebody else's, or a node that has lost it.
const BEFORE_IDENTITY: [&str; 2] = ["LOCK", "identity.toml.new"];
/// What file systems and their tools put into the root of a volume by themselves.
const OF_VOLUMES: [&str; 9] = [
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

/// 2: the cluster's state is voted on. 1: its founder decided alone.
const FORMAT: u32 = 2;
const OLDEST_FORMAT: u32 = 1;
const CHECKSUM: usize = 16;

/// Why a directory cannot be used. Each message says what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DataDirError {
    /// It cannot be created, read or written.
    /// The cause follows as its source.
    #[error("cannot {what} {path} (check the path, its permissions and the free space)")]
    Io {
        /// What was tried.
        what: &'static str,
        /// The file or directory on which it failed.
        path: PathBuf,
        /// Why it failed.
        source: io::Error,
    },
    /// A running node holds it.
    #[error(
        "the data directory {0} is in use by another kvnode; stop that one, or choose another \
         --data-dir"
    )]
    Locked(PathBuf),
    /// It holds something else: this, for example.
    #[error(
        "the directory {} is not empty and holds no Kvorum data, but `{}`; choose another \
         --data-dir, or a new directory in it",
        .0.parent().unwrap_or(.0).display(),
        .0.file_name().unwrap_or_default().display()
    )]
    Foreign(PathBuf),
    /// It holds a node's data, but not who that node is.
    #[error(
        "{0} is missing, and without it nobody knows whose data this is; \
        restore it from a copy, or start this node anew with an empty --data-dir"
    )]
    NoIdentity(PathBuf),
    /// A newer version made it.
    #[error(
        "the data directory {path} has format {format}, this version knows {FORMAT}; use a newer \
         kvnode"
    )]
    Format {
        /// The directory.
        path: PathBuf,
        /// Its format.
        format: u32,
    },
    /// A file in it is damaged.
    #[error(
        "{path} is damaged: {why}; restore it from a copy, or start this node anew with an empty \
         --data-dir"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// It was made for another engine.
    #[error(
        "the data in {path} was written with --engine {made}; run it with that, or choose another \
         --data-dir"
    )]
    Engine {
        /// The directory.
        path: PathBuf,
        /// The engine that made it.
        made: String,
    },
}

/// Who a node is.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    format: u32,
    node: String,
    /// The engine its data was written with.
    pub engine: String,
    /// How often it has been started.
    pub boot: u64,
    /// The id of its store, which the store's directory carries too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// Why it may have lost acknowledged writes, if it may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_doubt: Option<String>,
    /// Tables of its store that are damaged, and are yet to be set aside.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged: Vec<String>,
    /// The boot of the machine that the last process ran in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// What that process could lose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lossy: Option<Lossy>,
    /// It made everything durable before it ended.
    #[serde(default)]
    pub stopped_cleanly: bool,
    /// What this directory is called, for those who count its votes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// In format 1, what the founder of a cluster had decided. It is of no use any more.
    #[serde(default, skip_serializing)]
    founding: Option<toml::Value>,
}

impl Identity {
    /// Becomes another node, whose data is lost: one that was last seen in that boot.
    pub fn take_over(&mut self, node: NodeId, boot: u64) {
        (self.node, self.boot) = (node.to_string(), boot);
        self.in_doubt = Some("it took the place of a node whose data directory is lost".to_owned());
    }

    /// The node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        NodeId(u64::from_str_radix(&self.node, 16).expect("checked when it was read"))
    }

    /// What its directory is called; 0 before it was named.
    #[must_use]
    pub fn directory(&self) -> DirectoryId {
        let digits = self.directory.as_deref().unwrap_or_default();
        DirectoryId(u64::from_str_radix(digits, 16).unwrap_or(0))
    }
}

/// A locked data directory.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    /// Held for as long as this lives; the operating system lets go of it when the process ends,
    /// however it ends.
    _lock: File,
    /// Held while the identity is read and written again.
    changing_identity: Mutex<()>,
    /// How many runs of the node have begun; held while one of them saves.
    runs: Mutex<u64>,
}

impl DataDir {
    /// Opens or creates a directory and locks it.
    ///
    /// # Errors
    /// When it cannot be used, see [`DataDirError`].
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

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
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

    fn damaged(&self, name: &str, why: impl Into<String>) -> DataDirError {
        DataDirError::Damaged { path: self.path.join(name), why: why.into() }
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        replace_in(&self.path, name, bytes)
    }

    /// The identity found in the directory; none in a new one.
    ///
    /// # Errors
    /// When it is damaged or of another format.
    pub fn identity(&self) -> Result<Option<Identity>, DataDirError> {
        let name = "identity.toml";
        let Some(bytes) = self.read(name)? else { return Ok(None) };
        let text = String::from_utf8(bytes).map_err(|_| self.damaged(name, "it is not UTF-8"))?;
        let identity: Identity =
            toml::from_str(&text).map_err(|error| self.damaged(name, error.message()))?;
        if !(OLDEST_FORMAT..=FORMAT).contains(&identity.format) {
            return Err(DataDirError::Format { path: self.path.clone(), format: identity.format });
        }
        let hexadecimal = |digits: &str| u64::from_str_radix(digits, 16).is_ok();
        if !hexadecimal(&identity.node) || !identity.directory.as_deref().is_none_or(hexadecimal) {
            return Err(self.damaged(name, "an id is not hexadecimal"));
        }
        Ok(Some(identity))
    }

    /// The identity of a new node.
    #[must_use]
    pub fn new_identity(node: NodeId, engine: String) -> Identity {
        Identity {
            format: FORMAT,
            node: node.to_string(),
            engine,
            boot: 0,
            store: None,
            in_doubt: None,
            damaged: Vec::new(),
            machine: None,
            lossy: None,
            stopped_cleanly: false,
            directory: None,
            founding: None,
        }
    }

    /// Keeps an identity.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn save_identity(&self, identity: &Identity) -> Result<(), DataDirError> {
        let name = "identity.toml";
        let identity = Identity { format: FORMAT, ..identity.clone() };
        let text = toml::to_string(&identity).expect("an identity is a table of plain values");
        let text =
            format!("# Who this node is. Do not edit, and do not copy to another node.\n{text}");
        self.replace(name, text.as_bytes()).map_err(|source| DataDirError::Io {
            what: "write",
            path: self.path.join(name),
            source,
        })
    }

    /// Changes the identity on disk.
    ///
    /// # Errors
    /// When it cannot be read or written.
    pub fn change_identity(&self, change: impl FnOnce(&mut Identity)) -> Result<(), DataDirError> {
        let _whole =
            self.changing_identity.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let missing = || self.damaged("identity.toml", "it is gone");
        let mut identity = self.identity()?.ok_or_else(missing)?;
        change(&mut identity);
        self.save_identity(&identity)
    }

    /// The saved state; the empty one in a new directory.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn state(&self) -> Result<SavedState, DataDirError> {
        let name = "cluster.state";
        let Some(content) = self.checked(name)? else { return Ok(SavedState::default()) };
        let state = v1::SavedState::decode(&content[..])
            .map_err(|error| self.damaged(name, error.to_string()))?;
        saved_state_from_wire(state).map_err(|bad| self.damaged(name, bad.to_string()))
    }

    /// Whether there is a saved state.
    pub(crate) fn has_state(&self) -> bool {
        self.path.join(STATE).exists()
    }

    /// Keeps a state.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn save_state(&self, state: &SavedState) -> io::Result<()> {
        self.replace("cluster.state", &sealed(&saved_state_to_wire(state).encode_to_vec()))
    }

    /// The clock's ceiling; zero in a new directory.
    ///
    /// # Errors
    /// When it is damaged.
    pub fn ceiling(&self) -> Result<Timestamp, DataDirError> {
        let name = "clock.ceiling";
        let Some(content) = self.checked(name)? else { return Ok(Timestamp::MIN) };
        let bits = <[u8; 8]>::try_from(&content[..])
            .map_err(|_| self.damaged(name, "it is not eight bytes long"))?;
        Ok(Timestamp::from_bits(u64::from_be_bytes(bits)))
    }

    /// Keeps a ceiling.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn save_ceiling(&self, ceiling: Timestamp) -> io::Result<()> {
        self.replace("clock.ceiling", &sealed(&ceiling.to_bits().to_be_bytes()))
    }

    /// The live member whose name this node was once started with, if any.
    pub(crate) fn duplicate_of(&self) -> Result<Option<NodeId>, DataDirError> {
        let Some(bytes) = self.read(DUPLICATE_OF)? else { return Ok(None) };
        let id = u64::from_str_radix(String::from_utf8_lossy(&bytes).trim(), 16);
        let id = id.map_err(|_| self.damaged(DUPLICATE_OF, "it is not a hexadecimal id"))?;
        Ok(Some(NodeId(id)))
    }

    /// Reads a sealed file.
    fn checked(&self, name: &str) -> Result<Option<Vec<u8>>, DataDirError> {
        let Some(mut bytes) = self.read(name)? else { return Ok(None) };
        let content = bytes.split_off(CHECKSUM.min(bytes.len()));
        if bytes != checksum(&content) {
            return Err(self.damaged(name, "its checksum does not fit"));
        }
        Ok(Some(content))
    }
}

/// Something in a directory that shows that it belongs to somebody else; none in one that is new,
/// or a node's.
fn foreign_entry(path: &Path) -> io::Result<Option<OsString>> {
    let mut names =
        fs::read_dir(path)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    if names.iter().any(|name| name == IDENTITY) {
        return Ok(None);
    }
    names.sort();
    // Other stores have a file of that name too, and some of them write into it.
    let is_lock = |name: &OsString| {
        name == "LOCK" && fs::metadata(path.join(name)).is_ok_and(|lock| lock.len() > 0)
    };
    let is_known = |name: &OsString| {
        BEFORE_IDENTITY.iter().chain(&OF_VOLUMES).any(|known| name == known) && !is_lock(name)
    };
    Ok(names.into_iter().find(|name| !is_known(name)))
}

/// Replaces a file of a directory; after a crash there is the old one or the new.
pub(crate) fn replace_in(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let (path, beside) = (directory.join(name), directory.join(format!("{name}.new")));
    let mut file = create_private(&beside)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&beside, &path)?;
    File::open(directory)?.sync_all()
}

/// Creates a directory and its parents so that a power failure cannot undo it.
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
    fs::create_dir_all(directory)?;
    for parent in directory.canonicalize()?.ancestors().skip(1) {
        sync(parent).or_else(|error| match error.kind() {
            InvalidInput | PermissionDenied | ReadOnlyFilesystem | Unsupported => Ok(()),
            _ => Err(error),
        })?;
    }
    Ok(())
}

/// Creates or empties a file that nobody but the node's own user may read: `cluster.state` holds
/// the cluster's secret.
fn create_private(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).truncate(true).write(true);
    #[cfg(unix)]
    {
        use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
        let file = options.mode(0o600).open(path)?;
        // An older version may have left one behind that everybody may read.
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

fn sealed(content: &[u8]) -> Vec<u8> {
    [&checksum(content)[..], content].concat()
}

#[cfg(test)]
mod tests;
