//! Decides whether a node starts on a store whose write-ahead log has lost synced writes. The
//! engine asks while it opens, before it removes the evidence.

use std::{fs, io};

use kvorum_cluster::Layout;
use kvorum_record::NodeId;

use crate::storage::data_dir::{DataDir, DataDirError};

/// An operator creates this file in the data directory to start a sole replica despite a loss.
const CONSENT: &str = "accept-data-loss";
/// The recovery reason.
const REASON: &str = "its write-ahead log was corrupt or incomplete";

/// Marks the node as recovering, unless the writes cannot be recovered. Logs the outcome, and
/// returns whether the store may open.
pub(crate) fn accept(data_dir: &DataDir, what: &str) -> bool {
    let recorded = record(data_dir);
    match &recorded {
        Ok(true) => tracing::error!(
            "{what}: synced writes may be lost, which no crash explains; the node keeps the writes \
             before the damage, and resyncs from any other replicas; check the disk"
        ),
        Ok(false) => tracing::error!(
            "synced writes may be lost, and no other node holds this data; to start without them, \
             create the file {}",
            data_dir.path().join(CONSENT).display()
        ),
        Err(error) => {
            tracing::error!("synced writes may be lost, and that cannot be recorded: {error}");
        }
    }
    recorded.unwrap_or(false)
}

/// Removes the operator's consent once the store is open, so that it covers no later loss.
pub(crate) fn clear_consent(data_dir: &DataDir) -> Result<(), DataDirError> {
    let path = data_dir.path().join(CONSENT);
    match fs::remove_file(&path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(DataDirError::Io { what: "remove", path, source })
        }
        _ => Ok(()),
    }
}

fn record(data_dir: &DataDir) -> Result<bool, DataDirError> {
    let layout = data_dir.state()?.cluster.and_then(|cluster| cluster.layout.clone());
    // A node acknowledges no write before it has a layout.
    let Some((layout, identity)) = layout.zip(data_dir.identity()?) else { return Ok(true) };
    if is_sole_replica(&layout, identity.node()) && !data_dir.path().join(CONSENT).exists() {
        return Ok(false);
    }
    data_dir.change_identity(|identity| {
        identity.in_doubt.get_or_insert_with(|| REASON.to_owned());
    })?;
    Ok(true)
}

/// Whether some partition has its data only on this node. Recovering replicas count as holders:
/// they wait for this node, so refusing to start would block them too.
fn is_sole_replica(layout: &Layout, me: NodeId) -> bool {
    layout.table().rows().any(|(partition, replicas)| {
        let row = layout.row(partition);
        (0..)
            .zip(replicas)
            .filter(|(slot, _)| !row.joining.contains(*slot))
            .filter_map(|(_, index)| layout.members().get(usize::from(*index)))
            .map(|member| member.id)
            .filter(|id| !layout.is_removed(*id))
            .eq([me])
    })
}

#[cfg(test)]
mod tests {
    use kvorum_record::RowVersion;

    use super::*;
    use crate::codec::cluster::tests::cluster;

    #[test]
    fn a_node_whose_peers_are_recovering_is_no_sole_replica() {
        let me = NodeId(1);
        assert!(is_sole_replica(cluster(1).layout.as_ref().unwrap(), me));
        let layout = cluster(2).layout.clone().unwrap();
        let others = layout.members().iter().map(|member| member.id).filter(|id| *id != me);
        let lost = others.fold((*layout).clone(), |layout, id| layout.with_lost(id, RowVersion(9)));
        assert!(!is_sole_replica(&lost, me));
    }
}
