//! The state of consensus as operators see it: voters, versions and protocols.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Inspector;
use crate::control::consensus::quorum::why_undecidable;
use crate::control::{MemberMeta, MemberState};
use crate::{Cluster, NodeId};

/// What the nodes of a cluster have agreed on, and whether they can go on.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterStatus {
    /// The state that this node knows; none before it belongs to a cluster.
    pub cluster: Option<Arc<Cluster>>,
    /// The members, by name.
    pub members: Vec<ClusterMember>,
    /// Why nothing can be decided now; none if it can.
    pub undecidable: Option<String>,
}

/// One member in an [`ClusterStatus`].
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterMember {
    /// Its name.
    pub name: String,
    /// The node.
    pub id: NodeId,
    /// How it is.
    pub state: MemberState,
    /// Whether it votes.
    pub is_voter: bool,
    /// The version that it knows; 0 when that was not heard yet.
    pub version: u64,
    /// The newest peer protocol that it speaks; 0 when that was not heard yet.
    pub protocol: u32,
}

impl Inspector<'_> {
    pub(in crate::control) fn cluster_status(&self) -> ClusterStatus {
        let metas: BTreeMap<NodeId, &MemberMeta> =
            self.topo.members.iter().map(|(member, meta)| (*member.id(), meta)).collect();
        let voters = self.topo.held().map(|held| &held.voters[..]).unwrap_or_default();
        let members = self.status(self.topo.now).members.into_iter().map(|member| {
            let meta = metas.get(&member.id);
            ClusterMember {
                is_voter: voters.iter().any(|voter| voter.node == member.id),
                version: meta.map_or(0, |meta| meta.version.number),
                protocol: meta.map_or(0, |meta| meta.protocol),
                name: member.name,
                id: member.id,
                state: member.state,
            }
        });
        ClusterStatus {
            cluster: self.topo.held().cloned(),
            members: members.collect(),
            undecidable: why_undecidable(self.topo).map(|(why, remedy)| format!("{why}; {remedy}")),
        }
    }
}
