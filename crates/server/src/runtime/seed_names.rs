//! Resolves seed host names for the control plane. One name may resolve to many nodes, as a
//! Kubernetes headless Service does, and its addresses change while they start.

use std::net::SocketAddr;
use std::time::Duration;

use kvorum_cluster::Address;
use kvorum_control::ControlInput;
use tokio::sync::{mpsc, watch};

use crate::runtime::control_loop::{ControlEvent, Snapshot};

/// The time between lookups while the node has no cluster, and afterwards.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_millis(500);
const MEMBER_INTERVAL: Duration = Duration::from_secs(5);
/// How often a node without a cluster checks whether there is a new reason to log.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Whether a seed has a host name, as opposed to an IP address.
pub(crate) fn is_name(seed: &str) -> bool {
    seed.parse::<SocketAddr>().is_err()
}

/// Reports the addresses of a seed until the node stops. A failed lookup is ignored: the connection
/// to the seed fails too, and that is logged.
pub(crate) async fn resolve(
    seed: Address,
    control: mpsc::Sender<ControlEvent>,
    snapshots: watch::Receiver<Snapshot>,
) {
    loop {
        if needs_seeds(&snapshots)
            && let Ok(found) = kvorum_wire::names::resolve(&seed).await
        {
            let addresses = found.iter().map(|address| address.to_string().into()).collect();
            let event =
                ControlInput::SeedResolved { seed: Address::clone(&seed), addresses }.into();
            if control.send(event).await.is_err() {
                return;
            }
        }
        let is_member = snapshots.borrow().cluster.is_some();
        tokio::time::sleep(if is_member { MEMBER_INTERVAL } else { BOOTSTRAP_INTERVAL }).await;
    }
}

/// A node that is ready and reaches all members needs no DNS lookups.
fn needs_seeds(snapshots: &watch::Receiver<Snapshot>) -> bool {
    let snapshot = snapshots.borrow();
    !snapshot.ready || snapshot.view.members.values().any(|member| !member.is_usable())
}

/// For a node that starts without a cluster: logs why it has none yet, and warns if it bootstraps
/// alone although one of its seed names might be meant for several nodes.
pub(crate) async fn report_bootstrap(
    names: Vec<Address>,
    own: String,
    mut snapshots: watch::Receiver<Snapshot>,
) {
    let mut logged = None;
    let cluster = loop {
        let joined = async {
            let snapshot = snapshots.wait_for(|it| it.cluster.is_some()).await.ok()?;
            Some((snapshot.view.me, snapshot.cluster.clone()?))
        };
        if let Ok(cluster) = tokio::time::timeout(REPORT_INTERVAL, joined).await {
            break cluster;
        }
        let reason = snapshots.borrow().not_ready_because.clone();
        if let Some(new) = reason.as_ref().filter(|_| reason != logged) {
            tracing::warn!("no cluster yet: {new}");
        }
        logged = reason;
    };
    let Some((me, cluster)) = cluster else { return };
    let is_alone = matches!(cluster.members(), [member] if member.id == me);
    let is_ambiguous = |name: &&Address| ***name != *own && !name.starts_with("localhost:");
    if let Some(name) = names.iter().find(is_ambiguous).filter(|_| is_alone) {
        tracing::warn!(
            "bootstrapped a single-node cluster, because {name} leads only to this node; if other \
             nodes start at the same time with this seed, set --initial-nodes to their number, or \
             each may bootstrap its own cluster"
        );
    }
}
