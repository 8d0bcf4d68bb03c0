//! One run of a node on its data directory. A process may start several runs in sequence, and a
//! late save from an earlier run must not overwrite the state of a later one.

use std::io;
use std::sync::{Arc, PoisonError};

use kvorum_control::PeerCeilings;
use kvorum_control::{SavedState, UpgradeHold};
use kvorum_record::NodeId;
use kvorum_vclock::Timestamp;

use super::{DUPLICATE_OF, DataDir, DataDirError, Identity, UPGRADE_HOLD};

/// A handle for saving state, valid until the next run starts.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    directory: Arc<DataDir>,
    number: u64,
}

impl Run {
    /// Starts a run. Saves by earlier runs fail from now on.
    pub(crate) fn start(directory: &Arc<DataDir>) -> Self {
        let mut runs = directory.runs.lock().unwrap_or_else(PoisonError::into_inner);
        *runs += 1;
        Self { directory: Arc::clone(directory), number: *runs }
    }

    pub(crate) fn save_state(&self, state: &SavedState) -> io::Result<()> {
        self.if_current(|directory| directory.save_state(state))?
    }

    pub(crate) fn save_ceilings(&self, own: Timestamp, peers: &PeerCeilings) -> io::Result<()> {
        self.if_current(|directory| {
            directory.save_ceiling(own)?;
            directory.save_peer_ceilings(peers)
        })?
    }

    pub(crate) fn save_duplicate_of(&self, member: NodeId) -> io::Result<()> {
        self.if_current(|directory| {
            directory.replace(DUPLICATE_OF, format!("{member}\n").as_bytes())
        })?
    }

    pub(crate) fn save_upgrade_hold(&self, hold: UpgradeHold) -> io::Result<()> {
        let text = format!("{}\n", hold.to_bits());
        self.if_current(|directory| directory.replace(UPGRADE_HOLD, text.as_bytes()))?
    }

    pub(crate) fn change_identity(
        &self,
        change: impl FnOnce(&mut Identity),
    ) -> Result<(), DataDirError> {
        let changed = self.if_current(|directory| directory.change_identity(change));
        let path = || self.directory.path().to_owned();
        changed.map_err(|source| DataDirError::Io { what: "write", path: path(), source })?
    }

    fn if_current<T>(&self, save: impl FnOnce(&DataDir) -> T) -> io::Result<T> {
        let runs = self.directory.runs.lock().unwrap_or_else(PoisonError::into_inner);
        if *runs != self.number {
            return Err(io::Error::other("the node has restarted since this save was requested"));
        }
        Ok(save(&self.directory))
    }
}
