//! Whether the node is ready for clients, in the words of `/readyz` and of systemd's status.

use kvorum_cluster::DISK_LOW;

use crate::runtime::control_loop::Snapshot;
use crate::storage::disk_space::DiskSpace;

pub(crate) fn describe(snapshot: &Snapshot, disk_space: &DiskSpace) -> String {
    if !snapshot.ready {
        let why = snapshot.not_ready_because.as_deref().unwrap_or("this node is starting");
        format!("not ready: {why}")
    } else if let Some(why) = &snapshot.unreached_because {
        format!("not ready: {why}")
    } else if disk_space.is_low() {
        format!("ready for reads: {DISK_LOW}")
    } else {
        "ready".to_owned()
    }
}
