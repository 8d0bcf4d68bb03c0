//! Settings that apply only when a cluster is bootstrapped. A node warns once if it was explicitly
//! given a value that its cluster does not have.

use kvorum_cluster::{Cluster, Plan};
use tokio::sync::watch;

use crate::runtime::control_loop::Snapshot;

/// A field of [`Config::founding`](kvorum_config::Config::founding).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootstrapSetting {
    /// `--initial-nodes`
    InitialNodes,
    /// `--partitions`
    Partitions,
    /// `--replication`
    Replication,
    /// `--max-pair`
    MaxPair,
}

impl BootstrapSetting {
    /// All bootstrap settings.
    pub const ALL: &[Self] =
        &[Self::InitialNodes, Self::Partitions, Self::Replication, Self::MaxPair];

    /// The setting's flag, without the dashes.
    #[must_use]
    pub fn key(self) -> &'static str {
        match self {
            Self::InitialNodes => "initial-nodes",
            Self::Partitions => "partitions",
            Self::Replication => "replication",
            Self::MaxPair => "max-pair",
        }
    }

    fn value(self, plan: &Plan) -> String {
        match self {
            Self::InitialNodes => plan.nodes.to_string(),
            Self::Partitions => plan.partitions.count().to_string(),
            Self::Replication => plan.replication.to_string(),
            Self::MaxPair if plan.pair_bytes.is_multiple_of(1024) => {
                format!("{}KiB", plan.pair_bytes / 1024)
            }
            Self::MaxPair => format!("{}B", plan.pair_bytes),
        }
    }

    fn remedy(self, given: &str, cluster: &Cluster) -> String {
        match (self, &cluster.layout) {
            (Self::Replication, Some(_)) => {
                format!("change it with `kvctl layout replicate {given}`, or correct the setting")
            }
            (Self::Replication, None) => format!(
                "once all initial nodes are up, change it with `kvctl layout replicate {given}`"
            ),
            (Self::InitialNodes, Some(_)) => {
                "remove the setting; to add a node, start it with --seeds".to_owned()
            }
            (Self::InitialNodes, None) => {
                "start that many nodes, or bootstrap again with empty data directories".to_owned()
            }
            (Self::Partitions | Self::MaxPair, _) => {
                "it cannot be changed: correct the setting, or move the data to a new cluster with \
                 `kvctl export` and `kvctl import`"
                    .to_owned()
            }
        }
    }

    fn warning(self, configured: &Plan, cluster: &Cluster) -> Option<String> {
        let given = self.value(configured);
        let actual = self.value(&current_plan(cluster));
        if given == actual || self == Self::Replication && replicates_alike(configured, cluster) {
            return None;
        }
        Some(format!(
            "--{} {given} is ignored: it applies only when a cluster is bootstrapped, and this \
             cluster has {actual}; {}",
            self.key(),
            self.remedy(&given, cluster)
        ))
    }
}

/// Logs the warnings once the node serves: by then it has caught up with the cluster state.
pub(crate) async fn warn_if_ignored(
    mut snapshots: watch::Receiver<Snapshot>,
    configured: Plan,
    explicit: Vec<BootstrapSetting>,
) {
    let serving = snapshots.wait_for(|it| it.serving && it.cluster.is_some()).await;
    let Some(cluster) = serving.ok().and_then(|it| it.cluster.clone()) else { return };
    for warning in explicit.iter().filter_map(|setting| setting.warning(&configured, &cluster)) {
        tracing::warn!("{warning}");
    }
}

/// The cluster's plan, with the changes made since the bootstrap.
fn current_plan(cluster: &Cluster) -> Plan {
    let Some(layout) = &cluster.layout else { return cluster.plan.clone() };
    Plan {
        nodes: cluster.plan.nodes,
        partitions: layout.hash_space(),
        replication: layout.replication().clone(),
        pair_bytes: layout.pair_bytes(),
    }
}

/// Whether `3` and `dc1=3`, for example, mean the same in this cluster.
fn replicates_alike(configured: &Plan, cluster: &Cluster) -> bool {
    let Some(layout) = &cluster.layout else { return false };
    let named = match &configured.replication {
        kvorum_ring::Replication::Centres(factors) => factors.keys().map(String::as_str).collect(),
        kvorum_ring::Replication::PerCentre(_) => Vec::new(),
    };
    let mut centres = layout.members().iter().map(|member| &*member.dc).chain(named);
    centres.all(|dc| configured.replication.factor(dc) == layout.replication().factor(dc))
}
