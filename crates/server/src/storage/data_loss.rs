//! Detects possible loss of acknowledged writes at startup, from the data directory and the
//! machine. The control plane separately checks the peers' records. Writes may be lost if:
//!
//! - The store does not match the identity, because its directory was deleted, is new, or was
//!   copied from elsewhere. A marker file in the store holds an id that is also in `identity.toml`.
//! - The engine is `memory`, so every process starts empty.
//! - Durability is weaker than `always` and the node did not stop cleanly. A killed process loses
//!   no data that it had passed to the OS, so this also requires a machine crash. sled is the
//!   exception: it buffers acknowledged records in the process until it flushes.
//! - Durability is weaker than `always` and the store has failed, since writes that it could not
//!   write or sync may already have been acknowledged.

use std::fs;
use std::path::Path;

use crate::storage::data_dir::{DataDirError, Identity, replace_in};
use kvorum_engine::{Durability, EngineKind};

/// The name of the marker file in the store's directory.
const MARKER: &str = "STORE-ID";
/// The file with the kernel's boot id.
const MACHINE: &str = "/proc/sys/kernel/random/boot_id";

/// The conditions under which a node starts.
pub(crate) struct StartConditions<'a> {
    pub(crate) engine: EngineKind,
    pub(crate) durability: Durability,
    /// The engine's directory.
    pub(crate) store: &'a Path,
    /// Whether the node has adopted a layout, and so may have held data.
    pub(crate) has_layout: bool,
    /// The id to assign if the store is new.
    pub(crate) new_id: u64,
    /// The OS boot id, if available.
    pub(crate) machine: Option<String>,
}

/// The OS boot id, if available.
pub(crate) fn machine() -> Option<String> {
    fs::read_to_string(MACHINE).ok().map(|id| id.trim().to_owned())
}

/// Checks whether the previous process may have lost writes, and records in the identity the facts
/// that the next start needs. Save the identity afterwards, then call [`mark_store`].
pub(crate) fn assess(identity: &mut Identity, conditions: &StartConditions<'_>) {
    let StartConditions { engine, durability, store, has_layout, new_id, machine } = conditions;
    let why = cause(identity, conditions);
    if identity.in_doubt.is_none() && *has_layout {
        identity.in_doubt = why;
    }
    match (&identity.store, marker(store)) {
        // Its user has chosen to lose all data at each restart.
        _ if *engine == EngineKind::Memory => identity.is_blank = false,
        (Some(_), None) if *has_layout && !has_files(store) => identity.is_blank = true,
        // The store that was missing has been put back.
        (Some(mine), Some(there)) if *mine != there => identity.is_blank = false,
        _ => {}
    }
    if *engine != EngineKind::Memory && marker(store) != identity.store || identity.store.is_none()
    {
        identity.store = Some(format!("{new_id:016x}"));
    }
    identity.machine.clone_from(machine);
    identity.lossy = match (engine, durability) {
        (EngineKind::Lsm, Durability::Always) => None,
        (EngineKind::Sled, Durability::Interval | Durability::Never) => Some(Lossy::Process),
        (EngineKind::Lsm | EngineKind::Sled | EngineKind::Memory, _) => Some(Lossy::Machine),
    };
    identity.stopped_cleanly = false;
}

/// The log message for a node that is recovering for this reason.
pub(crate) fn account(why: &str) -> String {
    format!(
        "recovering: {why}; this node may have lost acknowledged writes, so it serves no reads of \
         a partition until it has resynced it from the other replicas"
    )
}

/// The kind of unclean shutdown that can lose acknowledged writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Lossy {
    /// A machine crash.
    Machine,
    /// A process crash.
    Process,
    /// Any shutdown, because the store has failed.
    Failed,
}

/// Records that the store has failed, for the next start to check.
pub(crate) fn record_store_failure(identity: &mut Identity) {
    // If `lossy` is `None`, every acknowledged write was already durable.
    identity.lossy = identity.lossy.map(|_| Lossy::Failed);
}

/// Records corrupt tables. The next start sets them aside, and records the keys that this loses.
pub(crate) fn record_corrupt_tables(identity: &mut Identity, mut tables: Vec<String>) {
    tables.retain(|table| !identity.damaged.contains(table));
    identity.damaged.append(&mut tables);
}

fn cause(identity: &Identity, conditions: &StartConditions<'_>) -> Option<String> {
    let StartConditions { engine, store, machine, .. } = conditions;
    if *engine == EngineKind::Memory {
        return Some("engine memory loses all data on restart".to_owned());
    }
    match (&identity.store, marker(store)) {
        (Some(mine), Some(there)) if *mine == there => {}
        (Some(_), Some(_)) => return Some("its store is not the one that it wrote to".to_owned()),
        (Some(_), None) => return Some("its store is gone".to_owned()),
        // A store from an earlier version has no marker yet.
        (None, _) if store.is_dir() => {}
        (None, _) => return Some("its store is gone".to_owned()),
    }
    let went_down = identity.machine.is_none() || identity.machine != *machine;
    match identity.lossy {
        Some(Lossy::Failed) => Some(may_lack_writes("its store had failed")),
        Some(Lossy::Process) if !identity.stopped_cleanly => {
            Some(may_lack_writes("its process was not stopped cleanly"))
        }
        Some(Lossy::Machine) if !identity.stopped_cleanly && went_down => {
            Some(may_lack_writes("its machine went down"))
        }
        _ => None,
    }
}

fn may_lack_writes(event: &str) -> String {
    format!("{event}, which can lose the latest writes with its engine and durability")
}

fn has_files(store: &Path) -> bool {
    fs::read_dir(store).is_ok_and(|mut entries| entries.next().is_some())
}

fn marker(store: &Path) -> Option<String> {
    let id = crate::storage::bounded_file::read(&store.join(MARKER), 4 << 10).ok()?;
    Some(str::from_utf8(&id).ok()?.trim().to_owned())
}

/// Writes the identity's store id to the marker file.
///
/// # Errors
/// The marker cannot be written.
pub(crate) fn mark_store(identity: &Identity, store: &Path) -> Result<(), DataDirError> {
    let Some(id) = identity.store.as_ref().filter(|id| marker(store).as_ref() != Some(id)) else {
        return Ok(());
    };
    let io = |what| move |source| DataDirError::Io { what, path: store.to_owned(), source };
    crate::storage::data_dir::create_durably(store).map_err(io("create"))?;
    replace_in(store, MARKER, format!("{id}\n").as_bytes()).map_err(io("write"))
}

#[cfg(test)]
mod tests {
    use kvorum_record::NodeId;

    use super::*;
    use crate::storage::data_dir::DataDir;

    struct Node {
        temp: tempfile::TempDir,
        identity: Identity,
        engine: EngineKind,
        durability: Durability,
        machine: Option<String>,
    }

    impl Node {
        fn new(engine: EngineKind, durability: Durability) -> Self {
            let identity = DataDir::new_identity(NodeId(1), engine.to_string());
            let machine = Some("first".to_owned());
            Self { temp: tempfile::tempdir().unwrap(), identity, engine, durability, machine }
        }

        /// Restarts the node, and returns the recovery reason if there is one.
        fn start(&mut self, has_layout: bool, new_id: u64) -> Option<String> {
            let store = self.temp.path().join("lsm");
            let (engine, durability, machine) =
                (self.engine, self.durability, self.machine.clone());
            let conditions =
                StartConditions { engine, durability, store: &store, has_layout, new_id, machine };
            assess(&mut self.identity, &conditions);
            if engine != EngineKind::Memory {
                mark_store(&self.identity, &store).unwrap();
            }
            self.identity.in_doubt.clone()
        }
    }

    #[test]
    fn a_store_is_blank_from_its_loss_until_the_old_one_returns() {
        let mut node = Node::new(EngineKind::Lsm, Durability::Always);
        node.start(false, 1);
        assert!(!node.identity.is_blank);
        let store = node.temp.path().join("lsm");
        let unmounted = node.temp.path().join("unmounted");
        fs::rename(&store, &unmounted).unwrap();
        for new_id in [2, 3] {
            node.start(true, new_id);
            assert!(node.identity.is_blank);
        }
        fs::remove_dir_all(&store).unwrap();
        fs::rename(&unmounted, &store).unwrap();
        node.start(true, 4);
        assert!(!node.identity.is_blank);

        let mut node = Node::new(EngineKind::Memory, Durability::Always);
        node.identity.take_over(NodeId(2), 1);
        node.start(true, 1);
        assert!(!node.identity.is_blank);
    }

    #[test]
    fn an_unchanged_store_needs_no_recovery() {
        let mut node = Node::new(EngineKind::Lsm, Durability::Always);
        assert_eq!(node.start(false, 1), None);
        for new_id in 2..4 {
            node.machine = Some(format!("boot {new_id}"));
            assert_eq!(node.start(true, new_id), None);
            assert_eq!(node.identity.store.as_deref(), Some("0000000000000001"));
        }
    }

    #[test]
    fn a_missing_or_replaced_store_needs_recovery_until_cleared() {
        let mut node = Node::new(EngineKind::Lsm, Durability::Always);
        node.start(false, 1);
        let store = node.temp.path().join("lsm");
        fs::remove_dir_all(&store).unwrap();
        assert_eq!(node.start(true, 2).as_deref(), Some("its store is gone"));
        assert_eq!(
            node.start(true, 3).as_deref(),
            Some("its store is gone"),
            "the reason persists"
        );
        node.identity.in_doubt = None;
        assert_eq!(node.start(true, 4), None);
        fs::write(store.join(MARKER), "77").unwrap();
        assert_eq!(
            node.start(true, 5).as_deref(),
            Some("its store is not the one that it wrote to")
        );
    }

    #[test]
    fn nothing_is_lost_before_there_is_a_layout() {
        let mut node = Node::new(EngineKind::Lsm, Durability::Always);
        node.start(false, 1);
        fs::remove_dir_all(node.temp.path().join("lsm")).unwrap();
        assert_eq!(node.start(false, 2), None);
    }

    #[test]
    fn a_store_from_an_earlier_version_is_marked_without_recovery() {
        let mut node = Node::new(EngineKind::Lsm, Durability::Always);
        fs::create_dir(node.temp.path().join("lsm")).unwrap();
        assert_eq!(node.start(true, 9), None);
        assert_eq!(marker(&node.temp.path().join("lsm")).as_deref(), Some("0000000000000009"));
    }

    #[test]
    fn a_machine_crash_with_weak_durability_needs_recovery() {
        for (engine, durability) in [
            (EngineKind::Lsm, Durability::Interval),
            (EngineKind::Lsm, Durability::Never),
            (EngineKind::Sled, Durability::Always),
        ] {
            let mut node = Node::new(engine, durability);
            node.start(false, 1);
            assert_eq!(node.start(true, 2), None, "{engine}: only the process was killed");
            node.identity.stopped_cleanly = true;
            node.machine = Some("second".to_owned());
            assert_eq!(
                node.start(true, 3),
                None,
                "{engine}: the node was stopped cleanly before the reboot"
            );
            node.machine = Some("third".to_owned());
            assert!(node.start(true, 4).unwrap().starts_with("its machine went down"));
        }
    }

    #[test]
    fn a_process_crash_loses_unflushed_sled_writes() {
        for durability in [Durability::Interval, Durability::Never] {
            let mut node = Node::new(EngineKind::Sled, durability);
            node.start(false, 1);
            node.identity.stopped_cleanly = true;
            assert_eq!(node.start(true, 2), None, "{durability:?}: the node was stopped cleanly");
            assert!(
                node.start(true, 3).unwrap().starts_with("its process was not stopped"),
                "{durability:?}"
            );
        }
    }

    #[test]
    fn a_store_that_failed_has_lost_nothing_only_if_it_is_always_durable() {
        for durability in [Durability::Always, Durability::Interval, Durability::Never] {
            let mut node = Node::new(EngineKind::Lsm, durability);
            node.start(false, 1);
            record_store_failure(&mut node.identity);
            let is_recovering =
                node.start(true, 2).is_some_and(|why| why.starts_with("its store had failed"));
            assert_eq!(is_recovering, durability != Durability::Always, "{durability:?}");
            node.identity.in_doubt = None;
            assert_eq!(node.start(true, 3), None, "{durability:?}: the failure is over");
        }
    }

    #[test]
    fn the_previous_process_durability_applies() {
        let mut node = Node::new(EngineKind::Lsm, Durability::Never);
        node.start(false, 1);
        (node.durability, node.machine) = (Durability::Always, Some("second".to_owned()));
        assert!(node.start(true, 2).is_some());
    }

    #[test]
    fn engine_memory_recovers_after_every_restart() {
        let mut node = Node::new(EngineKind::Memory, Durability::Always);
        assert_eq!(node.start(false, 1), None);
        assert!(node.start(true, 2).unwrap().contains("loses all data"));
    }
}
